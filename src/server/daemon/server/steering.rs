//! Sends clients to other members while this member has stalled, or is drained before its removal.
//!
//! The connections close as they do after SIGTERM: each gets a GOAWAY and finishes its requests, and the gate ends its
//! watches. But the ports stay open and new connections are [held](super::hold), so probes and the operator still get
//! responses, and the member can serve again.
//!
//! A drain and a stall can overlap, and end in either order. Each turn therefore derives the [`Steering`] from the
//! current verdict alone, and replaces the hold if it differs.

use std::convert::Infallible;
use std::time::Duration;

use futures::future::OptionFuture;
use kvorum_core::verdict::{Cause, Verdict};
use kvorum_raft::VerdictCell;
use tokio::time::sleep_until;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::hold::Hold;
use super::member::Member;
use super::port::Stage;
use crate::rpc::DrainControl;

/// How long a stalled member holds a connection before its [offer](super::hold). The shortest usual TTL is 2 seconds.
const OFFER_DELAY: Duration = Duration::from_secs(1);

/// What happens to a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Steering {
    Serve,
    /// It is held, and then offered, so that a client that knows only this member keeps its leases.
    HoldAndOffer,
    /// It is held without an offer, because the member is about to leave and serves no renewals.
    Hold,
}

impl Steering {
    fn of(verdict: Verdict) -> Self {
        if verdict.has(Cause::Drained) {
            Self::Hold
        } else if verdict.sends_clients_away() {
            Self::HoldAndOffer
        } else {
            Self::Serve
        }
    }
}

/// The client ports. Dropping this releases no connection, because the member is then about to stop.
struct Ports<H> {
    /// Installs a hold on each port, and returns the connections that are now closing.
    install_hold: H,
    steering: Steering,
    release: CancellationToken,
}

impl<H: Fn(Hold) -> Vec<TaskTracker>> Ports<H> {
    /// Returns the connections that are now closing.
    fn steer(&mut self, steering: Steering) -> Vec<TaskTracker> {
        self.steering = steering;
        let offer_after = match steering {
            Steering::Serve => {
                std::mem::take(&mut self.release).cancel();
                tracing::info!("serving clients again");
                return Vec::new();
            }
            Steering::HoldAndOffer => Some(OFFER_DELAY),
            Steering::Hold => None,
        };
        (self.install_hold)(Hold { release: self.release.clone(), offer_after })
    }
}

pub(super) async fn run(stages: &[&Stage], member: &Member, drain: DrainControl) -> Infallible {
    let install_hold = |hold: Hold| stages.iter().map(|stage| stage.hold(hold.clone())).collect();
    follow_verdict(member.raft.verdict(), drain, install_hold).await
}

async fn follow_verdict(
    verdict: &VerdictCell,
    mut drain: DrainControl,
    install_hold: impl Fn(Hold) -> Vec<TaskTracker>,
) -> Infallible {
    let mut ports = Ports { install_hold, steering: Steering::Serve, release: CancellationToken::new() };
    let mut drained_until = None;
    loop {
        verdict.set(Cause::Drained, drained_until.is_some());
        let wanted = Steering::of(verdict.get());
        if wanted != ports.steering {
            ports.steer(wanted);
        }
        tokio::select! {
            () = verdict.wait_for(|verdict| Steering::of(verdict) != wanted) => {}
            Some(()) = OptionFuture::from(drained_until.map(sleep_until)) => drained_until = None,
            Some(command) = drain.commands.recv() => {
                drained_until = command.deadline;
                // A repeated drain replaces the hold too, which closes the connections that were served meanwhile.
                let closing = drained_until.map(|_| {
                    tracing::info!("draining clients before this member is removed");
                    ports.steer(Steering::of(verdict.get().with(Cause::Drained, true)))
                });
                // If the caller has gone, the drain ends at its deadline.
                let _ = command.closing.send(closing.unwrap_or_default());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::pin::pin;

    use tokio::sync::{mpsc, oneshot};
    use tokio::time::{Instant, timeout};

    use super::*;
    use crate::rpc::DrainCommand;

    const DRAIN_TIME: Duration = Duration::from_secs(20);
    const TURN: Duration = Duration::from_millis(10);

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Event {
        Drain,
        Cancel,
        Expire,
        Stall,
        Recover,
    }

    #[test]
    fn only_a_drain_withholds_the_offer() {
        for cause in Cause::ALL.iter().filter(|cause| **cause != Cause::Drained) {
            let verdict = Verdict::from(*cause);
            let expected = if verdict.stall().is_some() { Steering::HoldAndOffer } else { Steering::Serve };
            assert_eq!(Steering::of(verdict), expected, "{cause:?}");
            assert_eq!(Steering::of(verdict.with(Cause::Drained, true)), Steering::Hold, "{cause:?}");
        }
    }

    /// Runs the steering loop through `events`, and checks the hold of the ports after each.
    async fn check_order(events: &[Event]) {
        let verdict = VerdictCell::default();
        let holds = RefCell::new(Vec::<Hold>::new());
        let (sender, commands) = mpsc::channel(1);
        let mut steering = pin!(follow_verdict(&verdict, DrainControl { commands }, |hold| {
            holds.borrow_mut().push(hold);
            Vec::new()
        }));
        let command = |deadline| sender.try_send(DrainCommand { deadline, closing: oneshot::channel().0 });
        let mut is_drained = false;
        let mut is_stalled = false;
        let mut previous = None;
        for (step, event) in events.iter().enumerate() {
            match event {
                Event::Drain => {
                    is_drained = true;
                    command(Some(Instant::now() + DRAIN_TIME)).unwrap();
                }
                Event::Cancel => {
                    is_drained = false;
                    command(None).unwrap();
                }
                Event::Expire => is_drained = false,
                Event::Stall => is_stalled = true,
                Event::Recover => is_stalled = false,
            }
            verdict.set(Cause::WalStalled, is_stalled);
            let installed_before = holds.borrow().len();
            let _ = timeout(if *event == Event::Expire { DRAIN_TIME } else { TURN }, &mut steering).await;

            let past = &events[..=step];
            let holds = holds.borrow();
            let expected = match (is_drained, is_stalled) {
                (true, _) => Some(None),
                (false, true) => Some(Some(OFFER_DELAY)),
                (false, false) => None,
            };
            let latest_unreleased = holds.iter().rfind(|hold| !hold.release.is_cancelled());
            assert_eq!(latest_unreleased.map(|hold| hold.offer_after), expected, "{past:?}");
            assert_eq!(verdict.get().has(Cause::Drained), is_drained, "{past:?}");
            // Each new hold closes the connections, so there must be no needless one.
            let must_close = *event == Event::Drain || expected.is_some() && expected != previous;
            assert_eq!(holds.len() - installed_before, usize::from(must_close), "{past:?}");
            previous = expected;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_hold_is_right_after_every_order_of_five_events() {
        const EVENTS: [Event; 5] = [Event::Drain, Event::Cancel, Event::Expire, Event::Stall, Event::Recover];
        const STEPS: u32 = 5;
        for order in 0..EVENTS.len().pow(STEPS) {
            let event = |step| EVENTS[order / EVENTS.len().pow(step) % EVENTS.len()];
            check_order(&(0..STEPS).map(event).collect::<Vec<_>>()).await;
        }
    }
}
