//! Fair shares: a runaway client delays or exhausts only its own account.
//!
//! An account is a tenant, or else a user, however many connections it has. The holders of service credentials form
//! one account. So do all clients that name no user, except that they take turns by connection.
//!
//! | Resource | Rule | Source |
//! |---|---|---|
//! | Time on the API threads | The account that has used the least goes first | `limits::scheduler` |
//! | Writes in flight | A window for each account, while several users are active | `writes` |
//! | Calls, streams and watchers | An account holds at most four times what is free. More is refused | `budget` |
//! | Large requests | The same share, but a request waits for it | `budget` |
//! | Long scans, disk reads and JSON conversions | Accounts take turns | `turns` |
//! | The memory for responses | Accounts take turns | `reads::waiters` |
//! | Password hashes and signatures | User names take turns, and so do unverified tokens | `access::workers` |
//! | TLS handshakes | IP addresses take turns, because the user is not known yet | `server::handshake` |
//!
//! An account decides only who waits, and never who may do what. It can therefore be up to a second out of date.

mod budget;
mod gate;
mod turns;
mod writes;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use kvorum_state::apply::State;
use parking_lot::Mutex;

pub(in crate::rpc) use self::budget::{Budget, Held, Holding, Pool, PoolPermit, Pooled};
use self::gate::AccountGate;
pub(crate) use self::turns::{Line, Turns};
use self::writes::WriteWindow;
use super::scheduler::{Flow, Group};

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::rpc) enum Owner {
    /// Auth is disabled, or the credentials are missing or not yet verified.
    #[default]
    Anonymous,
    /// The operator and its helpers.
    Service,
    User(String),
    Tenant(String),
}

impl Owner {
    /// Returns whether this is a user or a tenant.
    pub(in crate::rpc) fn is_named(&self) -> bool {
        !matches!(self, Owner::Anonymous | Owner::Service)
    }
}

/// What one owner holds on this member.
#[derive(Default)]
pub(in crate::rpc) struct Account {
    pub(in crate::rpc) owner: Owner,
    group: Arc<Group>,
    held: [AtomicUsize; Held::COUNT],
    pooled: [Arc<AccountGate<Pool>>; Pooled::COUNT],
    writes: Arc<AccountGate<WriteWindow>>,
    /// `None` if the account's writes never wait.
    write_window: Option<Arc<WriteWindow>>,
    /// The time in the gates that no metric has counted yet.
    waited_nanos: AtomicU64,
}

impl Account {
    pub(in crate::rpc) fn line(&self) -> Line {
        Line(std::ptr::from_ref(self).addr() as u64)
    }

    /// Waits in a gate's queue, and records the time even if the call is cancelled.
    async fn wait<T>(&self, queued: impl Future<Output = T>) -> T {
        let _timer = WaitTimer(self, Instant::now());
        queued.await
    }

    pub(in crate::rpc) fn take_waited(&self) -> Duration {
        Duration::from_nanos(self.waited_nanos.swap(0, Ordering::Relaxed))
    }
}

struct WaitTimer<'a>(&'a Account, Instant);

impl Drop for WaitTimer<'_> {
    fn drop(&mut self) {
        self.0.waited_nanos.fetch_add(self.1.elapsed().as_nanos() as u64, Ordering::Relaxed);
    }
}

/// One connection's use of an account.
#[derive(Clone)]
pub(in crate::rpc) struct Share {
    pub(in crate::rpc) account: Arc<Account>,
    pub(in crate::rpc) flow: Arc<Flow>,
}

/// What a request presents. On one connection, equal claims have the same owner.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::rpc) enum Claim<T> {
    None,
    Certificate,
    Token(T),
    Service,
}

/// The share of a connection's latest call, which saves the next one from looking up its token.
#[derive(Default)]
pub(in crate::rpc) struct LastShare(Mutex<Option<Remembered>>);

