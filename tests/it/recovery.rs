//! The majority is gone: members that hold, a survivor that begins anew alone, and who is kept out of it.

use std::path::Path;
use std::time::Duration;

use kvorum::proto::etcdserverpb as pb;
use kvorum::reason::ReasonCode;
use kvorum_client::{MemberState, Role};
use kvorum_core::recovery::{Epoch, Position, Token};
use kvorum_testkit::call::{add_member, range};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::edit;
use kvorum_testkit::load::{Load, put, put_request, watch_request};
use kvorum_testkit::member::Member;
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

const STORY: Duration = Duration::from_secs(90);

/// Until the member is in `state`; all it says then.
async fn in_state(member: &Member, state: &str) -> MemberState {
    until(&format!("{} to be in state {state}", member.name), WAIT_TIMEOUT, async || {
        let said = member.state().await?;
        holds(said.state.as_str() == state, &said)?;
        Ok(said)
    })
    .await
}

/// What a member that stopped says of its disk when it is started only to hold.
async fn held(member: &mut Member) -> Position {
    member.flags.push("--kvorum-hold".to_owned());
    member.start();
    let said = in_state(member, "hold").await;
    member.kill();
    member.flags.pop();
    said.position
}

#[test]
fn a_member_that_holds_says_where_its_disk_stands_and_takes_no_part() {
    kvorum_test(STORY, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        cluster.put("before", "1").await;
        cluster.assert_equal_stores().await;
        let running = cluster.members[1].state().await.expect("it runs").position;
        assert_eq!(running.config.voters.len(), 3);
        assert_eq!((running.checksum.as_str(), running.epoch.to_string().as_str()), ("ok", "0"));
        cluster.members[1].stop().await;
        cluster.members[1].flags.push("--kvorum-hold".to_owned());
        cluster.members[1].start();
        let held = in_state(&cluster.members[1], "hold").await.position;
        for member in [&held, &running] {
            assert_eq!(member.terms.last().map(|began| began.term), Some(member.last().term));
        }
        let identity = |of: &Position| (of.cluster_id.clone(), of.member_id.clone(), of.disk.clone());
        assert_eq!(identity(&held), identity(&running));
        assert_eq!(
            (&held.config, &held.checksum, &held.leader),
            (&running.config, &running.checksum, &String::new())
        );
        assert!(held.last() >= running.last() && held.holds(running.committed()), "{held:?} {running:?}");

        // It lives, is not ready, and the others count it as down: an add is refused as unhealthy.
        let client = cluster.members[1].client().clone();
        let live = client.http_get("/livez").await.expect("it answers probes");
        assert_eq!(live.code, 200);
        assert!(!client.ready().await.expect("it answers probes").healthy);
        assert!(client.status().await.is_err(), "a held member serves nothing");
        cluster.members[0].client().put(&put_request("during", "2")).await.expect("two serve");
        let urls = ["http://127.0.0.1:1".to_owned()];
        let strict = cluster.members[0].client().add_member(&urls, Role::Learner, None).await;
        let refused = strict.expect_err("one of three holds").to_string();
        assert!(refused.contains("unhealthy"), "{refused}");

        cluster.members[1].stop().await;
        cluster.members[1].flags.pop();
        cluster.start().await;
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn a_damaged_log_is_told_with_its_place_and_the_position_of_its_valid_part() {
    kvorum_test(STORY, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        for at in 0..50 {
            cluster.put(&format!("key-{at}"), "some value").await;
        }
        all_on_disk(&mut cluster, 1).await;
        let whole = held(&mut cluster.members[1]).await;
        assert!(whole.is_intact(), "{whole:?}");
        edit::damage_log(&cluster.members[1].data_dir, "key-30");
        cluster.members[1].start();
        let said = in_state(&cluster.members[1], "safe").await;
        assert_eq!(said.reason_code, Some(ReasonCode::DataCorrupt));
        ctx.note(&format!("{}: {:?}", said.reason, said.position));
        let position = said.position;
        assert!(position.checksum.contains("corrupt at offset"), "{}", position.checksum);
        assert!(position.last_index > 30 && position.last_index < whole.last_index, "{position:?}");
        assert_eq!(position.member_id, whole.member_id);
    });
}

#[test]
fn without_the_checkpoint_that_the_log_goes_on_from_a_member_stays_out_and_says_so() {
    kvorum_test(STORY, async |ctx| {
        let flags = ["--snapshot-count=10", "--snapshot-catchup-entries=5"];
        let (mut cluster, _) = left_with_fifty_keys(ctx, 1, &flags).await;
        let member = &mut cluster.members[0];
        std::fs::remove_dir_all(member.data_dir.join("member/snap")).expect("it is there");
        member.start();
        let said = in_state(member, "safe").await;
        assert!(said.reason.contains("the checkpoint that precedes the WAL is missing"), "{said:?}");
        // What was let go of still lies in the log's files.
        assert!(said.position.salvageable && !said.position.is_intact(), "{said:?}");
    });
}

/// Ends a member when all that was written before lies on its disk: it may have applied what it has yet to write.
async fn all_on_disk(cluster: &mut Cluster, member: usize) {
    cluster.assert_equal_stores().await;
    cluster.members[member].stop().await;
}

/// The token by which the disk that says this begins anew.
fn token(position: &Position, epoch: &str, bump: u64) -> Token {
    Token {
        epoch: epoch.parse().expect("an epoch"),
        member: position.member_id.parse().expect("a member that belongs to a cluster says who it is"),
        disk: u64::from_str_radix(&position.disk, 16).expect("it says which disk it has"),
        last: position.last(),
        bump,
    }
}

fn with_flag(member: &mut Member, flag: &str) {
    member.flags.push(flag.to_owned());
    member.start();
}

/// Ends the member as a crash would, and starts it without the flag that was given last.
async fn again_without_flag(member: &mut Member) {
    member.kill();
    member.flags.pop();
    member.start();
    member.ready().await;
}

async fn epoch(member: &Member) -> Epoch {
    member.state().await.expect("it tells its state").position.epoch
}

/// Who belongs to the cluster, as the member has applied it.
async fn voters(member: &Member) -> Vec<String> {
    member.state().await.expect("it tells its state").position.applied_config.voters
}

/// The member with the greatest log, and where it stands; none of them runs before or after.
async fn greatest(members: &mut [Member]) -> (usize, Position) {
    let mut greatest: Option<(usize, Position)> = None;
    for (at, member) in members.iter_mut().enumerate() {
        let position = held(member).await;
        if greatest.as_ref().is_none_or(|(_, greatest)| greatest.last() < position.last()) {
            greatest = Some((at, position));
        }
    }
    greatest.expect("there are members")
}

/// Only this one is left of the cluster, and the others' disks are gone, but for the one that is given back.
fn leave_one_behind(cluster: &mut Cluster, survivor: usize) -> Member {
    let survivor = cluster.members.remove(survivor);
    cluster.members[1].wipe();
    let old = cluster.members.swap_remove(0);
    cluster.members = vec![survivor];
    old
}

/// Adds a member to the cluster, starts it and waits until it votes: it may be ready before.
async fn grow(cluster: &mut Cluster) {
    let client = cluster.client();
    let url = cluster.prepare_joining().peer_url.clone();
    add_member(&client, &url, Role::Voter).await;
    cluster.start().await;
    until("every member to vote", WAIT_TIMEOUT, async || {
        let voters = voters(&cluster.members[0]).await;
        holds(voters.len() == cluster.members.len(), &voters)
    })
    .await;
    // Hashes can be compared only behind a revision that was compacted to: of that one whoever compacted keeps a hash
    // of its own, and a member that came later may not have it.
    cluster.put("grown", "").await;
}

/// A member of the life before knows no leader, and the survivor has said that it refuses it.
async fn is_refused(old: &mut Member, survivor: &Member) {
    old.start();
    until("the survivor to refuse the old member", WAIT_TIMEOUT, async || {
        let log = survivor.log_text();
        let id = old.state().await?.position.member_id;
        let told = log.lines().filter(|line| line.contains("refused a member of another epoch"));
        let told: Vec<_> = told.filter(|line| line.contains(&id)).collect();
        holds(told.len() == 1, &told)
    })
    .await;
    let metrics = survivor.client().http_get("/metrics").await.expect("metrics are served").text();
    let refused = metrics.lines().find(|line| line.starts_with("kvorum_peers_of_another_epoch_total"));
    assert!(refused.is_some_and(|line| !line.ends_with(" 0")), "{refused:?}");
    let said = old.state().await.expect("it tells its state");
    assert_eq!((said.position.epoch, said.position.leader), (Epoch::default(), String::new()));
}

#[test]
fn the_survivor_with_the_greatest_log_begins_anew_and_nothing_acknowledged_is_lost() {
    kvorum_test(STORY, async |ctx| {
        let flags = vec!["--snapshot-count=300".to_owned()];
        let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::default() }).await;
        let load = Load::start(&cluster, 4);
        load.wait_for_writes(500, WAIT_TIMEOUT).await;
        let history = cluster.members[0].history().await;
        cluster.members.iter_mut().for_each(Member::kill);
        let (survivor, position) = greatest(&mut cluster.members).await;
        let mut old = leave_one_behind(&mut cluster, survivor);
        let token = token(&position, "1-7f3c", 0);
        ctx.note(&format!("{token}: {position:?}"));

        let flag = format!("--kvorum-recover={token}");
        with_flag(&mut cluster.members[0], &flag);
        cluster.members[0].ready().await;
        assert_eq!(epoch(&cluster.members[0]).await, token.epoch);
        assert_eq!(voters(&cluster.members[0]).await, std::slice::from_ref(&position.member_id));
        let copy = cluster.members[0].data_dir.join("before-7f3c");
        let copied = recover(&["inspect", "-w=json", &copy.to_string_lossy()]).expect("it was copied before");
        let copied: serde_json::Value = serde_json::from_str(&copied).expect("it is JSON");
        assert_eq!(copied[0]["position"]["lastIndex"], position.last_index);
        assert_eq!(copied[0]["position"]["epoch"], "0");
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        is_refused(&mut old, &cluster.members[0]).await;

        // The flag is still there: nothing is done a second time. What was not acknowledged may be lost
        // in between, what is committed is not.
        let before = cluster.members[0].state().await.expect("it tells its state").position.committed();
        cluster.members[0].kill();
        cluster.members[0].start();
        cluster.members[0].ready().await;
        let after = cluster.members[0].state().await.expect("it tells its state").position;
        assert!(after.holds(before) && after.epoch == token.epoch, "{after:?}");
        again_without_flag(&mut cluster.members[0]).await;

        grow(&mut cluster).await;
        grow(&mut cluster).await;
        // Every call that goes to the old member costs its client the whole patience.
        load.wait_for_writes(5, WAIT_TIMEOUT).await;
        for member in &cluster.members {
            assert_eq!(epoch(member).await, token.epoch, "{}", member.name);
            assert_eq!(member.history().await, history);
        }
        let request = crate::range_request("load/0");
        let read = tokio::time::timeout(Duration::from_secs(1), old.client().range(&request)).await;
        assert!(!matches!(read, Ok(Ok(_))), "a linearizable read of the old life: {read:?}");
        let judged = load.verify(&mut cluster).await;
        ctx.note(&format!("{judged:?}"));
    });
}

