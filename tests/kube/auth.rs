//! `spec.auth` with TLS: Secrets, logins through the Service, the loss of the operator's credential, and connection
//! Secrets.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use crate::bench::{Bench, NAMESPACE};
use crate::cluster::Cluster;
use crate::object_store::ObjectStore;
use crate::operators;
use crate::scenes::{STEP, condition};
use crate::tls::{mount, service_ip, wait_for};

/// Plaintext clients are allowed because the test reaches the Service by its IP address.
const SPEC: &str = "{tls: {allowPlaintextClients: true}, recovery: {detectionWindowSeconds: 1}, auth: {\
    roles: [{name: app, permissions: [{access: ReadWrite, prefix: app/}]}], \
    users: [{name: app, roles: [app]}, {name: given, roles: [app], passwordSecretRef: {name: auth-given}}]}}";

fn read_secret(bench: &Bench, name: &str, key: &str) -> Result<String> {
    let secret = bench.api.get("secrets", name)?;
    let encoded = secret["data"][key].as_str().with_context(|| format!("Secret {name} has no key {key}"))?;
    Ok(String::from_utf8(BASE64_STANDARD.decode(encoded)?)?)
}

pub(crate) fn root_login(cluster: &Cluster) -> Result<String> {
    Ok(format!("--user=root:{}", read_secret(cluster.bench, &format!("{}-root", cluster.name), "password")?))
}

pub(crate) fn ensure_fails<T: std::fmt::Debug>(result: Result<T>, expected: &str) -> Result<()> {
    ensure!(result.is_err() && format!("{result:?}").contains(expected), "expected {expected:?}: {result:?}");
    Ok(())
}

/// Calls the JSON gateway through the Service, with the files of a client Secret. It verifies the Service's name.
fn curl(cluster: &Cluster, secret: Value, path: &str, body: &Value) -> Result<String> {
    let (directory, host) = (mount(secret)?, format!("{}-client.{NAMESPACE}.svc:2379", cluster.name));
    let mut curl = Command::new("curl");
    curl.current_dir(&directory).args(["-sS", "--max-time", "30", "--noproxy", "*", "--cacert", "ca.crt"]);
    curl.args([
        "--cert",
        "tls.crt",
        "--key",
        "tls.key",
        "--resolve",
        &format!("{host}:{}", service_ip(cluster)?),
    ]);
    cluster.bench.run(curl.args(["-d", &body.to_string(), &format!("https://{host}{path}")]))
}

/// Restores a backup without auth into a cluster with it. The restore Pod promotes while the operator is down.
pub(crate) fn required(bench: &'static Bench) -> Result<()> {
    for (spec, expected) in [
        ("{featureLevel: 0, auth: {}}", "spec.auth needs level 1"),
        ("{tls: {}, auth: {users: [{name: wrong-client}]}}", "shared client certificate"),
    ] {
        ensure_fails(bench.apply_cluster("wrong", spec), expected)?;
    }
    let runtime = Handle::current();
    let mut store = block_in_place(|| runtime.block_on(ObjectStore::start()))?;
    bench.apply(&store.secret(NAMESPACE).to_string())?;
    let source = Cluster::create(bench, "open", "{replicas: 1}")?;
    source.wait_ready(1)?;
    source.etcdctl(&["put", "key", "saved"])?;
    let spec = json!({"clusterName": "open", "store": store.spec("open")});
    let backup = json!({"apiVersion": "kvorum.dev/v1alpha1", "kind": "KvorumBackup", "metadata": {"name": "open"}, "spec": spec});
    bench.apply(&backup.to_string())?;
    bench.kubectl(&["wait", "kvb/open", "--for=condition=Succeeded", "--timeout=3m"])?;
    source.delete()?;

    store.stop();
    let spec = json!({
        "replicas": 1, "auth": {}, "tls": {"allowPlaintextClients": true},
        "bootstrap": {"restore": {"store": store.spec("open")}},
    });
    let cluster = Cluster::create(bench, "closed", &spec.to_string())?;
    let helper_is = |phase: &str| -> Result<bool> {
        let pods = bench.api.list("pods", "kvorum.dev/helper-for=closed")?;
        Ok(pods.iter().any(|pod| pod["status"]["phase"] == phase))
    };
    bench.wait("the restore Pod runs", STEP * 3, || helper_is("Running"))?;
    operators::scale(bench, 0)?;
    let without_operator = (|| {
        bench.wait("the operator is gone", STEP, || Ok(operators::nodes(bench)?.is_empty()))?;
        block_in_place(|| runtime.block_on(store.resume()))?;
        bench.wait("the restore Pod has promoted the cluster", STEP * 3, || helper_is("Succeeded"))?;
        ensure_fails(cluster.etcdctl(&["get", "key"]), "serves no clients until it is enabled")?;
        ensure_fails(cluster.etcdctl(&["user", "add", "root:mine"]), "serves no clients until it is enabled")
    })();
    operators::scale(bench, 1)?;
    without_operator?;
    cluster.wait_ready(1)?;
    let (root, pods) = (root_login(&cluster)?, cluster.uids("pods")?);
    ensure!(cluster.etcdctl(&[&root, "get", "key"])?.contains("saved"), "the data was not restored");
    ensure_fails(cluster.etcdctl(&["get", "key"]), "user name is empty")?;
    ensure_fails(cluster.etcdctl(&[&root, "auth", "disable"]), "cannot be disabled")?;

    let login = json!({"name": "root", "password": read_secret(bench, "closed-root", "password")?});
    for (secret, path, body, expected) in [
        ("closed-client-tls", "/v3/auth/authenticate", &login, "CommonName"),
        ("closed-gateway-tls", "/v3/auth/authenticate", &login, "token"),
        ("closed-gateway-tls", "/v3/kv/range", &json!({"key": "a2V5"}), "user name is empty"),
    ] {
        let response = curl(&cluster, bench.api.get("secrets", secret)?, path, body)?;
        ensure!(response.contains(expected), "{secret} {path}: {response}");
    }
    cluster.etcdctl(&[&root, "user", "add", "closed-client:password"])?;
    cluster.wait_warning("SharedCertificateIsUser")?;

    cluster.patch("{auth: null, disable: [auth]}")?;
    cluster.wait_ready(1)?;
    cluster.etcdctl(&["get", "key"])?;
    ensure!(cluster.uids("pods")? == pods, "the member was restarted");
    bench.kubectl(&["delete", "kvb/open", "secret/s3-credentials"])?;
    cluster.delete()
}

