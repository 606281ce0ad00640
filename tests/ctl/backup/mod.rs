//! `kvorumctl backup` with real servers. These tests use a directory; `object_stores` uses S3 and Azure services.

mod access;
mod archive;
mod balancer;
mod delete;
mod drill;
mod encryption;
mod fixture;
mod golden;
mod histories;
mod keyring;
mod deletions;
mod lineage;
mod model;
mod object_stores;
mod packed;
mod plaintext;
mod protected_stores;
mod quota;
mod revisions;
mod rotation;
mod rules;
mod scripted_s3;
mod store_faults;
mod streaming;
mod succession;
mod undo;
mod withheld;
mod zipped;

use std::fs;
use std::time::Duration;

use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::tools::{etcd, tool};

use fixture::{Store, all_keys, execute, keys, prepare, put, source, standby, start};

const LIMIT: Duration = Duration::from_secs(90);
const BUMP: i64 = 1_000_000_000;

#[test]
fn a_backup_restores_into_kvorum_and_etcd() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        store.fails("list", Reason::StoreNotFound).await;
        let revision = put(&source, "a", 500_000).await;
        let saved = store.ok("save --name=first --id=1").await;
        assert_eq!(saved["backup"]["revision"], revision);
        put(&source, "later", 1).await;
        assert_eq!(store.ok("save --name=first --id=1").await, saved);
        store.fails("save --name=first", Reason::BackupExists).await;
        store.fails("restore", Reason::ImportRefused).await;

        let (target, result) = store.restore("restore").await;
        assert!(result["revision"].as_i64() > Some(revision + BUMP), "{result}");
        assert_eq!(keys(&target, 0).await, keys(&source, revision).await);
        assert!(
            target.client().range(&all_keys(revision)).await.unwrap_err().to_string().contains("compacted")
        );
        put(&target, "new", 1).await;
        assert_eq!(store.at(&target).ok("restore").await["alreadyRestored"], true);
        store.at(&target).fails("restore --backup=other", Reason::ImportRefused).await;
        assert_eq!(keys(&target, 0).await.len(), 2);

        store.ok("fetch --output=fetched.db").await;
        let etcd = prepare(ctx, &etcd());
        let (peer, directory) = (&etcd.peer_url, etcd.data_dir.display());
        let line = format!(
            "snapshot restore fetched.db --data-dir={directory} --initial-cluster=default={peer} \
             --initial-advertise-peer-urls={peer}"
        );
        execute(ctx, tool("etcdutl"), &line).await;
        assert_eq!(keys(&start(etcd).await, 0).await, keys(&source, revision).await);
    });
}

#[test]
fn etcd_snapshots_restore_with_their_users() {
    kvorum_test(LIMIT, async |ctx| {
        let etcd = start(prepare(ctx, &etcd())).await;
        let store = Store::directory(ctx).at(&etcd);
        let etcdctl = async |url: &str, line: &str| {
            execute(ctx, tool("etcdctl"), &format!("--endpoints={url} {line}")).await
        };
        let revision = put(&etcd, "a", 10).await;
        etcdctl(&etcd.client_url, "snapshot save plain.db").await;
        execute(ctx, "gzip", "-k plain.db").await;
        store.ok("save --name=b").await;
        fs::copy(&store.files("backups/b")[1], store.path("copy%41.zst")).unwrap();
        let plain = fs::read(ctx.dir().join("plain.db")).unwrap();
        fs::write(ctx.dir().join("no-hash.db"), &plain[..plain.len() - 32]).unwrap();

        let local = Store { flags: Vec::new(), ..store.clone() };
        for (store, path) in
            [(&local, "no-hash.db --skip-hash-check"), (&local, "plain.db.gz"), (&store, "copy%41.zst")]
        {
            let (target, result) =
                store.restore(&format!("restore --bump-revision=0 --snapshot={path}")).await;
            assert_eq!(result["revision"], revision);
            assert_eq!(keys(&target, 0).await, keys(&etcd, 0).await);
        }

        for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
            etcdctl(&etcd.client_url, line).await;
        }
        store.fails("save", Reason::ClusterAccessDenied).await;
        store.fails("save --user=root:wrong", Reason::ClusterAccessDenied).await;
        store.ok("save --user=root:pw").await;
        let target = standby(ctx).await;
        let message = local.at(&target).fails("restore --snapshot=no-hash.db", Reason::BackupCorrupt).await;
        assert!(message.contains("no-hash.db"), "{message}");
        store.at(&target).ok("restore").await;
        assert_eq!(store.at(&target).ok("restore").await["alreadyRestored"], true);
        assert!(target.client().range(&all_keys(0)).await.is_err());
        assert_eq!(etcdctl(&target.client_url, "--user=root:pw get a --keys-only").await.trim(), "a");
    });
}

