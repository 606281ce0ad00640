//! Which calls the API server gets: Pods that ended are made again on the same claim, Pods that are
//! going are never forced.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use http::{Method, Request, Response};
use k8s_openapi::api::core::v1::PodStatus;
use kube::Client;
use kube::client::Body;
use kube::runtime::events::Reporter;
use kvorum_api::RetentionPolicy;
use kvorum_core::clock::ManualClock;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::plan::plan;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::tests::{effective, member, now, settled, status};
use super::*;
use crate::leader_lease::LeaderLease;
use crate::reconcile::Reconciler;

const INVALID: &str =
    "spec.LoadBalancerSourceRanges: Forbidden: may only be used when `type` is 'LoadBalancer'";

/// An API server that holds some objects, agrees to every write and makes none.
struct Api {
    found: Found,
    /// Each write: method, path, body.
    writes: Arc<Mutex<Vec<(Method, String, Value)>>>,
    /// Writes to this path are not valid.
    refuses: &'static str,
    /// The initial list of a watch on Pods, which delivers nothing afterward.
    watched_pods: Vec<Pod>,
}

impl Api {
    /// A settled cluster, with the Pod of db-1 changed.
    fn with(change: impl FnOnce(&mut Pod)) -> Api {
        let mut found = settled().0;
        found.cluster.metadata.namespace = Some("prod".into());
        for (name, pod) in &mut found.pods {
            pod.metadata.uid = Some(format!("uid-of-{name}"));
        }
        change(found.pods.get_mut(&member(1)).expect("it is there"));
        Api { found, writes: Arc::default(), refuses: "nothing", watched_pods: Vec::new() }
    }

    fn place(&self) -> Kubernetes {
        let (found, writes, refuses) = (self.found.clone(), self.writes.clone(), self.refuses);
        let watched = json!({ "metadata": { "resourceVersion": "1" }, "items": self.watched_pods });
        let service = tower::service_fn(move |request: Request<Body>| {
            let (found, writes, watched) = (found.clone(), writes.clone(), watched.clone());
            async move {
                let (head, body) = request.into_parts();
                let path = head.uri.path().to_owned();
                let body = body.collect_bytes().await?;
                let body: Value = serde_json::from_slice(&body).unwrap_or_default();
                let response = match head.method {
                    Method::GET if path == "/api/v1/pods" => watched,
                    Method::GET => read(&found, &path),
                    _ if path.ends_with(refuses) => {
                        let refusal = json!({ "status": "Failure", "message": INVALID, "code": 422 });
                        let response = Body::from(refusal.to_string().into_bytes());
                        return Ok(Response::builder().status(422).body(response).expect("an answer"));
                    }
                    method => {
                        writes.lock().push((method, path, body.clone()));
                        merged(body)
                    }
                };
                Ok::<_, kube::Error>(Response::new(Body::from(response.to_string().into_bytes())))
            }
        });
        let client = Client::new(service, "prod");
        let reporter = Reporter { controller: "test".into(), instance: None };
        let recorder = Recorder::new(client.clone(), reporter);
        let image = Image { name: "kvorum:1".into(), pull_policy: "Never".into() };
        Kubernetes::new(ApiServer::new(client, ServerClock::default()), "prod", "db", image, recorder)
    }

    /// What a pass plans and writes, no member answering.
    fn reconcile(&self) -> (Step, Vec<(Method, String, Value)>) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            let place = self.place();
            let (observed, found) = place.observe().await.expect("all can be read");
            let effective = EffectiveSpec::of(&observed);
            let plan = plan(&effective, &observed, &[]);
            place.perform(&plan.step, &effective, &observed, &found).await.expect("it is performed");
            (plan.step, self.writes.lock().clone())
        })
    }

    /// What is written when these steps are asked for all the same.
    fn perform(&self, step: &Step) -> Vec<(Method, String, Value)> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            let place = self.place();
            let (observed, found) = place.observe().await.expect("all can be read");
            place.perform(step, &effective(), &observed, &found).await.expect("it is performed");
            self.writes.lock().clone()
        })
    }
}

/// What becomes of a patch where there was nothing: null takes away (RFC 7396).
fn merged(patch: Value) -> Value {
    match patch {
        Value::Object(fields) => {
            let kept = fields.into_iter().filter(|(_, value)| !value.is_null());
            kept.map(|(name, value)| (name, merged(value))).collect()
        }
        other => other,
    }
}

