//! Replays the stories of the model in `src/tools/backup/succession/` with the real programs.

use std::collections::BTreeSet;
use std::fs;

use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::etcd;

use super::LIMIT;
use super::fixture::{Store, prepare, put, recreate, source, start};
use super::lineage::{copy_volume, recover, roll_back, start_on_copy};
use super::scripted_s3::Operation::{BulkDelete, Delete, Put};
use super::scripted_s3::{Fault, ScriptedS3};

const UNDECLARED: i32 = 11;

/// Writes a key and saves, as a nightly job does. Returns the job's exit status.
async fn nightly(store: &Store<'_>, member: &Member, name: &str) -> i32 {
    put(member, name, 8).await;
    store.at(member).status(&format!("save --schedule=s --name={name}")).await
}

/// Returns the name of the backup that a restore takes without a question.
async fn chosen(store: &Store<'_>) -> String {
    store.ok("verify --schedule=s").await["backup"]["name"].as_str().unwrap().to_owned()
}

async fn assert_asks(store: &Store<'_>) {
    store.fails("verify --schedule=s", Reason::AmbiguousHistory).await;
}

async fn history_of(store: &Store<'_>, name: &str) -> String {
    store.ok(&format!("verify {name}")).await["backup"]["history"].as_str().unwrap().to_owned()
}

#[test]
fn a_rehearsal_in_another_kubernetes_cluster_does_not_decide_a_restore() {
    kvorum_test(LIMIT, async |ctx| {
        let store = Store::directory(ctx);
        let (home, away) = (store.in_place("home", "prod/db"), store.in_place("away", "prod/db"));
        let production = source(ctx).await;
        assert_eq!(nightly(&home, &production, "monday").await, 0);
        let (rehearsal, _) = away.restore("restore").await;
        assert_eq!(nightly(&away, &rehearsal, "rehearsal").await, UNDECLARED);
        // So far, it may have been a failover.
        assert_asks(&home).await;
        assert_eq!(nightly(&home, &production, "tuesday").await, 0);
        assert_eq!(chosen(&home).await, "tuesday");
        assert_asks(&away).await;

        store.ok(&format!("declare {} --copy", history_of(&store, "rehearsal").await)).await;
        assert_eq!(nightly(&away, &rehearsal, "declared").await, 0);
        for place in [&home, &away, &store] {
            assert_eq!(chosen(place).await, "tuesday");
        }
    });
}

#[test]
fn a_cluster_takes_over_in_its_own_place_until_the_old_one_saves_again() {
    kvorum_test(LIMIT, async |ctx| {
        let store = Store::directory(ctx).in_place("home", "prod/db");
        let mut clusters = vec![source(ctx).await];
        assert_eq!(nightly(&store, &clusters[0], "first").await, 0);
        for name in ["second", "third"] {
            let (restored, _) = store.restore("restore").await;
            assert_eq!(nightly(&store, &restored, name).await, 0);
            assert_eq!(chosen(&store).await, name);
            clusters.push(restored);
        }
        // An expiry rule may delete the record, which the manifests repeat.
        fs::remove_dir_all(store.path("succession")).unwrap();
        assert_eq!(chosen(&store).await, "third");

        assert_eq!(nightly(&store, &clusters[1], "returned").await, 0);
        assert_eq!(nightly(&store, &clusters[2], "revoked").await, UNDECLARED);
        assert_asks(&store).await;
        store.ok(&format!("declare {} --replace", history_of(&store, "third").await)).await;
        assert_eq!(chosen(&store).await, "revoked");
    });
}

#[test]
fn a_cluster_that_returns_after_a_failover_fails_its_saves() {
    kvorum_test(LIMIT, async |ctx| {
        let (store, old) = (Store::directory(ctx), source(ctx).await);
        assert_eq!(nightly(&store, &old, "before").await, 0);
        let (new, _) = store.restore("restore --replace").await;
        assert_eq!(nightly(&store, &new, "failover").await, 0);
        assert_eq!(nightly(&store, &old, "returned").await, UNDECLARED);
        assert_asks(&store).await;
        store.at(&old).ok("save --schedule=s --keep-last=1").await;
        store.ok("verify before").await;
        assert_eq!(nightly(&store, &new, "after").await, 0);
        assert_eq!(chosen(&store).await, "after");
    });
}

#[test]
fn a_conversion_a_recovery_and_an_empty_restart_cause_no_question() {
    kvorum_test(LIMIT, async |ctx| {
        let (store, mut member) = (Store::directory(ctx), start(prepare(ctx, &etcd())).await);
        assert_eq!(nightly(&store, &member, "etcd").await, 0);
        member.stop().await;
        member.program = ctx.server.path.clone();
        member = start(member).await;
        assert_eq!(nightly(&store, &member, "converted").await, 0);
        assert_eq!(chosen(&store).await, "converted");

        member.stop().await;
        member = recover(ctx, member, true).await;
        assert_eq!(nightly(&store, &member, "recovered").await, 0);
        assert_eq!(chosen(&store).await, "recovered");

        let empty = recreate(member).await;
        assert_eq!(store.at(&empty).status("save --schedule=s").await, UNDECLARED);
        assert_eq!(chosen(&store).await, "recovered");
    });
}

