//! Encrypted backups and archives. Writers never get a private key here.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::member::Member;
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::{etcd, server, tool};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::LIMIT;
use super::fixture::{
    Store, all_files, compact, execute, keys, prepare, put, recreate, source, standby, start, warnings,
};
use super::keyring::{encrypt_to, generate, generate_with};

async fn put_text(member: &Member, key: &'static str, value: &'static str) -> i64 {
    let request = pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() };
    member.client().put(&request).await.unwrap().header.unwrap().revision
}

fn read_json(store: &Store<'_>, path: &str) -> Value {
    serde_json::from_slice(&fs::read(store.path(path)).unwrap()).unwrap()
}

async fn assert_cannot_decrypt(store: &Store<'_>, line: &str) -> String {
    let message = store.fails(line, Reason::InvalidArgument).await;
    assert!(message.starts_with("cannot decrypt "), "{line}: {message}");
    message
}

fn flip_byte(path: &std::path::Path, from_end: usize) {
    let mut bytes = fs::read(path).unwrap();
    let index = bytes.len() - from_end;
    bytes[index] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn each_private_key_restores_and_so_do_age_zstd_and_etcdutl() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let (first, second) = (generate(ctx, "first").await, generate(ctx, "second").await);
        let save = format!("save --name=b --id=1{}", encrypt_to(&[&first, &second]));
        // The value spans several of age's chunks.
        let revision = put(&source, "a", 200_000).await;
        let saved = store.ok(&save).await;
        assert_eq!((&saved["encrypted"], &saved["undrilled"]), (&true.into(), &true.into()));
        assert_eq!(store.ok(&save).await, saved);
        assert_eq!(store.ok("save --name=b --adopt").await["encrypted"], true);
        store.fails(&format!("save --name=b --id=1{}", encrypt_to(&[&first])), Reason::BackupExists).await;
        let digest_key = ctx.dir().join("home/.local/state/kvorum/digest-key");
        assert_eq!(fs::metadata(&digest_key).unwrap().permissions().mode() & 0o777, 0o600);
        fs::remove_file(digest_key).unwrap();

        let verified = store.ok("verify").await;
        assert!(verified["ciphertextOnly"] == true && warnings(&verified).contains("nothing was decrypted"));
        generate(ctx, "wrong").await;
        assert_cannot_decrypt(&store.with_key("wrong"), "verify").await;
        let target = standby(ctx).await;
        for reader in [store.at(&target), store.at(&target).with_key("wrong")] {
            assert!(assert_cannot_decrypt(&reader, "restore").await.contains(&first));
            assert_cannot_decrypt(&reader, "fetch --output=no.db").await;
        }
        store.at(&target).with_key("wrong").with_key("second").ok("restore").await;
        assert_eq!(keys(&target, 0).await, keys(&source, revision).await);

        let snapshot = store.files("backups/b").into_iter().find(|file| file.extension().unwrap() == "age");
        fs::copy(snapshot.unwrap(), ctx.dir().join("b.age")).unwrap();
        let sha256 = execute(ctx, "sha256sum", "b.age").await;
        assert_eq!(saved["backup"]["sha256"], sha256[..64]);
        store.ok(&format!("save --name=etcd --format=etcd{}", encrypt_to(&[&first]))).await;
        let snapshot =
            store.files("backups/etcd").into_iter().find(|file| file.extension().unwrap() == "age");
        fs::copy(snapshot.unwrap(), ctx.dir().join("b.age")).unwrap();
        execute(ctx, tool("age"), "-d -i first.key -o b.db.zst b.age").await;
        execute(ctx, tool("zstd"), "-d b.db.zst").await;
        store.with_key("first").ok("fetch b --output=fetched.db").await;
        execute(ctx, "cmp", "b.db fetched.db").await;
        let etcd = prepare(ctx, &etcd());
        let (peer, directory) = (&etcd.peer_url, etcd.data_dir.display());
        let line = format!(
            "snapshot restore b.db --data-dir={directory} --initial-cluster=default={peer} \
             --initial-advertise-peer-urls={peer}"
        );
        execute(ctx, tool("etcdutl"), &line).await;
        assert_eq!(keys(&start(etcd).await, 0).await, keys(&source, revision).await);

        // The age program and kvorumctl also read each other's post-quantum files.
        let quantum = generate_with(ctx, "quantum", "-pq ").await;
        store.ok(&format!("save --name=q{}", encrypt_to(&[&quantum]))).await;
        let snapshot = store.files("backups/q").into_iter().find(|file| file.extension().unwrap() == "age");
        fs::copy(snapshot.unwrap(), ctx.dir().join("q.age")).unwrap();
        execute(ctx, tool("age"), "-d -i quantum.key -o q.db.zst q.age").await;
        execute(ctx, tool("age"), &format!("-r {quantum} -o own.age b.db")).await;
        let local = Store { flags: Vec::new(), ..store.clone() };
        let target = standby(ctx).await;
        assert_cannot_decrypt(&local.at(&target), "restore --snapshot=own.age").await;
        local.at(&target).with_key("quantum").ok("restore --snapshot=own.age").await;
        assert_eq!(keys(&target, 0).await, keys(&source, revision).await);
    });
}

