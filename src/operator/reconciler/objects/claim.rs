//! The PVC of a member.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::MemberName;
use kvorum_planner::observed::VolumeAnnotations;

use super::metadata::update_claim;
use super::{MEMBER_LABEL, annotations_of, labels};

/// Records `spec.storage.className` on a new PVC, to distinguish an explicit class from the default one.
pub(crate) const REQUESTED_CLASS: &str = "kvorum.dev/requested-storage-class";

/// Records the size that a shrink requested, so that a webhook that rounds it up causes no endless replacements.
pub(crate) const SHRUNK_TO: &str = "kvorum.dev/shrunk-to";

/// With label tracking, Argo CD prunes ownerless objects whose instance label matches an Application's name.
const ARGO_CD_OPTIONS: [(&str, &[&str]); 2] = [
    ("argocd.argoproj.io/sync-options", &["Prune=false", "Delete=false"]),
    ("argocd.argoproj.io/compare-options", &["IgnoreExtraneous"]),
];

/// Returns the annotations to set so that Argo CD leaves a PVC alone. Existing options are preserved.
pub(crate) fn prune_protection(annotations: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let updates = ARGO_CD_OPTIONS.into_iter().filter_map(|(key, required)| {
        let options = annotations.get(key).into_iter().flat_map(|value| value.split(','));
        let options: Vec<_> = options.map(str::trim).filter(|option| !option.is_empty()).collect();
        let missing: Vec<_> = required.iter().copied().filter(|option| !options.contains(option)).collect();
        (!missing.is_empty()).then(|| (key.to_owned(), [missing, options].concat().join(",")))
    });
    updates.collect()
}

pub(crate) fn claim_labels(cluster: &str, member: &MemberName) -> BTreeMap<String, String> {
    let mut labels = labels(cluster);
    labels.insert(MEMBER_LABEL.to_owned(), member.to_string());
    labels
}

/// Builds a PVC with the member's name. It has no owner, so that garbage collection never deletes data.
pub fn claim(
    effective: &EffectiveSpec,
    member: &MemberName,
    volume_annotations: &VolumeAnnotations,
) -> PersistentVolumeClaim {
    let storage = &effective.spec.storage;
    let labels = claim_labels(&effective.name, member);
    let mut annotations = annotations_of(volume_annotations);
    annotations.extend(prune_protection(&annotations));
    annotations.extend(storage.class_name.clone().map(|class| (REQUESTED_CLASS.to_owned(), class)));
    annotations
        .extend(storage.allow_shrink.then(|| (SHRUNK_TO.to_owned(), effective.claim_size().to_owned())));
    let mut metadata = ObjectMeta {
        name: Some(member.to_string()),
        namespace: Some(effective.namespace.clone()),
        labels: Some(labels),
        annotations: Some(annotations),
        ..ObjectMeta::default()
    };
    update_claim(&mut metadata, &effective.spec);
    PersistentVolumeClaim {
        metadata,
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            storage_class_name: storage.class_name.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some([("storage".to_owned(), Quantity(effective.claim_size().to_owned()))].into()),
                limits: None,
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        status: None,
    }
}
