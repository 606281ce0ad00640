//! This member's proposals that wait for their result. No write is applied twice.
//!
//! A proposal stays in the table until this member applies it, whichever member leads, or until it times out.
//!
//! | State | Meaning |
//! |---|---|
//! | queued | It is in no log |
//! | sent in a term | Only the leader of that term may have appended it |
//! | parked | A leader has refused it. It is queued again when the leader changes, or at the next tick |
//!
//! A proposal is sent again only if the first attempt has certainly failed: the leader refused it, or this member
//! applied the first entry of a later term without having seen it. A queued proposal whose caller has given up is
//! dropped, so that it cannot overwrite what the client has since written through another member.
//!
//! The state machine detects duplicates by sequence number, and remembers the last [`PROPOSAL_WINDOW`] of them. So at
//! most that many proposals wait here, and they are sent in sequence order. A proposal that falls a whole window behind
//! the highest one sent fails, because the state machine would take it for a duplicate.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kvorum_core::types::{LogIndex, MemberId, Term};
use kvorum_state::apply::{Command, Envelope, Outcome, PROPOSAL_WINDOW, ProposalId};
use kvorum_telemetry::phases::Phases;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::traced::TracedProposals;
use super::unpacked::UnpackedEntries;
use super::waker::BatchWaker;
use crate::codec::{self, Packing};
use crate::error::Error;
use crate::node::status::StatusCell;
use crate::types::Proposal;

/// The result of a proposal that was applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposed {
    pub outcome: Outcome,
    pub term: Term,
    pub index: LogIndex,
}

pub(crate) type Response = Result<Proposed, Error>;

/// Whatever a proposal has reserved. Dropping it releases that.
pub(crate) type Permit = Box<dyn Send>;

/// How long proposals may wait.
#[derive(Clone, Copy)]
pub(crate) struct Timeouts {
    pub request: Duration,
    /// Counts from the moment at which the forward link broke.
    pub link_lost: Duration,
    /// The current term, if it has a leader.
    pub leader_term: Option<u64>,
}

/// A proposal that is being sent to a leader.
pub(crate) struct Outgoing {
    pub sequence: u64,
    pub proposal: Proposal,
}

pub(crate) struct Proposals {
    me: MemberId,
    status: StatusCell,
    next_sequence: AtomicU64,
    table: Mutex<Table>,
    queued: Notify,
    waker: BatchWaker,
    pub unpacked: UnpackedEntries,
    pub traced: TracedProposals,
}

struct Table {
    waiting: BTreeMap<u64, Waiting>,
    queue: Vec<u64>,
    parked: Vec<u64>,
    /// The highest sequence number that has been sent.
    sent_through: u64,
    is_stopped: bool,
}

struct Waiting {
    proposal: Proposal,
    response: oneshot::Sender<Response>,
    since: Instant,
    /// The term in which it was sent, or `None` while it is queued or parked.
    sent: Option<u64>,
    /// When the link it was sent on broke.
    link_lost: Option<Instant>,
    _permit: Option<Permit>,
}

impl Proposals {
    /// Sequence numbers start at random, so that entries from before a restart are never mistaken for current proposals
    /// when they are replayed. They start in the lower half of the range, so that they never wrap.
    pub(crate) fn new(me: MemberId, status: StatusCell, waker: BatchWaker, random: u64) -> Self {
        let first = random >> 1;
        let table = Table {
            waiting: BTreeMap::new(),
            queue: Vec::new(),
            parked: Vec::new(),
            sent_through: first,
            is_stopped: false,
        };
        Self {
            me,
            status,
            next_sequence: AtomicU64::new(first),
            table: Mutex::new(table),
            queued: Notify::new(),
            waker,
            unpacked: UnpackedEntries::default(),
            traced: TracedProposals::default(),
        }
    }

    /// Proposes a command on behalf of the server, without the limits on clients, and waits until it is applied here.
    pub(crate) async fn propose_internal(&self, command: Command) -> Response {
        self.enqueue(command, usize::MAX, Packing::Plain, None)?.await.unwrap_or(Err(Error::Stopped))
    }

