//! The first use of a closed cluster, and the lifetime of its credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use kvorum_testkit::page;
use kvorum_testkit::programs::program;
use serde_json::Value;

use crate::bench::{Bench, NAMESPACE};
use crate::cluster::Cluster;
use crate::operators;
use crate::scenes::{STEP, text};
use crate::tls::service_ip;
use crate::walk_through::typed_in;

const QUICK_START: &str = "docs/start/on-kubernetes.md";

const AUTH: &str = "auth: {roles: [{name: app, permissions: [{access: ReadWrite, prefix: /app/}]}], \
    users: [{name: app, roles: [app]}]}";

/// The Secrets of a cluster with `tls: {}` and [`AUTH`], after `NAME-`.
const GENERATED: [&str; 7] =
    ["ca", "client-tls", "credentials", "gateway-tls", "member-tls", "root", "user-app"];

/// Runs the quick start's commands. Its Pod needs a namespace without the restricted Pod Security Standard.
pub(crate) fn quick_start(bench: &'static Bench) -> Result<()> {
    let namespace = "quick-start";
    let kubectl = |line: &str| bench.run(bench.tool("kubectl").args(["-n", namespace]).args(line.split(' ')));
    kubectl(&format!("create namespace {namespace}"))?;
    let blocks = page::blocks(&bench.path(QUICK_START));
    let manifest =
        blocks.iter().find(|block| block.language == "yaml").context("the page has no manifest")?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, &manifest.text)?;
    kubectl(&format!("apply --filename={}", file.path().display()))?;
    kubectl("wait --for=condition=Ready kvc/db --timeout=3m")?;
    ensure!(kubectl("get kvc db -o jsonpath={.status.binding.name}")? == "db-client-tls", "wrong binding");
    typed_in(bench, namespace, QUICK_START, "Connect")?;
    kubectl(&format!("delete namespace {namespace} --timeout=3m")).map(drop)
}

/// `kubectl exec` needs no TLS flag and accepts every flag, and a client without a certificate is sent to the Secret.
pub(crate) fn first_use(bench: &'static Bench) -> Result<()> {
    let cluster = Cluster::create(bench, "first", "{replicas: 1, tls: {}}")?;
    cluster.wait_ready(1)?;
    let address = service_ip(&cluster)?;
    let files = "/etc/kvorum/secrets/first-member-tls";
    for line in [
        "kvorumctl put greeting hello".to_owned(),
        "kvorumctl endpoint health --cluster".to_owned(),
        // The server's certificate does not list this address.
        format!("etcdctl --endpoints={address}:2379 get greeting"),
        format!(
            "etcdctl --cacert={files}/server-ca.crt --cert={files}/client.crt --key={files}/client.key get a"
        ),
    ] {
        exec(&cluster, &line)?;
    }
    for flags in ["--endpoints=", "--endpoints=https://", "--insecure-skip-tls-verify --endpoints=https://"] {
        let line = format!("get greeting --command-timeout=1s {flags}{address}:2379");
        let output = Command::new(program("kvorumctl")).args(line.split(' ')).output()?;
        let error = String::from_utf8_lossy(&output.stderr);
        let hint = format!("Secret first-client-tls in namespace {NAMESPACE}");
        ensure!(!output.status.success() && error.contains(&hint), "`{line}`: {error}");
    }
    cluster.delete()?;

    let entries = "connectionSecrets: [{name: admin, user: root}, {name: orders, user: app}]";
    let cluster = Cluster::create(bench, "password", &format!("{{replicas: 1, {AUTH}, {entries}}}"))?;
    cluster.wait_ready(1)?;
    let binding = bench.api.get("secrets", &text(&cluster.get()?["status"]["binding"]["name"]))?;
    let [kind, endpoints, user, password] =
        ["type", "endpoints", "username", "password"].map(|key| value(&binding, key));
    let expected = format!("https://password-client.{NAMESPACE}.svc:2379");
    ensure!(kind == "etcd" && endpoints == expected && user == "app", "{kind} {endpoints} {user}");
    exec(&cluster, &format!("etcdctl --user={user}:{password} put /app/key value"))?;
    exec(&cluster, &format!("etcdctl --user={user}:{password} --endpoints={endpoints} get /app/key"))?;
    ensure!(exec(&cluster, "kvorumctl get /app/key").is_err(), "a member's Pod logs in by itself");
    cluster.delete()
}

