//! The stores that each release wrote. `tests/golden/create-store.sh` describes their contents.

use std::fs;

use kvorum_core::transfer::FailureReason as Reason;
use kvorum_proto::kvorumpb::TenantListRequest;
use kvorum_testkit::context::{TestContext, kvorum_test};
use serde_json::Value;

use super::LIMIT;
use super::fixture::{Store, execute, keys, put, source, warnings};

async fn unpack<'a>(ctx: &'a TestContext, release: &str, name: &str) -> Store<'a> {
    let archive = format!("{}/tests/golden/store-{release}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    fs::copy(archive, ctx.dir().join("golden.tar.gz")).unwrap();
    execute(ctx, "tar", "-xzf golden.tar.gz").await;
    let store = Store::directory(ctx);
    fs::create_dir_all(store.path("")).unwrap();
    fs::rename(ctx.dir().join(name), store.path("")).unwrap();
    store
}

async fn assert_restores(store: &Store<'_>, line: &str, cluster: &str, revision: i64) {
    let pairs = keys(&store.restore(line).await.0, 0).await;
    assert_eq!(pairs.len() as i64, revision - 1, "{line}");
    assert!(pairs.iter().all(|pair| pair.key == format!("k{}", pair.mod_revision) && pair.value == cluster));
}

fn history_ids(listing: &Value) -> Vec<&str> {
    listing["histories"].as_array().unwrap().iter().map(|history| history["id"].as_str().unwrap()).collect()
}

#[test]
fn a_store_of_0_2_lists_verifies_prunes_and_restores() {
    assert_store_works("0.2");
}

#[test]
fn a_store_of_0_3_lists_verifies_prunes_and_restores() {
    assert_store_works("0.3");
}

#[test]
fn a_store_of_0_4_lists_verifies_prunes_and_restores() {
    assert_store_works("0.4");
}

#[test]
fn a_store_of_0_5_lists_verifies_prunes_and_restores() {
    assert_store_works("0.5");
}

#[test]
fn a_store_of_0_6_lists_verifies_prunes_and_restores() {
    assert_store_works("0.6");
}

#[test]
fn a_store_of_0_7_lists_verifies_prunes_and_restores() {
    assert_store_works("0.7");
}

#[test]
fn a_write_once_archive_of_0_6_restores_with_its_tenant() {
    assert_write_once_archive_works("0.6");
}

#[test]
fn a_write_once_archive_of_0_7_restores_with_its_tenant() {
    assert_write_once_archive_works("0.7");
}

#[test]
fn the_roles_in_a_store_of_0_7_decide_what_is_restored() {
    for (name, role, chosen) in [
        ("replacement", Some("replacement"), Some("restored")),
        ("copy", Some("copy"), Some("source")),
        ("inferred", Some("replacement"), Some("restored")),
        // Its backup says that it is a copy.
        ("declared", Some("replacement"), Some("restored")),
        ("open", None, None),
    ] {
        kvorum_test(LIMIT, async |ctx| {
            let store = unpack(ctx, "0.7", &format!("roles/{name}")).await;
            let listing = store.ok("list").await;
            let [source, restored] = &listing["histories"].as_array().unwrap()[..] else {
                panic!("{listing}")
            };
            assert_eq!((source["role"].as_str(), restored["role"].as_str()), (None, role), "{name}");
            let Some(chosen) = chosen else {
                assert_eq!(restored["mayBeCopyOf"], source["id"]);
                store.fails("verify", Reason::AmbiguousHistory).await;
                return;
            };
            let pairs = keys(&store.restore("restore").await.0, 0).await;
            assert_eq!(pairs.len(), if chosen == "restored" { 3 } else { 2 }, "{name}");
        });
    }
}

#[test]
fn a_backup_of_0_7_keeps_its_owner() {
    for (target, role) in [("prod/db", Some("replacement")), ("test/db", None)] {
        kvorum_test(LIMIT, async |ctx| {
            let store = unpack(ctx, "0.7", "roles/inferred").await;
            let store = store.in_place("home", target);
            let (restored, _) = store.restore("restore").await;
            store.at(&restored).ok("save --schedule=nightly").await;
            assert_eq!(store.ok("list").await["histories"][2]["role"].as_str(), role, "{target}");
        });
    }
}

fn assert_write_once_archive_works(release: &str) {
    kvorum_test(LIMIT, async |ctx| {
        let store = unpack(ctx, release, "write-once").await;
        assert_restores(&store, "restore", "locked", 4).await;
        let (restored, _) = store.restore("restore").await;
        let listed = restored.client().call(&TenantListRequest::default()).await.unwrap().tenants;
        let tenant = listed[0].tenant.as_ref().unwrap();
        assert_eq!((listed.len(), tenant.name.as_str(), tenant.quota_bytes), (1, "golden", Some(1 << 20)));
    });
}

#[test]
fn an_encrypted_store_of_0_4_restores_its_backup_and_its_archive() {
    assert_encrypted_store_works("0.4");
}

#[test]
fn an_encrypted_store_of_0_5_restores_its_backup_and_its_archive() {
    assert_encrypted_store_works("0.5");
}