struct Remembered {
    claim: Claim<Box<[u8]>>,
    /// `None` if the claim was not verified.
    epoch: Option<u64>,
    share: Share,
}

/// Omits the token.
impl std::fmt::Debug for LastShare {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("LastShare").finish_non_exhaustive()
    }
}

impl<T> Claim<T> {
    fn map<'a, U>(&'a self, convert: impl FnOnce(&'a T) -> U) -> Claim<U> {
        match self {
            Claim::None => Claim::None,
            Claim::Certificate => Claim::Certificate,
            Claim::Token(token) => Claim::Token(convert(token)),
            Claim::Service => Claim::Service,
        }
    }
}

pub(in crate::rpc) struct Accounts {
    write_window: Arc<WriteWindow>,
    open: Mutex<HashMap<Owner, Arc<Account>>>,
    epoch: AtomicU64,
}

impl Accounts {
    pub(in crate::rpc) fn new(state: State) -> Accounts {
        Accounts { write_window: WriteWindow::new(state), open: Mutex::default(), epoch: AtomicU64::new(0) }
    }

    /// Returns the share of a call. `find_owner` returns `None` if it cannot verify the claim without waiting.
    pub(in crate::rpc) fn share(
        &self,
        connection: &LastShare,
        claim: Claim<&[u8]>,
        find_owner: impl FnOnce() -> Option<Owner>,
    ) -> Share {
        let (mut last, epoch) = (connection.0.lock(), Some(self.epoch.load(Ordering::Relaxed)));
        if let Some(last) = &*last
            && last.epoch == epoch
            && last.claim.map(|token| &**token) == claim
        {
            return last.share.clone();
        }
        let (owner, epoch, claim) = match find_owner() {
            Some(owner) => (owner, epoch, claim.map(|token| Box::from(*token))),
            None => (Owner::Anonymous, None, Claim::None),
        };
        let unchanged = last.take().map(|last| last.share).filter(|share| share.account.owner == owner);
        let share = unchanged.unwrap_or_else(|| self.join(owner));
        last.insert(Remembered { claim, epoch, share }).share.clone()
    }

    fn join(&self, owner: Owner) -> Share {
        let create = |owner: &Owner| {
            Arc::new(Account {
                owner: owner.clone(),
                write_window: owner.is_named().then(|| self.write_window.clone()),
                ..Account::default()
            })
        };
        let account = self.open.lock().entry(owner).or_insert_with_key(create).clone();
        let group = if account.owner.is_named() { account.group.clone() } else { Arc::default() };
        Share { account, flow: Arc::new(Flow::new(group)) }
    }

    /// Makes connections look up their owners again, and forgets the accounts that hold nothing.
    pub(in crate::rpc) fn refresh(&self) {
        self.epoch.fetch_add(1, Ordering::Relaxed);
        // A write stays in flight after its connection has closed.
        self.open
            .lock()
            .retain(|_, account| Arc::strong_count(account) > 1 || Arc::strong_count(&account.writes) > 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_share_the_account_of_their_verified_user() {
        let (accounts, connections) =
            (Accounts::new(kvorum_state::apply::Applier::new().state().clone()), <[LastShare; 2]>::default());
        let account = |connection: usize, token: &str, user: Option<&str>| {
            let owner = || user.map(|user| Owner::User(user.into()));
            accounts.share(&connections[connection], Claim::Token(token.as_bytes()), owner).account
        };
        assert!(!account(0, "1", None).owner.is_named());
        assert!(Arc::ptr_eq(&account(0, "1", Some("a")), &account(1, "2", Some("a"))));
        assert_eq!(account(1, "3", Some("b")).owner, Owner::User("b".into()));
        assert!(account(0, "1", None).owner.is_named(), "the connection remembers its token");
        accounts.refresh();
        assert!(!account(0, "1", None).owner.is_named());
        drop(connections);
        accounts.refresh();
        assert!(accounts.open.lock().is_empty());
    }
}
