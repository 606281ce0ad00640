//! Whole clusters in one process: real TCP on loopback, real files, a Raft thread per member.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::timeout;

mod far;
mod fault;
mod feature_level;
mod links;
mod old_peer;
mod outage;
mod storage_suite;

use super::*;
use crate::election::failover::Failover;
use crate::transport::message::{Leadership, Reply};
use kvorum_core::clock::WallClock;
use kvorum_core::membership::{Change, Member, Refusal};
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, LeaseId, LogIndex, MemberId, Revision, Term};
use kvorum_state::apply::{Applier, Command, State};
use kvorum_state::mvcc::{KeyRange, PutOp, RangeOp};
use kvorum_storage::Checkpoints;
use kvorum_storage::fs::{Disk, Fs};
use kvorum_storage::wal::{self, Wal};
use kvorum_telemetry::metrics::Metrics;

/// Far longer than any test needs, even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);
const TIMING: Timing = Timing { heartbeat: Duration::from_millis(50), election: Duration::from_millis(500) };
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// For tests that need an election timeout, but assert that the term stays. A stall of a busy machine is shorter.
const STEADY: Timing = Timing { heartbeat: Duration::from_millis(50), election: Duration::from_secs(4) };
/// With this timing, no election timer fires within [`PATIENCE`].
const SLOW: Timing = Timing { heartbeat: Duration::from_millis(50), election: Duration::from_secs(50) };

/// One member, whose disk and address survive restarts.
struct TestMember {
    id: MemberId,
    disk: TempDir,
    port: u16,
    listener: Arc<TcpListener>,
    isolated: Arc<AtomicBool>,
    /// Its DNS lookups time out.
    nameless: Arc<AtomicBool>,
    accepted: Arc<Mutex<Vec<std::net::TcpStream>>>,
    link_faults: links::Faults,
    wall_clock: WallClock,
    feature_levels: FeatureLevels,
    running: Option<Running>,
}

struct Running {
    handle: Handle,
    state: State,
    accepting: JoinHandle<()>,
}

struct TestCluster {
    members: HashMap<u64, TestMember>,
    snapshot_count: u64,
    timing: Timing,
}

impl TestMember {
    async fn new(id: u64) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        Self {
            id: MemberId(id),
            disk: tempfile::tempdir().unwrap(),
            port: listener.local_addr().unwrap().port(),
            listener: Arc::new(listener),
            isolated: Arc::default(),
            nameless: Arc::default(),
            accepted: Arc::default(),
            link_faults: links::Faults::default(),
            wall_clock: WallClock::system(),
            feature_levels: FeatureLevels::default(),
            running: None,
        }
    }

    fn as_member(&self, is_learner: bool) -> Member {
        let peer_urls = vec![format!("http://m{}.test:{}", self.id.0, self.port)];
        Member { id: self.id, name: String::new(), peer_urls, client_urls: vec![], is_learner }
    }

    fn start(&mut self, snapshot_count: u64, timing: Timing) {
        self.start_on(Arc::new(Disk::default()), snapshot_count, timing);
    }

    fn options(&self, fs: Arc<dyn Fs>, snapshot_count: u64, timing: Timing) -> Start {
        let options = wal::Options { segment_bytes: 1 << 20, ..wal::Options::default() };
        let (wal, recovered) = Wal::open_on(fs.clone(), &self.disk.path().join("wal"), options).unwrap();
        let checkpoints = Checkpoints::open_on(fs, &self.disk.path().join("snap"), 2).unwrap();
        let applier = Applier::new();
        let (isolated, nameless) = (Arc::clone(&self.isolated), Arc::clone(&self.nameless));
        Start {
            me: self.id,
            cluster: ClusterId(7),
            epoch: Epoch::default(),
            wal,
            recovered,
            checkpoints,
            applier,
            timing,
            wall_clock: self.wall_clock.clone(),
            snapshot_count,
            catchup_entries: 5,
            pre_vote: true,
            max_request_bytes: 1 << 20,
            managed_membership: false,
            resources: None,
            feature_levels: self.feature_levels.clone(),
            lineage: Default::default(),
            strict_peer_urls: false,
            scrub_bytes_per_second: 0,
            transfer: Default::default(),
            on_applied: Box::new(|_, _| {}),
            metrics: Metrics::new(false),
            peer_urls: self.as_member(false).peer_urls,
            tls: kvorum_tls::Connector::default(),
            names: Names::by(move |_| {
                let answer = if isolated.load(Ordering::SeqCst) {
                    Err(io::ErrorKind::NotFound.into())
                } else if nameless.load(Ordering::SeqCst) {
                    Err(io::ErrorKind::TimedOut.into())
                } else {
                    Ok(vec![IpAddr::from(Ipv4Addr::LOCALHOST)])
                };
                async move { answer }
            }),
        }
    }

    fn start_on(&mut self, fs: Arc<dyn Fs>, snapshot_count: u64, timing: Timing) {
        let options = self.options(fs, snapshot_count, timing);
        let state = options.applier.state();
        let handle = crate::start(options).unwrap();
        let accepting = tokio::spawn(accept(
            Arc::clone(&self.listener),
            handle.clone(),
            Arc::clone(&self.isolated),
            Arc::clone(&self.accepted),
            self.link_faults.clone(),
        ));
        self.running = Some(Running { handle, state, accepting });
    }

    /// Stops the member as kill -9 would, without a leadership transfer, and closes its connections.
    async fn crash(&mut self) {
        let running = self.running.take().unwrap();
        running.accepting.abort();
        running.handle.parts.tasks.stop.cancel();
        running.handle.parts.stopped.cancelled().await;
        self.cut();
    }

    fn cut(&self) {
        for stream in self.accepted.lock().drain(..) {
            let _ = stream.shutdown(std::net::Shutdown::Both);
        }
    }
}

