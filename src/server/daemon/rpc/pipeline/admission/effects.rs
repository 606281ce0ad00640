//! What the member's [`Verdict`] means for health checks. Does no I/O.

use kvorum_core::verdict::{Cause, Verdict};
use kvorum_proto::health::health_check_response::ServingStatus;
use kvorum_raft::Error;

/// Returns the text of a failed readiness check, unless the check should wait for a leader.
pub fn readiness_failure(verdict: Verdict) -> Option<String> {
    Some(match verdict.failure()? {
        Cause::VolumeFull => Error::SteppedAside.to_string(),
        _ if verdict.stall().is_some() => Error::Stalled.to_string(),
        cause => cause.to_string(),
    })
}

/// As in etcd, the gRPC health service does not require a leader.
pub fn serving_status(verdict: Verdict) -> ServingStatus {
    if verdict.failure().is_some() { ServingStatus::NotServing } else { ServingStatus::Serving }
}
