//! `spec.connectionSecrets` with `kvorum-operator local`, and tenants whose certificates come from the tenant CA.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvorum::api::ConditionReason::{CertificatesValid, ConnectionSecretFailed};
use kvorum::api::ConditionStatus::{False, True};
use kvorum::api::ConditionType::{Ready, TLSReady};
use kvorum::client::{Client, Consistency, Names, Timeouts};
use kvorum::proto::{authpb, etcdserverpb as pb};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::load::put_request;
use kvorum_testkit::local::{LocalCluster, STEADY};
use kvorum_testkit::process::Process;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use kvorum_tls::{Bundle, Connector, Usage};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair};
use serde_json::{Value, json};

use crate::migration::apiserver::ApiServer;

const LIMIT: Duration = Duration::from_secs(300);

/// What Kamaji's DataStore refers to.
pub(crate) const DATASTORE: &str = "{name: datastore, user: admin, keys: {endpoints: endpoints, signingCertificate: ca.crt, \
    signingKey: ca.key, certificate: tls.crt, privateKey: tls.key}}";
pub(crate) const ADMIN: &str = "{name: admin, roles: [root], authentication: Certificate}";

type Secret = BTreeMap<String, String>;

/// Reads one version of a Secret, which the operator may replace at any time. It is empty if it does not exist.
pub(crate) fn secret(local: &LocalCluster, name: &str) -> Secret {
    let read = || {
        let directory = local.dir.join("secrets").join(name).canonicalize().ok()?;
        let files = fs::read_dir(&directory).ok()?.map(|entry| {
            let entry = entry.ok()?;
            Some((entry.file_name().into_string().ok()?, fs::read_to_string(entry.path()).ok()?))
        });
        files.collect::<Option<Secret>>().filter(|_| directory.exists())
    };
    read().or_else(read).unwrap_or_default()
}

fn connect(bundle: &Bundle, urls: &str) -> Client {
    let connector = Connector::from_bundle(bundle, "localhost".to_owned()).unwrap();
    let timeouts = Timeouts { dial: WAIT_TIMEOUT, call: WAIT_TIMEOUT };
    Client::connect_to_peer(Names::default(), connector, urls.split(','), timeouts).unwrap()
}

pub(crate) fn admin(datastore: &Secret) -> Client {
    let [certificate, key, ca] = ["tls.crt", "tls.key", "ca.crt"].map(|key| datastore[key].clone());
    connect(&Bundle { certificate, key, ca }, &datastore["endpoints"])
}

/// Signs a tenant's certificate as Kamaji does, with the first certificate of `ca.crt`.
fn sign(datastore: &Secret, tenant: &str, hosts: &[&str]) -> Bundle {
    let signer = KeyPair::from_pem(&datastore["ca.key"]).unwrap();
    let issuer = Issuer::from_ca_cert_pem(&datastore["ca.crt"], signer).unwrap();
    let mut params =
        CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
    params.distinguished_name.push(DnType::CommonName, tenant);
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, &issuer).unwrap().pem();
    Bundle { certificate, key: key.serialize_pem(), ca: datastore["ca.crt"].clone() }
}

/// Creates a user and a role that may use only the prefix `/NAME/`.
pub(crate) async fn add_tenant(admin: &Client, name: &str) {
    let options = Some(authpb::UserAddOptions { no_password: true });
    admin.call(&pb::AuthUserAddRequest { name: name.into(), options, ..Default::default() }).await.unwrap();
    add_role(admin, name).await;
}

/// Gives an existing user a role of its name for the prefix `/NAME/`.
pub(crate) async fn add_role(admin: &Client, name: &str) {
    admin.call(&pb::AuthRoleAddRequest { name: name.into() }).await.unwrap();
    let perm = Some(authpb::Permission {
        perm_type: authpb::permission::Type::Readwrite.into(),
        key: format!("/{name}/").into(),
        range_end: format!("/{name}0").into(),
    });
    admin.call(&pb::AuthRoleGrantPermissionRequest { name: name.into(), perm }).await.unwrap();
    admin.call(&pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() }).await.unwrap();
}

async fn wait_for_new_signer(local: &LocalCluster, old: &Secret) -> Secret {
    until("the new tenant CA to be published", WAIT_TIMEOUT, async || {
        let datastore = secret(local, "datastore");
        holds(datastore["ca.key"] != old["ca.key"], "the old one").map(|()| datastore)
    })
    .await
}

