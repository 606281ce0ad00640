//! Filters the watch events of a cluster's objects, so that only relevant changes trigger a reconcile.

use std::collections::HashMap;
use std::future::ready;

use futures::{Stream, TryStreamExt};
use kube::Resource;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher::{self, Event};

use crate::platform::kubernetes::{ApiServer, Object};

/// Watches the clusters' objects in one namespace, or in all. Yields an object when it is deleted, or when the value that
/// `read` returns for it changes. The resulting reconcile sees that change.
pub(super) fn changes<K: Object, R>(
    server: &ApiServer,
    namespace: Option<&str>,
    read: impl Fn(&K) -> R + Send + 'static,
) -> impl Stream<Item = watcher::Result<K>> + Send + 'static
where
    R: PartialEq + Send + 'static,
{
    let mut known = Known::default();
    server.watch::<K>(namespace).try_filter_map(move |event| ready(Ok(known.update(event, &read))))
}

/// The value that `read` last returned for each object.
struct Known<K: Resource<DynamicType = ()>, R>(HashMap<ObjectRef<K>, R>);

impl<K: Resource<DynamicType = ()>, R> Default for Known<K, R> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Resource<DynamicType = ()>, R: PartialEq> Known<K, R> {
    fn update(&mut self, event: Event<K>, read: impl Fn(&K) -> R) -> Option<K> {
        match event {
            Event::Apply(object) | Event::InitApply(object) => {
                let key = ObjectRef::from_obj(&object);
                let value = read(&object);
                let is_known = self.0.get(&key) == Some(&value);
                self.0.insert(key, value);
                (!is_known).then_some(object)
            }
            Event::Delete(object) => {
                self.0.remove(&ObjectRef::from_obj(&object));
                Some(object)
            }
            // A restarted watch may have missed events.
            Event::Init => {
                self.0.clear();
                None
            }
            Event::InitDone => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::{
        ContainerState, ContainerStateRunning, ContainerStatus, Pod, PodStatus,
    };
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
    use kube::ResourceExt;

    use super::*;
    use crate::platform::kubernetes::news;

    fn pod(version: u32, phase: &str, host: Option<&str>) -> Pod {
        let mut pod = Pod::default();
        pod.metadata.name = Some("db-0".to_owned());
        pod.metadata.resource_version = Some(version.to_string());
        pod.metadata.owner_references = Some(vec![OwnerReference::default()]);
        let running =
            ContainerState { running: Some(ContainerStateRunning::default()), ..Default::default() };
        let container =
            ContainerStatus { name: "member".into(), state: Some(running), ..ContainerStatus::default() };
        pod.status = Some(PodStatus {
            phase: Some(phase.to_owned()),
            host_ip: host.map(ToOwned::to_owned),
            container_statuses: (phase == "Running").then(|| vec![container]),
            ..PodStatus::default()
        });
        pod
    }

    #[test]
    fn only_relevant_changes_trigger_a_reconcile() {
        let mut known = Known::default();
        let mut changed_version =
            |event| known.update(event, news::of_pod).and_then(|pod: Pod| pod.resource_version());
        let events = [
            Event::Init,
            Event::InitApply(pod(1, "Pending", None)),
            Event::InitDone,
            // The kubelet has accepted the Pod.
            Event::Apply(pod(2, "Pending", Some("10.0.0.1"))),
            Event::Apply(pod(3, "Running", Some("10.0.0.1"))),
            Event::Apply(pod(4, "Running", Some("10.0.0.2"))),
            Event::Delete(pod(5, "Running", None)),
            Event::Apply(pod(6, "Running", None)),
            // The watch restarts.
            Event::Init,
            Event::InitApply(pod(6, "Running", None)),
        ];
        let versions: Vec<_> = events.into_iter().filter_map(&mut changed_version).collect();
        assert_eq!(versions, ["1", "3", "5", "6", "6"]);
    }
}
