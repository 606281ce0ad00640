//! Restarts, rollbacks, cloned volumes, and restores that declare themselves a replacement or a copy.

use jiff::Timestamp;
use kvorum_core::recovery::{BUMP, Position, Token};
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::Member;
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::etcd;
use rustix::process::Signal;
use serde_json::Value;

use super::LIMIT;
use super::fixture::{Store, administer, compact, execute, prepare, put, source, start, warnings};
use super::keyring::{encrypt_to, generate};

const SAVE: &str = "save --schedule=s --keep-last=1";

/// Restarts the member, and keeps a copy of its data directory.
pub(super) async fn copy_volume(ctx: &TestContext, mut member: Member) -> Member {
    member.stop().await;
    let _ = std::fs::remove_dir_all(ctx.dir().join("copy"));
    execute(ctx, "cp", &format!("-a {} copy", member.data_dir.display())).await;
    start(member).await
}

/// Gives a stopped member that copy.
pub(super) fn replace_with_copy(ctx: &TestContext, member: &Member) {
    let _ = std::fs::remove_dir_all(&member.data_dir);
    std::fs::rename(ctx.dir().join("copy"), &member.data_dir).unwrap();
}

pub(super) async fn start_on_copy(ctx: &TestContext, member: Member) -> Member {
    replace_with_copy(ctx, &member);
    start(member).await
}

/// Recovers a stopped member as the operator does. With `may_lose`, it skips as many revisions as a plan would.
pub(super) async fn recover(ctx: &TestContext, mut member: Member, may_lose: bool) -> Member {
    let line = format!("recover inspect -w json {}", member.data_dir.display());
    let inspected: Value = serde_json::from_str(&execute(ctx, program("kvorumctl"), &line).await).unwrap();
    let position: Position = serde_json::from_value(inspected[0]["position"].clone()).unwrap();
    let token = Token {
        epoch: position.epoch.next("plan".parse().unwrap()),
        member: position.member_id.parse().unwrap(),
        disk: u64::from_str_radix(&position.disk, 16).unwrap(),
        last: position.last(),
        bump: if may_lose { BUMP << position.epoch.counter() } else { 0 },
    };
    member.flags.push(format!("--kvorum-recover={token}"));
    let mut member = start(member).await;
    member.flags.pop();
    member
}

pub(super) async fn roll_back(ctx: &TestContext, mut member: Member) -> Member {
    member.kill();
    start_on_copy(ctx, member).await
}

/// Puts a moved member's peer URL into the member list.
pub(super) async fn register(ctx: &TestContext, member: &Member) {
    let id = member.client().status().await.unwrap().header.unwrap().member_id;
    administer(ctx, member, &[&format!("member update {id:x} --peer-urls={}", member.peer_url)]).await;
}

async fn save(store: &Store<'_>, name: &str) -> String {
    store.ok(&format!("{SAVE} --name={name}")).await["backup"]["history"].as_str().unwrap().to_owned()
}

/// Returns the backup that a restore would choose, and its warnings.
async fn latest(store: &Store<'_>) -> (String, String) {
    let verified = store.ok("verify --schedule=s").await;
    (verified["backup"]["name"].as_str().unwrap().to_owned(), warnings(&verified))
}

#[test]
fn a_restart_needs_a_new_base_only_without_leadership_ids() {
    for has_ids in [true, false] {
        kvorum_test(LIMIT, async |ctx| {
            let mut member = if has_ids { source(ctx).await } else { start(prepare(ctx, &etcd())).await };
            let store = Store::directory(ctx).at(&member);
            let archiver = store.archive("100ms");
            archiver.reach(1).await;
            let (first, _) = archiver.reach(put(&member, "a", 8).await).await;
            archiver.stop().await;
            let archiver = store.archive("100ms");
            assert_eq!(archiver.reach(put(&member, "a", 8).await).await.0, first);
            member.stop().await;
            let member = start(member).await;
            assert_eq!(archiver.reach(put(&member, "a", 8).await).await.0 == first, has_ids);
            assert_eq!(store.names().await.len(), if has_ids { 1 } else { 2 });
            assert_eq!(store.ok("verify").await["revision"], 4);
        });
    }
}

#[test]
fn a_rollback_that_compacts_every_difference_keeps_the_backup_of_the_lost_writes() {
    kvorum_test(LIMIT, async |ctx| {
        let member = source(ctx).await;
        let store = Store::directory(ctx).at(&member);
        put(&member, "base", 8).await;
        let member = copy_volume(ctx, member).await;
        put(&member, "lost", 8).await;
        save(&store, "lost").await;
        let member = roll_back(ctx, member).await;
        put(&member, "heartbeat", 8).await;
        compact(&member, put(&member, "heartbeat", 8).await).await;
        let new = save(&store, "after").await;
        store.fails("verify", Reason::AmbiguousHistory).await;
        assert!(store.stderr("drill").await.contains(&format!("needs --history={new}")));
        store.ok(&format!("declare {new} --replace")).await;
        save(&store, "declared").await;
        assert_eq!(store.names().await, ["lost", "declared"]);
        assert_eq!(latest(&store).await, ("declared".into(), String::new()));
    });
}

