//! Flux's source and kustomize controllers apply the production sample from a Git repository on loopback.

use std::fs;
use std::process::Command;

use anyhow::Result;

use crate::bench::{Bench, NAMESPACE};
use crate::production;

const RESOURCES: &str = "
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata: {name: databases}
spec: {url: 'http://127.0.74.1:9080/cgi-bin/git/.git', ref: {branch: main}, interval: 5s}
---
apiVersion: source.toolkit.fluxcd.io/v1
kind: HelmChart
metadata: {name: subchart}
spec: {chart: charts/kvorum-etcd, sourceRef: {kind: GitRepository, name: databases}, interval: 1h}
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: databases}
spec:
  sourceRef: {kind: GitRepository, name: databases}
  path: clusters
  targetNamespace: NAMESPACE
  prune: true
  wait: true
  interval: 10s
  timeout: 30s
";

pub(crate) fn from_git(bench: &'static Bench) -> Result<()> {
    let (manifest, _store) = production::prepare(bench, str::to_owned)?;
    let repository = tempfile::tempdir()?;
    let git = |line: &str| bench.run(Command::new("git").current_dir(&repository).args(line.split(' ')));
    let commit = |manifest: &str| {
        fs::write(repository.path().join("clusters/production.yaml"), manifest)?;
        git("add .")?;
        git("-c user.name=test -c user.email=test@example.com commit --message=update").map(drop)
    };
    git("init --initial-branch=main")?;
    fs::create_dir(repository.path().join("clusters"))?;
    bench.run(Command::new("cp").arg("-a").arg(bench.path("charts")).arg(repository.path()))?;
    commit(&manifest)?;
    bench.run(Command::new(bench.path("tests/kube/flux.sh")).arg(repository.path()))?;
    bench.apply(&RESOURCES.replace("NAMESPACE", NAMESPACE))?;
    let health = format!("--patch-file={}", bench.path("manifests/gitops/flux-health.yaml").display());
    bench.kubectl(&["patch", "kustomization/databases", "--type=merge", &health])?;
    let wait_ready = |name| bench.kubectl(&["wait", name, "--for=condition=Ready", "--timeout=4m"]);

    wait_ready("helmchart/subchart")?;
    let package =
        bench.kubectl(&["get", "helmchart/subchart", "--output=jsonpath={.status.artifact.url}"])?;
    bench.run(bench.tool("helm").env("NO_PROXY", "*").args(["template", "app", &package]))?;
    let db = production::wait_archiving(bench)?;
    wait_ready("kustomization/databases")?;
    production::live(&db, || {
        commit(&manifest.replace("  replicas: 3\n", "  replicas: 3\n  snapshotCount: 5000\n"))
    })?;
    wait_ready("kustomization/databases")?;
    bench.kubectl(&["patch", "kustomization/databases", "--type=merge", "--patch=spec: {suspend: true}"])?;
    production::delete(db)
}
