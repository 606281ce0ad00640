//! The API server as the operator speaks to it: what is written bears the operator's name, and what is looked at is as
//! new as all that the operator was told.
//!
//! Of each kind the operator keeps what belongs to clusters, namespace by namespace: a list, and what watches and
//! answers to its own writes have told since. The list is made anew when it is some seconds old, or when something may
//! be missing; whoever looks meanwhile waits for the same one.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Instant;

use futures::FutureExt;
use futures::future::{BoxFuture, WeakShared};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::core::DeserializeGuard;
use kube::runtime::watcher::Event;
use kube::{Api, Client, Resource, ResourceExt};
use kvorum_api::KvorumCluster;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ServerClock;
use super::cache::Cache;
use super::secret_cache::SecretCaches;
use crate::build::{CLUSTER_LABEL, FIELD_MANAGER};

/// Shared by all that speak to the same API server.
#[derive(Clone)]
pub struct ApiServer {
    client: Client,
    pub clock: ServerClock,
    pub(super) secrets: Arc<SecretCaches>,
    /// By kind: its [`Kept`].
    kept: Arc<Mutex<HashMap<TypeId, Box<dyn Any + Send>>>>,
}

/// What is known of one kind, by namespace.
type Kept<K> = HashMap<String, Place<K>>;

struct Place<K> {
    cache: Cache<K>,
    /// The list that was asked for last. All that wait for it get the same answer; it ends with the last of them.
    asked: Option<WeakShared<Asked>>,
}

type Asked = BoxFuture<'static, Result<(), Arc<kube::Error>>>;

impl<K> Default for Place<K> {
    fn default() -> Self {
        Self { cache: Cache::default(), asked: None }
    }
}

/// A kind that the operator has to do with; its objects belong to namespaces.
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
    #[doc(hidden)]
    const SKIP_UNREADABLE: bool = false;

    /// Which of them are of interest. There may be many Pods that are no members.
    fn ours() -> ListParams {
        ListParams::default().labels(CLUSTER_LABEL)
    }
}

impl Object for KvorumCluster {
    const SKIP_UNREADABLE: bool = true;

    fn ours() -> ListParams {
        ListParams::default()
    }
}

impl Object for Lease {}
impl Object for PersistentVolumeClaim {}
impl Object for Pod {}
impl Object for PodDisruptionBudget {}
impl Object for Service {}

impl ApiServer {
    /// `clock` is to hear all answers that `client` gets.
    pub fn new(client: Client, clock: ServerClock) -> Self {
        Self { client, clock, kept: Arc::default(), secrets: Arc::default() }
    }

