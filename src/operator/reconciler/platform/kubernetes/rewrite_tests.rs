//! Tests each kind of write against an API server whose admission policy rewrites it. The Kubernetes scenario
//! `mutating-policy` does that with a real webhook.

use http::{Method, Request, Response};
use kube::client::Body;
use kube::runtime::events::Reporter;
use kube::{Client, ResourceExt};
use kvorum_planner::settings::Settings;
use kvorum_planner::step::{InitialClusterState, PeerDiscovery};
use serde_json::{Value, json};

use super::tests::{effective, member, settled};
use super::*;
use crate::objects::{ROLE_LABEL, SETTINGS};
use crate::platform::chain;

type Policy = fn(&mut Value);

/// A mock API server that stores what is written, after its policy has changed and stamped it.
struct Store {
    /// By the plural of the kind, and the name.
    objects: BTreeMap<(String, String), Value>,
    policy: Policy,
    version: u64,
    /// Such as `PATCH pods/db-0`.
    writes: Vec<String>,
}

impl Store {
    fn respond(&mut self, method: &Method, path: &str, body: &Value) -> Option<Value> {
        let path = path.split_once("/namespaces/prod/").map_or(path, |(_, rest)| rest);
        let mut segments = path.split('/');
        let plural = segments.next()?.to_owned();
        let name = segments.next().or(body["metadata"]["name"].as_str());
        let Some(name) = name else {
            let items =
                self.objects.iter().filter(|((kind, _), _)| *kind == plural).map(|(_, object)| object);
            let metadata = json!({ "resourceVersion": self.version.to_string() });
            return Some(json!({ "metadata": metadata, "items": Vec::from_iter(items) }));
        };
        let key = (plural.clone(), name.to_owned());
        if method == Method::GET {
            return self.objects.get(&key).cloned();
        }
        self.writes.push(format!("{method} {plural}/{name}"));
        let mut object =
            self.objects.get(&key).filter(|_| method == Method::PATCH).cloned().unwrap_or_default();
        merge(&mut object, body);
        (self.policy)(&mut object);
        object["metadata"]["annotations"]["example.com/stamp"] = json!(self.version.to_string());
        Some(self.insert(&plural, object))
    }

    fn insert(&mut self, plural: &str, mut object: Value) -> Value {
        self.version += 1;
        let metadata = &mut object["metadata"];
        let name = metadata["name"].as_str().unwrap().to_owned();
        metadata["namespace"] = json!("prod");
        metadata["resourceVersion"] = json!(self.version.to_string());
        if metadata["uid"].is_null() {
            metadata["uid"] = json!(format!("uid-{}", self.version));
        }
        self.objects.insert((plural.to_owned(), name), object.clone());
        object
    }
}

/// Applies a merge patch (RFC 7396). For these tests, server-side apply has the same effect.
fn merge(object: &mut Value, patch: &Value) {
    let Value::Object(fields) = patch else { return object.clone_from(patch) };
    if !object.is_object() {
        *object = json!({});
    }
    for (key, value) in fields {
        match value {
            Value::Null => remove(object, key),
            value => merge(&mut object[key], value),
        }
    }
}

fn remove(map: &mut Value, key: &str) {
    if let Some(entries) = map.as_object_mut() {
        entries.remove(key);
    }
}

struct Cluster {
    store: Arc<Mutex<Store>>,
    platform: Kubernetes,
    effective: EffectiveSpec,
    wanted: OwnedResources,
}

