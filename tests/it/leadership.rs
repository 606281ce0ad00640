//! Leadership stays where it is under load, and moves when it is asked to.

use std::os::unix::process::ExitStatusExt;
use std::time::{Duration, Instant};

use kvorum::client::{Code, Error, Timeouts};
use kvorum::proto::etcdserverpb as pb;
use kvorum::types::MemberId;
use kvorum_testkit::call::retry;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, server_test};
use kvorum_testkit::load::{Load, put_request};
use kvorum_testkit::stalls::StallMonitor;
use kvorum_testkit::tools::server;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;

const KEYS: usize = 100_000;

async fn fill(cluster: &Cluster) {
    const TOGETHER: usize = 100;
    let client = cluster.client();
    for first in (0..KEYS).step_by(TOGETHER) {
        let put = |number: usize| pb::RequestOp {
            request: Some(pb::request_op::Request::RequestPut(put_request(
                &format!("list/{number:06}"),
                "a value as long as many are",
            ))),
        };
        let txn =
            pb::TxnRequest { success: (first..first + TOGETHER).map(put).collect(), ..Default::default() };
        retry(async || client.txn(&txn).await).await.expect("a txn is answered");
    }
}

/// Has the leader of a cluster with all keys work until it keeps its place meanwhile.
async fn never_costs_the_leader_its_place(
    ctx: &TestContext,
    cluster: &mut Cluster,
    mut work: impl AsyncFnMut(&Cluster, usize) -> Result<(), Error>,
) {
    loop {
        fill(cluster).await;
        let stalls = StallMonitor::start();
        let before = cluster.leadership().await;
        let worked = work(cluster, before.leader).await;
        let after = cluster.leadership().await;
        let stalled = stalls.longest();
        if worked.is_ok() && after == before {
            return;
        }
        // Only a machine that stood still for about as long as followers wait excuses it, and proves nothing.
        let seen = format!("{before:?}, then {after:?}; {worked:?}; the machine stalled for {stalled:?}");
        assert!(stalled > cluster.config.election / 2, "{seen}");
        ctx.note(&seen);
    }
}

#[test]
fn a_list_of_all_keys_again_and_again_never_costs_the_leader_its_place() {
    server_test(Duration::from_secs(90), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let work = async |cluster: &Cluster, leader| list_all_the_while(ctx, cluster, leader).await;
        never_costs_the_leader_its_place(ctx, &mut cluster, work).await;
    });
}

#[test]
fn one_long_write_never_costs_the_leader_its_place() {
    server_test(Duration::from_secs(120), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let work = async |cluster: &Cluster, leader| {
            list_in_one_write(ctx, cluster, leader).await?;
            delete_half_at_once(ctx, cluster, leader).await
        };
        never_costs_the_leader_its_place(ctx, &mut cluster, work).await;
        cluster.assert_equal_stores().await;
    });
}

/// One write that lists all keys so many times that it takes longer than followers wait for their leader. Only the
/// member that answers lists them: the followers have nothing to do but wait.
async fn list_in_one_write(ctx: &TestContext, cluster: &Cluster, leader: usize) -> Result<(), Error> {
    /// As many as a transaction may have, but for the put.
    const LISTS_MAX: usize = 127;
    let client = cluster.members[leader].client().clone().with_call_timeout(Duration::from_secs(30));
    let count = pb::RangeRequest { count_only: true, ..crate::prefix_request("list/") };
    let op = |request| pb::RequestOp { request: Some(request) };
    let mut lists = 4;
    loop {
        let mut success = vec![op(pb::request_op::Request::RequestRange(count.clone())); lists];
        success.push(op(pb::request_op::Request::RequestPut(put_request("beside", "the lists"))));
        let begun = Instant::now();
        let answer = client.txn(&pb::TxnRequest { success, ..Default::default() }).await?;
        let took = begun.elapsed();
        ctx.note(&format!("{lists} lists of {KEYS} keys in one write: {took:?}"));
        for response in &answer.responses[..lists] {
            let Some(pb::response_op::Response::ResponseRange(list)) = &response.response else {
                panic!("{response:?}")
            };
            assert_eq!(list.count, KEYS as i64);
        }
        if took > 2 * cluster.config.election || lists == LISTS_MAX {
            return Ok(());
        }
        lists = LISTS_MAX.min(2 * lists);
    }
}

