//! Runs the scenarios that need no node access on a Kubernetes cluster that the user provides.
//!
//! Only `KVORUM_KUBE_EXTERNAL` selects such a cluster. `KUBECONFIG` and `~/.kube/config` never do.

use std::env;
use std::path::{self, PathBuf};

use anyhow::{Result, ensure};

use crate::bench::{Bench, NAMESPACE, SYSTEM};
use crate::catalog::{self, Selection};

const RELEASE: &str = "kvorum-operator";

/// Scenarios that change no Node, PersistentVolume or CRD, and need no server, process or image of the test nodes.
const PORTABLE: &str = "
    backup-validation backup-volume plugin auth tls-own-ca tls-enable platform-validation helm-scale
    put-get steady scale-out scale-in roll delete-pod replace replace-leader operator-killed operator-upgraded
    wrong-specs taken-name born-by-own-discovery born-by-own-records single-disk-lost
    half-lost majority-lost-automatic majority-lost-confirm majority-lost-manual all-pods-deleted
    orphan quota out-of-memory rejected-pod quorum-warnings ready-service unusable-settings
    hibernate deletion-protected delete-and-return delete-for-good";

/// Returns the kubeconfig of the external cluster, or `None` if the run uses the test Kubernetes.
pub(crate) fn kubeconfig() -> Result<Option<PathBuf>> {
    let Some(file) = env::var_os("KVORUM_KUBE_EXTERNAL").map(PathBuf::from) else { return Ok(None) };
    ensure!(file.is_file(), "KVORUM_KUBE_EXTERNAL is {file:?}: set it to the path of one kubeconfig file");
    Ok(Some(path::absolute(file)?))
}

/// Selects scenarios like [`catalog::select`], and also returns the names of those that are skipped.
/// Fails if a scenario that was requested by name cannot run.
pub(crate) fn select(arguments: &[String]) -> Result<(Selection, Vec<&'static str>)> {
    let portable: Vec<String> = PORTABLE.split_whitespace().map(str::to_owned).collect();
    // Detects a scenario that was renamed only in the catalog.
    catalog::select(&portable)?;
    let mut selection = catalog::select(arguments)?;
    let mut skipped = Vec::new();
    let mut keep = |name: &'static str| {
        let is_portable = portable.iter().any(|known| known == name);
        if !is_portable {
            skipped.push(name);
        }
        is_portable
    };
    selection.standalone.retain(|&(name, _)| keep(name));
    selection.shared.retain(|&(name, _)| keep(name));
    let skips_named = skipped.iter().any(|name| arguments.iter().any(|argument| argument == name));
    let is_empty = selection.standalone.is_empty() && selection.shared.is_empty();
    ensure!(
        !skips_named && !is_empty,
        "{} cannot run on an external cluster: choose from {}",
        skipped.join(", "),
        portable.join(", ")
    );
    Ok((selection, skipped))
}

/// Fails if the run could change or delete something that it did not create. Only reads.
pub(crate) fn check_unused(bench: &Bench) -> Result<()> {
    let context = bench.kubectl(&["config", "current-context"])?;
    bench.say(format!("using context {} of {}", context.trim(), bench.kubeconfig().display()));
    let find = |objects: &[&str]| {
        bench.kubectl(&[&["get", "--ignore-not-found", "--output=name"], objects].concat())
    };
    let mut found = find(&["namespace", NAMESPACE])?;
    if !find(&["crd", "kvorumclusters.kvorum.dev"])?.is_empty() {
        found.push_str(&find(&["kvorumclusters", "--all-namespaces"])?);
    }
    if installs_operator() {
        let selector = "--selector=app.kubernetes.io/name=kvorum-operator";
        found.push_str(&find(&["deployments", "--all-namespaces", selector])?);
    }
    ensure!(
        found.is_empty(),
        "the cluster already has {}: use a cluster without Kvorum, or clean up as tests/kube/README.md describes",
        found.trim().replace('\n', ", ")
    );
    Ok(())
}

/// Installs this checkout's chart. The images come from `KVORUM_KUBE_REGISTRY`, or must be on the nodes.
pub(crate) fn install(bench: &Bench) -> Result<()> {
    if !installs_operator() {
        return Ok(());
    }
    let (prefix, policy) = match env::var("KVORUM_KUBE_REGISTRY").unwrap_or_default().trim_end_matches('/') {
        "" => (String::new(), "Never"),
        // Every build of a version has the same tag.
        registry => (format!("{registry}/"), "Always"),
    };
    bench.helm(&[
        "install",
        RELEASE,
        &bench.chart("kvorum-operator").to_string_lossy(),
        "--create-namespace",
        "--wait",
        "--timeout=5m",
        &format!("--set-literal=image.repository={prefix}kvorum-operator"),
        &format!("--set-literal=serverImage.repository={prefix}kvorum"),
        &format!("--set=image.pullPolicy={policy},serverImage.pullPolicy={policy}"),
    ])?;
    bench.say(format!("the operator runs in {SYSTEM}"));
    Ok(())
}

/// Deletes the test namespace, then the operator, which must first remove its finalizers. The CRDs stay.
pub(crate) fn clean_up(bench: &Bench) -> Result<()> {
    bench.kubectl(&["delete", "namespace", NAMESPACE, "--timeout=5m"])?;
    if installs_operator() {
        bench.helm(&["uninstall", RELEASE, "--wait"])?;
    }
    Ok(())
}

fn installs_operator() -> bool {
    env::var_os("KVORUM_KUBE_INSTALLED").is_none()
}
