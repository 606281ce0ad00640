//! Plaintext in a store that is meant to be encrypted, and the forms in which recipients are given.

use std::fs;

use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;

use super::LIMIT;
use super::fixture::{Store, all_files, put, source, warnings};
use super::keyring::{encrypt_to, generate};

#[test]
fn a_plaintext_archive_beside_encrypted_backups_is_reported() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let flags = encrypt_to(&[&generate(ctx, "key").await]);
        let archiver = store.archive("100ms");
        archiver.reach(put(&source, "a", 8).await).await;
        let warning = "the archive of schedule \"s\" is not encrypted";
        assert!(store.stderr(&format!("save --schedule=s{flags}")).await.contains(warning));
        archiver.reach(put(&source, "a", 8).await).await;
        archiver.stop().await;

        let listing = store.ok("list").await;
        assert!(
            listing["windows"][0]["encrypted"] == false && warnings(&listing).contains(warning),
            "{listing}"
        );
        assert!(listing["backups"][0]["encrypted"] == false && listing["backups"][1]["encrypted"] == true);
        assert!(store.text("verify").await.starts_with("Verified the plaintext archive"));
        assert!(warnings(&store.with_key("key").ok("verify").await).contains("archive is not encrypted"));

        let archiver = store.archive("100ms");
        archiver.reach(put(&source, "a", 8).await).await;
        archiver.stop().await;
        let logs =
            all_files(ctx.dir()).into_iter().filter(|file| file.to_string_lossy().contains("archiver"));
        let logs: String = logs.map(|file| fs::read_to_string(file).unwrap()).collect();
        assert!(logs.contains("the archive is not encrypted"), "{logs}");

        let archiver = store.archive_with("100ms", &flags);
        archiver.reach(put(&source, "a", 8).await).await;
        let listing = store.ok("list").await;
        assert_eq!(listing["windows"].as_array().unwrap().last().unwrap()["encrypted"], true);
        assert!(!warnings(&listing).contains(warning), "{listing}");
    });
}

#[test]
fn a_save_warns_before_it_stores_plaintext() {
    kvorum_test(LIMIT, async |ctx| {
        let mut source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let flags = encrypt_to(&[&generate(ctx, "key").await]);
        assert_eq!(store.stderr("save").await, "");
        for flag in ["--identity-file", "--digest-key-file"] {
            assert!(
                store
                    .stderr(&format!("save {flag}=key.key"))
                    .await
                    .contains(&format!("{flag} does not encrypt"))
            );
        }
        store.ok(&format!("save{flags}")).await;
        store.ok("save").await;
        source.kill();
        assert!(
            store.stderr("save --name=b --command-timeout=1s").await.contains("backup b is not encrypted")
        );
    });
}

#[test]
fn a_store_that_requires_encryption_gets_no_more_plaintext() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let running = store.archive("100ms");
        let before = put(&source, "a", 8).await;
        running.reach(before).await;
        assert_eq!(store.ok("require-encryption").await["plaintextChains"], 1);
        let secret = put(&source, "secret", 8).await;
        assert!(store.fails("save", Reason::InvalidArgument).await.contains("requires encryption"));
        for archiver in [&running, &store.archive("100ms")] {
            archiver
                .wait("the refusal", |status| {
                    status.error.iter().any(|error| error.message.contains("requires encryption"))
                })
                .await;
        }
        assert_eq!(store.ok("verify").await["revision"], before);
        assert_eq!(store.ok("list").await["requiresEncryption"], true);
        store.ok(&format!("save{}", encrypt_to(&[&generate(ctx, "key").await]))).await;

        store.ok("require-encryption --off").await;
        running.reach(secret).await;
        store.ok("save").await;
    });
}

#[test]
fn recipients_come_from_lists_and_files() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let (first, second) = (generate(ctx, "first").await, generate(ctx, "second").await);
        fs::write(ctx.dir().join("both"), format!("# team\r\n{first}\r\n\n{second}\n")).unwrap();
        fs::write(ctx.dir().join("none"), "# team\n").unwrap();
        for (file, expected) in
            [("none", "no public key"), ("first.key", "line 3 is a private key"), ("", "No such file")]
        {
            let message =
                store.fails(&format!("save --recipients-file={file}"), Reason::InvalidArgument).await;
            assert!(message.contains(expected) && !message.contains("AGE-SECRET"), "{message}");
        }
        for flag in [
            format!("encrypt-to={first},{second}"),
            format!("encrypt-to={first}\n{second}\n"),
            "recipients-file=both".into(),
        ] {
            store.ok(&format!("save --{flag}")).await;
            for key in ["first", "second"] {
                assert_eq!(store.with_key(key).ok("verify").await["encrypted"], true);
            }
        }
    });
}
