//! Writes the record of a member's data. It is in the annotations of the PVC, or of the Pod if there is no PVC.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use kube::api::{ObjectMeta, Patch};
use kvorum_planner::names::MemberName;
use kvorum_planner::observed::VolumeAnnotations;
use kvorum_planner::rewrites::Write;
use serde_json::{Value, json};

use super::rewrites::{Written, optional};
use super::{Found, Kubernetes, Refused, failed};
use crate::objects::data::is_ephemeral;
use crate::objects::{self, CLUSTER_LABEL, HOLDS, every_annotation_of, parse_annotations};
use crate::platform::PlatformError;

/// A Pod's version also changes with its status and its labels.
const POD_ATTEMPTS: usize = 4;

type Annotations = BTreeMap<&'static str, Option<String>>;

/// The object that has a member's record.
#[derive(Clone, Copy)]
pub(super) enum Holder<'a> {
    Claim(&'a PersistentVolumeClaim),
    Pod(&'a Pod),
}

impl<'a> Holder<'a> {
    pub(super) fn kind(self) -> &'static str {
        match self {
            Self::Claim(_) => "PVC",
            Self::Pod(_) => "Pod",
        }
    }

    pub(super) fn metadata(self) -> &'a ObjectMeta {
        match self {
            Self::Claim(claim) => &claim.metadata,
            Self::Pod(pod) => &pod.metadata,
        }
    }

    /// Returns `None` if there is none, or it is malformed.
    pub(super) fn record(self) -> Option<VolumeAnnotations> {
        parse_annotations(self.metadata().annotations.as_ref()?).ok()?
    }

    pub(super) fn has(self, annotations: &VolumeAnnotations) -> bool {
        self.record().as_ref() == Some(annotations)
    }

    pub(super) fn write(self, annotations: &VolumeAnnotations) -> Write {
        let object = format!("{} {}", self.kind(), self.metadata().name.as_deref().unwrap_or_default());
        let (name, wanted) = (format!("annotations of {object}"), every_annotation_of(annotations));
        let write = match self {
            Self::Claim(claim) => optional(name, object, &wanted, Some(claim)),
            Self::Pod(pod) => optional(name, object, &wanted, Some(pod)),
        };
        Write { is_required: true, ..write }
    }
}

impl Found {
    pub(super) fn holder(&self, member: &MemberName) -> Option<Holder<'_>> {
        let pod = self.pods.get(member).filter(|pod| is_ephemeral(pod));
        pod.map(Holder::Pod).or_else(|| self.claims.get(member).map(Holder::Claim))
    }
}

impl Kubernetes {
    pub(super) async fn annotate(
        &self,
        found: &Found,
        member: &MemberName,
        annotations: &VolumeAnnotations,
    ) -> Result<(), PlatformError> {
        let Some(holder) = found.holder(member) else { return Ok(()) };
        self.annotate_holder(holder, member, annotations).await
    }

    /// Fails if an admission policy rewrites the annotations, because later steps rely on them.
    pub(super) async fn annotate_holder(
        &self,
        holder: Holder<'_>,
        member: &MemberName,
        annotations: &VolumeAnnotations,
    ) -> Result<(), PlatformError> {
        if holder.has(annotations) {
            return Ok(());
        }
        let write = holder.write(annotations);
        self.should_send(&write)?;
        let written = self.patch_record(holder, member, annotations).await?;
        self.record_write(&write, &written).map_or(Ok(()), Err)
    }

    /// The server restarts once the kubelet has passed the annotations on.
    pub(super) async fn restart_in_pod(
        &self,
        found: &Found,
        member: &MemberName,
        hold: bool,
        annotations: &VolumeAnnotations,
    ) -> Result<(), PlatformError> {
        let Some(holder @ Holder::Pod(pod)) = found.holder(member) else { return Ok(()) };
        let mut all = every_annotation_of(annotations);
        all.insert(HOLDS, hold.then(|| "true".to_owned()));
        let write = holder.write(annotations);
        self.should_send(&write)?;
        let written = self.patch_pod(pod, &all).await?;
        self.record_write(&write, &written).map_or(Ok(()), Err)
    }

    /// It never reverts what another operator has written since the observation.
    pub(super) async fn patch_record(
        &self,
        holder: Holder<'_>,
        member: &MemberName,
        annotations: &VolumeAnnotations,
    ) -> Result<Written, PlatformError> {
        let annotations = every_annotation_of(annotations);
        let claim = match holder {
            Holder::Pod(pod) => return self.patch_pod(pod, &annotations).await,
            Holder::Claim(claim) => claim,
        };
        let mut patch = versioned(&claim.metadata, &annotations);
        if !claim.labels().contains_key(CLUSTER_LABEL) {
            patch["metadata"]["labels"] = json!(objects::claim_labels(&self.name, member));
        }
        let doing = format!("annotate PVC {member}");
        let written =
            self.patch::<PersistentVolumeClaim>(&claim.name_any(), &Patch::Merge(&patch), doing).await?;
        Ok(only_record(written, &annotations))
    }

    async fn patch_pod(&self, observed: &Pod, annotations: &Annotations) -> Result<Written, PlatformError> {
        let (name, mut metadata) = (observed.name_any(), observed.metadata.clone());
        let doing = format!("annotate Pod {name}");
        let state = |pod: &Pod| (pod.uid(), Holder::Pod(pod).record(), pod.annotations().get(HOLDS).cloned());
        let mut attempts = 1;
        loop {
            let patch = Patch::Merge(versioned(&metadata, annotations));
            let error = match self.patch::<Pod>(&name, &patch, doing.clone()).await {
                Ok(written) => return Ok(only_record(written, annotations)),
                Err(error) => error,
            };
            let is_conflict = error.source.downcast_ref().is_some_and(|Refused(status)| status.is_conflict());
            if !is_conflict || attempts == POD_ATTEMPTS {
                return Err(error);
            }
            let live =
                self.api::<Pod>().get_opt(&name).await.map_err(|error| failed(doing.clone(), error))?;
            metadata = live.filter(|live| state(live) == state(observed)).ok_or(error)?.metadata;
            attempts += 1;
        }
    }
}

fn versioned(live: &ObjectMeta, annotations: &Annotations) -> Value {
    json!({ "metadata": { "uid": live.uid, "resourceVersion": live.resource_version, "annotations": annotations } })
}

/// Only the record must match. A policy may set the common labels.
fn only_record(written: Written, annotations: &Annotations) -> Written {
    Written { sent: json!({ "metadata": { "annotations": annotations } }), ..written }
}
