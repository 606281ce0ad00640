//! The follower after a switch: it keeps the former source equal to the target, and returns the clients to it.
//!
//! It writes each revision as one request, and checks the revision that the source assigns. It keeps no state. If it does not
//! know how the source reached its revision, it compares the two clusters there. A difference ends the way back.

mod doubt;
mod handover;
mod rewrite;
mod write;

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kvorum_client::{Client, Error};
use kvorum_core::transfer::migration::MigrationStatus;
use kvorum_core::transfer::switch::SwitchMode as Mode;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_proto::kvorumpb::switch_request::Action;
use kvorum_proto::kvorumpb::{Empty, StandbyStatus};
use kvorum_transfer::feed::{Change, Feed, FeedError, Position, Update};
use kvorum_transfer::load::{self, Import, LoadError, has_guards};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::doubt::Doubt;
use self::handover::Prepared;
pub(crate) use self::write::estimate_capacity;
use self::write::{IN_FLIGHT_MAX, Pace};
use crate::claim::Claimant;
use crate::history::{self, Comparison};
use crate::outage::LeaseKeeper;
use crate::source::{self, failure};
use crate::state::SwitchState;
use crate::way_back::end_way_back;
use crate::{Migration, describe, emergency, fence, leases, position};

/// How soon the follower notices a command.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Writes are held once the source lacks at most this many revisions, and comes no closer.
const HOLD_LAG_MAX: i64 = 32;

enum Break {
    /// The source can no longer be kept equal. The text is public, so it names no key.
    Diverged(String),
    Failed(TransferError),
}

impl From<TransferError> for Break {
    fn from(error: TransferError) -> Self {
        Break::Failed(error)
    }
}

impl From<LoadError> for Break {
    fn from(error: LoadError) -> Self {
        Break::Failed(error.into())
    }
}

fn at_target(error: Error) -> Break {
    LoadError::from(error).into()
}

fn at_source(error: Error) -> Break {
    failure(error).into()
}

impl Migration {
    /// Returns once the target is no longer promoted, or there is no way back.
    pub(crate) async fn keep_way_back(
        &self,
        claimant: &Claimant,
        keeper: &LeaseKeeper,
        report: &watch::Sender<MigrationStatus>,
    ) -> Result<(), TransferError> {
        let standby = load::status(&self.target).await?;
        let mut mirror = Mirror {
            migration: self,
            member: self.source.clone(),
            import: Import::resume(&self.target, &standby).of_follower(claimant.id, &standby),
            claimant,
            keeper,
            report,
            equal_at: None,
            pace: Pace::default(),
            doubt: Doubt::default(),
            compacted: 0,
            ended_leases: None,
        };
        let mut divergence = None;
        loop {
            match mirror.step(divergence.as_deref()).await {
                Ok(true) => {}
                Ok(false) => return Ok(()),
                Err(Break::Diverged(cause)) => divergence = Some(cause),
                Err(Break::Failed(error)) if error.reason.is_transient() => {
                    report.send_modify(|status| {
                        status.error = Some(error.message);
                        status.switch.iter_mut().for_each(|switch| switch.mirror_lag_revisions = None);
                    });
                    sleep(POLL_INTERVAL).await;
                }
                Err(Break::Failed(error)) => return Err(error),
            }
        }
    }
}

struct Mirror<'a> {
    migration: &'a Migration,
    /// One healthy member of the source, because only a single member keeps the order of requests.
    member: Client,
    import: Import,
    claimant: &'a Claimant,
    keeper: &'a LeaseKeeper,
    report: &'a watch::Sender<MigrationStatus>,
    /// The last revision at which the source is known to equal the target. `None` until the first write is possible.
    equal_at: Option<i64>,
    pace: Pace,
    doubt: Doubt,
    compacted: i64,
    /// The source's leases that the target had ended by this revision.
    ended_leases: Option<(i64, Vec<i64>)>,
}

