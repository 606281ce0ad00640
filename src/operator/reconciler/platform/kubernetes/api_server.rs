//! Cached reads of the objects that belong to clusters, and writes that keep the cache current.
//!
//! A read never returns a state that is older than one that the operator has read or written before.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Instant;

use futures::{Stream, StreamExt};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{EnvVar, Namespace, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, Resource, ResourceExt};
use kvorum_api::KvorumCluster;
use kvorum_core::transfer::SITE_VARIABLE;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::cache::{Cache, Freshness, Scope};
use super::node_cache::NodeCache;
use super::pod_marks::LostAnnotations;
use super::secret_cache::{SecretCache, SecretCaches};
use super::watch::watch;
use super::{Guarded, ServerClock, failed};
use crate::objects::access::variable;
use crate::objects::{CLUSTER_LABEL, FIELD_MANAGER};
use crate::platform::PlatformError;

/// A client of the API server. Clones share their caches.
#[derive(Clone)]
pub struct ApiServer {
    client: Client,
    pub clock: ServerClock,
    pub(super) secrets: Arc<SecretCaches>,
    pub(super) nodes: Arc<NodeCache>,
    pub(super) lost_annotations: Arc<LostAnnotations>,
    /// The [`Cache`] of each kind.
    caches: Arc<Mutex<HashMap<TypeId, Box<dyn Any + Send>>>>,
}

/// A namespaced kind that the operator manages.
pub trait Object:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()>
    + Clone
    + Debug
    + Serialize
    + DeserializeOwned
    + Send
    + 'static
{
    /// Whether a list omits objects that fail to deserialize. This must stay false for Pods and PVCs,
    /// because the planner would treat an omitted one as lost.
    const SKIP_UNREADABLE: bool = false;

    /// Selects the objects of all clusters.
    fn ours() -> ListParams {
        ListParams::default().labels(CLUSTER_LABEL)
    }

    /// Selects the objects of one cluster.
    fn selector(cluster: &str) -> ListParams {
        ListParams::default().labels(&format!("{CLUSTER_LABEL}={cluster}"))
    }

    /// Returns the name of the cluster that this object belongs to.
    fn cluster_name(&self) -> Option<&str> {
        self.labels().get(CLUSTER_LABEL).map(String::as_str)
    }
}

impl Object for KvorumCluster {
    const SKIP_UNREADABLE: bool = true;

    fn ours() -> ListParams {
        ListParams::default()
    }

    fn selector(cluster: &str) -> ListParams {
        ListParams::default().fields(&format!("metadata.name={cluster}"))
    }

    fn cluster_name(&self) -> Option<&str> {
        self.metadata.name.as_deref()
    }
}

impl Object for Lease {}
impl Object for PersistentVolumeClaim {}
impl Object for Pod {}
impl Object for PodDisruptionBudget {}
impl Object for Service {}

impl ApiServer {
    /// `clock` must receive the `Date` header of every response to `client`.
    pub fn new(client: Client, clock: ServerClock) -> Self {
        Self {
            client,
            clock,
            caches: Arc::default(),
            secrets: Arc::default(),
            nodes: Arc::default(),
            lost_annotations: Arc::default(),
        }
    }

    /// Yields the namespace and name of a cluster whenever a Secret that it has read changes.
    pub(crate) fn secret_changes(
        &self,
        namespace: Option<&str>,
    ) -> impl Stream<Item = (String, String)> + Send + use<> {
        self.secrets.changes(namespace.map(str::to_owned))
    }

    /// Returns the Secret cache of a namespace. Its watch runs for as long as anything holds it.
    pub(crate) fn secret_cache(&self, namespace: &str) -> Arc<SecretCache> {
        self.secrets.open(self.client(), namespace)
    }

    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// The objects of one namespace, or of all.
    pub fn api<K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>>(
        &self,
        namespace: Option<&str>,
    ) -> Api<K> {
        match namespace {
            Some(namespace) => Api::namespaced(self.client(), namespace),
            None => Api::all(self.client()),
        }
    }

    /// Applies an event from the caller's own watch. Reads still list every few seconds, because the scope and the
    /// health of that watch are unknown.
    pub fn heard<K: Object>(&self, event: &Event<K>) {
        let (mut cache, now) = (self.cache::<K>(), Instant::now());
        match event {
            Event::Apply(object) | Event::InitApply(object) => cache.store_event(object, true, now),
            Event::Delete(object) => cache.store_event(object, false, now),
            Event::Init | Event::InitDone => cache.invalidate_all(now),
        }
    }

    /// Watches the objects of all clusters in `namespace`, or in all namespaces. Reads need no lists while the stream is
    /// polled and healthy.
    pub(crate) fn watch<K: Object>(
        &self,
        namespace: Option<&str>,
    ) -> impl Stream<Item = watcher::Result<Event<K>>> + Send + use<K> {
        let (server, watched) = (self.clone(), namespace.map(str::to_owned));
        watch(self.api::<K>(namespace), K::ours().label_selector)
            .inspect(move |event| server.store_event(watched.as_deref(), event, |object: &K| Some(object)))
    }