impl Cluster {
    /// Returns a settled cluster, whose objects `change` has edited and the policy has rewritten.
    fn new(policy: Policy, change: impl FnOnce(&mut Found)) -> Self {
        let (mut found, wanted) = settled();
        change(&mut found);
        let effective = EffectiveSpec { spec: found.cluster.spec.clone(), ..effective() };
        let mut store = Store { objects: BTreeMap::new(), policy, version: 0, writes: Vec::new() };
        for (plural, objects) in [
            ("kvorumclusters", json!({ "db": found.cluster })),
            ("pods", json!(Vec::from_iter(found.pods.values()))),
            ("persistentvolumeclaims", json!(Vec::from_iter(found.claims.values()))),
            ("services", json!(found.services)),
            ("poddisruptionbudgets", json!(found.budgets)),
        ] {
            let by_name = objects.as_object().into_iter().flat_map(|objects| objects.values());
            for mut object in by_name.chain(objects.as_array().into_iter().flatten()).cloned() {
                policy(&mut object);
                store.insert(plural, object);
            }
        }
        let store = Arc::new(Mutex::new(store));
        let served = store.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let store = served.clone();
            async move {
                let (head, body) = request.into_parts();
                if head.uri.query().is_some_and(|query| query.contains("watch=true")) {
                    return std::future::pending().await;
                }
                let body = serde_json::from_slice(&body.collect_bytes().await?).unwrap_or_default();
                let object = store.lock().respond(&head.method, head.uri.path(), &body);
                let code = if object.is_some() { 200 } else { 404 };
                let body =
                    object.unwrap_or(json!({ "status": "Failure", "reason": "NotFound", "code": 404 }));
                let response =
                    Response::builder().status(code).body(Body::from(body.to_string().into_bytes()));
                Ok::<_, kube::Error>(response.unwrap())
            }
        });
        let client = Client::new(service, "prod");
        let recorder = Recorder::new(client.clone(), Reporter { controller: "test".into(), instance: None });
        let image = Image { name: "kvorum:1".into(), pull_policy: "Never".into() };
        let platform =
            Kubernetes::new(ApiServer::new(client, ServerClock::default()), "prod", "db", image, recorder);
        Self { store, platform, effective, wanted }
    }

    async fn perform(&self, step: &Step) -> Result<(), String> {
        let (observed, found) = Box::pin(self.platform.observe()).await.unwrap();
        let performed = Box::pin(self.platform.perform(step, &self.effective, &observed, &found)).await;
        performed.map_err(|error| chain(&error))
    }

    /// Syncs the owned resources five times. Returns the last result, and the writes that are still drifted.
    async fn sync(&self) -> (Result<(), String>, Vec<String>) {
        let apply = Step::Apply { owned_resources: self.wanted.clone(), drifted: Vec::new() };
        let mut result = Ok(());
        for _ in 0..5 {
            self.platform.rewrites.lock().sweep();
            result = self.perform(&apply).await;
        }
        let (_, found) = Box::pin(self.platform.observe()).await.unwrap();
        (result, self.platform.drifted(&found, &self.effective, &self.wanted))
    }

    fn take_writes(&self) -> Vec<String> {
        std::mem::take(&mut self.store.lock().writes)
    }

    #[track_caller]
    fn assert_reported(&self, name: &str, field: &str) {
        let report = self.platform.rewritten();
        let expected = format!("an admission policy rewrites {field}; exempt ");
        assert!(report.get(name).is_some_and(|message| message.starts_with(&expected)), "{report:#?}");
    }

    fn owner(&self) -> Identity {
        Identity { name: "db".into(), namespace: "prod".into(), uid: self.effective.uid.clone() }
    }
}

fn rewrite_budget(object: &mut Value) {
    if object["kind"] == "PodDisruptionBudget" {
        object["spec"]["unhealthyPodEvictionPolicy"] = json!("AlwaysAllow");
    }
}

fn admit_everything(object: &mut Value) {
    if object["kind"] == "NetworkPolicy" {
        object["spec"]["ingress"].as_array_mut().unwrap().push(json!({}));
    }
}

#[tokio::test]
async fn a_rewritten_budget_is_written_again_only_after_a_change() {
    let mut cluster = Cluster::new(rewrite_budget, |_| {});
    for min_available in [1, 2] {
        cluster.wanted.min_available = min_available;
        assert_eq!(cluster.sync().await, (Ok(()), Vec::new()));
        assert_eq!(cluster.take_writes(), ["PATCH poddisruptionbudgets/db"]);
        cluster.assert_reported("PodDisruptionBudget db", "spec.unhealthyPodEvictionPolicy");
    }
    cluster.store.lock().policy = |_| {};
    let status = json!({ "status": {
        "currentHealthy": 0, "desiredHealthy": 2, "disruptionsAllowed": 0, "expectedPods": 2,
    } });
    for (edit, writes) in [(status, 0), (json!({ "metadata": { "annotations": { "retry": "1" } } }), 1)] {
        {
            let mut store = cluster.store.lock();
            let mut budget = store.objects[&("poddisruptionbudgets".to_owned(), "db".to_owned())].clone();
            merge(&mut budget, &edit);
            store.insert("poddisruptionbudgets", budget);
        }
        cluster.platform.server.invalidate::<PodDisruptionBudget>(cluster.platform.scope());
        assert_eq!(cluster.sync().await, (Ok(()), Vec::new()));
        assert_eq!(cluster.take_writes().len(), writes, "{edit}");
    }
    assert_eq!(cluster.platform.rewritten(), BTreeMap::new());
}

