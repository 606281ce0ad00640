//! The user's labels and annotations on Pods and PVCs, updated in place by a three-way merge.
//!
//! Each object records what was last applied to it. Only the difference between that record and the spec is
//! written, so entries that others add or rewrite stay, and the operator never fights a mutating webhook.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kvorum_api::KvorumClusterSpec;
use kvorum_planner::names::{PROTECTED_LABEL, RESTART};
use kvorum_planner::observed::VolumeAnnotations;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::hints::PEER_HINTS;
use super::pod::DEFAULT_CONTAINER;
use super::{
    HOLDS, LEFT_SERVICE_AT, MEMBER_LABEL, ROLE_LABEL, SETTINGS, every_annotation_of, labels, prune_protection,
};

type Entries = BTreeMap<String, String>;

/// The annotation that holds the last applied [`CustomMetadata`] as JSON.
const LAST_APPLIED: &str = "kvorum.dev/applied-metadata";

/// Without it, Cluster Autoscaler keeps every node that runs a Pod of a custom controller.
pub(super) const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

/// Keeps Karpenter from evicting a running Pod to consolidate nodes.
pub(super) const DO_NOT_DISRUPT: &str = "karpenter.sh/do-not-disrupt";

/// Labels and annotations from the spec, without the keys that the operator uses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct CustomMetadata {
    #[serde(skip_serializing_if = "Entries::is_empty")]
    labels: Entries,
    #[serde(skip_serializing_if = "Entries::is_empty")]
    annotations: Entries,
}

impl CustomMetadata {
    fn new(mut custom_labels: Entries, mut annotations: Entries) -> Self {
        let common = labels("");
        custom_labels.retain(|key, _| !common.contains_key(key) && key != ROLE_LABEL && key != MEMBER_LABEL);
        let reserved =
            [SETTINGS, HOLDS, RESTART, LEFT_SERVICE_AT, PEER_HINTS, DEFAULT_CONTAINER, LAST_APPLIED];
        let record = every_annotation_of(&VolumeAnnotations::default());
        annotations.retain(|key, _| !reserved.contains(&key.as_str()) && !record.contains_key(key.as_str()));
        Self { labels: custom_labels, annotations }
    }

    /// Kvorum 0.1 recorded a Pod's labels and annotations among its rolling settings.
    fn last_applied(metadata: &ObjectMeta) -> Self {
        if let Some(record) = annotation(metadata, LAST_APPLIED) {
            return serde_json::from_str(record).unwrap_or_default();
        }
        let parse = |text: Option<&String>| -> Entries {
            text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
        };
        let settings = parse(annotation(metadata, SETTINGS));
        Self::new(parse(settings.get("spec.pod.labels")), parse(settings.get("spec.pod.annotations")))
    }

    /// Returns whether anything changed.
    fn apply(&self, metadata: &mut ObjectMeta) -> bool {
        let previous = Self::last_applied(metadata);
        if previous == *self {
            return false;
        }
        merge(metadata.labels.get_or_insert_default(), &previous.labels, &self.labels);
        let annotations = metadata.annotations.get_or_insert_default();
        merge(annotations, &previous.annotations, &self.annotations);
        annotations.insert(LAST_APPLIED.to_owned(), json!(self).to_string());
        true
    }
}

/// The facts about a member's Pod that decide its hints for autoscalers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Eviction {
    /// The member's volume is tied to its node, so it is lost if an autoscaler removes that node.
    pub(crate) loses_volume: bool,
    /// The PodDisruptionBudget denies an eviction, because a voter is down.
    pub(crate) is_denied: bool,
}