/// Logs in through the JSON gateway with only the files of the Secret `patroni`.
async fn gateway_login(local: &LocalCluster) -> Result<String, String> {
    let patroni = secret(local, "patroni");
    let login = json!({"name": patroni["username"], "password": patroni["password"]}).to_string();
    let output = tokio::process::Command::new("curl")
        .current_dir(local.dir.join("secrets/patroni"))
        .args([
            "-sS",
            "--noproxy",
            "*",
            "--cacert",
            "ca.crt",
            "--cert",
            "tls.crt",
            "--key",
            "tls.key",
            "-d",
            &login,
        ])
        .arg(format!("{}/v3/auth/authenticate", patroni["endpoints"]))
        .output()
        .await
        .unwrap();
    let response: Value = serde_json::from_slice(&output.stdout).map_err(|_| format!("{output:?}"))?;
    holds(response["token"].is_string(), &response).map(|()| patroni["password"].clone())
}

#[test]
fn connection_secrets_follow_passwords_and_ca_rotations() {
    kvorum_test(LIMIT, async |ctx| {
        let spec = |tls: &str, secrets: &str| {
            format!(
                "{{replicas: 1, tls: {{{tls}}}, auth: {{users: [{ADMIN}, {{name: app}}]}}, \
                 connectionSecrets: [{secrets}]}}"
            )
        };
        let both = format!("{DATASTORE}, {{name: patroni, user: app, gateway: true}}");
        let mut local = LocalCluster::start_ready(ctx, &spec("", &both)).await;
        let (old, password) = (secret(&local, "datastore"), gateway_login(&local).await.unwrap());
        add_tenant(&admin(&old), "a").await;
        let write =
            async |bundle: &Bundle, key| connect(bundle, &old["endpoints"]).put(&put_request(key, "")).await;
        let tenant = sign(&old, "a", &["127.0.0.1"]);
        write(&tenant, "/a/key").await.unwrap();
        assert!(write(&tenant, "/b/key").await.unwrap_err().to_string().contains("permission denied"));

        // The tenant CA signs neither for a member nor for the server.
        let members = secret(&local, "db-member-tls");
        let listed = admin(&old).members(Consistency::Linearizable).await.unwrap().members;
        let peer_url = &listed[0].peer_ur_ls[0];
        assert!(
            connect(&tenant.with_ca(&members["peer-ca.crt"]), peer_url).http_get("/version").await.is_err()
        );
        let now = jiff::Timestamp::now().as_second();
        assert!(tenant.with_ca(&secret(&local, "patroni")["ca.crt"]).verify(&[Usage::Server], now).is_err());

        fs::remove_file(local.dir.join("secrets/db-user-app")).unwrap();
        local.write(&spec("caGeneration: 1", &both));
        let renewed = sign(&wait_for_new_signer(&local, &old).await, "a", &[]);
        for bundle in [&tenant, &renewed] {
            write(bundle, "/a/key").await.unwrap();
        }
        local.apply(&spec("caGeneration: 1, rotationGraceSeconds: 0", &both), 1).await;
        local.wait_for_condition(TLSReady, True, CertificatesValid).await;
        write(&renewed, "/a/key").await.unwrap();
        until("the old tenant CA to be rejected", WAIT_TIMEOUT, async || {
            holds(write(&tenant.with_ca(&renewed.ca), "/a/key").await.is_err(), "it is accepted")
        })
        .await;
        assert_ne!(until("a login", WAIT_TIMEOUT, async || gateway_login(&local).await).await, password);

        let ca = secret(&local, "db-ca");
        local.write(&spec("caGeneration: 1, rotationGraceSeconds: 0", "{name: db-ca}"));
        local.wait_for_condition(Ready, False, ConnectionSecretFailed).await;
        until("the tenant CA to be retired", WAIT_TIMEOUT, async || {
            holds(write(&renewed, "/a/key").await.is_err(), "it is accepted")
        })
        .await;
        for name in ["datastore", "patroni", "db-tenant-ca"] {
            assert!(secret(&local, name).is_empty(), "{name}");
        }
        assert!(secret(&local, "db-ca") == ca);
        local.stop().await;
    });
}

/// A hosted control plane, which is restarted whenever its certificate is reissued.
pub(crate) struct Tenant<'a> {
    name: &'static str,
    pub(crate) folder: PathBuf,
    pub(crate) api: ApiServer<'a>,
    pub(crate) written: Vec<String>,
}

