//! Does the work of each phase, and turns its outcome into an event.

use std::io;
use std::time::Duration;

use kvorum_core::verdict::Cause;
use kvorum_raft::{self as raft, CheckpointFetch, Handle};
use tokio::time::{Instant, sleep};

use super::catch_up::catch_up;
use super::exit::{Ended, Error};
use super::phase::{Event, Phase};
use super::process::{Options, Process, Started};
use crate::bootstrapper::Unidentified;
use crate::directory::identity::Identity;
use crate::host;
use crate::status::refusal::Refusal;

const SPACE_RETRY: Duration = Duration::from_secs(5);
/// The length of [`Phase::Fetching`], and the pause between the attempts after it, in election timeouts.
const FETCH_TIMEOUTS: u32 = 10;

/// Runs a member until it is stopped or removed.
///
/// # Errors
/// A fault that a restart may end, or flags that lead to no cluster.
pub async fn run(process: &impl Process, options: &Options) -> Result<Ended, Error> {
    let mut driver = Driver { process, options, identity: None, fetch: None, running: None };
    let mut phase = Phase::Identifying;
    loop {
        process.enter(&phase);
        if let Phase::Exited(result) = phase {
            return result;
        }
        let event = Box::pin(driver.run(&phase)).await;
        phase = phase.next(event, options.holds);
    }
}

/// Holds what the earlier phases have produced.
struct Driver<'a, P: Process> {
    process: &'a P,
    options: &'a Options,
    identity: Option<Identity>,
    /// It keeps the WAL open, so it must be dropped before the next start.
    fetch: Option<CheckpointFetch>,
    running: Option<(Started, P::Server)>,
}

