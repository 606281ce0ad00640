//! Converts the replicated state of a switch into the status that users see.

use jiff::Timestamp;
use kvorum_core::transfer::switch::{SwitchMode, SwitchStatus};
use kvorum_proto::kvorumpb as pb;

/// An older report of the follower says nothing about direct writes now.
const REPORT_AGE_MAX_SECONDS: i64 = 15;

pub fn describe_switch(switch: &pb::SwitchStatus, now: Timestamp) -> SwitchStatus {
    let mode = SwitchMode::from_number(switch.mode);
    let is_recent = |time: i64| now.as_second().saturating_sub(time) <= REPORT_AGE_MAX_SECONDS;
    let recent = switch.report.filter(|report| mode == SwitchMode::Forwarding && is_recent(report.time));
    // The command has reported why its return was aborted, and the way back works again.
    let is_outdated =
        mode == SwitchMode::Mirroring && switch.claim.is_some_and(|claim| is_recent(claim.time));
    SwitchStatus {
        mode,
        epoch: switch.epoch,
        fence: (switch.fence != 0).then(|| format!("{:x}", switch.fence)),
        source_locked: switch.source_locked,
        failed_over: switch.failed_over,
        auth_imported: switch.source_auth.is_some(),
        auth_changed: switch.auth_changed,
        synced_at: switch.report.and_then(|report| Timestamp::from_second(report.synced_at).ok()),
        seconds_without_direct_writes: recent.and_then(|report| report.seconds_without_direct_writes),
        last_direct_revision: switch
            .report
            .map(|report| report.last_direct_revision)
            .filter(|revision| *revision > 0),
        message: Some(switch.message.clone()).filter(|message| !message.is_empty() && !is_outdated),
        has_follower: switch
            .claim
            .filter(|_| mode != SwitchMode::Finished)
            .map(|claim| is_recent(claim.time)),
        deferred_compaction: Some(switch.deferred_compaction).filter(|revision| *revision > 0),
        abandoned: switch.abandoned,
        returned: switch.returned,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_protocol_has_the_same_modes() {
        for number in 0..=SwitchMode::ALL.len() as i32 {
            let expected =
                pb::Mode::try_from(number).map_or("Unknown".to_owned(), |mode| format!("{mode:?}"));
            assert_eq!(format!("{:?}", SwitchMode::from_number(number)), expected);
        }
    }
}