    /// Like [`Self::watch`], for clusters, which may fail to deserialize.
    pub(crate) fn watch_clusters(
        &self,
        namespace: Option<&str>,
    ) -> impl Stream<Item = watcher::Result<Event<Guarded<KvorumCluster>>>> + Send + use<> {
        let (server, watched) = (self.clone(), namespace.map(str::to_owned));
        watch(self.api::<Guarded<KvorumCluster>>(namespace), None).inspect(move |event| {
            server.store_event(watched.as_deref(), event, |guard| guard.0.as_ref().ok());
        })
    }

    /// `unwrap` returns `None` for an unreadable cluster. Its next list then evicts the last readable version.
    fn store_event<W: Resource, K: Object>(
        &self,
        watched: Option<&str>,
        event: &watcher::Result<Event<W>>,
        unwrap: impl Fn(&W) -> Option<&K>,
    ) {
        let (mut cache, now) = (self.cache::<K>(), Instant::now());
        match event {
            Ok(change @ (Event::Apply(object) | Event::Delete(object))) => match unwrap(object) {
                Some(object) => cache.store_event(object, matches!(change, Event::Apply(_)), now),
                None => {
                    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
                    cache.invalidate(Scope { namespace: &namespace, cluster: &name }, now);
                }
            },
            Ok(Event::Init) => cache.begin_watch(watched, now),
            Ok(Event::InitApply(object)) => {
                if let Some(object) = unwrap(object) {
                    cache.add_initial(watched, object);
                }
            }
            Ok(Event::InitDone) => cache.finish_initial_list(watched, now),
            Err(_) => cache.end_watch(watched),
        }
    }

    /// Forces a list before the next read of this kind and cluster.
    pub(super) fn invalidate<K: Object>(&self, scope: Scope<'_>) {
        self.cache::<K>().invalidate(scope, Instant::now());
    }

    pub(super) async fn cluster(
        &self,
        scope: Scope<'_>,
        freshness: Freshness,
    ) -> kube::Result<KvorumCluster> {
        match self.read::<KvorumCluster>(scope, freshness).await?.pop() {
            Some(cluster) => Ok(cluster),
            // It is deleted or unreadable. A direct read returns the exact error.
            None => self.api(Some(scope.namespace)).get(scope.cluster).await,
        }
    }

    /// Returns a cluster's objects of one kind. Lists them only if the cache is not fresh enough.
    pub(super) async fn read<K: Object>(
        &self,
        scope: Scope<'_>,
        freshness: Freshness,
    ) -> kube::Result<Vec<K>> {
        let is_fresh = self.cache::<K>().is_fresh(scope, freshness, Instant::now());
        if !is_fresh {
            // Boxed, because steady clusters never need this large future.
            Box::pin(self.list::<K>(scope)).await?;
        }
        Ok(self.cache::<K>().objects(scope).cloned().collect())
    }

    /// Maps the cached objects of all clusters in a namespace. The result may be incomplete or stale.
    pub(super) fn scan<K: Object, T>(&self, namespace: &str, map: impl Fn(&K) -> Option<T>) -> Vec<T> {
        self.cache::<K>().objects_in(namespace).filter_map(map).collect()
    }

    async fn list<K: Object>(&self, scope: Scope<'_>) -> kube::Result<()> {
        let (sent_at, selector) = (Instant::now(), K::selector(scope.cluster));
        let (metadata, items) = if K::SKIP_UNREADABLE {
            let list = self.api::<Guarded<K>>(Some(scope.namespace)).list(&selector).await?;
            (list.metadata, list.items.into_iter().filter_map(|guard| guard.0.ok()).collect())
        } else {
            let list = self.api::<K>(Some(scope.namespace)).list(&selector).await?;
            (list.metadata, list.items)
        };
        let version = metadata.resource_version.as_deref();
        self.cache::<K>().store_list(scope, version, items, sent_at, Instant::now());
        Ok(())
    }

    /// A [`Patch::Apply`] takes over fields from other managers.
    pub(super) async fn patch<K: Object>(
        &self,
        scope: Scope<'_>,
        name: &str,
        patch: &Patch<impl Serialize + Debug>,
    ) -> kube::Result<K> {
        self.send_patch::<K>(scope, name, patch, matches!(patch, Patch::Apply(_))).await
    }

    /// Applies a new object. Fails with a conflict if it exists and another manager owns its fields.
    pub(super) async fn apply_new<K: Object>(
        &self,
        scope: Scope<'_>,
        name: &str,
        object: &K,
    ) -> kube::Result<K> {
        self.send_patch::<K>(scope, name, &Patch::Apply(object), false).await
    }

    async fn send_patch<K: Object>(
        &self,
        scope: Scope<'_>,
        name: &str,
        patch: &Patch<impl Serialize + Debug>,
        force: bool,
    ) -> kube::Result<K> {
        let field_manager = Some(FIELD_MANAGER.to_owned());
        let params = PatchParams { field_manager, force, ..PatchParams::default() };
        self.write(scope, self.api::<K>(Some(scope.namespace)).patch(name, &params, patch)).await
    }

