//! A mutating admission policy rewrites each kind of object that the operator writes.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::bench::{Bench, OF_OPERATOR};
use crate::cluster::Cluster;
use crate::scenes::{STEP, text};
use crate::webhook::Webhook;

const SPEC: &str = "{replicas: 3, networkPolicy: {}, storage: {retention: {onDelete: Delete}}, \
    service: {aliases: [{name: mutated-etcd, memberPrefix: etcd}]}}";

/// The writes that [`rewrite_objects`] defeats, each with the field that its Warning names.
const REWRITTEN: [(&str, &str); 9] = [
    ("PodDisruptionBudget mutated", "spec.unhealthyPodEvictionPolicy"),
    ("Service mutated-client", "metadata.labels[app.kubernetes.io/managed-by]"),
    ("Service mutated-etcd", "spec.ports"),
    ("EndpointSlice mutated-etcd", "ports"),
    ("NetworkPolicy mutated-members", "spec.policyTypes"),
    ("Secret mutated-client-tls", "data.injected"),
    ("PVC mutated-0", "metadata.annotations[argocd.argoproj.io/sync-options]"),
    ("Pod mutated-0", "metadata.annotations[kvorum.dev/peer-hints]"),
    ("KvorumCluster mutated", "metadata.finalizers"),
];

/// Longer than the interval of the operator's health checks.
const QUIET: Duration = Duration::from_secs(12);

/// The cluster bootstraps, is repaired and scales. Each rewritten write causes one Warning, and is not repeated.
pub(crate) fn mutating_policy(bench: &'static Bench) -> Result<()> {
    let webhook = Webhook::install(bench, |object, operation| {
        rewrite_objects(object, operation);
        if object["kind"] == "NetworkPolicy" {
            object["spec"]["ingress"] = json!([{}]);
        }
    })?;
    let db = Cluster::create_exact(bench, "mutated", SPEC)?;
    db.wait_warning("spec.ingress")?;
    ensure!(db.uids("pods")?.is_empty(), "members have started without their ingress rules");

    webhook.set_policy(rewrite_objects);
    db.wait_ready(3)?;
    wait_for_no_writes(bench, &webhook)?;
    let warnings = blocked(&db)?;
    for (object, field) in REWRITTEN {
        let matching =
            warnings.iter().filter(|note| note.contains(&format!("rewrites {field}; exempt {object}")));
        ensure!(matching.count() == 1, "not one Warning about {field} of {object}: {warnings:#?}");
    }

    let deleted = db.uids("pods")?.remove("mutated-1");
    bench.kubectl(&["delete", "pod", "mutated-1"])?;
    bench.wait("the Pod is back", STEP, || {
        Ok(db.uids("pods")?.get("mutated-1").is_some_and(|uid| Some(uid) != deleted.as_ref()))
    })?;
    for replicas in [4, 3] {
        db.patch(&format!("{{replicas: {replicas}}}"))?;
        db.wait_ready(replicas)?;
    }
    wait_for_no_writes(bench, &webhook)?;

    let pods = db.uids("pods")?;
    bench.kubectl(&[&["delete", "pods"], &OF_OPERATOR[..]].concat())?;
    bench.wait("the next operator tries the budget once", STEP * 2, || {
        Ok(webhook.take_writes().iter().any(|write| write.contains("PodDisruptionBudget")))
    })?;
    wait_for_no_writes(bench, &webhook)?;
    ensure!(db.uids("pods")? == pods, "the next operator has replaced a Pod");
    let warnings = blocked(&db)?;
    let about_budget = warnings.iter().filter(|note| note.contains("PodDisruptionBudget"));
    ensure!(about_budget.count() == 1, "the Warning was repeated: {warnings:#?}");

    keeps_its_archiver(&db, &webhook)?;

    drop(webhook);
    bench.wait("the budget is corrected once the policy is gone", STEP, || {
        let annotation = format!("example.com/retry={}", rand::random::<u32>());
        bench.kubectl(&["annotate", "--overwrite", "pdb", db.name, &annotation])?;
        let budget = bench.api.get("poddisruptionbudgets", db.name)?;
        Ok(budget["spec"]["unhealthyPodEvictionPolicy"] == "IfHealthyBudget"
            && !db.get()?["status"]["pendingChanges"].to_string().contains("PodDisruptionBudget"))
    })?;
    db.delete()
}

