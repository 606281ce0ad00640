//! Converts the members' responses to the planner's types.

use std::time::Duration;

use kvorum_client::{Link, MemberState, Membership, Observation, ServerState, StandbyPhase};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::MemberId;
use kvorum_core::verdict::{Cause, Verdict};
use kvorum_planner::observed::{
    self, Agreement, BootstrapStage, Compared, DataFault, Links, Listed, Measured, MemberList, Repair,
    Response, Uninitialized,
};

/// Returns the level that the member has applied. Kvorum 0.1 reports none and is always at level 0.
pub(super) fn applied_level(state: &MemberState) -> Option<FeatureLevel> {
    state.feature_level.or(state.member_levels.supported.is_base().then_some(FeatureLevel::BASE))
}

pub(super) fn links(links: &[Link]) -> Links {
    let ids = |wanted: fn(&&Link) -> bool| {
        links.iter().filter(wanted).filter_map(|link| link.member.parse().ok()).collect()
    };
    Links { up: ids(|link| link.up), settled: ids(|link| link.settled) }
}

pub(super) fn measured(from: MemberId, link: &Link) -> Option<Measured> {
    if !link.up {
        return None;
    }
    let measured = link.measured?;
    Some(Measured {
        from,
        to: link.member.parse().ok()?,
        round_trip: Duration::from_micros(measured.round_trip_micros),
        measured_for: Duration::from_secs(measured.for_seconds),
        clock_ahead_micros: measured.clock_ahead_micros,
        clock_error: Duration::from_micros(measured.clock_error_micros),
    })
}

/// Returns `None` for a result of a newer release.
pub(super) fn compared(check: &kvorum_client::Compared) -> Option<Compared> {
    let agreement = match check.agreement {
        kvorum_client::Agreement::Agree => Agreement::Agree,
        kvorum_client::Agreement::Differ => Agreement::Differ,
        kvorum_client::Agreement::NoMajority => Agreement::NoMajority,
        kvorum_client::Agreement::Unknown => return None,
    };
    Some(Compared { agreement, detail: check.detail.clone() })
}

fn classify(state: &MemberState) -> Verdict {
    Observation { state: Some(state), ..Observation::default() }.classify()
}

/// Converts what every member reports. The probe adds the parts that need the member's status.
pub(super) fn member_state(state: &MemberState) -> observed::MemberState {
    let repair = state.repair.clone().unwrap_or_default();
    observed::MemberState {
        release: state.version.parse().ok(),
        verdict: classify(state),
        blocked: state.blocked.clone(),
        is_running: matches!(state.state, ServerState::Voter | ServerState::Learner),
        is_standby: state.standby.as_ref().is_some_and(|standby| standby.phase != StandbyPhase::Promoted),
        repair: Repair {
            damage: Some(repair.damage).filter(|damage| !damage.is_empty()),
            stalled_for: Duration::from_secs(repair.stalled_seconds),
            count: repair.repairs,
            last_repaired: repair.last_repaired,
        },
        ..Default::default()
    }
}

/// Classifies a member that runs but does not serve. Returns `None` if its state does not explain that.
pub(super) fn not_serving(member: MemberState) -> Option<Response> {
    // Such a member has read nothing else, so its other fields are meaningless.
    if !member.needs_release.is_empty() {
        return Some(Response::TooOld { needs: member.needs_release });
    }
    let verdict = classify(&member);
    if verdict.has(Cause::DataCopied) {
        return Some(Response::Unusable { fault: DataFault::Copied, detail: member.reason, position: None });
    }
    if verdict.has(Cause::DataDiverged) {
        return Some(Response::Unusable {
            fault: DataFault::Diverged,
            detail: member.reason,
            position: None,
        });
    }
    if let Some(stage) = bootstrap_stage(&member) {
        let directory_id = Some(member.position.disk).filter(|directory_id| !directory_id.is_empty());
        return Some(Response::Uninitialized(Uninitialized {
            directory_id,
            stage,
            reason: member.reason,
            reason_code: member.reason_code,
        }));
    }
    let is_member = member.position.stage == "member";
    let mut position = Box::new(member.position);
    match member.state {
        ServerState::Hold => Some(Response::Held { position, refused: None }),
        ServerState::Refused if !is_member => None,
        ServerState::Refused if position.is_intact() => {
            Some(Response::Held { position, refused: Some(member.reason) })
        }
        // Newer data must never be grounds for replacing the member.
        _ if verdict.has(Cause::DataTooNew) => None,
        ServerState::Refused | ServerState::Safe => {
            let fault = if verdict.has(Cause::DataLost) { DataFault::Lost } else { DataFault::Corrupt };
            let because = member.waiting_for.into_iter().next().map(|peer| format!(": {}", peer.because));
            let detail = format!("{}{}", member.reason, because.unwrap_or_default());
            // A missing log reads as an empty and intact one, so the position must carry the fault.
            if position.is_intact() {
                position.checksum.clone_from(&detail);
            }
            let position = if is_member && fault == DataFault::Corrupt { Some(position) } else { None };
            Some(Response::Unusable { fault, detail, position })
        }
        ServerState::Starting
        | ServerState::Learner
        | ServerState::Voter
        | ServerState::Removed
        | ServerState::Unknown => None,
    }
}

/// Returns the stage of a member that has never run on its data directory. That includes stage `joining`, which
/// precedes the first write to the WAL, so an emptied directory is recognized even if no peer responds.
fn bootstrap_stage(member: &MemberState) -> Option<BootstrapStage> {
    match (member.state, member.position.stage.as_str()) {
        (_, "member") => None,
        (ServerState::Starting, "founding") => Some(BootstrapStage::Meeting),
        (ServerState::Starting, _) => Some(BootstrapStage::Searching),
        (ServerState::Hold, "founding") => Some(BootstrapStage::AwaitsGrant),
        (ServerState::Refused, _) => Some(BootstrapStage::Refused),
        _ => None,
    }
}