impl<P: Process> Driver<'_, P> {
    async fn run(&mut self, phase: &Phase) -> Event {
        let process = self.process;
        if let Some((member, _)) = &self.running {
            match phase.cause() {
                Some(cause) => member.raft.verdict().set(cause, true),
                None => member.raft.verdict().set(Cause::CatchingUp, false),
            }
        }
        match phase {
            Phase::Identifying => unless_stopped(process, self.identify()).await,
            Phase::Opening { repaired } => self.open(repaired.as_deref()).await,
            Phase::WaitingForSpace { reason, .. } => unless_stopped(process, wait_for_space(reason)).await,
            Phase::Fetching { damage } => unless_stopped(process, self.fetch_checkpoint(damage)).await,
            Phase::Damaged { damage } => unless_stopped(process, self.report_damage(damage)).await,
            Phase::CatchingUp => self.supervise(catch_up(self.member(), self.options)).await,
            Phase::Serving => self.supervise(process.serve(self.server())).await,
            Phase::Marking(refusal) => self.mark(refusal).await,
            Phase::Withdrawing(refusal) => {
                log_stop(refusal.reason());
                self.close().await;
                process.go_back();
                Event::Done
            }
            Phase::Refused(refusal) => {
                let report = async {
                    process.report(Some(refusal)).await;
                    std::future::pending().await
                };
                unless_stopped(process, report).await
            }
            Phase::Removed => {
                process.refuse_clients(self.server());
                unless_stopped(process, std::future::pending()).await
            }
            Phase::Draining => self.drain().await,
            Phase::Closing(result) => {
                match result {
                    Ok(Ended::Stopped) => {}
                    Ok(Ended::Removed) => log_stop("removed from the cluster"),
                    Err(error) => log_stop(&error.to_string()),
                }
                self.close().await;
                Event::Done
            }
            Phase::Exited(_) => Event::Done,
        }
    }

    fn member(&self) -> &Started {
        &self.running.as_ref().expect("this phase follows a start").0
    }

    fn server(&self) -> &P::Server {
        &self.running.as_ref().expect("this phase follows a start").1
    }

    async fn identify(&mut self) -> Event {
        match self.process.identify().await {
            Ok(Ok(identity)) => {
                self.identity = Some(identity);
                Event::Done
            }
            Ok(Err(Unidentified::Refused(refusal))) => Event::Refused(refusal),
            Ok(Err(Unidentified::Rejected(code, reason))) => Event::Rejected(code, reason),
            Ok(Err(Unidentified::Failed(error))) => Event::Failed(error.into()),
            Err(error) => Event::Failed(error),
        }
    }

    async fn open(&mut self, repaired: Option<&str>) -> Event {
        self.fetch = None;
        match self.start(repaired).await {
            Ok(()) => Event::Done,
            Err(error) if self.fetch.is_some() => Event::Damaged(error.to_string()),
            Err(error) if error.is_disk_full() => Event::DiskFull(error.to_string()),
            Err(error) if error.is_unreadable_data() => Event::Refused(Refusal::Corrupt(error.to_string())),
            Err(error) => Event::Failed(error),
        }
    }

    async fn start(&mut self, repaired: Option<&str>) -> Result<(), Error> {
        let identity = self.identity.clone().expect("the first phase has succeeded");
        let (start, hub) = self.process.open(&identity).await?;
        let state = start.applier.state();
        let raft = self.start_raft(start).await?;
        if let Some(founders) = identity.founders.clone() {
            raft.found(founders).await.map_err(Error::Founding)?;
        }
        if let Some(damage) = repaired {
            raft.record_fetched_checkpoint(damage);
        }
        raft.verdict().set(Cause::CatchingUp, true);
        let member = Started { identity, raft, state, hub };
        let server = self.process.go_live(&member).await?;
        let Identity { me, cluster, epoch, .. } = &member.identity;
        tracing::info!(local_member_id = %me, cluster_id = %cluster, %epoch, "member started");
        self.running = Some((member, server));
        Ok(())
    }

    /// Sets `fetch` if a peer's state can replace what has failed.
    async fn start_raft(&mut self, start: raft::Start) -> Result<Handle, Error> {
        let urls = self.options.initial_peer_urls.clone();
        let fetch = match self.options.simulator.clone() {
            None => CheckpointFetch::new(&start, urls),
            Some(simulator) => CheckpointFetch::simulated(&start, urls, simulator),
        };
        let started = host::start_raft(start, self.options.simulator.clone()).await.map_err(Error::from);
        self.fetch = fetch.filter(|_| started.as_ref().is_err_and(Error::is_damaged_checkpoint));
        started
    }

    async fn try_fetch(&self) -> io::Result<()> {
        self.fetch.as_ref().ok_or(io::ErrorKind::NotFound)?.run().await
    }

    async fn fetch_checkpoint(&self, damage: &str) -> Event {
        tracing::warn!(kind = "checkpoint", damage, "found damaged data");
        let election = self.options.timing.election;
        let deadline = Instant::now() + FETCH_TIMEOUTS * election;
        while let Err(error) = self.try_fetch().await {
            if error.kind() == io::ErrorKind::NotFound || Instant::now() >= deadline {
                tracing::warn!(%error, "cannot fetch the state from a peer");
                return Event::Damaged(damage.to_owned());
            }
            sleep(election).await;
        }
        Event::Done
    }

    async fn report_damage(&self, damage: &str) -> Event {
        self.process.report(Some(&Refusal::Corrupt(damage.to_owned()))).await;
        loop {
            sleep(FETCH_TIMEOUTS * self.options.timing.election).await;
            match self.try_fetch().await {
                Ok(()) => break,
                Err(error) => tracing::debug!(%error, "still cannot fetch the state from a peer"),
            }
        }
        self.process.report(None).await;
        Event::Done
    }

    /// Does `work` unless the member must stop running first.
    async fn supervise(&self, work: impl Future) -> Event {
        let Started { identity, raft, .. } = self.member();
        tokio::select! {
            biased;
            fault = raft.fault() => Event::Failed(fault.into()),
            () = raft.removed() => {
                tracing::warn!(
                    local_member_id = %identity.me,
                    "the member has been permanently removed from the cluster"
                );
                Event::Removed
            }
            reason = raft.diverged() => Event::Refused(Refusal::Diverged(reason)),
            reason = raft.copied() => Event::Refused(Refusal::Copied(reason)),
            reason = self.process.find_corruption(self.server()) => Event::Refused(Refusal::Corrupt(reason)),
            () = self.process.stop_requested() => Event::StopRequested,
            _ = work => Event::Done,
        }
    }

    async fn mark(&self, refusal: &Refusal) -> Event {
        // A member with corrupt data still has a valid log, and hands its leadership over. The others must not count.
        if !matches!(refusal, Refusal::Corrupt(_)) {
            self.member().raft.shutdown(Duration::ZERO).await;
        }
        self.process.mark(refusal).await.map_or_else(Event::Failed, |()| Event::Done)
    }

    /// Raft must outlive the requests in flight, because clients do not retry a failed write.
    async fn drain(&self) -> Event {
        log_stop("shutdown requested");
        tokio::select! {
            biased;
            () = self.process.drain_clients(self.server()) => {}
            () = wait_for_isolation(self.member(), self.options.timing.heartbeat) => {}
            _ = self.member().raft.fault() => {}
        }
        Event::Done
    }

    async fn close(&self) {
        self.process.refuse_clients(self.server());
        let raft = &self.member().raft;
        raft.shutdown(raft.request_timeout()).await;
    }
}

async fn unless_stopped(process: &impl Process, work: impl Future<Output = Event>) -> Event {
    tokio::select! {
        biased;
        event = work => event,
        () = process.stop_requested() => Event::StopRequested,
    }
}

async fn wait_for_space(reason: &str) -> Event {
    tracing::warn!(reason, "waiting for free space to start");
    sleep(SPACE_RETRY).await;
    Event::Done
}

fn log_stop(reason: &str) {
    tracing::info!(reason, "stopping");
}

/// Resolves when the member is connected to neither a leader nor a quorum, so no write can complete.
async fn wait_for_isolation(Started { raft, state, .. }: &Started, poll_interval: Duration) {
    loop {
        sleep(poll_interval).await;
        let status = raft.status();
        let peers = raft.peers();
        let members = state.members();
        let is_connected = |id| peers.iter().any(|peer| peer.id == id && peer.active_since.is_some());
        let reachable = members.voters().filter(|voter| voter.id == status.me || is_connected(voter.id));
        if !status.leader.is_some_and(is_connected) && reachable.count() <= members.voters().count() / 2 {
            return;
        }
    }
}
