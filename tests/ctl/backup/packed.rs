//! Packed backups: what they hold, when a save writes one, and the way out to etcd.

use std::fs;
use std::path::PathBuf;

use kvorum_core::feature::FeatureLevel;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_core::types::Revision;
use kvorum_proto::{etcdserverpb as pb, kvorumpb};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::{etcd, tool};
use serde_json::Value;

use super::LIMIT;
use super::fixture::{
    Store, all_files, compact, delete, execute, keys, prepare, put, source, source_at_level_4, start,
    start_with,
};

/// Writes a value that compresses and that differs little from the key's other versions. Returns its revision.
async fn put_version(member: &Member, key: &str, version: &str) -> i64 {
    let lines = (0..400_u64).map(|line| format!("{key}: {:x}\n", line.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
    let value = format!("{version}\n{}", String::from_iter(lines));
    let request = pb::PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
    member.client().put(&request).await.unwrap().header.unwrap().revision
}

/// Fills the open block, and returns the segment that has it.
async fn move_to_disk(member: &Member) -> PathBuf {
    put(member, "filler", 130 << 10).await;
    member.client().defragment().await.unwrap();
    all_files(&member.data_dir)
        .into_iter()
        .find(|file| file.extension().is_some_and(|end| end == "segment"))
        .unwrap()
}

/// Writes frames, deltas whose bases are compacted or not, small values, a deletion and a lease, and moves them to disk.
async fn fill(member: &Member) -> i64 {
    put(member, "small", 10).await;
    for version in ["compacted secret", "second"] {
        put_version(member, "old", version).await;
    }
    let compacted = put(member, "random", 5000).await;
    for (key, version) in [("new", "1"), ("new", "2"), ("gone", "1"), ("single", "1"), ("new", "3")] {
        put_version(member, key, version).await;
    }
    member.client().call(&pb::LeaseGrantRequest { id: 7, ttl: 3600 }).await.unwrap();
    member
        .client()
        .put(&pb::PutRequest { key: "leased".into(), lease: 7, ..Default::default() })
        .await
        .unwrap();
    move_to_disk(member).await;
    compact(member, compacted).await;
    delete(member, "gone", "").await
}

fn object(store: &Store<'_>, name: &str) -> String {
    let files = store.files(&format!("backups/{name}"));
    let object = files.iter().find(|file| !file.ends_with("manifest.json")).unwrap();
    format!("backups/{name}/{}", object.file_name().unwrap().display())
}

fn format_version(store: &Store<'_>, path: &str) -> Value {
    serde_json::from_slice::<Value>(&fs::read(store.path(path)).unwrap()).unwrap()["formatVersion"].take()
}

#[test]
fn etcd_restores_a_fetched_backup_with_the_same_hash() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let revision = fill(&source).await;
        store.ok("save --name=b").await;
        assert!(object(&store, "b").ends_with(".kvb.zst"));
        assert_eq!(format_version(&store, "backups/b/manifest.json"), 3);
        assert_eq!(store.ok("verify").await["revision"], revision);

        let result = Store::directory(ctx).ok("fetch --output=fetched.db").await;
        let fetched = fs::read(ctx.dir().join("fetched.db")).unwrap();
        assert_eq!(result["snapshotBytes"], fetched.len());
        fs::copy(store.path(&object(&store, "b")), ctx.dir().join("copy")).unwrap();
        let local = Store { flags: Vec::new(), ..Store::directory(ctx) };
        assert_eq!(local.ok("fetch --snapshot=copy --output=alone.db").await["revision"], revision);
        assert!(fs::read(ctx.dir().join("alone.db")).unwrap() == fetched);
        local.fails("fetch b --snapshot=copy --output=alone.db", Reason::InvalidArgument).await;
        assert!(!fetched.windows(16).any(|bytes| bytes == b"compacted secret"));
        let etcd = prepare(ctx, &etcd());
        let (peer, directory) = (&etcd.peer_url, etcd.data_dir.display());
        let line = format!(
            "snapshot restore fetched.db --data-dir={directory} --initial-cluster=default={peer} \
             --initial-advertise-peer-urls={peer}"
        );
        execute(ctx, tool("etcdutl"), &line).await;
        let hash = async |member: &Member| member.client().hash_kv(Revision(revision)).await.unwrap().hash;
        assert_eq!(hash(&start(etcd).await).await, hash(&source).await);
        assert_eq!(hash(&store.restore("restore --bump-revision=0").await.0).await, hash(&source).await);
    });
}