pub(super) fn member_list(Membership { list, seen }: Membership) -> MemberList {
    let members = list.members.into_iter().map(|member| Listed {
        id: MemberId(member.id),
        name: member.name,
        peer_urls: member.peer_ur_ls,
        learner: member.is_learner,
    });
    MemberList { members: members.collect(), seen }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_client::Waiting;
    use kvorum_core::reason::ReasonCode;
    use kvorum_core::recovery::{CHECKSUM_OK, Position};

    fn member_state(state: ServerState, stage: &str, checksum: &str) -> MemberState {
        let position = Position { stage: stage.into(), checksum: checksum.into(), ..Position::default() };
        MemberState { state, reason: "why".into(), position, ..MemberState::default() }
    }

    #[test]
    fn a_member_that_does_not_serve_is_classified_by_its_state() {
        let response = |state, stage, checksum| not_serving(member_state(state, stage, checksum));
        let refused = |response| match response {
            Some(Response::Held { refused, .. }) => refused,
            other => panic!("{other:?}"),
        };
        assert_eq!(refused(response(ServerState::Hold, "member", CHECKSUM_OK)), None);
        assert_eq!(refused(response(ServerState::Refused, "member", CHECKSUM_OK)).as_deref(), Some("why"));
        // The volume was wiped, or the member has not joined yet.
        let emptied = response(ServerState::Refused, "", CHECKSUM_OK);
        assert!(
            matches!(&emptied, Some(Response::Uninitialized(uninitialized)) if uninitialized.stage == BootstrapStage::Refused),
            "{emptied:?}"
        );
        for (state, expected) in [
            (ServerState::Starting, BootstrapStage::Searching),
            (ServerState::Refused, BootstrapStage::Refused),
        ] {
            let joining = response(state, "joining", CHECKSUM_OK);
            assert!(
                matches!(&joining, Some(Response::Uninitialized(uninitialized)) if uninitialized.stage == expected),
                "{joining:?}"
            );
        }
        assert_eq!(response(ServerState::Starting, "member", CHECKSUM_OK), None);
        // A member whose data needs a later release has read nothing else.
        for (state, stage, checksum) in [
            (ServerState::Starting, "", "unchecked"),
            (ServerState::Refused, "", "unchecked"),
            (ServerState::Refused, "member", "segment 1"),
        ] {
            let member = MemberState { needs_release: "99.1".into(), ..member_state(state, stage, checksum) };
            assert_eq!(not_serving(member), Some(Response::TooOld { needs: "99.1".to_owned() }));
        }
        // Corrupt data is never reported as intact, in any state.
        for (state, checksum, shown) in [
            (ServerState::Refused, "segment 1", "segment 1"),
            (ServerState::Safe, "segment 1", "segment 1"),
            (ServerState::Safe, CHECKSUM_OK, "why"),
        ] {
            match response(state, "member", checksum) {
                Some(Response::Unusable { fault: DataFault::Corrupt, position: Some(position), .. }) => {
                    assert_eq!(position.checksum, shown);
                }
                other => panic!("{state:?}, {checksum}: {other:?}"),
            }
        }
        let member = MemberState {
            reason_code: Some(ReasonCode::DataLost),
            waiting_for: vec![Waiting::default()],
            ..member_state(ServerState::Safe, "member", CHECKSUM_OK)
        };
        let lost = not_serving(member);
        assert!(
            matches!(lost, Some(Response::Unusable { fault: DataFault::Lost, position: None, .. })),
            "{lost:?}"
        );
    }

    #[test]
    fn reason_codes_classify_a_member_that_does_not_serve() {
        let response = |stage, code| {
            not_serving(MemberState {
                reason_code: Some(code),
                ..member_state(ServerState::Refused, stage, "unchecked")
            })
        };
        assert!(matches!(
            response("member", ReasonCode::DataLost),
            Some(Response::Unusable { fault: DataFault::Lost, .. })
        ));
        assert_eq!(response("member", ReasonCode::DataTooNew), None);
        assert_eq!(
            response("member", ReasonCode::DataCopied),
            Some(Response::Unusable { fault: DataFault::Copied, detail: "why".into(), position: None })
        );
        let Some(Response::Uninitialized(refused)) = response("", ReasonCode::DuplicateName) else {
            panic!("not refused")
        };
        assert_eq!(refused.reason_code, Some(ReasonCode::DuplicateName));
    }

    #[test]
    fn only_a_running_member_reports_its_volume_health() {
        let convert = |json| super::member_state(&serde_json::from_str(json).unwrap());
        assert!(!convert(r#"{"state":"starting"}"#).is_running);
        let intact = convert(r#"{"state":"voter","repair":{}}"#);
        assert!(intact.is_running && intact.repair == Repair::default());
        let repair = convert(r#"{"state":"voter","repair":{"damage":"a","stalledSeconds":7}}"#).repair;
        assert_eq!((repair.damage.as_deref(), repair.stalled_for.as_secs()), (Some("a"), 7));
    }

    #[test]
    fn a_missing_level_means_zero_only_for_an_old_member() {
        let mut state = MemberState::default();
        assert_eq!(applied_level(&state), Some(FeatureLevel::BASE));
        state.member_levels.supported = FeatureLevel(1);
        assert_eq!(applied_level(&state), None);
        state.feature_level = Some(FeatureLevel(1));
        assert_eq!(applied_level(&state), Some(FeatureLevel(1)));
    }
}