#[tokio::test]
async fn defaults_and_rewritten_custom_labels_stay_quiet() {
    let policy: Policy = |object| match object["kind"].as_str() {
        Some("Service") => object["spec"]["ports"][0]["nodePort"] = json!(30000),
        Some("Pod") => object["metadata"]["labels"]["team"] = json!("other"),
        _ => {}
    };
    let cluster = Cluster::new(policy, |found| {
        found.services.clear();
        found.cluster.spec.pod.labels.insert("team".into(), "storage".into());
    });
    let apply = Step::Apply { owned_resources: cluster.wanted.clone(), drifted: Vec::new() };
    cluster.perform(&apply).await.unwrap();
    let (_, found) = cluster.platform.observe().await.unwrap();
    assert_eq!(cluster.platform.drifted(&found, &cluster.effective, &cluster.wanted), [""; 0]);
    assert_eq!(cluster.take_writes().len(), 5);
    assert_eq!(cluster.platform.rewritten(), BTreeMap::new());
}

#[tokio::test]
async fn rewritten_metadata_is_not_written_in_a_loop() {
    let policy: Policy = |object| {
        let metadata = &mut object["metadata"];
        remove(metadata, "finalizers");
        remove(metadata, "ownerReferences");
        remove(&mut metadata["annotations"], "argocd.argoproj.io/sync-options");
        remove(&mut metadata["labels"], kvorum_planner::names::PROTECTED_LABEL);
    };
    let mut cluster = Cluster::new(policy, |found| found.cluster.spec.deletion_protection = Some(true));
    cluster.wanted.finalizer = true;
    assert_eq!(cluster.sync().await, (Ok(()), Vec::new()));
    cluster.take_writes();
    assert_eq!(cluster.sync().await, (Ok(()), Vec::new()));
    assert_eq!(cluster.take_writes(), [""; 0]);
    cluster.assert_reported("the finalizer", "metadata.finalizers");
    cluster.assert_reported("Service db-members", "metadata.ownerReferences");
    cluster.assert_reported("role label of Pod db-0 to voter", "metadata.ownerReferences");
    cluster.assert_reported(
        "Argo CD annotations of PVC db-0",
        "metadata.annotations[argocd.argoproj.io/sync-options]",
    );
}

#[tokio::test]
async fn a_role_label_and_a_volume_record_must_match() {
    let role: Policy = |object| object["metadata"]["labels"][ROLE_LABEL] = json!("voter");
    let record: Policy =
        |object| object["metadata"]["annotations"]["kvorum.dev/founding-attempt"] = json!("7");
    for (policy, expected, writes) in
        [(role, "role label of Pod db-2 to learner", 1), (record, "annotations of PVC db-0", 3)]
    {
        let cluster = Cluster::new(policy, |_| {});
        let (result, drifted) = cluster.sync().await;
        let error = result.unwrap_err();
        assert!(
            error.starts_with(&format!("update {expected}: an admission policy rewrites metadata.")),
            "{error}"
        );
        assert_eq!(drifted[0], expected);
        assert_eq!(cluster.take_writes().len(), writes);
    }
}

#[tokio::test]
async fn only_a_new_cluster_waits_for_its_ingress_rules() {
    for cluster_id in [None, Some("c1".to_owned())] {
        let cluster = Cluster::new(admit_everything, |found| {
            found.cluster.spec.network_policy = Some(Default::default());
            found.cluster.status =
                Some(KvorumClusterStatus { cluster_id: cluster_id.clone(), ..Default::default() });
        });
        assert_eq!(cluster.sync().await.0.is_ok(), cluster_id.is_some());
        let form = Step::Form { owned_resources: cluster.wanted.clone(), initial_members: Vec::new() };
        assert!(cluster.perform(&form).await.unwrap_err().contains("spec.ingress"));
        assert_eq!(cluster.take_writes(), ["PATCH networkpolicies/db-members"]);
    }
}

