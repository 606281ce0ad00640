//! Tests the requests that the operator sends to the API server. For example, a terminated Pod is recreated on the same
//! PVC, and a terminating Pod is never force-deleted.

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

/// A mock API server that serves fixed objects. It accepts and records writes, but does not apply them.
struct Api {
    found: Found,
    /// Each write: method, path, body.
    writes: Arc<Mutex<Vec<(Method, String, Value)>>>,
    /// Writes to a path with this suffix are rejected as invalid.
    rejected_path: &'static str,
    /// The initial list of a watch on Pods, which delivers nothing afterward.
    watched_pods: Vec<Pod>,
}

impl Api {
    /// Returns a server with a settled cluster, after applying `change` to the Pod of db-1.
    fn with(change: impl FnOnce(&mut Pod)) -> Api {
        let mut found = settled().0;
        found.cluster.metadata.namespace = Some("prod".into());
        for (name, pod) in &mut found.pods {
            pod.metadata.uid = Some(format!("uid-of-{name}"));
        }
        change(found.pods.get_mut(&member(1)).expect("the fixture has it"));
        Api { found, writes: Arc::default(), rejected_path: "nothing", watched_pods: Vec::new() }
    }

    fn platform(&self) -> Kubernetes {
        let found = self.found.clone();
        let writes = self.writes.clone();
        let rejected_path = self.rejected_path;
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
                    _ if path.ends_with(rejected_path) => {
                        let refusal = json!({ "status": "Failure", "message": INVALID, "code": 422 });
                        let response = Body::from(refusal.to_string().into_bytes());
                        return Ok(Response::builder().status(422).body(response).expect("a response"));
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

    /// Plans and performs one step while no member responds. Returns the step and its writes.
    fn reconcile(&self) -> (Step, Vec<(Method, String, Value)>) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            let platform = self.platform();
            let (observed, found) = platform.observe().await.expect("the observation succeeds");
            let effective = EffectiveSpec::of(&observed);
            let plan = plan(&effective, &observed, &[]);
            platform.perform(&plan.step, &effective, &observed, &found).await.expect("the step succeeds");
            (plan.step, self.writes.lock().clone())
        })
    }

    /// Performs `step` regardless of the plan, and returns its writes.
    fn perform(&self, step: &Step) -> Vec<(Method, String, Value)> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            let platform = self.platform();
            let (observed, found) = platform.observe().await.expect("the observation succeeds");
            platform.perform(step, &effective(), &observed, &found).await.expect("the step succeeds");
            self.writes.lock().clone()
        })
    }
}

/// Applies a merge patch to an empty object, which drops its null fields (RFC 7396).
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

/// Gives the PVCs a cluster ID, so that the planner does not bootstrap the cluster.
fn bootstrapped(mut api: Api) -> Api {
    for claim in api.found.claims.values_mut() {
        let annotations = claim.metadata.annotations.get_or_insert_default();
        annotations.insert("kvorum.dev/cluster-id".into(), "c1".into());
    }
    api
}

#[test]
fn a_terminated_pod_is_recreated_on_the_same_pvc() {
    for phase in ["Failed", "Succeeded"] {
        let api = bootstrapped(Api::with(|pod| pod.status = Some(status(phase, None))));
        let (step, writes) = api.reconcile();
        assert_eq!(step.to_string(), "start db-1", "{phase}");
        let calls: Vec<_> = writes.iter().map(|(method, path, _)| format!("{method} {path}")).collect();
        let expected = ["DELETE /api/v1/namespaces/prod/pods/db-1", "POST /api/v1/namespaces/prod/pods"];
        assert_eq!(calls, expected, "the PVC is not changed");
        // The deletion applies only to this Pod, and is not forced.
        assert_eq!(writes[0].2["preconditions"]["uid"], "uid-of-db-1");
        assert!(writes[0].2.get("gracePeriodSeconds").is_none(), "{}", writes[0].2);
        assert_eq!(writes[1].2["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"], "db-1");
    }
}

#[tokio::test]
async fn a_step_that_was_planned_from_a_hung_watch_is_checked_against_a_list() {
    let mut api = bootstrapped(Api::with(|_| {}));
    for pod in api.found.pods.values_mut() {
        (pod.metadata.namespace, pod.metadata.resource_version) = (Some("prod".into()), Some("1".into()));
        // Without an address, no member is polled.
        pod.status = Some(PodStatus { phase: Some("Failed".into()), ..PodStatus::default() });
        api.watched_pods.push(pod.clone());
        pod.metadata.resource_version = Some("2".into());
        pod.status.get_or_insert_default().phase = Some("Pending".into());
    }
    let platform = api.platform();
    platform.server.watch::<Pod>(None).take(api.watched_pods.len() + 2).count().await;
    let is_starting = |observed: &Observed| observed.pod(&member(1)).unwrap().state.is_starting();
    assert!(!is_starting(&platform.observe().await.expect("the observation succeeds").0));
    let reconcile =
        Reconciler::new(platform, LeaderLease::Unbounded).reconcile().await.expect("it is reconciled");
    assert!(is_starting(&reconcile.observed));
}