/// The credentials survive every kind of deletion while a PVC is left, and go with the last owner.
pub(crate) fn live_as_long_as_the_data(bench: &'static Bench) -> Result<()> {
    let spec = format!("{{replicas: 1, tls: {{}}, {AUTH}, storage: {{retention: {{onScaleIn: Retain}}}}}}");
    let cluster = Cluster::create(bench, "kept", &spec)?;
    cluster.wait_ready(1)?;
    ensure!(are_owned(&cluster)?, "the cluster is Ready before its PVC owns the credentials");
    let first = contents(&cluster)?;
    let login = format!("--user=app:{}", value(&bench.api.get("secrets", "kept-user-app")?, "password"));
    exec(&cluster, &format!("kvorumctl {login} put /app/key precious"))?;

    for cascade in ["background", "foreground", "orphan"] {
        bench.kubectl(&["delete", "kvc/kept", &format!("--cascade={cascade}"), "--timeout=2m"])?;
        bench.wait(&format!("only the PVC owns the credentials after a {cascade} deletion"), STEP, || {
            let claims = cluster.uids("persistentvolumeclaims")?.into_values().collect();
            Ok(generated(&cluster)?.iter().all(|secret| owners(secret) == claims))
        })?;
        bench.apply_cluster("kept", &spec)?;
        cluster.wait_ready(1)?;
        ensure!(
            contents(&cluster)? == first && are_owned(&cluster)?,
            "a {cascade} deletion changed a Secret"
        );
        ensure!(
            exec(&cluster, &format!("kvorumctl {login} get /app/key"))?.contains("precious"),
            "data was lost"
        );
    }

    // Velero restores Secrets without owners, and the operator of 0.6 leaves out the PVCs.
    cluster.patch("{paused: true, deletionProtection: true}")?;
    bench.wait("the cluster is paused", STEP, || Ok(cluster.get()?["status"]["phase"] == "Paused"))?;
    for name in GENERATED {
        let patch = r#"--patch={"metadata":{"ownerReferences":null}}"#;
        bench.kubectl(&["patch", "secret", &format!("kept-{name}"), "--type=merge", patch])?;
    }
    let protected =
        || bench.api.list("secrets", "kvorum.dev/cluster=kept,kvorum.dev/deletion-protection=true");
    bench.wait("a paused cluster's credentials are owned and protected", STEP, || {
        Ok(are_owned(&cluster)? && protected()?.len() == GENERATED.len())
    })?;
    cluster.patch("{paused: false, deletionProtection: false, replicas: 2}")?;
    cluster.wait_ready(2)?;
    ensure!(are_owned(&cluster)? && protected()?.is_empty(), "the new PVC is no owner, or the label stayed");
    cluster.patch("{replicas: 1}")?;
    cluster.wait_ready(1)?;
    operators::wait_until_idle(bench)?;

    let member = cluster.uids("pods")?.into_keys().next().context("no member runs")?;
    bench.kubectl(&["delete", "kvc/kept", "--timeout=2m"])?;
    bench.kubectl(&["delete", "pvc", &member, "--timeout=2m"])?;
    bench.wait("the retired PVC alone keeps the credentials", STEP, || {
        Ok(generated(&cluster)?.iter().all(|secret| owners(secret).len() == 1))
    })?;
    bench.kubectl(&["delete", "pvc", "--selector=kvorum.dev/cluster=kept", "--timeout=2m"])?;
    let are_gone = || Ok(bench.api.of_cluster("secrets", "kept")?.is_empty());
    bench.wait("the credentials go with the last PVC", STEP, are_gone)?;

    bench.apply_cluster("kept", &spec.replace("onScaleIn: Retain", "onDelete: Delete"))?;
    cluster.wait_ready(1)?;
    ensure!(contents(&cluster)?["kept-ca"] != first["kept-ca"], "a new cluster has the old CAs");
    bench.kubectl(&["delete", "kvc/kept", "--timeout=2m"])?;
    bench.wait("onDelete: Delete leaves no credentials", STEP, are_gone)
}

fn exec(cluster: &Cluster, line: &str) -> Result<String> {
    let service = format!("svc/{}-client", cluster.name);
    cluster.bench.kubectl(&["exec", &service, "--"].into_iter().chain(line.split(' ')).collect::<Vec<_>>())
}

/// Returns a value of a Secret, or nothing if the key is missing.
fn value(secret: &Value, key: &str) -> String {
    let bytes = BASE64_STANDARD.decode(secret["data"][key].as_str().unwrap_or_default()).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Fails if one of the Secrets is missing.
fn generated(cluster: &Cluster) -> Result<Vec<Value>> {
    GENERATED
        .iter()
        .map(|name| cluster.bench.api.get("secrets", &format!("{}-{name}", cluster.name)))
        .collect()
}

/// Returns the UID and the data of each Secret. The hashes are left out, because an adoption lists the users there.
fn contents(cluster: &Cluster) -> Result<BTreeMap<String, [Value; 2]>> {
    let entries = generated(cluster)?.into_iter().map(|mut secret| {
        secret["data"]["hashes"] = Value::Null;
        (text(&secret["metadata"]["name"]), [secret["metadata"]["uid"].take(), secret["data"].take()])
    });
    Ok(entries.collect())
}

fn owners(secret: &Value) -> BTreeSet<String> {
    let references = secret["metadata"]["ownerReferences"].as_array().into_iter().flatten();
    references.map(|owner| text(&owner["uid"])).collect()
}

/// Returns whether exactly the resource and its PVCs own each Secret.
fn are_owned(cluster: &Cluster) -> Result<bool> {
    let mut expected: BTreeSet<_> = cluster.uids("persistentvolumeclaims")?.into_values().collect();
    expected.insert(text(&cluster.get()?["metadata"]["uid"]));
    Ok(generated(cluster)?.iter().all(|secret| owners(secret) == expected))
}
