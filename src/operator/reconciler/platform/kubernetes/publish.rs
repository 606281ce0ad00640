//! Publishes the result of a reconcile: the status, if it has changed, and events.

use kube::Resource;
use kube::runtime::events::{Event, EventType};
use kvorum_api::{KvorumCluster, KvorumClusterStatus};
use kvorum_planner::observed::Observed;

use super::{Found, Kubernetes, failed};
use crate::platform::{self, PlatformError, Report, chain};

/// Kubernetes rejects an event whose note exceeds about 1 kB.
const NOTE_BYTES_MAX: usize = 1000;

pub(super) async fn publish(
    platform: &Kubernetes,
    report: &Report,
    observed: &Observed,
    found: &Found,
) -> Result<(), PlatformError> {
    Box::pin(platform.sync_secret_owners(found)).await;
    write_report(platform, report, &found.cluster).await?;
    platform.rewrites.lock().sweep();
    platform.request_resync(found).await;
    platform.remove_finalizer_if_done(observed).await
}

/// Writes the status and the events. `cluster` is the KvorumCluster as it was last read.
pub(super) async fn write_report(
    platform: &Kubernetes,
    report: &Report,
    cluster: &KvorumCluster,
) -> Result<(), PlatformError> {
    if cluster.status.as_ref() != Some(&report.status) {
        // The observed UID and version are preconditions. A recreated resource with this name has its own history, and an
        // operator that was paused during a failover must not write back a stale status.
        let updated = KvorumCluster { status: Some(report.status.clone()), ..cluster.clone() };
        let written = platform.server.replace_status(platform.scope(), &updated).await;
        written.map_err(|error| failed("write the status", error))?;
    }
    let warnings = report.warnings(cluster.status.as_ref().unwrap_or(&KvorumClusterStatus::default()));
    for event in warnings.iter().chain(&report.event) {
        let sent = platform.recorder.publish(&kube_event(event), &cluster.object_ref(&())).await;
        // Events only inform users, so a failure does not fail the reconcile.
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
        // The recorder merges events with the same action and keeps the first note, so the action includes a hash of the
        // note.
        action: format!("{}-{:08x}", event.reason, crc32c::crc32c(note.as_bytes())),
        note: Some(note),
        secondary: None,
    }
}