/// Publishes to the cluster's namespace and, once it consents, to another one.
pub(crate) fn connection_secrets(bench: &'static Bench) -> Result<()> {
    const TENANT: &str = "kvorum-tenant";
    let kubectl = |line: &str| bench.run(bench.tool("kubectl").args(["-n", TENANT]).args(line.split(' ')));
    let foreign = || Ok::<Value, anyhow::Error>(serde_json::from_str(&kubectl("get secret etcd -o json")?)?);
    kubectl(&format!("create namespace {TENANT}"))?;
    kubectl("create secret generic etcd --from-literal=owner=tenant")?;
    kubectl("annotate secret etcd kvorum.dev/accept-from=elsewhere/shared")?;
    let untouched = foreign()?;
    let spec = format!(
        "{{replicas: 1, tls: {{rotationGraceSeconds: 5}}, auth: {{users: [{{name: app}}]}}, connectionSecrets: [\
         {{name: hosted, keys: {{caCertificate: etcd-client-ca.crt, privateKey: tls.key, signingKey: ca.key}}}}, \
         {{name: etcd, namespace: {TENANT}, user: app, gateway: true}}, {{name: absent, namespace: {TENANT}}}]}}"
    );
    let cluster = Cluster::create(bench, "shared", &spec)?;
    cluster.wait_ready(1)?;
    cluster.wait_warning("ConsentMissing")?;
    ensure!(foreign()? == untouched, "a Secret was written without consent");
    ensure_fails(kubectl("get secret absent"), "not found")?;

    let log_in = || -> Result<bool> {
        let secret = foreign()?;
        let value = |key: &str| {
            let encoded = secret["data"][key].as_str().with_context(|| format!("no key {key}"))?;
            Ok::<_, anyhow::Error>(String::from_utf8(BASE64_STANDARD.decode(encoded)?)?)
        };
        ensure!(value("endpoints")? == format!("https://shared-client.{NAMESPACE}.svc:2379"));
        let login = json!({"name": value("username")?, "password": value("password")?});
        let response = curl(&cluster, secret.clone(), "/v3/auth/authenticate", &login)?;
        ensure!(response.contains("token"), "{response}");
        Ok(true)
    };
    kubectl(&format!("annotate --overwrite secret etcd kvorum.dev/accept-from={NAMESPACE}/shared"))?;
    bench.wait("the tenant logs in with its Secret", STEP, log_in)?;

    let (before, signer) = (foreign()?, read_secret(bench, "hosted", "ca.key")?);
    bench.kubectl(&["delete", "secret", "shared-user-app"])?;
    cluster.patch("{tls: {caGeneration: 1}}")?;
    wait_for(&cluster, "RotatingCA")?;
    wait_for(&cluster, "CertificatesValid")?;
    bench.wait("the tenant logs in after the rotation", STEP, log_in)?;
    for key in ["password", "ca.crt", "tls.key"] {
        ensure!(foreign()?["data"][key] != before["data"][key], "{key} was not rotated");
    }
    ensure!(read_secret(bench, "hosted", "ca.key")? != signer, "the tenant CA was not rotated");
    ensure!(
        read_secret(bench, "hosted", "etcd-client-ca.crt")?
            == read_secret(bench, "shared-client-tls", "ca.crt")?
    );
    kubectl(r#"patch secret etcd --type=merge -p {"data":{"password":"eA=="}}"#)?;
    bench.wait("an edit is reverted", STEP, log_in)?;

    cluster.patch("{connectionSecrets: null}")?;
    bench.wait("the Secrets are deleted or emptied", STEP, || {
        Ok(foreign()?["data"].is_null() && bench.api.get("secrets", "hosted").is_err())
    })?;
    kubectl(&format!("delete namespace {TENANT} --wait=false"))?;
    cluster.delete()
}

pub(crate) fn lifecycle(bench: &'static Bench) -> Result<()> {
    let cluster = Cluster::create(bench, "auth", SPEC)?;
    cluster.wait_warning("Secret auth-given does not exist")?;
    for (auth, expected) in [
        ("{users: [{name: a, roles: [typo]}]}", "unknown role typo"),
        ("{users: [{name: a}, {name: a}]}", "lists a more than once"),
    ] {
        let result = cluster.patch(&format!("{{auth: {auth}}}"));
        ensure!(format!("{result:?}").contains(expected), "{auth}: {result:?}");
    }

    let put = |user: &str| cluster.etcdctl(&[&format!("--user={user}"), "put", "app/key", "value"]);
    for password in ["first-password", "second-password"] {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "auth-given"},
            "stringData": {"password": password},
        });
        bench.apply(&secret.to_string())?;
        cluster.wait_ready(3)?;
        bench.wait("the password works", STEP, || put(&format!("given:{password}")).map(|_| true))?;
    }
    for (user, expected) in [("", "user name is empty"), ("given:first-password", "authentication failed")] {
        ensure!(format!("{:?}", put(user)).contains(expected), "user {user:?} was not rejected");
    }
    put(&format!("app:{}", read_secret(bench, "auth-user-app", "password")?))?;

    // Adding a member proves that the running members have reloaded the new credential.
    let (pods, token) = (cluster.uids("pods")?, read_secret(bench, "auth-credentials", "operator")?);
    bench.kubectl(&["delete", "secret", "auth-credentials"])?;
    cluster.patch("{replicas: 4, auth: {users: []}}")?;
    cluster.wait_ready(4)?;
    ensure!(read_secret(bench, "auth-credentials", "operator")? != token, "the credential was not replaced");
    let (resource, current) = (cluster.get()?, cluster.uids("pods")?);
    ensure!(pods.iter().all(|(name, uid)| current.get(name) == Some(uid)), "Pods were replaced: {current:?}");
    ensure!(condition(&resource, "AuthReady")["reason"] == "AuthEnforced", "{resource}");
    ensure!(resource["status"]["epoch"].is_null(), "a recovery ran: {resource}");

    let root = root_login(&cluster)?;
    ensure!(cluster.etcdctl(&[&root, "user", "list"])?.trim() == "root", "removed users still exist");
    ensure!(read_secret(bench, "auth-user-app", "password").is_err(), "a removed user's Secret still exists");
    bench.kubectl(&["delete", "secret", "auth-given"])?;
    cluster.delete()
}

/// Follows docs/operate/audit-log.md. The first write after `Ready` must be recorded.
pub(crate) fn audit_log(bench: &'static Bench) -> Result<()> {
    let cluster = Cluster::create(bench, "audited", "{replicas: 1, auditLog: true}")?;
    cluster.wait_ready(1)?;
    cluster.etcdctl(&["put", "key", "confidential"])?;
    bench.wait("the Pod's log has the record", STEP, || {
        let log = bench.kubectl(&["logs", "audited-0"])?;
        ensure!(!log.contains("confidential"), "the log has a value");
        let mut records = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let put = json!([{"op": "put", "key": "key"}]);
        Ok(records
            .any(|record| record["msg"] == "audit" && record["writes"] == put && record["code"] == "OK"))
    })?;
    cluster.delete()
}
