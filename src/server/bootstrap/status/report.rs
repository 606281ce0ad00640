//! Builds `/kvorum/state` for a running member.

use std::collections::BTreeMap;

use kvorum_client::{
    Compared, HistoryState, Link, MemberState, RepairState, ServerState, StandbyState, Waiting,
};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::membership::Member;
use kvorum_core::recovery::Position;
use kvorum_core::types::MemberId;
use kvorum_core::verdict::{Cause, Verdict};

/// The running server's current status.
#[derive(Clone, Debug, Default)]
pub struct MemberStatus {
    pub is_learner: bool,
    pub is_removed: bool,
    /// The log position. This crate adds the identity.
    pub position: Position,
    pub links: Vec<Link>,
    /// As [`MemberState::managed_membership`].
    pub managed_membership: bool,
    pub auth_required: bool,
    /// As [`MemberState::unsafe_no_fsync`].
    pub unsafe_no_fsync: bool,
    pub compared: Option<Compared>,
    pub standby: Option<StandbyState>,
    pub history: Option<HistoryState>,
    pub repair: Option<RepairState>,
    pub verdict: Verdict,
    pub blocked: Option<String>,
    /// The peers that the member refuses for their release, and how to upgrade.
    pub old_peers: Option<String>,
    pub limits: Vec<kvorum_core::space::Usage>,
    pub hidden_disk_limit: Option<String>,
    pub quota_alarms: Vec<MemberId>,
    pub away_at: Option<String>,
    /// The cluster's feature level, as far as this member has applied the log.
    pub feature_level: FeatureLevel,
}

impl MemberStatus {
    pub(crate) fn has_leader(&self) -> bool {
        !self.position.leader.is_empty()
    }
}

/// Returns the report. `peers` has the other members' reports, which are fetched only if there is no leader.
pub(crate) fn running(
    standing: &MemberStatus,
    members: &[Member],
    peers: &BTreeMap<MemberId, Result<MemberState, String>>,
) -> MemberState {
    let position = standing.position.clone();
    let state = match standing {
        MemberStatus { is_removed: true, .. } => ServerState::Removed,
        MemberStatus { is_learner: true, .. } => ServerState::Learner,
        _ => ServerState::Voter,
    };
    let report = MemberState {
        state,
        position,
        links: standing.links.clone(),
        managed_membership: standing.managed_membership,
        auth_required: standing.auth_required,
        unsafe_no_fsync: standing.unsafe_no_fsync,
        feature_level: Some(standing.feature_level),
        compared: standing.compared.clone(),
        standby: standing.standby.clone(),
        history: standing.history.clone(),
        repair: standing.repair.clone(),
        verdict: Some(standing.verdict.with(Cause::Removed, standing.is_removed)),
        stepped_aside: standing.verdict.has(Cause::VolumeFull),
        blocked: standing.blocked.clone(),
        limits: standing.limits.clone(),
        hidden_disk_limit: standing.hidden_disk_limit.clone(),
        away_at: standing.away_at.clone(),
        quota_alarms: standing.quota_alarms.iter().map(MemberId::to_string).collect(),
        ..MemberState::starting("")
    };
    if standing.is_removed {
        let reason = "the member has been permanently removed from the cluster".to_owned();
        return MemberState { reason, ..report };
    }
    if standing.has_leader() {
        return MemberState { reason: standing.old_peers.clone().unwrap_or_default(), ..report };
    }
    let voters = members.iter().filter(|member| !member.is_learner).count();
    let reason = match voters {
        0 => "no leader: this member has not received the member list yet. Check that the other members are \
              running, and read their logs"
            .to_owned(),
        _ => format!("no leader: {} of {voters} voters are needed", voters / 2 + 1),
    };
    // Any other advice needs a quorum, which the refused peers would be part of.
    let blocked = standing.old_peers.clone().or_else(|| standing.blocked.clone());
    let reason = blocked.clone().unwrap_or(reason);
    let waiting_for = members.iter().filter_map(|member| absent(member, peers.get(&member.id)?)).collect();
    MemberState { reason, blocked, waiting_for, ..report }
}

/// Returns why a peer is not taking part in elections, or `None` if it is.
fn absent(member: &Member, reply: &Result<MemberState, String>) -> Option<Waiting> {
    let because = match reply {
        Err(error) => format!("no response: {error}"),
        Ok(report) => match report.state {
            ServerState::Voter | ServerState::Learner => report
                .verdict
                .filter(|verdict| verdict.has(Cause::NotAdmitted))
                .map(|_| Cause::NotAdmitted.to_string())?,
            state if report.reason.is_empty() => format!("in state {}", state.as_str()),
            state => format!("in state {}: {}", state.as_str(), report.reason),
        },
    };
    Some(Waiting::new(member.id, &member.name, member.peer_urls.clone(), because))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, name: &str) -> Member {
        Member {
            id: MemberId(id),
            name: name.to_owned(),
            peer_urls: vec![format!("http://h{id}:2380")],
            ..Member::default()
        }
    }

    #[test]
    fn without_a_leader_the_absent_are_named_with_their_reasons() {
        let members = [member(1, "a"), member(2, "b"), member(3, "c")];
        let safe = MemberState { state: ServerState::Safe, ..MemberState::starting("the disk was lost") };
        let peers =
            BTreeMap::from([(MemberId(2), Ok(safe)), (MemberId(3), Err("connection refused".to_owned()))]);
        let report = running(&MemberStatus::default(), &members, &peers);
        assert_eq!(report.state, ServerState::Voter);
        assert_eq!(
            report.summary(),
            "no leader: 2 of 3 voters are needed: b at http://h2:2380: in state safe: the disk was lost; \
             c at http://h3:2380: no response: connection refused"
        );
    }

    #[test]
    fn a_member_without_a_member_list_counts_no_voters() {
        let report = running(&MemberStatus::default(), &[], &BTreeMap::new());
        assert!(
            report.reason.starts_with("no leader: this member has not received the member list"),
            "{report:?}"
        );
    }

    #[test]
    fn old_peers_block_only_a_member_without_a_leader() {
        let advice = "upgrade b".to_owned();
        let mut standing = MemberStatus { old_peers: Some(advice.clone()), ..MemberStatus::default() };
        let report = running(&standing, &[], &BTreeMap::new());
        assert_eq!((&report.reason, report.blocked.as_ref()), (&advice, Some(&advice)));
        standing.position.leader = MemberId(1).to_string();
        let report = running(&standing, &[], &BTreeMap::new());
        assert_eq!((report.reason, report.blocked), (advice, None));
    }

    #[test]
    fn with_a_leader_nothing_is_missing() {
        let position = Position { leader: MemberId(2).to_string(), applied: 7, ..Position::default() };
        let links = vec![Link { member: "2".to_owned(), up: true, settled: false, measured: None }];
        let standing = MemberStatus { position, links, ..MemberStatus::default() };
        let report = running(&standing, &[member(1, "a")], &BTreeMap::new());
        let json = serde_json::to_value(&report).expect("a report is JSON");
        assert_eq!(json["state"], "voter");
        assert_eq!(json["reason"], "");
        assert_eq!(json["position"]["leader"], "2");
        assert_eq!(json["position"]["applied"], 7);
        assert_eq!(json["waitingFor"], serde_json::json!([]));
        assert_eq!(json["links"], serde_json::json!([{ "member": "2", "up": true, "settled": false }]));
    }
}