#[test]
fn the_store_has_nothing_that_confirms_a_guess() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let flags = encrypt_to(&[&generate(ctx, "key").await]);
        let archiver = store.archive_with("100ms", &flags);
        archiver.reach(1).await;
        archiver.reach(put_text(&source, "/guessable/key", "guessable value").await).await;
        archiver.stop().await;
        store.ok(&format!("save --name=encrypted{flags}")).await;

        // A reader who guesses all data can compute what a plain backup of it has.
        let guess =
            Store { flags: vec![format!("--store=file://{}/guess", ctx.dir().display())], ..store.clone() };
        guess.ok("save --name=plain").await;
        let plain = read_json(&store, "../../guess/backups/plain/manifest.json");
        let sample = &plain["samples"]["records"][0];
        let digests = [&plain["sha256"], &plain["keyDigest"]["sha256"], &sample["key"], &sample["digest"]];
        let digest_key = fs::read_to_string(ctx.dir().join("home/.local/state/kvorum/digest-key")).unwrap();
        let texts = digests.map(|digest| digest.as_str().unwrap());
        for file in all_files(&store.path("")) {
            let mut bytes = fs::read(&file).unwrap();
            match file.extension().unwrap_or_default().to_str().unwrap() {
                "zst" => {
                    bytes = std::process::Command::new(tool("zstd"))
                        .arg("-dc")
                        .arg(&file)
                        .output()
                        .unwrap()
                        .stdout
                }
                // This makes earlier releases leave the directory alone.
                "json" => assert_eq!(serde_json::from_slice::<Value>(&bytes).unwrap()["formatVersion"], 3),
                "age" => assert!(bytes.starts_with(b"age-encryption.org/v1\n")),
                _ => continue,
            }
            let visible = String::from_utf8_lossy(&bytes);
            assert!(!visible.is_empty());
            for secret in texts.into_iter().chain(["guessable", digest_key.trim()]) {
                assert!(!visible.contains(secret), "{} has {secret}", file.display());
            }
        }
        guess.ok("save --name=etcd --format=etcd").await;
        store.ok(&format!("save --name=etcd --format=etcd{flags}")).await;
        let version = |path| read_json(&store, path)["formatVersion"].take();
        assert_eq!(
            ["../../guess/backups/etcd/manifest.json", "backups/etcd/manifest.json"].map(version),
            [1, 2]
        );
    });
}

