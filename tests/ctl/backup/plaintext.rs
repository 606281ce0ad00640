//! Plaintext in a store that is meant to be encrypted, and the forms in which recipients are given.

use std::fs;

use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;

use super::LIMIT;
use super::fixture::{Store, put, source, warnings};
use super::keyring::{encrypt_to, generate};

#[test]
fn a_plaintext_archive_beside_encrypted_backups_is_reported() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let flags = encrypt_to(&[&generate(ctx, "key").await]);
        let archiver = store.archive_with("100ms", " --accept=Plaintext");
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

        let archiver = store.archive_with("100ms", &flags);
        archiver.reach(put(&source, "a", 8).await).await;
        let listing = store.ok("list").await;
        assert_eq!(listing["windows"].as_array().unwrap().last().unwrap()["encrypted"], true);
        assert!(!warnings(&listing).contains(warning), "{listing}");
    });
}

#[test]
fn a_save_refuses_plaintext_after_an_encrypted_backup() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let flags = encrypt_to(&[&generate(ctx, "key").await]);
        let plain = "save --schedule=plain --name=first --id=1";
        assert!(store.stderr(plain).await.starts_with("Warning: created the new store "));
        for flag in ["--identity-file", "--digest-key-file"] {
            let said = store.stderr(&format!("save {flag}=key.key")).await;
            assert!(said.contains(&format!("{flag} does not encrypt")), "{said}");
        }
        store.ok(&format!("save --schedule=s --name=secret{flags}")).await;
        let before = store.names().await;
        for (line, scope) in [
            ("save --schedule=s", "of schedule s"),
            ("save --schedule=new", "in the store"),
            ("save", "in the store"),
        ] {
            let refusal = store.fails(line, Reason::ConfirmationRequired).await;
            assert!(refusal.contains(&format!("backup secret, the newest {scope}")), "{refusal}");
        }
        assert!(store.stderr("save").await.ends_with(" save --accept=Plaintext\n"));
        assert_eq!(store.names().await, before);

        store.ok(plain).await;
        assert_eq!(store.stderr("save --schedule=plain").await, "");
        store.fails("save --schedule=s", Reason::ConfirmationRequired).await;
        store.with_variable("KVORUM_ACCEPT", "Plaintext").ok("save --schedule=s").await;
        assert_eq!(store.stderr("save --schedule=s").await, "");
    });
}

#[test]
fn an_archiver_refuses_plaintext_after_an_encrypted_backup() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let flags = encrypt_to(&[&generate(ctx, "key").await]);
        let running = store.archive("100ms");
        running.reach(put(&source, "a", 8).await).await;
        store.ok(&format!("save --schedule=s{flags}")).await;
        running.wait_for_failure().await;

        let before = store.files("archive");
        put(&source, "secret", 8).await;
        store.fails("archive --schedule=s", Reason::ConfirmationRequired).await;
        store.fails("archive --schedule=new", Reason::ConfirmationRequired).await;
        assert_eq!(store.files("archive"), before);
        store.archive_with("100ms", " --accept=Plaintext").reach(put(&source, "a", 8).await).await;
    });
}

#[test]
fn a_store_that_requires_encryption_gets_no_more_plaintext() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let running = store.archive_with("100ms", " --accept=Plaintext");
        let before = put(&source, "a", 8).await;
        running.reach(before).await;
        assert_eq!(store.ok("require-encryption").await["plaintextChains"], 1);
        let secret = put(&source, "secret", 8).await;
        assert!(
            store
                .fails("save --accept=Plaintext", Reason::InvalidArgument)
                .await
                .contains("requires encryption")
        );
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
        store.ok("save --accept=Plaintext").await;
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
