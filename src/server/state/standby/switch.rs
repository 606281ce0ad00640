//! Moves clients between a standby and its source, so that only one of the two accepts their writes at any time.
//!
//! ```text
//! phase Following                                     phase Promoted
//!
//!   Idle <--Fence, Abort--> Fencing -----Promote-------------------------------------> Finished
//!    ^                                                                                    ^
//!    | Forward                                                                            | Finish, from any
//!    v                                                                                    | of these four
//!   Forwarding <--Fence, Abort--> Switching --Promote--> Locked --Mirror--> Mirroring <---+
//!    ^                                                                       | Drain  ^
//!    |                                                                       v        | Abort
//!    +-----------------------------StepBack------------- Holding <--Hold-- Draining --+ (also from Holding)
//! ```
//!
//! Failover leads from every mode on the left to Finished. Each change of mode names the `epoch` that it was decided
//! in, so of two competing steps, such as Promote and Abort, the log admits only the first.
//!
//! # The fence
//!
//! A fence is a CORRUPT alarm at the source, for a random member ID. The source orders it in its own log, so a write
//! either precedes it or is refused without effect.
//!
//! 1. Fence records the ID here *before* the alarm is raised. So after any crash, this cluster knows the alarm.
//! 2. Promote names the ID and carries the revision that the source had after the alarm. So no write is left behind.
//! 3. An alarm may be disarmed only if its ID is `released`. Abort releases it and excludes the promotion. Mirror
//!    releases it after the user has cut off the source's clients. IDs are never reused, so a delayed request to
//!    disarm cannot lift a later fence.
//!
//! # Forwarded requests
//!
//! A member may not know yet that the cluster was promoted. So it responds with the source's result only after a read
//! index, and only if `handovers` shows that the source was still the primary:
//!
//! - A read is correct if no handover preceded its start. The source then holds the latest state, or one that was the
//!   latest during the read. A renewal is covered too, because promotion restarts every TTL.
//! - A write is checked after its response; see [`Import::includes_forwarded_write`]. If the fence refused it, it had
//!   no effect, and the member runs it again when the mode has changed.
//!
//! # The way back
//!
//! While Mirroring, this cluster is the primary and the follower writes each revision to the source. Hold stops all
//! changes to keys, leases and users, and members acknowledge no renewal. StepBack names the revision that the source
//! has reached, which must be the last one here. No lease may then end at the source earlier than a client was promised.
//! So the follower renews each lease there after Drain, and members repeat every later renewal there.
//!
//! # The emergency return
//!
//! The user can unlock the source without this cluster, and leaves a record there. A process that reads the record proposes
//! Abandon, which leads from any promoted mode to Finished, releases the fence and refuses all clients. Reclaim undoes it.
//!
//! # Timeouts
//!
//! Fencing, Switching and Holding block writes, so any member proposes Abort if one of them lasts too long. Safety
//! does not depend on that clock. Only Failover and the emergency return can lose writes.

use kvorum_core::types::{LogIndex, Revision};
use kvorum_proto::kvorumpb as pb;
use kvorum_proto::kvorumpb::switch_request::Action;

use super::{leases, promotion};
use crate::import::{Import, Mode, Phase, Refusal, Report, SourceAuth, Switch};
use crate::replicated::State;

/// An older fence that is still raised has to be disarmed by force.
const RELEASED_MAX: usize = 64;
const MESSAGE_BYTES_MAX: usize = 1024;
const TIMEOUT_MILLIS_MAX: u64 = 600_000;

impl Switch {
    fn enter(&mut self, mode: Mode) {
        (self.mode, self.epoch) = (mode, self.epoch + 1);
        self.message.clear();
    }

    fn hand_over(&mut self, mode: Mode) {
        self.enter(mode);
        self.handovers += 1;
    }

    fn explain(&mut self, message: &str) {
        self.message = message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned();
    }

    fn set_fence(&mut self, id: u64) -> Result<(), Refusal> {
        if id == 0 || self.released.contains(&id) {
            return Err(Refusal::invalid(format!("fence {id:x} is zero or was used before")));
        }
        self.fence = id;
        Ok(())
    }