#[test]
fn an_acknowledged_history_is_no_rival_and_is_never_pruned() {
    kvorum_test(LIMIT, async |ctx| {
        let (store, lost) = (Store::directory(ctx), source(ctx).await);
        assert_eq!(nightly(&store, &lost, "lost").await, 0);
        store.shift_clock("lost", jiff::SignedDuration::from_hours(-24 * 400));
        let new = recreate(lost).await;
        assert_eq!(nightly(&store, &new, "undeclared").await, UNDECLARED);
        assert_asks(&store).await;
        let flag = format!("--acknowledge={}", history_of(&store, "lost").await);
        assert!(store.at(&new).stderr("save --schedule=s").await.contains(&flag));
        store.at(&new).fails("save --acknowledge=lost", Reason::InvalidArgument).await;
        assert_eq!(store.at(&new).status(&format!("save --schedule=s {flag}")).await, 0);
        assert_eq!(store.at(&new).status("save --schedule=s --name=new --keep-last=1").await, 0);
        assert_eq!(
            (chosen(&store).await, store.names().await),
            ("new".into(), vec!["lost".into(), "new".into()])
        );
    });
}

#[test]
fn an_answer_is_used_once_and_a_role_can_change_in_a_write_once_bucket() {
    kvorum_test(LIMIT, async |ctx| {
        let s3 = ScriptedS3::start().await;
        let (refusal, mut written) = (Fault::Error(403, "AccessDenied", ""), BTreeSet::new());
        s3.script(move |request| match request.operation {
            Delete | BulkDelete => Some(refusal),
            Put if !written.insert(request.key.clone()) => Some(refusal),
            _ => None,
        });
        let (store, production) = (s3.store(ctx), source(ctx).await);
        assert_eq!(nightly(&store, &production, "production").await, 0);
        let (other, _) = store.restore("restore").await;
        let open = store.at(&other).ok("save --schedule=s").await["unrelated"]["openRole"].take();
        let (history, token) = (open["history"].as_str().unwrap(), open["token"].as_str().unwrap());

        let mistaken = store.with_variable("KVORUM_DECLARE", "copy-0123456789abcdef");
        assert_eq!(nightly(&mistaken, &other, "mistaken").await, UNDECLARED);
        let answering = store.with_variable("KVORUM_DECLARE", &format!("copy-{token}"));
        assert_eq!(nightly(&answering, &other, "copy").await, 0);
        assert_eq!(chosen(&store).await, "production");
        store.ok(&format!("declare {history} --replace")).await;
        assert_eq!(nightly(&answering, &other, "replacement").await, 0);
        assert_eq!(chosen(&store).await, "replacement");
    });
}

#[test]
fn a_restore_after_an_empty_restart_settles_the_next_one() {
    kvorum_test(LIMIT, async |ctx| {
        let (store, lost) = (Store::directory(ctx), source(ctx).await);
        assert_eq!(nightly(&store, &lost, "lost").await, 0);
        assert_eq!(nightly(&store, &recreate(lost).await, "empty").await, UNDECLARED);
        let (restored, _) = store.restore("restore lost --replace").await;
        assert_eq!(nightly(&store, &restored, "restored").await, 0);
        assert_eq!(chosen(&store).await, "restored");
        assert!(!store.text("list").await.contains("declare") && store.stderr("list").await.is_empty());
    });
}

#[test]
fn a_cluster_with_the_data_of_a_copy_can_be_declared_production() {
    kvorum_test(LIMIT, async |ctx| {
        let store = Store::directory(ctx);
        assert_eq!(nightly(&store, &source(ctx).await, "original").await, 0);
        assert_eq!(nightly(&store, &store.restore("restore --copy").await.0, "copy").await, 0);
        assert_eq!(
            nightly(&store, &store.restore("restore copy --replace").await.0, "promoted").await,
            UNDECLARED
        );
        assert_asks(&store).await;
        store.ok(&format!("declare {} --replace", history_of(&store, "promoted").await)).await;
        assert_eq!(chosen(&store).await, "promoted");
    });
}

#[test]
fn a_rollback_does_not_get_the_role_of_a_clone() {
    kvorum_test(LIMIT, async |ctx| {
        let (store, production) = (Store::directory(ctx), source(ctx).await);
        assert_eq!(nightly(&store, &production, "good").await, 0);
        let production = copy_volume(ctx, production).await;
        let clone = start_on_copy(ctx, prepare(ctx, &ctx.server)).await;
        assert_eq!(nightly(&store, &clone, "clone").await, UNDECLARED);
        store.ok(&format!("declare {} --copy", history_of(&store, "clone").await)).await;

        let production = copy_volume(ctx, production).await;
        assert_eq!(nightly(&store, &production, "bad").await, 0);
        let production = roll_back(ctx, production).await;
        assert_eq!(nightly(&store, &production, "rolled-back").await, UNDECLARED);
        assert_asks(&store).await;
        store.ok(&format!("declare {} --replace", history_of(&store, "rolled-back").await)).await;
        assert_eq!(chosen(&store).await, "rolled-back");
    });
}