#[test]
fn an_archive_resumes_across_a_rotation_and_the_new_key_suffices() {
    for server in [server(), etcd()] {
        kvorum_test(LIMIT, async |ctx| {
            let source = start(prepare(ctx, &server)).await;
            let store = Store::directory(ctx).at(&source);
            let (old, new) = (generate(ctx, "old").await, generate(ctx, "new").await);
            put(&source, "constant", 8).await;
            let plain = store.archive("100ms");
            plain.reach(2).await;
            let (plain_chain, _) = plain.reach(put(&source, "a", 8).await).await;
            plain.stop().await;

            let archiver = store.archive_with("100ms", &encrypt_to(&[&old]));
            archiver.wait("a base", |status| status.chain != plain_chain && !status.history.is_empty()).await;
            let (chain, _) = archiver.reach(put(&source, "a", 8).await).await;
            archiver.stop().await;
            let in_outage = put(&source, "a", 8).await;
            put(&source, "a", 8).await;
            let archiver = store.archive_with("100ms", &encrypt_to(&[&new]));
            until("a base for the new key", WAIT_TIMEOUT, async || {
                let listing = store.ok("list").await;
                holds(listing["backups"].to_string().contains(&new), &listing)
            })
            .await;
            let latest = put(&source, "a", 8).await;
            assert_eq!(archiver.reach(latest).await.0, chain);
            archiver.stop().await;
            assert_eq!(store.ok("list").await["histories"].as_array().unwrap().len(), 1);

            let line = format!("restore --to-revision={in_outage}");
            assert_eq!(
                keys(&store.with_key("all").restore(&line).await.0, 0).await,
                keys(&source, in_outage).await
            );
            for key in ["old", "new"] {
                assert_cannot_decrypt(&store.with_key(key), &line.replace("restore", "verify")).await;
            }
            assert_eq!(
                keys(&store.with_key("new").restore("restore").await.0, 0).await,
                keys(&source, 0).await
            );
            let line = format!("history a --from-revision={latest}");
            let listed = super::undo::Ctl(store.with_key("new")).try_json(&line).await.unwrap();
            assert!(
                listed["versions"][0]["time"].is_string() && !listed.to_string().contains("decrypt"),
                "{listed}"
            );
            assert_eq!(store.ok("verify --to-revision=2").await["encrypted"], Value::Null);

            let verified = store.ok("verify").await;
            assert_eq!((&verified["revision"], &verified["segments"]), (&latest.into(), &1.into()));
            let name = format!("{:019}-{latest:019}", latest - 1);
            let segments = store.files(&format!("archive/{chain}"));
            flip_byte(segments.iter().find(|file| file.to_str().unwrap().contains(&name)).unwrap(), 300);
            for reader in [store.clone(), store.with_key("new")] {
                reader.fails("verify", Reason::BackupCorrupt).await;
            }
        });
    }
}

#[test]
fn the_new_key_suffices_if_a_save_had_it_before_the_archiver() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let (old, new) = (generate(ctx, "old").await, generate(ctx, "new").await);
        let archiver = store.archive_with("100ms", &encrypt_to(&[&old]));
        archiver.wait("a base", |status| !status.history.is_empty()).await;
        archiver.reach(put(&source, "a", 8).await).await;
        let schedule = store.ok("list").await["backups"][0]["schedule"].as_str().unwrap().to_owned();
        store.ok(&format!("save --schedule={schedule}{}", encrypt_to(&[&new]))).await;
        archiver.reach(put(&source, "a", 8).await).await;
        archiver.stop().await;

        let archiver = store.archive_with("100ms", &encrypt_to(&[&new]));
        until("a third backup", WAIT_TIMEOUT, async || holds(store.names().await.len() == 3, "two")).await;
        let latest = put(&source, "a", 8).await;
        archiver.reach(latest).await;
        assert_eq!(store.with_key("new").ok("verify").await["revision"], latest);
    });
}

