//! The files in manifests/gitops. The health checks are specified by the table in health.yaml.

#[path = "../kube/health.rs"]
mod health;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::generated::reasons::helper_reasons;
use crate::source::{root, variants};

const CLUSTER: &str = "KvorumCluster";
const SCHEDULE: &str = "KvorumBackupSchedule";
const BACKUP: &str = "KvorumBackup";

/// One row of health.yaml, whose header explains the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Row {
    status: String,
    #[serde(default)]
    each: String,
    ends: End,
    health: String,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum End {
    Itself,
    Repair,
    Edit,
}

impl End {
    /// Argo CD waits without a limit, and Flux until its timeout.
    fn allows(self, health: &str) -> bool {
        let ends_wave = health.starts_with("Healthy ") || health.starts_with("Degraded ");
        match self {
            Self::Itself => ends_wave || health.starts_with("Progressing "),
            Self::Repair => ends_wave,
            Self::Edit => ends_wave && !health.ends_with(" InProgress"),
        }
    }
}

#[test]
fn health_checks_end_each_sync_in_every_phase_and_for_every_reason() {
    let table = fs::read_to_string(root().join("tests/tidy/health.yaml")).expect("the table exists");
    let table: BTreeMap<String, Vec<Row>> = serde_yaml::from_str(&table).expect("the table is valid");
    let mut cases = Vec::new();
    for (kind, rows) in &table {
        for row in rows {
            assert!(row.ends.allows(&row.health), "{} must not be {}", row.status, row.health);
            // An empty `each` yields the status once.
            for word in row.each.split(' ') {
                cases.push((resource(kind, &row.status.replace('*', word)), row.health.as_str()));
            }
        }
    }
    let objects: Vec<_> = cases.iter().map(|(object, _)| object.clone()).collect();
    assert_covered(&objects);

    for phase in phases(CLUSTER) {
        for reason in cluster_reasons() {
            let status = format!("phase={phase} Ready=False/{reason} DataImported=False/AwaitingPromotion");
            cases
                .push((resource(CLUSTER, &format!("{status} migration.phase=Following")), "Degraded Failed"));
        }
    }
    for mut object in objects.into_iter().filter(|object| !object.to_string().contains(LONG_AGO)) {
        // A backup's result does not depend on later edits.
        if object["kind"] != BACKUP {
            object["metadata"]["generation"] = json!(3);
            cases.push((object, "Progressing InProgress"));
        }
    }

    let (objects, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    let actual = health::evaluate(&root(), &objects).expect("the checks run");
    let results = objects.iter().zip(expected).zip(actual);
    let wrong: Vec<_> = results
        .filter(|((_, expected), actual)| actual != expected)
        .map(|((object, expected), actual)| format!("{actual}, not {expected}: {object}"))
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_helm_release_retries_and_has_the_health_checks() {
    let text = fs::read_to_string(root().join("manifests/gitops/helmrelease.yaml")).expect("the file exists");
    let documents = serde_yaml::Deserializer::from_str(&text);
    let mut objects = documents.map(|document| Value::deserialize(document).expect("the document is YAML"));
    let release = objects.find(|object| object["kind"] == "HelmRelease").expect("there is a HelmRelease");
    let spec = &release["spec"];
    let rules = health::read_rules(&root(), "flux").expect("the rules are valid");
    assert_eq!(spec["healthCheckExprs"], rules["spec"]["healthCheckExprs"]);
    assert_eq!(spec["install"]["strategy"]["name"], "RetryOnFailure");
    assert_eq!(spec["upgrade"]["strategy"]["name"], "RetryOnFailure");
    assert_eq!(spec["upgrade"]["chartNameChangeStrategy"], "InPlaceUpdate");
    assert_eq!(spec["chart"]["spec"]["version"], env!("CARGO_PKG_VERSION"));
}

const LONG_AGO: &str = "2001-01-01T00:00:00Z";

/// Builds a resource from a row's `status`.
fn resource(kind: &str, words: &str) -> Value {
    let now = format!("{:.0}", jiff::Timestamp::now());
    let mut metadata = json!({ "generation": 2, "creationTimestamp": now });
    let mut status = json!({ "observedGeneration": 2 });
    let mut conditions = Vec::new();
    for word in words.split_whitespace() {
        let (word, time) = word.strip_suffix("@old").map_or((word, now.as_str()), |word| (word, LONG_AGO));
        match word.split(['=', '/']).collect::<Vec<_>>()[..] {
            ["created"] => metadata["creationTimestamp"] = json!(time),
            ["edited"] => {
                metadata["managedFields"] = json!([{ "time": time }, { "time": now, "subresource": "status" }]);
            }
            ["unobserved"] => status["observedGeneration"] = json!(-1),
            [path, value] => *path.split('.').fold(&mut status, |parent, name| &mut parent[name]) = json!(value),
            [name, value, reason] => conditions.push(json!({
                "type": name, "status": value, "reason": reason, "message": reason, "lastTransitionTime": time,
            })),
            _ => panic!("cannot parse {word} in {words}"),
        }
    }
    if !conditions.is_empty() {
        status["conditions"] = conditions.into();
    }
    json!({ "kind": kind, "metadata": metadata, "status": status })
}

/// Fails unless each phase and each reason occurs in one of `objects`.
fn assert_covered(objects: &[Value]) {
    let mut missing = Vec::new();
    let mut require = |kinds: &[&str], names: Vec<String>, is_in: fn(&Value, &str) -> bool| {
        let statuses: Vec<_> = objects
            .iter()
            .filter(|object| kinds.iter().any(|kind| object["kind"] == *kind))
            .map(|object| &object["status"])
            .collect();
        let absent = names.iter().filter(|name| !statuses.iter().any(|status| is_in(status, name)));
        missing.extend(absent.map(|name| format!("{name} of {}", kinds.join(" or "))));
    };
    let has_phase = |status: &Value, phase: &str| status["phase"] == phase;
    let has_reason = |status: &Value, reason: &str| {
        status["conditions"].as_array().into_iter().flatten().any(|condition| condition["reason"] == reason)
    };
    for kind in [CLUSTER, SCHEDULE, BACKUP] {
        require(&[kind], phases(kind), has_phase);
    }
    require(&[CLUSTER], cluster_reasons(), has_reason);
    require(&[SCHEDULE, BACKUP], backup_reasons(), has_reason);
    assert!(missing.is_empty(), "add these to tests/tidy/health.yaml: {}", missing.join(", "));
}

/// Returns the values that the CRD allows for `status.phase`. A schedule has none.
fn phases(kind: &str) -> Vec<String> {
    let path = root().join(format!("crds/kvorum.dev_{}s.yaml", kind.to_lowercase()));
    let crd: Value =
        serde_yaml::from_str(&fs::read_to_string(path).expect("the CRD exists")).expect("it is YAML");
    let status = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"];
    let values = status["properties"]["phase"]["enum"].as_array().into_iter().flatten();
    let phases: Vec<_> = values.filter_map(Value::as_str).map(str::to_owned).collect();
    assert!(!phases.is_empty() || kind == SCHEDULE, "{kind} has no phases");
    phases
}

fn cluster_reasons() -> Vec<String> {
    variants("src/operator/api/condition.rs", "ConditionReason")
}

/// Returns the reasons that the conditions of schedules and backups can have.
fn backup_reasons() -> Vec<String> {
    let mut reasons = BTreeSet::from_iter(variants("src/operator/planner/reported.rs", "BackupReason"));
    reasons.extend(variants("src/shared/core/transfer/mod.rs", "FailureReason"));
    reasons.extend(helper_reasons().into_iter().map(|reason| reason.name));
    // The first is only in `status.readers`, and the second stands for the reasons of later releases.
    reasons.into_iter().filter(|name| name != "TooManyReaders" && name != "Unknown").collect()
}