    /// Yields the namespace and name of a cluster whenever a Secret that it has read changes.
    pub(crate) fn secret_changes(
        &self,
        namespace: Option<&str>,
    ) -> impl futures::Stream<Item = (String, String)> + Send + use<> {
        self.secrets.changes(namespace.map(str::to_owned))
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

    /// What a watch of this kind hears.
    pub fn heard<K: Object>(&self, event: &Event<K>) {
        match event {
            Event::Apply(object) | Event::InitApply(object) => self.told(object, true),
            Event::Delete(object) => self.told(object, false),
            // It may have missed something, also while it began.
            Event::Init | Event::InitDone => {
                self.kept::<K>().values_mut().for_each(|place| place.cache.doubt(Instant::now()));
            }
        }
    }

    /// Applies a cluster watch event to the cache. An unreadable cluster forces a new list, which evicts
    /// its last readable version.
    pub(crate) fn cache_cluster_event(&self, event: &Event<DeserializeGuard<KvorumCluster>>) {
        match event {
            Event::Apply(guard) | Event::InitApply(guard) | Event::Delete(guard) => match &guard.0 {
                Ok(cluster) => self.told(cluster, !matches!(event, Event::Delete(_))),
                Err(_) => self.doubt::<KvorumCluster>(&guard.namespace().unwrap_or_default()),
            },
            Event::Init | Event::InitDone => self.heard::<KvorumCluster>(&Event::Init),
        }
    }

    /// The object is like this, or was when it went.
    pub(super) fn told<K: Object>(&self, object: &K, is_there: bool) {
        // Of a namespace in which nobody has looked yet all will be listed.
        if let Some(place) = self.kept::<K>().get_mut(&object.namespace().unwrap_or_default()) {
            place.cache.tell(Instant::now(), object, is_there);
        }
    }

    /// What is known of this kind there may not be so any more.
    pub(super) fn doubt<K: Object>(&self, namespace: &str) {
        self.place::<K>(namespace).cache.doubt(Instant::now());
    }

    /// The resource itself.
    pub(super) async fn cluster(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<KvorumCluster, Arc<kube::Error>> {
        let is_it = |cluster: &KvorumCluster| (cluster.name_any() == name).then(|| cluster.clone());
        let found = self.look(namespace, is_it).await?;
        match found.into_iter().next() {
            Some(cluster) => Ok(cluster),
            // It is deleted or unreadable. A direct read returns the exact error.
            None => Ok(self.api(Some(namespace)).get(name).await?),
        }
    }

    /// The objects of a kind that belong to the cluster. For kinds of which a watch tells.
    pub(super) async fn of_cluster<K: Object>(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<Vec<K>, Arc<kube::Error>> {
        let is_of_it = |object: &K| object.labels().get(CLUSTER_LABEL).is_some_and(|of| of == name);
        self.look(namespace, |object: &K| is_of_it(object).then(|| object.clone())).await
    }

    /// What `read` makes of the objects of a kind in one namespace. There may be hundreds, and each is large.
    pub(super) async fn look<K: Object, T>(
        &self,
        namespace: &str,
        read: impl Fn(&K) -> Option<T>,
    ) -> Result<Vec<T>, Arc<kube::Error>> {
        let too_old = self.place::<K>(namespace).cache.too_old(Instant::now());
        loop {
            let asked = {
                let mut place = self.place::<K>(namespace);
                if place.cache.is_listed_after(too_old) {
                    return Ok(place.cache.read(read));
                }
                let asked = place.asked.as_ref().and_then(WeakShared::upgrade);
                let under_way = asked.filter(|asked| asked.peek().is_none());
                let asked = under_way.unwrap_or_else(|| self.ask::<K>(namespace).shared());
                place.asked = asked.downgrade();
                asked
            };
            asked.await?;
        }
    }

    /// Lists them anew.
    fn ask<K: Object>(&self, namespace: &str) -> Asked {
        let (server, namespace) = (self.clone(), namespace.to_owned());
        let ask = async move {
            let at = Instant::now();
            let (metadata, items) = if K::SKIP_UNREADABLE {
                let list = server.api::<DeserializeGuard<K>>(Some(&namespace)).list(&K::ours()).await?;
                (list.metadata, list.items.into_iter().filter_map(|guard| guard.0.ok()).collect())
            } else {
                let list = server.api::<K>(Some(&namespace)).list(&K::ours()).await?;
                (list.metadata, list.items)
            };
            let version = metadata.resource_version.as_deref();
            server.place::<K>(&namespace).cache.list(at, version, items);
            Ok(())
        };
        ask.boxed()
    }

    /// With [`Patch::Apply`] the fields become ours, whoever had them.
    pub(super) async fn patch<K: Object>(
        &self,
        namespace: &str,
        name: &str,
        patch: &Patch<impl Serialize + Debug>,
    ) -> kube::Result<()> {
        self.patch_by::<K>(namespace, name, patch, matches!(patch, Patch::Apply(_))).await
    }

    /// Applies an object that is not there yet. Refused as a conflict where it is, and somebody else has the fields.
    pub(super) async fn make<K: Object + Serialize>(
        &self,
        namespace: &str,
        name: &str,
        object: &K,
    ) -> kube::Result<()> {
        self.patch_by::<K>(namespace, name, &Patch::Apply(object), false).await
    }

    async fn patch_by<K: Object>(
        &self,
        namespace: &str,
        name: &str,
        patch: &Patch<impl Serialize + Debug>,
        force: bool,
    ) -> kube::Result<()> {
        let field_manager = Some(FIELD_MANAGER.to_owned());
        let ours = PatchParams { field_manager, force, ..PatchParams::default() };
        self.written(namespace, self.api::<K>(Some(namespace)).patch(name, &ours, patch).await)
    }

    pub(super) async fn create<K: Object>(&self, namespace: &str, object: &K) -> kube::Result<()> {
        self.written(namespace, self.api::<K>(Some(namespace)).create(&post_params(), object).await)
    }

    /// Writes the status to the very version of the resource that `cluster` is.
    pub(super) async fn replace_status(&self, cluster: &KvorumCluster) -> kube::Result<()> {
        let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
        let clusters = self.api::<KvorumCluster>(Some(&namespace));
        self.written(&namespace, clusters.replace_status(&name, &post_params(), cluster).await)
    }

    /// Whoever refuses a write knows something that we do not.
    fn written<K: Object>(&self, namespace: &str, answer: kube::Result<K>) -> kube::Result<()> {
        self.told(&answer.inspect_err(|_| self.doubt::<K>(namespace))?, true);
        Ok(())
    }

    fn kept<K: Object>(&self) -> MappedMutexGuard<'_, Kept<K>> {
        MutexGuard::map(self.kept.lock(), |all| {
            let kept = all.entry(TypeId::of::<K>()).or_insert_with(|| Box::new(Kept::<K>::new()));
            kept.downcast_mut().expect("it is kept by its type")
        })
    }

    fn place<K: Object>(&self, namespace: &str) -> MappedMutexGuard<'_, Place<K>> {
        MappedMutexGuard::map(self.kept(), |kept| {
            if !kept.contains_key(namespace) {
                // There may be a new namespace for every test of somebody.
                kept.retain(|_, place| !place.cache.is_idle(Instant::now()));
            }
            kept.entry(namespace.to_owned()).or_default()
        })
    }
}

pub(super) fn post_params() -> PostParams {
    PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() }
}

