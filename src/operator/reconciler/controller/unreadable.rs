//! Reports a `KvorumCluster` that fails to deserialize. The operator leaves its Pods, PVCs and status
//! untouched and keeps reconciling all other clusters.

use std::time::Duration;

use kube::runtime::controller::Action;
use kube::{Resource, ResourceExt};
use kvorum_planner::reported::EventReason;

use super::{Context, GuardedCluster};
use crate::platform::Event;
use crate::platform::kubernetes::kube_event;

/// The warning is repeated because Kubernetes events expire.
const REPORT_INTERVAL: Duration = Duration::from_secs(300);

/// Logs the error, records a Warning event and marks the cluster as not ready in the metrics.
pub(super) async fn report(context: &Context, cluster: &GuardedCluster, error: &str) -> Action {
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    tracing::warn!(namespace, name, error, "skipping unreadable KvorumCluster");
    context.metrics.unseen(&namespace, &name);
    let note = format!(
        "Cannot parse this KvorumCluster: {error}. Fix the value or upgrade the operator to resume reconciling."
    );
    let event = kube_event(&Event { warning: true, reason: EventReason::Unreadable.into(), note });
    if let Err(error) = context.recorder.publish(&event, &cluster.object_ref(&())).await {
        tracing::warn!(namespace, name, %error, "failed to record event");
    }
    Action::requeue(REPORT_INTERVAL)
}

#[cfg(test)]
mod tests {
    use http::{Method, Request, Response};
    use kube::client::Body;
    use serde_json::{Value, json};

    use crate::controller::*;

    /// Path and body of each write request.
    type Writes = Arc<Mutex<Vec<(String, Value)>>>;

    fn cluster(name: &str, max_skew: i64) -> Value {
        let spread =
            json!({ "maxSkew": max_skew, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule" });
        json!({
            "apiVersion": "kvorum.dev/v1alpha1", "kind": "KvorumCluster",
            "metadata": { "name": name, "namespace": "prod", "uid": name, "resourceVersion": "1", "generation": 1 },
            "spec": { "pod": { "topologySpreadConstraints": [spread] } },
        })
    }

    /// A mock API server with one readable and one unreadable cluster. It records and rejects all writes.
    async fn respond(request: Request<Body>, writes: Writes) -> http::Result<Response<Body>> {
        let (head, body) = request.into_parts();
        if head.uri.query().is_some_and(|query| query.contains("watch=true")) {
            return std::future::pending().await;
        }
        let list = |items| (200, json!({ "metadata": { "resourceVersion": "1" }, "items": items }));
        let (code, response) = if head.method != Method::GET {
            let body = serde_json::from_slice(&body.collect_bytes().await.unwrap()).unwrap();
            writes.lock().push((head.uri.path().to_owned(), body));
            (403, json!({ "code": 403, "message": "read-only" }))
        } else if head.uri.path().ends_with("/kvorumclusters") {
            list(vec![cluster("broken", 3_000_000_000), cluster("good", 1)])
        } else {
            list(Vec::new())
        };
        Response::builder().status(code).body(Body::from(response.to_string().into_bytes()))
    }

    #[tokio::test]
    async fn an_unreadable_cluster_gets_a_warning_and_its_neighbor_is_reconciled() {
        let writes = Writes::default();
        let recorded = writes.clone();
        let service = tower::service_fn(move |request| respond(request, recorded.clone()));
        let client = kube::Client::new(service, "prod");
        let recorder = Recorder::new(client.clone(), Reporter { controller: "test".into(), instance: None });
        let server = ApiServer::new(client, ServerClock::default());
        let identity = Identity { name: String::new(), lease: String::new(), holds_lease: false };
        let context = Arc::new(Context {
            ownership: Ownership::new(
                identity,
                server.clone(),
                recorder.clone(),
                LeaderLease::Unbounded,
                Arc::new(SystemClock),
            ),
            recorder,
            server,
            image: Image { name: "kvorum:1".into(), pull_policy: "Never".into() },
            metrics: Metrics::new().unwrap(),
            leader_lease: LeaderLease::Unbounded,
            reconcilers: Mutex::default(),
            failures: Mutex::default(),
            operator_namespace: "kvorum-system".into(),
            turns: Semaphore::new(1),
            waiting: Semaphore::new(1),
        });
        let mut reconciles = reconciles(context, None, CancellationToken::new()).1.boxed();
        let find = |part: &str| writes.lock().iter().find(|(path, _)| path.contains(part)).cloned();
        let run = async {
            while find("/good/status").is_none() || find("/events").is_none() {
                reconciles.next().await.expect("the controller keeps running");
            }
        };
        tokio::time::timeout(Duration::from_secs(20), run).await.expect("both clusters are handled");
        let (_, event) = find("/events").unwrap();
        assert_eq!([&event["type"], &event["reason"]], ["Warning", "Unreadable"]);
        assert_eq!(event["regarding"]["name"], "broken");
        assert!(event["note"].as_str().unwrap().contains("3000000000"), "{event}");
        assert_eq!(find("/kvorumclusters/broken"), None);
    }
}