    fn release_fence(&mut self) {
        self.released.extend(Some(std::mem::take(&mut self.fence)).filter(|id| *id != 0));
        self.released.drain(..self.released.len().saturating_sub(RELEASED_MAX));
        self.source_locked = false;
    }

    fn set_timeout(&mut self, millis: u64) -> Result<(), Refusal> {
        if !(1..=TIMEOUT_MILLIS_MAX).contains(&millis) {
            return Err(Refusal::invalid(format!(
                "the timeout of {millis} ms is not between 1 and {TIMEOUT_MILLIS_MAX}"
            )));
        }
        self.timeout_millis = millis;
        Ok(())
    }

    fn abort(&mut self, cause: &str) {
        self.release_fence();
        self.enter(match self.mode {
            Mode::Fencing => Mode::Idle,
            Mode::Switching => Mode::Forwarding,
            _ => Mode::Mirroring,
        });
        self.explain(cause);
    }

    /// Records a promotion that has passed `promotion::check_fence`.
    pub(super) fn promote(&mut self, auth: Option<SourceAuth>) {
        self.source_auth = auth.or(self.source_auth);
        self.source_locked = self.fence != 0;
        self.hand_over(if self.mode == Mode::Switching { Mode::Locked } else { Mode::Finished });
    }
}

/// Returns the switch of the import that replaces `import`. Forwarding continues while the same source is loaded again.
pub(super) fn carry_over(import: Import, source: &str) -> Result<Option<Switch>, Refusal> {
    let Some(mut switch) = import.switch else { return Ok(None) };
    if import.source != source {
        return match switch.mode {
            Mode::Idle => Ok(None),
            mode => Err(Refusal::wrong_phase(format!(
                "cannot import another source in mode {mode:?}; run `kvorumctl migrate forward --stop` first"
            ))),
        };
    }
    if switch.mode.blocks_writes() {
        switch.abort("the follower had to load a new snapshot");
    }
    Ok(Some(switch))
}

pub(super) fn apply(
    state: &State,
    mut import: Import,
    index: LogIndex,
    request: pb::SwitchRequest,
) -> Result<Import, Refusal> {
    let action = request.action.ok_or_else(|| Refusal::invalid("the request has no action".to_owned()))?;
    let is_first = import.switch.is_none();
    if is_first || describes_source(&action) {
        import.require_phase(Phase::Following)?;
    }
    let mut switch = import.switch.take().unwrap_or_default();
    switch.check_follower(request.follower)?;
    let keeps_mode =
        describes_source(&action) || matches!(action, Action::Claim(_) | Action::AllowCompaction(_));
    if !keeps_mode && request.epoch != switch.epoch {
        return Err(Refusal::out_of_order("epoch", request.epoch, switch.epoch));
    }
    let refused_renewals = (switch.mode == Mode::Holding || switch.abandoned) && !keeps_mode;
    let mut ttls = None;
    match action {
        Action::SyncAuth(auth) => switch.source_auth = Some(promotion::install_auth(state, auth, true)?),
        Action::SyncLeases(list) => ttls = Some(leases::check_list(&list.leases)?),
        Action::Report(report) => {
            switch.report = Some(Report {
                time: report.time,
                source_revision: report.source_revision,
                synced_at: report.synced_at,
                seconds_without_direct_writes: report.seconds_without_direct_writes,
                last_direct_revision: report.last_direct_revision,
            });
        }
        Action::Claim(claim) => switch.claim(claim)?,
        Action::AllowCompaction(limit) => switch.compact_deferred(state.store(), Revision(limit)),
        Action::Failover(request) => fail_over(state, &mut import, &mut switch, request)?,
        action => change_mode(state, &mut import, &mut switch, action)?,
    }

    if is_first {
        leases::attach_all_keys(state, index);
    }
    if let Some(ttls) = ttls {
        leases::set_ttls(state, index, &ttls, None);
    }
    // No client could renew a lease until now.
    if refused_renewals {
        leases::restart_all(state, index);
    }
    Ok(Import { switch: Some(switch), ..import })
}

