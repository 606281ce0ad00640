//! A section of a spec stays in force while the manifest has it. A protection ends only through `spec.disable`.

mod helm;
mod matrix;
mod rejections;

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

pub(crate) use self::rejections::paste;
use crate::bench::Bench;
use crate::cluster::Cluster;
use crate::scenes::{STEP, condition};

/// The label of the resources that need no members. No operator has this name, so none reconciles them.
const UNMANAGED: &str = "sections";
const SERVER_SIDE: [&str; 2] = ["apply", "--server-side"];

pub(crate) fn protections(bench: &'static Bench) -> Result<()> {
    // The real cluster mostly waits, so both parts run at once.
    std::thread::scope(|scope| {
        let running = scope.spawn(|| empty_and_remove(Cluster { bench, name: "guarded" }));
        stored_specs(bench)?;
        running.join().expect("the thread does not panic")
    })
}

/// Checks what the API server stores.
fn stored_specs(bench: &Bench) -> Result<()> {
    let examples = matrix::check(bench)?;
    helm::check(bench, &examples)?;
    rejections::check(bench)?;
    other_owners(bench)?;
    for plural in ["kvorumbackupschedules", "kvorumbackups", "kvorumclusters"] {
        let namespace = crate::bench::NAMESPACE;
        let path =
            format!("/apis/kvorum.dev/v1alpha1/namespaces/{namespace}/{plural}?labelSelector={UNMANAGED}");
        bench.kubectl(&["delete", "--raw", &path])?;
    }
    bench.say("each section is stored as its manifest has it");
    Ok(())
}

/// Runs kubectl with `objects` as its file.
pub(crate) fn send(bench: &Bench, arguments: &[&str], objects: &[Value]) -> Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, String::from_iter(objects.iter().map(|object| format!("{object}\n"))))?;
    bench.kubectl(&[arguments, &["--filename", &file.path().to_string_lossy()]].concat())
}

