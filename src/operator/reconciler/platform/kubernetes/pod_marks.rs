//! Keeps the *marks* of a new Pod: its owner, and its labels and annotations under `kvorum.dev/`.
//!
//! The annotations record what a Pod was created with. If an admission policy removes one, the Pod looks outdated, and so
//! does each replacement. Most such policies act only on a creation, so one patch restores the marks. If the patch is
//! rewritten too, the operator warns and remembers the annotations. Its successor then replaces the Pod once.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{ObjectReference, Pod};
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use kube::runtime::events::Recorder;
use kvorum_planner::reported::EventReason;
use kvorum_planner::rewrites::describe;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::cache::Scope;
use super::rewrites::Written;
use super::{ApiServer, kube_event};
use crate::objects::{CLUSTER_LABEL, FIELD_MANAGER};
use crate::platform::Event;

const PREFIX: &str = "kvorum.dev/";

/// The annotations of a Pod that is not read for this long are forgotten.
const RETENTION: Duration = Duration::from_secs(24 * 60 * 60);

type Entries = BTreeMap<String, String>;

/// The annotations that Pods could not keep, and when they were last used, by the UID of the Pod.
#[derive(Default)]
pub(super) struct LostAnnotations(Mutex<HashMap<String, (Entries, Instant)>>);

impl LostAnnotations {
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }
}

impl ApiServer {
    /// Gives `created` the marks of `sent`. Returns the Pod as it is stored, and a message if it still lacks a mark.
    pub(crate) async fn keep_marks(
        &self,
        sent: &Pod,
        created: Pod,
        recorder: &Recorder,
    ) -> (Pod, Option<String>) {
        if lost_marks(sent, &created).is_empty() {
            return (created, None);
        }
        let stored = Box::pin(self.patch_marks(sent, &created)).await.unwrap_or(created);
        let fields = lost_marks(sent, &stored);
        if fields.is_empty() {
            return (stored, None);
        }
        {
            let mut lost = self.lost_annotations.0.lock();
            lost.retain(|_, (_, used_at)| used_at.elapsed() < RETENTION);
            lost.insert(stored.uid().unwrap_or_default(), (own(sent.annotations()), Instant::now()));
        }
        // The name of a helper Pod contains the time, so it would change the message with each attempt.
        let message = describe("the operator's Pods", &fields);
        warn(sent, &message, recorder).await;
        (stored, Some(message))
    }

    async fn patch_marks(&self, sent: &Pod, created: &Pod) -> Option<Pod> {
        let mut patch = marks(sent);
        patch["metadata"]["uid"] = json!(created.uid());
        let namespace = created.namespace()?;
        let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        let name = created.name_any();
        let patched = self.api::<Pod>(Some(&namespace)).patch(&name, &params, &Patch::Merge(patch)).await;
        if let Some(cluster) = sent.labels().get(CLUSTER_LABEL) {
            self.invalidate::<Pod>(Scope { namespace: &namespace, cluster });
        }
        patched
            .inspect_err(|error| tracing::warn!(namespace, name, %error, "failed to restore Pod metadata"))
            .ok()
    }

    /// Adds the annotations that the Pod was created with, if it could not keep them.
    pub(crate) fn restore_annotations(&self, pod: &mut Pod) {
        let mut lost = self.lost_annotations.0.lock();
        if let Some((annotations, used_at)) = pod.metadata.uid.as_ref().and_then(|uid| lost.get_mut(uid)) {
            *used_at = Instant::now();
            pod.annotations_mut().extend(annotations.clone());
        }
    }
}

fn own(entries: &Entries) -> Entries {
    let mut own = entries.clone();
    own.retain(|key, _| key.starts_with(PREFIX));
    own
}

fn marks(pod: &Pod) -> Value {
    json!({ "metadata": {
        "labels": own(pod.labels()),
        "annotations": own(pod.annotations()),
        "ownerReferences": pod.owner_references(),
    } })
}

fn lost_marks(sent: &Pod, stored: &Pod) -> Vec<String> {
    let mut stored = stored.metadata.clone();
    // Another owner does no harm.
    if let Some(owners) = &mut stored.owner_references {
        owners.retain(|owner| sent.owner_references().contains(owner));
    }
    Written::new(&marks(sent), &json!({ "metadata": stored })).differences()
}

/// Records a Warning on the Pod's owner.
async fn warn(pod: &Pod, message: &str, recorder: &Recorder) {
    let Some(owner) = pod.owner_references().first() else { return };
    let owner = ObjectReference {
        api_version: Some(owner.api_version.clone()),
        kind: Some(owner.kind.clone()),
        namespace: pod.namespace(),
        name: Some(owner.name.clone()),
        uid: Some(owner.uid.clone()),
        ..ObjectReference::default()
    };
    let note = format!("cannot apply the metadata of Pod {}: {message}", pod.name_any());
    let event = Event { warning: true, reason: EventReason::ChangeBlocked.into(), note };
    if let Err(error) = recorder.publish(&kube_event(&event), &owner).await {
        tracing::warn!(%error, note = event.note, "failed to record event");
    }
}