    pub(super) async fn create<K: Object>(&self, scope: Scope<'_>, object: &K) -> kube::Result<K> {
        self.write(scope, self.api::<K>(Some(scope.namespace)).create(&post_params(), object)).await
    }

    /// Returns the variable that tells `kvorumctl` which Kubernetes cluster this is, unless the operator may not read that.
    pub(crate) async fn site_variable(&self) -> Result<Option<EnvVar>, PlatformError> {
        match Api::<Namespace>::all(self.client()).get_metadata_opt("kube-system").await {
            Ok(found) => {
                Ok(found.and_then(|found| found.metadata.uid).map(|uid| variable(SITE_VARIABLE, uid)))
            }
            Err(kube::Error::Api(status)) if status.code == 403 => Ok(None),
            Err(error) => Err(failed("read the namespace kube-system", error)),
        }
    }

    /// Fails if the cluster has changed since it was read.
    pub(super) async fn replace_status(&self, scope: Scope<'_>, cluster: &KvorumCluster) -> kube::Result<()> {
        let clusters = self.api::<KvorumCluster>(Some(scope.namespace));
        self.write(scope, clusters.replace_status(scope.cluster, &post_params(), cluster)).await.map(drop)
    }

    /// Sends a write and caches its response. A rejection suggests that the cache is stale.
    async fn write<K: Object>(
        &self,
        scope: Scope<'_>,
        request: impl Future<Output = kube::Result<K>>,
    ) -> kube::Result<K> {
        let sent_at = Instant::now();
        let object = request.await.inspect_err(|_| self.invalidate::<K>(scope))?;
        self.cache::<K>().store_response(&object, sent_at, Instant::now());
        if object.cluster_name() != Some(scope.cluster) {
            // An admission policy has removed the cluster's label, so the cached version is outdated.
            self.invalidate::<K>(scope);
        }
        Ok(object)
    }

    fn cache<K: Object>(&self) -> MappedMutexGuard<'_, Cache<K>> {
        MutexGuard::map(self.caches.lock(), |caches| {
            let cache = caches.entry(TypeId::of::<K>()).or_insert_with(|| Box::new(Cache::<K>::default()));
            cache.downcast_mut().expect("each cache is stored under the type of its kind")
        })
    }
}

pub(crate) fn post_params() -> PostParams {
    PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() }
}

#[cfg(test)]
mod tests {
    use http::{Request, Response};
    use kube::client::Body;
    use serde_json::json;

    use super::super::cache_tests::pod;
    use super::*;

    const DB: Scope<'_> = Scope { namespace: "prod", cluster: "db" };

    /// Returns an API server whose watches hang, and the queries of its lists. List number N has db-0 at version N.
    fn server() -> (ApiServer, Arc<Mutex<Vec<String>>>) {
        let lists = Arc::<Mutex<Vec<String>>>::default();
        let recorded = Arc::clone(&lists);
        let service = tower::service_fn(move |request: Request<Body>| {
            let (lists, query) = (Arc::clone(&recorded), request.uri().query().unwrap().to_owned());
            async move {
                if query.contains("watch=true") {
                    return std::future::pending().await;
                }
                lists.lock().push(query);
                let version = lists.lock().len().to_string();
                let list =
                    json!({ "metadata": { "resourceVersion": version }, "items": [pod("db-0", &version)] });
                Response::builder().body(Body::from(list.to_string().into_bytes()))
            }
        });
        (ApiServer::new(Client::new(service, "prod"), ServerClock::default()), lists)
    }

    async fn versions(server: &ApiServer, freshness: Freshness) -> Vec<String> {
        let pods = server.read::<Pod>(DB, freshness).await.unwrap();
        pods.iter().filter_map(ResourceExt::resource_version).collect()
    }

    #[tokio::test]
    async fn only_a_read_that_needs_a_list_bypasses_the_watch() {
        let (server, lists) = server();
        assert_eq!(server.watch::<Pod>(None).take(3).count().await, 3);
        assert_eq!(versions(&server, Freshness::Watched).await, ["1"]);
        assert_eq!(versions(&server, Freshness::Listed).await, ["2"]);
        assert_eq!(versions(&server, Freshness::Watched).await, ["2"]);
        assert_eq!(lists.lock()[1..], ["&labelSelector=kvorum.dev%2Fcluster%3Ddb"]);
    }

    #[tokio::test]
    async fn events_of_a_foreign_watch_are_applied() {
        let (server, _) = server();
        assert_eq!(versions(&server, Freshness::Watched).await, ["1"]);
        server.heard(&Event::Apply(pod("db-1", "8")));
        server.heard(&Event::Delete(pod("db-0", "10")));
        assert_eq!(versions(&server, Freshness::Watched).await, ["8"]);
        server.heard::<Pod>(&Event::Init);
        assert_eq!(versions(&server, Freshness::Watched).await, ["2"]);
    }
}
