//! From feature level 5, a store holds the users, roles and tenant limits themselves.

use std::fs;

use kvorum::proto::etcdserverpb::AuthUserChangePasswordRequest;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use super::LIMIT;
use super::fixture::{
    AS_ROOT, ENABLE_AUTH, Store, administer, all_files, all_keys, put, put_with, root, source, standby,
};
use super::keyring::{encrypt_to, generate};

#[test]
fn changes_of_users_and_limits_cause_no_backup_and_no_question() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source).with_flag(AS_ROOT).on_machine("writer");
        let archiver = store.archive_with("100ms", &encrypt_to(&[&generate(ctx, "key").await]));
        let public = put(&source, "public", 8).await;
        archiver.reach(public).await;
        administer(ctx, &source, &ENABLE_AUTH).await;
        let tenant = ["role add team", "role grant-permission team readwrite team/ --prefix"];
        administer(ctx, &source, &tenant).await;
        for line in ["user add leaver:pw", "tenant set team --prefix=team/ --quota=1Mi", "user add joiner:pw"]
        {
            administer(ctx, &source, &[line]).await;
            archiver.reach(put_with(&root(&source), "secret", 8).await).await;
        }
        administer(ctx, &source, &["user delete leaver"]).await;
        archiver.reach(put_with(&root(&source), "secret", 8).await).await;
        archiver.stop().await;
        assert_eq!(store.names().await.len(), 1);
        for file in all_files(&store.path("rules")) {
            assert!(fs::read(&file).unwrap().starts_with(b"age-encryption.org/v1"), "{}", file.display());
        }

        let limits = administer(ctx, &source, &["tenant list --commands"]).await;
        for line in ["restore".to_owned(), format!("restore --to-revision={public}")] {
            let (target, _) = store.with_key("key").restore(&line).await;
            assert!(target.client().range(&all_keys(0)).await.is_err(), "{line} left the cluster open");
            assert_eq!(administer(ctx, &target, &["user list"]).await, "joiner\nroot\n");
            assert_eq!(administer(ctx, &target, &["tenant list --commands"]).await, limits);
        }
    });
}

#[test]
fn a_restore_asks_if_the_newest_rules_are_damaged_or_gone() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        administer(ctx, &source, &ENABLE_AUTH).await;
        administer(ctx, &source, &["user add leaver:pw"]).await;
        let store = Store::directory(ctx).at(&source).with_flag(AS_ROOT);
        let archiver = store.archive("100ms");
        archiver.reach(put_with(&root(&source), "a", 8).await).await;
        let earlier = all_files(&store.path("rules"));
        administer(ctx, &source, &["user delete leaver"]).await;
        archiver.reach(put_with(&root(&source), "b", 8).await).await;
        archiver.stop().await;
        let mut newest = all_files(&store.path("rules"));
        newest.retain(|file| !earlier.contains(file));

        let target = standby(ctx).await;
        for file in &newest {
            fs::write(file, "damaged").unwrap();
        }
        let refusal = store.at(&target).fails("restore", Reason::ConfirmationRequired).await;
        assert!(refusal.contains("the newest rules cannot be used"), "{refusal}");
        for file in &newest {
            fs::remove_file(file).unwrap();
        }
        let refusal = store.at(&target).fails("restore", Reason::ConfirmationRequired).await;
        assert!(refusal.contains("LostAccessChanges"), "{refusal}");
    });
}

#[test]
fn an_old_backup_gets_the_users_of_its_replacement_but_not_those_of_a_copy() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).with_flag(AS_ROOT);
        administer(ctx, &source, &ENABLE_AUTH).await;
        store.at(&source).ok("save --schedule=s --name=first").await;
        let (restored, _) = store.restore("restore --replace").await;
        administer(ctx, &restored, &["user add joiner:pw"]).await;
        let saved = store.at(&restored).ok("save --schedule=s").await;
        let users = async || administer(ctx, &store.restore("restore first").await.0, &["user list"]).await;
        assert_eq!(users().await, "joiner\nroot\n");
        store.ok(&format!("declare {} --copy", saved["backup"]["history"].as_str().unwrap())).await;
        assert_eq!(users().await, "root\n");
    });
}

#[test]
fn a_restore_asks_about_the_change_that_locked_the_archiver_out() {
    for has_password in [false, true] {
        kvorum_test(LIMIT, async |ctx| {
            let source = source(ctx).await;
            let store = Store::directory(ctx).at(&source);
            administer(ctx, &source, &ENABLE_AUTH[..2 + usize::from(has_password)]).await;
            let archiver =
                if has_password { store.with_flag(AS_ROOT) } else { store.clone() }.archive("100ms");
            archiver.reach(1).await;
            if has_password {
                let request = AuthUserChangePasswordRequest {
                    name: "root".into(),
                    password: "new".into(),
                    ..Default::default()
                };
                root(&source).call(&request).await.unwrap();
            } else {
                administer(ctx, &source, &ENABLE_AUTH[2..]).await;
            }
            until("a question, or authentication that stays enabled", WAIT_TIMEOUT, async || {
                let verified = store.ok("verify").await;
                holds(!verified["question"].is_null() || !verified["access"].is_null(), &verified)
            })
            .await;
        });
    }
}
