//! The objects and volumes that each release's operator stored. `tests/golden/create-objects.sh` describes them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::auth::root_login;
use crate::backups::{BACKUP, Resource, SCHEDULE, as_root};
use crate::bench::{Bench, OF_OPERATOR};
use crate::cluster::Cluster;
use crate::copies::copy_to_free_volume;
use crate::operators;
use crate::scenes::{STEP, text};

const RELEASES: [&str; 7] = ["0.1", "0.2", "0.3", "0.4", "0.5", "0.6", "0.7"];

/// Each hibernated cluster wakes on this release with its data, its identity and its credentials.
pub(crate) fn objects(bench: &'static Bench) -> Result<()> {
    RELEASES
        .into_iter()
        .try_for_each(|release| wake(bench, release).with_context(|| format!("release {release}")))
}

fn wake(bench: &'static Bench, release: &str) -> Result<()> {
    bench.say(format!("loading the objects of {release}"));
    let golden = tempfile::tempdir()?;
    let archive = bench.path(&format!("tests/golden/objects-{release}.tar.gz"));
    bench.run(Command::new("tar").current_dir(&golden).arg("-xzf").arg(archive))?;
    let stored: Vec<Value> = serde_json::from_slice(&fs::read(golden.path().join("objects.json"))?)?;

    // The operator must find all objects at once, as it does after its own upgrade.
    operators::scale(bench, 0)?;
    bench.wait("the operator has stopped", STEP, || {
        Ok(bench.kubectl(&[&["get", "pods", "--output=name"], &OF_OPERATOR[..]].concat())?.is_empty())
    })?;
    load(bench, &stored, &golden.path().join("volumes"))?;
    operators::scale(bench, 1)?;

    let db = wake_cluster(bench, "db", 3, &stored[0])?;
    let get = ["get", "release", "--print-value-only"];
    let value = if release == "0.1" { db.etcdctl(&get)? } else { as_root(&db, &get)? };
    ensure!(value.trim() == release, "the key has the value {value:?}");
    if release >= "0.7" {
        check_restored_copy(bench, release, &stored[1])?;
    }
    if release != "0.1" {
        check_secrets(bench, &stored)?;
        check_backups(bench, &stored)?;
    }
    db.delete()?;
    bench.kubectl(&["delete", "secrets,persistentvolumeclaims", "--all", "--timeout=60s"]).map(drop)
}

fn wake_cluster(
    bench: &'static Bench,
    name: &'static str,
    members: usize,
    stored: &Value,
) -> Result<Cluster> {
    let db = Cluster { bench, name };
    db.patch(&format!("{{image: 'kvorum:{}'}}", env!("CARGO_PKG_VERSION")))?;
    db.patch("{hibernate: false}")?;
    db.wait_ready(members)?;
    let status = db.get()?["status"].take();
    ensure!(
        identity(&status) == identity(&stored["status"]),
        "the cluster or a member was replaced: {status}"
    );
    Ok(db)
}

/// A restored cluster keeps its default TLS, and is not restored again.
fn check_restored_copy(bench: &'static Bench, release: &str, stored: &Value) -> Result<()> {
    let staging = wake_cluster(bench, "staging", 1, stored)?;
    staging.check_default_tls("Peers")?;
    let value = staging.etcdctl(&[&root_login(&staging)?, "get", "release", "--print-value-only"])?;
    ensure!(value.trim() == release, "the copy's key has the value {value:?}");
    staging.delete()
}

/// Creates the objects with their status. Owners come first, and their new UIDs replace the stored ones.
fn load(bench: &Bench, stored: &[Value], volumes: &Path) -> Result<()> {
    let mut uids = BTreeMap::<String, String>::new();
    for (at, object) in stored.iter().enumerate() {
        let renamed = uids.iter().fold(object.to_string(), |json, (old, new)| json.replace(old, new));
        let mut object: Value = serde_json::from_str(&renamed)?;
        let (kind, name) = (text(&object["kind"]), text(&object["metadata"]["name"]));
        let metadata = object["metadata"].as_object_mut().context("no metadata")?;
        let old_uid = text(&metadata["uid"]);
        metadata.retain(|field, _| !["uid", "resourceVersion", "generation"].contains(&field.as_str()));
        if kind == "PersistentVolumeClaim" {
            let node = format!("node-{}", at % 3 + 1);
            copy_to_free_volume(bench, &volumes.join(&name), &node, &mut object)?;
        }
        let file = tempfile::NamedTempFile::new()?;
        serde_json::to_writer(&file, &object)?;
        let path = file.path().to_string_lossy();
        uids.insert(
            old_uid,
            bench.kubectl(&["create", "--filename", &path, "--output=jsonpath={.metadata.uid}"])?,
        );
        match kind.as_str() {
            "Secret" => {}
            "PersistentVolumeClaim" => {
                bench.kubectl(&["wait", "pvc", &name, "--for=jsonpath={.status.phase}=Bound"])?;
            }
            _ => {
                let patch = format!("--patch={}", json!({ "status": object["status"] }));
                bench.kubectl(&["patch", &kind, &name, "--subresource=status", "--type=merge", &patch])?;
            }
        }
    }
    Ok(())
}

fn identity(status: &Value) -> Vec<&Value> {
    let members = status["members"].as_array().into_iter().flatten();
    members.map(|member| &member["id"]).chain([&status["clusterId"], &status["epoch"]]).collect()
}

/// The CAs, passwords and service credentials must stay. A certificate may have been renewed.
fn check_secrets(bench: &Bench, stored: &[Value]) -> Result<()> {
    const LASTING: [&str; 5] = ["ca.crt", "ca.key", "password", "backup", "operator"];
    let mut seen = BTreeSet::new();
    for secret in stored.iter().filter(|object| object["kind"] == "Secret") {
        let name = text(&secret["metadata"]["name"]);
        // A cluster with the default TLS cannot have CAs that never expire.
        if name.starts_with("staging-") {
            continue;
        }
        let now = bench.api.get("secrets", &name)?;
        for (key, value) in secret["data"].as_object().context("the Secret has no data")? {
            if let Some(kind) = LASTING.into_iter().find(|kind| key.ends_with(kind)) {
                ensure!(now["data"][key] == *value, "{key} of the Secret {name} has changed");
                seen.insert(kind);
            }
        }
    }
    ensure!(seen.len() == LASTING.len(), "the recorded Secrets have only {seen:?}");
    Ok(())
}

/// The finished backup stays finished, and the schedule's archiver continues in its store.
fn check_backups(bench: &'static Bench, stored: &[Value]) -> Result<()> {
    let schedule = Resource::named(bench, SCHEDULE, "yearly");
    schedule.wait("Archiving", "Archiving")?;
    let backup = Resource::named(bench, BACKUP, "manual");
    let before = stored.iter().find(|object| object["metadata"]["name"] == "manual").context("no backup")?;
    let after = backup.get()?;
    for field in ["phase", "revision", "completionTime"] {
        ensure!(
            after["status"][field] == before["status"][field],
            "the backup's {field} has changed: {after}"
        );
    }
    schedule.delete()?;
    bench.kubectl(&["delete", "kvorumbackups", "--all"]).map(drop)
}