async fn accept(
    listener: Arc<TcpListener>,
    handle: Handle,
    isolated: Arc<AtomicBool>,
    accepted: Arc<Mutex<Vec<std::net::TcpStream>>>,
    link_faults: links::Faults,
) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        if isolated.load(Ordering::SeqCst) {
            continue;
        }
        let stream = stream.into_std().unwrap();
        accepted.lock().push(stream.try_clone().unwrap());
        link_faults.serve(&handle, tokio::net::TcpStream::from_std(stream).unwrap()).await;
    }
}

impl TestCluster {
    async fn found(ids: impl IntoIterator<Item = u64>) -> Self {
        Self::found_with(ids, 10_000, TIMING).await
    }

    async fn found_with(ids: impl IntoIterator<Item = u64>, snapshot_count: u64, timing: Timing) -> Self {
        let mut cluster = Self { members: HashMap::new(), snapshot_count, timing };
        for id in ids {
            cluster.members.insert(id, TestMember::new(id).await);
        }
        cluster.start_all().await;
        cluster
    }

    async fn start_all(&mut self) {
        let list: Vec<_> = self.members.values().map(|member| member.as_member(false)).collect();
        for member in self.members.values_mut() {
            member.start(self.snapshot_count, self.timing);
        }
        for member in self.members.values() {
            member.running.as_ref().unwrap().handle.found(list.clone()).await.unwrap();
        }
    }