impl<'a> Tenant<'a> {
    pub(crate) fn new(ctx: &'a TestContext, name: &'static str) -> Self {
        let folder = ctx.dir().join(name);
        fs::create_dir(&folder).unwrap();
        Tenant { name, api: ApiServer::in_folder(ctx, &folder), folder, written: Vec::new() }
    }

    pub(crate) async fn start(&self, datastore: &Secret) -> Process {
        let Bundle { certificate, key, ca } = sign(datastore, self.name, &[]);
        for (file, contents) in [("etcd.crt", certificate), ("etcd.key", key), ("etcd-ca.crt", ca)] {
            fs::write(self.folder.join(file), contents).unwrap();
        }
        let store = format!(
            "{} --etcd-prefix=/{} --etcd-compaction-interval=0 --etcd-cafile=etcd-ca.crt \
             --etcd-certfile=etcd.crt --etcd-keyfile=etcd.key",
            datastore["endpoints"], self.name
        );
        self.api.start(&store).await
    }

    pub(crate) async fn write(&mut self) -> Result<(), String> {
        let name = format!("{}-{:x}", self.name, rand::random::<u64>());
        self.api.kubectl(&format!("create namespace {name}")).await?;
        self.written.push(name);
        Ok(())
    }
}

/// Runs `change` while every write of these tenants must succeed.
pub(crate) async fn while_writing<T>(tenants: &mut [Tenant<'_>], change: impl Future<Output = T>) -> T {
    let is_done = AtomicBool::new(false);
    let writes = async {
        loop {
            let was_done = is_done.load(Ordering::Relaxed);
            for tenant in &mut *tenants {
                tenant.write().await.unwrap();
            }
            if was_done {
                break;
            }
        }
    };
    let change = async {
        let result = change.await;
        is_done.store(true, Ordering::Relaxed);
        result
    };
    tokio::join!(change, writes).0
}

#[test]
#[ignore = "needs kube-apiserver; run make test-long PART=tenants"]
fn two_api_servers_share_a_cluster_through_a_ca_rotation() {
    kvorum_test(3 * LIMIT, async |ctx| {
        let spec = |tls: &str| {
            format!(
                "{{{STEADY}, tls: {{{tls}}}, auth: {{users: [{ADMIN}]}}, connectionSecrets: [{DATASTORE}]}}"
            )
        };
        let mut local = LocalCluster::start_ready(ctx, &spec("")).await;
        let old = secret(&local, "datastore");
        let (mut tenants, mut processes) = (["a", "b"].map(|name| Tenant::new(ctx, name)), Vec::new());
        for tenant in &tenants {
            add_tenant(&admin(&old), tenant.name).await;
            processes.push(tenant.start(&old).await);
        }

        local.write(&spec("caGeneration: 1"));
        let new = while_writing(&mut tenants, wait_for_new_signer(&local, &old)).await;
        // kube-apiserver reads its CA file only at startup. The other tenant is not disturbed.
        for _ in 0..2 {
            drop(processes.remove(0));
            let (restarted, other) = tenants.split_at_mut(1);
            processes.push(while_writing(other, restarted[0].start(&new)).await);
            tenants.swap(0, 1);
        }
        let finished = spec("caGeneration: 1, rotationGraceSeconds: 0");
        while_writing(&mut tenants, async {
            local.apply(&finished, 3).await;
            local.wait_for_condition(TLSReady, True, CertificatesValid).await;
        })
        .await;
        let retired = connect(&sign(&old, "a", &[]).with_ca(&new["ca.crt"]), &new["endpoints"]);
        assert!(retired.put(&put_request("/a/key", "")).await.is_err(), "the old tenant CA is accepted");

        // A rolling update closes every connection, so the API servers must complete new handshakes.
        let before = local.processes();
        local.apply(&finished.replacen('{', "{snapshotCount: 5000, ", 1), 3).await;
        assert!(local.processes().iter().all(|(name, process)| before[name] != *process));
        for tenant in &mut tenants {
            until("a write over a new connection", 2 * WAIT_TIMEOUT, async || tenant.write().await).await;
            let listed = tenant.api.kubectl("get namespaces -o name").await.unwrap();
            assert!(tenant.written.iter().all(|name| listed.contains(name)), "{listed}");
            let other = if tenant.name == "a" { "namespace/b-" } else { "namespace/a-" };
            assert!(!listed.contains(other), "{listed}");
            ctx.note(&format!("tenant {} kept {} writes", tenant.name, tenant.written.len()));
        }
        drop(processes);
        local.stop().await;
    });
}
