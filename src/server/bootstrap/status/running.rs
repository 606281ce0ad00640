//! Reads the status of a running member from its Raft and its state machine.

use std::time::Duration;

use futures::FutureExt;
use kvorum_client::{HistoryState, Link, Measured, RepairState, StandbyPhase, StandbyState};
use kvorum_core::feature::PeerTooOld;
use kvorum_core::verdict::Cause;
use kvorum_raft::{self as raft, Handle};
use kvorum_state::apply::State;
use kvorum_state::standby::{ClientAccess, Phase};

use crate::status::local_member::ServerHooks;
use crate::status::report::MemberStatus;

impl ServerHooks {
    /// `complete` adds what only the server knows, such as its flags.
    pub fn new(
        raft: Handle,
        state: State,
        complete: impl Fn(MemberStatus) -> MemberStatus + Send + Sync + 'static,
    ) -> Self {
        let listed = state.clone();
        Self {
            raft: Some(raft.clone()),
            standing: Box::new(move || complete(status(&raft, &state))),
            members: Box::new(move || listed.members().to_vec()),
        }
    }
}

fn status(raft: &Handle, state: &State) -> MemberStatus {
    let verdict = raft.verdict().get();
    let peers = raft.peers();
    MemberStatus {
        is_learner: raft.status().role == raft::Role::Learner,
        // A member may learn of its removal from a peer, and never apply the entry.
        is_removed: state.members().is_removed(raft.status().me) || raft.removed().now_or_never().is_some(),
        position: raft.position(),
        links: peers.iter().map(link).collect(),
        old_peers: describe_old_peers(&peers, state),
        auth_required: state.auth_enforcement().is_required(),
        feature_level: state.feature_level(),
        standby: standby_state(state),
        history: state.history().map(|history| HistoryState {
            id: format!("{:016x}", history.id),
            since_revision: history.since_revision.0,
        }),
        repair: repair_state(raft.repair_status()),
        verdict,
        away_at: raft.away_at(),
        limits: raft.limits(),
        hidden_disk_limit: raft.hidden_disk_limit().map(str::to_owned),
        quota_alarms: state.quota_alarms(),
        blocked: raft.move_advice().or_else(|| {
            if verdict.has(Cause::MemoryFull) {
                return Some(format!(
                    "the member has stepped aside: {}; restart it with their limit",
                    Cause::MemoryFull
                ));
            }
            let stall = verdict.stall().filter(|stall| *stall != Cause::ReplicationStalled)?;
            Some(format!("the member has stalled: {stall}"))
        }),
        ..MemberStatus::default()
    }
}

fn describe_old_peers(peers: &[raft::PeerState], state: &State) -> Option<String> {
    let members = state.members();
    let describe = |peer: &raft::PeerState| {
        let old = peer.too_old?;
        Some(match members.get(peer.id).filter(|member| member.has_started()) {
            Some(member) => format!("{} {old}", member.name),
            None => format!("member {} {old}", peer.id),
        })
    };
    let old: Vec<String> = peers.iter().filter_map(describe).collect();
    (!old.is_empty()).then(|| format!("{}: {}", PeerTooOld::ADVICE, old.join(", ")))
}

fn repair_state(status: raft::RepairStatus) -> Option<RepairState> {
    let raft::RepairStatus { damage, stalled_for, repairs, last_repaired } = status;
    let has_found = repairs > 0 || !damage.is_empty();
    has_found.then_some(RepairState {
        damage,
        stalled_seconds: stalled_for.as_secs(),
        repairs,
        last_repaired,
    })
}

fn standby_state(state: &State) -> Option<StandbyState> {
    if state.client_access() == ClientAccess::Waiting {
        return Some(StandbyState { phase: StandbyPhase::Waiting, ..StandbyState::default() });
    }
    let import = state.import()?;
    let phase = match import.phase {
        Phase::Loading => StandbyPhase::Loading,
        Phase::Following => StandbyPhase::Following,
        Phase::Promoted => StandbyPhase::Promoted,
    };
    Some(StandbyState { phase, revision: import.revision.0, source: import.source })
}

fn link(peer: &raft::PeerState) -> Link {
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let measured = peer.usual_round_trip.zip(peer.clock).map(|(round_trip, clock)| Measured {
        round_trip_micros: micros(round_trip),
        for_seconds: peer.measured_for.as_secs(),
        clock_ahead_micros: clock.ahead_micros,
        clock_error_micros: micros(clock.error),
    });
    let up = peer.active_since.is_some();
    Link { member: peer.id.to_string(), up, settled: peer.is_settled(), measured }
}
