//! The cached objects of one kind, indexed by the cluster that they belong to.
//!
//! A watch fills the cache. Responses to the operator's own writes and lists can be ahead of the watch, so the higher
//! resource version wins, and a deleted object leaves a tombstone. See docs/decisions/0008-operator-cache.md.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use kube::ResourceExt;

use super::Object;

/// The maximum age of a list that counts as [`Freshness::Listed`].
const LIST_MAX_AGE: Duration = Duration::from_secs(5);

/// How long tombstones and unused entries are kept. It exceeds the timeouts of requests and watches.
const RETENTION: Duration = Duration::from_secs(300);

/// What a read requires of the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    /// A running watch or a recent list.
    Watched,
    /// A recent list, because a watch can hang unnoticed.
    Listed,
}

/// Identifies the objects of one cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope<'a> {
    pub(super) namespace: &'a str,
    pub(super) cluster: &'a str,
}

pub(super) struct Cache<K> {
    /// By namespace and cluster.
    entries: HashMap<String, HashMap<String, Entry<K>>>,
    /// By namespace, or `None` for all namespaces. A watch that has failed is absent.
    watches: HashMap<Option<String>, Watch<K>>,
    pruned_at: Option<Instant>,
}

enum Watch<K> {
    Listing { since: Instant, objects: Vec<Box<K>> },
    Running { since: Instant },
}

/// The objects of one cluster.
struct Entry<K> {
    records: Vec<Record<K>>,
    /// The resource version of the last list.
    list_version: u64,
    /// When the last list was requested.
    listed_at: Option<Instant>,
    invalidated_at: Option<Instant>,
    /// When anything but the watch last changed this entry.
    touched_at: Option<Instant>,
}

struct Record<K> {
    name: String,
    version: u64,
    received_at: Instant,
    /// `None` is a tombstone.
    object: Option<Box<K>>,
}

impl<K> Default for Cache<K> {
    fn default() -> Self {
        Self { entries: HashMap::new(), watches: HashMap::new(), pruned_at: None }
    }
}

impl<K> Default for Entry<K> {
    fn default() -> Self {
        Self { records: Vec::new(), list_version: 0, listed_at: None, invalidated_at: None, touched_at: None }
    }
}

impl<K: Object> Cache<K> {
    /// Returns whether [`Self::objects`] can be used without a new list.
    pub(super) fn is_fresh(&self, scope: Scope<'_>, freshness: Freshness, now: Instant) -> bool {
        let is_watched = freshness == Freshness::Watched && self.watched_since(scope.namespace).is_some();
        let Some(entry) = self.entry(scope) else { return is_watched };
        let is_valid = entry.invalidated_at.is_none() || entry.listed_at > entry.invalidated_at;
        is_valid && (is_watched || is_within(entry.listed_at, LIST_MAX_AGE, now))
    }

    pub(super) fn objects(&self, scope: Scope<'_>) -> impl Iterator<Item = &K> {
        self.entry(scope).into_iter().flat_map(Entry::objects)
    }

    pub(super) fn objects_in(&self, namespace: &str) -> impl Iterator<Item = &K> {
        self.entries.get(namespace).into_iter().flat_map(HashMap::values).flat_map(Entry::objects)
    }

    /// Forces a list before the next read.
    pub(super) fn invalidate(&mut self, scope: Scope<'_>, now: Instant) {
        self.entry_mut(scope).invalidate(now);
    }

    /// Replaces a cluster's objects with a list, but keeps newer changes that arrived after the request was sent.
    /// Earlier ones are dropped whatever their version, because restoring Kubernetes from a backup lowers versions.
    pub(super) fn store_list(
        &mut self,
        scope: Scope<'_>,
        version: Option<&str>,
        objects: Vec<K>,
        sent_at: Instant,
        now: Instant,
    ) {
        self.prune(now);
        let (entry, list_version) = (self.entry_mut(scope), parse_version(version).unwrap_or_default());
        entry.records.retain(|record| record.received_at >= sent_at && record.version > list_version);
        for object in objects {
            if entry.position(&object.name_any()).is_none() {
                entry.records.push(Record::new(compact(&object), sent_at));
            }
        }
        (entry.list_version, entry.listed_at) = (list_version, Some(sent_at));
        self.finish_request(scope, sent_at, now);
    }

    /// Stores the object that a write returned.
    pub(super) fn store_response(&mut self, object: &K, sent_at: Instant, now: Instant) {
        let Some(scope) = scope_of(object) else { return };
        self.entry_mut(scope).update(object, true, now);
        self.finish_request(scope, sent_at, now);
    }

    /// Stores a watch event. `exists` is false for a deletion.
    pub(super) fn store_event(&mut self, object: &K, exists: bool, now: Instant) {
        self.prune(now);
        let Some(scope) = scope_of(object) else { return };
        let name = object.name_any();
        if self.entry_mut(scope).position(&name).is_none() {
            // An edit of its label may have moved the object from another cluster.
            let entries = self.entries.get_mut(scope.namespace).into_iter().flat_map(HashMap::values_mut);
            entries.filter(|entry| entry.position(&name).is_some()).for_each(|entry| entry.invalidate(now));
        }
        self.entry_mut(scope).update(object, exists, now);
    }

    /// Starts to collect the initial list of the watch on `namespace`, or on all namespaces.
    pub(super) fn begin_watch(&mut self, namespace: Option<&str>, now: Instant) {
        self.watches.insert(namespace.map(str::to_owned), Watch::Listing { since: now, objects: Vec::new() });
    }

