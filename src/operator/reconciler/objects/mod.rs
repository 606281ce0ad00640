//! Builds the desired Kubernetes objects of a cluster. The same spec and step always give the same objects, so drift is
//! detected by comparison.
//!
//! A cluster has one Pod and one PVC for each member, two Services and one PodDisruptionBudget. The KvorumCluster owns all
//! but the PVCs, because a cascading deletion must never reach the data.

pub(crate) mod access;
pub(crate) mod archiver;
pub(crate) mod backup;
mod budget;
mod claim;
mod credentials;
mod customize;
pub(crate) mod data;
pub(crate) mod digest_key;
mod discovery;
pub(crate) mod drill;
pub(crate) mod import;
pub(crate) mod helper;
pub(crate) mod hints;
mod volume_annotations;
pub(crate) mod metadata;
mod network_policy;
mod pod;
mod quota;
pub(crate) mod reader;
pub(crate) mod secrets_hash;
mod services;
mod tls;
pub(crate) mod store;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta, OwnerReference};
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::Addressing;

pub use budget::budget;
pub(crate) use budget::selects_learners;
pub use claim::claim;
pub(crate) use claim::{REQUESTED_CLASS, SHRUNK_TO, claim_labels, prune_protection};
pub(crate) use customize::{ZONE, container_security_context, pod_security_context};
pub use discovery::{discovery_pod, discovery_service};
pub use kvorum_planner::names::{
    CLUSTER_LABEL, MEMBER_CONTAINER as MEMBER, MEMBER_LABEL, METRICS_PORT, selector,
};
pub(crate) use network_policy::network_policies;
pub(crate) use pod::pod_with_quota;
pub use pod::{HOLDS, Image, LEFT_SERVICE_AT, SETTINGS, USER, left_service_at, pod};
pub(crate) use quota::{
    SERVER_DEFAULT, Values, default_quota_bytes, is_quota_outdated, quota_bytes, usable_bytes,
};
pub(crate) use services::{ALIAS_LABEL, alias_services};
pub use services::{client_service, headless_service};
pub(crate) use tls::secret_volume;
pub use volume_annotations::{AnnotationError, annotations_of, every_annotation_of, parse_annotations};

use kvorum_api::{GROUP, VERSION};

#[cfg(test)]
mod helper_tests;
#[cfg(test)]
mod tests;

/// The field manager of all the operator's writes.
pub const FIELD_MANAGER: &str = "kvorum-operator";

/// The finalizer that keeps a deleted KvorumCluster until the operator has cleaned up its PVCs.
pub const FINALIZER: &str = "kvorum.dev/dismantle";

/// The label of a member's Pod whose value is [`VOTER`], [`LEAVING`] or [`LEARNER`].
pub const ROLE_LABEL: &str = "kvorum.dev/role";

/// The role of a member that counts toward the quorum.
pub const VOTER: &str = "voter";

/// The role of a voter that is about to be removed. The client Service does not select it.
pub const LEAVING: &str = "leaving";

/// The role of a member that does not vote yet, or no longer votes.
pub const LEARNER: &str = "learner";

/// The name of the container in the discovery Pod.
pub const DISCOVERY: &str = "discovery";

/// Returns how the members of a cluster are addressed.
pub fn addressing(name: &str, namespace: &str) -> Addressing {
    Addressing::Service { service: headless_name(name), namespace: namespace.to_owned() }
}

/// Returns the name of the headless Service, which gives each member a DNS name.
pub fn headless_name(cluster: &str) -> String {
    format!("{cluster}-members")
}

/// Returns the name of the Service that clients use.
pub fn client_name(cluster: &str) -> String {
    format!("{cluster}-client")
}

pub(crate) fn labels(cluster: &str) -> BTreeMap<String, String> {
    let pairs = [
        ("app.kubernetes.io/name", "kvorum"),
        ("app.kubernetes.io/instance", cluster),
        ("app.kubernetes.io/part-of", "kvorum"),
        ("app.kubernetes.io/managed-by", FIELD_MANAGER),
        (CLUSTER_LABEL, cluster),
    ];
    pairs.map(|(label, value)| (label.to_owned(), value.to_owned())).into()
}

fn match_labels(pairs: &[(&str, &str)]) -> LabelSelector {
    LabelSelector { match_labels: Some(map(pairs)), ..LabelSelector::default() }
}

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Returns the metadata of an object that is garbage-collected with the KvorumCluster.
fn owned(name: String, effective: &EffectiveSpec, labels: BTreeMap<String, String>) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(effective.namespace.clone()),
        labels: Some(labels),
        owner_references: Some(vec![owner(&effective.name, &effective.uid)]),
        ..ObjectMeta::default()
    }
}

/// Returns the owner reference that makes a KvorumCluster the controller of an object.
pub fn owner(cluster: &str, uid: &str) -> OwnerReference {
    OwnerReference {
        api_version: format!("{GROUP}/{VERSION}"),
        kind: "KvorumCluster".to_owned(),
        name: cluster.to_owned(),
        uid: uid.to_owned(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}
