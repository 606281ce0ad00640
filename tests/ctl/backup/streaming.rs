//! A backup of Kvorum is checked as a stream, and one of etcd in a scratch file. A packed one is also restored as a stream.

use kvorum_core::transfer::FailureReason as Reason;
use kvorum_proto::{etcdserverpb as pb, kvorumpb};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::proxy::{Direction, Filter, Proxy};
use kvorum_testkit::tools::etcd;
use serde_json::Value;

use super::LIMIT;
use super::fixture::{Store, all_files, compact, delete, keys, prepare, put, source, standby, start};
use super::keyring::{encrypt_to, generate};

/// Unlike a directory without permissions, this also stops root.
const NO_SCRATCH: &str = "--scratch-dir=missing";
const MARKER: [u8; 64] = [b'm'; 64];

#[test]
fn a_backup_of_kvorum_needs_no_scratch_directory() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let save = format!("save --schedule=s --keep-last=1 {NO_SCRATCH}");
        let empty = store.ok(&save).await;
        // The snapshot has two levels of branches, and the upload has two parts.
        for index in 0..140 {
            put(&source, &format!("key{}", index % 100), 70_000).await;
        }
        compact(&source, 105).await;
        source.client().call(&pb::LeaseGrantRequest { id: 7, ttl: 3600 }).await.unwrap();
        let revision = delete(&source, "key1", "key2").await;
        let encrypted = encrypt_to(&[&generate(ctx, "own").await]);
        for (name, flags, bump) in
            [("plain", "", " --bump-revision=0"), ("encrypted", encrypted.as_str(), "")]
        {
            let line = format!("{save} --name={name} --id=1{flags}");
            let saved = store.ok(&line).await;
            assert_eq!(saved["backup"]["revision"], revision);
            assert_eq!(saved["backup"]["history"], empty["backup"]["history"]);
            assert!(saved["pruneError"].is_null(), "{saved}");
            assert_eq!(store.ok(&line).await["backup"], saved["backup"]);
            let (target, _) =
                store.with_key("own").restore(&format!("restore --backup={name} {NO_SCRATCH}{bump}")).await;
            assert!(keys(&target, 0).await == keys(&source, 0).await);
        }
        store.ok(&format!("{save} --format=etcd{encrypted}")).await;
    });
}

#[test]
fn a_backup_of_etcd_names_the_scratch_directory_that_it_lacks() {
    kvorum_test(LIMIT, async |ctx| {
        let etcd = start(prepare(ctx, &etcd())).await;
        let store = Store::directory(ctx).at(&etcd);
        store.ok("save --name=first").await;
        for line in ["save", "save --name=first --adopt"] {
            let message = store.fails(&format!("{line} {NO_SCRATCH}"), Reason::LocalIoError).await;
            assert!(message.starts_with("cannot create a file in missing"), "{message}");
        }
        assert_eq!(store.files("backups").len(), 1);
    });
}

#[test]
fn archived_changes_replace_the_records_of_a_streamed_base() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        for key in ["kept", "changed", "changed", "deleted", "again"] {
            put(&source, key, 100).await;
        }
        let archiver = store.archive("100ms");
        archiver.reach(1).await;
        delete(&source, "deleted", "").await;
        let middle = delete(&source, "again", "").await;
        for key in ["changed", "again", "new", "new", "brief"] {
            put(&source, key, 100).await;
        }
        let last = delete(&source, "brief", "").await;
        archiver.reach(last).await;
        for revision in [middle, last] {
            let (target, _) = store.restore(&format!("restore --to-revision={revision} {NO_SCRATCH}")).await;
            assert_eq!(keys(&target, 0).await, keys(&source, revision).await);
        }
    });
}