/// A drill that is not given time to clean up leaves decrypted data behind.
#[test]
fn a_hangup_interrupts_a_drill_unless_it_is_ignored() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        store.ok("save").await;
        for (trap, code) in [("--default-signal=HUP", Some(5)), ("--ignore-signal=HUP", Some(0))] {
            source.pause();
            let result = ctx.dir().join(format!("{code:?}.json"));
            let mut drill = tokio::process::Command::new("env");
            drill.arg(trap).arg(program("kvorumctl")).args(["backup", "drill", "--result-file"]).arg(&result);
            let mut drill =
                drill.args(&store.flags).envs(store.environment.clone()).kill_on_drop(true).spawn().unwrap();
            until("the drill to start", WAIT_TIMEOUT, async || holds(result.exists(), "no result file"))
                .await;
            kill_process(Pid::from_raw(drill.id().unwrap() as i32).unwrap(), Signal::HUP).unwrap();
            source.resume();
            assert_eq!(drill.wait().await.unwrap().code(), code);
        }
    });
}

#[test]
fn a_request_to_encrypt_is_never_ignored() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let (mut store, key) = (Store::directory(ctx).at(&source), generate(ctx, "key").await);
        store.ok("save --name=plain").await;
        store.fails(&format!("save --name=plain --adopt{}", encrypt_to(&[&key])), Reason::BackupExists).await;
        store.environment.push(("ETCDCTL_ENCRYPT_TO", key));
        assert!(store.stderr("save").await.contains("ETCDCTL_ENCRYPT_TO has no effect"));
        assert_eq!(store.names().await, ["plain"]);
    });
}

/// The two clusters differ in one value, and in nothing that the store shows.
#[test]
fn a_recreated_etcd_is_detected_without_a_private_key() {
    for has_archive in [false, true] {
        kvorum_test(LIMIT, async |ctx| {
            let lost = start(prepare(ctx, &etcd())).await;
            let store = Store::directory(ctx).at(&lost);
            let flags = encrypt_to(&[&generate(ctx, "key").await]);
            let save = format!("save --schedule=s --keep-last=1{flags}");
            put_text(&lost, "a", "same").await;
            let mut old_chain = String::new();
            if has_archive {
                let archiver = store.archive_with("100ms", &flags);
                archiver.reach(2).await;
                (old_chain, _) = archiver.reach(put_text(&lost, "b", "old").await).await;
                archiver.stop().await;
            } else {
                store.ok(&save).await;
                put_text(&lost, "b", "old").await;
                assert_eq!(store.ok(&save).await["pruned"]["deletedBackups"], 1);
            }

            let other = recreate(lost).await;
            put_text(&other, "a", "same").await;
            put_text(&other, "b", "new").await;
            let saved = store.ok(&save).await;
            assert_eq!(
                (&saved["unrelated"]["count"], &saved["pruned"]["deletedBackups"]),
                (&1.into(), &0.into())
            );
            if has_archive {
                let archiver = store.archive_with("100ms", &flags);
                let status = archiver.wait("a base", |status| !status.history.is_empty()).await;
                assert!(status.chain != old_chain && saved["backup"]["history"] == status.history);
            }
        });
    }
}

#[test]
fn another_digest_key_deletes_nothing_and_the_latest_point_still_restores() {
    kvorum_test(LIMIT, async |ctx| {
        let source = super::fixture::start_with(ctx, &["--kvorum-max-feature-level=3"]).await;
        source.wait_for_level(kvorum_core::feature::FeatureLevel(3)).await;
        let store = Store::directory(ctx).at(&source);
        let save = format!("save --schedule=s --keep-last=1{}", encrypt_to(&[&generate(ctx, "key").await]));
        put(&source, "a", 8).await;
        store.ok(&format!("{save} --name=first")).await;

        let shared = "--digest-key-file=home/.local/state/kvorum/digest-key";
        let saved = store.on_machine("shares").ok(&format!("{save} --name=second {shared}")).await;
        assert_eq!((&saved["digestKeyChanged"], store.names().await), (&Value::Null, vec!["second".into()]));
        let moved = store.on_machine("new").ok(&format!("{save} --name=third")).await;
        assert_eq!((&moved["digestKeyChanged"], &moved["unrelated"]["count"]), (&true.into(), &0.into()));
        assert_ne!(moved["backup"]["history"], saved["backup"]["history"]);
        store.on_machine("new").ok(&format!("{save} --name=fourth")).await;

        let revision = put(&source, "a", 8).await;
        let stderr = store.on_machine("key.key").stderr(&format!("{save} --name=homeless")).await;
        assert!(
            stderr.contains("temporary digest key") && stderr.contains("starts a new history"),
            "{stderr}"
        );
        assert_eq!(store.names().await, ["second", "fourth", "homeless"]);
        let verified = store.with_key("key").ok("verify").await;
        assert!(
            verified["revision"] == revision && warnings(&verified).contains("another digest key"),
            "{verified}"
        );
    });
}

