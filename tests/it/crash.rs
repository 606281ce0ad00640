//! kill -9 of any member, of all, and of the leader again and again: nothing acknowledged is lost.

use std::time::{Duration, Instant};

use kvorum::client::Client;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{kvorum_test, server_test};
use kvorum_testkit::load::Load;
use kvorum_testkit::wait::{WAIT_TIMEOUT, until};
use tokio_util::sync::CancellationToken;

/// The client notices and asks again, two rounds of messages with a sync each, all on two processors
/// that the load also uses.
const SLACK: Duration = Duration::from_millis(500);

#[test]
fn killing_each_member_and_then_all_loses_nothing() {
    server_test(Duration::from_secs(90), async |ctx| {
        let flags = vec!["--snapshot-count=300".to_owned()];
        let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::default() }).await;
        let load = Load::start(&cluster, 4);
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        for at in 0..3 {
            cluster.members[at].kill();
            load.wait_for_writes(50, WAIT_TIMEOUT).await;
            cluster.start().await;
            load.wait_for_writes(50, WAIT_TIMEOUT).await;
        }
        for _ in 0..2 {
            cluster.members.iter_mut().for_each(|member| member.kill());
            cluster.start().await;
            load.wait_for_writes(50, WAIT_TIMEOUT).await;
        }
        let judged = load.verify(&mut cluster).await;
        ctx.note(&format!("{judged:?}"));
    });
}

#[test]
fn killing_the_leader_again_and_again_loses_nothing_and_another_leads_soon() {
    server_test(Duration::from_secs(90), async |ctx| {
        // Several times what a machine that stalls may add, which the next leader itself does not need.
        let plan = ClusterConfig {
            heartbeat: Duration::from_millis(300),
            election: Duration::from_secs(3),
            ..ClusterConfig::default()
        };
        let mut cluster = Cluster::start_new(ctx, plan).await;
        let load = Load::start(&cluster, 4);
        let mut took = Vec::new();
        for _ in 0..5 {
            load.wait_for_writes(30, WAIT_TIMEOUT).await;
            let before = cluster.leadership().await;
            let begun = Instant::now();
            cluster.members[before.leader].kill();
            cluster.next_leader(before, WAIT_TIMEOUT).await;
            took.push(begun.elapsed());
            load.wait_for_writes(1, WAIT_TIMEOUT).await;
            cluster.start().await;
        }
        let judged = load.verify(&mut cluster).await;
        ctx.note(&format!("{judged:?}; kill to next leader: {took:?}"));
        let latest = 2 * cluster.config.election + SLACK;
        ctx.measure("the slowest failover", took.into_iter().max().unwrap(), latest);
    });
}

/// Reads at one member until `end`; the longest time between two answers.
async fn longest_silence(client: Client, end: CancellationToken) -> Duration {
    let (mut longest, mut answered) = (Duration::ZERO, Instant::now());
    while !end.is_cancelled() {
        if client.range(&crate::range_request("read")).await.is_ok() {
            longest = longest.max(answered.elapsed());
            answered = Instant::now();
        }
    }
    longest.max(answered.elapsed())
}

#[test]
fn readers_at_followers_wait_no_longer_than_for_the_next_leader() {
    server_test(Duration::from_secs(90), async |ctx| {
        // So long that a wait for the leader that died would show.
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        cluster.put("read", "by all").await;
        let before = cluster.leadership().await;
        let end = CancellationToken::new();
        let followers = (0..3).filter(|at| *at != before.leader).map(|at| &cluster.members[at]);
        // Two of one kind, so that some wait for a round that is under way.
        let readers: Vec<_> = followers
            .flat_map(|member| [member.client().clone(), member.client().clone()])
            .map(|client| tokio::spawn(longest_silence(client, end.clone())))
            .collect();
        // The readers are at it, and the links were up for a while.
        for _ in 0..50 {
            cluster.put("read", "by all").await;
        }
        let begun = Instant::now();
        cluster.members[before.leader].kill();
        let after = cluster.next_leader(before, WAIT_TIMEOUT).await;
        let failover = begun.elapsed();
        for member in &mut cluster.members {
            if member.is_running() {
                until("a read", WAIT_TIMEOUT, async || {
                    let read = member.client().range(&crate::range_request("read")).await;
                    read.map_err(|error| error.to_string())
                })
                .await;
            }
        }
        end.cancel();
        let mut silences = Vec::new();
        for reader in readers {
            silences.push(reader.await.expect("a reader ends"));
        }
        ctx.note(&format!("failover {failover:?} to {}, silences {silences:?}", after.leader));
        let limit = failover + cluster.config.election / 2;
        ctx.measure("the longest wait of a reader", silences.into_iter().max().unwrap(), limit);
    });
}

#[test]
fn a_member_that_is_gone_is_told_of_once_and_met_soon_when_it_returns() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let leader = cluster.leadership().await.leader;
        let gone = (leader + 1) % 3;
        let id = cluster.members[gone].id().await;
        let load = Load::start(&cluster, 4);
        load.wait_for_writes(20, WAIT_TIMEOUT).await;
        let lines = |log: &str| log.lines().count();
        let before = lines(&cluster.members[leader].log_text());
        cluster.members[gone].kill();
        load.wait_for_writes(500, WAIT_TIMEOUT).await;
        cluster.start().await;
        let about = format!("\"peer\":\"{id}\"");
        let told = until("the leader to tell that the member is back", WAIT_TIMEOUT, async || {
            let log = cluster.members[leader].log_text();
            let told = log.lines().skip(before).filter(|line| line.contains(&about));
            let told = told.map(str::to_owned).collect::<Vec<_>>();
            let back = told.iter().position(|line| {
                line.contains("\"msg\":\"established TCP streaming connection with remote peer\"")
            });
            // What a busy machine costs the new connection is of no matter here.
            back.map(|at| told[..=at].to_vec()).ok_or_else(|| format!("{told:?}"))
        })
        .await;
        assert!(told[0].contains("lost connection to peer"), "{told:#?}");
        assert!(told.iter().all(|line| line.contains("\"peer-name\":\"m")), "{told:#?}");
        assert_eq!(told.len(), 2, "one line when it goes and one when it returns: {told:#?}");
        cluster.assert_equal_stores().await;
        load.verify(&mut cluster).await;
    });
}

#[test]
fn a_paused_leader_that_wakes_up_tells_nobody_what_is_over() {
    server_test(Duration::from_secs(60), async |ctx| {
        let plan = ClusterConfig { election: Duration::from_millis(500), ..ClusterConfig::default() };
        let mut cluster = Cluster::start_new(ctx, plan).await;
        let load = Load::start(&cluster, 4);
        for _ in 0..3 {
            load.wait_for_writes(30, WAIT_TIMEOUT).await;
            let before = cluster.leadership().await;
            cluster.members[before.leader].pause();
            cluster.next_leader(before, WAIT_TIMEOUT).await;
            cluster.members[before.leader].resume();
        }
        load.wait_for_writes(30, WAIT_TIMEOUT).await;
        let judged = load.verify(&mut cluster).await;
        ctx.note(&format!("{judged:?}"));
    });
}
