//! An empty disk never founds a second cluster (it does with etcd: etcd-io/etcd#12227).

use std::time::Duration;

use kvorum_client::{Client, ServerState};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::text;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

/// Until a member says that it is in one of `states`, waiting for the member at `missing`; all it says.
async fn says(member: &Member, states: &[&str], missing: &str) -> String {
    until(
        &format!("{} to be one of {states:?} and to name {missing}", member.name),
        WAIT_TIMEOUT,
        async || {
            let state = member.state().await?;
            let said = format!("{}: {}", state.state.as_str(), state.reason);
            let is_missing =
                state.waiting_for.iter().any(|one| one.peer_urls.iter().any(|url| url == missing));
            holds(states.contains(&state.state.as_str()) && is_missing && !state.reason.is_empty(), &said)?;
            Ok(said)
        },
    )
    .await
}

#[test]
fn wiped_members_found_no_second_cluster_beside_the_one_that_holds_the_data() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        cluster.put("precious", "data").await;
        cluster.assert_equal_stores().await;
        for member in &mut cluster.members {
            member.stop().await;
        }
        // Two lose their disks and come back alone, with the flags that founded the cluster.
        for at in [0, 1] {
            cluster.members[at].wipe();
            cluster.members[at].start();
        }
        let absent = cluster.members[2].peer_url.clone();
        for at in [0, 1] {
            let member = &cluster.members[at];
            ctx.note(&format!(
                "{} alone: {}",
                member.name,
                says(member, &["starting", "safe"], &absent).await
            ));
        }
        nothing_forms(&mut cluster, &[0, 1], cluster_elections(3)).await;

        // The third comes back with the data, which can still be saved.
        cluster.members[2].start();
        let survivor = cluster.members[2].client().clone();
        until("a snapshot of the third", WAIT_TIMEOUT, async || holds_key(&survivor, "precious").await).await;

        // All three say what is missing.
        for (at, state, missing) in [(0, "safe", 2), (1, "safe", 2), (2, "voter", 0), (2, "voter", 1)] {
            let missing = cluster.members[missing].peer_url.clone();
            let said = says(&cluster.members[at], &[state], &missing).await;
            ctx.note(&format!("{} beside the others: {said}", cluster.members[at].name));
        }
        nothing_forms(&mut cluster, &[0, 1, 2], cluster_elections(3)).await;
        holds_key(&survivor, "precious").await.unwrap();
    });
}

/// Checks that the member's snapshot contains `key`.
async fn holds_key(client: &Client, key: &str) -> Result<(), String> {
    let mut stream = client.snapshot().await.map_err(|error| error.to_string())?;
    let mut saved = Vec::new();
    while let Some(chunk) = stream.next().await {
        saved.extend(chunk.map_err(|error| error.to_string())?.blob);
    }
    if text(&saved).contains(key) { Ok(()) } else { Err(format!("the snapshot lacks {key}")) }
}

/// The time in which that many elections would have taken place.
fn cluster_elections(count: u32) -> Duration {
    2 * ClusterConfig::default().election * count
}

/// No member of these gets a leader or takes a write during `time`, and none ends.
async fn nothing_forms(cluster: &mut Cluster, members: &[usize], time: Duration) {
    let until = tokio::time::Instant::now() + time;
    while tokio::time::Instant::now() < until {
        for &at in members {
            let member = &mut cluster.members[at];
            assert!(member.is_running(), "{} has ended instead of telling", member.name);
            if let Ok(status) = member.status().await {
                assert_eq!(status.leader, 0, "{} follows a leader", member.name);
            }
            let healthy = member.client().health().await.is_ok_and(|health| health.healthy);
            assert!(!healthy, "{} says that it is healthy", member.name);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[test]
fn a_wiped_member_does_not_come_back_under_its_old_identity() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        cluster.put("key", "1").await;
        cluster.members[1].kill();
        cluster.members[1].wipe();
        cluster.members[1].start();
        let reason = until("the wiped member to say why it does not serve", WAIT_TIMEOUT, async || {
            let state = cluster.members[1].state().await?;
            holds(state.state == ServerState::Safe, &state)?;
            Ok(state.reason)
        })
        .await;
        ctx.note(&reason);
        // The others go on.
        let others = cluster.members[0].client().put(&kvorum_testkit::load::put_request("key", "2")).await;
        others.expect("two of three serve");
    });
}

#[test]
fn founding_waits_for_every_member_and_says_for_whom() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig::default());
        cluster.members[0].start();
        cluster.members[1].start();
        let absent = cluster.members[2].peer_url.clone();
        for at in [0, 1] {
            ctx.note(&says(&cluster.members[at], &["starting"], &absent).await);
        }
        nothing_forms(&mut cluster, &[0, 1], cluster_elections(1)).await;
        cluster.start().await;
        cluster.put("formed", "by three").await;
    });
}

#[test]
fn a_disk_that_dies_before_the_formation_is_replaced_by_an_empty_one() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig::default());
        cluster.members[0].start();
        cluster.members[1].start();
        let absent = cluster.members[2].peer_url.clone();
        for at in [0, 1] {
            says(&cluster.members[at], &["starting"], &absent).await;
        }
        // They have met each other by now, or meet soon: either way the new disk is taken.
        let before = cluster.members[1].state().await.expect("it answers").position.disk;
        cluster.members[1].kill();
        cluster.members[1].wipe();
        cluster.start().await;
        cluster.put("formed", "with a new disk").await;
        cluster.assert_equal_stores().await;
        let after = cluster.members[1].state().await.expect("it answers").position.disk;
        assert!(!before.is_empty() && before != after, "{before} {after}");
    });
}

#[test]
fn a_single_member_founds_only_on_the_disk_that_was_given_leave() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let flags = vec!["--kvorum-await-founding-grant".to_owned()];
        let mut cluster =
            Cluster::prepare(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() });
        let holds_for_leave = async |member: &Member| {
            until("the member to wait for leave", WAIT_TIMEOUT, async || {
                let state = member.state().await?;
                holds(
                    state.state == ServerState::Hold
                        && state.reason.contains("waiting for a bootstrap grant"),
                    &state,
                )?;
                Ok(state.position.disk)
            })
            .await
        };
        let at = cluster.members[0].client_url.trim_start_matches("http://").to_owned();
        let grant = async |disk: &str| {
            let path = format!("/kvorum/founding/grant/{disk}");
            crate::discovery::call(&at, "POST", &path, "").await.expect("it answers")
        };
        cluster.members[0].start();
        let disk = holds_for_leave(&cluster.members[0]).await;
        let (code, said) = grant("abc").await;
        assert!(code == 409 && said.contains(&disk), "{code} {said}");
        assert_eq!(grant(&disk).await.0, 200);
        cluster.start().await;
        cluster.put("precious", "data").await;
        // A member needs no leave again, and has nothing against it.
        cluster.members[0].kill();
        cluster.start().await;
        assert_eq!(grant(&disk).await.0, 200);
        // Its disk is lost: the leave was not given to this one.
        cluster.members[0].kill();
        cluster.members[0].wipe();
        cluster.members[0].start();
        let other = holds_for_leave(&cluster.members[0]).await;
        assert_ne!(disk, other);
        assert_eq!(grant(&disk).await.0, 409);
        holds_for_leave(&cluster.members[0]).await;
    });
}
