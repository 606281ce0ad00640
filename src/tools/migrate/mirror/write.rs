//! Writes the target's revisions to one member of the source, in order.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures::{StreamExt, stream};
use kvorum_client::{Error, ErrorKind};
use kvorum_proto::etcdserverpb as pb;
use kvorum_transfer::feed::Change;
use kvorum_transfer::load::blocking;
use tokio::time::sleep;

use super::rewrite::{Rewrite, chain, rewrite};
use super::{Break, Mirror, at_source, at_target, foreign_write};
use crate::source;

pub(super) const IN_FLIGHT_MAX: usize = 128;
/// A batch that stays in order for this many revisions allows a shorter interval.
const LONG_RUN: usize = 32;
const SEND_INTERVALS: [Duration; 2] = [Duration::from_micros(10), Duration::from_millis(25)];
/// The runtime's timer counts whole milliseconds, so shorter pauses take a thread.
const TIMER_MIN: Duration = Duration::from_millis(2);
/// In revisions a second. A release build has carried 441 on two shared cores.
const CAPACITY_MAX: f64 = 300.0;
/// The TTL of a lease that has ended in the target before its keys are mirrored.
const ENDED_LEASE_TTL: i64 = 60;

/// Returns how many revisions a second can be expected to reach a source that commits one write in this time.
///
/// It counts one revision per commit, because chains do not overlap, and only the first transaction of each is sure to
/// succeed. The others can lose their order, and a deletion can end the chain.
pub(crate) fn estimate_capacity(commit_time: Duration) -> f64 {
    (1.0 / commit_time.as_secs_f64()).min(CAPACITY_MAX)
}

/// etcd runs each request in its own goroutine, so requests that arrive together lose their order. The distance that
/// they need depends on its load.
pub(super) struct Pace {
    interval: Duration,
    pub(super) in_flight: usize,
}

impl Default for Pace {
    fn default() -> Self {
        Pace { interval: Duration::from_micros(500), in_flight: 4 }
    }
}

impl Pace {
    /// Takes the results of a chain of `sent` transactions. Only a failed compare shows that they lost their order. A
    /// refusal, as for a lease that the source lacks so far, says nothing about their distance.
    fn adjust<E>(&mut self, sent: usize, results: &[Result<pb::TxnResponse, E>]) {
        let written = successes(results).count();
        let has_lost_order = results.get(written).is_some_and(Result::is_ok);
        let factor = match written {
            LONG_RUN.. => 0.9,
            _ if has_lost_order => 1.1,
            _ => 0.99,
        };
        self.interval = self.interval.mul_f64(factor).clamp(SEND_INTERVALS[0], SEND_INTERVALS[1]);
        if written < sent || sent == self.in_flight {
            self.in_flight = (2 * written).clamp(4, IN_FLIGHT_MAX);
        }
    }
}

/// Returns the responses before the first transaction that had no effect.
fn successes<E>(results: &[Result<pb::TxnResponse, E>]) -> impl Iterator<Item = &pb::TxnResponse> {
    results.iter().map_while(|result| result.as_ref().ok().filter(|response| response.succeeded))
}

#[expect(clippy::disallowed_methods, reason = "it spaces requests, and waits for nothing")]
async fn pause(interval: Duration) {
    if interval < TIMER_MIN {
        blocking(move || std::thread::sleep(interval)).await
    } else {
        sleep(interval).await
    }
}