#[test]
fn a_snapshot_with_a_valid_checksum_that_cannot_be_restored_is_not_verified() {
    kvorum_test(LIMIT, async |ctx| {
        let etcd = start(prepare(ctx, &etcd())).await;
        let store = Store::directory(ctx).at(&etcd);
        for index in 0..8 {
            put(&etcd, &format!("key{index}"), 3000).await;
        }
        store.ok("save --schedule=s --name=good").await;
        etcd.client().defragment().await.unwrap();
        let path = etcd.data_dir.join("member/snap/db");
        let offset = fs::read(&path).unwrap().windows(4).position(|bytes| bytes == b"key1").unwrap() as u64;
        let file = fs::OpenOptions::new().write(true).open(path).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&file, &[0; 4096], offset / 4096 * 4096).unwrap();
        store.fails("save --schedule=s --keep-last=1", Reason::BackupCorrupt).await;
        assert_eq!(store.names().await, ["good"]);
    });
}

#[test]
fn a_backup_under_the_corrupt_alarm_is_suspect_and_displaces_nothing() {
    for server in [kvorum_testkit::tools::server(), etcd()] {
        kvorum_test(LIMIT, async |ctx| {
            let source = start(prepare(ctx, &server)).await;
            let store = Store::directory(ctx).at(&source);
            put(&source, "a", 10).await;
            store.ok("save --schedule=s --name=good").await;
            let (action, alarm) =
                (pb::alarm_request::AlarmAction::Activate.into(), pb::AlarmType::Corrupt.into());
            source
                .client()
                .call(&pb::AlarmRequest { action, member_id: source.id().await.0, alarm })
                .await
                .unwrap();
            let saved = store.ok("save --schedule=s --name=suspect --keep-last=1").await;
            assert!(saved["backup"]["suspect"].as_str().unwrap().contains("CORRUPT"));
            assert_eq!(store.status("save --schedule=s --name=job").await, 10);
            store.ok("prune --schedule=s --keep-last=1").await;
            assert_eq!(store.names().await, ["good", "suspect", "job"]);
            store.fails("verify", Reason::BackupSuspect).await;
            assert!(store.text("verify suspect").await.contains("may hold wrong data"));
        });
    }
}

#[test]
fn etcd_with_a_separate_http_port_is_backed_up() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut etcd, http) = (prepare(ctx, &etcd()), kvorum_testkit::address::Address::claim());
        etcd.flags.push(format!("--listen-client-http-urls={}", http.client_url()));
        etcd.start();
        let revision = put(&etcd, "a", 10).await;
        assert_eq!(Store::directory(ctx).at(&etcd).ok("save").await["backup"]["revision"], revision);
    });
}

#[test]
fn an_existing_backup_is_adopted_without_its_cluster() {
    kvorum_test(LIMIT, async |ctx| {
        let mut source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let saved = store.ok("save --schedule=s --name=first --id=1").await;
        store.ok("save --schedule=s --name=second").await;
        source.kill();
        let adopted = store.ok("save --schedule=s --name=first --id=2 --adopt --keep-last=1").await;
        assert_eq!((&adopted["backup"], &adopted["adopted"]), (&saved["backup"], &true.into()));
        store.fails("save --name=third --adopt", Reason::BackupNotFound).await;
        assert_eq!(store.names().await, ["first", "second"]);
    });
}

