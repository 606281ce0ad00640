//! A cluster behind the fault-injecting proxy, with its clients and the checks for liveness and safety.
//!
//! Methods identify a member by its index in [`Cluster::members`].

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{join_all, select_ok};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::TestContext;
use kvorum_testkit::history::{Event, FIRST_REVISION, Outcome, check, check_watch};
use kvorum_testkit::load::{PREFIX, events};
use kvorum_testkit::member::Member;
use kvorum_testkit::network::{LinkFault, Network};
use kvorum_testkit::process::Launch;
use kvorum_testkit::proxy::Proxy;
use kvorum_testkit::wait::{holds, until};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::workload::{Recorder, RecordingClient, record_watch};

/// Writes must resume within this many election timeouts.
const RECOVERY_TIMEOUTS: u32 = 10;
/// The port on which a member listens for peers. The proxy listens on the advertised port.
const BACKEND_PORT: u16 = 12380;

pub(crate) struct Testbed<'a> {
    pub(crate) ctx: &'a TestContext,
    pub(crate) cluster: Cluster,
    pub(crate) network: Network,
    proxies: HashMap<String, Proxy>,
    /// Removed members keep their addresses, so that their clients never reach another test's cluster.
    retired: Vec<Member>,
    recorder: Arc<Recorder>,
    clients: JoinSet<()>,
    watchers: JoinSet<()>,
    watched: BTreeMap<String, watch::Receiver<Vec<Event>>>,
}