/// Deletes half of the keys in one write, while a reader beside it sees all of them or that half gone.
async fn delete_half_at_once(ctx: &TestContext, cluster: &Cluster, leader: usize) -> Result<(), Error> {
    const HALF: usize = KEYS / 2;
    let client = cluster.members[leader].client().clone().with_call_timeout(Duration::from_secs(30));
    let all = crate::prefix_request("list/");
    let count = pb::RangeRequest { count_only: true, serializable: true, ..all.clone() };
    let reader = client.clone();
    let counting = tokio::spawn(async move {
        let mut longest = Duration::ZERO;
        loop {
            let begun = Instant::now();
            let seen = reader.range(&count).await?.count;
            longest = longest.max(begun.elapsed());
            if seen == HALF as i64 {
                return Ok::<_, Error>(longest);
            }
            assert_eq!(seen, KEYS as i64, "a part of a write is seen");
        }
    });
    let key = format!("list/{HALF:06}").into();
    let request = pb::DeleteRangeRequest { key, range_end: all.range_end, prev_kv: false };
    let begun = Instant::now();
    let deleted = client.delete_range(&request).await?.deleted;
    let took = begun.elapsed();
    assert_eq!(deleted, HALF as i64);
    let longest = counting.await.expect("whole writes are seen")?;
    ctx.note(&format!("{HALF} keys deleted at once: {took:?}; reads beside it took {longest:?} at most"));
    Ok(())
}

/// Four clients list all keys at the leader for some seconds, and one writes; an error when one had no answer.
async fn list_all_the_while(ctx: &TestContext, cluster: &Cluster, leader: usize) -> Result<(), Error> {
    const FOR: Duration = Duration::from_secs(8);
    let end = Instant::now() + FOR;
    let lists = (0..4).map(|_| {
        let leader = cluster.members[leader].client().clone().with_call_timeout(Duration::from_secs(30));
        tokio::spawn(async move {
            let mut count = 0;
            while Instant::now() < end {
                let answer = leader.range(&crate::prefix_request("list/")).await?;
                assert_eq!(answer.kvs.len(), KEYS);
                count += 1;
            }
            Ok::<_, Error>(count)
        })
    });
    let lists: Vec<_> = lists.collect();
    let mut puts = Vec::new();
    while Instant::now() < end {
        let begun = Instant::now();
        cluster.put("beside", "the lists").await;
        puts.push(begun.elapsed());
    }
    let mut listed = 0;
    for list in lists {
        listed += list.await.expect("a list has all keys")?;
    }
    puts.sort();
    let (median, worst) = (puts[puts.len() / 2], puts[puts.len() - 1]);
    ctx.note(&format!(
        "{listed} lists of {KEYS} keys; {} puts, median {median:?}, worst {worst:?}",
        puts.len()
    ));
    Ok(())
}

#[test]
fn sigterm_hands_leadership_over() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let before = cluster.leadership().await;
        let other = cluster.members[(before.leader + 1) % 3].client().clone();
        let begun = Instant::now();
        cluster.members[before.leader].send_sigterm();
        let put =
            tokio::spawn(async move { (other.put(&put_request("during", "it")).await, begun.elapsed()) });
        let after = cluster.next_leader(before, WAIT_TIMEOUT).await;
        let handed_over = begun.elapsed();
        cluster.members[before.leader].wait_for_exit().await;
        let (put, put_took) = put.await.expect("the put ends");
        assert_eq!(after.term, before.term + 1);
        // By itself nobody campaigns before that.
        let silence = cluster.config.election - cluster.config.heartbeat;
        ctx.measure("a handover", handed_over, silence);
        // etcd drops proposals while leadership moves.
        if server().is_kvorum {
            put.expect("a put during the hand-over succeeds");
            ctx.measure("a put during a handover", put_took, silence);
        }
        cluster.put("after", "it").await;
    });
}

