//! A sample of the simulator's fault table, on real processes and with etcd's Go client.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use kvorum::reason::ReasonCode;
use kvorum_client::ServerState;
use kvorum_simulator::file_kinds::FileKind;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::go_clients::GoClients;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::recovery::by_hand;

const LIMIT: Duration = Duration::from_secs(240);

/// Returns the newest file of each kind, and panics on a kind that the table lacks.
fn newest_files(member: &Member) -> BTreeMap<FileKind, PathBuf> {
    let (mut paths, mut unvisited) = (Vec::new(), vec![member.data_dir.clone()]);
    while let Some(path) = unvisited.pop() {
        match fs::read_dir(&path) {
            Ok(entries) => unvisited.extend(entries.map(|entry| entry.unwrap().path())),
            Err(_) => paths.push(path),
        }
    }
    paths.sort();
    paths.into_iter().filter_map(|path| Some((FileKind::of(path.file_name()?.to_str()?)?, path))).collect()
}

async fn cluster(ctx: &TestContext) -> Cluster {
    let flags = ["--snapshot-count=10", "--kvorum-scrub-bytes-per-second=100000000"].map(String::from).into();
    let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::default() }).await;
    for number in 0..25 {
        cluster.put(&number.to_string(), "value").await;
    }
    cluster.move_leader_to(1).await;
    until("a checkpoint and the ballast", WAIT_TIMEOUT, async || {
        let files = newest_files(&cluster.members[0]);
        holds(files.contains_key(&FileKind::Checkpoint) && files.contains_key(&FileKind::Ballast), files)
    })
    .await;
    cluster
}

async fn refusal(member: &Member) -> String {
    until("state safe", WAIT_TIMEOUT, async || {
        let state = member.state().await?;
        holds(
            (state.state, state.reason_code) == (ServerState::Safe, Some(ReasonCode::DataCorrupt)),
            &state,
        )?;
        Ok(state.reason)
    })
    .await
}

#[test]
fn a_stopped_member_that_lacks_any_one_file_returns_whole_or_says_so() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx).await;
        let mut clients = GoClients::start(ctx, &cluster, &cluster.members[0]).await;
        let (member, aside) = (&mut cluster.members[0], ctx.dir().join("aside"));
        for kind in newest_files(member).into_keys() {
            member.stop().await;
            let path = &newest_files(member)[&kind];
            fs::copy(path, &aside).and_then(|_| fs::remove_file(path)).unwrap();
            member.start();
            if matches!(kind, FileKind::Wal | FileKind::Identity) {
                assert!(refusal(member).await.contains("missing"), "{kind:?}");
                clients.assert_served(2).await;
                member.stop().await;
                fs::copy(&aside, path).unwrap();
                member.start();
            }
            member.ready().await;
            clients.assert_served(1).await;
        }
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn a_running_member_that_loses_a_file_of_every_kind_can_restart() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster(ctx).await;
        let mut clients = GoClients::start(ctx, &cluster, &cluster.members[0]).await;
        let member = &mut cluster.members[0];
        member.pause();
        let files = newest_files(member);
        files.values().for_each(|path| fs::remove_file(path).unwrap());
        member.resume();
        until("the files to return", WAIT_TIMEOUT, async || {
            let (repair, now) = (member.state().await?.repair.unwrap_or_default(), newest_files(member));
            holds(
                repair.repairs >= 2
                    && repair.damage.is_empty()
                    && files.keys().all(|kind| now.contains_key(kind)),
                (repair, now),
            )
        })
        .await;
        clients.assert_served(2).await;
        member.kill();
        cluster.start().await;
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn a_sole_member_repairs_a_deleted_wal_directory_while_it_runs_and_is_recovered_if_it_was_stopped() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        cluster.put("key", "value").await;
        let member = &mut cluster.members[0];
        let wal = member.data_dir.join("member/wal");
        fs::remove_dir_all(&wal).unwrap();
        until("the repair", WAIT_TIMEOUT, async || {
            let repair = member.state().await?.repair.unwrap_or_default();
            holds(repair.repairs > 0 && repair.damage.is_empty(), repair)
        })
        .await;
        member.kill();
        member.start();
        member.ready().await;

        member.stop().await;
        fs::remove_dir_all(&wal).unwrap();
        member.start();
        assert!(refusal(member).await.contains("run kvorumctl recover plan"));
        member.stop().await;
        assert!(by_hand(member).contains("its WAL is missing"));
        cluster.start().await;
        assert_eq!(cluster.client().range(&crate::range_request("key")).await.unwrap().count, 1);
    });
}

#[test]
fn a_log_cleaner_is_noticed_at_the_level_of_an_earlier_release() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = ["--kvorum-max-feature-level=3", "--snapshot-count=10"].map(String::from).into();
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
        cluster.members[0].stop().await;
        cluster.start().await;
        for number in 0..40 {
            cluster.put(&number.to_string(), "value").await;
        }
        let member = &mut cluster.members[0];
        for (sequence, expected) in
            [(2, "a WAL file is missing or cut"), (1, "the files of its WAL are missing")]
        {
            member.stop().await;
            fs::remove_file(member.data_dir.join(format!("member/wal/{sequence:016x}.log"))).unwrap();
            if sequence == 1 {
                // The refused start has begun a new file.
                fs::remove_file(member.data_dir.join("member/wal/0000000000000002.log")).unwrap();
            }
            member.start();
            let reason = refusal(member).await;
            assert!(reason.contains(expected), "{reason}");
        }
        member.stop().await;
        let plan = by_hand(member);
        assert!(plan.contains("WAL are missing"), "{plan}");
        cluster.start().await;
        assert_eq!(cluster.client().range(&crate::range_request("0")).await.unwrap().count, 1);
    });
}