    pub(super) fn add_initial(&mut self, namespace: Option<&str>, object: &K) {
        if let Some(Watch::Listing { objects, .. }) = self.watches.get_mut(&namespace.map(str::to_owned)) {
            objects.push(compact(object));
        }
    }

    /// Replaces the watched entries with the initial list. An entry that a request changed meanwhile may be older or
    /// newer than that list, so it is invalidated instead.
    pub(super) fn finish_initial_list(&mut self, namespace: Option<&str>, now: Instant) {
        let key = namespace.map(str::to_owned);
        let Some(Watch::Listing { since, objects }) = self.watches.remove(&key) else { return };
        for (name, entries) in &mut self.entries {
            if namespace.is_none_or(|watched| watched == name) {
                entries.retain(|_, entry| entry.touched_at >= Some(since));
                entries.values_mut().for_each(|entry| entry.invalidate(now));
            }
        }
        for object in objects {
            let Some(scope) = scope_of(&*object) else { continue };
            let entry = self.entry_mut(scope);
            if entry.invalidated_at.is_none() {
                entry.records.push(Record::new(object, now));
            }
        }
        self.watches.insert(key, Watch::Running { since: now });
    }

    /// Makes reads fall back to lists until the watch runs again.
    pub(super) fn end_watch(&mut self, namespace: Option<&str>) {
        self.watches.remove(&namespace.map(str::to_owned));
    }

    /// Forces a list for every cluster that was read before.
    pub(super) fn invalidate_all(&mut self, now: Instant) {
        self.entries.values_mut().flat_map(HashMap::values_mut).for_each(|entry| entry.invalidate(now));
    }

    /// A response that is older than the watch may hold an object whose deletion the watch will never report.
    fn finish_request(&mut self, scope: Scope<'_>, sent_at: Instant, now: Instant) {
        if self.watched_since(scope.namespace) > Some(sent_at) {
            self.invalidate(scope, now);
        }
        self.entry_mut(scope).touched_at = Some(now);
    }

    fn watched_since(&self, namespace: &str) -> Option<Instant> {
        self.watches.iter().find_map(|(watched, watch)| match watch {
            Watch::Running { since } if watched.as_ref().is_none_or(|name| name == namespace) => Some(*since),
            _ => None,
        })
    }

    /// Frees old tombstones and the entries of deleted clusters.
    fn prune(&mut self, now: Instant) {
        if is_within(self.pruned_at, RETENTION, now) {
            return;
        }
        self.pruned_at = Some(now);
        let is_recent = |time: Option<Instant>| is_within(time, RETENTION, now);
        let mut namespaces = std::mem::take(&mut self.entries);
        namespaces.retain(|namespace, entries| {
            let is_watched = self.watched_since(namespace).is_some();
            entries.retain(|_, entry| {
                entry.records.retain(|record| record.object.is_some() || is_recent(Some(record.received_at)));
                is_recent(entry.touched_at) || (is_watched && !entry.records.is_empty())
            });
            !entries.is_empty()
        });
        self.entries = namespaces;
    }

    fn entry(&self, scope: Scope<'_>) -> Option<&Entry<K>> {
        self.entries.get(scope.namespace)?.get(scope.cluster)
    }

    fn entry_mut(&mut self, scope: Scope<'_>) -> &mut Entry<K> {
        let entries = self.entries.entry(scope.namespace.to_owned()).or_default();
        entries.entry(scope.cluster.to_owned()).or_default()
    }
}

impl<K: Object> Entry<K> {
    fn objects(&self) -> impl Iterator<Item = &K> {
        self.records.iter().filter_map(|record| record.object.as_deref())
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.records.iter().position(|record| record.name == name)
    }

    fn invalidate(&mut self, now: Instant) {
        (self.invalidated_at, self.touched_at) = (Some(now), Some(now));
    }

    /// Stores the object or its tombstone, unless a newer state is known.
    fn update(&mut self, object: &K, exists: bool, now: Instant) {
        let Some(version) = parse_version(object.meta().resource_version.as_deref()) else {
            return self.invalidate(now);
        };
        let name = object.name_any();
        let position = self.position(&name);
        let is_newer = match position.map(|position| &self.records[position]) {
            Some(Record { version: stored, object: Some(_), .. }) => version >= *stored,
            Some(Record { version: deleted, object: None, .. }) => version > *deleted,
            None => version > self.list_version,
        };
        if is_newer {
            let object = exists.then(|| compact(object));
            self.records.retain(|record| record.name != name);
            self.records.push(Record { name, version, received_at: now, object });
        }
    }
}

impl<K: Object> Record<K> {
    fn new(object: Box<K>, received_at: Instant) -> Self {
        let version = parse_version(object.meta().resource_version.as_deref()).unwrap_or_default();
        Self { name: object.name_any(), version, received_at, object: Some(object) }
    }
}

fn scope_of<K: Object>(object: &K) -> Option<Scope<'_>> {
    Some(Scope { namespace: object.meta().namespace.as_deref()?, cluster: object.cluster_name()? })
}

fn is_within(time: Option<Instant>, age: Duration, now: Instant) -> bool {
    time.is_some_and(|time| now.saturating_duration_since(time) < age)
}

/// Copies the object without `managedFields`. The copy also lacks the spare capacity that deserialization leaves in
/// lists, which is more than half of a Pod.
pub(super) fn compact<K: kube::Resource + Clone>(object: &K) -> Box<K> {
    let mut object = Box::new(object.clone());
    object.meta_mut().managed_fields = None;
    object
}

/// Kubernetes guarantees numeric resource versions since 1.35, and earlier releases have them too.
fn parse_version(version: Option<&str>) -> Option<u64> {
    version?.parse().ok()
}
