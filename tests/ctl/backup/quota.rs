//! A store that fitted its space quota restores into that quota, and `verify` states the smallest one.

use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::Member;

use super::LIMIT;
use super::fixture::{Store, administer, compact, delete, keys, put, source, standby_with_quota, start_with};

const QUOTA: u64 = 1 << 20;

async fn limited_source(ctx: &TestContext) -> Member {
    start_with(ctx, &[&format!("--quota-backend-bytes={QUOTA}")]).await
}

/// Writes `count` keys in one revision. Returns false if the quota refuses them.
async fn put_many(member: &Member, prefix: &str, count: usize, bytes: usize) -> bool {
    let put = |index| {
        let (key, value) = (format!("{prefix}{index}").into(), vec![7; bytes].into());
        let request = pb::PutRequest { key, value, ..Default::default() };
        pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(request)) }
    };
    let request = pb::TxnRequest { success: (0..count).map(put).collect(), ..Default::default() };
    let result = member.client().txn(&request).await;
    result.inspect_err(|error| assert!(error.to_string().contains("space exceeded"), "{error}")).is_ok()
}

/// Checks that the point restores into exactly the quota that `verify` states, and into no smaller one.
async fn assert_tight(store: &Store<'_>, source: &Member, target: &str) -> u64 {
    let verified = store.ok(format!("verify {target}").trim()).await;
    let (bytes, line) = (verified["storeBytes"].as_u64().unwrap(), format!("restore {target}"));
    let small = standby_with_quota(store.ctx, bytes - 1).await;
    let message = store.at(&small).fails(line.trim(), Reason::ImportRefused).await;
    assert!(message.contains(&format!("needs {bytes} bytes")), "{message}");

    let exact = standby_with_quota(store.ctx, bytes).await;
    store.at(&exact).ok(line.trim()).await;
    assert!(keys(&exact, 0).await == keys(source, verified["revision"].as_i64().unwrap()).await);
    let status = exact.status().await.unwrap();
    assert_eq!((status.db_size_in_use as u64 + 64, status.errors), (bytes, Vec::new()));
    bytes
}

#[test]
fn verify_states_the_quota_that_a_restore_needs() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let archiver = store.archive("100ms");
        archiver.reach(1).await;
        assert_tight(&store, &source, "").await;

        for bytes in [0, 1, 127, 128, 20_000, 1_400_000] {
            put(&source, &format!("{}{bytes}", "k".repeat(bytes % 200)), bytes).await;
        }
        put_many(&source, "gone", 128, 10).await;
        store.ok("save --schedule=s").await;
        let lease = source.client().call(&pb::LeaseGrantRequest { ttl: 600, id: 0 }).await.unwrap().id;
        let leased = pb::PutRequest { key: "leased".into(), lease, ..Default::default() };
        source.client().put(&leased).await.unwrap();
        let before_delete = put(&source, "gone5", 300).await;
        delete(&source, "gone", "gonf").await;
        // A key without a value is larger in a request than in the store.
        for batch in 0..20 {
            put_many(&source, &format!("{batch}/"), 128, 0).await;
        }
        archiver.reach(put(&source, "gone7", 0).await).await;
        assert_tight(&store, &source, "").await;
        assert_tight(&store, &source, &format!("--to-revision={before_delete}")).await;
    });
}

#[test]
fn a_store_under_the_nospace_alarm_restores_into_its_own_quota() {
    for bytes in [0, 30_000] {
        kvorum_test(LIMIT, async |ctx| {
            let source = limited_source(ctx).await;
            let store = Store::directory(ctx).at(&source);
            put(&source, "filler", QUOTA as usize * 9 / 10).await;
            // Each refusal raises the alarm, and smaller writes then fill the rest.
            let mut batch = 0;
            for (count, bytes) in [(100, bytes), (1, bytes), (10, 0), (1, 0)] {
                administer(ctx, &source, &["alarm disarm"]).await;
                while put_many(&source, &format!("{batch}/"), count.min(1 + 50_000 / (bytes + 1)), bytes)
                    .await
                {
                    batch += 1;
                }
            }
            let status = source.status().await.unwrap();
            assert!(status.errors[0].contains("NOSPACE") && QUOTA - (status.db_size_in_use as u64) < 300);
            store.ok("save").await;
            store.ok("fetch --output=full.db").await;
            let local = Store { flags: Vec::new(), ..store.clone() };
            for (store, line) in [
                (&store, "restore"),
                (&store, "restore --bump-revision=0"),
                (&local, "restore --snapshot=full.db"),
            ] {
                let target = standby_with_quota(ctx, QUOTA).await;
                store.at(&target).ok(line).await;
                assert!(keys(&target, 0).await == keys(&source, 0).await);
            }
        });
    }
}

#[test]
fn neither_the_history_nor_earlier_keys_count_against_the_quota() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        put(&source, "kept", 1000).await;
        let archiver = store.archive("100ms");
        archiver.reach(2).await;
        for index in 0..4 {
            put(&source, &format!("runaway/{index}"), QUOTA as usize / 2).await;
        }
        let large = store.ok("save --name=large").await["backup"]["revision"].take();
        delete(&source, "runaway/", "runaway0").await;
        let last = put(&source, "later", 1000).await;
        archiver.reach(last).await;
        archiver.stop().await;

        let target = standby_with_quota(ctx, QUOTA).await;
        store.at(&target).fails(&format!("restore --to-revision={large}"), Reason::ImportRefused).await;
        for line in ["restore --bump-revision=0", "restore --bump-revision=0 --backup=large"] {
            let message = store.at(&target).fails(line, Reason::ImportRefused).await;
            assert!(message.contains("--bump-revision=0 keeps the history"), "{message}");
        }
        store.at(&target).ok("restore").await;
        assert_eq!(keys(&target, 0).await, keys(&source, 0).await);

        // The base now has the history, and no segment follows it.
        store.ok("save --schedule=s").await;
        compact(&source, last).await;
        assert!(assert_tight(&store, &source, "").await < 10_000);
    });
}

#[test]
fn verify_distinguishes_a_missing_store_from_one_without_the_schedule() {
    kvorum_test(LIMIT, async |ctx| {
        let store = Store::directory(ctx);
        store.fails("verify --schedule=s", Reason::StoreNotFound).await;
        assert!(!store.path("").exists());
        std::fs::create_dir_all(store.path("")).unwrap();
        store.fails("verify --schedule=s", Reason::BackupNotFound).await;
        assert!(store.files("").is_empty(), "verify wrote to the store");
        store.at(&source(ctx).await).ok("save --schedule=other").await;
        store.fails("verify --schedule=s", Reason::BackupNotFound).await;
    });
}