#[test]
fn a_member_away_from_its_peer_url_prunes_only_the_history_that_it_began() {
    kvorum_test(LIMIT, async |ctx| {
        let production = source(ctx).await;
        let store = Store::directory(ctx).at(&production);
        put(&production, "a", 8).await;
        let original = save(&store, "production-1").await;
        let _production = copy_volume(ctx, production).await;
        let clone = start_on_copy(ctx, prepare(ctx, &ctx.server)).await;
        let cloned = save(&store.at(&clone), "clone-1").await;
        let said = store.at(&clone).stderr(&format!("{SAVE} --name=clone-2")).await;
        assert!(said.contains(&format!("{cloned} may be a copy of history {original}")), "{said}");
        assert_eq!(store.names().await, ["production-1", "clone-2"]);
        assert!(store.fails("verify --schedule=s", Reason::AmbiguousHistory).await.contains("may be a copy"));
        assert_eq!(save(&store, "production-2").await, original);

        register(ctx, &clone).await;
        assert_eq!(save(&store.at(&clone), "clone-3").await, cloned);
        assert_eq!(save(&store, "production-3").await, original);
        assert_eq!(store.names().await, ["clone-3", "production-3"]);
    });
}

#[test]
fn writers_with_different_digest_keys_share_a_history() {
    kvorum_test(LIMIT, async |ctx| {
        let (member, key) = (source(ctx).await, generate(ctx, "key").await);
        let store = Store::directory(ctx).at(&member);
        for machine in ["a", "b"] {
            put(&member, "a", 8).await;
            store.on_machine(machine).ok(&format!("{SAVE} --name={machine}{}", encrypt_to(&[&key]))).await;
        }
        assert_eq!(store.names().await, ["b"]);
    });
}

#[test]
fn a_copy_is_never_the_latest_and_a_declaration_can_be_changed() {
    kvorum_test(LIMIT, async |ctx| {
        let production = source(ctx).await;
        let store = Store::directory(ctx).at(&production);
        put(&production, "a", 8).await;
        let original = save(&store, "production").await;
        let (staging, _) = store.restore("restore --copy").await;
        let copy = save(&store.at(&staging), "staging").await;
        let (name, warning) = latest(&store).await;
        assert!(name == "production" && warning.contains(&format!("declare {copy} --replace")), "{warning}");

        // The copy's own replacement may be meant as production, until production saves again.
        let (second, _) = store.restore(&format!("restore --history={copy} --replace")).await;
        save(&store.at(&second), "second").await;
        assert_eq!(store.at(&second).status("save --name=undeclared").await, 11);
        store.fails("verify", Reason::AmbiguousHistory).await;
        save(&store, "production-2").await;
        assert_eq!(latest(&store).await.0, "production-2");
        assert_eq!(store.at(&second).status("save --name=copy").await, 0);
        store.ok(&format!("declare {copy} --replace")).await;
        assert_eq!(latest(&store).await, ("second".into(), String::new()));

        for line in [format!("declare {original} --copy"), format!("declare {copy}")] {
            store.fails(&line, Reason::InvalidArgument).await;
        }
        store.fails("declare ../a --copy", Reason::BackupNotFound).await;
    });
}

#[test]
fn an_undeclared_restore_makes_a_restore_and_a_drill_ask() {
    kvorum_test(LIMIT, async |ctx| {
        let production = source(ctx).await;
        let store = Store::directory(ctx).at(&production);
        put(&production, "a", 8).await;
        let original = save(&store, "production").await;
        let (staging, _) = store.restore("restore").await;
        let copy = save(&store.at(&staging), "staging").await;
        let target = super::fixture::standby(ctx).await;
        let said = store.at(&target).stderr("restore --schedule=s").await;
        let answers = [&original, &copy].map(|id| format!("restore --schedule=s --history={id}\n"));
        assert!(answers.iter().all(|answer| said.contains(answer)), "{said}");
        assert!(said.contains(&format!("declare {copy} --copy --store")), "{said}");
        let advice = format!("declare {copy} --copy");
        let drilled = store.ok("drill --schedule=s").await;
        assert!(
            drilled["history"] == original && drilled["question"].to_string().contains(&advice),
            "{drilled}"
        );
        store.ok(&advice).await;
        assert_eq!(store.ok("drill --schedule=s").await["history"], original);
        assert_eq!(store.ok(SAVE).await["unrelated"]["count"], 0);

        let (undeclared, _) = store.restore("restore").await;
        save(&store.at(&undeclared), "undeclared").await;
        let (replacement, _) = store.restore("restore --replace --backup=undeclared").await;
        save(&store.at(&replacement), "replacement").await;
        let refusal = store.fails("verify --schedule=s", Reason::AmbiguousHistory).await;
        assert!(refusal.contains(&format!("may be a copy of history {original}")), "{refusal}");
    });
}

