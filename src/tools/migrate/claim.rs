//! Lets exactly one follower act during a switch. `kvorum_state::standby` keeps the claim.
//!
//! A follower renews or takes the claim only while it reaches the source, so one that is cut off gives way.
//!
//! A follower that stops in order releases the claim, if no write to the source can still arrive. Its successor then
//! takes over at once, and has nothing to guard against; see `mirror::doubt`.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use jiff::Timestamp;
use kvorum_core::transfer::TransferError;
use kvorum_core::transfer::migration::MigrationStatus;
use kvorum_core::transfer::switch::SwitchMode as Mode;
use kvorum_proto::kvorumpb::switch_request::Action;
use kvorum_proto::kvorumpb::{Claim, StandbyStatus, StatusRequest, SwitchRequest};
use kvorum_transfer::feed::Position;
use kvorum_transfer::load::{LoadError, has_guards};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::state::SwitchState;
use crate::{Migration, describe, position, source, source_changed};

const BEAT_INTERVAL: Duration = Duration::from_secs(1);
/// A claim is taken over if its beat stands still for this long.
const TAKEOVER_AFTER: Duration = Duration::from_secs(4);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The time of a claim that its follower has released.
const RELEASED: i64 = -1;

#[derive(Default)]
pub(crate) struct Claimant {
    pub(crate) id: u64,
    is_active: watch::Sender<bool>,
    /// The target has not responded at some time since this was last cleared.
    pub(crate) has_seen_outage: AtomicBool,
    /// Locked while writes to the source are in flight.
    pub(crate) writing: tokio::sync::Mutex<()>,
    /// Locked while a claim is in flight, which would undo a release that it followed.
    claiming: tokio::sync::Mutex<()>,
    pub(crate) has_unanswered_write: AtomicBool,
    /// No write of an earlier follower can still take effect.
    is_sole_writer: AtomicBool,
}

#[derive(Debug, PartialEq, Eq)]
enum Move {
    /// There is no switch, so any number of followers can replay the same revisions.
    Act,
    Claim {
        beat: u64,
    },
    Wait,
}

/// The beat of another follower, and since when it has stood still.
type Seen = Option<(u64, Instant)>;

fn decide(id: u64, standby: &StandbyStatus, seen: &mut Seen, now: Instant) -> Move {
    if !has_guards(standby) || standby.switch.is_none() || standby.mode() == Mode::Finished {
        return Move::Act;
    }
    let claim = standby.claim().unwrap_or_default();
    seen.take_if(|(beat, _)| *beat != claim.beat);
    let (_, since) = *seen.get_or_insert((claim.beat, now));
    match [0, id].contains(&claim.follower) || claim.time == RELEASED || now - since >= TAKEOVER_AFTER {
        true => Move::Claim { beat: claim.beat },
        false => Move::Wait,
    }
}

impl Claimant {
    pub(crate) fn new() -> Claimant {
        Claimant { id: rand::random_range(1..=u64::MAX), ..Claimant::default() }
    }

    /// Returns whether this follower may write to the source, as of `standby`.
    pub(crate) fn holds(&self, standby: &StandbyStatus) -> bool {
        !has_guards(standby) || standby.claim().is_some_and(|claim| claim.follower == self.id)
    }

    /// Returns whether a write of this or an earlier follower may still reach the source.
    pub(crate) fn expects_late_writes(&self, standby: &StandbyStatus) -> bool {
        self.has_unanswered_write.load(Relaxed)
            || standby
                .claim()
                .is_none_or(|claim| claim.has_changed_hands && !self.is_sole_writer.load(Relaxed))
    }

    pub(crate) fn rule_out_late_writes(&self) {
        self.has_unanswered_write.store(false, Relaxed);
        self.is_sole_writer.store(true, Relaxed);
    }

    /// The follower must have stopped for good. If this fails, its successor takes over as after a crash.
    pub(crate) async fn release(&self, migration: &Migration) {
        let Ok(standby) = migration.target.call(&StatusRequest {}).await else { return };
        let is_in_doubt = standby.is_mirroring() && self.expects_late_writes(&standby);
        if has_guards(&standby) && self.holds(&standby) && !is_in_doubt {
            let action = Some(Action::Claim(Claim { follower: self.id, beat: 0, time: RELEASED }));
            let request = SwitchRequest { session: standby.session, epoch: 0, action, follower: self.id };
            let _ = migration.target.call(&request).await;
        }
    }

