//! `backup drill` passes only if the store restores to the keys that the cluster had.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::Member;
use kvorum_testkit::programs::program;
use serde_json::Value;

use super::LIMIT;
use super::fixture::{ENABLE_AUTH, Store, administer, compact, put, recreate, source, start_with};

/// The scratch directory's path is longer than that of a socket may be.
fn store_of<'a>(ctx: &'a TestContext, source: &Member) -> (Store<'a>, PathBuf) {
    let scratch = ctx.dir().join("scratch ".repeat(16));
    fs::create_dir(&scratch).unwrap();
    (Store::directory(ctx).at(source).with_flag(format!("--scratch-dir={}", scratch.display())), scratch)
}

/// Returns the segments that hold revisions, oldest first.
fn segments(store: &Store<'_>, chain: &str) -> Vec<PathBuf> {
    let has_revisions = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_str().unwrap();
        name.ends_with(".zst") && name[..19] != name[20..39]
    };
    store.files(&format!("archive/{chain}")).into_iter().filter(has_revisions).collect()
}

#[test]
fn a_drill_fails_if_any_archive_segment_is_damaged_or_the_newest_are_gone() {
    kvorum_test(LIMIT * 2, async |ctx| {
        let source = source(ctx).await;
        let (store, scratch) = store_of(ctx, &source);
        let archiver = store.archive("100ms");
        let (chain, _) = archiver.reach(1).await;
        archiver.reach(put(&source, "before the base", 5000).await).await;
        store.ok("save --schedule=s").await;
        let lease = source.client().call(&pb::LeaseGrantRequest { ttl: 600, id: 0 }).await.unwrap().id;
        source
            .client()
            .put(&pb::PutRequest { key: "leased".into(), lease, ..Default::default() })
            .await
            .unwrap();
        let revision = put(&source, "after the base", 5000).await;

        let result = store.ok("drill --schedule=s").await;
        assert_eq!((&result["revision"], &result["digest"]["keys"]), (&revision.into(), &3.into()));
        assert_eq!(result["recordedReference"], false);
        assert!(result["restoreMilliseconds"].as_u64().unwrap() > 0);
        archiver.stop().await;

        let all = segments(&store, &chain);
        for (segment, is_replayed) in [(&all[0], false), (all.last().unwrap(), true)] {
            let intact = fs::read(segment).unwrap();
            let mut damaged = intact.clone();
            damaged[2500] ^= 1;
            fs::write(segment, damaged).unwrap();
            let message = store.fails("drill", Reason::BackupCorrupt).await;
            assert!(message.contains(segment.file_name().unwrap().to_str().unwrap()), "{message}");
            if !is_replayed {
                store.ok("drill --skip-archive-check").await;
            }
            fs::write(segment, intact).unwrap();
        }

        // A hole follows the earlier segments, if there are any, or else it begins the chain.
        let files = store.files(&format!("archive/{chain}"));
        let oldest: Vec<_> = files.iter().filter(|path| **path <= all[0]).collect();
        for lost in [&oldest[oldest.len() - 1..], &oldest] {
            lost.iter().for_each(|path| fs::rename(path, path.with_extension("hidden")).unwrap());
            let message = store.fails("drill", Reason::BackupCorrupt).await;
            assert!(message.contains("lacks the revisions 2 to 2"), "{message}");
            lost.iter().for_each(|path| fs::rename(path.with_extension("hidden"), path).unwrap());
        }

        // Without its newest objects the store is consistent, and `verify` accepts it.
        let newest =
            store.files(&format!("archive/{chain}")).into_iter().filter(|path| path >= all.last().unwrap());
        newest.filter(|path| !path.ends_with("chain.json")).for_each(|path| fs::remove_file(path).unwrap());
        assert!(store.ok("verify").await["revision"].as_i64().unwrap() < revision);
        store.fails("drill --archive-wait=1s", Reason::BackupStale).await;
        assert_eq!(fs::read_dir(scratch).unwrap().count(), 0, "a drill left data behind");
    });
}

#[test]
fn a_drill_finds_a_well_formed_backup_with_other_keys() {
    kvorum_test(LIMIT, async |ctx| {
        let (source, other) = (source(ctx).await, source(ctx).await);
        let (store, _) = store_of(ctx, &source);
        put(&source, "a", 10).await;
        put(&other, "a", 10).await;
        store.ok("save --name=own").await;
        Store::directory(ctx).at(&other).ok("save --name=other").await;

        // Every checksum is right, as after a bug in the snapshot's writer.
        let manifest = |name| store.path(&format!("backups/{name}/manifest.json"));
        let read = |name| serde_json::from_slice::<Value>(&fs::read(manifest(name)).unwrap()).unwrap();
        let (mut own, foreign) = (read("own"), read("other"));
        for field in ["sizeBytes", "snapshotBytes", "sha256"] {
            own[field] = foreign[field].clone();
        }
        fs::write(manifest("own"), own.to_string()).unwrap();
        fs::copy(store.files("backups/other").remove(1), store.files("backups/own").remove(1)).unwrap();
        store.ok("verify own").await;
        store.fails("drill", Reason::DigestMismatch).await;

        compact(&source, put(&source, "later", 1).await).await;
        store.fails("drill --max-age=1h", Reason::DigestMismatch).await;
    });
}

