//! The TLS of a cluster whose spec has no `tls`, and the protections that its volumes record.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use crate::auth::{ensure_fails, root_login};
use crate::backups::{BACKUP, Resource};
use crate::bench::{Bench, NAMESPACE};
use crate::cluster::{Access, Cluster};
use crate::scenes::{STEP, text};
use crate::tls::mount;

const VOLUME: &str = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: defaults}, \
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}";

/// How long to wait for a Pod that must not start.
const SETTLE_TIME: Duration = Duration::from_secs(5);

pub(crate) fn closed_until_disabled(bench: &'static Bench) -> Result<()> {
    bench.apply(VOLUME)?;
    without_sections(bench)?;
    with_auth(bench)?;
    with_auth_from_subchart(bench)?;
    with_tls(bench)?;
    bench.kubectl(&["delete", "pvc/defaults", "--timeout=2m"]).map(drop)
}

fn without_sections(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create_exact(bench, "five-lines", "{}")?;
    db.wait_ready(3)?;
    db.etcdctl_as_advertised(&["put", "key", "saved"])?;
    check_mutual_tls(&db)?;
    back_up(&db)?;

    // Only a new cluster can start without TLS.
    for spec in ["{}", "{bootstrap: {plaintext: true}}"] {
        db.recreate(spec)?;
        db.wait_ready(3)?;
        check_mutual_tls(&db)?;
        db.check_default_tls("Mutual")?;
    }

    db.patch("{disable: [tls]}")?;
    wait_open(&db, 3)?;
    db.delete()
}

fn with_auth(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create_exact(bench, "login", "{replicas: 1, auth: {}}")?;
    db.wait_ready(1)?;
    db.check_default_tls("Mutual")?;
    let root = root_login(&db)?;
    db.etcdctl_as_advertised(&[&root, "--dial-timeout=20s", "put", "key", "saved"])?;
    let read = db.etcdctl(&[&root, "get", "key"]);
    ensure!(read.is_err(), "a client with the password reads over http: {read:?}");
    db.delete()
}

/// The subchart's clients use http. The volume records that, so later resources need no annotation.
fn with_auth_from_subchart(bench: &'static Bench) -> Result<()> {
    const SPEC: &str = "{replicas: 1, auth: {}}";
    let db = Cluster { bench, name: "password" };
    bench.apply(&format!(
        "{{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, \
         metadata: {{name: password, annotations: {{kvorum.dev/chart: kvorum-etcd}}}}, spec: {SPEC}}}"
    ))?;
    db.wait_ready(1)?;
    let root = root_login(&db)?;
    db.etcdctl(&[&root, "put", "key", "saved"])?;
    let check = || {
        db.wait_ready(1)?;
        db.check_default_tls("Peers")?;
        check_peer_port(&db)?;
        ensure_fails(db.etcdctl(&["get", "key"]), "user name is empty")?;
        ensure!(db.etcdctl(&[&root, "get", "key"])?.contains("saved"), "the key is gone");
        let members = db.etcdctl(&[&root, "member", "list"])?;
        let host = format!("password-0.password-members.{NAMESPACE}.svc");
        ensure!(members.contains(&format!(", https://{host}:2380, http://{host}:2379, ")), "{members}");
        let endpoints = db.get()?["status"]["endpoints"].take();
        ensure!(endpoints == json!([format!("http://password-client.{NAMESPACE}.svc:2379")]), "{endpoints}");
        Ok(())
    };
    check()?;
    back_up(&db)?;
    db.recreate(SPEC)?;
    check()?;

    recreate_without(&db, "auth")?;
    bench.apply_exact_cluster(db.name, SPEC)?;
    check()?;

    run(bench, &recreate_without(&db, "auth")?)?;
    bench
        .wait("clients need no password", STEP * 3, || Ok(db.etcdctl(&["get", "key"])?.contains("saved")))?;
    db.wait_ready(1)?;
    check_peer_port(&db)?;
    db.delete()
}

fn with_tls(bench: &'static Bench) -> Result<()> {
    const SPEC: &str = "{replicas: 1, tls: {}}";
    let db = Cluster::create_exact(bench, "declared", SPEC)?;
    db.wait_ready(1)?;
    db.etcdctl_as_advertised(&["put", "key", "saved"])?;

    recreate_without(&db, "tls")?;
    bench.apply_exact_cluster(db.name, SPEC)?;
    db.wait_ready(1)?;
    check_mutual_tls(&db)?;

    run(bench, &recreate_without(&db, "tls")?)?;
    wait_open(&db, 1)?;
    db.delete()
}