fn describes_source(action: &Action) -> bool {
    matches!(action, Action::SyncAuth(_) | Action::SyncLeases(_) | Action::Report(_))
}

fn change_mode(
    state: &State,
    import: &mut Import,
    switch: &mut Switch,
    action: Action,
) -> Result<(), Refusal> {
    use Mode::*;
    match (action, switch.mode) {
        (Action::Forward(true), Idle) if switch.source_auth.is_none() => {
            return Err(Refusal::wrong_phase(
                "forwarding needs the source's users and roles; import them first",
            ));
        }
        (Action::Forward(true), Idle) => switch.enter(Forwarding),
        (Action::Forward(false), Forwarding) => switch.enter(Idle),
        (Action::Fence(fence), mode @ (Idle | Forwarding)) => {
            import.require_phase(Phase::Following)?;
            switch.set_fence(fence.id)?;
            switch.set_timeout(fence.timeout_millis)?;
            switch.enter(if mode == Idle { Fencing } else { Switching });
        }
        (Action::Abort(cause), Fencing | Switching | Draining | Holding) => switch.abort(&cause),
        (Action::Mirror(_), Locked) => {
            switch.release_fence();
            switch.claim.iter_mut().for_each(|claim| claim.has_changed_hands = false);
            switch.hand_over(Mirroring);
        }
        (Action::Drain(drain), Mirroring) => {
            let is_changed = switch.source_auth.is_some_and(|source| source.is_changed(&state.auth()));
            if is_changed && !drain.discard_auth_changes {
                return Err(Refusal::wrong_phase("users or roles have changed since the switch"));
            }
            switch.set_timeout(drain.timeout_millis)?;
            switch.enter(Draining);
        }
        (Action::Hold(_), Draining) => switch.enter(Holding),
        (Action::StepBack(revision), Holding) => {
            let current = state.store().revision();
            if revision != current.0 {
                return Err(Refusal::out_of_order("revision", revision, current));
            }
            (import.phase, import.revision, switch.report) = (Phase::Following, current, None);
            switch.compact_deferred(state.store(), current);
            switch.hand_over(Forwarding);
        }
        (Action::Finish(finish), mode @ (Locked | Mirroring | Draining | Holding)) => {
            if mode != Locked {
                switch.set_fence(finish.fence)?;
            }
            switch.compact_deferred(state.store(), state.store().revision());
            switch.enter(Finished);
            switch.explain(&finish.message);
        }
        (Action::Abandon(_), _) if import.phase == Phase::Promoted && !switch.failed_over => {
            switch.release_fence();
            switch.hand_over(Finished);
            switch.explain("an emergency return has made the source the primary");
            switch.abandoned = true;
        }
        (Action::Reclaim(reclaim), Finished) if switch.abandoned => {
            switch.set_fence(reclaim.fence)?;
            switch.compact_deferred(state.store(), state.store().revision());
            switch.enter(Finished);
            (switch.abandoned, switch.overruled_record) = (false, Some(reclaim.record));
        }
        (Action::ConfirmLock(_), Finished) if switch.fence != 0 => switch.source_locked = true,
        (_, mode) => return Err(Refusal::wrong_phase(format!("mode {mode:?} does not allow this step"))),
    }
    Ok(())
}

fn fail_over(
    state: &State,
    import: &mut Import,
    switch: &mut Switch,
    request: pb::Failover,
) -> Result<(), Refusal> {
    import.require_phase(Phase::Following)?;
    promotion::check_revisions(import, request.revision, request.bump_to)?;
    if request.bump_to <= request.revision {
        return Err(Refusal::invalid(format!("bump_to must be above revision {}", request.revision)));
    }
    if switch.source_auth.is_none() && !request.without_auth {
        return Err(Refusal::wrong_phase("the source's users and roles were never imported"));
    }
    if switch.fence == 0 {
        switch.set_fence(request.fence)?;
    }
    promotion::bump(state, request.bump_to);
    (import.phase, import.upload, switch.failed_over) = (Phase::Promoted, None, true);
    switch.hand_over(Mode::Finished);
    Ok(())
}