fn read(found: &Found, path: &str) -> Value {
    let list = |items: Value| json!({ "metadata": {}, "items": items });
    let last = path.rsplit('/').next().unwrap_or_default();
    match last {
        "pods" => list(json!(found.pods.values().collect::<Vec<_>>())),
        "persistentvolumeclaims" => list(json!(found.claims.values().collect::<Vec<_>>())),
        "services" => list(json!(found.services.values().collect::<Vec<_>>())),
        "poddisruptionbudgets" => list(json!(found.budgets.values().collect::<Vec<_>>())),
        "networkpolicies" => list(json!([])),
        "kvorumclusters" => list(json!([found.cluster])),
        _ => json!(found.cluster),
    }
}

/// The claims are marked as a formed cluster's, so that nobody forms it anew.
fn formed(mut api: Api) -> Api {
    for claim in api.found.claims.values_mut() {
        let annotations = claim.metadata.annotations.get_or_insert_default();
        annotations.insert("kvorum.dev/cluster-id".into(), "c1".into());
    }
    api
}

#[test]
fn a_pod_that_ended_is_made_again_on_the_same_claim() {
    for phase in ["Failed", "Succeeded"] {
        let api = formed(Api::with(|pod| pod.status = Some(status(phase, None))));
        let (step, writes) = api.reconcile();
        assert_eq!(step.to_string(), "start db-1", "{phase}");
        let calls: Vec<_> = writes.iter().map(|(method, path, _)| format!("{method} {path}")).collect();
        let expected = ["DELETE /api/v1/namespaces/prod/pods/db-1", "POST /api/v1/namespaces/prod/pods"];
        assert_eq!(calls, expected, "the claim is not touched");
        // The Pod that goes is this very one, and it is not forced.
        assert_eq!(writes[0].2["preconditions"]["uid"], "uid-of-db-1");
        assert!(writes[0].2.get("gracePeriodSeconds").is_none(), "{}", writes[0].2);
        assert_eq!(writes[1].2["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"], "db-1");
    }
}

#[tokio::test]
async fn a_step_that_was_planned_from_a_hung_watch_is_checked_against_a_list() {
    let mut api = formed(Api::with(|_| {}));
    for pod in api.found.pods.values_mut() {
        (pod.metadata.namespace, pod.metadata.resource_version) = (Some("prod".into()), Some("1".into()));
        // Without an address, no member is polled.
        pod.status = Some(PodStatus { phase: Some("Failed".into()), ..PodStatus::default() });
        api.watched_pods.push(pod.clone());
        pod.metadata.resource_version = Some("2".into());
        pod.status.get_or_insert_default().phase = Some("Pending".into());
    }
    let place = api.place();
    place.server.watch::<Pod>(None).take(api.watched_pods.len() + 2).count().await;
    let is_starting = |observed: &Observed| observed.pod(&member(1)).unwrap().state.is_starting();
    assert!(!is_starting(&place.observe().await.expect("all can be read").0));
    let reconcile =
        Reconciler::new(place, LeaderLease::Unbounded).reconcile().await.expect("it is reconciled");
    assert!(is_starting(&reconcile.observed));
}

#[test]
fn a_pod_that_is_stuck_terminating_is_never_forced() {
    for phase in ["Running", "Failed", "Unknown", "Pending"] {
        let api = formed(Api::with(|pod| {
            pod.metadata.deletion_timestamp = Some(now());
            pod.status = Some(status(phase, None));
        }));
        let (step, writes) = api.reconcile();
        assert_eq!((step, writes), (Step::Nothing, Vec::new()), "{phase}");
        for step in [Step::Stop { member: member(1) }, Step::Dismantle { policy: RetentionPolicy::Delete }] {
            let writes = api.perform(&step);
            let touched = writes.iter().any(|(_, path, _)| path.ends_with("pods/db-1"));
            assert!(!touched, "{phase}, {step}: {writes:?}");
        }
    }
}