    /// Waits for the requests in flight, and lets no other start until the result is dropped.
    pub(crate) async fn quiesce(&self) -> impl Sized {
        (self.writing.lock().await, self.claiming.lock().await)
    }

    pub(crate) async fn until_active(&self, is_active: bool) {
        // It cannot fail, because `self` holds the sender.
        let _ = self.is_active.subscribe().wait_for(|now| *now == is_active).await;
    }

    /// Ends only if the settings are wrong. With `accepts_any_source`, the source may be another than the copied one.
    pub(crate) async fn run(
        &self,
        migration: &Migration,
        accepts_any_source: bool,
        report: &watch::Sender<MigrationStatus>,
    ) -> Result<Infallible, TransferError> {
        let (target, mut seen) =
            (migration.target.clone().patient(false).with_call_timeout(CALL_TIMEOUT), None);
        loop {
            if let Ok(standby) = target.call(&StatusRequest {}).await {
                let result = match decide(self.id, &standby, &mut seen, Instant::now()) {
                    Move::Act => Ok(true),
                    Move::Wait => Ok(false),
                    Move::Claim { beat } => self.claim(migration, accepts_any_source, &standby, beat).await,
                };
                let error = match result {
                    Ok(is_active) => {
                        self.is_active.send_replace(is_active);
                        None
                    }
                    Err(error) if error.reason.is_transient() => Some(error.message),
                    Err(error) => return Err(error),
                };
                let is_spare = !*self.is_active.borrow();
                report.send_modify(|status| match is_spare {
                    true => {
                        *status = MigrationStatus {
                            snapshots: status.snapshots,
                            is_spare,
                            error,
                            ..describe(&standby)
                        }
                    }
                    false => status.is_spare = false,
                });
            } else {
                self.has_seen_outage.store(true, Relaxed);
                report.send_modify(|status| status.error = Some("the target does not respond".to_owned()));
            }
            sleep(BEAT_INTERVAL).await;
        }
    }

    async fn claim(
        &self,
        migration: &Migration,
        accepts_any_source: bool,
        standby: &StandbyStatus,
        beat: u64,
    ) -> Result<bool, TransferError> {
        let (_, head) =
            source::current_member(&migration.source.clone().with_call_timeout(CALL_TIMEOUT)).await?;
        if let Some(copied) = position(standby).filter(|_| !accepts_any_source) {
            Position { revision: 0, ..copied }.check_precedes(head).map_err(source_changed)?;
        }
        // A takeover succeeds only at this beat, even if its response is lost.
        if !self.holds(standby) {
            self.is_sole_writer.store(standby.claim().is_some_and(|claim| claim.time == RELEASED), Relaxed);
        }
        let _claiming = self.claiming.lock().await;
        let claim = Claim { follower: self.id, beat, time: Timestamp::now().as_second() };
        let request = SwitchRequest {
            session: standby.session,
            action: Some(Action::Claim(claim)),
            ..Default::default()
        };
        let target = migration.target.clone().patient(false).with_call_timeout(CALL_TIMEOUT);
        match target.call(&request).await.map_err(LoadError::from) {
            Ok(_) => Ok(true),
            Err(LoadError::OutOfOrder(_)) => Ok(false),
            // A new snapshot has begun another session.
            Err(LoadError::Fenced) => Ok(self.holds(standby)),
            Err(error @ (LoadError::Denied(_) | LoadError::Sealed)) if standby.claim().is_some() => {
                Err(error.into())
            }
            Err(error) => Err(LoadError::Unavailable(error.to_string()).into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_proto::kvorumpb::{ClaimStatus, SwitchStatus};

    use super::*;

    #[test]
    fn a_spare_takes_over_only_after_the_beat_has_stood_still() {
        let (start, mut seen) = (Instant::now(), None);
        let mut at = |seconds, follower, beat| {
            let claim = Some(ClaimStatus { follower, beat, ..Default::default() });
            let switch = Some(SwitchStatus { claim, ..Default::default() });
            let standby = StandbyStatus { switch, feature_level: Some(3), ..Default::default() };
            decide(1, &standby, &mut seen, start + Duration::from_secs(seconds))
        };
        assert_eq!([at(0, 2, 7), at(3, 2, 8), at(6, 2, 8)], [Move::Wait, Move::Wait, Move::Wait]);
        assert_eq!([at(7, 2, 8), at(8, 1, 9)], [Move::Claim { beat: 8 }, Move::Claim { beat: 9 }]);
    }
}