impl Mirror<'_> {
    /// Does what the mode asks for. Returns whether there is more to do.
    async fn step(&mut self, divergence: Option<&str>) -> Result<bool, Break> {
        let standby = self.import.state().await?;
        self.report.send_modify(|status| {
            let (snapshots, error) = (status.snapshots, status.error.take());
            *status = MigrationStatus { snapshots, error, ..describe(&standby) };
        });
        if !standby.is_mirroring() {
            // A return ends every doubt.
            self.claimant.has_unanswered_write.store(false, Relaxed);
        }
        let has_way_back = standby.mode().has_way_back();
        if !has_way_back && (!standby.needs_lock() || standby.has_failed_over()) {
            return Ok(false);
        }
        if has_way_back && !self.claimant.holds(&standby) {
            sleep(POLL_INTERVAL).await;
            return Ok(true);
        }
        let (member, _) = source::current_leader(&self.migration.source).await?;
        self.member = member.with_message_limits(usize::MAX, usize::MAX);
        if emergency::give_way(&self.member, &self.import, &standby).await? {
            return Ok(true);
        }
        match divergence {
            _ if !has_way_back => {
                fence::lock_former_primary(&self.member, &self.import, &standby).await?;
            }
            Some(cause) => drop(end_way_back(&self.import, standby, cause).await?),
            None if standby.mode() == Mode::Locked => self.guard_fence(&standby).await?,
            None => {
                if self.equal_at.is_none() {
                    // An outage may begin as soon as the source is unlocked, before the keeper has polled.
                    let leases = source::leases(&self.member).await.ok();
                    self.keeper.confirm(self.import.state().await?, leases);
                }
                self.mirror(standby).await?;
            }
        }
        Ok(true)
    }

    /// Raises the fence again if another client has disarmed it.
    async fn guard_fence(&self, standby: &StandbyStatus) -> Result<(), Break> {
        self.source_revision(standby).await?;
        if standby.has_compacted_the_way_back() {
            return Err(too_far_behind(standby.revision));
        }
        let is_listed = fence::list(&self.member).await?.contains(&standby.fence());
        let is_locked = is_listed && fence::refuses_writes(&self.member).await?;
        let revision = self.source_revision(standby).await?;
        // Another follower may have taken over and unlocked the source.
        if self.import.state().await?.epoch() != standby.epoch() {
            return Ok(());
        }
        if !is_locked && !fence::raise_again(&self.member, &self.import, standby).await? {
            return Ok(());
        }
        if revision != standby.revision {
            return Err(foreign_write(revision));
        }
        self.report.send_modify(|status| status.error = None);
        sleep(CHECK_INTERVAL).await;
        Ok(())
    }

    async fn source_revision(&self, standby: &StandbyStatus) -> Result<i64, Break> {
        let head = source::head(&self.member).await?;
        match position(standby).map_or(Ok(()), |position| position.check_precedes(head)) {
            Ok(()) => Ok(head.revision),
            Err(error @ FeedError::Rewound { .. }) => {
                Err(Break::Diverged(format!("the source has lost data: {error}")))
            }
            // The endpoints may be wrong, which must not end the way back.
            Err(error) => Err(crate::source_changed(error).into()),
        }
    }

    /// Unlocks the source, and returns the revision at which it equals the target, unless it has become the primary.
    async fn resume(&mut self, standby: &StandbyStatus) -> Result<Option<i64>, Break> {
        self.source_revision(standby).await?;
        if let Some(id) = fence::disarm_released(&self.member, standby).await?.first() {
            return Err(source::unavailable(fence::describe_alarm(*id)).into());
        }
        let revision = self.source_revision(standby).await?;
        let now = self.import.state().await?;
        if now.epoch() != standby.epoch() {
            return Ok(None);
        }
        if revision > now.current_revision() {
            if !self.claimant.has_seen_outage.load(Relaxed) {
                return Err(foreign_write(revision));
            }
            return self.yield_to_source(&now, revision).await.map(|()| None);
        }
        if revision != self.equal_at.unwrap_or(standby.revision) {
            self.compare(revision).await?;
        }
        if self.claimant.expects_late_writes(&now) {
            self.doubt.raise(revision + IN_FLIGHT_MAX as i64);
        }
        self.equal_at = Some(revision);
        Ok(Some(revision))
    }

    /// Writes the target's revisions to the source, until the way back or this follower's claim has ended.
    async fn mirror(&mut self, mut standby: StandbyStatus) -> Result<(), Break> {
        let Some(mut revision) = self.resume(&standby).await? else { return Ok(()) };
        let cluster_id = standby.header.map_or(0, |header| header.cluster_id);
        let mut feed = Feed::after(&self.migration.target, Position { cluster_id, revision });
        let (mut queue, mut next_check) = (VecDeque::new(), Instant::now());
        // The epoch of a return for which the source was compared, and its leases.
        let mut verified: Option<(u64, Prepared)> = None;
        let (promoted_at, mut last_lag) = (standby.revision, i64::MAX);
        loop {
            let lag = standby.current_revision() - revision;
            if queue.is_empty() && (lag > 0 || standby.mode() == Mode::Mirroring) {
                queue.extend(next_changes(&mut feed).await?);
            }
            // Each batch follows a confirmation of the claim.
            standby = self.import.state().await?;
            if !standby.is_mirroring() || standby.revision != promoted_at || !self.claimant.holds(&standby) {
                return Ok(());
            }
            self.publish(&standby, revision);
            let (lag, epoch) = (standby.current_revision() - revision, standby.epoch());
            let is_closing_in = lag < std::mem::replace(&mut last_lag, lag);
            match standby.mode() {
                Mode::Draining if verified.as_ref().is_none_or(|(at, _)| *at != epoch) => {
                    verified = Some((epoch, self.prepare_return(&standby, revision).await?));
                    last_lag = i64::MAX;
                    continue;
                }
                Mode::Draining if lag <= HOLD_LAG_MAX && !is_closing_in => {
                    standby = self.import.change_mode(epoch, Action::Hold(Empty {})).await?;
                    continue;
                }
                Mode::Holding if lag == 0 => {
                    let prepared = verified.take().filter(|(at, _)| at + 1 == epoch).unwrap_or_default().1;
                    standby = self.step_back(&standby, revision, prepared).await?;
                    continue;
                }
                _ => {}
            }
            if !queue.is_empty() {
                let written = self.write_some(queue.make_contiguous()).await?;
                queue.drain(..written);
                revision += written as i64;
                self.equal_at = Some(revision);
            }
            if self.doubt.is_settled() {
                self.claimant.rule_out_late_writes();
            }
            if Instant::now() >= next_check && standby.mode() == Mode::Mirroring {
                self.check(&standby, revision).await?;
                next_check = Instant::now() + CHECK_INTERVAL;
            }
        }
    }

    /// Does the part of a return whose cost depends on the size of the data, while clients still write.
    async fn prepare_return(&mut self, standby: &StandbyStatus, revision: i64) -> Result<Prepared, Break> {
        self.compare(revision).await?;
        self.end_doubt(standby, revision).await?;
        let mut prepared = Prepared::default();
        // Older members do not repeat renewals at the source.
        if has_guards(standby)
            && let Some(problem) = self.renew_leases(standby, &mut prepared).await?
        {
            self.import.change_mode(standby.epoch(), Action::Abort(problem)).await?;
        }
        Ok(prepared)
    }

    fn publish(&self, standby: &StandbyStatus, revision: i64) {
        let mut status = MigrationStatus { source_revision: Some(revision), ..describe(standby) };
        if let Some(switch) = &mut status.switch {
            switch.mirror_lag_revisions = Some((standby.current_revision() - revision).max(0));
        }
        self.report.send_modify(|old| *old = MigrationStatus { snapshots: old.snapshots, ..status });
    }

    /// Looks for foreign changes, and passes on compactions and the ends of leases.
    async fn check(&mut self, standby: &StandbyStatus, revision: i64) -> Result<(), Break> {
        let had_seen_outage = self.claimant.has_seen_outage.load(Relaxed);
        self.check_unchanged(standby, revision).await?;
        self.claimant.has_seen_outage.fetch_and(!had_seen_outage, Relaxed);
        if let Some(alarm) = fence::any_alarm(&self.member).await? {
            return Err(source::unavailable(alarm).into());
        }
        self.compact(standby.compact_revision, revision).await?;
        if self.ended_leases.is_none() {
            let listed = source::leases(&self.member).await?;
            let alive = leases::list(&self.migration.target).await.map_err(at_target)?;
            // If the mode has changed meanwhile, the source may have listed the leases of its own clients.
            let now = Some(self.import.state().await?).filter(|now| now.epoch() == standby.epoch());
            self.ended_leases =
                now.map(|now| (now.current_revision(), listed.difference(&alive).copied().collect()));
        }
        // No later revision uses these leases, so even a late revocation deletes no key.
        match self.ended_leases.take_if(|(ended_by, _)| *ended_by <= revision) {
            Some((_, ids)) => self.revoke_empty(ids).await,
            None => Ok(()),
        }
    }

    /// The next step finds the cause of a failure.
    async fn check_unchanged(&self, standby: &StandbyStatus, revision: i64) -> Result<(), Break> {
        let (found, record) =
            tokio::join!(self.source_revision(standby), emergency::find_record(&self.member, standby));
        match (found?, record?) {
            (_, Some(_)) => Err(source::unavailable("it has the record of an emergency return").into()),
            (found, None) if found == revision => Ok(()),
            (found, None) => {
                Err(source::unavailable(format!("it has revision {found} instead of {revision}")).into())
            }
        }
    }

    /// Checks that both clusters are equal at a revision of the source.
    async fn compare(&self, revision: i64) -> Result<(), Break> {
        match history::compare(&self.member, &self.migration.target, None, revision).await? {
            Comparison::Equal => Ok(()),
            Comparison::Different => Err(foreign_write(revision)),
            // A late request of another follower may have moved the source on, which allows a compaction.
            _ if source::head(&self.member).await?.revision != revision => {
                Err(source::unavailable(format!("it has left revision {revision}")).into())
            }
            Comparison::SourceCompacted | Comparison::TargetCompacted => Err(too_far_behind(revision)),
        }
    }
}

/// Waits briefly for the target's next revisions.
async fn next_changes(feed: &mut Feed) -> Result<Vec<Change>, Break> {
    match timeout(POLL_INTERVAL, feed.next()).await {
        Ok(Ok(Update::Changes { changes, .. })) => Ok(changes),
        Ok(Err(FeedError::Denied(cause))) => Err(FailureReason::ClusterAccessDenied.error(cause).into()),
        Ok(Err(FeedError::Compacted { needed, .. })) => Err(too_far_behind(needed - 1)),
        Ok(Err(error)) => Err(Break::Diverged(format!("cannot read the target's changes: {error}"))),
        Ok(Ok(_)) | Err(_) => Ok(Vec::new()),
    }
}

fn foreign_write(revision: i64) -> Break {
    Break::Diverged(format!(
        "another client has written to the source, a lease expired there, or the target's data was rolled back, by \
         revision {revision}"
    ))
}

fn too_far_behind(revision: i64) -> Break {
    Break::Diverged(format!(
        "the source is at revision {revision}, and the target has compacted the changes after it"
    ))
}