#[test]
fn a_replaced_cluster_answers_only_for_times_before_the_fork() {
    kvorum_test(LIMIT, async |ctx| {
        let old = source(ctx).await;
        let store = Store::directory(ctx).at(&old);
        let archiver = store.archive("100ms");
        archiver.reach(put(&old, "a", 8).await).await;
        let before = Timestamp::now();
        let (new, _) = store.restore("restore").await;
        put(&new, "b", 8).await;
        let after = format!("verify --to-time={}", Timestamp::now());
        let history = save(&store.at(&new), "new").await;
        archiver.reach(2).await;
        assert!(
            store.fails(&after, Reason::AmbiguousHistory).await.contains(&format!("{history} may be a copy"))
        );

        store.ok(&format!("declare {history} --replace")).await;
        store.fails(&after, Reason::TargetOutsideWindow).await;
        assert_eq!(store.ok(&format!("verify --to-time={before}")).await["revision"], 2);
        assert_eq!(latest(&store).await, ("new".into(), String::new()));
        archiver.reach(put(&old, "late", 8).await).await;
        assert!(store.fails("verify", Reason::AmbiguousHistory).await.contains("has been saved since"));
    });
}

#[test]
fn the_archiver_and_a_backup_agree_on_the_history_of_a_moved_member() {
    for archiver_is_first in [true, false] {
        kvorum_test(LIMIT, async |ctx| {
            let mut member = source(ctx).await;
            let store = Store::directory(ctx).at(&member);
            let archiver = store.archive("100ms");
            archiver.reach(put(&member, "a", 8).await).await;
            archiver.signal(Signal::STOP);
            member.stop().await;
            let url = member.peer_url.replace(":2380", ":2390");
            member.flags.extend(
                ["--listen-peer-urls", "--initial-advertise-peer-urls"].map(|flag| format!("{flag}={url}")),
            );
            let member = start(member).await;
            let revision = put(&member, "a", 8).await;
            if archiver_is_first {
                archiver.signal(Signal::CONT);
                archiver.reach(revision).await;
            }
            let saved = store.ok(SAVE).await;
            assert!(saved["pruneError"].is_null(), "{saved}");
            archiver.signal(Signal::CONT);
            let revision = put(&member, "a", 8).await;
            archiver.reach(revision).await;
            // A member at an unregistered address may be a clone.
            store.fails("verify", Reason::AmbiguousHistory).await;
            store.ok(&format!("declare {} --replace", saved["backup"]["history"].as_str().unwrap())).await;
            assert_eq!(store.ok("verify").await["revision"], revision);
        });
    }
}

#[test]
fn backups_without_an_owner_belong_to_the_owner_that_replaced_them() {
    for (role, is_replacement) in [("--replace", true), ("--copy", false)] {
        kvorum_test(LIMIT, async |ctx| {
            let old = source(ctx).await;
            let store = Store::directory(ctx).at(&old);
            put(&old, "a", 8).await;
            let first = store.ok(SAVE).await;
            let store =
                store.with_variable("KVORUM_OWNER", "prod/db").with_variable("KVORUM_SUCCEEDS", "prod/db");
            let (second, _) = store.restore(&format!("restore {role}")).await;
            save(&store.at(&second), "second").await;
            let history = first["backup"]["history"].as_str().unwrap();
            let (third, _) = store.restore(&format!("restore --history={history}")).await;
            save(&store.at(&third), "third").await;
            if is_replacement {
                assert_eq!(latest(&store).await.0, "third");
            } else {
                store.fails("verify", Reason::AmbiguousHistory).await;
            }
        });
    }
}

#[test]
fn a_restore_replaces_only_the_backups_of_its_own_owner_or_cluster_id() {
    for (owner, target, is_replacement) in [
        (Some("prod/db"), "prod/db", true),
        (Some("prod/db"), "test/db,ID", false),
        (None, "prod/db", false),
        (None, "prod/db,ID", true),
    ] {
        kvorum_test(LIMIT, async |ctx| {
            let old = source(ctx).await;
            let store = Store::directory(ctx).at(&old);
            let writer = owner.map_or(store.clone(), |owner| store.with_variable("KVORUM_OWNER", owner));
            put(&old, "a", 8).await;
            let saved = writer.ok(SAVE).await;
            let target = target.replace("ID", saved["backup"]["clusterId"].as_str().unwrap());
            let (new, _) = store.with_variable("KVORUM_SUCCEEDS", &target).restore("restore").await;
            let owner = target.split(',').next().unwrap();
            save(&store.at(&new).with_variable("KVORUM_OWNER", owner), "new").await;
            if is_replacement {
                assert_eq!(latest(&store).await, ("new".into(), String::new()));
            } else {
                store.fails("verify", Reason::AmbiguousHistory).await;
            }
        });
    }
}