    /// Queues a command of at most `bytes_max`. Proposals enter the log in this order, unless they have to be sent
    /// again. The permit is held until the proposal completes, even if the caller gives up.
    pub(crate) fn enqueue(
        &self,
        command: Command,
        bytes_max: usize,
        packing: Packing,
        permit: Option<Permit>,
    ) -> Result<oneshot::Receiver<Response>, Error> {
        let sequence = self.next_sequence();
        let id = ProposalId { origin: self.me, sequence };
        let (plain, envelope) = codec::encode_proposal(&Envelope { id, command });
        if envelope.len() > bytes_max {
            return Err(Error::TooLarge);
        }
        let proposal = if packing == Packing::Packed
            && let Some((proposal, unpacked)) = codec::pack(&envelope)
        {
            self.unpacked.keep(&proposal, unpacked);
            proposal
        } else {
            plain
        };
        let permit = match Phases::current() {
            Some(phases) => Some(Box::new((permit, self.traced.follow(&proposal, phases))) as Permit),
            None => permit,
        };
        Ok(self.add(sequence, proposal, permit))
    }

    pub(crate) fn next_sequence(&self) -> u64 {
        self.next_sequence.fetch_add(1, Ordering::Relaxed)
    }

    /// Queues an encoded proposal, or fails it at once if the table is full.
    pub(crate) fn add(
        &self,
        sequence: u64,
        proposal: Proposal,
        permit: Option<Permit>,
    ) -> oneshot::Receiver<Response> {
        let (response, receiver) = oneshot::channel();
        let mut table = self.table.lock();
        let refusal = match table.waiting.len() as u64 {
            _ if table.is_stopped => Some(Error::Stopped),
            PROPOSAL_WINDOW.. => Some(Error::TooManyRequests),
            _ => None,
        };
        if let Some(refusal) = refusal {
            drop(table);
            let _ = response.send(Err(refusal));
            return receiver;
        }
        let waiting = Waiting {
            proposal,
            response,
            since: Instant::now(),
            sent: None,
            link_lost: None,
            _permit: permit,
        };
        table.waiting.insert(sequence, waiting);
        table.queue.push(sequence);
        // Only the first proposal of a batch wakes the Raft thread.
        if table.queue.len() == 1 {
            drop(table);
            self.queued.notify_one();
        }
        receiver
    }

    /// Returns whether the caller still waits for this proposal.
    pub(crate) fn is_awaited(&self, sequence: u64) -> bool {
        self.table.lock().waiting.get(&sequence).is_some_and(|waiting| !waiting.response.is_closed())
    }

