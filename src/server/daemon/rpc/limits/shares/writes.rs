//! Limits each account's writes in flight while several users are active.
//!
//! The log is a queue, so a write or a linearizable read waits for every write that was proposed before it. Keeping
//! a flood in front of the log keeps that queue short.
//!
//! A fixed window would cost throughput on long links and slow disks, where more writes in flight delay no other.
//! So the window follows the latency, as in TCP Vegas. The latency at the narrowest window is the baseline. The window
//! widens while writes wait for it and commits stay near the baseline, and narrows otherwise. All accounts have the
//! same window, or each would take the queue of the others for its baseline.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_state::apply::{Command, PROPOSAL_WINDOW, State};
use kvorum_state::lease::LeaseCommand;
use kvorum_state::mvcc::{Op, PutOp, TxnOp};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::Account;
use super::gate::{InFlight, Limit, Pass};

/// The narrowest window.
const WINDOW_BYTES_MIN: usize = 256 << 10;
/// A write counts as at least this size, so the narrowest window holds 16.
const WRITE_BYTES_MIN: usize = 16 << 10;
/// What each operation of a transaction counts beside its data.
const OPERATION_BYTES: usize = 2 << 10;
/// Commits are fast up to this multiple of the baseline.
const TOLERANCE: f64 = 1.2;
/// After this many rounds, the window narrows to measure the baseline again.
const BASELINE_ROUNDS: u64 = 512;
/// Even a single account leaves space in the table of proposals, for another user's first write.
const CALLS_MAX: usize = PROPOSAL_WINDOW as usize / 16 * 15;
/// The widest window. A write that scans many keys counts as this size, so it is alone in any window.
const WINDOW_BYTES_MAX: usize = CALLS_MAX * WRITE_BYTES_MIN;

pub(in crate::rpc) struct WriteWindow {
    state: State,
    controller: Mutex<Controller>,
}

impl WriteWindow {
    pub(super) fn new(state: State) -> Arc<Self> {
        Arc::new(WriteWindow { state, controller: Mutex::new(Controller::new()) })
    }

    fn is_shared(&self) -> bool {
        self.state.auth_enforcement().active_users.are_several()
    }
}

impl Account {
    /// Waits until the account may propose the command. The pass must be held until the proposal completes.
    pub(in crate::rpc) async fn admit_write(
        &self,
        command: &Command,
        wait_max: Duration,
    ) -> Result<Option<Pass<WriteWindow>>, kvorum_raft::Error> {
        let Some(window) = &self.write_window else { return Ok(None) };
        match cost(command, &window.state).map(|cost| self.writes.enter(window, cost)).transpose() {
            Ok(pass) => Ok(pass),
            Err(queued) => {
                let pass = Box::pin(timeout(wait_max, self.wait(queued))).await;
                pass.map(Result::ok).map_err(|_| kvorum_raft::Error::Timeout)
            }
        }
    }
}

impl Limit for WriteWindow {
    /// The round for which the write counts, if any, and the time of its admission.
    type Ticket = (Option<u64>, Instant);

    fn allows(&self, held: InFlight, cost: usize) -> bool {
        held.calls < CALLS_MAX
            && (!self.is_shared() || held.cost + cost <= self.controller.lock().window_bytes)
    }

    fn take(&self, cost: usize) -> Self::Ticket {
        // The latency of a scan does not depend on the window.
        let counts = cost < WINDOW_BYTES_MAX && self.is_shared();
        (counts.then(|| self.controller.lock().round.number), Instant::now())
    }

    fn give_back(&self, cost: usize, (round, started): Self::Ticket, has_waiters: bool) {
        let latency = started.elapsed();
        self.state.auth_enforcement().active_users.record_latency(latency);
        if let Some(round) = round {
            self.controller.lock().record(round, cost, latency, has_waiters);
        }
    }
}

/// Returns `None` for a command that never waits, such as a compaction or an alarm.
fn cost(command: &Command, state: &State) -> Option<usize> {
    let bytes = match command {
        Command::Put(put) => put_bytes(put),
        Command::Txn(txn) => txn_bytes(txn),
        Command::DeleteRange(_) | Command::Lease(LeaseCommand::Grant { .. } | LeaseCommand::Revoke(_)) => 0,
        _ => return None,
    };
    Some(if state.is_long(command) { WINDOW_BYTES_MAX } else { bytes.max(WRITE_BYTES_MIN) })
}

fn put_bytes(put: &PutOp) -> usize {
    put.key.len() + put.value.len()
}

fn txn_bytes(txn: &TxnOp) -> usize {
    let data_bytes = |op: &Op| match op {
        Op::Put(put) => put_bytes(put),
        Op::Txn(txn) => txn_bytes(txn),
        Op::Range(_) | Op::Delete(_) => 0,
    };
    txn.success.iter().chain(&txn.failure).map(|op| OPERATION_BYTES + data_bytes(op)).sum()
}