#[test]
fn a_pod_that_is_stuck_terminating_is_never_forced() {
    for phase in ["Running", "Failed", "Unknown", "Pending"] {
        let api = bootstrapped(Api::with(|pod| {
            pod.metadata.deletion_timestamp = Some(now());
            pod.status = Some(status(phase, None));
        }));
        let (step, writes) = api.reconcile();
        assert_eq!((step, writes), (Step::Nothing, Vec::new()), "{phase}");
        for step in [
            Step::Stop { member: member(1), basis: kvorum_planner::step::Basis::Requested },
            Step::Dismantle { policy: RetentionPolicy::Delete },
        ] {
            let writes = api.perform(&step);
            let touched = writes.iter().any(|(_, path, _)| path.ends_with("pods/db-1"));
            assert!(!touched, "{phase}, {step}: {writes:?}");
        }
    }
}

/// Another client has set Service fields that conflict with the operator's. Only a bootstrap or a missing headless Service
/// makes that an error.
#[test]
fn a_rejected_service_fails_a_step_only_if_members_need_it() {
    let mut api = Api::with(|_| {});
    let service = api.found.services.get_mut("db-client").expect("the fixture has it");
    service.spec.as_mut().expect("a spec").type_ = Some("LoadBalancer".into());
    api.rejected_path = "/services/db-client";
    let wanted = settled().1;
    let effective = effective();
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(async {
        let platform = api.platform();
        let (observed, found) = platform.observe().await.expect("the observation succeeds");
        assert_eq!(platform.drifted(&found, &effective, &wanted), ["Service db-client"]);
        let form = Step::Form { owned_resources: wanted.clone(), initial_members: Vec::new() };
        let error = platform
            .perform(&form, &effective, &observed, &found)
            .await
            .expect_err("a bootstrap needs the Service");
        assert_eq!(error.source.to_string(), INVALID);
        let apply = Step::Apply { owned_resources: wanted.clone(), drifted: Vec::new() };
        platform.perform(&apply, &effective, &observed, &found).await.expect("the Service can wait");
        let (observed, found) = platform.observe().await.expect("the observation succeeds");
        assert_eq!(platform.drifted(&found, &effective, &wanted), [""; 0]);
        assert_eq!(observed.refused.get("Service db-client").map(String::as_str), Some(INVALID));
    });

    // Members need the headless Service to find each other.
    let mut api = Api::with(|_| {});
    api.found.services.remove("db-members");
    api.rejected_path = "/services/db-members";
    runtime.block_on(async {
        let platform = api.platform();
        let (observed, found) = platform.observe().await.expect("the observation succeeds");
        let apply = Step::Apply { owned_resources: wanted, drifted: Vec::new() };
        platform.perform(&apply, &effective, &observed, &found).await.expect_err("no member could join");
    });
}

/// A token that is left from a finished recovery could start another one.
#[test]
fn annotating_a_pvc_removes_its_outdated_annotations() {
    let mut api = bootstrapped(Api::with(|_| {}));
    let claim = api.found.claims.get_mut(&member(1)).expect("the fixture has it");
    claim.metadata.resource_version = Some("17".into());
    let writes = api.perform(&Step::ReleaseVolume { member: member(1), policy: RetentionPolicy::Retain });
    let [(Method::PATCH, path, patch)] = writes.as_slice() else { panic!("{writes:?}") };
    assert_eq!(path, "/api/v1/namespaces/prod/persistentvolumeclaims/db-1");
    let metadata = &patch["metadata"];
    assert_eq!(metadata["resourceVersion"], "17");
    assert_eq!(metadata["annotations"]["kvorum.dev/retired"], "true");
    assert_eq!(metadata["annotations"].get("kvorum.dev/recovery-token"), Some(&Value::Null));
}

/// Otherwise an operator that was paused during a failover could write back a stale status.
#[test]
fn a_status_update_requires_the_observed_resource_version() {
    let mut api = bootstrapped(Api::with(|_| {}));
    api.found.cluster.metadata.resource_version = Some("17".into());
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(async {
        let platform = api.platform();
        let (observed, found) = platform.observe().await.expect("the observation succeeds");
        let status = kvorum_api::KvorumClusterStatus { replicas: 7, ..observed.last_status.clone() };
        let report = Report { status, event: None };
        // The mock responds with the request's body, which is not a complete resource.
        let _ = platform.publish(&report, &observed, &found).await;
        let writes = api.writes.lock().clone();
        assert_eq!(writes[0].1, "/apis/kvorum.dev/v1alpha1/namespaces/prod/kvorumclusters/db/status");
        assert_eq!(writes[0].2["metadata"]["resourceVersion"], "17");
        // The next observation uses the response. Another read would return the old status.
        let (observed, _) = platform.observe().await.expect("the observation succeeds");
        assert_eq!(observed.last_status.replicas, 7);
    });
}

