//! The Kubernetes objects that each release's operator stored. `tests/golden/create-objects.sh` describes them.
//!
//! These tests only decode them. The scenario `stored-objects` in `tests/kube` runs the clusters, with their Secrets.

use std::collections::BTreeMap;

use kvorum::api::{KvorumBackup, KvorumBackupSchedule, KvorumCluster};
use kvorum_reconciler::objects::{annotations_of, parse_annotations};
use kvorum_testkit::context::kvorum_test;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{LIMIT, read_json, unpack};

/// Asserts that `kept` has every value of `stored`. It may have more, because new fields have defaults.
fn assert_contains(kept: &Value, stored: &Value, path: &str) {
    match stored {
        Value::Object(fields) => {
            fields
                .iter()
                .for_each(|(name, value)| assert_contains(&kept[name], value, &format!("{path}.{name}")));
        }
        Value::Array(items) => {
            items
                .iter()
                .enumerate()
                .for_each(|(at, item)| assert_contains(&kept[at], item, &format!("{path}[{at}]")));
        }
        _ => assert_eq!(kept, stored, "{path}"),
    }
}

fn assert_decodes_whole<T: DeserializeOwned + Serialize>(stored: &Value, path: &str) {
    assert!(stored["status"].is_object(), "{path}");
    let decoded: T = serde_json::from_value(stored.clone()).unwrap_or_else(|error| panic!("{path}: {error}"));
    assert_contains(&serde_json::to_value(decoded).unwrap(), stored, path);
}

fn assert_keeps_annotations(claim: &Value, cluster: &Value, path: &str) {
    let mut stored: BTreeMap<String, String> =
        serde_json::from_value(claim["metadata"]["annotations"].clone()).unwrap();
    let mark = parse_annotations(&stored).unwrap().unwrap();
    assert_eq!(json!(mark.cluster_id.unwrap().to_string()), cluster["status"]["clusterId"], "{path}");
    // The operator reads this one by itself.
    stored.retain(|key, _| key.starts_with("kvorum.dev/") && key != "kvorum.dev/applied-metadata");
    assert_contains(&json!(annotations_of(&mark)), &json!(stored), path);
}

#[test]
fn the_resources_and_pvc_annotations_of_each_release_decode_whole() {
    kvorum_test(LIMIT, async |ctx| {
        for release in ["0.1", "0.2", "0.3", "0.4", "0.5", "0.6", "0.7"] {
            let objects = read_json(&unpack(ctx, &format!("objects-{release}")).join("objects.json"));
            let of_kind = |kind: &str| -> Vec<&Value> {
                objects.as_array().unwrap().iter().filter(|object| object["kind"] == kind).collect()
            };
            let clusters = of_kind("KvorumCluster");
            assert_eq!(clusters.len(), if release < "0.7" { 1 } else { 2 });
            for cluster in clusters {
                assert_decodes_whole::<KvorumCluster>(cluster, &format!("{release} cluster"));
                kvorum_planner::validate::document(&cluster.to_string(), None).unwrap();
                let mut claims = of_kind("PersistentVolumeClaim");
                claims.retain(|claim| {
                    claim["metadata"]["labels"]["kvorum.dev/cluster"] == cluster["metadata"]["name"]
                });
                assert_eq!(cluster["spec"]["replicas"], claims.len());
                for claim in claims {
                    assert_keeps_annotations(claim, cluster, &format!("{release} PVC"));
                }
            }
            if release != "0.1" {
                assert_decodes_whole::<KvorumBackup>(
                    of_kind("KvorumBackup")[0],
                    &format!("{release} backup"),
                );
                let schedule = of_kind("KvorumBackupSchedule")[0];
                assert_decodes_whole::<KvorumBackupSchedule>(schedule, &format!("{release} schedule"));
            }
        }
    });
}
