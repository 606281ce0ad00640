//! Two real kube-apiservers on one cluster, of which one fills its quota.

use std::fs;

use futures::future::join_all;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Api, ObjectMeta, PostParams};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::local::{LocalCluster, STEADY};

use super::*;
use crate::connection_secrets::{ADMIN, DATASTORE, Tenant, add_tenant, admin, secret, while_writing};

/// Creates ConfigMaps from many clients until each of them is refused.
async fn flood(tenant: &Tenant<'_>, bytes: usize) {
    let api = Api::<ConfigMap>::namespaced(tenant.api.client(), "flood");
    let metadata = ObjectMeta { generate_name: Some("leak-".into()), ..ObjectMeta::default() };
    let object =
        ConfigMap { metadata, data: Some([("data".into(), "x".repeat(bytes))].into()), ..Default::default() };
    let leak = async |_| loop {
        if let Err(error) = api.create(&PostParams::default(), &object).await {
            assert_has(&error.to_string(), "delete keys or raise its quota");
            break;
        }
    };
    join_all((0..32).map(leak)).await;
}

/// Deletes the namespace, and makes the calls of the namespace controller, which does not run here.
async fn delete_namespace(tenant: &Tenant<'_>) {
    let finalized = tenant.folder.join("finalized.json");
    fs::write(&finalized, r#"{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "flood"}}"#)
        .unwrap();
    for line in [
        "delete namespace flood --wait=false",
        "delete --raw /api/v1/namespaces/flood/configmaps",
        &format!("replace --raw /api/v1/namespaces/flood/finalize -f {}", finalized.display()),
    ] {
        tenant.api.kubectl(line).await.unwrap();
    }
    assert_has(&tenant.api.kubectl("get namespace flood").await.unwrap_err(), "NotFound");
}

#[test]
#[ignore = "needs kube-apiserver; run make test-long PART=tenants"]
fn one_api_server_fills_its_quota_and_recovers_while_the_other_sees_no_error() {
    kvorum_test(3 * LIMIT, async |ctx| {
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let spec = format!(
            "{{{STEADY}, storage: {{size: 1Gi, quota: 32Mi}}, tls: {{}}, auth: {{users: [{ADMIN}]}}, \
             connectionSecrets: [{DATASTORE}]}}"
        );
        let mut local = LocalCluster::start_ready(ctx, &spec).await;
        let datastore = secret(&local, "datastore");
        let (root, mut noisy, mut quiet) =
            (admin(&datastore), Tenant::new(ctx, "a"), [Tenant::new(ctx, "b")]);
        for name in ["a", "b"] {
            add_tenant(&root, name).await;
            set(&root, name, 8 << 20).await;
        }
        let (process, _quiet) = (noisy.start(&datastore).await, quiet[0].start(&datastore).await);
        while_writing(&mut quiet, async {
            noisy.api.kubectl("create namespace flood").await.unwrap();
            for bytes in [100_000, 5000, 0] {
                flood(&noisy, bytes).await;
            }
            ctx.note(&noisy.write().await.unwrap_err());

            // A new Pod has no identity Lease, and cannot create one. It must still start and serve the deletion.
            drop(process);
            let leases = "/a/leases/kube-system/apiserver-";
            let count = async || root.range(&crate::prefix_request(leases)).await.unwrap().count;
            assert_eq!(count().await, 1);
            delete(&root, leases).await;
            set(&root, "a", usage(&root, "a").await.live_bytes).await;
            let _process = noisy.start(&datastore).await;
            assert_eq!(count().await, 0);

            delete_namespace(&noisy).await;
            noisy.write().await.unwrap();
            until("the identity Lease", WAIT_TIMEOUT, async || {
                kvorum_testkit::wait::holds(count().await == 1, "none")
            })
            .await;
        })
        .await;
        ctx.note(&format!("the other API server made {} writes", quiet[0].written.len()));
        assert_no_alarm(&root).await;
        local.stop().await;
    });
}
