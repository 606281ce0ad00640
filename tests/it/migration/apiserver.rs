//! Moves a real kube-apiserver from etcd to Kvorum.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kvorum_testkit::address::Address;
use kvorum_testkit::context::TestContext;
use kvorum_testkit::process::{Launch, Process};
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::{WAIT_TIMEOUT, until};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::Value;

use super::fixture::*;
use crate::certificates::Authority;

pub(crate) struct ApiServer<'a> {
    ctx: &'a TestContext,
    folder: PathBuf,
    address: Address,
}

impl<'a> ApiServer<'a> {
    fn prepare(ctx: &'a TestContext) -> Self {
        Self::in_folder(ctx, ctx.dir())
    }

    pub(crate) fn in_folder(ctx: &'a TestContext, folder: &Path) -> Self {
        let address = Address::claim();
        Authority::new(folder, "ca").issue("api", &[&address.ip().to_string()]);
        fs::write(folder.join("tokens.csv"), "test-token,admin,1,system:masters\n").unwrap();
        ApiServer { ctx, folder: folder.to_owned(), address }
    }

    /// `store` is the value of `--etcd-servers`, and any further flags.
    pub(crate) async fn start(&self, store: &str) -> Process {
        let ip = self.address.ip();
        let flags = format!(
            "--etcd-servers={store} --bind-address={ip} --advertise-address={ip} --secure-port=6443 \
             --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24 --authorization-mode=RBAC \
             --token-auth-file=tokens.csv --tls-cert-file=api.pem --tls-private-key-file=api.key \
             --service-account-issuer=https://{ip} --service-account-key-file=api.pem \
             --service-account-signing-key-file=api.key"
        );
        let mut process = Process::start(&Launch {
            program: tool("kube-apiserver"),
            arguments: flags.split_whitespace().map(str::to_owned).collect(),
            environment: Vec::new(),
            dir: self.folder.clone(),
            log: self.ctx.log_file("kube-apiserver"),
        });
        until("kube-apiserver to be ready", 3 * WAIT_TIMEOUT, async || {
            assert_eq!(process.exit_status(), None);
            self.kubectl("get --raw /readyz").await
        })
        .await;
        process
    }

    pub(crate) async fn kubectl(&self, arguments: &str) -> Result<String, String> {
        let (ip, directory) = (self.address.ip(), self.folder.display());
        let line = format!(
            "--kubeconfig=/dev/null --server=https://{ip}:6443 --certificate-authority={directory}/ca.pem \
             --token=test-token --cache-dir={directory}/cache {arguments}"
        );
        run(tool("kubectl"), &line).await
    }

    pub(crate) fn url(&self) -> String {
        format!("https://{}:6443", self.address.ip())
    }

    pub(crate) fn client(&self) -> kube::Client {
        let mut config = kube::Config::new(self.url().parse().unwrap());
        let ca = CertificateDer::from_pem_file(self.folder.join("ca.pem")).unwrap();
        config.root_cert = Some(vec![ca.to_vec()]);
        config.auth_info.token = Some("test-token".into());
        config.try_into().unwrap()
    }

    /// Writes objects of several kinds, including an Event, which has an etcd lease.
    async fn populate(&self, namespace: &str) {
        let event = self.ctx.dir().join("event.yaml");
        let involved = format!("involvedObject: {{kind: Deployment, name: web, namespace: {namespace}}}");
        fs::write(&event, format!("apiVersion: v1\nkind: Event\nmetadata: {{name: web}}\n{involved}\n"))
            .unwrap();
        for command in [
            &format!("create namespace {namespace}"),
            &format!("create --validate=false -f {}", event.display()),
            "create deployment web --image=web",
            "scale deployment web --replicas=3",
            "create secret generic web --from-literal=a=b",
            "create configmap deleted",
            "delete configmap deleted",
        ] {
            self.kubectl(&format!("--namespace={namespace} {command}")).await.unwrap();
        }
    }

    /// Returns the resourceVersion of every stored object, by kind, namespace and name.
    async fn resource_versions(&self) -> BTreeMap<String, i64> {
        let resources = self.kubectl("api-resources --verbs=list,watch -o name").await.unwrap();
        let list =
            self.kubectl(&format!("get -A -o json {}", resources.trim().replace('\n', ","))).await.unwrap();
        let list: Value = serde_json::from_str(&list).unwrap();
        let entry = |object: &Value| {
            let field = |name: &str| object["metadata"][name].as_str().unwrap_or_default();
            let name = [object["kind"].as_str().unwrap(), field("namespace"), field("name")].join("/");
            (name, field("resourceVersion").parse().unwrap())
        };
        let mut versions: BTreeMap<_, _> = list["items"].as_array().unwrap().iter().map(entry).collect();
        // The API server renews its own identity Lease every few seconds.
        versions.retain(|name, _| !name.starts_with("Lease/kube-system/apiserver-"));
        versions
    }
}

#[test]
#[ignore = "needs kube-apiserver; run make test-long PART=migration"]
fn kube_apiserver_keeps_every_resource_version() {
    test(async |ctx| {
        let mut etcd = etcd(ctx, "etcd");
        let ((), cluster) = tokio::join!(start(&mut etcd), standby(ctx, 3));
        let api = ApiServer::prepare(ctx);
        let process = api.start(&etcd.client_url).await;
        api.populate("in-snapshot").await;
        let migrate = Migrate::new(ctx, &etcd.client_url, &cluster.members);
        let follower = migrate.follow("");
        follower.wait_for_revision(2).await;
        api.populate("replayed").await;
        let before = api.resource_versions().await;
        assert!(before.len() > 100 && before.contains_key("Event/replayed/web"), "{before:?}");

        drop(process);
        let stored = contents(etcd.client()).await;
        migrate.spawn(UNFENCED).assert_promoted(stored.0).await;
        follower.running.assert_promoted(stored.0).await;
        etcd.kill();
        assert!(contents(&cluster.client()).await == stored, "the stored keys differ");

        let _process = api.start(&cluster.client().endpoints().collect::<Vec<_>>().join(",")).await;
        let after = api.resource_versions().await;
        let changed: Vec<_> =
            before.iter().filter(|(name, version)| after.get(*name) != Some(version)).collect();
        assert!(changed.is_empty(), "{changed:?}");
        ctx.note(&format!("{} objects kept their resourceVersion", before.len()));

        // A version that was read from etcd is valid for exactly one conditional update on Kvorum.
        let version = before["Deployment/replayed/web"];
        let scale = |replicas| {
            format!("-n replayed scale deployment web --replicas={replicas} --resource-version={version}")
        };
        api.kubectl(&scale(4)).await.unwrap();
        assert!(api.kubectl(&scale(5)).await.unwrap_err().contains("resource version"));
    });
}
