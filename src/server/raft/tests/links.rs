//! Links that fail one at a time, and votes of a member that has lost entries.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};

use super::*;
use crate::log::RaftExt;
use crate::types::{RaftTerm, Vote};

const APPEND: u8 = 1;
const CONTROL: u8 = 2;
const SNAPSHOT: u8 = 3;
const FORWARD: u8 = 4;
/// The position of the link's kind in the handshake, after the frame header and three IDs.
const KIND_OFFSET: usize = PREFACE.len() + 13 + 24;

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    /// New connections are closed.
    Refuse,
    /// The next connection completes its handshake and then stays open but silent, as behind a broken proxy.
    SilenceOnce,
}

/// The faults of the connections to one member, by kind of link.
#[derive(Clone, Default)]
pub(super) struct Faults(Arc<Mutex<HashMap<u8, Fault>>>);

impl Faults {
    pub(super) async fn serve(&self, handle: &Handle, stream: TcpStream) {
        if self.0.lock().is_empty() {
            return handle.serve_peer_stream(stream.into());
        }
        tokio::spawn(self.clone().relay(handle.clone(), stream));
    }

    async fn relay(self, handle: Handle, mut stream: TcpStream) -> io::Result<()> {
        let mut buffer = [0; 1024];
        let length = stream.peek(&mut buffer).await?;
        let kind = *buffer[..length].get(KIND_OFFSET).ok_or(io::ErrorKind::UnexpectedEof)?;
        let fault = self.0.lock().get(&kind).copied();
        match fault {
            None => {
                handle.serve_peer_stream(stream.into());
                Ok(())
            }
            Some(Fault::Refuse) => Ok(()),
            Some(Fault::SilenceOnce) => {
                self.0.lock().remove(&kind);
                let (mut near, far) = UnixStream::pair()?;
                handle.serve_peer_stream(far.into());
                near.write_all(&buffer[..length]).await?;
                let length = near.read(&mut buffer).await?;
                stream.write_all(&buffer[..length]).await?;
                tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
            }
        }
    }
}

impl TestCluster {
    /// Sets a fault for new connections to a member.
    fn inject(&self, id: u64, kind: u8, fault: Fault) {
        self.members[&id].link_faults.0.lock().insert(kind, fault);
    }

    fn has_fault(&self, id: u64) -> bool {
        !self.members[&id].link_faults.0.lock().is_empty()
    }