#[test]
fn an_encrypted_store_of_0_6_restores_its_backup_and_its_archive() {
    assert_encrypted_store_works("0.6");
}

#[test]
fn an_encrypted_store_of_0_7_restores_its_backup_and_its_archive() {
    assert_encrypted_store_works("0.7");
}

fn assert_encrypted_store_works(release: &str) {
    kvorum_test(LIMIT, async |ctx| {
        let store = unpack(ctx, release, "encrypted").await.with_key("golden");
        assert_restores(&store, "restore --backup=manual", "sealed", 3).await;
        assert_restores(&store, "restore --to-revision=5", "sealed", 5).await;
        assert_restores(&store, "restore", "sealed", 6).await;
    });
}

#[test]
fn a_restore_warns_that_0_4_may_have_given_higher_revisions() {
    const FLAG: &str = "--above-revision=100000000000000";
    kvorum_test(LIMIT, async |ctx| {
        let store = unpack(ctx, "0.4", "single").await;
        let given_by_0_4 = jiff::Timestamp::now().as_microsecond();
        let (restored, low) = store.restore("restore --replace").await;
        assert!(warnings(&low).contains(FLAG), "{low}");
        let (_, high) = store.restore(&format!("restore {FLAG}")).await;
        assert!(
            high["revision"].as_i64().unwrap() > given_by_0_4 && !warnings(&high).contains(FLAG),
            "{high}"
        );
        store.at(&restored).ok("save").await;
        assert!(!warnings(&store.restore("restore").await.1).contains(FLAG));

        store.ok("fetch --output=plain.db").await;
        let local = Store { flags: Vec::new(), ..store.clone() };
        assert_eq!(warnings(&local.restore("restore --snapshot=plain.db").await.1), "");
        let (_, high) = local.restore(&format!("restore --snapshot=plain.db {FLAG}")).await;
        assert!(
            high["revision"].as_i64().unwrap() > given_by_0_4 && !warnings(&high).contains(FLAG),
            "{high}"
        );
    });
}

fn assert_store_works(release: &str) {
    kvorum_test(LIMIT, async |ctx| {
        let store = unpack(ctx, release, "single").await;
        let time = |file| fs::read_to_string(ctx.dir().join(file)).unwrap().trim().to_owned();
        let listing = store.ok("list").await;
        assert_eq!((history_ids(&listing).len(), &listing["warnings"]), (1, &Value::Array(Vec::new())));
        for name in store.names().await {
            let verified = store.ok(&format!("verify {name}")).await;
            assert_eq!(verified["backup"]["history"], history_ids(&listing)[0]);
        }
        assert_restores(&store, "restore --backup=manual", "only", 3).await;
        assert_restores(&store, &format!("restore --to-time={}", time("time-of-6")), "only", 6).await;
        assert_restores(&store, "restore --to-revision=11", "only", 11).await;
        let in_outage = format!("verify --to-time={}", time("time-in-outage"));
        if release < "0.6" {
            store.fails(&in_outage, Reason::TargetInGap).await;
        } else {
            // The archiver has filled the gap from the cluster's times.
            assert_eq!(store.ok(&in_outage).await["revision"], 11);
        }

        assert_eq!(store.ok("prune --schedule=nightly --keep-last=1").await["deletedBackups"], 2);
        assert_eq!(store.names().await, ["manual", "third"]);
        assert_eq!(history_ids(&store.ok("list").await), history_ids(&listing));
        assert_restores(&store, "restore", "only", 16).await;

        // A cluster that was restored from it continues it.
        let (restored, _) = store.restore("restore --replace").await;
        let revision = put(&restored, "new", 8).await;
        let saved = store.at(&restored).ok("save --schedule=nightly --keep-last=1").await;
        assert_eq!(saved["unrelated"]["count"], 0);
        assert_eq!(store.ok("verify").await["revision"], revision);
        assert_eq!(store.ok(&format!("verify --history={}", history_ids(&listing)[0])).await["revision"], 16);
    });
}

#[test]
fn recreated_clusters_in_a_store_of_0_2_stay_apart() {
    kvorum_test(LIMIT, async |ctx| {
        let store = unpack(ctx, "0.2", "recreated").await;
        let listing = store.ok("list").await;
        let ids = history_ids(&listing);
        assert_eq!(ids.len(), 3);
        let message = store.fails("verify", Reason::AmbiguousHistory).await;
        assert!(ids.iter().all(|id| message.contains(id)), "{message}");

        store.ok("prune --schedule=nightly --keep-last=1").await;
        assert_eq!(store.names().await, ["lost-20", "lost-21", "small-4", "small-5", "large-9"]);
        assert_eq!(history_ids(&store.ok("list").await), ids);
        for (id, (cluster, revision)) in ids.iter().zip([("lost", 21), ("small", 5), ("large", 9)]) {
            assert_restores(&store, &format!("restore --history={id}"), cluster, revision).await;
        }
        let empty = source(ctx).await;
        let saved = store.at(&empty).ok("save --schedule=nightly --keep-last=1").await;
        assert_eq!(
            (&saved["unrelated"]["count"], &saved["pruned"]["deletedBackups"]),
            (&3.into(), &0.into())
        );
    });
}