#[test]
fn a_packed_backup_restores_into_members_at_any_level_and_without_its_manifest() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        fill(&source).await;
        store.ok("save --name=b").await;
        for level in [2, 4] {
            let target =
                start_with(ctx, &["--kvorum-standby", &format!("--kvorum-max-feature-level={level}")]).await;
            target.wait_for_level(FeatureLevel(level)).await;
            store.at(&target).ok("restore").await;
            assert!(keys(&target, 0).await == keys(&source, 0).await, "level {level}");
            let lease =
                target.client().call(&pb::LeaseTimeToLiveRequest { id: 7, keys: true }).await.unwrap();
            assert_eq!((lease.granted_ttl, lease.keys.len()), (3600, 1));
        }
        let object = object(&store, "b");
        fs::remove_file(store.path("backups/b/manifest.json")).unwrap();
        let (target, _) = store.restore(&format!("restore --snapshot={object}")).await;
        assert!(keys(&target, 0).await == keys(&source, 0).await);
    });
}

#[test]
fn a_save_keeps_the_format_of_etcd_below_level_5_on_request_and_beside_an_old_chain() {
    kvorum_test(LIMIT, async |ctx| {
        let held = source_at_level_4(ctx).await;
        let other = Store {
            flags: vec![format!("--store=file://{}/held", ctx.dir().display())],
            ..Store::directory(ctx)
        };
        other.at(&held).ok("save").await;
        assert!(
            all_files(&ctx.dir().join("held/backups"))
                .iter()
                .any(|file| file.to_str().unwrap().ends_with(".db.zst"))
        );
        let refusal = held.client().pack().await.map(drop).unwrap_err();
        assert!(refusal.to_string().contains("feature level"), "{refusal}");

        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let is_packed = async |store: &Store<'_>, name: &str, flags: &str| {
            store.ok(&format!("save --schedule=s --name={name}{flags}")).await;
            object(store, name).ends_with(".kvb.zst")
        };
        assert!(!is_packed(&store, "flag", " --format=etcd").await);
        assert!(!is_packed(&store.with_variable("KVORUM_BACKUP_FORMAT", "etcd"), "variable", "").await);
        assert!(
            store.fails("save --format=bbolt", Reason::InvalidArgument).await.contains("use auto or etcd")
        );

        let archiver = store.archive_with("100ms", " --format=etcd");
        let (old_chain, _) = archiver.reach(put(&source, "a", 10).await).await;
        assert!(!is_packed(&store, "beside", "").await);
        assert!(store.stderr("save --schedule=s").await.contains("has etcd's format"));
        archiver.stop().await;
        let archiver = store.archive("100ms");
        let (new_chain, _) = archiver.reach(put(&source, "b", 10).await).await;
        let versions = [old_chain, new_chain]
            .map(|chain| format_version(&store, &format!("archive/{chain}/chain.json")));
        assert_eq!(versions, [1, 3]);
        assert!(is_packed(&store, "after", "").await);
    });
}

#[test]
fn an_archiver_starts_a_new_chain_when_its_cluster_reaches_level_5() {
    kvorum_test(LIMIT, async |ctx| {
        let mut source = source_at_level_4(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let archiver = store.archive("100ms");
        let before = put(&source, "a", 10).await;
        let (old_chain, _) = archiver.reach(before).await;
        source.kill();
        source.flags.retain(|flag| !flag.contains("max-feature-level"));
        let source = start(source).await;
        archiver.wait("a new chain", |status| !status.chain.is_empty() && status.chain != old_chain).await;
        let (chain, _) = archiver.reach(put(&source, "b", 10).await).await;
        assert_eq!(format_version(&store, &format!("archive/{chain}/chain.json")), 3);
        assert_eq!(keys(&store.restore("restore").await.0, 0).await, keys(&source, 0).await);
        let (target, _) = store.restore(&format!("restore --to-revision={before}")).await;
        assert_eq!(keys(&target, 0).await, keys(&source, before).await);
    });
}

#[test]
fn a_flipped_bit_in_a_member_s_file_fails_the_save() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        put_version(&source, "a", "1").await;
        let segment = move_to_disk(&source).await;
        store.ok("save --name=good").await;
        let file = fs::File::options().read(true).write(true).open(segment).unwrap();
        let mut byte = [0];
        std::os::unix::fs::FileExt::read_exact_at(&file, &mut byte, 1000).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, &[byte[0] ^ 1], 1000).unwrap();
        store.fails("save --name=bad", Reason::ClusterUnavailable).await;
        assert_eq!(store.names().await, ["good"]);
    });
}

#[test]
fn a_flipped_bit_anywhere_in_the_store_fails_the_restore() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        fill(&source).await;
        store.ok("save --name=b").await;
        let path = store.path(&object(&store, "b"));
        let intact = fs::read(&path).unwrap();
        let target = start_with(ctx, &["--kvorum-standby"]).await;
        for offset in (0..intact.len()).step_by(intact.len() / 12).chain([5, intact.len() - 1]) {
            let mut damaged = intact.clone();
            damaged[offset] ^= 1;
            fs::write(&path, damaged).unwrap();
            store.at(&target).fails("restore", Reason::BackupCorrupt).await;
            assert_eq!(target.client().call(&kvorumpb::StatusRequest {}).await.unwrap().adopted_build, 0);
        }
    });
}