    /// Writes until it succeeds. The limit is well below the 30 s for which a peer may wait for its disk.
    async fn expect_write(&self, id: u64) {
        let write = async { while self.put(id, "key").await.is_err() {} };
        timeout(Duration::from_secs(25), write).await.expect("a write succeeds");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_append_and_snapshot_links_are_replaced() {
    for (kind, snapshot_count) in [(APPEND, 10_000), (SNAPSHOT, 5)] {
        let mut cluster = TestCluster::at_latest_level([1], snapshot_count).await;
        while kind == SNAPSHOT && cluster.handle(1).parts.wal.bounds().0 < Some(10) {
            cluster.put(1, "key").await.unwrap();
        }
        let learner = cluster.newcomer(2, true).await;
        cluster.inject(2, kind, Fault::SilenceOnce);
        cluster.change(1, Change::Add(learner)).await.unwrap();
        cluster.expect_write(2).await;
        assert!(!cluster.has_fault(2), "no link of kind {kind} was opened");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_forward_link_is_replaced_and_a_refused_one_is_reported() {
    let mut cluster = TestCluster::at_latest_level([1], 10_000).await;
    cluster.inject(1, FORWARD, Fault::SilenceOnce);
    let learner = cluster.newcomer(2, true).await;
    cluster.change(1, Change::Add(learner)).await.unwrap();
    cluster.expect_write(2).await;
    assert!(!cluster.has_fault(1) && !cluster.handle(2).is_forwarding_blocked());

    cluster.inject(1, FORWARD, Fault::Refuse);
    cluster.members[&1].cut();
    let leader = cluster.handle(2).parts.peers.get(MemberId(1)).unwrap();
    timeout(PATIENCE, leader.forward.until_blocked(true)).await.unwrap();
    cluster.put(1, "key").await.unwrap();
    timeout(PATIENCE, cluster.handle(2).verdict().wait_for(|verdict| verdict.failure().is_some()))
        .await
        .unwrap();
    assert!(cluster.handle(2).is_forwarding_blocked());
    cluster.members[&1].link_faults.0.lock().clear();
    timeout(PATIENCE, leader.forward.until_blocked(false)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stuck_writes_are_reported_until_entries_arrive_again() {
    let mut cluster = TestCluster::at_latest_level([1], 10_000).await;
    let learner = cluster.newcomer(2, true).await;
    cluster.change(1, Change::Add(learner)).await.unwrap();
    cluster.expect_write(2).await;
    cluster.handle(2).check_writes().await.unwrap();

    cluster.inject(2, APPEND, Fault::Refuse);
    cluster.members[&2].cut();
    let wait = Duration::from_millis(500);
    while matches!(timeout(wait, cluster.put(2, "key")).await, Ok(Ok(_))) {}
    assert!(!matches!(timeout(wait, cluster.handle(2).check_writes()).await, Ok(Ok(()))));
    cluster.members[&2].link_faults.0.lock().clear();
    timeout(PATIENCE, async { while cluster.handle(2).check_writes().await.is_err() {} }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_accepts_no_forward_link_is_replaced() {
    let cluster = TestCluster::found([1, 2, 3]).await;
    let blocked = cluster.leader().await;
    cluster.inject(blocked, FORWARD, Fault::Refuse);
    cluster.members[&blocked].cut();
    for id in [blocked % 3 + 1, (blocked + 1) % 3 + 1] {
        cluster.expect_write(id).await;
    }
    assert_ne!(cluster.leader().await, blocked);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_cannot_be_dialed_gets_no_pre_vote_and_does_not_stay_leader() {
    let cluster = TestCluster::found([1, 2, 3]).await;
    let leader = cluster.leader().await;
    let (blocked, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.wait_applied(blocked, cluster.put(leader, "key").await.unwrap().index).await;
    cluster.inject(blocked, CONTROL, Fault::Refuse);
    cluster.inject(blocked, FORWARD, Fault::Refuse);
    cluster.members[&blocked].cut();
    for id in [leader, other] {
        let parts = &cluster.handle(id).parts;
        timeout(PATIENCE, parts.peers.get(MemberId(leader + other - id)).unwrap().until_usable())
            .await
            .unwrap();
        timeout(PATIENCE, parts.peers.get(MemberId(blocked)).unwrap().until_unusable()).await.unwrap();
        assert!(cluster.failover(id).withholds_pre_vote(MemberId(blocked)).await);
        assert!(!cluster.failover(id).withholds_pre_vote(MemberId(leader + other - id)).await);
    }

    // The member wins an election anyway, as it can without pre-vote.
    let term = cluster.handle(blocked).term().0 + 1;
    let vote = Vote::new_committed(RaftTerm(term - 1), MemberId(leader));
    let last = cluster.handle(blocked).parts.raft.last_log_id();
    let transfer = openraft::raft::TransferLeaderRequest::new(vote, MemberId(blocked), last);
    cluster.handle(blocked).parts.raft.handle_transfer_leader(transfer).await.unwrap().unwrap();
    cluster.wait(other, |status| status.term.0 >= term).await;
    cluster.expect_write(other).await;
    assert_ne!(cluster.handle(other).status().leader, Some(MemberId(blocked)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_lost_entries_elects_no_leader_without_them() {
    roll_back_a_voter(TestCluster::found([1, 2, 3]).await, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_lost_entries_remembers_that_after_a_restart() {
    let mut cluster = TestCluster::at_latest_level([1, 2, 3], 10_000).await;
    cluster
        .members
        .values_mut()
        .for_each(|member| member.feature_levels.stored = member.feature_levels.allowed);
    roll_back_a_voter(cluster, true).await;
}

async fn roll_back_a_voter(mut cluster: TestCluster, restarts: bool) {
    let leader = cluster.leader().await;
    let (behind, rolled_back) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let index = cluster.put(leader, "before").await.unwrap().index;
    for id in [behind, rolled_back] {
        cluster.wait_applied(id, index).await;
    }
    cluster.crash(behind).await;
    cluster.crash(rolled_back).await;
    let (disk, copy) = (cluster.members[&rolled_back].disk.path().join("."), tempfile::tempdir().unwrap());
    assert!(
        std::process::Command::new("cp")
            .arg("-r")
            .args([disk.as_path(), copy.path()])
            .status()
            .unwrap()
            .success()
    );
    // With this timeout only the leader can win an election.
    cluster.timing = SLOW;
    cluster.start(rolled_back);
    cluster.put(leader, "acknowledged").await.unwrap();
    let acknowledged = cluster.handle(leader).parts.raft.last_log_id();

    cluster.crash(rolled_back).await;
    cluster.members.get_mut(&rolled_back).unwrap().disk = copy;
    cluster.inject(rolled_back, APPEND, Fault::Refuse);
    cluster.timing = TIMING;
    cluster.start(rolled_back);
    // A heartbeat waits for its link, so the first one can be older than the write.
    let informed = async {
        while cluster.failover(rolled_back).vote_floor.get() < acknowledged {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    timeout(PATIENCE, informed).await.expect("the leader reports the lost entry");
    cluster.wait(rolled_back, |status| status.leader.is_some()).await;
    if restarts {
        let wal = cluster.members[&rolled_back].disk.path().join("wal");
        let vote = || wal::Look::at(&wal).unwrap().recovered.vote.unwrap();
        let stored = async {
            while crate::codec::get_vote_record(vote()).unwrap().1.is_none() {
                tokio::time::sleep(TIMING.heartbeat).await;
            }
        };
        timeout(PATIENCE, stored).await.expect("the floor is stored");
    }
    cluster.crash(leader).await;
    if restarts {
        // A later vote must not replace the floor.
        let handle = cluster.handle(rolled_back);
        let vote = Vote::new_committed(RaftTerm(handle.term().0 + 1), MemberId(leader));
        let heartbeat = openraft::raft::AppendEntriesRequest {
            vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        handle.parts.raft.append_entries(heartbeat).await.unwrap().unwrap();
        cluster.crash(rolled_back).await;
        cluster.start(rolled_back);
    }
    cluster.members[&rolled_back].link_faults.0.lock().clear();
    cluster.start(behind);
    tokio::time::sleep(7 * TIMING.election).await;
    // The other member would grant its vote, whatever has started the campaign.
    cluster.handle(rolled_back).parts.raft.trigger().elect(false).await.unwrap();
    tokio::time::sleep(3 * TIMING.election).await;
    assert_eq!([behind, rolled_back].map(|id| cluster.handle(id).status().leader), [None; 2]);

    cluster.start(leader);
    cluster.expect_write(behind).await;
    assert_eq!(cluster.version(behind, "acknowledged"), 1);
}
