//! Makes Kamaji's calls with the users and Secrets of manifests/kamaji.yaml.

use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::local::LocalCluster;
use serde::Deserialize;
use serde_json::{Value, json};

use super::*;
use crate::connection_secrets::{Tenant, add_tenant, admin, secret};

#[test]
#[ignore = "needs kube-apiserver; run make test-long PART=tenants"]
fn a_tenant_of_the_manifest_is_created_limited_and_deleted() {
    kvorum_test(2 * LIMIT, async |ctx| {
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let documents = serde_yaml::Deserializer::from_str(include_str!("../../../manifests/kamaji.yaml"));
        let specs =
            Vec::from_iter(documents.map(|document| Value::deserialize(document).unwrap()["spec"].take()));
        let [mut spec, _schedule, store, tenant] = specs.try_into().unwrap();
        // The local platform has no schedules and no Pods.
        spec.as_object_mut().unwrap().retain(|field, _| !["bootstrap", "pod"].contains(&field.as_str()));
        spec["timing"] = json!({"heartbeatIntervalMs": 500, "electionTimeoutMs": 5000});
        let mut local = LocalCluster::start_ready(ctx, &spec.to_string()).await;

        let mut datastore = secret(&local, "datastore");
        for (pair, stem) in [("certificateAuthority", "ca"), ("clientCertificate", "tls")] {
            for (part, extension) in [("certificate", "crt"), ("privateKey", "key")] {
                let reference = &store["tlsConfig"][pair][part]["secretReference"];
                let mut found = secret(&local, reference["name"].as_str().unwrap());
                let value = found.remove(reference["keyPath"].as_str().unwrap()).unwrap();
                datastore.insert(format!("{stem}.{extension}"), value);
            }
        }
        let (root, name) = (admin(&datastore), "orders");
        assert_eq!([&tenant["dataStoreSchema"], &tenant["dataStoreUsername"]], [name; 2]);
        assert!(root.call(&pb::AuthStatusRequest {}).await.unwrap().enabled);
        let user = pb::AuthUserGetRequest { name: name.into() };
        assert_has(&root.call(&user).await.unwrap_err().to_string(), "user name not found");
        add_tenant(&root, name).await;
        assert_eq!(root.call(&user).await.unwrap().roles, [name]);
        assert_eq!(root.call(&pb::AuthRoleGetRequest { role: name.into() }).await.unwrap().perm.len(), 1);

        let mut control_plane = Tenant::new(ctx, name);
        let process = control_plane.start(&datastore).await;
        control_plane.write().await.unwrap();
        let get = kvorumpb::TenantGetRequest { name: name.into() };
        let limited = until("the default quota", WAIT_TIMEOUT, async || {
            root.call(&get).await.map_err(|error| error.to_string())
        });
        let limited = limited.await.status.unwrap().tenant.unwrap();
        assert_eq!((text(&limited.prefix).as_str(), limited.quota_bytes), ("/orders/", Some(400 << 20)));
        assert!(usage(&root, name).await.live_bytes > 0);

        drop(process);
        delete(&root, "/orders/").await;
        root.call(&pb::AuthUserDeleteRequest { name: name.into() }).await.unwrap();
        root.call(&pb::AuthRoleDeleteRequest { role: name.into() }).await.unwrap();
        until("the tenant to be removed", WAIT_TIMEOUT, async || {
            let left = root.call(&kvorumpb::TenantListRequest::default()).await.unwrap().tenants;
            kvorum_testkit::wait::holds(left.is_empty(), format!("{left:?}"))
        })
        .await;
        local.stop().await;
    });
}