#[test]
fn a_drill_that_cannot_compare_with_this_cluster_fails() {
    kvorum_test(LIMIT * 2, async |ctx| {
        let mut source = source(ctx).await;
        let (store, _) = store_of(ctx, &source);
        let saved = put(&source, "a", 10).await;
        store.ok("save --name=b").await;
        compact(&source, put(&source, "later", 1).await).await;
        store.fails("drill", Reason::BackupStale).await;
        store.fails("drill --max-age=1ms", Reason::BackupStale).await;
        store.fails(&format!("drill --min-revision={}", saved + 1), Reason::BackupStale).await;
        let result = store.ok(&format!("drill --min-revision={saved}")).await;
        assert_eq!((&result["revision"], &result["recordedReference"]), (&saved.into(), &true.into()));

        let path = store.path("backups/b/manifest.json");
        let manifest = fs::read_to_string(&path).unwrap();
        fs::write(&path, manifest.replace("keyDigest", "unknownField")).unwrap();
        store.fails("drill --max-age=1h", Reason::ReferenceUnavailable).await;
        fs::write(&path, manifest).unwrap();

        source.kill();
        store
            .fails("drill --max-age=1h --command-timeout=1s --dial-timeout=1s", Reason::ClusterUnavailable)
            .await;

        // The new cluster has the same ID, and has also compacted the backup's revision.
        let source = recreate(source).await;
        source.wait_for_level(kvorum_core::feature::FeatureLevel::LATEST).await;
        put(&source, "a", 10).await;
        compact(&source, put(&source, "later", 1).await).await;
        store.fails("drill --max-age=1h", Reason::BackupNotFound).await;
        let history = store.ok("save").await["backup"]["history"].take();
        assert_eq!(store.ok("drill").await["history"], history);
    });
}

#[test]
fn a_drill_restores_protected_data_into_a_member_without_a_network_address() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let (store, scratch) = store_of(ctx, &source);
        put(&source, "a", 10).await;
        administer(ctx, &source, &ENABLE_AUTH).await;
        let store = store.with_flag("--user=root:pw").with_variable("ETCD_LISTEN_METRICS_URLS", "invalid");
        store.ok("save").await;

        // This runs the real server, and records its directory's mode and its sockets once it listens.
        let (script, report) = (ctx.dir().join("server.sh"), ctx.dir().join("report"));
        let text = format!(
            "#!/bin/sh\n(until [ -S client ] && [ -S peer ]; do sleep 0.01; done\n\
             {{ stat -c %a .; ls -l /proc/$$/fd; echo TCP; cat /proc/net/tcp*; }} >'{}') &\nexec '{}' \"$@\"\n",
            report.display(),
            program("kvorum")
        );
        fs::write(&script, text).unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(store.ok("drill --server-binary=server.sh").await["digest"]["keys"], 1);
        let report = fs::read_to_string(report).unwrap();
        let (own, tcp) = report.split_once("TCP").unwrap();
        let inodes: Vec<_> =
            own.split("socket:[").skip(1).map(|rest| rest.split(']').next().unwrap()).collect();
        assert!(own.starts_with("700\n") && inodes.len() >= 2, "{own}");
        assert!(
            tcp.lines().all(|line| !inodes.contains(&line.split_whitespace().nth(9).unwrap_or_default()))
        );

        let message = store.fails("drill --server-binary=/bin/false", Reason::DrillMemberFailed).await;
        assert!(message.contains("exit status: 1"), "{message}");
        for flags in
            ["--server-binary=missing", "--max-age=0s", "--min-revision=0", "--max-age=1h --archive-wait=1s"]
        {
            store.fails(&format!("drill {flags}"), Reason::InvalidArgument).await;
        }
        assert_eq!(fs::read_dir(scratch).unwrap().count(), 0, "a drill left data behind");
    });
}

#[test]
fn a_drill_has_the_limits_of_the_cluster() {
    kvorum_test(LIMIT, async |ctx| {
        let memory = "--kvorum-memory-limit-bytes=268435456";
        let mut source = start_with(ctx, &[memory]).await;
        let (store, _) = store_of(ctx, &source);
        let saved = put(&source, "a", 500_000).await;
        store.ok("save").await;

        // This runs the real server, and records its flags.
        let script = ctx.dir().join("server.sh");
        let flags = ctx.dir().join("flags");
        fs::write(
            &script,
            format!("#!/bin/sh\necho \"$@\" >'{}'\nexec '{}' \"$@\"\n", flags.display(), program("kvorum")),
        )
        .unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
        store.ok("drill --server-binary=server.sh").await;
        assert!(fs::read_to_string(flags).unwrap().contains(memory));

        put(&source, "a", 1).await;
        source.stop().await;
        source.flags.push("--quota-backend-bytes=400000".into());
        let _running = super::fixture::start(source).await;
        let message = store.fails(&format!("drill --min-revision={saved}"), Reason::DrillMemberFailed).await;
        assert!(message.contains("the space quota is 400000"), "{message}");
    });
}