fn unmanaged(kind: &str, name: &str, spec: &Value) -> Value {
    let metadata = json!({ "name": name, "labels": { UNMANAGED: "" }, "annotations": { "kvorum.dev/operator-name": UNMANAGED } });
    json!({ "apiVersion": "kvorum.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec })
}

fn parse(yaml: &str) -> Result<Value> {
    Ok(serde_yaml::from_str(yaml)?)
}

fn apply(db: &Cluster, sections: &str) -> Result<()> {
    let object = parse(&format!(
        "{{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, metadata: {{name: {}}}, spec: {{replicas: 1, {sections}}}}}",
        db.name
    ))?;
    send(db.bench, &SERVER_SIDE, &[object]).map(drop)
}

/// A second field manager cannot turn a protection off, and neither can a patch or a replacement that omits it.
fn other_owners(bench: &Bench) -> Result<()> {
    let name = "shared";
    let fails = |result: Result<String>, phrase: &str| {
        ensure!(
            result.as_ref().is_err_and(|error| error.to_string().contains(phrase)),
            "{phrase}: {result:?}"
        );
        Ok(())
    };
    let write = |arguments: &[&str], spec: &str| {
        send(bench, arguments, &[unmanaged("KvorumCluster", name, &parse(spec)?)])
    };
    let patch =
        |spec: &str| bench.kubectl(&["patch", "kvc", name, "--type=merge", &format!("--patch=spec: {spec}")]);
    let has_auth = || anyhow::Ok(bench.api.get("kvorumclusters", name)?["spec"]["auth"].is_object());
    let other = ["apply", "--server-side", "--field-manager=other"];
    write(&SERVER_SIDE, "auth: {}")?;
    fails(write(&other, "auth: {users: [{name: app}]}"), "conflict")?;
    write(&other, "auth: {}")?;
    write(&other, "replicas: 1")?;
    fails(write(&["replace"], "replicas: 1"), "omits spec.auth")?;
    fails(patch("{auth: null}"), "omits spec.auth")?;
    ensure!(has_auth()?, "an omission turned authentication off");
    patch("{auth: null, disable: [auth]}")?;
    ensure!(!has_auth()?, "a merge patch did not remove the section");
    Ok(())
}

/// Applies a spec that omits a section, as is possible under a subchart's operator, which has no admission policy.
fn apply_unchecked(db: &Cluster, sections: &str) -> Result<()> {
    const BINDING: &str = "validatingadmissionpolicybinding/kvorum-operator-section-protection";
    const EXEMPT: &str = "exempt-from-section-protection";
    let bench = db.bench;
    let restrict_binding = |resources: Value| {
        let patch = json!({ "spec": { "matchResources": resources } }).to_string();
        bench.kubectl(&["patch", BINDING, "--type=merge", "--patch", &patch])
    };
    // The policy must still check the other resources, because `stored_specs` runs meanwhile.
    bench.kubectl(&["label", "kvc", db.name, &format!("{EXEMPT}=true")])?;
    restrict_binding(
        json!({ "objectSelector": { "matchExpressions": [{ "key": EXEMPT, "operator": "DoesNotExist" }] } }),
    )?;
    let result = bench.wait("the omission is accepted", STEP, || apply(db, sections).map(|()| true));
    restrict_binding(Value::Null)?;
    result
}

/// While the spec omits `networkPolicy`, a deleted Pod returns and the NetworkPolicy stays.
fn repair_without_network_policy(db: &Cluster) -> Result<()> {
    let policies = db.uids("networkpolicies")?;
    apply_unchecked(db, "auth: {}")?;
    db.wait_status(&["ProtectionOmitted", "spec.networkPolicy"])?;
    let status = db.get()?["status"].take();
    ensure!(status["phase"] == "Degraded" && status["nextStep"]["action"] == "StateProtection", "{status}");

    let member = format!("{}-0", db.name);
    let deleted = db.uids("pods")?.remove(&member);
    db.bench.kubectl(&["delete", "pod", &member])?;
    db.bench.wait("the Pod is back and ready", STEP * 2, || {
        let pod = db.bench.api.get("pods", &member)?;
        Ok(pod["metadata"]["uid"].as_str() != deleted.as_deref()
            && condition(&pod, "Ready")["status"] == "True")
    })?;
    db.wait_status(&["ProtectionOmitted"])?;
    ensure!(db.uids("networkpolicies")? == policies, "the NetworkPolicy was deleted");
    Ok(())
}

/// Checks what a running cluster enforces and reports.
fn empty_and_remove(db: Cluster) -> Result<()> {
    let bench = db.bench;
    let policies = || anyhow::Ok(bench.api.of_cluster("networkpolicies", db.name)?.len());
    apply(&db, "auth: {users: [{name: app}]}, networkPolicy: {clients: [{podSelector: {}}]}")?;
    db.wait_ready(1)?;
    apply(&db, "auth: {}, networkPolicy: {}")?;
    bench.wait("the user is deleted, and authentication stays on", STEP, || {
        let cluster = db.get()?;
        let auth = &cluster["status"]["auth"];
        ensure!(auth["enabled"] == true && auth["users"].is_null(), "{auth}");
        Ok(condition(&cluster, "AuthReady")["status"] == "True")
    })?;
    db.wait_ready(1)?;
    let read = db.etcdctl_as_advertised(&["get", "key"]);
    ensure!(
        read.as_ref().is_err_and(|error| error.to_string().contains("permission denied")),
        "a client without a login was not refused: {read:?}"
    );
    ensure!(policies()? == 1, "the NetworkPolicy is gone");

    ensure!(apply(&db, "").is_err(), "an omission was accepted");
    repair_without_network_policy(&db)?;
    apply(&db, "disable: [auth, networkPolicy]")?;
    bench.wait("clients need no login, and the NetworkPolicy is gone", STEP * 2, || {
        db.etcdctl_as_advertised(&["get", "key"])?;
        Ok(policies()? == 0)
    })?;
    db.delete()
}