/// Without the hash of its spec, each archiver would look outdated.
fn keeps_its_archiver(db: &Cluster, webhook: &Webhook) -> Result<()> {
    let bench = db.bench;
    bench.apply(
        "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: mutated-backups}, \
         spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}",
    )?;
    bench.apply(
        "{apiVersion: kvorum.dev/v1alpha1, kind: KvorumBackupSchedule, metadata: {name: mutated}, spec: \
         {clusterName: mutated, schedule: '@yearly', archive: {}, \
         store: {persistentVolumeClaim: {claimName: mutated-backups}}}}",
    )?;
    bench.kubectl(&["wait", "kvorumbackupschedule/mutated", "--for=condition=Archiving", "--timeout=2m"])?;
    let writes = webhook.take_writes();
    let archivers = writes.iter().filter(|write| write.starts_with("CREATE Pod mutated-archiver"));
    ensure!(archivers.count() == 1, "the archiver was replaced: {writes:?}");
    bench.kubectl(&["delete", "kvorumbackupschedule", "mutated", "--cascade=foreground", "--timeout=2m"])?;
    bench.kubectl(&["delete", "pvc", "mutated-backups", "--wait=false"]).map(drop)
}

fn rewrite_objects(object: &mut Value, operation: &str) {
    let kind = text(&object["kind"]);
    let name = text(&object["metadata"]["name"]);
    if !name.starts_with("mutated") {
        return;
    }
    match kind.as_str() {
        "PodDisruptionBudget" => object["spec"]["unhealthyPodEvictionPolicy"] = json!("AlwaysAllow"),
        "Service" if name == "mutated-etcd" => object["spec"]["ports"][0]["appProtocol"] = json!("grpc"),
        "Service" => object["metadata"]["labels"]["app.kubernetes.io/managed-by"] = json!("platform"),
        "EndpointSlice" if name.starts_with("mutated-etcd") => {
            object["ports"][0]["appProtocol"] = json!("grpc")
        }
        "NetworkPolicy" => {
            object["spec"]["policyTypes"] = json!(["Ingress", "Egress"]);
            object["spec"]["egress"] = json!([{}]);
        }
        "Secret" => {
            object["data"]["injected"] = json!("eA==");
            object["metadata"]["labels"]["app.kubernetes.io/managed-by"] = json!("platform");
        }
        "PersistentVolumeClaim" => remove_annotation(object, "argocd.argoproj.io/sync-options"),
        "Pod" => {
            if operation == "CREATE" {
                object["metadata"]["annotations"] = json!({});
            }
            remove_annotation(object, "kvorum.dev/spec-hash");
            if name == "mutated-0" {
                remove_annotation(object, "kvorum.dev/peer-hints");
            }
        }
        "KvorumCluster" => object["metadata"]["finalizers"] = json!([]),
        _ => return,
    }
    // Each write then changes the object, and causes a watch event.
    object["metadata"]["annotations"]["example.com/admitted"] = json!(rand::random::<u64>().to_string());
}

fn remove_annotation(object: &mut Value, key: &str) {
    if let Some(Value::Object(annotations)) = object["metadata"].get_mut("annotations") {
        annotations.remove(key);
    }
}

fn wait_for_no_writes(bench: &Bench, webhook: &Webhook) -> Result<()> {
    bench.wait("the operator repeats no write", STEP * 2, || {
        webhook.take_writes();
        std::thread::sleep(QUIET);
        let writes = webhook.take_writes();
        ensure!(writes.is_empty(), "{writes:?}");
        Ok(true)
    })
}

/// Returns the notes of the Warnings `ChangeBlocked`. The note of a repeated Warning appears twice.
fn blocked(db: &Cluster) -> Result<Vec<String>> {
    let uid = db.get()?["metadata"]["uid"].take();
    let mut events = db.bench.api.list("events", "")?;
    events.retain(|event| event["reason"] == "ChangeBlocked" && event["involvedObject"]["uid"] == uid);
    let notes = |event: &Value| vec![text(&event["message"]); if event["series"].is_null() { 1 } else { 2 }];
    Ok(events.iter().flat_map(notes).collect())
}