impl<'a> Testbed<'a> {
    /// Bootstraps a cluster and waits until every member is ready.
    pub(crate) async fn new(ctx: &'a TestContext, plan: ClusterConfig) -> Testbed<'a> {
        let mut testbed = Testbed {
            ctx,
            cluster: Cluster::prepare(ctx, plan),
            network: Network::default(),
            proxies: HashMap::new(),
            retired: Vec::new(),
            recorder: Arc::default(),
            clients: JoinSet::new(),
            watchers: JoinSet::new(),
            watched: BTreeMap::new(),
        };
        for index in testbed.all() {
            testbed.start(index).await;
        }
        for member in &mut testbed.cluster.members {
            member.ready().await;
        }
        testbed
    }

    pub(crate) fn all(&self) -> Vec<usize> {
        (0..self.cluster.members.len()).collect()
    }

    pub(crate) fn election_timeout(&self) -> Duration {
        self.cluster.config.election
    }

    /// Reorders the members so that the leader has index 0.
    pub(crate) async fn sort_leader_first(&mut self) {
        let leader = self.cluster.leadership().await.leader;
        self.cluster.members.rotate_left(leader);
    }

    /// Starts a member and its proxy. The first start also opens a watch on the member.
    pub(crate) async fn start(&mut self, index: usize) {
        let member = &mut self.cluster.members[index];
        let advertised: SocketAddr =
            member.peer_url.trim_start_matches("http://").parse().expect("a peer address");
        let backend = SocketAddr::new(advertised.ip(), BACKEND_PORT);
        member.flags.retain(|flag| !flag.starts_with("--listen-peer-urls="));
        member.flags.push(format!("--listen-peer-urls=http://{backend}"));
        let listener = TcpListener::bind(advertised).await.expect("bind the advertised peer address");
        member.start();
        let proxy = self.network.proxy(member.name.clone(), member.process().proc_dir(), listener, backend);
        self.proxies.insert(member.name.clone(), proxy);
        self.watched.entry(member.name.clone()).or_insert_with(|| {
            let (sender, receiver) = watch::channel(Vec::new());
            self.watchers.spawn(record_watch(member.client().clone(), sender));
            receiver
        });
    }

    /// Sends SIGKILL and closes the proxy's port, so that peers see refused connections.
    pub(crate) async fn kill(&mut self, index: usize) {
        let member = &mut self.cluster.members[index];
        member.kill();
        if let Some(proxy) = self.proxies.remove(&member.name) {
            proxy.close().await;
        }
    }

    /// Stops a member that was removed from the cluster, and takes it out of the member list.
    pub(crate) async fn retire(&mut self, index: usize) {
        self.kill(index).await;
        self.retired.push(self.cluster.members.remove(index));
    }

    pub(crate) fn inject_one_way(&self, from: usize, to: usize, fault: LinkFault) {
        self.network.inject(&self.cluster.members[from].name, &self.cluster.members[to].name, fault);
    }

    pub(crate) fn inject_both_ways(&self, one: usize, other: usize, fault: LinkFault) {
        self.inject_one_way(one, other, fault);
        self.inject_one_way(other, one, fault);
    }

    /// Returns a client whose calls time out after `timeouts` election timeouts.
    pub(crate) fn client(&self, index: usize, timeouts: u32) -> RecordingClient {
        RecordingClient::new(&self.recorder, &self.cluster.members[index], timeouts * self.election_timeout())
    }

    /// Starts a writer and a separate reader, which continues while writes block.
    pub(crate) fn start_clients(&mut self, index: usize, seed: u64) {
        for read_only in [false, true] {
            let seed = (seed << 8) + self.clients.len() as u64;
            self.clients.spawn(self.client(index, 2).run(seed, read_only));
        }
    }

    /// Asserts that one of `members` acknowledges a new write within ten election timeouts. Returns its revision.
    pub(crate) async fn expect_write(&self, members: &[usize]) -> i64 {
        // Attempts overlap, so that one that was sent to a lost leader does not hold up the next.
        let attempts = (0..2 * RECOVERY_TIMEOUTS).flat_map(|attempt| {
            members.iter().map(move |&index| {
                Box::pin(async move {
                    sleep(attempt * self.election_timeout() / 2).await;
                    self.client(index, RECOVERY_TIMEOUTS).put(0).await
                })
            })
        });
        let limit = RECOVERY_TIMEOUTS * self.election_timeout();
        let error = match timeout(limit, select_ok(attempts)).await {
            Ok(Ok((Outcome::Written(revision), _))) => return revision,
            Ok(Ok((other, _))) => format!("{other:?}"),
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        let names: Vec<_> = members.iter().map(|&index| &self.cluster.members[index].name).collect();
        panic!("no write succeeded on {names:?} within {limit:?}: {error}\n{}", self.describe().await);
    }

    /// Repeats [`Self::expect_write`] for `duration`, because a fault may take time to cause an outage.
    pub(crate) async fn expect_writes_for(&self, members: &[usize], duration: Duration) {
        let (end, mut longest) = (Instant::now() + duration, Duration::ZERO);
        loop {
            let started = Instant::now();
            self.expect_write(members).await;
            longest = longest.max(started.elapsed());
            if started >= end {
                return self.ctx.note(&format!("longest wait for a write: {} ms", longest.as_millis()));
            }
            sleep(self.election_timeout() / 4).await;
        }
    }

    pub(crate) async fn expect_write_on_every_member(&self) {
        join_all(self.all().chunks(1).map(|member| self.expect_write(member))).await;
    }

    /// Returns each member's Raft status, for failure messages.
    async fn describe(&self) -> String {
        let lines = self.cluster.members.iter().map(async |member| {
            match member.client().clone().with_call_timeout(self.election_timeout()).status().await {
                Ok(status) => format!(
                    "{} ({:x}): leader {:x}, term {}, index {}, applied {}",
                    member.name,
                    status.header.unwrap_or_default().member_id,
                    status.leader,
                    status.raft_term,
                    status.raft_index,
                    status.raft_applied_index
                ),
                Err(error) => format!("{}: {error}", member.name),
            }
        });
        join_all(lines).await.join("\n")
    }

    /// Stops the clients and checks the watches, the history and the stores. Every member must be running.
    pub(crate) async fn verify(mut self) {
        self.network.heal();
        self.expect_write_on_every_member().await;
        assert!(self.clients.try_join_next().is_none(), "a client panicked");
        self.clients.shutdown().await;
        let last = self.expect_write(&[0]).await;
        let log =
            events(&self.cluster.client(), PREFIX, FIRST_REVISION, |event| event.revision >= last).await;
        self.verify_watches(&log, last).await;
        let summary = check(&self.recorder.operations(), &log).unwrap_or_else(|error| panic!("{error}"));
        self.cluster.assert_equal_stores().await;
        self.ctx.note(&format!(
            "verified {} operations and {} events",
            summary.written + summary.reads,
            log.len()
        ));
    }

    /// Only the watch on a removed member may end before revision `last`.
    async fn verify_watches(&mut self, log: &[Event], last: i64) {
        for member in &self.cluster.members {
            let goal = format!("the watch on {} to reach revision {last}", member.name);
            until(&goal, RECOVERY_TIMEOUTS * self.election_timeout(), async || {
                let revision = self.watched[&member.name].borrow().last().map(|event| event.revision);
                holds(revision >= Some(last), revision)
            })
            .await;
        }
        assert!(self.watchers.try_join_next().is_none(), "a watcher panicked");
        for (name, events) in &self.watched {
            check_watch(&events.borrow(), log).unwrap_or_else(|error| panic!("watch on {name}: {error}"));
        }
    }
}

/// Describes a helper process whose output is shown if the test fails.
pub(crate) fn launch(ctx: &TestContext, program: PathBuf, arguments: Vec<String>) -> Launch {
    let log = ctx.log_file(&program.file_name().expect("a program name").to_string_lossy());
    Launch { program, arguments, environment: Vec::new(), dir: ctx.dir().to_owned(), log }
}
