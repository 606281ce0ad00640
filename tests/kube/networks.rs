//! The production sample on other networks. `make test-kube` starts the matching Kubernetes.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::bench::Bench;
use crate::cluster::Cluster;
use crate::production;
use crate::scenes::{STEP, text};

/// kube-router enforces the NetworkPolicy.
pub(crate) fn policies(bench: &'static Bench) -> Result<()> {
    let (db, _store) = production::apply(bench, str::to_owned)?;
    for (name, client_of) in [("client", "production"), ("stranger", "other")] {
        let restricted = json!({
            "runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": { "type": "RuntimeDefault" },
            "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] },
        });
        let containers =
            json!([{ "name": "shell", "image": "localhost/busybox:1", "securityContext": restricted }]);
        let metadata = json!({ "name": name, "labels": { "kvorum-client": client_of } });
        bench.apply(&json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": { "containers": containers } }).to_string())?;
    }
    bench.kubectl(&["wait", "pod/client", "pod/stranger", "--for=condition=Ready", "--timeout=2m"])?;
    let connects = |pod: &str, port: u16| -> Result<bool> {
        let script = format!("nc -w 2 production-0.production-members {port} -e true; echo $?");
        Ok(bench.kubectl(&["exec", pod, "--", "sh", "-c", &script])?.trim() == "0")
    };
    bench.wait("the client is admitted", STEP, || connects("client", 2379))?;
    for (pod, port) in [("client", 2380), ("stranger", 2379), ("stranger", 2380), ("stranger", 2381)] {
        ensure!(!connects(pod, port)?, "the {pod} reaches port {port}");
    }
    production::live(&db, || db.patch("{snapshotCount: 5000}"))?;
    production::delete(db)
}

/// Nodes, Pods, Services and the backup store have only IPv6 addresses.
pub(crate) fn ipv6(bench: &'static Bench) -> Result<()> {
    let (db, _store) = production::apply(bench, str::to_owned)?;
    let addresses = bench.api.get("pods", "production-0")?["status"]["podIPs"].to_string();
    ensure!(addresses.contains("::") && !addresses.contains('.'), "the Pod has the addresses {addresses}");
    let policy = "{ipFamilyPolicy: PreferDualStack}";
    production::live(&db, || {
        db.patch(&format!("{{snapshotCount: 5000, service: {policy}, headlessService: {policy}}}"))
    })?;
    for name in ["production-client", "production-members"] {
        let spec = bench.api.get("services", name)?["spec"].take();
        ensure!(spec["ipFamilyPolicy"] == "PreferDualStack", "{spec}");
    }
    production::delete(db)
}

/// kube-dns takes the per-member names from Endpoints.
pub(crate) fn endpoints(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(
        bench,
        "named",
        "{replicas: 1, service: {aliases: [{name: old, memberPrefix: etcd}]}}",
    )?;
    for _ in 0..2 {
        bench.wait("the Endpoints have the member's address", STEP * 2, || {
            let address = text(&bench.api.get("pods", "named-0")?["status"]["podIP"]);
            let record = "--output=jsonpath={.subsets[0].addresses[0]['hostname','ip']}";
            Ok(bench.kubectl(&["get", "endpoints/old", record])? == format!("etcd-0 {address}"))
        })?;
        db.wait_ready(1)?;
        bench.kubectl(&["delete", "pod", "named-0"])?;
    }
    db.delete()
}