#[test]
fn retention_verifies_the_backup_that_it_leaves() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        for name in ["old", "good", "rotten"] {
            put(&source, name, 10_000).await;
            store.ok(&format!("save --schedule=s --name={name} --id=1")).await;
        }
        let snapshot = store.files("backups/rotten").remove(0);
        let mut bytes = fs::read(&snapshot).unwrap();
        bytes[5000] ^= 1;
        fs::write(snapshot, bytes).unwrap();
        store.fails("save --schedule=s --name=rotten --id=1 --keep-last=1", Reason::BackupCorrupt).await;
        store.ok("prune --schedule=s --keep-last=1").await;
        assert_eq!(store.names().await, ["good", "rotten"]);
    });
}

#[test]
fn one_unreadable_old_manifest_blocks_no_other_backup() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        store.ok("save --schedule=s --name=old").await;
        let snapshot = fs::File::open(store.files("backups/old").remove(0)).unwrap();
        snapshot.set_modified(std::time::SystemTime::UNIX_EPOCH).unwrap();
        fs::write(store.path("backups/old/manifest.json"), "{").unwrap();
        let revision = put(&source, "a", 10).await;
        store.ok("save --schedule=s --name=new --keep-last=1").await;
        assert_eq!(store.ok("verify").await["revision"], revision);
        assert_eq!(store.ok("list").await["warnings"].as_array().unwrap().len(), 1);

        // Its file name still shows that it is from another cluster than the newest backup.
        let source = fixture::recreate(source).await;
        fs::remove_dir_all(store.path("backups/new")).unwrap();
        store.at(&source).ok("save --schedule=s --name=empty").await;
        assert!(store.fails("verify", Reason::BackupCorrupt).await.contains("another cluster"));
    });
}

#[test]
fn a_damaged_backup_is_refused_and_does_not_displace_a_good_one() {
    kvorum_test(LIMIT, async |ctx| {
        let (source, target) = (source(ctx).await, standby(ctx).await);
        let store = Store::directory(ctx).at(&source);
        put(&source, "a", 100_000).await;
        for name in
            ["manual", "other --schedule=t", "old --schedule=s", "good --schedule=s", "bad --schedule=s"]
        {
            store.ok(&format!("save --name={name}")).await;
        }
        fs::write(store.path("backups/old/notes.txt"), "foreign").unwrap();
        let (snapshot, output) = (store.files("backups/bad").remove(0), ctx.dir().join("out.db"));
        fs::write(&output, "previous").unwrap();
        let mut bytes = fs::read(&snapshot).unwrap();
        bytes[50_000] ^= 1;
        for damaged in [&bytes[..], &bytes[..40_000]] {
            fs::write(&snapshot, damaged).unwrap();
            for line in ["verify", "fetch --output=out.db", "restore"] {
                store.at(&target).fails(line, Reason::BackupCorrupt).await;
            }
        }
        assert_eq!(fs::read(&output).unwrap(), b"previous");
        assert!(target.client().range(&all_keys(0)).await.is_err(), "it must not look like an empty cluster");
        assert!(store.text("list").await.contains("DAMAGED"));

        assert!(
            store
                .text("prune --schedule=s --keep-last=1 --dry-run")
                .await
                .contains("Would delete backup old")
        );
        assert_eq!(store.ok("prune --schedule=s --keep-last=1").await["deletedBackups"], 1);
        assert_eq!(store.names().await, ["manual", "other", "good", "bad"]);
        assert_eq!(store.files("backups/old"), [store.path("backups/old/notes.txt")]);
        store.at(&target).fails("restore --backup=old", Reason::BackupNotFound).await;
        store.at(&target).ok("restore --backup=good").await;
        assert_eq!(keys(&target, 0).await, keys(&source, 0).await);
    });
}