#[test]
fn a_token_for_another_disk_or_another_state_of_it_is_refused_and_told() {
    kvorum_test(STORY, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        cluster.put("key", "1").await;
        cluster.members.iter_mut().for_each(Member::kill);
        let position = held(&mut cluster.members[0]).await;
        let right = token(&position, "1-aa", 0);
        let moved = Position { last_index: position.last_index - 1, ..position.clone() };
        let other_disk = Token { disk: right.disk ^ 1, ..right.clone() };
        let other_member = held(&mut cluster.members[1]).await;
        for (wrong, says) in [
            (other_disk, "issued for data directory"),
            (token(&moved, "1-aa", 0), "a log that ends at entry"),
            (token(&other_member, "1-aa", 0), "issued for member"),
        ] {
            let member = &mut cluster.members[0];
            with_flag(member, &format!("--kvorum-recover={wrong}"));
            let said = in_state(member, "refused").await;
            assert_eq!(said.reason_code, Some(ReasonCode::InvalidConfiguration));
            assert!(said.reason.contains(says), "{wrong}: {}", said.reason);
            assert_eq!((said.position.last(), said.position.epoch), (position.last(), Epoch::default()));
            assert_eq!(member.client().http_get("/livez").await.expect("it answers probes").code, 200);
            member.kill();
            member.flags.pop();
        }
        // An empty disk founds nothing either.
        cluster.members[0].wipe();
        with_flag(&mut cluster.members[0], &format!("--kvorum-recover={right}"));
        in_state(&cluster.members[0], "refused").await;
    });
}