/// Applies `spec.pod.labels` and `spec.pod.annotations`, and the hints for autoscalers that they do not set.
pub(crate) fn update_pod(metadata: &mut ObjectMeta, spec: &KvorumClusterSpec, eviction: Eviction) {
    let mut desired = CustomMetadata::new(spec.pod.labels.clone(), spec.pod.annotations.clone());
    let last_applied = CustomMetadata::last_applied(metadata);
    for (key, value) in autoscaler_hints(spec.replicas, eviction) {
        let is_set_by_others =
            annotation(metadata, key).is_some() && !last_applied.annotations.contains_key(key);
        if !is_set_by_others {
            desired.annotations.entry(key.to_owned()).or_insert_with(|| value.to_string());
        }
    }
    desired.apply(metadata);
}

/// A cluster of fewer than three members is unavailable while one is evicted. Cluster Autoscaler keeps the node of a
/// local volume by itself, but skips the budget for a Pod that is safe to evict. Karpenter ignores where the volume is.
fn autoscaler_hints(replicas: i32, eviction: Eviction) -> impl Iterator<Item = (&'static str, bool)> {
    let survives = replicas >= 3;
    let safe_to_evict = survives.then_some((SAFE_TO_EVICT, !eviction.is_denied));
    let do_not_disrupt = (!survives || eviction.loses_volume).then_some((DO_NOT_DISRUPT, true));
    safe_to_evict.into_iter().chain(do_not_disrupt)
}

/// Applies `spec.storage.labels`, `spec.storage.annotations` and `spec.deletionProtection`.
pub(crate) fn update_claim(metadata: &mut ObjectMeta, spec: &KvorumClusterSpec) {
    let mut desired = CustomMetadata::new(spec.storage.labels.clone(), spec.storage.annotations.clone());
    // These annotations identify the data on the volume.
    desired.annotations.retain(|key, _| !key.starts_with("kvorum.dev/"));
    desired.labels.remove(PROTECTED_LABEL);
    if desired.apply(metadata) {
        let annotations = metadata.annotations.get_or_insert_default();
        annotations.extend(prune_protection(annotations));
    }
    update_protection(metadata, spec.deletion_protection == Some(true));
}

/// The value `false` stays, because a user sets it to delete a single PVC of a protected cluster.
fn update_protection(metadata: &mut ObjectMeta, is_protected: bool) {
    let current = metadata.labels.as_ref().and_then(|labels| labels.get(PROTECTED_LABEL));
    if current.is_some_and(|value| value == "false") {
        return;
    }
    if is_protected {
        metadata.labels.get_or_insert_default().insert(PROTECTED_LABEL.to_owned(), "true".to_owned());
    } else if let Some(labels) = &mut metadata.labels {
        labels.remove(PROTECTED_LABEL);
    }
}

/// Returns a JSON merge patch with the changes that `update` makes to `live`, if there are any.
pub(crate) fn patch(live: &ObjectMeta, update: impl FnOnce(&mut ObjectMeta)) -> Option<Value> {
    let mut updated = live.clone();
    update(&mut updated);
    (updated != *live).then(|| {
        json!({ "metadata": {
            "uid": live.uid,
            "labels": changes(live.labels.as_ref(), updated.labels.as_ref()),
            "annotations": changes(live.annotations.as_ref(), updated.annotations.as_ref()),
        } })
    })
}

fn merge(live: &mut Entries, previous: &Entries, desired: &Entries) {
    for (key, value) in changes(Some(previous), Some(desired)) {
        match value {
            Some(value) => live.insert(key.clone(), value.clone()),
            None => live.remove(key),
        };
    }
}

/// Returns the new value of each key that differs. A removed key maps to `None`.
fn changes<'a>(
    old: Option<&'a Entries>,
    new: Option<&'a Entries>,
) -> BTreeMap<&'a String, Option<&'a String>> {
    let keys = old.into_iter().chain(new).flat_map(Entries::keys);
    let entries = keys.map(|key| (key, new.and_then(|new| new.get(key))));
    entries.filter(|(key, value)| old.and_then(|old| old.get(*key)) != *value).collect()
}

fn annotation<'a>(metadata: &'a ObjectMeta, key: &str) -> Option<&'a String> {
    metadata.annotations.as_ref()?.get(key)
}