/// Somebody has given a Service fields that do not go with ours. Members are brought back all the same; only those that
/// have yet to find each other need it.
#[test]
fn what_kubernetes_refuses_around_the_members_holds_up_nothing_else() {
    let mut api = Api::with(|_| {});
    let service = api.found.services.get_mut("db-client").expect("it is there");
    service.spec.as_mut().expect("it has one").type_ = Some("LoadBalancer".into());
    api.refuses = "/services/db-client";
    let (wanted, effective) = (settled().1, effective());
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(async {
        let place = api.place();
        let (observed, found) = place.observe().await.expect("all can be read");
        assert_eq!(place.drifted(&found, &effective, &wanted), ["Service db-client"]);
        let form = Step::Form { owned_resources: wanted.clone(), initial_members: Vec::new() };
        let failed = place.perform(&form, &effective, &observed, &found).await.expect_err("it is needed");
        assert_eq!(failed.source.to_string(), INVALID);
        let apply = Step::Apply { owned_resources: wanted.clone(), drifted: Vec::new() };
        place.perform(&apply, &effective, &observed, &found).await.expect("it can wait");
        let (observed, found) = place.observe().await.expect("all can be read");
        assert_eq!(place.drifted(&found, &effective, &wanted), [""; 0]);
        assert_eq!(observed.refused.get("Service db-client").map(String::as_str), Some(INVALID));
    });

    // By this one members find each other.
    let mut api = Api::with(|_| {});
    api.found.services.remove("db-members");
    api.refuses = "/services/db-members";
    runtime.block_on(async {
        let place = api.place();
        let (observed, found) = place.observe().await.expect("all can be read");
        let apply = Step::Apply { owned_resources: wanted, drifted: Vec::new() };
        place.perform(&apply, &effective, &observed, &found).await.expect_err("nobody could join");
    });
}

/// The token of a recovery that is over would be one to begin another.
#[test]
fn a_new_mark_leaves_nothing_of_the_one_before() {
    let mut api = formed(Api::with(|_| {}));
    let claim = api.found.claims.get_mut(&member(1)).expect("it is there");
    claim.metadata.resource_version = Some("17".into());
    let writes = api.perform(&Step::ReleaseVolume { member: member(1), policy: RetentionPolicy::Retain });
    let [(Method::PATCH, path, patch)] = writes.as_slice() else { panic!("{writes:?}") };
    assert_eq!(path, "/api/v1/namespaces/prod/persistentvolumeclaims/db-1");
    let metadata = &patch["metadata"];
    assert_eq!(metadata["resourceVersion"], "17");
    assert_eq!(metadata["annotations"]["kvorum.dev/retired"], "true");
    assert_eq!(metadata["annotations"].get("kvorum.dev/recovery-token"), Some(&Value::Null));
}

/// An operator that slept while another took its place would put back what it knew.
#[test]
fn a_status_is_written_to_the_version_that_was_looked_at() {
    let mut api = formed(Api::with(|_| {}));
    api.found.cluster.metadata.resource_version = Some("17".into());
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(async {
        let place = api.place();
        let (observed, found) = place.observe().await.expect("all can be read");
        let status = kvorum_api::KvorumClusterStatus { replicas: 7, ..observed.last_status.clone() };
        let report = Report { status, event: None };
        // This API server answers with what was sent, which is not all of a resource.
        let _ = place.publish(&report, &observed, &found).await;
        let writes = api.writes.lock().clone();
        assert_eq!(writes[0].1, "/apis/kvorum.dev/v1alpha1/namespaces/prod/kvorumclusters/db/status");
        assert_eq!(writes[0].2["metadata"]["resourceVersion"], "17");
        // The answer is what the next look goes by; read again it would be the status of before.
        let (observed, _) = place.observe().await.expect("all can be read");
        assert_eq!(observed.last_status.replicas, 7);
    });
}

/// A claim whose mark cannot be read keeps every look from its end, and the resource itself can be read and written.
#[test]
fn what_cannot_be_seen_for_long_is_said_once_and_not_called_ready() {
    let mut api = formed(Api::with(|_| {}));
    let annotated = api.found.claims.get_mut(&member(1)).expect("it is there");
    let annotations = annotated.metadata.annotations.get_or_insert_default();
    annotations.insert("kvorum.dev/cluster-id".into(), "mine".into());
    let clock = Arc::new(ManualClock::default());
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let _here = runtime.enter();
    let reconciler = Reconciler::by(clock.clone(), api.place(), LeaderLease::Unbounded);
    let report_after = |seconds| {
        clock.advance(Duration::from_secs(seconds));
        let failed = runtime.block_on(reconciler.reconcile()).expect_err("the mark cannot be read");
        assert_eq!(failed.to_string(), "read annotations of PVC db-1");
        let writes = std::mem::take(&mut *api.writes.lock());
        writes
            .into_iter()
            .filter(|(_, path, _)| path.ends_with("/kvorumclusters/db/status"))
            .collect::<Vec<_>>()
    };
    assert_eq!(report_after(0), []);
    assert_eq!(report_after(29), []);
    let status = report_after(1);
    assert_eq!(status.len(), 1);
    let ready = &status[0].2["status"]["conditions"][0];
    assert_eq!((&ready["type"], &ready["status"]), (&json!("Ready"), &json!("Unknown")));
    let message = ready["message"].as_str().unwrap_or_default();
    assert!(
        message.ends_with("annotation kvorum.dev/cluster-id is \"mine\": must be a hexadecimal ID"),
        "{message}"
    );
    assert!(reconciler.is_blind());
    assert_eq!(report_after(600), []);
}