    /// Waits until the member has measured an offset of about `by`, or twice that, to every other clock.
    async fn sees_clocks_apart(&self, id: u64, by: Duration) {
        let near = |difference: Duration, from: Duration| difference.abs_diff(from) < PATIENCE;
        let all_seen = || {
            self.handle(id).peers().iter().all(|peer| {
                let apart = peer.clock.map(|clock| clock.at_least());
                apart.is_some_and(|apart| near(apart, by) || near(apart, 2 * by))
            })
        };
        let seen = async {
            while !all_seen() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        timeout(PATIENCE, seen).await.expect("the clocks are compared");
    }

    fn handle(&self, id: u64) -> &Handle {
        &self.members[&id].running.as_ref().unwrap().handle
    }

    fn failover(&self, id: u64) -> &Failover {
        &self.handle(id).parts.server.control.failover
    }

    fn state(&self, id: u64) -> &State {
        &self.members[&id].running.as_ref().unwrap().state
    }

    fn start(&mut self, id: u64) {
        let (snapshot_count, timing) = (self.snapshot_count, self.timing);
        self.members.get_mut(&id).unwrap().start(snapshot_count, timing);
    }

    async fn crash(&mut self, id: u64) {
        self.members.get_mut(&id).unwrap().crash().await;
    }

    /// Starts an empty member that is not in the cluster yet.
    async fn newcomer(&mut self, id: u64, is_learner: bool) -> Member {
        let mut member = TestMember::new(id).await;
        member.start(self.snapshot_count, self.timing);
        let as_member = member.as_member(is_learner);
        self.members.insert(id, member);
        as_member
    }

    fn running(&self) -> Vec<u64> {
        let running = self.members.iter().filter(|(_, member)| member.running.is_some());
        running.map(|(id, _)| *id).collect()
    }

    /// Returns the leader once all of `ids` agree on it.
    async fn leader_of(&self, ids: &[u64]) -> u64 {
        loop {
            let first = self.wait(ids[0], |status| status.leader.is_some()).await;
            let mut agreed = true;
            for id in ids {
                let status =
                    self.wait(*id, |status| status.leader.is_some() && status.term >= first.term).await;
                agreed &= (status.leader, status.term) == (first.leader, first.term);
            }
            if agreed && ids.contains(&first.leader.unwrap().0) {
                return first.leader.unwrap().0;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn leader(&self) -> u64 {
        self.leader_of(&self.running()).await
    }

    async fn wait(&self, id: u64, until: impl FnMut(&Status) -> bool) -> Status {
        let mut status = self.handle(id).subscribe();
        let waited = timeout(PATIENCE, status.wait_for(until)).await;
        *waited.unwrap_or_else(|_| panic!("member {id} stays at {:?}", self.handle(id).status())).unwrap()
    }

    /// Waits until the links to all other members are up.
    async fn linked(&self, id: u64) {
        let others = self.members.len() - 1;
        let links = async {
            let is_up = |peer: &PeerState| peer.active_since.is_some();
            while self.handle(id).peers().iter().filter(|peer| is_up(peer)).count() < others {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        timeout(PATIENCE, links).await.expect("the links come up");
    }

    async fn wait_applied(&self, id: u64, index: LogIndex) {
        let deadline = tokio::time::Instant::now() + PATIENCE;
        self.handle(id).parts.applied.wait(index.0, deadline).await.unwrap();
    }

    async fn put(&self, at: u64, key: &str) -> Result<Proposed, Error> {
        timeout(PATIENCE, self.handle(at).propose(put(key))).await.unwrap()
    }

    fn version(&self, at: u64, key: &str) -> i64 {
        let answer = self.state(at).store().range(&range(key)).unwrap();
        answer.kvs.first().map_or(0, |kv| kv.version)
    }

    async fn change(&self, at: u64, change: Change) -> Result<Vec<Member>, Error> {
        self.change_on(at, change, condition()).await
    }

    async fn change_on(&self, at: u64, change: Change, on: Condition) -> Result<Vec<Member>, Error> {
        timeout(PATIENCE, self.handle(at).change(change, on)).await.unwrap()
    }

    /// Promotes the learner as soon as it has caught up.
    async fn promote(&self, at: u64, id: u64) -> Vec<Member> {
        loop {
            match self.change(at, Change::Promote(MemberId(id))).await {
                Ok(members) => return members,
                Err(Error::Refused(Refusal::LearnerNotReady)) => tokio::time::sleep(POLL_INTERVAL).await,
                Err(other) => panic!("{other}"),
            }
        }
    }

    async fn removed(&self, id: u64) {
        timeout(PATIENCE, self.handle(id).removed()).await.unwrap();
    }

    async fn isolate(&self, id: u64) {
        self.members[&id].isolated.store(true, Ordering::SeqCst);
        // The other members reconnect at once.
        self.members.values().for_each(TestMember::cut);
        let alone = async {
            while self.handle(id).peers().iter().any(|peer| peer.active_since.is_some()) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        timeout(PATIENCE, alone).await.expect("its links go down");
        // Before it noticed, it may have redialed a known address.
        self.members.values().for_each(TestMember::cut);
    }

    fn reunite(&self, id: u64) {
        self.members[&id].isolated.store(false, Ordering::SeqCst);
    }
}

fn condition() -> Condition {
    Condition { expected: None, strict: false, max_learners: 1, by_manager: false }
}

fn put(key: &str) -> Command {
    Command::Put(PutOp {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::from_static(b"value"),
        lease: LeaseId(0),
        prev_kv: false,
        ignore_value: false,
        ignore_lease: false,
    })
}

fn range(key: &str) -> RangeOp {
    RangeOp {
        range: KeyRange::One(Bytes::copy_from_slice(key.as_bytes())),
        limit: 0,
        revision: Revision(0),
        sort: None,
        keys_only: false,
        count_only: false,
        min_mod_revision: Revision(0),
        max_mod_revision: Revision(0),
        min_create_revision: Revision(0),
        max_create_revision: Revision(0),
        serializable: true,
    }
}

#[tokio::test]
async fn one_member_leads_at_once_and_knows_everything_after_a_crash() {
    let mut cluster = TestCluster::found([1]).await;
    assert_eq!(cluster.leader().await, 1);
    let first = cluster.put(1, "a").await.unwrap();
    for _ in 0..100 {
        cluster.put(1, "b").await.unwrap();
    }
    cluster.crash(1).await;
    cluster.start(1);
    // Committed writes are visible before any election.
    assert_eq!(cluster.version(1, "a"), 1);
    cluster.leader().await;
    timeout(PATIENCE, cluster.handle(1).read_index()).await.unwrap().unwrap();
    assert_eq!(cluster.version(1, "b"), 100);
    let next = cluster.put(1, "a").await.unwrap();
    assert!(next.index > first.index && next.term > first.term, "{next:?}");
    assert_eq!(cluster.version(1, "a"), 2);
}

#[tokio::test]
async fn a_member_that_has_stopped_has_left_on_its_disk_how_far_it_was() {
    let mut cluster = TestCluster::found([1]).await;
    cluster.leader().await;
    let put = cluster.put(1, "key").await.unwrap();
    cluster.crash(1).await;
    let disk = cluster.members[&1].disk.path();
    let left = RaftFiles::read_only(&disk.join("wal"), &disk.join("snap")).inspect();
    assert_eq!(left.applied, put.index.0, "without the others it would serve less than before");
}

#[tokio::test]
async fn the_first_election_is_for_the_second_term_and_each_later_one_for_the_next() {
    let mut alone = TestCluster::found([1]).await;
    alone.leader().await;
    assert_eq!(alone.handle(1).status().term, Term(2), "the founding entry lies at term 1");
    alone.crash(1).await;
    alone.start(1);
    alone.leader().await;
    assert_eq!(alone.handle(1).status().term, Term(3));
    let newcomer = alone.newcomer(2, true).await;
    assert_eq!(alone.handle(2).status().term, Term(0), "it has not heard of the cluster");
    alone.change(1, Change::Add(newcomer)).await.unwrap();
    alone.wait(2, |status| status.term == Term(3) && status.leader == Some(MemberId(1))).await;

    let three = TestCluster::found_with([1, 2, 3], 10_000, SLOW).await;
    assert_eq!(three.leader().await, 1, "nobody else campaigns within the patience");
    assert_eq!(three.put(3, "key").await.unwrap().term, Term(2));
}

#[tokio::test]
async fn every_applied_entry_counts_whatever_it_carries() {
    let mut cluster = TestCluster::found([1, 2, 3]).await;
    for _ in 0..2 {
        let leader = cluster.leader().await;
        for id in cluster.running() {
            // The read index is the leader's first entry, which is blank.
            timeout(PATIENCE, cluster.handle(id).read_index()).await.unwrap().unwrap();
            let status = cluster.handle(id).status();
            assert_eq!(cluster.state(id).applied(), (status.applied, status.term));
            assert!(status.committed >= status.applied, "{status:?}");
            let raft = &cluster.handle(id).parts.raft;
            let followed = async {
                let mut metrics = raft.metrics();
                while types::client_index(metrics.borrow_watched().last_applied) < status.applied.0 {
                    WatchReceiver::changed(&mut metrics).await.unwrap();
                }
                types::client_index(metrics.borrow_watched().last_applied)
            };
            assert_eq!(timeout(PATIENCE, followed).await.unwrap(), cluster.handle(id).status().applied.0);
        }
        if cluster.running().len() == 3 {
            cluster.crash(leader).await;
        }
    }
}

#[tokio::test]
async fn every_member_takes_proposals_and_answers_after_it_applied_them() {
    let cluster = TestCluster::found([1, 2, 3]).await;
    let leader = cluster.leader().await;
    for id in [1, 2, 3] {
        cluster.put(id, "key").await.unwrap();
        assert!(cluster.version(id, "key") >= 1, "the answer means that a read here sees it");
    }
    for id in [1, 2, 3] {
        timeout(PATIENCE, cluster.handle(id).read_index()).await.unwrap().unwrap();
        assert_eq!(cluster.version(id, "key"), 3);
        let status = cluster.handle(id).status();
        assert_eq!((status.me, status.leader), (MemberId(id), Some(MemberId(leader))));
        assert!(status.applied >= LogIndex(5), "membership, blank and three writes: {status:?}");
        cluster.linked(id).await;
    }
    let too_large = Command::Put(PutOp { value: vec![0; 2 << 20].into(), ..put_op("large") });
    assert_eq!(cluster.handle(leader).propose(too_large).await, Err(Error::TooLarge));
}

fn put_op(key: &str) -> PutOp {
    match put(key) {
        Command::Put(op) => op,
        _ => unreachable!("a put is a put"),
    }
}

#[tokio::test]
async fn a_crashed_leader_is_replaced_and_comes_back_as_a_follower() {
    let mut cluster = TestCluster::found([1, 2, 3]).await;
    let old = cluster.leader().await;
    cluster.put(old, "before").await.unwrap();
    cluster.crash(old).await;
    let new = cluster.leader().await;
    assert_ne!(old, new);
    let written = cluster.put(new, "after").await.unwrap();
    cluster.start(old);
    cluster.wait_applied(old, written.index).await;
    assert_eq!((cluster.version(old, "before"), cluster.version(old, "after")), (1, 1));
    cluster.wait(old, |status| status.leader == Some(MemberId(new)) && status.role == Role::Follower).await;
}

#[tokio::test]
async fn a_learner_is_added_promoted_and_removed() {
    let mut cluster = TestCluster::found([1]).await;
    cluster.leader().await;
    cluster.put(1, "key").await.unwrap();
    let learner = cluster.newcomer(2, true).await;
    let members = cluster.change(1, Change::Add(learner.clone())).await.unwrap();
    assert_eq!(members.iter().filter(|member| member.is_learner).count(), 1);
    let again = cluster.change(1, Change::Add(learner)).await;
    assert_eq!(again, Err(Error::Refused(Refusal::IdExists)));
    cluster.wait(2, |status| status.role == Role::Learner && status.leader == Some(MemberId(1))).await;
    let members = cluster.promote(1, 2).await;
    assert!(members.iter().all(|member| !member.is_learner), "{members:?}");
    cluster.wait(2, |status| status.role == Role::Follower).await;
    // The member to be removed forwards the request to the leader.
    cluster.change(2, Change::Remove(MemberId(2))).await.unwrap();
    cluster.removed(2).await;
    cluster.put(1, "alone").await.unwrap();
}

#[tokio::test]
async fn the_leader_itself_can_be_removed_down_to_one_member() {
    let cluster = TestCluster::found([1, 2, 3]).await;
    let first = cluster.leader().await;
    let members = cluster.change(first, Change::Remove(MemberId(first))).await.unwrap();
    assert_eq!(members.len(), 2);
    cluster.removed(first).await;
    let two: Vec<u64> = members.iter().map(|member| member.id.0).collect();
    let second = cluster.leader_of(&two).await;
    cluster.change(second, Change::Remove(MemberId(second))).await.unwrap();
    cluster.removed(second).await;
    let last = two.into_iter().find(|id| *id != second).unwrap();
    assert_eq!(cluster.leader_of(&[last]).await, last);
    cluster.put(last, "alone").await.unwrap();
    let none_left = cluster.change(last, Change::Remove(MemberId(last))).await;
    assert!(matches!(none_left, Err(Error::Refused(_))), "{none_left:?}");
}

#[tokio::test]
async fn a_change_decided_on_an_old_membership_is_refused() {
    let mut cluster = TestCluster::found([1]).await;
    cluster.leader().await;
    let seen = cluster.wait(1, |status| status.membership_index.0 > 0).await.membership_index.0;
    let (first, second) = (cluster.newcomer(2, true).await, cluster.newcomer(3, true).await);
    let on = Condition { expected: Some(seen), max_learners: 2, ..condition() };
    cluster.change_on(1, Change::Add(first), on).await.unwrap();
    let refused = cluster.change_on(1, Change::Add(second), on).await;
    assert!(
        matches!(refused, Err(Error::Refused(Refusal::Moved { seen: at, now })) if at == seen && now > seen),
        "{refused:?}"
    );
}

#[tokio::test]
async fn strict_rules_count_members_that_never_started_as_missing() {
    let mut cluster = TestCluster::found([1, 2, 3]).await;
    let leader = cluster.leader().await;
    let fourth = cluster.newcomer(4, false).await;
    let strict = Condition { strict: true, ..condition() };
    // No member has published its name yet.
    let refused = cluster.change_on(leader, Change::Add(fourth), strict).await;
    assert_eq!(refused, Err(Error::Refused(Refusal::NotEnoughStarted)));
}

#[tokio::test]
async fn leadership_moves_to_a_voter_when_the_leader_is_asked() {
    let cluster = TestCluster::found([1, 2, 3]).await;
    let leader = cluster.leader().await;
    let other = [1, 2, 3].into_iter().find(|id| *id != leader).unwrap();
    assert_eq!(cluster.handle(other).move_leader(MemberId(other)).await, Err(Error::NotLeader));
    assert_eq!(cluster.handle(leader).move_leader(MemberId(99)).await, Err(Error::BadTransferee));
    cluster.handle(leader).move_leader(MemberId(other)).await.unwrap();
    assert_eq!(cluster.leader().await, other);
    cluster.put(leader, "still").await.unwrap();
}

/// A new leader needs new links in both directions.
#[tokio::test]
async fn a_new_leader_is_written_to_while_nobody_answers_for_names() {
    let cluster = TestCluster::found_with([1, 2, 3], 10_000, SLOW).await;
    let leader = cluster.leader().await;
    for id in [1, 2, 3] {
        cluster.linked(id).await;
    }
    cluster.members.values().for_each(|member| member.nameless.store(true, Ordering::SeqCst));
    let other = [1, 2, 3].into_iter().find(|id| *id != leader).unwrap();
    cluster.handle(leader).move_leader(MemberId(other)).await.unwrap();
    for id in [1, 2, 3] {
        cluster.put(id, "key").await.unwrap();
    }
    // Broken links also reconnect.
    let broken = std::time::Instant::now();
    cluster.members.values().for_each(TestMember::cut);
    let is_new = |peer: &PeerState| peer.active_since.is_some_and(|since| since > broken);
    let all_are_new = async {
        for id in [1, 2, 3] {
            while !cluster.handle(id).peers().iter().all(is_new) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    };
    timeout(PATIENCE, all_are_new).await.expect("the links come up again");
}

/// A leader refuses writes during a transfer, so it must not start one that cannot finish.
#[tokio::test]
async fn a_leader_goes_on_when_whoever_is_to_take_over_is_away() {
    let mut cluster = TestCluster::found_with([1, 2, 3], 10_000, SLOW).await;
    let leader = cluster.leader().await;
    let away = [1, 2, 3].into_iter().find(|id| *id != leader).unwrap();
    cluster.crash(away).await;
    let handle = cluster.handle(leader);
    let (term, soon) = (handle.status().term, tokio::time::Instant::now() + Duration::from_secs(1));
    let moved = handle.parts.transfer.move_to(MemberId(away), soon).await;
    assert_eq!(moved, Err(Error::TimeoutLeaderTransfer));
    cluster.put(leader, "still").await.unwrap();
    assert_eq!((handle.status().term, handle.status().leader), (term, Some(MemberId(leader))));
}

#[tokio::test]
async fn a_leader_that_stops_hands_over_first() {
    let mut cluster = TestCluster::found_with([1, 2, 3], 10_000, SLOW).await;
    let leader = cluster.leader().await;
    let term = cluster.handle(leader).status().term;
    let running = cluster.members.get_mut(&leader).unwrap().running.take().unwrap();
    running.handle.shutdown(PATIENCE).await;
    running.accepting.abort();
    assert_eq!(running.handle.propose(put("late")).await, Err(Error::Stopped));
    assert_eq!(running.handle.read_index().await, Err(Error::Stopped));
    let new = cluster.leader().await;
    assert_eq!(cluster.handle(new).status().term, Term(term.0 + 1));
}

#[tokio::test]
async fn a_newcomer_gets_the_checkpoint_when_the_log_does_not_reach_back() {
    let mut cluster = TestCluster::found_with([1], 20, TIMING).await;
    cluster.leader().await;
    for n in 0..200 {
        cluster.put(1, &format!("key-{n}")).await.unwrap();
    }
    let purged = |status: &Status| status.applied.0 > 200;
    cluster.wait(1, purged).await;
    while cluster.handle(1).parts.raft.metrics().borrow_watched().purged.is_none() {
        cluster.put(1, "more").await.unwrap();
    }
    let learner = cluster.newcomer(2, true).await;
    cluster.change(1, Change::Add(learner)).await.unwrap();
    let last = cluster.put(1, "last").await.unwrap();
    cluster.wait_applied(2, last.index).await;
    for key in ["key-0", "key-199", "last"] {
        assert_eq!(cluster.version(2, key), 1, "{key}");
    }
    assert_eq!(cluster.state(2).members().to_vec(), cluster.state(1).members().to_vec());
    // The snapshot is durable, and replication continues from it.
    cluster.crash(2).await;
    cluster.start(2);
    assert_eq!(cluster.version(2, "key-0"), 1);
    let next = cluster.put(1, "next").await.unwrap();
    cluster.wait_applied(2, next.index).await;
    assert_eq!(cluster.version(2, "next"), 1);
}

#[tokio::test]
async fn no_proposal_is_applied_twice_while_leaders_come_and_go() {
    let mut cluster = TestCluster::found([1, 2, 3]).await;
    let (mut acknowledged, mut doubtful) = (Vec::new(), Vec::new());
    for round in 0..3 {
        let leader = cluster.leader().await;
        let mut writers = Vec::new();
        for id in [1, 2, 3] {
            for n in 0..50 {
                let (key, handle) = (format!("{round}-{id}-{n}"), cluster.handle(id).clone());
                writers.push((id, tokio::spawn(async move { (handle.propose(put(&key)).await, key) })));
            }
        }
        // All proposals are in flight by now, and few have completed.
        tokio::time::sleep(POLL_INTERVAL).await;
        cluster.crash(leader).await;
        for (id, writer) in writers {
            let (answer, key) = timeout(PATIENCE, writer).await.unwrap().unwrap();
            match answer {
                Ok(_) => acknowledged.push(key),
                Err(Error::Stopped) if id == leader => doubtful.push(key),
                Err(other) => panic!("{key} of a member that lives was not written: {other}"),
            }
        }
        cluster.start(leader);
    }
    let reader = cluster.leader().await;
    timeout(PATIENCE, cluster.handle(reader).read_index()).await.unwrap().unwrap();
    for key in &acknowledged {
        assert_eq!(cluster.version(reader, key), 1, "{key} was acknowledged");
    }
    for key in &doubtful {
        assert!(cluster.version(reader, key) <= 1, "{key} was applied twice");
    }
}

#[tokio::test]
async fn a_member_that_was_cut_off_disturbs_nobody_when_it_returns() {
    let cluster = TestCluster::found_with([1, 2, 3], 10_000, STEADY).await;
    let leader = cluster.leader().await;
    let term = cluster.handle(leader).status().term;
    let lonely = [1, 2, 3].into_iter().find(|id| *id != leader).unwrap();
    cluster.isolate(lonely).await;
    // It has given up on its leader by now, and its campaigns fail.
    cluster.wait(lonely, |status| status.leader.is_none()).await;
    assert_eq!(cluster.handle(lonely).status().term, term, "a pre-vote raises no term");
    cluster.put(leader, "meanwhile").await.unwrap();
    cluster.reunite(lonely);
    cluster.wait(lonely, |status| status.leader == Some(MemberId(leader))).await;
    let written = cluster.put(lonely, "reunited").await.unwrap();
    assert_eq!(written.term, term, "the same leader all along");
}

#[tokio::test]
async fn a_dead_leader_is_replaced_at_once_and_writes_go_on() {
    let mut cluster = TestCluster::found_with([1, 2, 3], 10_000, SLOW).await;
    let old = cluster.leader().await;
    for other in cluster.running() {
        cluster.linked(other).await;
        // Once it has a response, it is watching its link to the leader.
        cluster.put(other, "before").await.unwrap();
    }
    cluster.crash(old).await;
    let follower = cluster.running()[0];
    cluster.put(follower, "key").await.unwrap();
    let new = cluster.leader().await;
    assert_ne!(new, old);
}

#[tokio::test]
async fn one_broken_link_deposes_nobody() {
    let cluster = TestCluster::found([1, 2, 3]).await;
    let leader = cluster.leader().await;
    let term = cluster.handle(leader).status().term;
    let lonely = [1, 2, 3].into_iter().find(|id| *id != leader).unwrap();
    cluster.linked(lonely).await;
    let lost = Leadership { leader: MemberId(leader), term: term.0 };
    let asked = cluster.failover(lonely).serve(lost).await;
    assert!(matches!(asked, Reply::LeaderLost { is_lost: false, .. }), "{asked:?}");
    let itself = cluster.failover(leader).serve(lost).await;
    assert!(
        matches!(itself, Reply::LeaderLost { is_lost: false, .. }),
        "the leader knows better: {itself:?}"
    );
    assert!(!cluster.failover(lonely).has_lost_leader());
}

#[tokio::test]
async fn a_leader_without_a_quorum_says_so_and_reads_time_out() {
    let mut cluster = TestCluster::found([1, 2]).await;
    let leader = cluster.leader().await;
    cluster.crash(3 - leader).await;
    cluster.wait(leader, |status| status.leader.is_none()).await;
    let read = timeout(PATIENCE, cluster.handle(leader).read_index()).await.unwrap();
    assert_eq!(read, Err(Error::Timeout));
}

/// A burst of puts makes the leader hold back its commit notices. No entries follow the last one, and this test has no
/// heartbeats that could carry it.
#[tokio::test]
async fn what_ends_a_run_of_puts_reaches_everybody_without_a_heartbeat() {
    let rare = Timing { heartbeat: 2 * PATIENCE, election: 5 * PATIENCE };
    let cluster = TestCluster::found_with(1..=3, 1_000, rare).await;
    let leader = cluster.leader().await;
    let follower = (1..=3).find(|id| *id != leader).unwrap();
    for run in 0..20 {
        let mut last = LogIndex(0);
        for _ in 0..run {
            last = cluster.put(leader, "at-the-leader").await.unwrap().index;
        }
        for id in 1..=3 {
            cluster.wait_applied(id, last).await;
        }
        // The follower also learns of the commit of its own proposal.
        cluster.put(follower, "at-the-follower").await.unwrap();
    }
}

/// Every member measures clocks that are hours apart, but elections and writes are unaffected, even if the leader's
/// clock jumps.
#[tokio::test]
async fn clocks_that_are_hours_apart_are_seen_and_change_nothing() {
    const HOUR: Duration = Duration::from_secs(3_600);
    let turned = Arc::new(AtomicBool::new(false));
    let mut cluster = TestCluster { members: HashMap::new(), snapshot_count: 10_000, timing: STEADY };
    for id in 1..=3 {
        let mut member = TestMember::new(id).await;
        let turned = Arc::clone(&turned);
        member.wall_clock = WallClock::by(move || {
            let back = if turned.load(Ordering::SeqCst) { 9 * HOUR } else { Duration::ZERO };
            std::time::SystemTime::now() + u32::try_from(id).unwrap() * 5 * HOUR - back
        });
        cluster.members.insert(id, member);
    }
    cluster.start_all().await;
    let leader = cluster.leader().await;
    for id in 1..=3 {
        cluster.linked(id).await;
        cluster.sees_clocks_apart(id, 5 * HOUR).await;
    }
    let term = cluster.handle(leader).status().term;
    let before = cluster.put(leader, "before").await.unwrap();
    turned.store(true, Ordering::SeqCst);
    let after = cluster.put(leader, "after").await.unwrap();
    assert!(after.index > before.index);
    assert_eq!(cluster.handle(leader).status().term, term);
    cluster.crash(leader).await;
    let next = cluster.leader().await;
    cluster.put(next, "without-it").await.unwrap();
    assert_eq!((cluster.version(next, "before"), cluster.version(next, "after")), (1, 1));
}