/// A malformed PVC annotation makes every observation fail, but the KvorumCluster can still be read and written.
#[test]
fn a_lasting_observation_failure_sets_ready_to_unknown_once() {
    let mut api = bootstrapped(Api::with(|_| {}));
    let claim = api.found.claims.get_mut(&member(1)).expect("the fixture has it");
    let annotations = claim.metadata.annotations.get_or_insert_default();
    annotations.insert("kvorum.dev/cluster-id".into(), "mine".into());
    let clock = Arc::new(ManualClock::default());
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let _guard = runtime.enter();
    let reconciler = Reconciler::by(clock.clone(), api.platform(), LeaderLease::Unbounded);
    let report_after = |seconds| {
        clock.advance(Duration::from_secs(seconds));
        let error = runtime.block_on(reconciler.reconcile()).expect_err("the annotation is malformed");
        assert_eq!(error.to_string(), "read annotations of PVC db-1");
        let writes = std::mem::take(&mut *api.writes.lock());
        writes
            .into_iter()
            .filter(|(_, path, _)| path.ends_with("/kvorumclusters/db/status"))
            .collect::<Vec<_>>()
    };
    assert_eq!(report_after(0), []);
    assert_eq!(report_after(29), []);
    let writes = report_after(1);
    assert_eq!(writes.len(), 1);
    let ready = &writes[0].2["status"]["conditions"][0];
    assert_eq!((&ready["type"], &ready["status"]), (&json!("Ready"), &json!("Unknown")));
    let message = ready["message"].as_str().unwrap_or_default();
    assert!(
        message.ends_with("annotation kvorum.dev/cluster-id is \"mine\": must be a hexadecimal ID"),
        "{message}"
    );
    assert!(reconciler.cannot_observe());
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
        let mut api = bootstrapped(Api::with(|_| {}));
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
    let (observed, stale) = api.platform().observe().await.expect("the observation succeeds");
    api.found.cluster.metadata.deletion_timestamp = Some(now());
    let apply = Step::Apply { owned_resources: settled().1, drifted: Vec::new() };
    api.platform().perform(&apply, &effective(), &observed, &stale).await.expect_err("it is being deleted");
    assert_eq!(*api.writes.lock(), []);
}

#[test]
fn existing_pvcs_get_prune_protection_and_keep_their_options() {
    const KEY: &str = "argocd.argoproj.io/sync-options";
    let mut api = Api::with(|_| {});
    let claim = api.found.claims.get_mut(&member(1)).expect("the fixture has it");
    claim.metadata.annotations.get_or_insert_default().insert(KEY.into(), "Validate=false".into());
    let writes = api.perform(&Step::Apply { owned_resources: settled().1, drifted: Vec::new() });
    let [(Method::PATCH, _, patch)] = writes.as_slice() else { panic!("{writes:?}") };
    assert_eq!(patch["metadata"]["annotations"], json!({ KEY: "Prune=false,Delete=false,Validate=false" }));
}

#[tokio::test]
async fn rejected_hints_hold_up_no_other_pod_and_are_not_repeated_at_once() {
    let with_address = |pod: &mut Pod| pod.status.get_or_insert_default().pod_ip = Some("10.0.0.9".into());
    let api = Api { rejected_path: "pods/db-0", ..Api::with(with_address) };
    let platform = api.platform();
    let error = platform.sync_hints(&api.found).await.unwrap_err();
    assert!(error.to_string().contains("address hints of Pod db-0"), "{error}");
    let (_, path, patch) = api.writes.lock().pop().unwrap();
    assert!(path.ends_with("pods/db-2"), "{path}");
    assert_eq!(patch["metadata"]["uid"], "uid-of-db-2");
    platform.sync_hints(&api.found).await.unwrap();
}

#[test]
fn an_old_member_without_spec_image_returns_with_the_image_of_its_peers() {
    let mut api = bootstrapped(Api::with(|pod| pod.status = Some(status("Failed", None))));
    let peer =
        api.found.pods.get_mut(&member(0)).and_then(|pod| pod.spec.as_mut()).expect("the fixture has it");
    peer.containers[0].image = Some("kvorum:0.4.0".to_owned());
    api.found.cluster.spec.image = Some("kvorum:0.8.0".to_owned());
    let pending_change =
        json!({ "field": "spec.image", "wanted": "", "members": ["db-0"], "because": "too old" });
    let status = json!({ "clusterId": "c1", "featureLevel": 3, "pendingChanges": [pending_change] });
    api.found.cluster.status = Some(serde_json::from_value(status).expect("a status"));
    let (step, writes) = api.reconcile();
    assert_eq!(step.to_string(), "start db-1");
    assert_eq!(writes[1].2["spec"]["containers"][0]["image"], "kvorum:0.4.0");
}