#[test]
fn revisions_are_left_out_and_watchers_told_where_something_may_be_lost_however_often_it_crashes() {
    kvorum_test(STORY, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let mut revision = 0;
        for at in 0..20 {
            revision = cluster.put(&format!("key-{at}"), "kept").await;
        }
        all_on_disk(&mut cluster, 2).await;
        cluster.members.iter_mut().for_each(Member::kill);
        let position = held(&mut cluster.members[2]).await;
        let _old = leave_one_behind(&mut cluster, 2);
        let member = &mut cluster.members[0];
        let token = token(&position, "1-bb", 1000);
        with_flag(member, &format!("--kvorum-recover={token}"));
        for millis in [1, 5, 10, 15, 20, 30, 40, 60] {
            tokio::time::sleep(Duration::from_millis(millis)).await;
            member.kill();
            member.start();
        }
        member.ready().await;
        let read = range(member.client(), &crate::prefix_request("key-")).await;
        assert_eq!((read.count, read.header.expect("a header").revision), (20, revision + 1000));
        let old = pb::RangeRequest { revision, ..crate::prefix_request("key-") };
        let refused = member.client().range(&old).await.expect_err("history is given up").to_string();
        assert!(refused.contains("required revision has been compacted"), "{refused}");
        let mut stream = member.client().watch(watch_request("key-", 2)).await.expect("a watch opens");
        let canceled = until("the watcher to be told", WAIT_TIMEOUT, async || {
            let response =
                stream.next().await.expect("the stream goes on").map_err(|error| error.to_string())?;
            holds(response.canceled, &response).map(|()| response)
        })
        .await;
        assert_eq!(canceled.compact_revision, revision + 1000);
        assert_eq!(put(member.client(), "key-0", "new").await, revision + 1001);
        again_without_flag(member).await;
        grow(&mut cluster).await;
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn a_recovery_continues_above_the_terms_that_its_source_has_missed() {
    kvorum_test(STORY, async |ctx| {
        let term = async |member: &Member| {
            range(member.client(), &crate::prefix_request("key")).await.header.expect("a header").raft_term
        };
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        cluster.move_leader_to(0).await;
        all_on_disk(&mut cluster, 2).await;
        for leader in [1, 0, 1, 0] {
            cluster.move_leader_to(leader).await;
        }
        let seen = term(&cluster.members[0]).await;
        cluster.members.iter_mut().for_each(Member::kill);
        let member = &mut cluster.members[2];
        let position = held(member).await;
        assert!(position.term + 2 < seen, "{position:?}");

        with_flag(member, &format!("--kvorum-recover={}", token(&position, "1-bb", 1000)));
        member.ready().await;
        let recovered = term(member).await;
        assert!(recovered > seen, "term {recovered} after {seen}");
        again_without_flag(member).await;
        assert!(term(member).await > recovered);
    });
}

#[test]
fn force_new_cluster_keeps_every_acknowledged_write_and_counts_once() {
    kvorum_test(STORY, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let load = Load::start(&cluster, 4);
        load.wait_for_writes(100, WAIT_TIMEOUT).await;
        // The greatest log has all that was acknowledged.
        cluster.members.iter_mut().for_each(Member::kill);
        let (survivor, _) = greatest(&mut cluster.members).await;
        let mut old = leave_one_behind(&mut cluster, survivor);
        with_flag(&mut cluster.members[0], "--force-new-cluster");
        cluster.members[0].ready().await;
        let first = epoch(&cluster.members[0]).await;
        assert_eq!(first.counter(), 1);
        load.wait_for_writes(50, WAIT_TIMEOUT).await;
        is_refused(&mut old, &cluster.members[0]).await;
        grow(&mut cluster).await;

        // Left in the flags it removes nobody.
        cluster.members[0].kill();
        cluster.members[0].start();
        cluster.members[0].ready().await;
        assert_eq!(epoch(&cluster.members[0]).await, first);
        assert_eq!(voters(&cluster.members[0]).await.len(), 2);
        again_without_flag(&mut cluster.members[0]).await;
        grow(&mut cluster).await;
        let judged = load.verify(&mut cluster).await;
        ctx.note(&format!("{judged:?}"));

        // After a start without it, it counts again.
        cluster.members.iter_mut().for_each(Member::kill);
        with_flag(&mut cluster.members[0], "--force-new-cluster");
        cluster.members[0].ready().await;
        assert_eq!(epoch(&cluster.members[0]).await.counter(), 2);
        assert_eq!(voters(&cluster.members[0]).await.len(), 1);
    });
}

/// What `kvorumctl recover` wrote on standard output; the error is what it wrote on standard error.
pub(crate) fn recover(words: &[&str]) -> Result<String, String> {
    let run = std::process::Command::new(program("kvorumctl"))
        .arg("recover")
        .args(words)
        .output()
        .expect("kvorumctl starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if run.status.success() { Ok(text(&run.stdout)) } else { Err(text(&run.stderr)) }
}

/// Makes a stopped member a cluster of its own, as the manual describes, and returns the plan.
pub(crate) fn by_hand(member: &Member) -> String {
    let dir = member.data_dir.to_str().unwrap();
    let position = kvorum_raft::RaftFiles::read_only(
        &member.data_dir.join("member/wal"),
        &member.data_dir.join("member/snap"),
    )
    .inspect();
    let identity: serde_json::Value =
        serde_json::from_slice(&std::fs::read(member.data_dir.join("member/identity.json")).unwrap())
            .unwrap();
    let others = Vec::from_iter(position.config.voters.into_iter().filter(|voter| identity["me"] != **voter));
    let lost = format!("--lost={}", others.join(","));
    let run = |words: &[&str]| recover(&[words, &[dir, &lost][..1 + others.len().min(1)]].concat()).unwrap();
    let (text, json) = (run(&["plan"]), run(&["plan", "-w=json"]));
    let plan: serde_json::Value = serde_json::from_str(&json).unwrap();
    run(&["apply", "--plan", plan["plan"].as_str().unwrap()]);
    text
}

#[test]
fn by_hand_the_directories_that_are_left_come_to_a_plan_and_the_source_begins_anew() {
    kvorum_test(STORY, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let revision = cluster.put("key", "kept").await;
        let path = |member: &Member| member.data_dir.to_str().expect("a path is text").to_owned();
        let dirs: Vec<String> = cluster.members.iter().map(path).collect();
        let refused = recover(&["inspect", &dirs[0]]).expect_err("a server runs on it");
        assert!(
            refused.contains("locked by another process, such as a running member; stop it"),
            "{refused}"
        );
        assert!(!refused.contains("--data-dir") && refused.matches(&dirs[0]).count() == 1, "{refused}");
        all_on_disk(&mut cluster, 2).await;
        cluster.members.iter_mut().for_each(Member::kill);
        let table = recover(&["inspect", &dirs[0], &dirs[1], &dirs[2]]).expect("three disks are there");
        ctx.note(&format!("\n{table}"));
        let seen = recover(&["inspect", "-w", "json", &dirs[2]]).expect("a disk is there");
        let seen: serde_json::Value = serde_json::from_str(&seen).expect("it is JSON");
        assert_eq!(seen[0]["position"]["config"]["voters"].as_array().map(Vec::len), Some(3));
        let missing = recover(&["inspect", "/nowhere"]).expect_err("there is nothing");
        assert!(missing.contains("/nowhere: not a member data directory"), "{missing}");
        // Root may enter any directory, so a loop stands for the errors that say nothing about the data.
        let looped = ctx.dir().join("looped");
        std::os::unix::fs::symlink("looped", &looped).unwrap();
        let unreadable = recover(&["inspect", looped.to_str().unwrap()]).expect_err("it cannot be read");
        assert!(unreadable.contains("symbolic links"), "{unreadable}");

        let enough = recover(&["plan", &dirs[1], &dirs[2]]).expect_err("two of three are a majority");
        assert!(enough.contains("2 of 3 voters have intact volumes"), "{enough}");
        let unknown = recover(&["plan", &dirs[2]]).expect_err("the others may come back");
        assert!(unknown.contains("--lost="), "{unknown}");
        let named = recover(&["plan", "--lost=m0,m1", &dirs[2]]).expect_err("names are not IDs");
        assert!(named.contains(r#""m0" is not the ID of an absent voter"#), "{named}");
        let others =
            [held(&mut cluster.members[0]).await.member_id, held(&mut cluster.members[1]).await.member_id];
        let lost = format!("--lost={}", others.join(","));
        let mut old = leave_one_behind(&mut cluster, 2);
        ctx.note(&format!("\n{}", recover(&["plan", &lost, &dirs[2]]).expect("there is a plan")));
        let shown = recover(&["plan", "-w=json", &lost, &dirs[2]]).expect("there is a plan");
        let shown: serde_json::Value = serde_json::from_str(&shown).expect("it is JSON");
        assert_eq!(
            (shown["verdict"].as_str(), shown["source"].as_str()),
            (Some("LossPossible"), Some(&*dirs[2]))
        );

        let plan = shown["plan"].as_str().expect("a plan has a name").to_owned();
        let other = recover(&["apply", "--plan=aa", &lost, &dirs[2]]).expect_err("there is no such plan");
        assert!(other.contains(&plan), "{other}");
        let plan_flag = format!("--plan={plan}");
        let done = recover(&["apply", &plan_flag, &lost, &dirs[2]]).expect("the plan is carried out");
        ctx.note(&format!("\n{done}"));
        let copy = format!("{}/before-{plan}", dirs[2]);
        let copied = recover(&["inspect", "-w=json", &copy]).expect("the copy is a data directory");
        let copied: serde_json::Value = serde_json::from_str(&copied).expect("it is JSON");
        assert_eq!(copied[0]["position"]["epoch"], "0");
        let again = recover(&["apply", &plan_flag, &lost, &dirs[2]]).expect("nothing is done twice");
        assert!(again.contains("already"), "{again}");
        fail_after_the_decision(&cluster.members[0].data_dir, &plan, &shown, &copied);
        let again = recover(&["apply", &plan_flag, &lost, &dirs[2]]).expect("it is finished");
        assert!(
            again.contains("completed the interrupted recovery")
                && again.contains("as a single-member cluster"),
            "{again}"
        );

        cluster.start().await;
        let read = range(&cluster.client(), &crate::range_request("key")).await;
        assert_eq!(read.kvs.len(), 1);
        let bump = i64::try_from(shown["bump"].as_u64().expect("a number")).expect("it is small");
        assert_eq!(read.header.expect("a header").revision, revision + bump);
        assert_eq!(epoch(&cluster.members[0]).await.to_string(), format!("1-{plan}"));
        is_refused(&mut old, &cluster.members[0]).await;
        grow(&mut cluster).await;
        cluster.assert_equal_stores().await;
    });
}

/// As if the disk had been full when the log was to be written anew: it is decided, and nothing else is done.
fn fail_after_the_decision(disk: &Path, plan: &str, shown: &serde_json::Value, before: &serde_json::Value) {
    let identity = disk.join("member/identity.json");
    let text = std::fs::read_to_string(&identity).expect("it is there");
    let mut document: serde_json::Value = serde_json::from_str(&text).expect("it is JSON");
    let promised = before[0]["position"]["term"].as_u64().expect("a term");
    document["recovery"] = serde_json::json!({ "token": shown["token"], "term": promised + 1 });
    std::fs::write(identity, document.to_string()).expect("there is room");
    std::fs::remove_dir_all(disk.join("member/wal")).expect("it is there");
    let copy = disk.join(format!("before-{plan}/member/wal"));
    std::fs::rename(copy, disk.join("member/wal")).expect("it was copied");
}

/// Fifty keys are written one after the other, and all that is left of the cluster is its last member. Says the flag
/// that names the others.
async fn left_with_fifty_keys(ctx: &TestContext, members: usize, flags: &[&str]) -> (Cluster, String) {
    let flags = flags.iter().map(ToString::to_string).collect();
    let mut cluster =
        Cluster::start_new(ctx, ClusterConfig { members, flags, ..ClusterConfig::default() }).await;
    for at in 0..50 {
        cluster.put(&format!("key-{at}"), "some value").await;
    }
    all_on_disk(&mut cluster, members - 1).await;
    cluster.members.iter_mut().for_each(Member::kill);
    let left = cluster.members.pop().expect("there is one");
    let mut lost = Vec::new();
    for member in &mut cluster.members {
        lost.push(held(member).await.member_id);
    }
    cluster.members = vec![left];
    (cluster, format!("--lost={}", lost.join(",")))
}

/// The only disk that is left is damaged, and begins anew by hand. What cannot be read of it is in the copy.
async fn begin_damaged(ctx: &TestContext, cluster: &mut Cluster, lost: &str) {
    let said = held(&mut cluster.members[0]).await;
    assert!(said.salvageable && !said.is_intact(), "{said:?}");
    let dir = cluster.members[0].data_dir.to_str().expect("a path is text").to_owned();
    let error = recover(&["inspect", &dir]).expect_err("it is damaged");
    assert!(error.contains("can use its readable part"), "{error}");
    let shown = recover(&["plan", "-w=json", lost, &dir]).expect("there is a plan");
    ctx.note(&shown);
    let shown: serde_json::Value = serde_json::from_str(&shown).expect("it is JSON");
    assert_eq!((shown["verdict"].as_str(), shown["source"].as_str()), (Some("LossPossible"), Some(&*dir)));
    let why = shown["why"][0].as_str().expect("a reason");
    assert!(why.contains("is damaged and readable only up to entry"), "{why}");
    let plan = shown["plan"].as_str().expect("a plan has a name");
    recover(&["apply", &format!("--plan={plan}"), lost, &dir]).expect("the plan is carried out");
    let error = recover(&["inspect", &format!("{dir}/before-{plan}")]).expect_err("the copy has the damage");
    assert!(error.contains("can use its readable part"), "{error}");
    cluster.start().await;
    grow(cluster).await;
    cluster.assert_equal_stores().await;
}

/// The numbers of the keys that are there.
async fn keys(cluster: &Cluster) -> Vec<u32> {
    let found = range(&cluster.client(), &crate::prefix_request("key-")).await;
    let number = |key: &[u8]| String::from_utf8_lossy(key)["key-".len()..].parse().expect("a number");
    let mut keys: Vec<_> = found.kvs.iter().map(|kv| number(&kv.key)).collect();
    keys.sort_unstable();
    keys
}

#[test]
fn of_a_damaged_log_everything_before_the_damage_is_brought_back() {
    kvorum_test(STORY, async |ctx| {
        let (mut cluster, lost) = left_with_fifty_keys(ctx, 3, &[]).await;
        edit::damage_log(&cluster.members[0].data_dir, "key-30");
        begin_damaged(ctx, &mut cluster, &lost).await;
        assert_eq!(keys(&cluster).await, (0..30).collect::<Vec<_>>());
    });
}

/// The log is damaged where a checkpoint holds the same, or the newest checkpoint is: then another one and the log
/// behind it still have everything, purged entries included.
#[test]
fn damage_costs_nothing_where_a_checkpoint_and_the_log_behind_it_have_everything() {
    kvorum_test(STORY, async |ctx| {
        let often = ["--snapshot-count=10", "--snapshot-catchup-entries=5"];
        for damaged in ["WAL", "checkpoint", "segment"] {
            let (mut cluster, lost) = left_with_fifty_keys(ctx, 1, &often).await;
            let disk = &cluster.members[0].data_dir;
            let newest = edit::checkpoint_with(disk, "alarms").expect("there is a checkpoint");
            let segment = edit::segment_with(disk, "some value").expect("there is a segment");
            match damaged {
                "checkpoint" => edit::flip(&newest, "alarms"),
                "segment" => edit::flip(&segment, "some value"),
                _ => edit::damage_log(disk, "key-3"),
            }
            begin_damaged(ctx, &mut cluster, &lost).await;
            assert_eq!(keys(&cluster).await, (0..50).collect::<Vec<_>>());
        }
    });
}