    /// Resolves when the queue may have become non-empty.
    pub(crate) async fn wait_for_queued(&self) {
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
            if entry.get().response.is_closed() {
                entry.remove();
                continue;
            }
            if *sent_through >= sequence + PROPOSAL_WINDOW {
                // It is in no log. The caller may have given up.
                let _ = entry.remove().response.send(Err(Error::LeaderChanged));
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

    /// Records that the leader of `term` has not appended these proposals and never will. They wait for the next
    /// leader, unless there is one already.
    pub(crate) fn mark_refused(&self, term: u64, sequences: impl IntoIterator<Item = u64>) {
        self.park(term, sequences);
        let status = self.status.get();
        if status.term.0 > term && status.leader.is_some() {
            self.unpark();
        }
    }

    fn park(&self, term: u64, sequences: impl IntoIterator<Item = u64>) {
        let mut table = self.table.lock();
        for sequence in sequences {
            let Some(waiting) = table.waiting.get_mut(&sequence) else { continue };
            if waiting.sent == Some(term) {
                waiting.sent = None;
                table.parked.push(sequence);
            }
        }
    }

    /// Queues the parked proposals again, and wakes the submitter for any that had no leader.
    pub(crate) fn unpark(&self) {
        let mut table = self.table.lock();
        let parked = mem::take(&mut table.parked);
        table.queue.extend(parked);
        if !table.queue.is_empty() {
            self.queued.notify_one();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.table.lock().waiting.is_empty()
    }

    /// Completes proposals that have been applied.
    pub(crate) fn complete(&self, responses: impl IntoIterator<Item = (u64, Response)>) {
        let mut table = self.table.lock();
        let found: Vec<_> = responses
            .into_iter()
            .filter_map(|(sequence, response)| Some((table.waiting.remove(&sequence)?, response)))
            .collect();
        // Waking the callers is slow, so release the table for new proposals first.
        drop(table);
        if found.is_empty() {
            return;
        }
        self.waker.wake(found.len(), || {
            for (waiting, response) in found {
                // The caller may have given up.
                let _ = waiting.response.send(response);
            }
        });
    }

    /// Call this after applying the first entry of `term`. A proposal from an earlier term that has not been applied by
    /// now never will be, so it is queued again. So is one that the new leader refused before a quorum had responded to
    /// it.
    pub(crate) fn start_term(&self, term: u64) {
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

    /// Fails the proposals that have been sent, because an installed snapshot may or may not include them.
    pub(crate) fn fail_sent(&self) {
        let mut table = self.table.lock();
        let sent = table.waiting.extract_if(.., |_, waiting| waiting.sent.is_some());
        sent.for_each(|(_, waiting)| drop(waiting.response.send(Err(Error::LeaderChanged))));
    }

    /// Records that the link to the leader of `term` broke, so proposals sent over it may be lost.
    pub(crate) fn mark_link_lost(&self, term: u64, now: Instant) {
        let mut table = self.table.lock();
        for waiting in table.waiting.values_mut().filter(|waiting| waiting.sent == Some(term)) {
            waiting.link_lost.get_or_insert(now);
        }
    }

    /// Fails the proposals that have timed out, with the error that `timeout_error` derives from their start time. Also
    /// fails those whose link broke while their term continues, because no new term will reveal their outcome.
    pub(crate) fn expire(&self, now: Instant, timeouts: Timeouts, timeout_error: impl Fn(Instant) -> Error) {
        self.unpacked.clear();
        let is_lost = |waiting: &Waiting| {
            let is_overdue = waiting.link_lost.is_some_and(|lost| now - lost >= timeouts.link_lost);
            is_overdue && waiting.sent.is_some() && waiting.sent == timeouts.leader_term
        };
        let mut table = self.table.lock();
        let late = table
            .waiting
            .extract_if(.., |_, waiting| now - waiting.since >= timeouts.request || is_lost(waiting));
        for (_, waiting) in late {
            let error =
                if is_lost(&waiting) { Error::TimeoutConnectionLost } else { timeout_error(waiting.since) };
            // The caller may have given up.
            let _ = waiting.response.send(Err(error));
        }
    }

    pub(crate) fn stop(&self) {
        let mut table = self.table.lock();
        table.is_stopped = true;
        for (_, waiting) in std::mem::take(&mut table.waiting) {
            let _ = waiting.response.send(Err(Error::Stopped));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_state::apply::Applier;

    fn new_table() -> Proposals {
        Proposals::new(MemberId(1), StatusCell::default(), BatchWaker::default(), rand::random())
    }

    fn proposals_with_one() -> (Proposals, u64, oneshot::Receiver<Response>) {
        let proposals = new_table();
        let sequence = proposals.next_sequence();
        let receiver = proposals.add(sequence, codec::proposal(b"write"), None);
        (proposals, sequence, receiver)
    }

    fn add(proposals: &Proposals) -> oneshot::Receiver<Response> {
        proposals.add(proposals.next_sequence(), codec::proposal(b"write"), None)
    }

    fn taken(proposals: &Proposals, term: u64) -> usize {
        proposals.take(term).len()
    }

    #[test]
    fn a_proposal_is_sent_once_a_term_and_anew_only_when_the_next_term_began_without_it() {
        let (proposals, _, _receiver) = proposals_with_one();
        assert_eq!(taken(&proposals, 4), 1);
        assert_eq!(taken(&proposals, 4), 0);
        proposals.start_term(4);
        assert_eq!(taken(&proposals, 4), 0, "the first entry of its own term proves nothing");
        proposals.start_term(5);
        assert_eq!(taken(&proposals, 5), 1);
    }

    #[test]
    fn one_is_awaited_until_it_is_answered_or_whoever_asked_has_gone() {
        let (proposals, sequence, receiver) = proposals_with_one();
        assert!(proposals.is_awaited(sequence) && !proposals.is_awaited(sequence.wrapping_add(1)));
        drop(receiver);
        assert!(!proposals.is_awaited(sequence));
        let (proposals, sequence, _receiver) = proposals_with_one();
        proposals.complete([(sequence, Err(Error::Timeout))]);
        assert!(!proposals.is_awaited(sequence));
    }

    #[test]
    fn a_cancelled_proposal_is_neither_sent_nor_sent_again() {
        let (proposals, _, sent) = proposals_with_one();
        drop(add(&proposals));
        assert_eq!(taken(&proposals, 4), 1);
        drop(sent);
        proposals.start_term(5);
        assert_eq!(taken(&proposals, 5), 0);
        assert!(proposals.table.lock().waiting.is_empty());
    }

    #[test]
    fn a_refused_one_waits_parked_and_is_sent_again() {
        let (proposals, sequence, _receiver) = proposals_with_one();
        assert_eq!(taken(&proposals, 4), 1);
        proposals.park(3, [sequence]);
        proposals.unpark();
        assert_eq!(taken(&proposals, 4), 0, "a refusal of another term does not apply");
        proposals.park(4, [sequence]);
        assert_eq!(taken(&proposals, 4), 0);
        proposals.unpark();
        assert_eq!(taken(&proposals, 4), 1);
    }

    #[test]
    fn what_a_snapshot_may_have_swallowed_is_answered_as_unknown() {
        let (proposals, _, mut receiver) = proposals_with_one();
        proposals.fail_sent();
        assert!(receiver.try_recv().is_err(), "it has not been sent");
        proposals.take(1);
        proposals.fail_sent();
        assert_eq!(receiver.try_recv().unwrap(), Err(Error::LeaderChanged));
    }

    #[test]
    fn what_no_leader_took_is_sent_again_in_order() {
        let proposals = new_table();
        let responses: Vec<_> = (0..100).map(|_| add(&proposals)).collect();
        let sent = |term| proposals.take(term).iter().map(|outgoing| outgoing.sequence).collect::<Vec<_>>();
        let first = sent(1);
        assert!(first.is_sorted());
        proposals.park(1, first[..50].iter().rev().copied());
        let newer = add(&proposals);
        proposals.start_term(2);
        proposals.unpark();
        let again = sent(2);
        assert_eq!(again[..100], first);
        assert_eq!(again.len(), 101, "the newer one comes last");
        drop((responses, newer));
    }

    #[test]
    fn no_more_wait_than_members_can_tell_apart() {
        let proposals = new_table();
        let mut responses: Vec<_> = (0..PROPOSAL_WINDOW).map(|_| add(&proposals)).collect();
        assert_eq!(add(&proposals).try_recv().unwrap(), Err(Error::TooManyRequests));
        assert_eq!(taken(&proposals, 1) as u64, PROPOSAL_WINDOW);
        assert_eq!(add(&proposals).try_recv().unwrap(), Err(Error::TooManyRequests), "sent ones wait, too");
        proposals.fail_sent();
        assert!(add(&proposals).try_recv().is_err(), "the table has space again");
        assert!(
            responses.iter_mut().all(|response| response.try_recv().unwrap() == Err(Error::LeaderChanged))
        );
    }

    #[test]
    fn none_that_was_left_behind_is_taken_for_applied() {
        for behind in [PROPOSAL_WINDOW - 2, PROPOSAL_WINDOW - 1, PROPOSAL_WINDOW] {
            let (proposals, lost, mut receiver) = proposals_with_one();
            assert_eq!(taken(&proposals, 1), 1);
            let (mut applier, mut index) = (Applier::new(), 0);
            let mut is_taken = |sequence| {
                index += 1;
                let id = ProposalId { origin: MemberId(1), sequence };
                let envelope = Envelope { id, command: Command::SetClusterVersion("3.7.0".into()) };
                applier.apply(LogIndex(index), Term(1), envelope, &|| true).outcome.is_ok()
            };
            for _ in 0..behind {
                let _receiver = add(&proposals);
                let sequence = proposals.take(1)[0].sequence;
                assert!(is_taken(sequence));
                proposals.complete([(sequence, Err(Error::Timeout))]);
            }
            proposals.start_term(2);
            let again: Vec<_> = proposals.take(2).iter().map(|outgoing| outgoing.sequence).collect();
            if behind < PROPOSAL_WINDOW {
                assert_eq!(again, [lost]);
                assert!(is_taken(lost), "{behind} later ones were applied before it");
            } else {
                assert!(again.is_empty());
                assert_eq!(receiver.try_recv().unwrap(), Err(Error::LeaderChanged));
                assert!(!is_taken(lost), "members would have refused it");
            }
        }
    }

    #[test]
    fn late_ones_are_given_up_with_the_reason() {
        let (second, minute) = (Duration::from_secs(1), Duration::from_secs(60));
        let timeouts = Timeouts { request: minute, link_lost: second, leader_term: Some(1) };
        let (proposals, _, mut receiver) = proposals_with_one();
        let now = Instant::now();
        proposals.take(1);
        proposals.expire(now + second, timeouts, |_| Error::Timeout);
        proposals.mark_link_lost(1, now);
        proposals.expire(now + second, Timeouts { leader_term: None, ..timeouts }, |_| Error::Timeout);
        assert!(receiver.try_recv().is_err(), "without a leader the next term decides");
        proposals.expire(now + second, timeouts, |_| Error::Timeout);
        assert_eq!(receiver.try_recv().unwrap(), Err(Error::TimeoutConnectionLost));
        let (proposals, _, mut receiver) = proposals_with_one();
        proposals.expire(now + minute + second, timeouts, |_| Error::Timeout);
        assert_eq!(receiver.try_recv().unwrap(), Err(Error::Timeout));
    }
}
