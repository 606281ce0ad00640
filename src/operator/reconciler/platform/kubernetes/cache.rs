//! What is known of the objects of one kind in one namespace: the last list, and what was told since.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use kube::{Resource, ResourceExt};

/// A watch that hears nothing any more is found out after this, and an API server whose own view hangs.
const LIST_EVERY: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Cache<K> {
    /// By name.
    known: HashMap<String, Known<K>>,
    /// The version of the last list. Resource versions count through all objects of a kind (Kubernetes: API concepts,
    /// resource versions).
    as_of: u64,
    /// When the last list was asked for.
    listed_at: Option<Instant>,
    /// When it came out that something may be missing.
    doubted_at: Option<Instant>,
}

#[derive(Debug)]
struct Known<K> {
    version: u64,
    told_at: Instant,
    /// None once it is gone.
    object: Option<K>,
}

impl<K> Default for Cache<K> {
    fn default() -> Self {
        Self { known: HashMap::new(), as_of: 0, listed_at: None, doubted_at: None }
    }
}

impl<K: Resource + Clone> Cache<K> {
    /// What was asked for at `at` and is all there is as of `version`, but for what was told meanwhile. What was told
    /// before counts for nothing, whatever its version: they go back when Kubernetes is restored from a backup.
    pub(super) fn list(&mut self, at: Instant, version: Option<&str>, objects: Vec<K>) {
        self.as_of = number(version).unwrap_or_default();
        self.known.retain(|_, known| known.told_at >= at && known.version > self.as_of);
        for object in objects {
            let name = object.name_any();
            let version = number(object.meta().resource_version.as_deref()).unwrap_or_default();
            let listed = Known { version, told_at: at, object: Some(lean(object)) };
            self.known.entry(name).or_insert(listed);
        }
        self.listed_at = Some(at);
    }

    /// The object is, or was when it went. A watch may be behind the last list, and behind the answer to a write.
    pub(super) fn tell(&mut self, now: Instant, object: &K, is_there: bool) {
        let Some(version) = number(object.meta().resource_version.as_deref()) else { return self.doubt(now) };
        let is_news = match self.known.get(&object.name_any()) {
            Some(Known { version: known, object: Some(_), .. }) => version >= *known,
            Some(Known { version: gone, object: None, .. }) => version > *gone,
            None => version > self.as_of,
        };
        if is_news {
            let told = Known { version, told_at: now, object: is_there.then(|| lean(object.clone())) };
            self.known.insert(object.name_any(), told);
        }
    }

    /// Something may have happened that nobody has told.
    pub(super) fn doubt(&mut self, now: Instant) {
        self.doubted_at = Some(now);
    }

    /// For whoever looks now the last list has to have been asked for after this moment.
    pub(super) fn too_old(&self, now: Instant) -> Option<Instant> {
        now.checked_sub(LIST_EVERY).max(self.doubted_at)
    }

    pub(super) fn is_listed_after(&self, moment: Option<Instant>) -> bool {
        self.listed_at > moment
    }

    /// Nobody has looked for a while.
    pub(super) fn is_idle(&self, now: Instant) -> bool {
        !self.is_listed_after(now.checked_sub(LIST_EVERY))
    }

    /// What `read` makes of those that are there.
    pub(super) fn read<T>(&self, read: impl Fn(&K) -> Option<T>) -> Vec<T> {
        self.known.values().filter_map(|known| read(known.object.as_ref()?)).collect()
    }
}

/// Who set which field is half of an object, and nobody here reads it.
fn lean<K: Resource>(mut object: K) -> K {
    object.meta_mut().managed_fields = None;
    object
}

/// Kubernetes allows to compare them as numbers since 1.35, and they always were.
fn number(version: Option<&str>) -> Option<u64> {
    version?.parse().ok()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;

    use super::*;

    fn pod(name: &str, version: &str) -> Pod {
        let mut pod = Pod::default();
        pod.metadata.name = Some(name.to_owned());
        pod.metadata.resource_version = Some(version.to_owned());
        pod
    }

    fn known(cache: &Cache<Pod>) -> Vec<String> {
        let all = cache.read(|pod| Some(pod.clone())).into_iter();
        let mut all: Vec<_> = all
            .map(|pod| format!("{}@{}", pod.name_any(), pod.resource_version().unwrap_or_default()))
            .collect();
        all.sort();
        all
    }

    #[test]
    fn of_a_list_and_what_was_told_the_newer_holds() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        cache.list(now, Some("10"), vec![pod("a", "3"), pod("b", "9")]);
        cache.tell(now, &pod("a", "11"), true);
        cache.tell(now, &pod("b", "8"), true);
        cache.tell(now, &pod("c", "12"), true);
        cache.tell(now, &pod("d", "7"), true);
        assert_eq!(known(&cache), ["a@11", "b@9", "c@12"], "d went before the list");
        cache.tell(now, &pod("a", "13"), false);
        // The answers to writes of before.
        cache.tell(now, &pod("a", "11"), true);
        cache.tell(now, &pod("a", "13"), true);
        assert_eq!(known(&cache), ["b@9", "c@12"]);
    }

    #[test]
    fn a_list_holds_but_for_what_was_told_since_it_was_asked_for() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut cache = Cache::default();
        cache.list(at(0), Some("10"), vec![pod("a", "3"), pod("b", "9")]);
        cache.tell(at(1), &pod("a", "12"), true);
        // Asked for in second 2, answered as of 14.
        cache.tell(at(2), &pod("b", "15"), false);
        cache.tell(at(2), &pod("c", "16"), true);
        cache.list(at(2), Some("14"), vec![pod("b", "9"), pod("d", "14")]);
        assert_eq!(known(&cache), ["c@16", "d@14"]);
        // Restored from a backup.
        cache.list(at(3), Some("4"), vec![pod("a", "3")]);
        cache.tell(at(3), &pod("a", "5"), true);
        assert_eq!(known(&cache), ["a@5"]);
    }

    #[test]
    fn a_list_is_good_until_it_is_old_or_something_may_be_missing() {
        let mut cache = Cache::<Pod>::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let is_good = |cache: &Cache<Pod>, now| cache.is_listed_after(cache.too_old(at(now)));
        assert!(!is_good(&cache, 0), "there is none");
        cache.list(at(0), Some("7"), Vec::new());
        assert!(is_good(&cache, 4));
        assert!(!is_good(&cache, 5));
        cache.doubt(at(1));
        assert!(!is_good(&cache, 2));
        cache.list(at(2), Some("7"), Vec::new());
        assert!(is_good(&cache, 3));
        // No number: nobody can say which is the newer.
        cache.tell(at(3), &pod("a", "seventeen"), true);
        assert!(!is_good(&cache, 3));
    }
}
