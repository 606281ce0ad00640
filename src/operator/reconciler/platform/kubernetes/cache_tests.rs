//! Races between the watch, lists and write responses in the cache.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use super::cache::Freshness::{Listed, Watched};
use super::cache::{Cache, Scope};
use crate::objects::CLUSTER_LABEL;

const DB: Scope<'_> = Scope { namespace: "prod", cluster: "db" };
const MQ: Scope<'_> = Scope { namespace: "prod", cluster: "mq" };

fn at(seconds: u64) -> Instant {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    *START + Duration::from_secs(seconds)
}

/// The first two letters of the name select the cluster.
pub(super) fn pod(name: &str, version: &str) -> Pod {
    let mut pod = Pod::default();
    pod.metadata.name = Some(name.to_owned());
    pod.metadata.namespace = Some("prod".to_owned());
    pod.metadata.resource_version = Some(version.to_owned());
    pod.labels_mut().insert(CLUSTER_LABEL.to_owned(), name[..2].to_owned());
    pod
}

fn watched(namespace: Option<&str>, pods: &[Pod]) -> Cache<Pod> {
    let mut cache = Cache::default();
    cache.begin_watch(namespace, at(0));
    pods.iter().for_each(|pod| cache.add_initial(namespace, pod));
    cache.finish_initial_list(namespace, at(0));
    cache
}

fn contents(cache: &Cache<Pod>, scope: Scope<'_>) -> Vec<String> {
    let describe = |pod: &Pod| format!("{}@{}", pod.name_any(), pod.resource_version().unwrap());
    let mut all: Vec<_> = cache.objects(scope).map(describe).collect();
    all.sort();
    all
}

#[test]
fn a_running_watch_serves_its_namespace_without_lists() {
    let mut cache = watched(Some("prod"), &[pod("db-0", "3"), pod("mq-0", "4")]);
    cache.store_event(&pod("db-1", "5"), true, at(86_400));
    assert!(cache.is_fresh(DB, Watched, at(86_400)));
    assert_eq!(contents(&cache, DB), ["db-0@3", "db-1@5"]);
    assert_eq!(contents(&cache, MQ), ["mq-0@4"]);
    assert!(cache.is_fresh(Scope { cluster: "new", ..DB }, Watched, at(1)));
    assert!(!cache.is_fresh(Scope { namespace: "test", ..DB }, Watched, at(1)));
    assert!(!cache.is_fresh(DB, Listed, at(1)));
}

#[test]
fn without_a_watch_a_list_is_used_for_five_seconds() {
    let mut cache = watched(None, &[pod("db-0", "3")]);
    cache.end_watch(None);
    assert!(!cache.is_fresh(DB, Watched, at(1)));
    cache.store_list(DB, Some("7"), Vec::new(), at(1), at(2));
    assert_eq!([5, 6].map(|now| cache.is_fresh(DB, Watched, at(now))), [true, false]);
    assert!(!cache.is_fresh(MQ, Watched, at(2)));
}

#[test]
fn invalidation_affects_one_cluster_until_its_next_list() {
    let mut cache = watched(None, &[pod("db-0", "3"), pod("mq-0", "4")]);
    cache.invalidate(DB, at(2));
    assert_eq!([DB, MQ].map(|scope| cache.is_fresh(scope, Watched, at(2))), [false, true]);
    cache.store_list(DB, Some("7"), Vec::new(), at(1), at(3));
    assert!(!cache.is_fresh(DB, Watched, at(3)), "the list was requested too early");
    cache.store_list(DB, Some("7"), Vec::new(), at(3), at(3));
    assert!(cache.is_fresh(DB, Watched, at(60)));
    cache.store_event(&pod("db-0", "seventeen"), true, at(61));
    assert!(!cache.is_fresh(DB, Watched, at(61)), "the version cannot be compared");
}

#[test]
fn the_higher_version_wins() {
    let mut cache = watched(None, &[]);
    cache.store_list(DB, Some("10"), vec![pod("db-a", "3"), pod("db-b", "9")], at(1), at(1));
    for (name, version) in [("db-a", "11"), ("db-b", "8"), ("db-c", "12"), ("db-d", "7")] {
        cache.store_event(&pod(name, version), true, at(2));
    }
    assert_eq!(contents(&cache, DB), ["db-a@11", "db-b@9", "db-c@12"], "db-d was deleted before the list");
    cache.store_event(&pod("db-a", "13"), false, at(3));
    cache.store_response(&pod("db-a", "11"), at(1), at(4));
    cache.store_response(&pod("db-a", "13"), at(1), at(4));
    assert_eq!(contents(&cache, DB), ["db-b@9", "db-c@12"]);
}

#[test]
fn a_list_keeps_only_changes_that_overtook_it() {
    let mut cache = watched(None, &[pod("db-a", "3"), pod("db-b", "9")]);
    cache.store_event(&pod("db-a", "12"), true, at(1));
    cache.store_event(&pod("db-b", "15"), false, at(3));
    cache.store_event(&pod("db-c", "16"), true, at(3));
    cache.store_list(DB, Some("14"), vec![pod("db-b", "9"), pod("db-d", "14")], at(2), at(4));
    assert_eq!(contents(&cache, DB), ["db-c@16", "db-d@14"]);
    // Kubernetes was restored from a backup.
    cache.store_list(DB, Some("4"), vec![pod("db-a", "3")], at(5), at(5));
    cache.store_event(&pod("db-a", "5"), true, at(6));
    assert_eq!(contents(&cache, DB), ["db-a@5"]);
}

#[test]
fn a_restarted_watch_replaces_everything_that_no_request_raced_with() {
    let mut cache = watched(None, &[pod("db-0", "30"), pod("db-1", "31"), pod("mq-0", "32")]);
    cache.begin_watch(None, at(10));
    assert!(!cache.is_fresh(DB, Watched, at(10)));
    cache.store_response(&pod("mq-1", "6"), at(11), at(11));
    cache.add_initial(None, &pod("db-1", "5"));
    cache.finish_initial_list(None, at(12));
    assert_eq!(contents(&cache, DB), ["db-1@5"]);
    assert_eq!([DB, MQ].map(|scope| cache.is_fresh(scope, Watched, at(12))), [true, false]);
    cache.store_response(&pod("db-2", "4"), at(9), at(13));
    assert!(!cache.is_fresh(DB, Watched, at(13)), "db-2 may have been deleted before the initial list");
}

#[test]
fn a_relabelled_object_invalidates_its_previous_cluster() {
    let mut cache = watched(None, &[pod("db-0", "3")]);
    let mut moved = pod("db-0", "4");
    moved.labels_mut().insert(CLUSTER_LABEL.to_owned(), "mq".to_owned());
    cache.store_event(&moved, true, at(1));
    assert_eq!([DB, MQ].map(|scope| cache.is_fresh(scope, Watched, at(1))), [false, true]);
}

#[test]
fn entries_that_nothing_updates_are_freed() {
    let mut cache = Cache::default();
    cache.store_list(DB, Some("3"), vec![pod("db-0", "3")], at(0), at(0));
    cache.store_list(MQ, Some("4"), vec![pod("mq-0", "4")], at(600), at(600));
    assert_eq!(cache.objects_in("prod").map(ResourceExt::name_any).collect::<Vec<_>>(), ["mq-0"]);
}
