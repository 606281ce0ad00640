//! What a store did not serve is unknown: it stops the commands whose decision it could change, and no others.

use std::time::Duration;

use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, Outcome, TransferError};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::member::Member;
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::Value;

use super::fixture::{
    AS_ROOT, ENABLE_AUTH, Store, administer, all_keys, compact, keys, put, source, standby, warnings,
};
use super::keyring::{encrypt_to, generate};
use super::scripted_s3::Operation::{Get, List};
use super::scripted_s3::{Fault, ScriptedS3};
use super::undo::Ctl;
use crate::tool::assert_contains;

const LIMIT: Duration = Duration::from_secs(180);
const ACCEPT: &str = "--accept=WithheldObjects";

/// Each with the reason that it gives.
type Refusal = (Fault, Reason);
const UNAVAILABLE: Refusal = (Fault::Error(503, "SlowDown", ""), Reason::StoreUnavailable);
const DENIED: Refusal = (Fault::Error(403, "AccessDenied", ""), Reason::StoreAccessDenied);
const COLD: Refusal = (Fault::Error(403, "InvalidObjectState", ""), Reason::StoreRejected);

fn test(body: impl AsyncFnOnce(&ScriptedS3, Store<'_>, &Member)) {
    kvorum_test(LIMIT, async |ctx| {
        let s3 = ScriptedS3::start().await;
        let source = source(ctx).await;
        body(&s3, s3.store(ctx).at(&source).with_flag("--store-timeout=2s"), &source).await;
    });
}

/// Fails the reads of the objects whose key contains one of `parts`, and serves all others.
fn withhold(s3: &ScriptedS3, (fault, _): Refusal, parts: &[&str]) {
    let parts = Vec::from_iter(parts.iter().map(|part| (*part).to_owned()));
    s3.script(move |request| {
        (request.operation == Get && parts.iter().any(|part| request.key.contains(part))).then_some(fault)
    });
}

fn serve_all(s3: &ScriptedS3) {
    s3.script(|_| None);
}

fn stored(s3: &ScriptedS3) -> Vec<String> {
    s3.state().objects.keys().cloned().collect()
}

/// A bucket lists whole seconds, so only this shows that the next backup is later than the last one.
async fn wait_for_next_second() {
    let start = Timestamp::now().as_second();
    until("the next second", WAIT_TIMEOUT, async || holds(Timestamp::now().as_second() > start, start)).await;
}

/// Runs the `delete` command that a message advises.
async fn follow_advice(store: &Store<'_>, message: &str) {
    let line = message.split('`').find_map(|part| part.strip_prefix("kvorumctl backup delete "));
    store.ok(&format!("delete {}", line.unwrap_or_else(|| panic!("no advice in {message}")))).await;
}

fn history_of(saved: &Value) -> &str {
    saved["backup"]["history"].as_str().unwrap()
}

/// Archives a base, and then three writes before each named backup. Returns the base's name and the chain's ID.
async fn archive(store: &Store<'_>, source: &Member, names: &[&str]) -> (String, String) {
    let archiver = store.archive("100ms");
    let (chain, _) = archiver.reach(1).await;
    let base = store.names().await.remove(0);
    for name in names {
        for _ in 0..3 {
            archiver.reach(put(source, "key", 8).await).await;
        }
        store.ok(&format!("save --schedule=s --name={name}")).await;
    }
    archiver.reach(put(source, "key", 8).await).await;
    archiver.stop().await;
    (base, chain)
}

#[test]
fn retention_deletes_no_archive_that_a_withheld_backup_needs() {
    test(async |s3, store, source| {
        let (base, _) = archive(&store, source, &["b2", "b3"]).await;
        let manifests = [&format!("{base}/manifest.json"), "b2/manifest.json"];
        for refusal @ (_, reason) in [UNAVAILABLE, DENIED, COLD] {
            let before = stored(s3);
            withhold(s3, refusal, &manifests);
            let saved = store.ok("save --schedule=s --keep-last=3").await;
            assert_eq!(saved["pruneError"]["reason"], reason.to_string());
            let message = store.fails("prune --schedule=s --keep-last=1", reason).await;
            assert_contains(&message, &["nothing was pruned", &format!("backup {base} and 1 more")]);
            let after = stored(s3);
            assert!(before.iter().all(|key| after.contains(key)), "{reason}");
        }
        serve_all(s3);
        store.ok("verify --to-revision=6").await;

        withhold(s3, COLD, &manifests);
        store.fails("verify --to-revision=6", Reason::StoreRejected).await;
        store.fails("delete b2", Reason::StoreRejected).await;
        for _ in manifests {
            let message = store.fails("prune --schedule=s --keep-last=2", Reason::StoreRejected).await;
            follow_advice(&store, &message).await;
        }
        assert_eq!(store.ok("prune --schedule=s --keep-last=2").await["keptBackups"], 2);
        assert!(!stored(s3).iter().any(|key| key.contains("/b2/")));
    });
}

#[test]
fn a_withheld_manifest_does_not_open_a_restored_cluster() {
    test(async |s3, store, source| {
        let store = store.with_flag(AS_ROOT);
        put(source, "secret", 8).await;
        store.ok("save --name=monday").await;
        administer(store.ctx, source, &ENABLE_AUTH).await;
        store.ok("save --name=friday").await;
        // As for etcd, only the backups have the rules.
        s3.state().objects.retain(|key, _| !key.starts_with("db/rules/"));
        let target = standby(store.ctx).await;
        let store = store.at(&target);
        let lines = ["restore monday", "verify monday", "fetch monday --output=out.db", "restore"];

        withhold(s3, UNAVAILABLE, &["friday/manifest.json"]);
        for line in lines {
            store.fails(&format!("{line} {ACCEPT}"), Reason::StoreUnavailable).await;
        }
        assert_eq!(store.ok("list").await["transientFailure"], true);
        for refusal in [DENIED, COLD] {
            withhold(s3, refusal, &["friday/manifest.json"]);
            for line in lines {
                assert_contains(
                    &store.fails(line, Reason::ConfirmationRequired).await,
                    &["backup friday", ACCEPT],
                );
            }
            store.fails("restore friday", refusal.1).await;
        }
        assert!(!store.ctx.dir().join("out.db").exists());
        let said = store.stderr(&format!("fetch --output=out.db {ACCEPT}")).await;
        assert!(said.contains("were skipped") && store.ctx.dir().join("out.db").exists(), "{said}");
        // The operator accepts through the variable.
        let (open, result) = store.with_variable("KVORUM_ACCEPT", "WithheldObjects").restore("restore").await;
        assert!(warnings(&result).contains("were skipped") && keys(&open, 0).await.len() == 1, "{result}");

        serve_all(s3);
        store.ok("restore monday").await;
        assert!(target.client().range(&all_keys(0)).await.is_err());
    });
}

#[test]
fn a_withheld_header_protects_the_base_and_the_end_of_its_chain() {
    test(async |s3, store, source| {
        let (base, chain) = archive(&store, source, &["later"]).await;
        let history = store.ok("list").await["histories"][0]["id"].as_str().unwrap().to_owned();
        let before = stored(s3);
        for refusal @ (_, reason) in [UNAVAILABLE, DENIED] {
            withhold(s3, refusal, &["chain.json"]);
            for line in [
                format!("delete {base}"),
                format!("delete-history {chain}"),
                format!("delete-history {history} --accept=OnlyHistory,ActiveHistory"),
                "prune --schedule=s --keep-last=1".to_owned(),
                "verify --to-revision=3".to_owned(),
            ] {
                assert!(store.fails(&line, reason).await.contains(&chain), "{line}");
            }
            store.ok("verify later").await;
            store.ok("fetch --output=out.db").await;
        }
        assert_eq!(stored(s3), before);
        store.fails("verify", Reason::ConfirmationRequired).await;
        assert_eq!(store.ok(&format!("verify {ACCEPT}")).await["backup"]["name"], "later");

        store.fails(&format!("delete {chain}"), Reason::InvalidArgument).await;
        follow_advice(&store, &store.fails("prune --schedule=s --keep-last=1", DENIED.1).await).await;
        assert_eq!(store.ok("prune --schedule=s --keep-last=1").await["deletedBackups"], 1);
        assert_eq!(warnings(&store.ok("list").await), "");
    });
}

#[test]
fn a_withheld_segment_or_snapshot_stops_retention_until_it_is_deleted() {
    test(async |s3, store, source| {
        let (base, _) = archive(&store, source, &["b2", "b3"]).await;
        let last =
            stored(s3).into_iter().rfind(|key| key.contains("archive/") && key.ends_with(".zst")).unwrap();
        let path = last.strip_prefix("db/").unwrap();
        store.fails(&format!("delete {path} --force"), Reason::InvalidArgument).await;
        withhold(s3, COLD, &[path]);
        store.fails(&format!("delete {base}"), COLD.1).await;
        store.fails("verify --to-revision=3", Reason::ConfirmationRequired).await;
        store.ok(&format!("verify --to-revision=3 {ACCEPT}")).await;
        store.ok("verify b2").await;
        let prune = "prune --schedule=s --keep-last=1";
        follow_advice(&store, &store.fails(prune, COLD.1).await).await;
        assert!(!stored(s3).contains(&last));

        let snapshot =
            stored(s3).into_iter().find(|key| key.contains("/b3/") && key.ends_with(".zst")).unwrap();
        withhold(s3, COLD, &[&snapshot]);
        let message = store.fails(prune, COLD.1).await;
        assert_eq!(store.names().await.len(), 3);
        follow_advice(&store, &message).await;
        store.ok(prune).await;
        assert_eq!(store.names().await, ["b2"]);
    });
}

#[test]
fn a_restore_skips_a_cold_base_or_end_of_the_archive_only_if_that_is_accepted() {
    test(async |s3, store, source| {
        let (_, chain) = archive(&store, source, &["b2", "b3"]).await;
        let latest = store.ok("verify").await["revision"].as_i64().unwrap();
        let object = |part: &str| {
            stored(s3).into_iter().rfind(|key| key.contains(part) && key.ends_with(".zst")).unwrap()
        };
        let target = standby(store.ctx).await;
        let store = store.at(&target);
        let lines = ["restore", "verify", "fetch --output=out.db"];

        withhold(s3, UNAVAILABLE, &[&object("/b3/")]);
        store.fails(&format!("verify {ACCEPT}"), UNAVAILABLE.1).await;
        withhold(s3, COLD, &[&object("/b3/")]);
        for line in lines {
            assert_contains(&store.fails(line, Reason::ConfirmationRequired).await, &["backup b3", ACCEPT]);
        }
        store.fails(&format!("verify b3 {ACCEPT}"), COLD.1).await;
        let verified = store.ok(&format!("verify {ACCEPT}")).await;
        assert!(verified["backup"]["name"] == "b2" && verified["revision"] == latest, "{verified}");
        assert!(store.stderr(&format!("fetch --output=out.db {ACCEPT}")).await.contains("were skipped"));
        let restored = store.ok(&format!("restore {ACCEPT}")).await;
        assert!(
            restored["restoredRevision"] == latest && warnings(&restored).contains("skipped"),
            "{restored}"
        );

        withhold(s3, DENIED, &[".kvb"]);
        assert_contains(&store.fails(&format!("verify {ACCEPT}"), DENIED.1).await, &["Without it"]);

        // The last write is only in the archive.
        withhold(s3, DENIED, &[&format!("{chain}/0")]);
        store.fails("verify", Reason::ConfirmationRequired).await;
        assert_eq!(store.ok(&format!("verify {ACCEPT}")).await["revision"], latest - 1);
    });
}

#[test]
fn a_withheld_declaration_is_not_taken_for_a_copy() {
    test(async |s3, store, source| {
        put(source, "old", 8).await;
        let original = store.ok("save --schedule=s").await;
        let (restored, _) = store.restore("restore --copy").await;
        put(&restored, "new", 8).await;
        let replacement = store.at(&restored).ok("save --schedule=s").await;
        store.ok(&format!("declare {} --replace", history_of(&replacement))).await;
        for (refusal, reason) in
            [(UNAVAILABLE, Reason::StoreUnavailable), (DENIED, Reason::ConfirmationRequired)]
        {
            withhold(s3, refusal, &[".role.json"]);
            assert!(store.fails("verify", reason).await.contains("declared role"));
            store.fails("prune --schedule=s --keep-last=1", refusal.1).await;
            store.ok(&format!("verify --history={}", history_of(&original))).await;
            let saved = store.at(&restored).ok("save --schedule=s --keep-last=1").await;
            assert!(
                history_of(&saved) == history_of(&replacement) && saved["pruneError"].is_null(),
                "{saved}"
            );
        }
        serve_all(s3);
        assert_eq!(history_of(&store.ok("verify").await), history_of(&replacement));

        withhold(s3, DENIED, &[".role.json"]);
        follow_advice(&store, &store.fails("prune --schedule=s --keep-last=1", DENIED.1).await).await;
        // The record of succession still has the declaration.
        assert_eq!(history_of(&store.ok("verify").await), history_of(&replacement));
    });
}

#[test]
fn plaintext_does_not_follow_an_encrypted_backup_whose_manifest_is_unreadable() {
    test(async |s3, store, _| {
        let flags = encrypt_to(&[&generate(store.ctx, "key").await]);
        store.ok("save --schedule=plain --name=plain").await;
        store.ok(&format!("save --schedule=s --name=first{flags}")).await;
        let before = stored(s3);
        let assert_refused = async || {
            for line in ["save", "save --schedule=s", "save --schedule=plain"] {
                assert!(store.fails(line, Reason::ConfirmationRequired).await.contains("backup first"));
            }
        };
        for refusal in [UNAVAILABLE, COLD] {
            withhold(s3, refusal, &["first/manifest.json"]);
            assert_refused().await;
        }
        store.fails("archive --schedule=s", Reason::ConfirmationRequired).await;

        serve_all(s3);
        s3.state().objects.insert("db/backups/first/manifest.json".into(), "{".into());
        assert_refused().await;
        assert_eq!(stored(s3), before);
        wait_for_next_second().await;
        store.ok("save --schedule=s --accept=Plaintext").await;
        store.ok("save --schedule=s").await;

        store.ok("require-encryption").await;
        for refusal in [DENIED, COLD] {
            withhold(s3, refusal, &["policy/"]);
            store.fails("save --accept=Plaintext", Reason::InvalidArgument).await;
            assert_eq!(store.ok("list").await["requiresEncryption"], true);
        }
        store.ok("require-encryption --off").await;
        store.ok("save --schedule=s").await;
    });
}

#[test]
fn a_plaintext_schedule_outlasts_withheld_manifests_in_a_shared_store() {
    test(async |s3, store, source| {
        let flags = encrypt_to(&[&generate(store.ctx, "key").await]);
        store.ok("save --schedule=s --name=plain").await;
        store.ok(&format!("save --schedule=other --name=secret{flags}")).await;
        withhold(s3, UNAVAILABLE, &["secret/manifest.json"]);
        let archiver = store.archive("100ms");
        let is_waiting = |error: &TransferError| error.message.contains("backup secret");
        archiver.wait("the error", |status| status.error.as_ref().is_some_and(is_waiting)).await;
        serve_all(s3);
        archiver.reach(put(source, "a", 8).await).await;
        archiver.stop().await;

        withhold(s3, COLD, &["plain/manifest.json"]);
        store.fails("save --schedule=s --name=plain", COLD.1).await;
        store.ok("save --schedule=s").await;
    });
}

#[test]
fn a_save_that_may_not_list_stores_its_backup() {
    test(async |s3, store, source| {
        let first = store.ok("save --schedule=s --name=first").await;
        let revision = put(source, "a", 8).await;
        // S3 then also denies the read of a missing object.
        let mut written = stored(s3);
        s3.script(move |request| match request.operation {
            List => Some(DENIED.0),
            Get => (!written.contains(&request.key)).then_some(DENIED.0),
            _ => {
                written.push(request.key.clone());
                None
            }
        });
        let saved = store.ok("save --schedule=s --name=second --keep-last=1").await;
        assert_eq!(saved["pruneError"]["reason"], "StoreAccessDenied");
        store.fails("save --name=first", Reason::BackupExists).await;

        // The history that is inferred without the first backup must not be recorded.
        withhold(s3, DENIED, &["first/manifest.json"]);
        store.ok("save --adopt --name=second").await;
        store.fails("prune --schedule=s --keep-last=1", DENIED.1).await;
        assert!(!stored(s3).iter().any(|key| key.contains("histories/")));
        serve_all(s3);
        let verified = store.ok("verify").await;
        assert!(
            verified["revision"] == revision && history_of(&verified) == history_of(&first),
            "{verified}"
        );

        store.ok("save --schedule=s").await;
        withhold(s3, DENIED, &["histories/"]);
        store.fails("verify", Reason::ConfirmationRequired).await;
        follow_advice(&store, &store.fails("prune --schedule=s --keep-last=1", DENIED.1).await).await;
        serve_all(s3);
        store.ok("prune --schedule=s --keep-last=1").await;
    });
}

#[test]
fn a_withheld_backup_that_cannot_matter_stops_nothing() {
    test(async |s3, store, source| {
        let stranger = super::fixture::source(store.ctx).await;
        store.at(&stranger).ok("save --schedule=other --name=foreign").await;
        store.ok("save --name=manual").await;
        wait_for_next_second().await;
        for name in ["a", "b"] {
            put(source, name, 8).await;
            store.ok(&format!("save --schedule=s --name={name}")).await;
        }
        for refusal in [UNAVAILABLE, COLD] {
            withhold(s3, refusal, &["manual/", "foreign/"]);
            for line in ["verify a", "fetch --schedule=s --output=out.db", "delete a --dry-run"] {
                store.ok(line).await;
            }
            assert_eq!(store.ok("prune --schedule=s --keep-last=1 --dry-run").await["deletedBackups"], 1);
            assert_eq!(store.ok("list").await["withheld"], serde_json::json!(["foreign", "manual"]));
        }
        assert_eq!(warnings(&store.restore("restore --schedule=s").await.1), "");
        assert!(store.ok("drill --schedule=s").await["question"].is_null());
        // Without a schedule, the other cluster is a rival.
        store.fails("verify", Reason::ConfirmationRequired).await;
    });
}

#[test]
fn a_drill_and_a_diff_do_not_take_a_withheld_backup_for_absent() {
    test(async |s3, store, source| {
        let old = put(source, "key", 8).await;
        store.ok("save --schedule=s --name=old").await;
        compact(source, put(source, "key", 8).await).await;
        wait_for_next_second().await;
        store.ok("save --schedule=s --name=new").await;
        let diff = format!("diff key --from-revision={old}");
        for refusal @ (_, reason) in [UNAVAILABLE, COLD] {
            withhold(s3, refusal, &["old/manifest.json"]);
            store.fails("drill", reason).await;
            let error = Ctl(store.clone()).try_json(&diff).await.unwrap_err();
            assert!(error.contains("old/manifest.json"), "{error}");
        }
        store.ok("drill --skip-archive-check").await;
        withhold(s3, COLD, &["new/manifest.json"]);
        store.fails("drill", COLD.1).await;
        withhold(s3, COLD, &["manifest.json"]);
        for line in ["verify", "prune --schedule=s --keep-last=1", "declare 0123456789abcdef --copy"] {
            store.fails(line, COLD.1).await;
        }
        serve_all(s3);
        Ctl(store.clone()).try_json(&diff).await.unwrap();
    });
}

#[test]
fn history_warns_if_a_withheld_archive_has_its_times() {
    test(async |s3, store, source| {
        archive(&store, source, &["later"]).await;
        let ctl = Ctl(store);
        assert_eq!(warnings(&ctl.try_json("history key").await.unwrap()), "");
        withhold(s3, DENIED, &["chain.json"]);
        let found = ctl.try_json("history key").await.unwrap();
        assert_contains(&warnings(&found), &["some times of revisions may be missing", "chain.json"]);
    });
}

#[test]
fn a_segment_that_unpacks_to_gigabytes_of_zeros_is_only_damaged() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let (_, chain) = archive(&store, &source, &[]).await;
        // A zstd frame whose blocks each repeat a zero 128 Ki times.
        let frame =
            [&b"\x28\xb5\x2f\xfd\0\x58"[..], &b"\x02\0\x10\0".repeat(16_383), b"\x03\0\x10\0"].concat();
        for path in store.files(&format!("archive/{chain}")) {
            if path.extension().is_some_and(|extension| extension == "zst") {
                std::fs::write(path, &frame).unwrap();
            }
        }
        let mut list = tokio::process::Command::new("sh");
        list.args(["-c", r#"ulimit -d 1000000 && exec "$@""#, "sh"]).arg(program("kvorumctl"));
        let output = list.args(["backup", "list"]).args(&store.flags).output().await.unwrap();
        assert!(
            output.status.success() && String::from_utf8_lossy(&output.stdout).contains("is damaged"),
            "{output:?}"
        );
        assert!(
            matches!(store.run("verify").await, Outcome::Failed(error) if error.reason == Reason::BackupCorrupt)
        );
    });
}
