//! The proposals of this member that wait for their answer.
//!
//! A proposal lives here from [`Proposals::add`] until the state machine of this very member applied
//! it (whoever led), or until it is given up. In between it is, in turn:
//!
//! - *queued*: nobody has it but us;
//! - *sent* in a term: the leader of that term, and no other, may have it in its log;
//! - *parked*: a leader said that it did not take it; it is queued again when the leader changes
//!   or at the next tick.
//!
//! A proposal is sent once a term. It is sent anew only when it is certain that the first sending
//! came to nothing: the leader refused it, or this member applied the first entry of a later term
//! without having met it. So no write is applied twice. A queued proposal whose caller has gone is dropped, so that it
//! cannot overwrite what the client has since written through another member.
//!
//! Every member tells proposals that come twice by their numbers, and knows the last [`PROPOSAL_WINDOW`] of them. So no more than
//! that wait here at a time, they are sent in the order of their numbers, and one that has fallen so far behind what was
//! sent already is given up: it would be taken for applied.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvorum_core::types::{LogIndex, Term};
use kvorum_state::apply::{Outcome, PROPOSAL_WINDOW};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;

use crate::error::Error;
use crate::pending::waker::Courier;
use crate::types::Proposal;

/// The answer to a proposal that was applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposed {
    pub outcome: Outcome,
    pub term: Term,
    pub index: LogIndex,
}

pub(crate) type Answer = Result<Proposed, Error>;

/// How long proposals may wait.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pub patience: Duration,
    pub grace: Duration,
    /// The term, if it has a leader now.
    pub leading: Option<u64>,
}

/// One proposal on its way to a leader.
pub(crate) struct Outgoing {
    pub sequence: u64,
    pub proposal: Proposal,
}

pub(crate) struct Proposals {
    next_sequence: AtomicU64,
    table: Mutex<Table>,
    queued: Notify,
    courier: Courier,
}

struct Table {
    waiting: BTreeMap<u64, Waiting>,
    queue: Vec<u64>,
    parked: Vec<u64>,
    /// The highest number that a leader may have.
    sent_through: u64,
    stopped: bool,
}

