//! Buckets that refuse to replace an object, to serve an old one, or to accept the platform's identity.

use std::collections::BTreeSet;

use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::tools::{etcd, server};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use super::LIMIT;
use super::fixture::{Store, keys, prepare, put, source, start};
use super::scripted_s3::Operation::{BulkDelete, Delete, Get, Put};
use super::scripted_s3::{Fault, ScriptedS3};

/// The bucket refuses to replace or delete, and loses its response to the first segment.
fn assert_write_once_bucket_restores(refusal: Fault) {
    kvorum_test(LIMIT, async |ctx| {
        let s3 = ScriptedS3::start().await;
        let source = source(ctx).await;
        let store = s3.store(ctx).at(&source);
        let mut written = BTreeSet::new();
        let mut lost_response = Some(Fault::Stall);
        s3.script(move |request| match request.operation {
            Delete | BulkDelete => Some(refusal),
            Put if !written.insert(request.key.clone()) => Some(refusal),
            Put if request.key.ends_with(".zst") => lost_response.take(),
            _ => None,
        });
        let archiver = store.archive_with("100ms", " --store-timeout=2s");
        let (chain, _) = archiver.reach(1).await;
        archiver.stop().await;
        let archiver = store.archive("100ms");
        assert_eq!(archiver.reach(put(&source, "a", 8).await).await.0, chain);
        assert_eq!(keys(&store.restore("restore").await.0, 0).await, keys(&source, 0).await);
        let saved = store.ok("save --schedule=s --keep-within=7d").await;
        assert!(saved["pruneError"].is_null(), "{saved}");
        assert_eq!(store.ok("verify").await["revision"], 2);
    });
}

#[test]
fn an_archiver_accepts_the_intact_segment_of_another_with_the_same_name() {
    const PROTECTED: Fault = Fault::Error(403, "RetentionPolicyNotMet", "");
    const SKIPPABLE_ZSTD_FRAME: [u8; 8] = [0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0];
    let has_revision_2 = |key: &str| key.contains(&format!("/{:019}-{:019}-", 1, 2)) && key.ends_with(".zst");
    kvorum_test(LIMIT, async |ctx| {
        let s3 = ScriptedS3::start().await;
        let source = source(ctx).await;
        let store = s3.store(ctx).at(&source);
        let archiver = store.archive("100ms");
        let (chain, _) = archiver.reach(1).await;

        // The segment is stored, but the archiver cannot learn that.
        let mut first = Some(Fault::LoseResponse);
        s3.script(move |request| has_revision_2(&request.key).then(|| first.take().unwrap_or(PROTECTED)));
        put(&source, "a", 8).await;
        let (key, bytes) = until("the segment", WAIT_TIMEOUT, async || {
            let found = s3.state().objects.clone().into_iter().find(|(key, _)| has_revision_2(key));
            found.ok_or_else(|| "it is not stored".to_owned())
        })
        .await;

        s3.state().objects.insert(key.clone(), bytes.slice(1..));
        s3.script(move |request| {
            (request.operation == Put && has_revision_2(&request.key)).then_some(PROTECTED)
        });
        s3.state().requests.clear();
        until("a retry after a read of the damaged segment", WAIT_TIMEOUT, async || {
            let puts = s3
                .state()
                .requests
                .iter()
                .filter(|request| request.operation == Put && request.key == key)
                .count();
            holds(puts >= 2, puts)
        })
        .await;

        s3.state().objects.insert(key, [&bytes[..], &SKIPPABLE_ZSTD_FRAME].concat().into());
        assert_eq!(archiver.reach(put(&source, "b", 8).await).await.0, chain);
        assert_eq!(keys(&store.restore("restore").await.0, 0).await, keys(&source, 0).await);
    });
}

#[test]
fn an_archive_restores_under_a_retention_policy() {
    assert_write_once_bucket_restores(Fault::Error(403, "RetentionPolicyNotMet", ""));
}

#[test]
fn an_archive_restores_from_an_immutable_container() {
    assert_write_once_bucket_restores(Fault::Error(409, "BlobImmutableDueToPolicy", ""));
}

#[test]
fn unreadable_segments_stop_retention_but_no_backup() {
    const SAVE: &str = "save --schedule=s --keep-last=1 --store-timeout=2s";
    for server in [server(), etcd()] {
        kvorum_test(LIMIT, async |ctx| {
            let s3 = ScriptedS3::start().await;
            let source = start(prepare(ctx, &server)).await;
            let store = s3.store(ctx).at(&source);
            let archiver = store.archive("100ms");
            archiver.reach(1).await;
            archiver.reach(put(&source, "a", 8).await).await;
            archiver.stop().await;
            for (status, code) in [(500, "InternalError"), (403, "InvalidObjectState"), (409, "BlobArchived")]
            {
                s3.script(move |request| {
                    let is_segment = request.key.contains("archive/") && request.key.ends_with(".zst");
                    (request.operation == Get && is_segment).then_some(Fault::Error(status, code, ""))
                });
                let error = store.ok(SAVE).await["pruneError"].to_string();
                assert!(error.contains("nothing was pruned") && error.contains(code), "{error}");
            }
            let names = store.names().await;
            assert_eq!(names.len(), 4);
            let (restored, _) = store.restore(&format!("restore {}", names[3])).await;
            assert_eq!(keys(&restored, 0).await, keys(&source, 0).await);

            s3.script(|_| None);
            let saved = store.ok(SAVE).await;
            assert!(saved["pruned"]["deletedBackups"].as_u64() >= Some(3), "{saved}");
        });
    }
}

#[test]
fn a_missing_identity_is_blamed_on_the_service_account() {
    kvorum_test(LIMIT, async |ctx| {
        let s3 = ScriptedS3::start().await;
        let store = Store { environment: Vec::new(), ..s3.store(ctx) }
            .with_variable("AWS_METADATA_ENDPOINT", &format!("http://127.0.0.1:{}", s3.port));
        for (status, reason) in [(404, Reason::StoreAccessDenied), (503, Reason::StoreUnavailable)] {
            s3.script(move |_| Some(Fault::Error(status, "", "")));
            let message = store.fails("list --store-workload-identity --store-timeout=2s", reason).await;
            assert!(message.contains("ServiceAccount") && !message.contains("check the store"), "{message}");
        }
    });
}