/// Recreates a one-member cluster without a section that its volume records. Returns the command that the status prints.
fn recreate_without(db: &Cluster, section: &str) -> Result<String> {
    db.recreate("{replicas: 1}")?;
    db.wait_status(&["ProtectionOmitted", &format!("spec.{section}")])?;
    std::thread::sleep(SETTLE_TIME);
    ensure!(db.uids("pods")?.is_empty(), "a member started without spec.{section}");
    let next_step = db.get()?["status"]["nextStep"].take();
    ensure!(next_step["action"] == "StateProtection", "{next_step}");
    let message = text(&next_step["message"]);
    let start = message.find("kubectl ").with_context(|| format!("no command in {message:?}"))?;
    Ok(message[start..].split('`').next().unwrap_or_default().to_owned())
}

fn run(bench: &Bench, command: &str) -> Result<()> {
    let mut shell = Command::new("sh");
    shell.env("PATH", bench.path_with_tools()).env("KUBECONFIG", bench.kubeconfig());
    bench.run(shell.args(["-c", command])).map(drop)
}

/// Only a client with the certificate reads the key.
fn check_mutual_tls(db: &Cluster) -> Result<()> {
    ensure!(db.etcdctl_as_advertised(&["get", "key"])?.contains("saved"), "the key is gone");
    for pod in db.bench.api.of_cluster("pods", db.name)? {
        let access = Access::to_pod(db.bench, db.name, &text(&pod["status"]["podIP"]))?;
        db.bench.run(access.etcdctl(db.bench).args(["get", "key"]))?;
        for scheme in ["http", "https"] {
            let mut etcdctl = db.bench.tool("etcdctl");
            etcdctl.args(["--insecure-skip-tls-verify", "--command-timeout=2s", "get", "key"]);
            let read = db.bench.run(etcdctl.arg(format!("--endpoints={scheme}://{}", access.address)));
            ensure!(read.is_err(), "a client without a certificate reads over {scheme}: {read:?}");
        }
    }
    check_peer_port(db)
}

/// Each member responds to a peer's certificate, but not to an application's or to none.
fn check_peer_port(db: &Cluster) -> Result<()> {
    let secret = |suffix| mount(db.bench.api.get("secrets", &format!("{}-{suffix}", db.name))?);
    let member = secret("member-tls")?;
    let application = secret("client-tls")?;
    for pod in db.bench.api.of_cluster("pods", db.name)? {
        let curl = |scheme: &str| {
            let mut curl = Command::new("curl");
            curl.args([
                "--silent",
                "--show-error",
                "--fail",
                "--insecure",
                "--max-time",
                "10",
                "--noproxy",
                "*",
            ]);
            curl.arg(format!("{scheme}://{}:2380/members", text(&pod["status"]["podIP"])));
            curl
        };
        let members = db
            .bench
            .run(curl("https").current_dir(&member).args(["--cert", "peer.crt", "--key", "peer.key"]))?;
        ensure!(members.contains(db.name), "a peer gets {members:?}");
        let mut as_application = curl("https");
        as_application.current_dir(&application).args(["--cert", "tls.crt", "--key", "tls.key"]);
        for mut command in [curl("http"), curl("https"), as_application] {
            let response = db.bench.run(&mut command);
            ensure!(response.is_err(), "{command:?} gets {response:?}");
        }
    }
    Ok(())
}

fn back_up(db: &Cluster) -> Result<()> {
    let store = json!({ "persistentVolumeClaim": { "claimName": "defaults", "path": db.name } });
    let backup =
        Resource::create(db.bench, BACKUP, db.name, json!({ "clusterName": db.name, "store": store }))?;
    let status = backup.wait("Succeeded", "Verified")?;
    ensure!(status["revision"] == 2, "the backup lacks the key: {status}");
    backup.delete()
}

/// Waits until neither clients nor peers use TLS.
fn wait_open(db: &Cluster, members: usize) -> Result<()> {
    db.bench.wait("TLS is off", STEP * 5, || db.check_default_tls("Plaintext").map(|()| true))?;
    db.wait_ready(members)?;
    ensure!(db.etcdctl(&["get", "key"])?.contains("saved"), "the key is gone");
    let members = db.etcdctl(&["member", "list"])?;
    ensure!(!members.contains("https:"), "{members}");
    Ok(())
}