impl Mirror<'_> {
    /// Writes at least the first change, and returns the number of written ones.
    pub(super) async fn write_some(&mut self, changes: &[Change]) -> Result<usize, Break> {
        let revision = changes[0].revision - 1;
        let changes = &changes[..changes.len().min(self.pace.in_flight)];
        if self.doubt.count_safe(&changes[..1]) == 0 {
            self.compact(self.doubt.compaction(revision).unwrap_or(0), revision).await?;
        }
        let claimant = self.claimant;
        let _writing = claimant.writing.lock().await;
        // It stays set if this function fails or is cancelled.
        let had_unanswered = claimant.has_unanswered_write.swap(true, Relaxed);
        let mut written = self.write_chain(&changes[..self.doubt.count_safe(changes)]).await?;
        if written == 0 {
            self.write(&changes[0]).await?;
            written = 1;
        }
        claimant.has_unanswered_write.store(had_unanswered, Relaxed);
        changes[..written].iter().for_each(|change| self.doubt.record(change));
        Ok(written)
    }

    async fn write_chain(&mut self, changes: &[Change]) -> Result<usize, Break> {
        let txns = chain(changes.iter());
        let (member, interval, is_overtaken) = (&self.member, self.pace.interval, &AtomicBool::new(false));
        let paced = stream::iter(txns.iter().enumerate()).then(|(position, txn)| async move {
            if position > 0 {
                pause(interval).await;
            }
            txn
        });
        // After one transaction has failed, all later ones would.
        let wanted = paced.take_while(|_| std::future::ready(!is_overtaken.load(Relaxed)));
        let sends = wanted.map(|txn| async move {
            let result = member.txn(txn).await;
            is_overtaken.fetch_or(!result.as_ref().is_ok_and(|response| response.succeeded), Relaxed);
            result
        });
        let results: Vec<_> = sends.buffered(IN_FLIGHT_MAX).collect().await;
        // Only the source's own refusal shows that a request cannot arrive later.
        let is_unanswered = |error: &&Error| error.kind() != ErrorKind::LeaseNotFound && !is_permanent(error);
        if let Some(error) = results.iter().filter_map(|result| result.as_ref().err()).find(is_unanswered) {
            return Err(at_source(error.clone()));
        }
        let mut written = 0;
        for response in successes(&results) {
            let revision = response.header.map_or(0, |header| header.revision);
            if revision != changes[written].revision {
                return Err(foreign_write(revision));
            }
            written += 1;
        }
        self.pace.adjust(txns.len(), &results);
        Ok(written)
    }

    async fn write(&self, change: &Change) -> Result<(), Break> {
        let rewritten = rewrite(&self.member, change).await.map_err(at_source)?;
        let mut result = self.send(&rewritten).await;
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::LeaseNotFound) {
            let ids = change.events.iter().filter_map(|event| event.kv.as_ref()).map(|kv| kv.lease);
            for id in ids.filter(|id| *id != 0).collect::<BTreeSet<_>>() {
                let lease = self.migration.target.call(&pb::LeaseTimeToLiveRequest { id, keys: false }).await;
                let ttl = lease.map_err(at_target)?.granted_ttl;
                self.grant(id, if ttl > 0 { ttl } else { ENDED_LEASE_TTL }).await?;
            }
            result = self.send(&rewritten).await;
        }
        match result {
            Ok(Some(revision)) if revision == change.revision => Ok(()),
            Ok(Some(revision)) => Err(foreign_write(revision)),
            // The next attempt finds out whether an earlier one of ours was first.
            Ok(None) => {
                Err(source::unavailable(format!("it already has revision {}", change.revision)).into())
            }
            Err(error) if is_permanent(&error) => {
                Err(Break::Diverged(format!("the source cannot store revision {}: {error}", change.revision)))
            }
            Err(error) => Err(at_source(error)),
        }
    }

    /// Returns the source's new revision, or `None` if the request had no effect.
    async fn send(&self, rewritten: &Rewrite) -> Result<Option<i64>, Error> {
        let header = match rewritten {
            Rewrite::Txn(txn) => {
                self.member.txn(txn).await.map(|response| response.header.filter(|_| response.succeeded))?
            }
            Rewrite::Revoke(id) => self.member.call(&pb::LeaseRevokeRequest { id: *id }).await?.header,
        };
        Ok(header.map(|header| header.revision))
    }

    pub(super) async fn grant(&self, id: i64, ttl: i64) -> Result<(), Break> {
        self.keeper.record_grant(id);
        match self.member.call(&pb::LeaseGrantRequest { id, ttl }).await {
            Ok(_) => Ok(()),
            Err(error) if error.kind() == ErrorKind::LeaseExists => Ok(()),
            Err(error) if is_permanent(&error) => {
                Err(Break::Diverged(format!("the source refused a lease: {error}")))
            }
            Err(error) => Err(at_source(error)),
        }
    }

    /// Compacts the source, which is at the revision `mirrored`.
    pub(super) async fn compact(&mut self, revision: i64, mirrored: i64) -> Result<(), Break> {
        if revision > self.compacted && revision <= mirrored {
            match self.member.compact(&pb::CompactionRequest { revision, physical: false }).await {
                Err(error) if error.kind() != ErrorKind::Compacted => return Err(at_source(error)),
                _ => self.compacted = revision,
            }
        }
        self.doubt.settle(self.compacted, mirrored);
        Ok(())
    }
}

/// Returns whether the request itself is refused, such as for its size or the quota.
fn is_permanent(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::TooManyOperations | ErrorKind::DuplicateKey | ErrorKind::TooLarge | ErrorKind::NoSpace
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_stays_below_the_measured_rate_and_counts_on_no_pipelining() {
        let estimates =
            [0, 1, 5, 50].map(|millis| estimate_capacity(Duration::from_millis(millis)).round() as u64);
        assert_eq!(estimates, [300, 300, 200, 20]);
    }

    #[test]
    fn only_a_lost_order_slows_the_pace() {
        let response = |succeeded| Ok(pb::TxnResponse { succeeded, ..Default::default() });
        for (second, micros) in [(response(false), 550), (Err(ErrorKind::LeaseNotFound), 495)] {
            let mut pace = Pace::default();
            pace.adjust(4, &[response(true), second, response(false)]);
            assert_eq!(pace.interval, Duration::from_micros(micros));
        }
    }
}
