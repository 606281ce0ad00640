//! Converting a stopped etcd cluster in place. `make test-long PART=convert` runs the ignored tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvorum::proto::etcdserverpb as pb;
use kvorum_client::{HttpClient, Role};
use kvorum_core::host_url::HostUrl;
use kvorum_testkit::call::{add_member, members, promote_member, range, remove_member};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::TestContext;
use kvorum_testkit::load::{Load, put};
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::{Server, tool};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rand::Rng;

use super::etcd_dir::{stop_etcd, wait_for_signal_handler};
use super::fixture::*;
use crate::certificates::Authority;

const VERSIONS: [&str; 3] = ["etcd-3.5", "etcd-3.6", "etcd"];

fn prepare(ctx: &TestContext, version: &str, members: usize, flags: &[&str]) -> Cluster {
    let server = Server { path: tool(version), is_kvorum: false };
    let flags = ["--bcrypt-cost=4", "--strict-reconfig-check=false"].iter().chain(flags);
    let flags = flags.map(|flag| (*flag).to_owned()).collect();
    Cluster::prepare(ctx, ClusterConfig { server, members, flags, ..ClusterConfig::default() })
}

async fn etcd_cluster(ctx: &TestContext, version: &str) -> Cluster {
    let mut cluster = prepare(ctx, version, 3, &[]);
    cluster.start().await;
    cluster
}

async fn stop_all_etcd(cluster: &mut Cluster) {
    for member in &mut cluster.members {
        if member.is_running() {
            stop_etcd(member).await;
        }
    }
}

fn kill_all(cluster: &mut Cluster) {
    cluster.members.iter_mut().for_each(Member::kill);
}

fn launch_kvorum(ctx: &TestContext, members: &mut [Member]) {
    for member in members {
        member.program = ctx.server.path.clone();
        member.start();
    }
}

async fn convert(ctx: &TestContext, cluster: &mut Cluster) {
    launch_kvorum(ctx, &mut cluster.members);
    cluster.start().await;
}

async fn start_etcd(cluster: &mut Cluster) {
    for member in &mut cluster.members {
        member.program = cluster.config.server.path.clone();
    }
    cluster.start().await;
}

async fn wait_for_reason(member: &Member, expected: &str) {
    until(&format!("{} to report {expected:?}", member.name), WAIT_TIMEOUT, async || {
        let reason = member.state().await?.reason;
        holds(reason.contains(expected), reason)
    })
    .await;
}

/// Expects every member to refuse, and to leave its directory as it was.
async fn assert_refused(ctx: &TestContext, cluster: &mut Cluster, expected: &str) {
    let files =
        |cluster: &Cluster| Vec::from_iter(cluster.members.iter().map(|member| checksums(&member.data_dir)));
    let before = files(cluster);
    launch_kvorum(ctx, &mut cluster.members);
    for member in &cluster.members {
        wait_for_reason(member, expected).await;
    }
    kill_all(cluster);
    assert_eq!(files(cluster), before);
}

async fn undo(member: &Member, extra: &str) -> Result<String, String> {
    let wal = member.flags.iter().find(|flag| flag.starts_with("--wal-dir")).map_or("", String::as_str);
    run(&format!("kvorumctl convert undo --data-dir={} {wal} {extra}", member.data_dir.display())).await
}

/// Returns the cluster ID and the members in order of ID.
async fn membership(member: &Member) -> (u64, Vec<pb::Member>) {
    let mut list = members(member.client()).await;
    list.sort_by_key(|member| member.id);
    (member.status().await.unwrap().header.unwrap().cluster_id, list)
}

async fn assert_value(cluster: &Cluster, key: &str, expected: &str) {
    for member in &cluster.members {
        assert_eq!(etcdctl(member, &format!("get {key} --print-value-only")).await.trim(), expected);
    }
}

fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    assert!(std::process::Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

fn use_separate_wal(cluster: &mut Cluster) {
    for member in &mut cluster.members {
        member.flags.push(format!("--wal-dir={}", member.data_dir.with_extension("wal").display()));
    }
}

/// Replaces etcd with Kvorum on one member after another while clients write. The leader is stopped at `leader_turn`.
async fn convert_under_load(ctx: &TestContext, version: &str, size: usize, leader_turn: usize) -> Cluster {
    let mut cluster = prepare(ctx, version, size, &["--snapshot-count=100"]);
    cluster.start().await;
    let leader = cluster.leadership().await.leader;
    cluster.members.swap(leader, leader_turn);
    let (before, load) = (membership(&cluster.members[0]).await, Load::start(&cluster, 8));
    let mut originals = Vec::new();
    for (turn, member) in cluster.members.iter_mut().enumerate() {
        if 2 * (size - turn) > size {
            load.wait_for_writes(100, WAIT_TIMEOUT).await;
        }
        stop_etcd(member).await;
        originals.push(checksums(&member.data_dir.join("member")));
        launch_kvorum(ctx, std::slice::from_mut(member));
        if turn == 0 {
            wait_for_reason(member, "still runs etcd").await;
        }
    }
    cluster.start().await;
    load.wait_for_writes(100, WAIT_TIMEOUT).await;
    load.verify(&mut cluster).await;
    for (member, original) in cluster.members.iter().zip(originals) {
        assert_eq!(membership(member).await, before);
        assert_eq!(checksums(&member.data_dir.join("etcd-original/member")), original);
    }
    cluster
}

#[test]
fn a_cluster_under_load_keeps_every_write_and_cannot_return_to_its_original_files() {
    test(async |ctx| {
        let mut cluster = convert_under_load(ctx, "etcd", 3, 2).await;
        assert_fails(undo(&cluster.members[0], "").await, "locked by another process");
        kill_all(&mut cluster);
        for member in &cluster.members {
            assert_fails(undo(member, "").await, "has changed since the conversion");
        }
        cluster.start().await;
        cluster.assert_equal_stores().await;
    });
}

/// Returns the cluster ID and the term of a response, by which Patroni recognizes a stale member.
async fn cluster_and_term(member: &Member) -> (u64, u64) {
    let header = range(member.client(), &crate::prefix_request("k")).await.header.unwrap();
    (header.cluster_id, header.raft_term)
}

#[test]
fn the_term_rises_above_that_of_every_etcd_member() {
    test(async |ctx| {
        let mut cluster = prepare(ctx, "etcd", 3, &["--pre-vote=false"]);
        cluster.start().await;
        let (cluster_id, term) = cluster_and_term(&cluster.members[0]).await;
        for member in &mut cluster.members[1..] {
            stop_etcd(member).await;
        }
        // The last member campaigns alone, so its term is in no entry and in no other WAL. Only its log shows it.
        let highest = term + 4;
        until("etcd to campaign", WAIT_TIMEOUT, async || {
            let line = format!("became candidate at term {}", highest + 1);
            holds(cluster.members[0].log_text().contains(&line), line)
        })
        .await;
        stop_etcd(&mut cluster.members[0]).await;

        convert(ctx, &mut cluster).await;
        for member in &mut cluster.members {
            let (id, term) = cluster_and_term(member).await;
            assert!(id == cluster_id && term > highest, "term {term} after etcd's {highest}");
            let record = fs::read(member.data_dir.join("member/conversion.json")).unwrap();
            let record: serde_json::Value = serde_json::from_slice(&record).unwrap();
            assert!(record["term"].as_u64() >= Some(highest), "{record}");
        }
        kill_all(&mut cluster);
        undo(&cluster.members[0], "--dry-run").await.expect("a vote is no change");
    });
}

#[test]
fn a_single_member_continues_its_terms_even_after_a_crash_before_its_first_vote() {
    test(async |ctx| {
        let mut cluster = prepare(ctx, "etcd", 1, &[]);
        let mut highest = 0;
        for _ in 0..3 {
            cluster.start().await;
            (_, highest) = cluster_and_term(&cluster.members[0]).await;
            stop_all_etcd(&mut cluster).await;
        }
        convert(ctx, &mut cluster).await;
        assert!(cluster_and_term(&cluster.members[0]).await.1 > highest);
        kill_all(&mut cluster);

        // Puts back what a crash between the member's start and its first vote leaves.
        let directory = cluster.members[0].data_dir.join("member");
        let path = directory.join("identity.json");
        let mut identity: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        assert!(identity.get("etcdTerm").is_none(), "{identity}");
        identity["etcdTerm"] = 40.into();
        fs::write(&path, identity.to_string()).unwrap();
        let owner = fs::read(directory.join("wal/owner.json")).unwrap();
        fs::remove_dir_all(directory.join("wal")).unwrap();
        kvorum_raft::create_imported_log(&directory.join("wal")).unwrap();
        fs::write(directory.join("wal/owner.json"), owner).unwrap();
        cluster.start().await;
        assert!(cluster_and_term(&cluster.members[0]).await.1 > 40);
    });
}

#[test]
fn only_a_member_can_download_the_database() {
    test(async |ctx| {
        let mut cluster = etcd_cluster(ctx, "etcd").await;
        stop_etcd(&mut cluster.members[0]).await;
        cluster.leadership().await;
        etcdctl(&cluster.members[1], "put k secret").await;
        stop_all_etcd(&mut cluster).await;
        launch_kvorum(ctx, &mut cluster.members[1..]);
        wait_for_reason(&cluster.members[1], "needs every member").await;

        let url = HostUrl::parse(&cluster.members[1].peer_url).unwrap();
        let client = HttpClient::new(Default::default(), Default::default(), None);
        let get = async |path: &str, ticket: Option<&str>| {
            let mut request = http::Request::get(format!("/kvorum/convert/{path}"));
            if let Some(ticket) = ticket {
                request = request.header("kvorum-conversion-ticket", ticket);
            }
            client.send(&url, request.body(bytes::Bytes::new()).unwrap(), WAIT_TIMEOUT).await.unwrap()
        };
        let status: serde_json::Value = serde_json::from_slice(get("status", None).await.body()).unwrap();
        let fingerprint = status["status"]["pending"]["report"]["database"]["fingerprint"].as_u64().unwrap();
        for ticket in [None, Some(""), Some(status["ticketDigest"].as_str().unwrap())] {
            assert_eq!(get(&format!("database/{fingerprint}/0"), ticket).await.status(), 403, "{ticket:?}");
        }

        // The first member lacks the key, so it has to download the database.
        launch_kvorum(ctx, &mut cluster.members[..1]);
        cluster.start().await;
        assert_value(&cluster, "k", "secret").await;
    });
}

#[test]
#[ignore = "long"]
fn every_version_converts_in_every_order() {
    test(async |ctx| {
        for version in VERSIONS {
            for leader_turn in 0..3 {
                convert_under_load(ctx, version, 3, leader_turn).await;
            }
        }
        convert_under_load(ctx, "etcd-3.6", 5, 2).await;
    });
}

#[test]
#[ignore = "long"]
fn members_that_stop_at_the_same_time_under_load_convert() {
    test(async |ctx| {
        for version in VERSIONS {
            let mut cluster = etcd_cluster(ctx, version).await;
            let load = Load::start(&cluster, 8);
            load.wait_for_writes(200, WAIT_TIMEOUT).await;
            for member in &cluster.members {
                wait_for_signal_handler(member).await;
            }
            cluster.members.iter().for_each(Member::send_sigterm);
            for member in &mut cluster.members {
                member.wait_for_exit().await;
            }
            convert(ctx, &mut cluster).await;
            load.verify(&mut cluster).await;
        }
    });
}

#[test]
#[ignore = "long"]
fn a_killed_cluster_is_refused_until_etcd_has_run_again() {
    test(async |ctx| {
        for version in VERSIONS {
            let mut cluster = prepare(ctx, version, 3, &["--backend-batch-interval=1h"]);
            // First with databases that were never committed, and then with complete older ones.
            cluster.start().await;
            kill_all(&mut cluster);
            assert_refused(ctx, &mut cluster, "acknowledged writes may be missing").await;
            start_etcd(&mut cluster).await;
            stop_all_etcd(&mut cluster).await;
            cluster.start().await;
            cluster.put("k", "acknowledged").await;
            kill_all(&mut cluster);
            assert_refused(ctx, &mut cluster, "acknowledged writes may be missing").await;

            // A start without quorum commits nothing, and must not pass for a clean shutdown.
            for member in &mut cluster.members {
                let starts = member.log_text().matches("starting etcd server").count();
                member.program = tool(version);
                member.start();
                until("etcd to open its WAL", WAIT_TIMEOUT, async || {
                    holds(member.log_text().matches("starting etcd server").count() > starts, "not yet")
                })
                .await;
                member.stop().await;
            }
            assert_refused(ctx, &mut cluster, "acknowledged writes may be missing").await;

            start_etcd(&mut cluster).await;
            stop_all_etcd(&mut cluster).await;
            convert(ctx, &mut cluster).await;
            assert_value(&cluster, "k", "acknowledged").await;
        }
    });
}

#[test]
#[ignore = "long"]
fn peer_tls_auth_and_leases_carry_over_to_a_member_that_was_far_behind() {
    test(async |ctx| {
        let ca = Authority::new(ctx.dir(), "ca");
        for version in VERSIONS {
            let mut cluster = prepare(ctx, version, 3, &["--peer-client-cert-auth"]);
            let peers: Vec<String> = cluster.members.iter().map(|member| member.peer_url.clone()).collect();
            for member in &mut cluster.members {
                for (flag, peer) in
                    (0..member.flags.len()).flat_map(|flag| peers.iter().map(move |peer| (flag, peer)))
                {
                    member.flags[flag] = member.flags[flag].replace(peer, &peer.replace("http:", "https:"));
                }
                let url = HostUrl::parse(&member.peer_url).unwrap();
                let papers = ca.issue(&member.name, &[url.host(), "127.0.0.1"]);
                member.flags.extend([
                    format!("--peer-cert-file={}", papers.certificate.display()),
                    format!("--peer-key-file={}", papers.key.display()),
                    format!("--peer-trusted-ca-file={}", ca.file.display()),
                ]);
            }
            cluster.start().await;
            stop_etcd(&mut cluster.members[0]).await;
            cluster.leadership().await;
            populate(&cluster.members[1]).await;
            // The database must span several chunks of the transfer.
            let value = "v".repeat(100_000);
            for number in 0..60 {
                etcdctl(&cluster.members[1], &format!("put large/{number} {value}")).await;
            }
            let expected = hash(&cluster.members[1]).await;
            stop_all_etcd(&mut cluster).await;
            convert(ctx, &mut cluster).await;
            let behind = &cluster.members[0];
            assert_eq!(hash(behind).await, expected);
            assert_fails(try_etcdctl(behind, "get app/a").await, "user name is empty");
            assert_populated(behind, &cluster.members[2]).await;
        }
    });
}

#[test]
#[ignore = "long"]
fn a_missing_empty_or_duplicated_member_is_waited_for_and_etcd_can_resume() {
    test(async |ctx| {
        let mut cluster = etcd_cluster(ctx, "etcd-3.5").await;
        cluster.put("k", "v").await;
        stop_all_etcd(&mut cluster).await;
        let (last, aside) = (cluster.members[2].data_dir.clone(), ctx.dir().join("aside"));
        launch_kvorum(ctx, &mut cluster.members[..2]);
        wait_for_reason(&cluster.members[0], "no response").await;
        assert!(cluster.members[0].client().http_get("/livez").await.unwrap().is_success());
        assert!(!cluster.members[0].client().ready().await.unwrap().healthy);

        fs::rename(&last, &aside).unwrap();
        launch_kvorum(ctx, &mut cluster.members[2..]);
        wait_for_reason(&cluster.members[0], "its data directory is empty").await;
        cluster.members[2].kill();
        copy(&cluster.members[1].data_dir, &last);
        cluster.members[2].start();
        wait_for_reason(&cluster.members[0], "its data directory belongs to member").await;
        for member in &mut cluster.members {
            member.stop().await;
        }
        copy(&aside, &last);
        start_etcd(&mut cluster).await;
        assert_value(&cluster, "k", "v").await;
    });
}

#[test]
#[ignore = "long"]
fn an_old_copy_of_one_directory_loses_nothing_and_old_copies_of_a_majority_are_refused() {
    test(async |ctx| {
        let mut cluster = etcd_cluster(ctx, "etcd-3.6").await;
        let data: Vec<PathBuf> = cluster.members.iter().map(|member| member.data_dir.clone()).collect();
        for value in ["old", "new"] {
            cluster.start().await;
            cluster.put("k", value).await;
            assert_value(&cluster, "k", value).await;
            cluster.move_leader_to(2).await;
            stop_all_etcd(&mut cluster).await;
            data.iter().for_each(|directory| copy(directory, &directory.with_extension(value)));
        }
        let place = |member: usize, value| copy(&data[member].with_extension(value), &data[member]);
        place(0, "old");
        place(1, "old");
        assert_refused(ctx, &mut cluster, "do not belong together").await;
        place(1, "new");
        convert(ctx, &mut cluster).await;
        assert_value(&cluster, "k", "new").await;
    });
}

#[test]
#[ignore = "long"]
fn a_learner_stays_a_learner_and_a_removed_member_stays_out() {
    test(async |ctx| {
        for version in VERSIONS {
            let mut cluster = etcd_cluster(ctx, version).await;
            let (client, removed_id) = (cluster.members[1].client().clone(), cluster.members[0].id().await);
            stop_etcd(&mut cluster.members[0]).await;
            remove_member(&client, removed_id).await;
            let mut removed = [cluster.members.remove(0)];
            let learner = add_member(&client, &cluster.prepare_joining().peer_url, Role::Learner).await;
            put(&client, "k", "v").await;
            let mut unstarted = cluster.members.pop().unwrap();
            stop_all_etcd(&mut cluster).await;
            assert_refused(ctx, &mut cluster, "was added to etcd but has never started").await;

            start_etcd(&mut cluster).await;
            unstarted.start();
            stop_etcd(&mut unstarted).await;
            let before = membership(&cluster.members[0]).await;
            stop_all_etcd(&mut cluster).await;
            launch_kvorum(ctx, &mut removed);
            launch_kvorum(ctx, &mut cluster.members);
            wait_for_reason(&removed[0], "It was removed").await;
            launch_kvorum(ctx, std::slice::from_mut(&mut unstarted));
            cluster.start().await;
            until("the same members", WAIT_TIMEOUT, async || {
                let after = membership(&cluster.members[0]).await;
                holds(after == before, after)
            })
            .await;
            assert!(before.1.iter().any(|member| member.id == learner.0 && member.is_learner));
            promote_member(&client, learner).await;
            cluster.members.push(unstarted);
            cluster.start().await;
            assert_value(&cluster, "k", "v").await;
            assert!(!removed[0].data_dir.join("etcd-original").exists());
        }
    });
}

#[test]
#[ignore = "long"]
fn an_uncommitted_membership_change_is_dropped_after_a_clean_stop_and_refused_after_a_kill() {
    test(async |ctx| {
        for is_killed in [false, true] {
            // The leader must outlast its followers long enough to log the change.
            let mut cluster =
                prepare(ctx, "etcd", 3, &["--heartbeat-interval=500", "--election-timeout=10000"]);
            cluster.start().await;
            cluster.move_leader_to(2).await;
            let before = membership(&cluster.members[2]).await;
            let url = cluster.prepare_joining().peer_url.clone();
            cluster.members.pop();
            for follower in &mut cluster.members[..2] {
                stop_etcd(follower).await;
            }
            let leader = &mut cluster.members[2];
            let add = format!("--command-timeout=2s member add new --peer-urls={url}");
            assert_fails(try_etcdctl(leader, &add).await, "deadline exceeded");
            let wal =
                fs::read(leader.data_dir.join("member/wal/0000000000000000-0000000000000000.wal")).unwrap();
            assert!(wal[..1 << 20].windows(url.len()).any(|bytes| bytes == url.as_bytes()));
            if is_killed {
                leader.kill();
                assert_refused(ctx, &mut cluster, "acknowledged writes may be missing").await;
            } else {
                stop_etcd(leader).await;
                convert(ctx, &mut cluster).await;
                assert_eq!(membership(&cluster.members[0]).await, before);
            }
        }
    });
}

#[test]
#[ignore = "long"]
fn a_cluster_returns_to_its_original_files_and_converts_a_second_time() {
    test(async |ctx| {
        for version in VERSIONS {
            let mut cluster = prepare(ctx, version, 3, &[]);
            if version == "etcd-3.6" {
                use_separate_wal(&mut cluster);
            }
            cluster.start().await;
            cluster.put("k", "first").await;
            etcdctl(&cluster.members[0], "lease grant 3600").await;
            stop_all_etcd(&mut cluster).await;
            let original = checksums(&cluster.members[0].data_dir);
            convert(ctx, &mut cluster).await;
            assert_value(&cluster, "k", "first").await;
            for member in &mut cluster.members {
                member.stop().await;
                undo(member, "--dry-run").await.unwrap();
            }
            let archive = cluster.members[0].data_dir.join("etcd-original");
            let direct =
                format!("{version} --data-dir={} {}", archive.display(), cluster.members[0].flags.join(" "));
            assert_fails(run(&direct).await, "both member and proxy");

            // The third member is forgotten, and must not bring the first conversion's data into the second.
            let mut forgotten = cluster.members.pop().unwrap();
            for member in &cluster.members {
                undo(member, "").await.unwrap();
            }
            assert_eq!(checksums(&cluster.members[0].data_dir), original);
            start_etcd(&mut cluster).await;
            cluster.put("k", "second").await;
            stop_all_etcd(&mut cluster).await;
            forgotten.start();
            assert_refused(ctx, &mut cluster, "m2 was already converted").await;
            forgotten.stop().await;
            undo(&forgotten, "").await.unwrap();
            cluster.members.push(forgotten);
            convert(ctx, &mut cluster).await;
            assert_value(&cluster, "k", "second").await;
        }
    });
}

#[test]
#[ignore = "long"]
fn after_a_write_only_a_snapshot_leads_back_to_etcd() {
    test(async |ctx| {
        for version in VERSIONS {
            let mut cluster = etcd_cluster(ctx, version).await;
            stop_all_etcd(&mut cluster).await;
            convert(ctx, &mut cluster).await;
            cluster.members[0].stop().await;
            put(cluster.members[1].client(), "k", "on-kvorum").await;

            // The member that missed the write can return, but alone it gets nowhere.
            undo(&cluster.members[0], "").await.unwrap();
            cluster.members[0].start();
            wait_for_reason(&cluster.members[0], "was already converted").await;
            let snapshot = save(&cluster.members[1]).await;
            kill_all(&mut cluster);
            for member in &cluster.members[1..] {
                let before = checksums(&member.data_dir);
                assert_fails(undo(member, "").await, "save a snapshot");
                assert_eq!(checksums(&member.data_dir), before);
            }

            for member in &mut cluster.members {
                member.wipe();
                restore("etcdutl", &snapshot, member, "").await.unwrap();
                if version == "etcd-3.6" {
                    let directory = member.data_dir.display();
                    run(&format!("etcdutl migrate --data-dir={directory} --target-version=3.6"))
                        .await
                        .unwrap();
                }
            }
            start_etcd(&mut cluster).await;
            assert_value(&cluster, "k", "on-kvorum").await;
            cluster.put("k", "on-etcd").await;
            stop_all_etcd(&mut cluster).await;
            convert(ctx, &mut cluster).await;
            assert_value(&cluster, "k", "on-etcd").await;
        }
    });
}

#[test]
#[ignore = "long"]
fn a_conversion_resumes_after_a_failed_commit() {
    test(async |ctx| {
        let mut cluster = prepare(ctx, "etcd", 3, &[]);
        use_separate_wal(&mut cluster);
        cluster.start().await;
        cluster.put("k", "v").await;
        stop_all_etcd(&mut cluster).await;
        // The first member fails before it moves a file, and the second one halfway.
        let directories =
            [cluster.members[0].data_dir.clone(), cluster.members[1].data_dir.with_extension("wal")];
        let obstacles = directories.map(|directory| directory.join("etcd-original"));
        obstacles.iter().for_each(|obstacle| fs::write(obstacle, "").unwrap());
        launch_kvorum(ctx, &mut cluster.members);
        until("a commit to fail", WAIT_TIMEOUT, async || {
            holds(!cluster.members[..2].iter_mut().all(Member::is_running), "both run")
        })
        .await;
        for member in &mut cluster.members {
            if member.is_running() {
                member.stop().await;
            }
        }
        obstacles.iter().for_each(|obstacle| fs::remove_file(obstacle).unwrap());
        cluster.start().await;
        assert_value(&cluster, "k", "v").await;
    });
}

#[test]
#[ignore = "long"]
fn a_conversion_resumes_after_kills_at_random_moments() {
    test(async |ctx| {
        let mut cluster = etcd_cluster(ctx, "etcd").await;
        stop_etcd(&mut cluster.members[0]).await;
        put(cluster.members[1].client(), "k", "v").await;
        stop_all_etcd(&mut cluster).await;
        let data: Vec<PathBuf> = cluster.members.iter().map(|member| member.data_dir.clone()).collect();
        data.iter().for_each(|directory| copy(directory, &directory.with_extension("copy")));
        let mut random = ctx.rng();
        for _ in 0..8 {
            data.iter().for_each(|directory| copy(&directory.with_extension("copy"), directory));
            launch_kvorum(ctx, &mut cluster.members);
            for _ in 0..200 {
                if data.iter().all(|directory| directory.join("member/identity.json").exists()) {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(random.random_range(0..600))).await;
                let victim = &mut cluster.members[random.random_range(0..3)];
                victim.kill();
                victim.start();
            }
            cluster.start().await;
            assert_value(&cluster, "k", "v").await;
            kill_all(&mut cluster);
        }
    });
}

/// Returns whether a converting member tells its peers that etcd has closed the WAL.
async fn reports_closed_wal(ctx: &TestContext, member: &mut Member) -> bool {
    launch_kvorum(ctx, std::slice::from_mut(member));
    wait_for_reason(member, "needs every member").await;
    let client = HttpClient::new(Default::default(), Default::default(), None);
    let request = http::Request::get("/kvorum/convert/status").body(bytes::Bytes::new()).unwrap();
    let response =
        client.send(&HostUrl::parse(&member.peer_url).unwrap(), request, WAIT_TIMEOUT).await.unwrap();
    member.kill();
    let status: serde_json::Value = serde_json::from_slice(response.body()).unwrap();
    status["status"]["pending"]["report"]["isClosed"].as_bool().unwrap()
}

#[test]
fn only_a_kill_of_the_last_run_counts_as_an_unclean_shutdown() {
    test(async |ctx| {
        for version in ["etcd-3.5", "etcd"] {
            let mut cluster = prepare(ctx, version, 2, &[]);
            cluster.start().await;
            // A put with an unknown lease fills the first segment, but not the database.
            let leftover = cluster.members[0].data_dir.join("member/wal/1.tmp");
            let filler = pb::PutRequest {
                key: "k".into(),
                value: vec![0; 1 << 20].into(),
                lease: 1,
                ..Default::default()
            };
            while !leftover.exists() {
                cluster.members[0].client().put(&filler).await.unwrap_err();
            }
            cluster.put("k", "v").await;
            kill_all(&mut cluster);
            assert!(!reports_closed_wal(ctx, &mut cluster.members[0]).await);

            start_etcd(&mut cluster).await;
            kill_all(&mut cluster);
            assert!(!reports_closed_wal(ctx, &mut cluster.members[0]).await);

            start_etcd(&mut cluster).await;
            stop_all_etcd(&mut cluster).await;
            assert!(leftover.exists() && reports_closed_wal(ctx, &mut cluster.members[0]).await);
        }
    });
}
