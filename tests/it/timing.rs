//! Heartbeat and election timings have the effect that they promise.

use std::time::{Duration, Instant};

use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test, server_test};
use kvorum_testkit::load::put_request;
use kvorum_testkit::tools::server;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

/// The most elections to try for a quick one. Any of them may be late, because two candidates can split the vote.
const ELECTIONS_MAX: usize = 10;

/// Pauses the leader at least `least` times, so that only its heartbeats are missing, and waits for the next one.
///
/// An election begins one to two timeouts after the last heartbeat. A busy machine cannot make one early, so that is
/// asserted. A write just before the pause shows that a quorum heard the leader after the measurement began.
async fn elections_begin_in_time(ctx: &TestContext, cluster: &mut Cluster, least: usize) {
    let ClusterConfig { heartbeat, election, .. } = cluster.config;
    // etcd counts in ticks of one heartbeat, of which the first may have begun before the silence did.
    let tick = if server().is_kvorum { Duration::ZERO } else { heartbeat };
    let (earliest, latest) = (election - heartbeat - tick, 2 * election - heartbeat);
    let mut measured = Vec::new();
    while measured.len() < least
        || measured.len() < ELECTIONS_MAX && measured.iter().all(|time| *time > latest)
    {
        let before = cluster.leadership().await;
        let begun = Instant::now();
        let written = cluster.members[before.leader].client().put(&put_request("heard", "by a quorum")).await;
        let term = written.ok().and_then(|written| written.header).map(|header| header.raft_term);
        if term != Some(before.term) {
            // Another leads by now.
            continue;
        }
        cluster.members[before.leader].pause();
        cluster.next_leader(before, WAIT_TIMEOUT).await;
        let time = begun.elapsed();
        cluster.members[before.leader].resume();
        assert!(time >= earliest, "earlier than {earliest:?}: {time:?} after {measured:?}");
        measured.push(time);
    }
    ctx.measure("the quickest election", measured.into_iter().min().unwrap(), latest);
}

#[test]
fn elections_begin_between_one_and_two_timeouts_after_the_last_heartbeat() {
    server_test(Duration::from_secs(60), async |ctx| {
        let timing = |heartbeat, election| ClusterConfig {
            heartbeat: Duration::from_millis(heartbeat),
            election: Duration::from_millis(election),
            ..ClusterConfig::default()
        };
        let mut quick = Cluster::start_new(ctx, timing(100, 500)).await;
        elections_begin_in_time(ctx, &mut quick, 5).await;
        drop(quick);
        let mut slow = Cluster::start_new(ctx, timing(200, 2000)).await;
        elections_begin_in_time(ctx, &mut slow, 2).await;
    });
}

#[test]
fn timings_come_from_the_environment_too() {
    server_test(Duration::from_secs(60), async |ctx| {
        let plan = ClusterConfig {
            heartbeat: Duration::from_millis(200),
            election: Duration::from_millis(2000),
            ..ClusterConfig::default()
        };
        let mut cluster = Cluster::prepare(ctx, plan);
        for member in &mut cluster.members {
            member.flags.retain(|flag| !flag.starts_with("--heartbeat") && !flag.starts_with("--election"));
            member.environment = vec![
                ("ETCD_HEARTBEAT_INTERVAL".to_owned(), "200".to_owned()),
                ("ETCD_ELECTION_TIMEOUT".to_owned(), "2000".to_owned()),
            ];
        }
        cluster.start().await;
        elections_begin_in_time(ctx, &mut cluster, 2).await;
    });
}

/// Where people and their alerts look.
#[test]
#[cfg_attr(not(target_arch = "x86_64"), ignore = "clocks can be turned on x86_64 only")]
fn a_clock_that_is_off_is_told_of_in_the_log_and_the_metrics() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let (one, other) = (&cluster.members[0], &cluster.members[1]);
        let peer = other.id().await;
        let series = format!("kvorum_network_peer_clock_ahead_seconds{{To=\"{peer}\"}} ");
        let ahead = async || {
            let metrics = one.client().http_get("/metrics").await.map_err(|error| error.to_string())?.text();
            let told = metrics.lines().find_map(|line| line.strip_prefix(&series)?.parse::<f64>().ok());
            told.ok_or_else(|| format!("no {series}"))
        };
        let turned = other.shift_clock(Duration::from_secs(3_600));
        let told =
            |line: &str| line.contains("prober found high clock drift") && line.contains(&peer.to_string());
        until("the clock to be told of", WAIT_TIMEOUT, async || {
            let (ahead, logged) = (ahead().await?, one.log_text().lines().any(told));
            holds(logged && (3_599.0..3_601.0).contains(&ahead), (ahead, logged))
        })
        .await;
        turned.reset().expect("its clock can be turned back");
        until("the clocks to agree", WAIT_TIMEOUT, async || {
            let ahead = ahead().await?;
            holds(ahead.abs() < 1.0, ahead)
        })
        .await;
    });
}