/// Decides the window from the latencies of writes.
struct Controller {
    window_bytes: usize,
    baseline: Duration,
    round: Round,
}

/// The completed writes that were admitted with the current window.
#[derive(Default)]
struct Round {
    number: u64,
    writes: u32,
    cost: usize,
    latency: Duration,
    had_waiters: bool,
}

impl Controller {
    fn new() -> Self {
        Controller { window_bytes: WINDOW_BYTES_MIN, baseline: Duration::ZERO, round: Round::default() }
    }

    fn record(&mut self, admitted_in: u64, cost: usize, latency: Duration, has_waiters: bool) {
        let round = &mut self.round;
        if admitted_in != round.number {
            return;
        }
        round.writes += 1;
        round.cost += cost;
        round.latency += latency;
        round.had_waiters |= has_waiters;
        if round.cost >= self.window_bytes {
            self.end_round();
        }
    }

    fn end_round(&mut self) {
        let (latency, window) = (self.round.latency / self.round.writes, self.window_bytes);
        // A much lower latency means that the baseline was measured during a stall, or on another leader.
        let is_outdated =
            latency.mul_f64(TOLERANCE) < self.baseline || self.round.number.is_multiple_of(BASELINE_ROUNDS);
        if window == WINDOW_BYTES_MIN {
            self.baseline = latency;
        } else if is_outdated {
            // No latency is near this, so the window narrows all the way.
            self.baseline = Duration::ZERO;
        }
        let widens = self.round.had_waiters && latency <= self.baseline.mul_f64(TOLERANCE);
        let window = if widens { window / 4 * 5 } else { window / 4 * 3 };
        self.window_bytes = window.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
        self.round = Round { number: self.round.number + 1, ..Round::default() };
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use kvorum_core::types::{LeaseId, Revision};
    use kvorum_state::apply::Applier;
    use kvorum_state::mvcc::{DeleteOp, KeyRange};

    use super::super::{Accounts, Owner};
    use super::*;

    /// Floods a cluster that commits a write in 50 µs after a round trip. Returns the final writes in flight.
    fn flood(controller: &mut Controller, round_trip_millis: u64) -> usize {
        for _ in 0..BASELINE_ROUNDS + 60 {
            let (round, calls) = (controller.round.number, controller.window_bytes / WRITE_BYTES_MIN);
            let latency = Duration::from_micros(1000 * round_trip_millis + 50 * calls as u64);
            (0..2 * calls).for_each(|_| controller.record(round, WRITE_BYTES_MIN, latency, true));
        }
        controller.window_bytes / WRITE_BYTES_MIN
    }

    #[test]
    fn the_window_is_wide_on_a_long_link_and_narrow_on_a_short_one() {
        let mut controller = Controller::new();
        assert!((16..32).contains(&flood(&mut controller, 0)));
        assert!((300..560).contains(&flood(&mut controller, 100)));
        assert!((16..32).contains(&flood(&mut controller, 0)));
    }

    #[tokio::test]
    async fn only_a_users_flood_waits_and_only_while_another_user_is_active() {
        let state = Applier::new().state().clone();
        let (accounts, users) = (Accounts::new(state.clone()), &state.auth_enforcement().active_users);
        let account = |owner| accounts.join(owner).account;
        let [noisy, quiet] = ["noisy", "quiet"].map(|name| account(Owner::User(name.into())));
        let fill = |account: &Account, command: &Command| {
            let admit = || account.admit_write(command, Duration::from_secs(60)).now_or_never();
            std::iter::from_fn(admit).take(1000).collect::<Vec<_>>()
        };
        let write = Command::Lease(LeaseCommand::Revoke(LeaseId(1)));
        let now = Instant::now();
        users.record_at("noisy", now);
        assert_eq!(fill(&noisy, &write).len(), 1000);
        users.record_at("quiet", now);
        let delete = Op::Delete(DeleteOp { range: KeyRange::One("key".into()), prev_kv: false });
        let scan = Command::Txn(TxnOp { success: vec![delete; 1001], ..TxnOp::default() });
        assert_eq!(cost(&scan, &state), Some(WINDOW_BYTES_MAX));
        assert_eq!(fill(&noisy, &scan).len(), 1);
        let held = [&noisy, &quiet, &account(Owner::Service)].map(|account| fill(account, &write));
        assert_eq!(held.each_ref().map(Vec::len), [16, 16, 1000]);
        assert_eq!(fill(&noisy, &Command::Compact { revision: Revision(1), physical: false }).len(), 1000);
    }
}
