//! What nodes, volumes and classes mean for members.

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
fn a_node_is_emptied_only_when_more_than_a_cordon_says_so() {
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
        // Members may live on nodes that are kept for them.
        (json!({ "unschedulable": true, "taints": [taint("for-members", "NoSchedule")] }), Node::Cordoned),
        (json!({ "taints": [taint("upgrade", "NoExecute")] }), Node::Usable),
        (json!({ "taints": [taint("ToBeDeletedByClusterAutoscaler", "NoSchedule")] }), Node::Draining),
        (json!({ "taints": [taint("node.kubernetes.io/out-of-service", "NoExecute")] }), Node::Gone),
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
fn a_volume_is_bound_to_a_node_when_it_names_just_one() {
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
        let place = pin_of(&volume(expressions.clone())).map(|place| place.node);
        assert_eq!(place.as_deref(), expected, "{expressions}");
    }
    assert_eq!(pin_of(&PersistentVolume::default()), None);
}

#[test]
fn a_claim_grows_where_its_class_allows_it() {
    let claim = |asked: &str, held: &str| -> PersistentVolumeClaim {
        serde_json::from_value(json!({
            "metadata": { "name": "db-0" },
            "spec": { "storageClassName": "fast", "resources": { "requests": { "storage": asked } } },
            "status": { "capacity": { "storage": held } },
        }))
        .expect("a claim")
    };
    let classes = |grows: bool| {
        let class =
            json!({ "metadata": { "name": "fast" }, "provisioner": "p", "allowVolumeExpansion": grows });
        let class = serde_json::from_value(class).expect("a class");
        Classes { found: [("fast".to_owned(), class)].into(), ..Classes::default() }
    };
    let mut spec = KvorumClusterSpec::default();
    spec.storage.size = "2Gi".to_owned();
    assert_eq!(growth(&classes(true), &claim("2Gi", "2Gi"), &spec), None);
    assert_eq!(
        growth(&classes(true), &claim("1Gi", "10Gi"), &spec),
        None,
        "it is larger than it was asked to be"
    );
    assert_eq!(growth(&classes(true), &claim("1Gi", "1Gi"), &spec), Some(Growth::Growing));
    assert!(needs_expansion(&classes(true), &claim("1Gi", "1Gi"), &spec));
    assert_eq!(growth(&classes(true), &claim("2Gi", "1Gi"), &spec), Some(Growth::Growing));
    assert!(!needs_expansion(&classes(true), &claim("2Gi", "1Gi"), &spec), "it was asked already");
    let refused = Growth::Refused("StorageClass fast does not allow volume expansion".to_owned());
    assert_eq!(growth(&classes(false), &claim("1Gi", "1Gi"), &spec), Some(refused));
    let failing = |asked: &str| {
        let mut claim = claim(asked, "1Gi");
        let failed = json!([{ "type": "ControllerResizeError", "status": "True", "message": "no quota" }]);
        claim.status.as_mut().unwrap().conditions = serde_json::from_value(failed).expect("conditions");
        growth(&classes(true), &claim, &spec)
    };
    assert_eq!(failing("2Gi"), Some(Growth::Refused("no quota".to_owned())));
    assert_eq!(failing("1Gi"), Some(Growth::Growing), "it is asked for more than it failed of");
    assert!(
        needs_expansion(&classes(true), &claim("500Gi", "1Gi"), &spec),
        "an oversized request is lowered"
    );
    let hidden = Classes { forbidden: Some("the operator may not".to_owned()), ..Classes::default() };
    let refused = Growth::Refused("the operator may not".to_owned());
    assert_eq!(growth(&hidden, &claim("1Gi", "1Gi"), &spec), Some(refused));
    assert!(!needs_expansion(&hidden, &claim("1Gi", "1Gi"), &spec));
    let over = Classes {
        rejected_sizes: [("size of PVC db-0 to 2Gi".to_owned(), "exceeded quota".to_owned())].into(),
        ..classes(true)
    };
    assert_eq!(
        growth(&over, &claim("1Gi", "1Gi"), &spec),
        Some(Growth::Refused("exceeded quota".to_owned()))
    );
    let unbound = PersistentVolumeClaim { status: None, ..claim("1Gi", "1Gi") };
    assert!(!needs_expansion(&classes(true), &unbound, &spec), "only what has a volume may grow");
}

#[test]
fn a_pod_that_was_just_given_a_node_is_on_its_way() {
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
