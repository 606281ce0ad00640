//! Tests the classification of nodes, the node affinity of volumes, and the expansion of PVCs.

use k8s_openapi::api::core::v1::{
    Node as KubeNode, PersistentVolume, PersistentVolumeClaim, Pod, Toleration,
};
use kvorum_api::KvorumClusterSpec;
use kvorum_planner::observed::{Growth, Node};
use serde_json::{Value, json};

use super::nodes::{pin_of, state};
use super::topology::is_starting;
use super::volumes::{Classes, growth, needs_expansion};

fn node(spec: Value) -> KubeNode {
    serde_json::from_value(json!({ "metadata": { "name": "node-1" }, "spec": spec })).expect("a Node")
}

#[test]
fn a_cordon_alone_is_not_a_drain() {
    let taint = |key: &str, effect: &str| json!({ "key": key, "value": "", "effect": effect });
    let cordon = taint("node.kubernetes.io/unschedulable", "NoSchedule");
    let cases = [
        (json!({}), Node::Usable),
        (json!({ "unschedulable": true, "taints": [cordon] }), Node::Cordoned),
        (json!({ "taints": [taint("node.kubernetes.io/unreachable", "NoExecute")] }), Node::Usable),
        (
            json!({ "unschedulable": true, "taints": [taint("node.kubernetes.io/unreachable", "NoExecute")] }),
            Node::Cordoned,
        ),
        (json!({ "unschedulable": true, "taints": [taint("upgrade", "NoExecute")] }), Node::Draining),
        // Members may run on dedicated nodes, whose taint they tolerate.
        (json!({ "unschedulable": true, "taints": [taint("for-members", "NoSchedule")] }), Node::Cordoned),
        (json!({ "taints": [taint("upgrade", "NoExecute")] }), Node::Usable),
        (json!({ "taints": [taint("ToBeDeletedByClusterAutoscaler", "NoSchedule")] }), Node::Draining),
        (json!({ "taints": [taint("node.kubernetes.io/out-of-service", "NoExecute")] }), Node::OutOfService),
    ];
    let tolerations = [Toleration {
        key: Some("for-members".to_owned()),
        operator: Some("Exists".to_owned()),
        ..Toleration::default()
    }];
    for (spec, expected) in cases {
        assert_eq!(state(Some(&node(spec.clone())), &tolerations), expected, "{spec}");
    }
    assert_eq!(state(None, &[]), Node::Gone);
    let all = [Toleration { operator: Some("Exists".to_owned()), ..Toleration::default() }];
    assert_eq!(state(Some(&node(json!({ "unschedulable": true }))), &all), Node::Usable);
}

#[test]
fn a_volume_is_pinned_if_its_affinity_names_one_node() {
    let volume = |expressions: Value| -> PersistentVolume {
        let affinity = json!({ "required": { "nodeSelectorTerms": [{ "matchExpressions": expressions }] } });
        serde_json::from_value(json!({ "metadata": {}, "spec": { "nodeAffinity": affinity } }))
            .expect("a volume")
    };
    let one = |key: &str, values: Value| json!([{ "key": key, "operator": "In", "values": values }]);
    let cases = [
        (one("kubernetes.io/hostname", json!(["node-1"])), Some("node-1")),
        (one("openebs.io/nodename", json!(["node-1"])), Some("node-1")),
        (one("openebs.io/nodeid", json!(["node-1"])), Some("node-1")),
        (one("topology.example.org/node", json!(["node-1"])), Some("node-1")),
        (one("kubernetes.io/hostname", json!(["node-1", "node-2"])), None),
        (one("topology.kubernetes.io/zone", json!(["a"])), None),
    ];
    for (expressions, expected) in cases {
        let node = pin_of(&volume(expressions.clone())).map(|pin| pin.node);
        assert_eq!(node.as_deref(), expected, "{expressions}");
    }
    assert_eq!(pin_of(&PersistentVolume::default()), None);
}

