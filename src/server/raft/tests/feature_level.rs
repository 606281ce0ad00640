//! Feature level negotiation, and messages that a member does not understand.

use kvorum_core::feature::FeatureLevel;
use kvorum_state::apply::{Envelope, ProposalId};

use super::*;
use crate::transport::message::Request;
use crate::types::Proposal;

const NEW: FeatureLevel = FeatureLevel::LATEST;

impl TestCluster {
    async fn restart_allowing_new_level(&mut self, id: u64) {
        self.crash(id).await;
        self.members.get_mut(&id).unwrap().feature_levels.allowed = NEW;
        self.start(id);
    }

    async fn wait_for_level(&self, id: u64) {
        self.wait(id, |_| self.state(id).feature_level() == NEW).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_that_defers_holds_the_level_back() {
    let mut cluster = TestCluster::found([1]).await;
    let learner = cluster.newcomer(2, true).await;
    cluster.change(1, Change::Add(learner)).await.unwrap();
    cluster.restart_allowing_new_level(1).await;
    cluster.linked(1).await;
    cluster.put(1, "key").await.unwrap();
    tokio::time::sleep(TIMING.election).await;
    let command = Command::RaiseFeatureLevel(NEW);
    let error = cluster.handle(1).propose(command.clone()).await.unwrap_err();
    assert!(
        error
            .to_string()
            .contains(&format!("needs cluster feature level {NEW}, but the cluster is at level 0")),
        "{error}"
    );

    cluster.restart_allowing_new_level(2).await;
    for id in [1, 2] {
        cluster.wait_for_level(id).await;
        assert_eq!(cluster.handle(id).parts.negotiation.levels.get().stored, NEW);
    }
    cluster.handle(1).propose(command).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_entry_or_snapshot_of_a_level_is_stored_before_the_mark() {
    for snapshot_count in [10_000, 5] {
        let mut cluster = TestCluster::found_with([1], snapshot_count, TIMING).await;
        cluster.restart_allowing_new_level(1).await;
        cluster.wait_for_level(1).await;
        while snapshot_count == 5 && cluster.handle(1).parts.wal.bounds().0 < Some(10) {
            cluster.put(1, "key").await.unwrap();
        }
        let mut learner = TestMember::new(2).await;
        learner.feature_levels.store = Arc::new(|_| Err(io::Error::other("cannot write the mark")));
        learner.start(10_000, TIMING);
        cluster.change(1, Change::Add(learner.as_member(true))).await.unwrap();

        let handle = &learner.running.as_ref().unwrap().handle;
        timeout(PATIENCE, handle.fault()).await.unwrap();
        assert_eq!(Checkpoints::read_only(&learner.disk.path().join("snap")).latest().unwrap(), None);
        let entries = handle.parts.wal.read(0..u64::MAX, usize::MAX).unwrap();
        assert!(entries.iter().all(|entry| entry.payload != codec::raise_level(NEW).0));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_appends_no_forwarded_proposal_that_members_cannot_apply() {
    let cluster = TestCluster::found_with([1, 2], 10_000, SLOW).await;
    let follower = 3 - cluster.leader().await;
    let before = cluster.put(follower, "before").await.unwrap().index;
    let encode = |command| Envelope { id: ProposalId::default(), command }.encode();
    let unknown_field = [&encode(put("key"))[..], b"\xf8\x07\x01"].concat();
    let proposals = &cluster.handle(follower).parts.proposals;
    let _pending = [
        Proposal(Bytes::new()),
        codec::proposal(b"\xff"),
        codec::proposal(&unknown_field),
        codec::proposal(&encode(put(""))),
        codec::proposal(&encode(Command::RaiseFeatureLevel(NEW))),
        codec::raise_level(NEW),
    ]
    .map(|proposal| proposals.add(proposals.next_sequence(), proposal, None));
    assert_eq!(cluster.put(follower, "after").await.unwrap().index.0, before.0 + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_request_leaves_the_control_connection_open() {
    let cluster = TestCluster::found_with([1, 2], 10_000, SLOW).await;
    cluster.linked(1).await;
    let connected_at = cluster.handle(1).peers()[0].active_since;
    let peer = cluster.handle(1).parts.peers.get(MemberId(2)).unwrap();
    let error = peer.control.request(Request::Unknown(200), PATIENCE).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::Unsupported);
    assert!(matches!(peer.control.request(Request::Ping, PATIENCE).await, Ok(Reply::Pong(_))));
    assert_eq!(cluster.handle(1).peers()[0].active_since, connected_at);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_history_id_needs_level_2() {
    let mut cluster = TestCluster::found([1]).await;
    cluster.crash(1).await;
    cluster.members.get_mut(&1).unwrap().feature_levels.allowed = FeatureLevel(1);
    cluster.start(1);
    cluster.put(1, "key").await.unwrap();
    let error = cluster.handle(1).propose(Command::AssignHistory(7.try_into().unwrap())).await.unwrap_err();
    assert!(error.to_string().contains("level 2, but the cluster is at level 1"), "{error}");
    assert_eq!(cluster.state(1).history(), None);

    cluster.restart_allowing_new_level(1).await;
    cluster.handle(1).wait_for_feature_level().await;
    assert_eq!(cluster.state(1).history().unwrap().since_revision, Revision(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_are_packed_only_once_there_is_a_peer_and_it_applies_both_forms() {
    async fn put_is_packed(cluster: &TestCluster) -> bool {
        let command = Command::Put(PutOp { value: vec![b'a'; 5000].into(), ..put_op("key") });
        let index = cluster.handle(1).propose(command).await.unwrap().index.0;
        let entries = cluster.handle(1).parts.wal.read(index - 1..index, usize::MAX).unwrap();
        codec::is_packed(&entries[0].payload)
    }

    let mut cluster = TestCluster::found([1]).await;
    let learner = cluster.newcomer(2, true).await;
    cluster.leader_of(&[1]).await;
    cluster.restart_allowing_new_level(2).await;
    cluster.restart_allowing_new_level(1).await;
    cluster.wait_for_level(1).await;
    assert!(!put_is_packed(&cluster).await);

    cluster.change(1, Change::Add(learner)).await.unwrap();
    cluster.wait_for_level(2).await;
    assert!(put_is_packed(&cluster).await);
    let last = cluster.put(1, "last").await.unwrap();
    cluster.wait_applied(2, last.index).await;
    assert_eq!(cluster.version(2, "key"), 2);
}