#[cfg(test)]
mod tests {
    use http::{Request, Response};
    use kube::client::Body;
    use serde_json::json;

    use super::*;

    fn pod(name: &str, version: &str) -> Pod {
        let mut pod = Pod::default();
        pod.metadata.name = Some(name.to_owned());
        pod.metadata.namespace = Some("prod".to_owned());
        pod.metadata.resource_version = Some(version.to_owned());
        pod.metadata.labels = Some([(CLUSTER_LABEL.to_owned(), name[..2].to_owned())].into());
        pod
    }

    /// An API server with the Pod db-0 at version 7 that counts lists, and refuses the first.
    fn server(lists: &Arc<Mutex<u32>>) -> ApiServer {
        let lists = Arc::clone(lists);
        let service = tower::service_fn(move |request: Request<Body>| {
            assert_eq!(request.uri().query(), Some("&labelSelector=kvorum.dev%2Fcluster"));
            let lists = Arc::clone(&lists);
            async move {
                // Others ask meanwhile.
                tokio::task::yield_now().await;
                *lists.lock() += 1;
                let (code, answer) = match *lists.lock() {
                    1 => (503, json!({ "code": 503, "reason": "ServiceUnavailable", "message": "not yet" })),
                    _ => {
                        (200, json!({ "metadata": { "resourceVersion": "7" }, "items": [pod("db-0", "7")] }))
                    }
                };
                Response::builder().status(code).body(Body::from(answer.to_string().into_bytes()))
            }
        });
        ApiServer::new(Client::new(service, "prod"), ServerClock::default())
    }

    #[tokio::test]
    async fn all_that_look_wait_for_one_list() {
        let lists = Arc::default();
        let server = server(&lists);
        let pods = async |of: &str| server.of_cluster::<Pod>("prod", of).await.map(|pods| pods.len());
        let refused = tokio::join!(pods("db"), pods("db"), pods("mq"));
        assert!(refused.0.is_err() && refused.1.is_err() && refused.2.is_err());
        assert_eq!(*lists.lock(), 1);
        let found = tokio::join!(pods("db"), pods("db"), pods("mq"));
        assert_eq!((found.0.ok(), found.1.ok(), found.2.ok()), (Some(1), Some(1), Some(0)));
        assert_eq!(*lists.lock(), 2);
    }

    #[tokio::test]
    async fn what_was_told_is_known_without_another_list() {
        let lists = Arc::new(Mutex::new(1));
        let server = server(&lists);
        let names = async || {
            let found = server.of_cluster::<Pod>("prod", "db").await.expect("they are listed");
            let mut names: Vec<_> = found.iter().map(ResourceExt::name_any).collect();
            names.sort();
            (names.join(" "), *lists.lock())
        };
        assert_eq!(names().await, ("db-0".to_owned(), 2));
        server.heard(&Event::Apply(pod("db-1", "8")));
        server.heard(&Event::Apply(pod("mq-0", "9")));
        assert_eq!(names().await, ("db-0 db-1".to_owned(), 2));
        server.heard(&Event::Delete(pod("db-0", "10")));
        assert_eq!(names().await, ("db-1".to_owned(), 2));
        // A watch that begins anew may have missed something, and the new list is all there is.
        server.heard::<Pod>(&Event::Init);
        assert_eq!(names().await, ("db-0".to_owned(), 3));
    }

    /// Its answer would be one of before.
    #[tokio::test]
    async fn a_list_that_nobody_waits_for_any_more_is_given_up() {
        let lists = Arc::new(Mutex::new(1));
        let server = server(&lists);
        let mut look = Box::pin(server.of_cluster::<Pod>("prod", "db"));
        assert!(futures::poll!(&mut look).is_pending());
        drop(look);
        assert!(server.place::<Pod>("prod").asked.as_ref().is_some_and(|asked| asked.upgrade().is_none()));
        assert_eq!(server.of_cluster::<Pod>("prod", "db").await.map(|pods| pods.len()).ok(), Some(1));
    }
}
