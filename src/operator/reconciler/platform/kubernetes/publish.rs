//! Makes known what a pass came to: the status, only when it changed, and an event.

use kube::Resource;
use kube::runtime::events::{Event, EventType};
use kvorum_api::{KvorumCluster, KvorumClusterStatus};
use kvorum_planner::observed::Observed;

use super::{Found, Kubernetes, failed};
use crate::platform::{self, PlatformError, Report, chain};

/// Kubernetes takes no longer note.
const NOTE_BYTES_MAX: usize = 1000;

pub(super) async fn publish(
    place: &Kubernetes,
    report: &Report,
    observed: &Observed,
    found: &Found,
) -> Result<(), PlatformError> {
    Box::pin(place.sync_secret_owners(found)).await;
    make_known(place, report, &found.cluster).await?;
    place.request_resync(found).await;
    place.let_go(observed).await
}

/// `cluster` is the resource as it was read last.
pub(super) async fn make_known(
    place: &Kubernetes,
    report: &Report,
    cluster: &KvorumCluster,
) -> Result<(), PlatformError> {
    if cluster.status.as_ref() != Some(&report.status) {
        // With the identity and the version that were looked at: a resource made again under this name has a history of
        // its own, and an operator that slept while another took its place must not put back what it knew.
        let reported = KvorumCluster { status: Some(report.status.clone()), ..cluster.clone() };
        let written = place.server.replace_status(place.scope(), &reported).await;
        written.map_err(|error| failed("write the status", error))?;
    }
    let warnings = report.warnings(cluster.status.as_ref().unwrap_or(&KvorumClusterStatus::default()));
    for event in warnings.iter().chain(&report.event) {
        let sent = place.recorder.publish(&kube_event(event), &cluster.object_ref(&())).await;
        // History is for people; the cluster does not wait for it.
        if let Err(error) = sent {
            let error = failed("record an event", error);
            tracing::warn!(error = chain(&error), reason = event.reason, "failed to record event");
        }
    }
    Ok(())
}

/// Converts a planner event to a Kubernetes event, truncating its note.
pub(crate) fn kube_event(event: &platform::Event) -> Event {
    let mut note = event.note.clone();
    while note.len() > NOTE_BYTES_MAX {
        note.pop();
    }
    Event {
        type_: if event.warning { EventType::Warning } else { EventType::Normal },
        reason: event.reason.clone(),
        // Events of one action are counted as one, with the first one's note.
        action: format!("{}-{:08x}", event.reason, crc32c::crc32c(note.as_bytes())),
        note: Some(note),
        secondary: None,
    }
}