#[test]
fn a_pvc_is_expanded_if_its_class_allows_it() {
    let claim = |requested: &str, capacity: &str| -> PersistentVolumeClaim {
        serde_json::from_value(json!({
            "metadata": { "name": "db-0" },
            "spec": { "storageClassName": "fast", "resources": { "requests": { "storage": requested } } },
            "status": { "capacity": { "storage": capacity } },
        }))
        .expect("a claim")
    };
    let classes = |allows_expansion: bool| {
        let class = json!({ "metadata": { "name": "fast" }, "provisioner": "p", "allowVolumeExpansion": allows_expansion });
        let class = serde_json::from_value(class).expect("a class");
        Classes { found: [("fast".to_owned(), class)].into(), ..Classes::default() }
    };
    let mut spec = KvorumClusterSpec::default();
    spec.storage.size = "2Gi".to_owned();
    assert_eq!(growth(&classes(true), &claim("2Gi", "2Gi"), &spec), None);
    assert_eq!(
        growth(&classes(true), &claim("1Gi", "10Gi"), &spec),
        None,
        "the volume is larger than its request"
    );
    assert_eq!(growth(&classes(true), &claim("1Gi", "1Gi"), &spec), Some(Growth::Growing));
    assert!(needs_expansion(&classes(true), &claim("1Gi", "1Gi"), &spec));
    assert_eq!(growth(&classes(true), &claim("2Gi", "1Gi"), &spec), Some(Growth::Growing));
    assert!(!needs_expansion(&classes(true), &claim("2Gi", "1Gi"), &spec), "the size is already requested");
    // The API server stores 1.2Gi and 1.2e9 like this.
    for stored in ["1288490188800m", "1200e6"] {
        assert!(needs_expansion(&classes(true), &claim(stored, stored), &spec), "{stored}");
    }
    let mut fractional = spec.clone();
    for (size, stored) in [("1.2Gi", "1288490188800m"), ("1.1G", "1100M")] {
        fractional.storage.size = size.to_owned();
        assert_eq!(growth(&classes(true), &claim(stored, stored), &fractional), None, "{size}");
    }
    let refused = Growth::Refused("StorageClass fast does not allow volume expansion".to_owned());
    assert_eq!(growth(&classes(false), &claim("1Gi", "1Gi"), &spec), Some(refused));
    let failing = |requested: &str| {
        let mut claim = claim(requested, "1Gi");
        let failed = json!([{ "type": "ControllerResizeError", "status": "True", "message": "no quota" }]);
        claim.status.as_mut().unwrap().conditions = serde_json::from_value(failed).expect("conditions");
        growth(&classes(true), &claim, &spec)
    };
    assert_eq!(failing("2Gi"), Some(Growth::Refused("no quota".to_owned())));
    assert_eq!(failing("1Gi"), Some(Growth::Growing), "the error is about an earlier request");
    assert!(
        needs_expansion(&classes(true), &claim("500Gi", "1Gi"), &spec),
        "an oversized request is lowered"
    );
    let forbidden = Classes { forbidden: Some("the operator may not".to_owned()), ..Classes::default() };
    let refused = Growth::Refused("the operator may not".to_owned());
    assert_eq!(growth(&forbidden, &claim("1Gi", "1Gi"), &spec), Some(refused));
    assert!(!needs_expansion(&forbidden, &claim("1Gi", "1Gi"), &spec));
    let over_quota = Classes {
        rejected_sizes: [("size of PVC db-0 to 2Gi".to_owned(), "exceeded quota".to_owned())].into(),
        ..classes(true)
    };
    assert_eq!(
        growth(&over_quota, &claim("1Gi", "1Gi"), &spec),
        Some(Growth::Refused("exceeded quota".to_owned()))
    );
    let unbound = PersistentVolumeClaim { status: None, ..claim("1Gi", "1Gi") };
    assert!(!needs_expansion(&classes(true), &unbound, &spec), "an unbound PVC cannot be expanded");
}

#[test]
fn a_recently_scheduled_pod_is_starting() {
    let pod = |status: &str, since: &str| -> Pod {
        let scheduled = json!({ "type": "PodScheduled", "status": status, "lastTransitionTime": since });
        serde_json::from_value(json!({ "metadata": {}, "status": { "conditions": [scheduled] } }))
            .expect("a Pod")
    };
    let now = "2026-12-17T12:00:20Z".parse().expect("a time");
    assert!(is_starting(&pod("True", "2026-12-17T12:00:10Z"), now));
    assert!(!is_starting(&pod("True", "2026-12-17T11:59:40Z"), now));
    assert!(!is_starting(&pod("False", "2026-12-17T12:00:10Z"), now));
    assert!(!is_starting(&Pod::default(), now));
}

#[test]
fn only_a_pvc_with_the_data_of_the_same_release_is_a_predecessor() {
    let cluster = json!({
        "metadata": {
            "name": "new",
            "creationTimestamp": "2027-01-02T00:00:00Z",
            "annotations": { "kvorum.dev/predecessor-claim": "data-etcd-0" },
        },
        "spec": { "storage": { "labels": { "charts.kvorum.dev/release": "ours.etcd" } } },
    });
    let cluster = serde_json::from_value(cluster).unwrap();
    let clusters: Vec<_> = serde_json::from_value(json!([
        { "name": "live", "creationTimestamp": "2027-01-02T00:00:00Z" },
        { "name": "reverted", "creationTimestamp": "2027-01-03T00:00:00Z" },
        { "name": "deleted", "creationTimestamp": "2027-01-01T00:00:00Z", "deletionTimestamp": "2027-01-02T00:00:00Z" },
    ]))
    .unwrap();
    let check = |metadata: Value| {
        let claim: PersistentVolumeClaim = serde_json::from_value(json!({ "metadata": metadata })).unwrap();
        super::volumes::is_predecessor(&claim, &cluster, &clusters)
    };
    let member = |owner: &str, release: &str, cluster_id: Option<&str>| {
        let mut annotations = json!({ "kvorum.dev/owner-uid": "1", "kvorum.dev/voters": "0" });
        cluster_id.into_iter().for_each(|id| annotations["kvorum.dev/cluster-id"] = json!(id));
        json!({ "labels": { "kvorum.dev/cluster": owner, "charts.kvorum.dev/release": release }, "annotations": annotations })
    };
    assert!(check(json!({ "name": "data-etcd-0" })) && !check(json!({ "name": "other" })));
    for (owner, release) in [
        ("gone", "ours.etcd"),
        ("live", "ours.etcd"),
        ("gone", "ours.alias"),
        ("reverted", "ours.alias"),
        ("deleted", "ours.alias"),
    ] {
        assert!(check(member(owner, release, Some("c1"))), "{owner} {release}");
    }
    for (owner, release, cluster_id) in [
        ("new", "ours.etcd", Some("c1")),
        ("gone", "theirs.etcd", Some("c1")),
        ("gone", "ours.etcd", None),
        ("live", "ours.alias", Some("c1")),
    ] {
        assert!(!check(member(owner, release, cluster_id)), "{owner} {release} {cluster_id:?}");
    }
}
