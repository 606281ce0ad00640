//! The store client against a scripted S3 server: stalls, missing features, certificates and host names.

use std::collections::BTreeSet;
use std::fs;

use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::address::Port;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::wait::until;

use super::LIMIT;
use super::fixture::{Store, put, source};
use super::scripted_s3::Operation::*;
use super::scripted_s3::{Fault, Request, ScriptedS3, self_signed};

/// Runs a test with a store and a cluster that holds 200 kB.
fn test(body: impl AsyncFnOnce(&ScriptedS3, Store<'_>)) {
    kvorum_test(LIMIT, async |ctx| {
        let (s3, source) = (ScriptedS3::start().await, source(ctx).await);
        put(&source, "a", 200_000).await;
        body(&s3, s3.store(ctx).at(&source)).await;
    });
}

fn test_without_cluster(body: impl AsyncFnOnce(&ScriptedS3, Store<'_>)) {
    kvorum_test(LIMIT, async |ctx| {
        let s3 = ScriptedS3::start().await;
        body(&s3, s3.store(ctx)).await;
    });
}

fn is_snapshot_read(request: &Request) -> bool {
    request.operation == Get && request.key.ends_with(".kvb.zst")
}

#[test]
fn checksums_are_sent_only_to_a_bucket_that_demands_them() {
    test(async |s3, store| {
        let has_checksum = |request: &Request| {
            request.headers.keys().any(|name| name.as_str().starts_with("x-amz-checksum-"))
        };
        s3.script(move |request| {
            (has_checksum(request) && request.operation != BulkDelete).then_some(Fault::Error(
                501,
                "NotImplemented",
                "",
            ))
        });
        store.ok("save --name=plain").await;

        s3.script(move |request| {
            let message =
                "Content-MD5 OR x-amz-checksum- HTTP header is required with Object Lock parameters";
            let is_refused = matches!(request.operation, Put | PutPart) && !has_checksum(request);
            is_refused.then_some(Fault::Error(400, "InvalidRequest", message))
        });
        store.ok("save --name=locked").await;
        let last_upload =
            s3.state().requests.iter().rfind(|request| request.operation == CreateUpload).cloned();
        assert_eq!(last_upload.unwrap().headers["x-amz-checksum-algorithm"], "SHA256");
        assert!(s3.state().uploads.is_empty(), "a probe was left behind");
        store.ok("verify locked").await;

        // The archiver's first write is a small object.
        let archiver = store.archive("200ms");
        archiver.reach(1).await;
        archiver.stop().await;
    });
}

#[test]
fn a_permanent_failure_has_its_reason_and_is_not_retried() {
    test(async |s3, store| {
        for (status, code, reason) in [
            (400, "InvalidArgument", Reason::StoreRejected),
            (501, "NotImplemented", Reason::StoreRejected),
            (403, "QuotaExceeded", Reason::StoreFull),
            (507, "XMinioStorageFull", Reason::StoreFull),
        ] {
            s3.script(move |request| {
                (request.operation == PutPart).then_some(Fault::Error(status, code, "No"))
            });
            assert!(store.fails("save", reason).await.contains(code));
            assert_eq!(s3.count(PutPart), 1, "{code}");
            assert!(s3.state().uploads.is_empty());
        }
    });
}

#[test]
fn every_kind_of_request_is_repeated_after_a_stall() {
    test(async |s3, store| {
        let save = "save --schedule=s --keep-last=1";
        store.ok(&format!("{save} --name=old")).await;
        let operations = [Get, CreateUpload, PutPart, CompleteUpload, Put, List, BulkDelete];
        let mut faults: Vec<_> = operations.map(|operation| (operation, Fault::Stall)).into();
        faults.extend([(List, Fault::StallAfter(10)), (PutPart, Fault::Error(503, "SlowDown", ""))]);
        faults.push((PutPart, Fault::Error(400, "RequestTimeout", "")));
        s3.script(move |request| {
            let index = faults.iter().position(|(operation, _)| *operation == request.operation)?;
            Some(faults.remove(index).1)
        });
        let saved = store.ok(&format!("{save} --name=new --store-timeout=2s")).await;
        assert_eq!(saved["pruned"]["deletedBackups"], 1, "{saved}");
        assert!(operations.iter().all(|operation| s3.count(*operation) >= 2));
        assert_eq!(store.names().await, ["new"]);
    });
}

#[test]
fn a_backup_that_was_stored_succeeds_whatever_its_repeated_requests_get() {
    test(async |s3, store| {
        let pem = include_str!("../../../src/shared/tls/testdata/rsa.pem");
        let key = serde_json::json!({
            "client_email": "backup@example.test",
            "private_key_id": "id",
            "private_key": pem[pem.find("-----BEGIN RSA").unwrap()..],
        });
        let gcs = store
            .with_flag("--store=gs://bucket/db")
            .with_variable("GOOGLE_SERVICE_ACCOUNT_KEY", &key.to_string());
        for store in [&store, &gcs] {
            for (status, code) in [(404, "NoSuchUpload"), (400, "InvalidRequest"), (403, "AccessDenied")] {
                let refusal = Fault::Error(status, code, "");
                let mut written = BTreeSet::new();
                s3.script(move |request| match request.operation {
                    CompleteUpload | Put if written.insert(request.key.clone()) => Some(Fault::LoseResponse),
                    CompleteUpload | Put => Some(refusal),
                    _ => None,
                });
                let saved = store.ok("save").await;
                store.ok(&format!("verify {}", saved["backup"]["name"].as_str().unwrap())).await;
                store.ok("require-encryption").await;
                store.ok("require-encryption --off").await;
            }
            s3.script(|request| {
                (request.operation == CompleteUpload).then_some(Fault::Error(403, "AccessDenied", ""))
            });
            store.fails("save", Reason::StoreAccessDenied).await;

            s3.script(|request| {
                let is_read_back = request.operation == Get && request.key.ends_with("unread/manifest.json");
                is_read_back.then_some(Fault::Error(400, "InvalidRequest", ""))
            });
            store.ok("save --name=unread").await;
            s3.script(|_| None);
            store.ok("delete unread").await;
        }
        assert_eq!(store.names().await.len(), 6);
    });
}

#[test]
fn a_download_resumes_for_as_long_as_it_makes_progress() {
    test(async |s3, store| {
        store.ok("save").await;
        let reads = || s3.state().requests.iter().filter(|request| is_snapshot_read(request)).count();
        // Together, these stalls take longer than any single request may.
        s3.script(|request| is_snapshot_read(request).then_some(Fault::StallAfter(35_000)));
        store.ok("verify --store-timeout=1s").await;
        assert!(reads() >= 6);

        s3.script(|request| is_snapshot_read(request).then_some(Fault::StallAfter(0)));
        let message = store.fails("verify --store-timeout=1s", Reason::StoreUnavailable).await;
        assert!(message.contains("no progress"), "{message}");
    });
}

#[test]
fn a_download_does_not_resume_in_a_replaced_object() {
    test(async |s3, store| {
        store.ok("save").await;
        s3.script(|request| is_snapshot_read(request).then_some(Fault::StallAfter(1000)));
        let replace = until("the download to resume", LIMIT, async || {
            let mut state = s3.state();
            let key = state
                .requests
                .iter()
                .find(|request| request.headers.contains_key("range"))
                .ok_or("none")?
                .key
                .clone();
            state.objects.entry(key).and_modify(|object| *object = vec![0; object.len()].into());
            Ok(())
        });
        let (message, ()) =
            tokio::join!(store.fails("verify --store-timeout=1s", Reason::StoreUnavailable), replace);
        assert!(message.contains("replaced during the download"), "{message}");
    });
}

#[test]
fn a_store_that_stays_down_or_silent_fails() {
    test_without_cluster(async |s3, store| {
        let (list, closed) = ("list --store-timeout=1s", Port::claim());
        let down = store.with_flag(format!("--store-endpoint=http://127.0.0.1:{}", closed.number));
        assert!(down.fails(list, Reason::StoreUnavailable).await.contains("refused"));
        for (fault, text) in
            [(Fault::Error(503, "SlowDown", ""), "SlowDown"), (Fault::Stall, "no progress for 1s")]
        {
            s3.script(move |_| Some(fault));
            let message = store.fails(list, Reason::StoreUnavailable).await;
            assert!(message.contains(text), "{message}");
        }
    });
}

#[test]
fn retention_falls_back_to_single_deletes() {
    test(async |s3, store| {
        let save = "save --schedule=s --keep-last=1";
        store.ok(save).await;
        for (status, code) in
            [(400, "InvalidArgument"), (404, "NoSuchKey"), (501, "NotImplemented"), (200, "Other")]
        {
            s3.script(move |request| {
                (request.operation == BulkDelete).then_some(Fault::Error(status, code, ""))
            });
            let saved = store.ok(&format!("{save} --name=after-{status}")).await;
            assert_eq!(saved["pruned"]["deletedBackups"], 1, "{saved}");
            assert_eq!(s3.count(BulkDelete), 1);
            let kept = format!("db/backups/after-{status}/");
            assert!(
                s3.state()
                    .objects
                    .keys()
                    .all(|key| key.starts_with(&kept) || !key.starts_with("db/backups/"))
            );
        }
        s3.script(|request| {
            matches!(request.operation, BulkDelete | Delete).then_some(Fault::Error(403, "AccessDenied", ""))
        });
        assert_eq!(store.ok(save).await["pruneError"]["reason"], "StoreAccessDenied");
    });
}

#[test]
fn the_ca_file_adds_to_the_system_cas_and_neither_is_required() {
    test_without_cluster(async |s3, store| {
        let ((config, certificate), (_, other)) = (self_signed("127.0.0.1"), self_signed("127.0.0.1"));
        for (name, contents) in
            [("store.crt", certificate), ("other.crt", other), ("empty.crt", String::new())]
        {
            fs::write(store.ctx.dir().join(name), contents).unwrap();
        }
        let store = store.with_variable("SSL_CERT_FILE", "empty.crt");
        store.ok("list").await;

        s3.state().tls = Some(config);
        let store = store.with_flag(s3.endpoint("https://127.0.0.1"));
        store.ok("list --store-cacert=store.crt").await;
        store.with_variable("SSL_CERT_FILE", "store.crt").ok("list --store-cacert=other.crt").await;
        let misnamed = store.with_flag(s3.endpoint("https://localhost"));
        for (store, flag, text) in [
            (&store, "", "no CA certificates"),
            (&store, " --store-cacert=other.crt", "UnknownIssuer"),
            (&misnamed, " --store-cacert=store.crt", "not valid for name"),
        ] {
            let message =
                store.fails(&format!("list --store-timeout=2s{flag}"), Reason::StoreUnavailable).await;
            assert!(message.contains(text) && message.contains("--store-cacert"), "{message}");
        }
        assert!(
            store.fails("list --store-cacert=empty.crt", Reason::InvalidArgument).await.contains("empty.crt")
        );
    });
}

/// Kvorum's resolver knows the names below `localhost`. The C library needs an NSS module for them, which crashes a
/// static program.
#[test]
fn a_virtual_hosted_bucket_resolves_with_either_endpoint() {
    test_without_cluster(async |s3, store| {
        for endpoint in ["http://store.localhost", "http://bucket.store.localhost"] {
            store.with_flag(s3.endpoint(endpoint)).ok("list --store-virtual-hosted").await;
            let request = s3.state().requests.pop().unwrap();
            assert_eq!(request.headers["host"], format!("bucket.store.localhost:{}", s3.port));
        }
    });
}

#[test]
fn a_full_store_recovers_by_applying_the_retention_first() {
    test(async |s3, store| {
        for name in ["a", "b", "c"] {
            store.ok(&format!("save --schedule=s --name={name}")).await;
        }
        let mut is_full = true;
        s3.script(move |request| {
            is_full &= request.operation != BulkDelete;
            (is_full && request.operation == PutPart).then_some(Fault::Error(507, "XMinioStorageFull", ""))
        });
        store.fails("save --schedule=s --keep-last=3", Reason::StoreFull).await;
        let stranger = source(store.ctx).await;
        store.at(&stranger).fails("save --schedule=s --keep-last=1", Reason::StoreFull).await;
        assert_eq!(store.names().await, ["a", "b", "c"]);
        store.ok("save --schedule=s --keep-last=2 --name=d").await;
        assert_eq!(store.names().await, ["c", "d"]);
    });
}