#[test]
fn a_leader_whose_peers_are_gone_stops_at_once() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let leader = cluster.leadership().await.leader;
        for at in (0..3).filter(|at| *at != leader) {
            cluster.members[at].kill();
        }
        let begun = Instant::now();
        assert_eq!(cluster.members[leader].stop().await.signal(), Some(Signal::TERM.as_raw()));
        // A leader with peers waits for up to an election timeout for its successor.
        ctx.measure("the stop of a leader without peers", begun.elapsed(), cluster.config.election);
    });
}

#[test]
fn members_that_are_all_stopped_together_end_at_once() {
    server_test(Duration::from_secs(90), async |ctx| {
        // Long beside what a machine that stalls may add; each start waits for it, too.
        let plan = ClusterConfig { election: Duration::from_secs(5), ..ClusterConfig::steady() };
        let mut cluster = Cluster::start_new(ctx, plan).await;
        for _ in 0..3 {
            cluster.start().await;
            cluster.leadership().await;
            let begun = Instant::now();
            cluster.members.iter().for_each(|member| member.send_sigterm());
            for member in &mut cluster.members {
                assert_eq!(member.wait_for_exit().await.signal(), Some(Signal::TERM.as_raw()));
            }
            ctx.measure("the stop of all members", begun.elapsed(), cluster.config.election);
        }
    });
}

#[test]
fn leadership_moves_where_it_is_asked_to_go() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let load = Load::start(&cluster, 2);
        let before = cluster.leadership().await;
        let target = (before.leader + 1) % 3;
        let target_id = cluster.members[target].id().await;

        let at_follower = cluster.members[target].client().move_leader(target_id).await.unwrap_err();
        assert_eq!(at_follower.text(), Some("etcdserver: not leader"));
        assert_eq!(at_follower.code(), Some(Code::FailedPrecondition));
        let leader = cluster.members[before.leader].client();
        let to_nobody = leader.move_leader(MemberId(1)).await.unwrap_err();
        assert_eq!(to_nobody.text(), Some("etcdserver: bad leader transferee"));
        assert_eq!(to_nobody.code(), Some(Code::FailedPrecondition));

        let begun = Instant::now();
        leader.move_leader(target_id).await.expect("leadership moves");
        ctx.note(&format!("moved after {:?}", begun.elapsed()));
        let after = cluster.leadership().await;
        assert_eq!((after.leader, after.term), (target, before.term + 1));
        // To where it is already: nothing happens.
        cluster.members[target].client().move_leader(target_id).await.expect("it is there");
        assert_eq!(cluster.leadership().await, after);
        load.wait_for_writes(20, WAIT_TIMEOUT).await;
        load.verify(&mut cluster).await;
    });
}

#[test]
fn without_a_quorum_nothing_is_acknowledged_and_reads_that_need_it_fail() {
    server_test(Duration::from_secs(60), async |ctx| {
        let plan = ClusterConfig { election: Duration::from_millis(500), ..ClusterConfig::default() };
        let mut cluster = Cluster::start_new(ctx, plan).await;
        cluster.put("before", "1").await;
        cluster.assert_equal_stores().await;
        cluster.members[1].kill();
        cluster.members[2].kill();
        let alone = cluster.members[0].client().clone();
        until("the last one to miss its leader", WAIT_TIMEOUT, async || {
            let status = alone.status().await.map_err(|error| error.to_string())?;
            holds(status.leader == 0 && status.errors.contains(&"etcdserver: no leader".to_owned()), &status)
        })
        .await;
        let health = alone.health().await.expect("health is answered");
        assert!(!health.healthy && health.reason == "RAFT NO LEADER", "{health:?}");
        let impatient = alone.clone().with_call_timeout(Duration::from_millis(1500));
        impatient.put(&put_request("lost", "write")).await.expect_err("no quorum acknowledges");
        impatient.range(&crate::range_request("before")).await.expect_err("no quorum confirms the read");
        let serializable = pb::RangeRequest { serializable: true, ..crate::range_request("before") };
        assert_eq!(alone.range(&serializable).await.expect("it needs nobody").kvs.len(), 1);
        cluster.start().await;
        let timeouts = Timeouts::default();
        ctx.note(&format!("calls time out after {:?}", timeouts.call));
        cluster.put("after", "2").await;
        cluster.assert_equal_stores().await;
    });
}