#[test]
fn retention_keeps_the_last_backup_whose_ciphertext_is_intact() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let flags = encrypt_to(&[&generate(ctx, "key").await]);
        for (name, flags) in [("plain", ""), ("good", &flags), ("bad", &flags)] {
            put(&source, name, 8).await;
            store.ok(&format!("save --schedule=s --name={name}{flags}")).await;
        }
        let snapshot = store.files("backups/bad").into_iter().find(|file| file.extension().unwrap() == "age");
        let snapshot = snapshot.unwrap();
        // The first byte is in the payload, and the second in the recipient's stanza.
        for from_end in [1, fs::metadata(&snapshot).unwrap().len() as usize - 90] {
            flip_byte(&snapshot, from_end);
            for reader in [store.clone(), store.with_key("key")] {
                reader.fails("verify bad", Reason::BackupCorrupt).await;
            }
        }
        store.ok("prune --schedule=s --keep-last=1").await;
        assert_eq!(store.names().await, ["good", "bad"]);
        store.ok("save --schedule=s --keep-last=1 --name=plain-again --accept=Plaintext").await;
        assert_eq!(store.names().await, ["plain-again"]);
    });
}

#[test]
fn saves_warn_until_a_drill_has_decrypted_with_their_key() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let save = format!("save{}", encrypt_to(&[&generate(ctx, "key").await]));
        put(&source, "a", 8).await;
        assert!(store.stderr(&save).await.contains("no drill has decrypted"));
        compact(&source, put(&source, "a", 8).await).await;
        assert_cannot_decrypt(&store, "drill --max-age=1h").await;
        assert!(warnings(&store.ok("list").await).contains("no drill has decrypted"));

        let drilled = store.with_key("key").ok("drill --max-age=1h").await;
        assert_eq!((&drilled["decrypted"], &drilled["recordedReference"]), (&true.into(), &true.into()));
        assert_eq!(warnings(&store.ok("list").await), "");
        assert_eq!(store.ok(&save).await["undrilled"], Value::Null);
        let rotated = format!("save{}", encrypt_to(&[&generate(ctx, "next").await]));
        assert_eq!(store.ok(&rotated).await["undrilled"], true);
    });
}

#[test]
fn a_bad_key_is_refused_before_anything_is_written() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let recipient = generate(ctx, "key").await;
        for command in ["save", "archive --schedule=s"] {
            for (flags, expected) in [
                ("--encrypt-to=".to_owned(), "--encrypt-to is empty"),
                (format!("--encrypt-to={recipient} --encrypt-to="), "--encrypt-to is empty"),
                (
                    format!("--encrypt-to={recipient} --encrypt-to=key.key"),
                    "\"key.key\" is not an age public key",
                ),
                (format!("--encrypt-to={recipient} --digest-key-file=missing"), "--digest-key-file=missing"),
                (format!("--encrypt-to={recipient} --digest-key-file="), "--digest-key-file="),
            ] {
                let message = store.fails(&format!("{command} {flags}"), Reason::InvalidArgument).await;
                assert!(message.contains(expected), "{message}");
            }
        }
        assert!(!store.path("").exists());
        assert!(
            store
                .fails("verify --identity-file=", Reason::InvalidArgument)
                .await
                .contains("--identity-file=")
        );
    });
}
