//! Has kubelets try again at once what they would try again in ten seconds or more.
//!
//! A kubelet hears of its new Pod a moment before it may read the Pod's claim: the API server's node authorizer has yet to
//! hear of it, too, and answers "no relationship found between node and this object". In the next moment the volume is
//! there, but the Pod has been put back for 10 to 15 s (Kubernetes: kubelet, `backOffPeriod`), unless it changes. So it is
//! changed: by an annotation that tells when.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::Patch;
use serde_json::json;

use super::ground::{scheduled_at, scheduled_within};
use super::{Found, Kubernetes, failed};
use crate::reconcile::chain;

/// When the kubelet of this Pod was last made to try again.
const TRIED_AGAIN_AT: &str = "kvorum.dev/tried-again-at";

/// Most Pods have a container sooner after they were given a node, which is told in whole seconds; and of those that start
/// beside each other on one node, each takes as much longer.
const FIRST_AFTER: SignedDuration = SignedDuration::from_millis(1500);

/// So long a kubelet puts a Pod back at most.
const LAST_AFTER: SignedDuration = SignedDuration::from_secs(15);

impl Kubernetes {
    pub(super) async fn hurry(&self, found: &Found) {
        if found.cluster.spec.paused {
            return;
        }
        if !found.pods.values().any(|pod| is_due(pod, found.now, 1)) {
            return;
        }
        let starts_on = |pod: &Pod| starts(pod, found.now).then(|| node_of(pod).map(ToOwned::to_owned));
        let nodes = self.server.scan(&self.namespace, starts_on);
        let beside = |pod: &Pod| nodes.iter().filter(|node| node.as_deref() == node_of(pod)).count();
        for pod in found.pods.values().filter(|pod| is_due(pod, found.now, beside(pod))) {
            let patch =
                json!({ "metadata": { "uid": pod.uid(), "annotations": { TRIED_AGAIN_AT: found.now } } });
            let name = pod.name_any();
            match self.server.patch::<Pod>(self.scope(), &name, &Patch::Merge(&patch)).await {
                Ok(()) => {}
                Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => {}
                // It is tried again without us, only later.
                Err(error) => {
                    let error = failed(format!("request kubelet resync of Pod {name}"), error);
                    tracing::warn!(
                        namespace = self.namespace,
                        error = chain(&error),
                        "Pod startup may be delayed"
                    );
                }
            }
        }
    }
}

/// It was given a node a moment ago, and has no container. The longer it waits, the less often it is hurried; and whatever
/// keeps it for long is not helped by this. `beside` counts all that start on its node.
fn is_due(pod: &Pod, now: Timestamp, beside: usize) -> bool {
    let Some(scheduled_at) = scheduled_at(pod).filter(|_| starts(pod, now)) else { return false };
    let hurried_at = pod.annotations().get(TRIED_AGAIN_AT).and_then(|at| at.parse::<Timestamp>().ok());
    let first_after = FIRST_AFTER * i32::try_from(beside.max(1)).unwrap_or(i32::MAX);
    let after = hurried_at.map_or(first_after, |at| at.duration_since(scheduled_at) * 2);
    now.duration_since(scheduled_at) >= after
}

fn starts(pod: &Pod, now: Timestamp) -> bool {
    let mut containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    scheduled_within(pod, now, LAST_AFTER) && containers.all(|container| container.container_id.is_none())
}

fn node_of(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::{ContainerStatus, PodCondition, PodStatus};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).expect("a time")
    }

    /// A Pod that was given a node in second 100.
    fn pod(container: Option<&str>, hurried_at: Option<i64>) -> Pod {
        let mut pod = Pod::default();
        let annotation = hurried_at.map(|second| (TRIED_AGAIN_AT.to_owned(), at(second).to_string()));
        pod.metadata.annotations = Some(annotation.into_iter().collect());
        let scheduled = PodCondition {
            type_: "PodScheduled".to_owned(),
            status: "True".to_owned(),
            last_transition_time: Some(Time(at(100))),
            ..PodCondition::default()
        };
        let container =
            ContainerStatus { container_id: container.map(ToOwned::to_owned), ..ContainerStatus::default() };
        pod.status = Some(PodStatus {
            conditions: Some(vec![scheduled]),
            container_statuses: Some(vec![container]),
            ..PodStatus::default()
        });
        pod
    }

    #[test]
    fn a_pod_without_a_container_is_hurried_less_and_less_often() {
        let due = |container, hurried_at| -> Vec<i64> {
            let pod = pod(container, hurried_at);
            (95..130).filter(|second| is_due(&pod, at(*second), 1)).collect()
        };
        assert_eq!(due(None, None), (102..115).collect::<Vec<_>>());
        assert_eq!(due(None, Some(102)), (104..115).collect::<Vec<_>>());
        assert_eq!(due(None, Some(104)), (108..115).collect::<Vec<_>>());
        assert_eq!(due(None, Some(108)), [0; 0]);
        assert_eq!(due(Some("containerd://1"), None), [0; 0]);
        assert!(!is_due(&pod(None, None), at(105), 4), "four take longer than one");
        assert!(is_due(&pod(None, None), at(106), 4));
        assert!(!is_due(&Pod::default(), at(103), 1), "it has no node");
        let mut going = pod(None, None);
        going.metadata.deletion_timestamp = Some(Time(at(101)));
        assert!(!is_due(&going, at(103), 1));
    }
}
