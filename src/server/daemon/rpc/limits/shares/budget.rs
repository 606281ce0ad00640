//! Divides a memory budget between accounts, by the dynamic thresholds that network switches use for their buffers.
//!
//! An account may grow while it holds at most four times what is still free. A reserve of a quarter comes on top of
//! the budget, so a single account can hold all of the budget itself. With a budget of 100, runaway accounts get
//! 100, 20 and 4, one after another.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Account;
use super::gate::{InFlight, Limit, Pass};

const HELD_PER_FREE: usize = 4;

fn with_reserve(budget: usize) -> usize {
    budget.saturating_add(budget.div_ceil(HELD_PER_FREE))
}

/// Returns whether one caller may hold `held` while `free` is left for the others.
pub(super) fn leaves_enough(held: usize, free: usize) -> bool {
    held.div_ceil(HELD_PER_FREE) <= free
}

/// Returns whether an account may hold `held` while all accounts together hold `used`.
fn is_fair(held: usize, used: usize, budget: usize) -> bool {
    leaves_enough(held, with_reserve(budget).saturating_sub(used))
}

/// What a [`Budget`] counts.
#[derive(Clone, Copy)]
pub(in crate::rpc) enum Held {
    ShortCalls,
    KeepAlives,
    WaitingCalls,
    WaitingUploads,
    WaitingJsonUploads,
    Watchers,
}

impl Held {
    pub(super) const COUNT: usize = Held::Watchers as usize + 1;
}

/// Refuses what exceeds an account's share.
pub(in crate::rpc) struct Budget {
    kind: Held,
    bytes: usize,
    used: AtomicUsize,
}

impl Budget {
    pub(in crate::rpc) fn new(kind: Held, bytes: usize) -> Arc<Budget> {
        Arc::new(Budget { kind, bytes, used: AtomicUsize::new(0) })
    }

    pub(in crate::rpc) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(in crate::rpc) fn open(self: &Arc<Self>, account: &Arc<Account>) -> Holding {
        Holding { budget: self.clone(), account: account.clone(), bytes: 0 }
    }

    pub(in crate::rpc) fn take(self: &Arc<Self>, account: &Arc<Account>, bytes: usize) -> Option<Holding> {
        let mut holding = self.open(account);
        holding.grow(bytes, 1).then_some(holding)
    }
}

/// Returns its bytes to the budget when it is dropped.
pub(in crate::rpc) struct Holding {
    budget: Arc<Budget>,
    pub(in crate::rpc) account: Arc<Account>,
    bytes: usize,
}

impl Holding {
    pub(in crate::rpc) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds bytes and returns true, if the account stays within its share and within the budget divided by `divisor`.
    pub(in crate::rpc) fn grow(&mut self, bytes: usize, divisor: usize) -> bool {
        let Budget { kind, bytes: budget, used } = &*self.budget;
        let held = &self.account.held[*kind as usize];
        let add = |used: usize| {
            let (held, used) = (held.load(Relaxed).checked_add(bytes)?, used.checked_add(bytes)?);
            (bytes == 0 || is_fair(held.saturating_mul(divisor), used, *budget) && held <= budget / divisor)
                .then_some(used)
        };
        let fits = used.fetch_update(Relaxed, Relaxed, add).is_ok();
        if fits {
            held.fetch_add(bytes, Relaxed);
            self.bytes += bytes;
        }
        fits
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.account.held[self.budget.kind as usize].fetch_sub(self.bytes, Relaxed);
        self.budget.used.fetch_sub(self.bytes, Relaxed);
    }
}

/// What a [`Pool`] counts.
#[derive(Clone, Copy)]
pub(in crate::rpc) enum Pooled {
    Uploads,
    JsonUploads,
    Elements,
}

impl Pooled {
    pub(super) const COUNT: usize = Pooled::Elements as usize + 1;
}

/// Delays what exceeds an account's share.
pub(in crate::rpc) struct Pool {
    kind: Pooled,
    budget: usize,
    /// What has passed the accounts' gates. It can exceed `permits`, because each account may always pass one request.
    promised: AtomicUsize,
    permits: Arc<Semaphore>,
}

pub(in crate::rpc) struct PoolPermit {
    _permit: OwnedSemaphorePermit,
    _pass: Pass<Pool>,
}

impl Pool {
    pub(in crate::rpc) fn new(kind: Pooled, budget: u64) -> Arc<Pool> {
        let budget = budget.min(u32::MAX.into()) as usize;
        let permits = Arc::new(Semaphore::new(with_reserve(budget)));
        Arc::new(Pool { kind, budget, promised: AtomicUsize::new(0), permits })
    }

    /// Waits until `amount` fits. A request that is larger than the budget takes all of it.
    pub(in crate::rpc) async fn acquire(
        self: &Arc<Self>,
        account: &Account,
        amount: usize,
    ) -> Option<PoolPermit> {
        let amount = amount.min(self.budget);
        let pass = match account.pooled[self.kind as usize].enter(self, amount) {
            Ok(pass) => pass,
            Err(queued) => account.wait(queued).await.ok()?,
        };
        let permit = match self.permits.clone().try_acquire_many_owned(amount as u32) {
            Ok(permit) => permit,
            Err(_) => self.permits.clone().acquire_many_owned(amount as u32).await.ok()?,
        };
        Some(PoolPermit { _permit: permit, _pass: pass })
    }

    #[cfg(test)]
    pub(in crate::rpc) fn promised(&self) -> usize {
        self.promised.load(Relaxed)
    }
}

impl Limit for Pool {
    type Ticket = ();

    fn allows(&self, held: InFlight, cost: usize) -> bool {
        is_fair(held.cost + cost, self.promised.load(Relaxed) + cost, self.budget)
    }

    fn take(&self, cost: usize) {
        self.promised.fetch_add(cost, Relaxed);
    }

    fn give_back(&self, cost: usize, (): (), _: bool) {
        self.promised.fetch_sub(cost, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn one_account_holds_the_whole_budget_and_leaves_a_reserve() {
        let (budget, accounts) = (Budget::new(Held::Watchers, 100), <[Arc<Account>; 3]>::default());
        let fill = |account| std::iter::from_fn(|| budget.take(account, 1)).collect::<Vec<_>>();
        assert_eq!(accounts.each_ref().map(fill).map(|held| held.len()), [100, 20, 4]);
        let held = fill(&accounts[2]);
        assert_eq!(held.len(), 100);
        assert!(budget.open(&accounts[0]).grow(1, 4), "memory pressure keeps a reserve too");
    }

    #[test]
    fn a_request_waits_only_behind_its_own_account() {
        let (pool, [noisy, quiet]) = (Pool::new(Pooled::Uploads, 100), <[Account; 2]>::default());
        let held = pool.acquire(&noisy, 1000).now_or_never().unwrap();
        let mut queue: Vec<_> = (0..20).map(|_| Box::pin(pool.acquire(&noisy, 50))).collect();
        assert!(queue.iter_mut().all(|request| request.now_or_never().is_none()));
        assert!(pool.acquire(&quiet, 20).now_or_never().is_some());
        // Five give up before they are admitted, and five after the first of them are.
        queue.drain(..5);
        drop(held);
        queue.drain(..5);
        assert!(queue.into_iter().all(|request| request.now_or_never().is_some()));
        assert_eq!(pool.promised(), 0);
    }
}
