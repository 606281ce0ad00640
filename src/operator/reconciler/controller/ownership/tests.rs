//! Claims against a mock API server, on a manual clock.

use http::{Method, Request, Response};
use kube::client::Body;
use kube::runtime::events::Reporter;
use kvorum_api::KvorumCluster;
use kvorum_core::clock::ManualClock;
use serde_json::Value;

use super::*;
use crate::platform::kubernetes::ServerClock;

fn identity(name: &str, holds_lease: bool) -> Identity {
    Identity { name: name.to_owned(), lease: "ns/own".to_owned(), holds_lease }
}

#[test]
fn only_an_assigned_operator_with_the_claim_manages_a_cluster() {
    for (operator, holds_lease, assigned, holder, expected) in [
        ("", true, None, None, Decision::Claim),
        ("", true, None, Some("ns/own"), Decision::Manage),
        ("", true, None, Some("ns/other"), Decision::Wait("ns/other")),
        ("", true, Some("a"), None, Decision::Ignore),
        ("", true, Some("a"), Some("ns/own"), Decision::Release),
        ("a", true, None, None, Decision::Ignore),
        ("a", true, Some("b"), Some("ns/other"), Decision::Ignore),
        ("a", true, Some("a"), None, Decision::Claim),
        ("a", true, Some("a"), Some("ns/other"), Decision::Wait("ns/other")),
        ("", false, None, None, Decision::Manage),
        ("", false, None, Some("ns/other"), Decision::Wait("ns/other")),
    ] {
        let pairs = [(OPERATOR_NAME, assigned), (MANAGED_BY, holder)].into_iter();
        let annotations =
            pairs.filter_map(|(key, value)| Some((key.to_owned(), value?.to_owned()))).collect();
        let decision = identity(operator, holds_lease).decide_cluster(&annotations);
        assert_eq!(decision, expected, "{operator:?} with {annotations:?}");
    }
}

#[test]
fn a_claim_cannot_name_another_url() {
    assert_eq!(parse_lease("ns/a-b.c"), Some(("ns", "a-b.c")));
    for text in ["", "lease", "ns/", "../x", "ns/../secrets/x", "ns/x?watch=true"] {
        assert_eq!(parse_lease(text), None, "{text}");
    }
}

/// Waits for a minute for an operator whose Lease has the status code and version `lease(seconds)`. Returns the time, method
/// and body of the first write.
async fn first_write(lease: fn(u64) -> (u16, u64)) -> (u64, Method, Value) {
    let clock = ManualClock::default();
    let write = Arc::new(Mutex::new(None));
    let start = clock.now();
    let time = clock.clone();
    let written = write.clone();
    let service = tower::service_fn(move |request: Request<Body>| {
        let seconds = time.now().duration_since(start).as_secs();
        let written = written.clone();
        async move {
            let (head, body) = request.into_parts();
            let (code, version) = if head.method == Method::GET {
                assert_eq!(head.uri.path(), "/apis/coordination.k8s.io/v1/namespaces/system/leases/other");
                lease(seconds)
            } else {
                let body: Value = serde_json::from_slice(&body.collect_bytes().await.unwrap()).unwrap();
                written.lock().get_or_insert((seconds, head.method, body));
                (404, 0)
            };
            let reason = if code == 404 { "NotFound" } else { "Forbidden" };
            let body = json!({ "code": code, "reason": reason, "metadata": { "resourceVersion": version.to_string() } });
            Response::builder().status(code).body(Body::from(body.to_string().into_bytes()))
        }
    });
    let client = kube::Client::new(service, "ns");
    let recorder = Recorder::new(client.clone(), Reporter { controller: "test".into(), instance: None });
    let server = ApiServer::new(client, ServerClock::default());
    let ownership =
        Ownership::new(identity("", true), server, recorder, LeaderLease::Unbounded, Arc::new(clock.clone()));
    let mut cluster = KvorumCluster::new("db", Default::default());
    (cluster.metadata.namespace, cluster.metadata.resource_version) = (Some("ns".into()), Some("7".into()));
    for _ in 0..12 {
        ownership.apply(&cluster, Decision::Wait("system/other")).await;
        if let Some(write) = write.lock().take() {
            return write;
        }
        clock.advance(POLL_INTERVAL);
    }
    panic!("neither a claim nor a warning was written");
}

#[tokio::test]
async fn a_claim_is_replaced_only_after_its_lease_has_expired() {
    let claim = json!({ "metadata": { "resourceVersion": "7", "annotations": { MANAGED_BY: "ns/own" } } });
    assert_eq!(first_write(|seconds| (200, seconds.min(10))).await, (25, Method::PATCH, claim.clone()));
    assert_eq!(first_write(|_| (404, 0)).await, (15, Method::PATCH, claim));
}

#[tokio::test]
async fn a_renewed_or_unreadable_lease_causes_only_a_warning() {
    let renewed = first_write(|seconds| (200, seconds)).await;
    let unreadable = first_write(|_| (403, 0)).await;
    for ((seconds, method, event), advice) in
        [(renewed, "Remove one operator"), (unreadable, "remove the annotation")]
    {
        assert_eq!((seconds, method), (30, Method::POST));
        assert_eq!(event["reason"], "ManagedByAnotherOperator");
        assert!(event["note"].as_str().unwrap().contains(advice), "{event}");
    }
}
