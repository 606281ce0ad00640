//! Snapshots that other tools have zipped or armored.

use std::fs;

use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::tools::tool;

use super::LIMIT;
use super::fixture::{Store, execute, keys, put, source, standby};
use super::keyring::generate;

#[test]
fn zipped_and_armored_snapshots_restore() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        put(&source, "a", 100_000).await;
        store.ok("save").await;
        fs::create_dir(ctx.dir().join("backup")).unwrap();
        fs::write(ctx.dir().join("state"), "{}").unwrap();
        store.ok("fetch --output=backup/snapshot").await;
        store.ok("fetch --output=other").await;
        // -fd puts the sizes after the data, as Go's library does, and -fz uses Zip64.
        for line in [
            "-r -fd streamed state backup",
            "-0 -fz stored other",
            "-r two backup other",
            "none state",
            "-P pw locked other",
        ] {
            execute(ctx, "zip", line).await;
        }
        let recipient = generate(ctx, "key").await;
        execute(ctx, tool("age"), &format!("-a -r {recipient} -o armored streamed.zip")).await;
        execute(ctx, "tar", "-czf other.tar.gz other").await;
        let stored = fs::read(ctx.dir().join("stored.zip")).unwrap();
        fs::write(store.path("stored.zip"), &stored).unwrap();
        fs::write(ctx.dir().join("cut.zip"), &stored[..50_000]).unwrap();

        let (local, target) = (Store { flags: Vec::new(), ..store.clone() }, standby(ctx).await);
        for (file, reason, expected) in [
            ("two.zip", Reason::InvalidArgument, "several etcd snapshots"),
            ("none.zip", Reason::InvalidArgument, "no plain etcd snapshot"),
            ("locked.zip", Reason::InvalidArgument, "has a password"),
            ("cut.zip", Reason::BackupCorrupt, "not a valid zip file"),
            ("other.tar.gz", Reason::BackupCorrupt, "unpack it first"),
            ("armored", Reason::InvalidArgument, "set --identity-file"),
        ] {
            let message = local.at(&target).fails(&format!("restore --snapshot={file}"), reason).await;
            assert!(message.contains(expected), "{message}");
        }
        for (store, file) in
            [(&local, "streamed.zip"), (&store, "stored.zip"), (&local.with_key("key"), "armored")]
        {
            let (target, _) = store.restore(&format!("restore --snapshot={file}")).await;
            assert!(keys(&target, 0).await == keys(&source, 0).await, "{file}");
        }
    });
}
