//! A read-through cache for the Secrets that clusters refer to.
//!
//! The first read in a namespace starts a metadata-only watch there, which evicts changed Secrets and triggers
//! reconciles. The data of other Secrets never reaches the operator, and a steady cluster causes no reads.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt};
use k8s_openapi::api::core::v1::Secret;
use kube::core::PartialObjectMeta;
use kube::runtime::watcher::Event;
use kube::{Api, Client, ResourceExt};
use parking_lot::Mutex;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio_util::task::AbortOnDropHandle;

use super::cache::compact;
use super::watch::watch;

/// A Secret that is not read for this long is freed.
const MAX_IDLE: Duration = Duration::from_secs(300);

/// The caches of all namespaces.
pub(super) struct SecretCaches {
    namespaces: Mutex<HashMap<String, Weak<SecretCache>>>,
    /// The namespace and name of each cluster to reconcile.
    changes: broadcast::Sender<(String, String)>,
}

impl Default for SecretCaches {
    fn default() -> Self {
        Self { namespaces: Mutex::default(), changes: broadcast::Sender::new(256) }
    }
}

impl SecretCaches {
    /// Returns the cache of `namespace`. Its watch ends when the last cluster drops it.
    pub(super) fn open(&self, client: Client, namespace: &str) -> Arc<SecretCache> {
        let mut namespaces = self.namespaces.lock();
        if let Some(cache) = namespaces.get(namespace).and_then(Weak::upgrade) {
            return cache;
        }
        let entries = Arc::default();
        let watch =
            evict_changed(client.clone(), namespace.to_owned(), Arc::clone(&entries), self.changes.clone());
        let _watch = AbortOnDropHandle::new(tokio::spawn(watch));
        let api = Api::namespaced(client, namespace);
        let cache = Arc::new(SecretCache { namespace: namespace.to_owned(), api, entries, _watch });
        namespaces.retain(|_, cache| cache.strong_count() > 0);
        namespaces.insert(namespace.to_owned(), Arc::downgrade(&cache));
        cache
    }

    pub(super) fn changes(
        &self,
        namespace: Option<String>,
    ) -> impl Stream<Item = (String, String)> + Send + use<> {
        let all = futures::stream::unfold(self.changes.subscribe(), |mut changes| async move {
            loop {
                match changes.recv().await {
                    Ok(change) => return Some((change, changes)),
                    // The periodic reconcile picks up what was missed.
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return None,
                }
            }
        });
        all.filter(move |(changed, _)| {
            std::future::ready(namespace.as_ref().is_none_or(|only| only == changed))
        })
    }
}

async fn evict_changed(
    client: Client,
    namespace: String,
    entries: Arc<Mutex<Entries>>,
    changes: broadcast::Sender<(String, String)>,
) {
    let api = Api::<PartialObjectMeta<Secret>>::namespaced(client, &namespace);
    let mut events = watch(api, None).boxed();
    while let Some(event) = events.next().await {
        let readers = match event {
            Ok(Event::Apply(secret)) => entries.lock().evict(&secret.name_any(), secret.resource_version()),
            Ok(Event::Delete(secret)) => entries.lock().evict(&secret.name_any(), None),
            Ok(Event::Init | Event::InitApply(_)) => continue,
            Ok(Event::InitDone) => {
                entries.lock().by_name.drain().flat_map(|(_, entry)| entry.readers).collect()
            }
            Err(error) => {
                tracing::warn!(namespace, %error, "failed to watch Secrets");
                entries.lock().by_name.clear();
                continue;
            }
        };
        for reader in readers {
            // There is no receiver during shutdown.
            let _ = changes.send(reader);
        }
    }
}

/// The cached Secrets of one namespace.
pub(crate) struct SecretCache {
    namespace: String,
    api: Api<Secret>,
    entries: Arc<Mutex<Entries>>,
    _watch: AbortOnDropHandle<()>,
}

impl SecretCache {
    /// Returns a Secret, and subscribes `cluster` to its next change.
    pub(crate) async fn get(&self, cluster: &str, name: &str) -> kube::Result<Option<Secret>> {
        self.get_for(&self.namespace, cluster, name).await
    }

    /// Like [`Self::get`], for a cluster in any namespace.
    pub(super) async fn get_for(
        &self,
        namespace: &str,
        cluster: &str,
        name: &str,
    ) -> kube::Result<Option<Secret>> {
        let slot = self.entries.lock().slot((namespace, cluster), name, Instant::now());
        let read = || async { Ok(self.api.get_opt(name).await?.map(|secret| *compact(&secret))) };
        slot.get_or_try_init(read).await.cloned()
    }

    pub(super) fn evict(&self, name: &str) {
        self.entries.lock().evict(name, None);
    }
}

/// The result of one read. If the entry is evicted meanwhile, the result goes to a slot that is no longer used.
type Slot = Arc<tokio::sync::OnceCell<Option<Secret>>>;

#[derive(Default)]
struct Entries {
    by_name: HashMap<String, Entry>,
    pruned_at: Option<Instant>,
}

struct Entry {
    slot: Slot,
    read_at: Instant,
    /// The namespace and name of each cluster.
    readers: BTreeSet<(String, String)>,
}

impl Entries {
    fn slot(&mut self, (namespace, cluster): (&str, &str), name: &str, now: Instant) -> Slot {
        let is_recent = |time: Instant| now.duration_since(time) < MAX_IDLE;
        if !self.pruned_at.is_some_and(is_recent) {
            self.by_name.retain(|_, entry| is_recent(entry.read_at));
            self.pruned_at = Some(now);
        }
        let empty = || Entry { slot: Slot::default(), read_at: now, readers: BTreeSet::new() };
        let entry = self.by_name.entry(name.to_owned()).or_insert_with(empty);
        entry.read_at = now;
        entry.readers.insert((namespace.to_owned(), cluster.to_owned()));
        Arc::clone(&entry.slot)
    }

    /// Evicts a Secret unless it is cached at `version`, and returns the clusters that read it.
    fn evict(&mut self, name: &str, version: Option<String>) -> BTreeSet<(String, String)> {
        let cached = self.by_name.get(name).and_then(|entry| entry.slot.get()?.as_ref()?.resource_version());
        if version.is_some() && version == cached {
            return BTreeSet::new();
        }
        self.by_name.remove(name).map(|entry| entry.readers).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_cached_until_it_changes_or_is_unused() {
        let (mut entries, now) = (Entries::default(), Instant::now());
        let mut secret = Secret::default();
        secret.metadata.resource_version = Some("7".into());
        let overtaken = entries.slot(("prod", "db"), "tls", now);
        assert_eq!(entries.evict("tls", Some("7".into())), [("prod".to_owned(), "db".to_owned())].into());
        overtaken.set(None).unwrap();
        entries
            .slot(("prod", "db"), "tls", now)
            .set(Some(secret.clone()))
            .expect("an overtaken read is not cached");
        assert!(entries.evict("tls", Some("7".into())).is_empty());
        assert!(entries.evict("unrelated", Some("8".into())).is_empty());
        assert_eq!(entries.slot(("prod", "queue"), "tls", now).get(), Some(&Some(secret)));
        assert_eq!(entries.evict("tls", None).len(), 2);
        entries.slot(("prod", "db"), "tls", now).set(None).expect("a deletion evicts");
        for halves in 1..=4 {
            assert!(entries.slot(("prod", "db"), "tls", now + MAX_IDLE / 2 * halves).get().is_some());
        }
        assert!(entries.slot(("prod", "db"), "tls", now + MAX_IDLE * 3).get().is_none());
    }
}