#[test]
fn a_stream_is_not_adopted_unless_it_matches_its_manifest() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        for key in ["a", "b", "c"] {
            put(&source, key, 600_000).await;
        }
        store.ok("save --name=b").await;
        let path = store.path("backups/b/manifest.json");
        let intact = std::fs::read(&path).unwrap();
        let mut manifest: Value = serde_json::from_slice(&intact).unwrap();
        manifest["sha256"] = "0".repeat(64).into();
        std::fs::write(&path, manifest.to_string()).unwrap();
        let target = standby(ctx).await;
        store.at(&target).fails("restore", Reason::BackupCorrupt).await;
        let status = target.client().call(&kvorumpb::StatusRequest {}).await.unwrap();
        assert_eq!((status.phase(), status.adopted_build), (kvorumpb::Phase::Loading, 0));
        std::fs::write(&path, intact).unwrap();
        store.at(&target).ok("restore").await;
        assert!(keys(&target, 0).await == keys(&source, 0).await);
    });
}

#[derive(Clone, Copy)]
enum Fault {
    Cut,
    FlipBit,
}

/// Applies the fault to messages that contain [`MARKER`].
impl Filter for Fault {
    async fn pass(&self, _: Direction, chunk: &mut [u8]) -> std::io::Result<()> {
        match (chunk.windows(MARKER.len()).position(|bytes| bytes == MARKER), self) {
            (Some(_), Fault::Cut) => return Err(std::io::ErrorKind::ConnectionReset.into()),
            (Some(offset), Fault::FlipBit) => chunk[offset + MARKER.len() / 2] ^= 1,
            (None, _) => {}
        }
        Ok(())
    }
}

#[test]
fn a_cut_or_damaged_stream_leaves_no_backup() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        put(&source, "a", 500_000).await;
        let marked =
            pb::PutRequest { key: "b".into(), value: MARKER.repeat(10).into(), ..Default::default() };
        source.client().put(&marked).await.unwrap();
        // Only the snapshot has the marker then.
        delete(&source, "b", "").await;
        let encrypted = encrypt_to(&[&generate(ctx, "own").await]);
        for (fault, reason) in
            [(Fault::Cut, Reason::ClusterUnavailable), (Fault::FlipBit, Reason::BackupCorrupt)]
        {
            let proxy = Proxy::start(&source.client_url, fault).await;
            let store = Store::directory(ctx).with_variable("ETCDCTL_ENDPOINTS", &proxy.url());
            for flags in ["", " --format=etcd", encrypted.as_str()] {
                store.fails(&format!("save {NO_SCRATCH}{flags}"), reason).await;
                let files = all_files(&store.path("backups"));
                assert!(files.is_empty(), "{files:?}");
            }
        }
    });
}

#[test]
fn a_bit_that_flips_on_the_way_to_the_member_fails_the_restore() {
    kvorum_test(LIMIT, async |ctx| {
        let (source, target) = (source(ctx).await, standby(ctx).await);
        target.wait_for_level(kvorum_core::feature::FeatureLevel::LATEST).await;
        let marked =
            pb::PutRequest { key: "a".into(), value: MARKER.repeat(10).into(), ..Default::default() };
        source.client().put(&marked).await.unwrap();
        let store = Store::directory(ctx);
        store.at(&source).ok("save").await;
        let proxy = Proxy::start(&target.client_url, Fault::FlipBit).await;
        let message = store
            .with_variable("ETCDCTL_ENDPOINTS", &proxy.url())
            .fails("restore", Reason::ImportRefused)
            .await;
        assert!(message.contains("damaged on its way"), "{message}");
        store.at(&target).ok("restore").await;
        assert_eq!(keys(&target, 0).await, keys(&source, 0).await);
    });
}

#[test]
fn a_command_with_a_result_file_waits_for_its_first_connection() {
    kvorum_test(LIMIT, async |ctx| {
        let mut source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        source.kill();
        let start_late = async {
            let refused = store.stderr("save --name=early").await;
            assert!(refused.contains("refused"), "{refused}");
            source.start();
        };
        let (saved, ()) = tokio::join!(store.ok("save --name=late"), start_late);
        assert_eq!(saved["backup"]["name"], "late");
    });
}
