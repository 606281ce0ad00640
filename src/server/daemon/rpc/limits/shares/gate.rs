//! One account's queue for a resource. Unlike a semaphore's, its limit may change at any time.
//!
//! An account that holds nothing is always admitted. So a waiter always has a [`Pass`] of its own account to wait for,
//! and no other event needs to wake it.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// What an account's passes add up to.
#[derive(Clone, Copy, Default)]
pub(in crate::rpc) struct InFlight {
    pub(super) calls: usize,
    pub(super) cost: usize,
}

/// A resource that all accounts share.
pub(in crate::rpc) trait Limit {
    /// What a pass remembers of its start.
    type Ticket: Copy;

    fn allows(&self, held: InFlight, cost: usize) -> bool;
    fn take(&self, cost: usize) -> Self::Ticket;
    fn give_back(&self, cost: usize, ticket: Self::Ticket, has_waiters: bool);
}

pub(super) struct AccountGate<L: Limit>(Mutex<GateState<L>>);

struct GateState<L: Limit> {
    held: InFlight,
    waiters: VecDeque<(usize, oneshot::Sender<Pass<L>>)>,
}

impl<L: Limit> Default for AccountGate<L> {
    fn default() -> Self {
        AccountGate(Mutex::new(GateState { held: InFlight::default(), waiters: VecDeque::new() }))
    }
}

impl<L: Limit> AccountGate<L> {
    /// Returns a pass, or else a place in the queue. Dropping the receiver gives up the place.
    pub(super) fn enter(
        self: &Arc<Self>,
        limit: &Arc<L>,
        cost: usize,
    ) -> Result<Pass<L>, oneshot::Receiver<Pass<L>>> {
        let GateState { held, waiters } = &mut *self.0.lock();
        if waiters.is_empty()
            && let Some(pass) = self.try_pass(held, limit, cost)
        {
            return Ok(pass);
        }
        if waiters.len() == waiters.capacity() {
            waiters.retain(|(_, waiter)| !waiter.is_closed());
            waiters.reserve(waiters.len());
        }
        let (sender, receiver) = oneshot::channel();
        waiters.push_back((cost, sender));
        Err(receiver)
    }

    fn try_pass(self: &Arc<Self>, held: &mut InFlight, limit: &Arc<L>, cost: usize) -> Option<Pass<L>> {
        (held.calls == 0 || limit.allows(*held, cost)).then(|| {
            *held = InFlight { calls: held.calls + 1, cost: held.cost + cost };
            Pass { gate: self.clone(), limit: limit.clone(), cost, ticket: limit.take(cost) }
        })
    }
}

/// Admits the account's next waiters when it is dropped.
pub(in crate::rpc) struct Pass<L: Limit> {
    gate: Arc<AccountGate<L>>,
    limit: Arc<L>,
    cost: usize,
    ticket: L::Ticket,
}

impl<L: Limit> Drop for Pass<L> {
    fn drop(&mut self) {
        let (mut line, mut admitted) = (self.gate.0.lock(), Vec::new());
        let GateState { held, waiters } = &mut *line;
        *held = InFlight { calls: held.calls - 1, cost: held.cost - self.cost };
        self.limit.give_back(self.cost, self.ticket, !waiters.is_empty());
        while let Some((cost, waiter)) = waiters.pop_front() {
            if waiter.is_closed() {
                continue;
            }
            match self.gate.try_pass(held, &self.limit, cost) {
                Some(pass) => admitted.push((waiter, pass)),
                None => {
                    waiters.push_front((cost, waiter));
                    break;
                }
            }
        }
        // A waiter that has just given up drops its pass here, which takes the lock.
        drop(line);
        admitted.into_iter().for_each(|(waiter, pass)| drop(waiter.send(pass)));
    }
}