#[tokio::test]
async fn a_reduced_expansion_counts_as_refused() {
    let policy: Policy = |object| {
        if object["kind"] == "PersistentVolumeClaim" {
            object["spec"]["resources"]["requests"]["storage"] = json!("1Gi");
            object["status"] = json!({ "phase": "Bound", "capacity": { "storage": "1Gi" } });
        }
    };
    let cluster = Cluster::new(policy, |found| found.cluster.spec.storage.size = "5Gi".into());
    let (_, mut found) = cluster.platform.observe().await.unwrap();
    let claim = found.claims.get_mut(&member(0)).unwrap();
    claim.spec.as_mut().unwrap().storage_class_name = Some("fast".into());
    let class = json!({ "metadata": {}, "provisioner": "test", "allowVolumeExpansion": true });
    found.classes.found.insert("fast".into(), serde_json::from_value(class).unwrap());
    let apply = Step::Apply { owned_resources: cluster.wanted.clone(), drifted: Vec::new() };
    cluster.platform.perform(&apply, &cluster.effective, &Observed::empty(), &found).await.unwrap();
    let (observed, _) = cluster.platform.observe().await.unwrap();
    let growth = format!("{:?}", observed.volume(&member(0)).unwrap().smaller);
    assert!(growth.contains("rewrites spec.resources.requests.storage"), "{growth}");
}

#[tokio::test]
async fn a_pod_that_loses_its_annotations_does_not_look_outdated() {
    let policy: Policy = |object| remove(&mut object["metadata"]["annotations"], SETTINGS);
    let mut cluster = Cluster::new(policy, |found| {
        found.pods.remove(&member(0));
        found.cluster.spec.image = Some("kvorum:2".into());
    });
    cluster.effective.settings = Settings::of(&cluster.effective.spec);
    let start = Step::Start(StartOptions {
        member: member(0),
        initial_cluster_state: InitialClusterState::Existing,
        initial_cluster: Vec::new(),
        token: String::new(),
        peer_discovery: PeerDiscovery::List,
        settings: cluster.effective.settings.clone(),
        hold: false,
        avoid: Default::default(),
        annotations: cluster.wanted.volume_annotations[&member(0)].clone(),
    });
    cluster.perform(&start).await.unwrap();
    let writes = cluster.take_writes();
    assert_eq!(writes[..2], ["POST pods/db-0", "PATCH pods/db-0"]);
    assert!(writes[2].starts_with("POST events/"), "{writes:?}");
    let (observed, found) = cluster.platform.observe().await.unwrap();
    assert!(!found.pods[&member(0)].annotations().contains_key(SETTINGS));
    assert_ne!(cluster.effective.settings, Settings::default());
    assert_eq!(observed.pod(&member(0)).unwrap().settings, cluster.effective.settings);
}

#[tokio::test]
async fn a_rewritten_secret_is_not_written_in_a_loop() {
    let policy: Policy = |object| {
        if object["kind"] == "Secret" {
            object["data"]["injected"] = json!("eA==");
            object["metadata"]["labels"]["app.kubernetes.io/managed-by"] = json!("platform");
            remove(&mut object["data"], "dropped");
        }
    };
    let cluster = Cluster::new(policy, |_| {});
    let write = async |key: &str, value: u8| {
        let previous = cluster.platform.read_secret("app").await.unwrap();
        let data = [(key.to_owned(), vec![value])].into();
        cluster.platform.write_secret(&cluster.owner(), "app", data, previous.as_ref()).await
    };
    for value in [1, 1, 2, 2] {
        write("kept", value).await.unwrap();
        cluster.assert_reported("Secret app", "data.injected");
    }
    assert_eq!(cluster.take_writes(), ["POST secrets/app", "PUT secrets/app"]);
    // The caller generates a value whenever it finds none.
    write("dropped", 1).await.unwrap();
    assert!(chain(&write("dropped", 2).await.unwrap_err()).contains("data.dropped"));
    assert_eq!(cluster.take_writes(), ["PUT secrets/app"]);
}

#[tokio::test]
async fn a_rewritten_certificate_is_written_once() {
    let policy: Policy = |object| {
        if object["kind"] == "Certificate" {
            object["spec"]["privateKey"]["size"] = json!(384);
        }
    };
    let cluster = Cluster::new(policy, |_| {});
    for _ in 0..3 {
        let spec = json!({ "privateKey": { "algorithm": "ECDSA" } });
        cluster.platform.request_certificate(&cluster.owner(), "db-peer", spec).await.unwrap();
        cluster.assert_reported("Certificate db-peer", "spec.privateKey.size");
    }
    assert_eq!(cluster.take_writes(), ["POST certificates/db-peer"]);
}