struct Waiting {
    proposal: Proposal,
    answer: oneshot::Sender<Answer>,
    since: Instant,
    /// The term in which it was sent; none while queued or parked.
    sent: Option<u64>,
    /// When the link it was sent on broke.
    link_lost: Option<Instant>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Proposals {
    /// Sequences start at random, so that entries of this member's earlier lives, replayed at a
    /// restart, are never taken for today's proposals; in the lower half, so that they never wrap.
    pub(crate) fn new(courier: Courier, random: u64) -> Self {
        let first = random >> 1;
        let table = Table {
            waiting: BTreeMap::new(),
            queue: Vec::new(),
            parked: Vec::new(),
            sent_through: first,
            stopped: false,
        };
        Self {
            next_sequence: AtomicU64::new(first),
            table: Mutex::new(table),
            queued: Notify::new(),
            courier,
        }
    }

    pub(crate) fn next_sequence(&self) -> u64 {
        self.next_sequence.fetch_add(1, Ordering::Relaxed)
    }

    /// Takes a proposal in, or answers at once that there are too many.
    pub(crate) fn add(
        &self,
        sequence: u64,
        proposal: Proposal,
        permit: Option<OwnedSemaphorePermit>,
    ) -> oneshot::Receiver<Answer> {
        let (answer, answered) = oneshot::channel();
        let mut table = self.table.lock();
        let refusal = match table.waiting.len() as u64 {
            _ if table.stopped => Some(Error::Stopped),
            PROPOSAL_WINDOW.. => Some(Error::TooManyRequests),
            _ => None,
        };
        if let Some(refusal) = refusal {
            drop(table);
            let _ = answer.send(Err(refusal));
            return answered;
        }
        let waiting =
            Waiting { proposal, answer, since: Instant::now(), sent: None, link_lost: None, _permit: permit };
        table.waiting.insert(sequence, waiting);
        table.queue.push(sequence);
        // One wake-up a batch: whoever finds the queue empty rings.
        if table.queue.len() == 1 {
            drop(table);
            self.queued.notify_one();
        }
        answered
    }

    /// Whether somebody still waits for the answer to this one.
    pub(crate) fn is_awaited(&self, sequence: u64) -> bool {
        self.table.lock().waiting.get(&sequence).is_some_and(|waiting| !waiting.answer.is_closed())
    }

    /// Resolves when something may be queued.
    pub(crate) async fn queued(&self) {
        self.queued.notified().await;
    }

    /// Returns the queued proposals that are still awaited, in order, and marks them as sent in `term`.
    pub(crate) fn take(&self, term: u64) -> Vec<Outgoing> {
        let mut table = self.table.lock();
        let Table { waiting: all, queue, sent_through, .. } = &mut *table;
        let mut queue = mem::take(queue);
        queue.sort_unstable();
        let mut outgoing = Vec::with_capacity(queue.len());
        for sequence in queue {
            let Entry::Occupied(mut entry) = all.entry(sequence) else { continue };
            if entry.get().answer.is_closed() {
                entry.remove();
                continue;
            }
            if *sent_through >= sequence + PROPOSAL_WINDOW {
                // In no log; who asked may have gone.
                let _ = entry.remove().answer.send(Err(Error::LeaderChanged));
                continue;
            }
            *sent_through = sequence.max(*sent_through);
            let waiting = entry.get_mut();
            waiting.sent = Some(term);
            waiting.link_lost = None;
            outgoing.push(Outgoing { sequence, proposal: waiting.proposal.clone() });
        }
        outgoing
    }

    /// The leader of `term` did not take these and never will.
    pub(crate) fn refused(&self, term: u64, sequences: impl IntoIterator<Item = u64>) {
        let mut table = self.table.lock();
        for sequence in sequences {
            let Some(waiting) = table.waiting.get_mut(&sequence) else { continue };
            if waiting.sent == Some(term) {
                waiting.sent = None;
                table.parked.push(sequence);
            }
        }
    }

    /// Queues again what leaders refused, and rings for what had no leader to go to.
    pub(crate) fn unpark(&self) {
        let mut table = self.table.lock();
        let parked = mem::take(&mut table.parked);
        table.queue.extend(parked);
        if !table.queue.is_empty() {
            self.queued.notify_one();
        }
    }

    /// These were applied.
    pub(crate) fn answer(&self, answers: impl IntoIterator<Item = (u64, Answer)>) {
        let mut table = self.table.lock();
        let found: Vec<_> = answers
            .into_iter()
            .filter_map(|(sequence, answer)| Some((table.waiting.remove(&sequence)?, answer)))
            .collect();
        // Waking the askers takes longer than finding them, and new ones want the table.
        drop(table);
        if found.is_empty() {
            return;
        }
        self.courier.carry(found.len(), || {
            for (waiting, answer) in found {
                // Who asked may have gone.
                let _ = waiting.answer.send(answer);
            }
        });
    }

    /// The first entry of `term` was applied: what was sent in an earlier term and has not been met
    /// by now never will be, so it is queued anew. So is what the leader refused before anybody had answered it.
    pub(crate) fn term_began(&self, term: u64) {
        let mut table = self.table.lock();
        let Table { waiting, queue, parked, .. } = &mut *table;
        queue.append(parked);
        for (sequence, waiting) in waiting {
            if waiting.sent.is_some_and(|sent| sent < term) {
                waiting.sent = None;
                queue.push(*sequence);
            }
        }
        self.queued.notify_one();
    }

    /// Entries were skipped (a snapshot came instead): what was sent may or may not be among them.
    pub(crate) fn lose_track(&self) {
        let mut table = self.table.lock();
        let sent = table.waiting.extract_if(.., |_, waiting| waiting.sent.is_some());
        sent.for_each(|(_, waiting)| drop(waiting.answer.send(Err(Error::LeaderChanged))));
    }

    /// The link to the leader of `term` broke; what went over it may have been lost.
    pub(crate) fn link_lost(&self, term: u64, now: Instant) {
        let mut table = self.table.lock();
        for waiting in table.waiting.values_mut().filter(|waiting| waiting.sent == Some(term)) {
            waiting.link_lost.get_or_insert(now);
        }
    }

    /// Gives up what waited longer than `patience`, and what was lost with its link: the link broke
    /// longer than `grace` ago, and the term it was sent in still goes on (`leading`), so that no new
    /// term will tell. `why` refines the first kind's error from the time of the proposal.
    pub(crate) fn give_up_late(&self, now: Instant, limits: Limits, why: impl Fn(Instant) -> Error) {
        let is_lost = |waiting: &Waiting| {
            let long_ago = waiting.link_lost.is_some_and(|lost| now - lost >= limits.grace);
            long_ago && waiting.sent.is_some() && waiting.sent == limits.leading
        };
        let mut table = self.table.lock();
        let late = table
            .waiting
            .extract_if(.., |_, waiting| now - waiting.since >= limits.patience || is_lost(waiting));
        for (_, waiting) in late {
            let error = if is_lost(&waiting) { Error::TimeoutConnectionLost } else { why(waiting.since) };
            // Who asked may have gone.
            let _ = waiting.answer.send(Err(error));
        }
    }

    pub(crate) fn stop(&self) {
        let mut table = self.table.lock();
        table.stopped = true;
        for (_, waiting) in std::mem::take(&mut table.waiting) {
            let _ = waiting.answer.send(Err(Error::Stopped));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;
    use kvorum_core::types::MemberId;
    use kvorum_state::apply::{Applier, Command, Envelope, ProposalId};

    fn proposals_with_one() -> (Proposals, u64, oneshot::Receiver<Answer>) {
        let proposals = Proposals::new(Courier::default(), rand::random());
        let sequence = proposals.next_sequence();
        let answered = proposals.add(sequence, codec::proposal(b"write"), None);
        (proposals, sequence, answered)
    }

    fn add(proposals: &Proposals) -> oneshot::Receiver<Answer> {
        proposals.add(proposals.next_sequence(), codec::proposal(b"write"), None)
    }

    fn taken(proposals: &Proposals, term: u64) -> usize {
        proposals.take(term).len()
    }

    #[test]
    fn a_proposal_is_sent_once_a_term_and_anew_only_when_the_next_term_began_without_it() {
        let (proposals, _, _answered) = proposals_with_one();
        assert_eq!(taken(&proposals, 4), 1);
        assert_eq!(taken(&proposals, 4), 0);
        proposals.term_began(4);
        assert_eq!(taken(&proposals, 4), 0, "its own term's first entry says nothing");
        proposals.term_began(5);
        assert_eq!(taken(&proposals, 5), 1);
    }

    #[test]
    fn one_is_awaited_until_it_is_answered_or_whoever_asked_has_gone() {
        let (proposals, sequence, answered) = proposals_with_one();
        assert!(proposals.is_awaited(sequence) && !proposals.is_awaited(sequence.wrapping_add(1)));
        drop(answered);
        assert!(!proposals.is_awaited(sequence));
        let (proposals, sequence, _answered) = proposals_with_one();
        proposals.answer([(sequence, Err(Error::Timeout))]);
        assert!(!proposals.is_awaited(sequence));
    }

    #[test]
    fn a_cancelled_proposal_is_neither_sent_nor_sent_again() {
        let (proposals, _, sent) = proposals_with_one();
        drop(add(&proposals));
        assert_eq!(taken(&proposals, 4), 1);
        drop(sent);
        proposals.term_began(5);
        assert_eq!(taken(&proposals, 5), 0);
        assert!(proposals.table.lock().waiting.is_empty());
    }

    #[test]
    fn a_refused_one_waits_parked_and_is_sent_again() {
        let (proposals, sequence, _answered) = proposals_with_one();
        assert_eq!(taken(&proposals, 4), 1);
        proposals.refused(3, [sequence]);
        proposals.unpark();
        assert_eq!(taken(&proposals, 4), 0, "a refusal of another term is not about this sending");
        proposals.refused(4, [sequence]);
        assert_eq!(taken(&proposals, 4), 0);
        proposals.unpark();
        assert_eq!(taken(&proposals, 4), 1);
    }

    #[test]
    fn what_a_snapshot_may_have_swallowed_is_answered_as_unknown() {
        let (proposals, _, mut answered) = proposals_with_one();
        proposals.lose_track();
        assert!(answered.try_recv().is_err(), "nobody has it yet");
        proposals.take(1);
        proposals.lose_track();
        assert_eq!(answered.try_recv().unwrap(), Err(Error::LeaderChanged));
    }

    #[test]
    fn what_no_leader_took_is_sent_again_in_order() {
        let proposals = Proposals::new(Courier::default(), rand::random());
        let answers: Vec<_> = (0..100).map(|_| add(&proposals)).collect();
        let sent = |term| proposals.take(term).iter().map(|outgoing| outgoing.sequence).collect::<Vec<_>>();
        let first = sent(1);
        assert!(first.is_sorted());
        proposals.refused(1, first[..50].iter().rev().copied());
        let newer = add(&proposals);
        proposals.term_began(2);
        proposals.unpark();
        let again = sent(2);
        assert_eq!(again[..100], first);
        assert_eq!(again.len(), 101, "and what came meanwhile is behind them");
        drop((answers, newer));
    }

    #[test]
    fn no_more_wait_than_members_can_tell_apart() {
        let proposals = Proposals::new(Courier::default(), rand::random());
        let mut answers: Vec<_> = (0..PROPOSAL_WINDOW).map(|_| add(&proposals)).collect();
        assert_eq!(add(&proposals).try_recv().unwrap(), Err(Error::TooManyRequests));
        assert_eq!(taken(&proposals, 1) as u64, PROPOSAL_WINDOW);
        assert_eq!(add(&proposals).try_recv().unwrap(), Err(Error::TooManyRequests), "sent ones wait, too");
        proposals.lose_track();
        assert!(add(&proposals).try_recv().is_err(), "there is room again");
        assert!(answers.iter_mut().all(|answer| answer.try_recv().unwrap() == Err(Error::LeaderChanged)));
    }

    #[test]
    fn none_that_was_left_behind_is_taken_for_applied() {
        for behind in [PROPOSAL_WINDOW - 2, PROPOSAL_WINDOW - 1, PROPOSAL_WINDOW] {
            let (proposals, lost, mut answered) = proposals_with_one();
            assert_eq!(taken(&proposals, 1), 1);
            let (mut applier, mut index) = (Applier::new(), 0);
            let mut is_taken = |sequence| {
                index += 1;
                let id = ProposalId { origin: MemberId(1), sequence };
                let envelope = Envelope { id, command: Command::SetClusterVersion("3.7.0".into()) };
                applier.apply(LogIndex(index), Term(1), envelope, &|| true).outcome.is_ok()
            };
            for _ in 0..behind {
                let _answered = add(&proposals);
                let sequence = proposals.take(1)[0].sequence;
                assert!(is_taken(sequence));
                proposals.answer([(sequence, Err(Error::Timeout))]);
            }
            proposals.term_began(2);
            let again: Vec<_> = proposals.take(2).iter().map(|outgoing| outgoing.sequence).collect();
            if behind < PROPOSAL_WINDOW {
                assert_eq!(again, [lost]);
                assert!(is_taken(lost), "{behind} later ones were applied before it");
            } else {
                assert!(again.is_empty());
                assert_eq!(answered.try_recv().unwrap(), Err(Error::LeaderChanged));
                assert!(!is_taken(lost), "members would have refused it");
            }
        }
    }

    #[test]
    fn late_ones_are_given_up_with_the_reason() {
        let (second, minute) = (Duration::from_secs(1), Duration::from_secs(60));
        let limits = Limits { patience: minute, grace: second, leading: Some(1) };
        let (proposals, _, mut answered) = proposals_with_one();
        let now = Instant::now();
        proposals.take(1);
        proposals.give_up_late(now + second, limits, |_| Error::Timeout);
        proposals.link_lost(1, now);
        proposals.give_up_late(now + second, Limits { leading: None, ..limits }, |_| Error::Timeout);
        assert!(answered.try_recv().is_err(), "without a leader the next term will tell");
        proposals.give_up_late(now + second, limits, |_| Error::Timeout);
        assert_eq!(answered.try_recv().unwrap(), Err(Error::TimeoutConnectionLost));
        let (proposals, _, mut answered) = proposals_with_one();
        proposals.give_up_late(now + minute + second, limits, |_| Error::Timeout);
        assert_eq!(answered.try_recv().unwrap(), Err(Error::Timeout));
    }
}