#[test]
fn an_orphaning_deletion_is_recognized_at_every_stage() {
    type Stage = fn(&mut Found);
    let stages: [(Stage, usize); 4] = [
        (|_| {}, 3),
        (|found| found.cluster.metadata.finalizers = Some(vec!["orphan".into()]), 0),
        (|found| found.pods.values_mut().for_each(|pod| pod.metadata.owner_references = None), 0),
        (
            |found| {
                found.pods.clear();
                found.services.values_mut().for_each(|service| service.metadata.owner_references = None);
            },
            0,
        ),
    ];
    for (stage, deletions) in stages {
        let mut api = formed(Api::with(|_| {}));
        api.found.cluster.spec.storage.retention.on_delete = RetentionPolicy::Delete;
        api.found.cluster.metadata.deletion_timestamp = Some(now());
        stage(&mut api.found);
        let (step, writes) = api.reconcile();
        assert_eq!(writes.len(), deletions, "{step}: {writes:?}");
    }
}

#[tokio::test]
async fn a_stale_view_does_not_readopt_orphaned_pods() {
    let mut api = Api::with(|pod| pod.metadata.owner_references = None);
    let (observed, stale) = api.place().observe().await.expect("all can be read");
    api.found.cluster.metadata.deletion_timestamp = Some(now());
    let apply = Step::Apply { owned_resources: settled().1, drifted: Vec::new() };
    api.place().perform(&apply, &effective(), &observed, &stale).await.expect_err("it is being deleted");
    assert_eq!(*api.writes.lock(), []);
}

#[test]
fn existing_pvcs_get_prune_protection_and_keep_their_options() {
    const KEY: &str = "argocd.argoproj.io/sync-options";
    let mut api = Api::with(|_| {});
    let claim = api.found.claims.get_mut(&member(1)).expect("it is there");
    claim.metadata.annotations.get_or_insert_default().insert(KEY.into(), "Validate=false".into());
    let writes = api.perform(&Step::Apply { owned_resources: settled().1, drifted: Vec::new() });
    let [(Method::PATCH, _, patch)] = writes.as_slice() else { panic!("{writes:?}") };
    assert_eq!(patch["metadata"]["annotations"], json!({ KEY: "Prune=false,Delete=false,Validate=false" }));
}

#[tokio::test]
async fn rejected_hints_hold_up_no_other_pod_and_are_not_repeated_at_once() {
    let with_address = |pod: &mut Pod| pod.status.get_or_insert_default().pod_ip = Some("10.0.0.9".into());
    let api = Api { refuses: "pods/db-0", ..Api::with(with_address) };
    let place = api.place();
    let error = place.sync_hints(&api.found).await.unwrap_err();
    assert!(error.to_string().contains("address hints of Pod db-0"), "{error}");
    let (_, path, patch) = api.writes.lock().pop().unwrap();
    assert!(path.ends_with("pods/db-2"), "{path}");
    assert_eq!(patch["metadata"]["uid"], "uid-of-db-2");
    place.sync_hints(&api.found).await.unwrap();
}

#[test]
fn an_old_member_without_spec_image_returns_with_the_image_of_its_peers() {
    let mut api = formed(Api::with(|pod| pod.status = Some(status("Failed", None))));
    let peer = api.found.pods.get_mut(&member(0)).and_then(|pod| pod.spec.as_mut()).expect("it is there");
    peer.containers[0].image = Some("kvorum:0.4.0".to_owned());
    api.found.cluster.spec.image = Some("kvorum:0.7.0".to_owned());
    let held = json!({ "field": "spec.image", "wanted": "", "members": ["db-0"], "because": "too old" });
    let status = json!({ "clusterId": "c1", "featureLevel": 3, "pendingChanges": [held] });
    api.found.cluster.status = Some(serde_json::from_value(status).expect("a status"));
    let (step, writes) = api.reconcile();
    assert_eq!(step.to_string(), "start db-1");
    assert_eq!(writes[1].2["spec"]["containers"][0]["image"], "kvorum:0.4.0");
}
