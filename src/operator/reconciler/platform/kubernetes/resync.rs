//! Makes a kubelet retry a new Pod at once, instead of after its backoff of 10 to 15 seconds.
//!
//! A kubelet can see its new Pod before the node authorizer lets it read the Pod's PVC. It then fails with "no relationship
//! found between node and this object", and backs off until the Pod changes. So the operator changes an annotation.
//!
//! A kubelet can also miss a change of the address hints, and then writes their file only with the next sync of the Pod.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::Patch;
use kvorum_core::types::MemberId;
use kvorum_planner::observed::Observed;
use kvorum_planner::pod_status::{self, node, scheduled_at};
use kvorum_planner::rewrites::Verdict;
use serde_json::json;

use super::rewrites::{Written, optional};
use super::{Found, Kubernetes, failed};
use crate::objects::hints::has_hints_volume;
use crate::platform::chain;

/// The annotation with the time of the last request.
const TRIED_AGAIN_AT: &str = "kvorum.dev/tried-again-at";

/// Most Pods have a container this long after their scheduling time, which is in whole seconds. Each other Pod that is
/// starting on the node adds the same delay.
const FIRST_DELAY: SignedDuration = SignedDuration::from_millis(1500);

/// A kubelet syncs each Pod at least this often.
const KUBELET_PERIOD: SignedDuration = SignedDuration::from_secs(90);

/// The kubelet's longest backoff.
const BACKOFF_MAX: SignedDuration = SignedDuration::from_secs(15);

impl Kubernetes {
    pub(super) async fn request_resync(&self, found: &Found) {
        if found.cluster.spec.paused {
            return;
        }
        if !found.pods.values().any(|pod| is_due(pod, found.now, 1)) {
            return;
        }
        let starts_on =
            |pod: &Pod| awaits_container(pod, found.now).then(|| node(pod).map(ToOwned::to_owned));
        let nodes = self.server.scan(&self.namespace, starts_on);
        let starting_pods = |pod: &Pod| nodes.iter().filter(|other| other.as_deref() == node(pod)).count();
        for pod in found.pods.values().filter(|pod| is_due(pod, found.now, starting_pods(pod))) {
            self.resync(pod, found.now).await;
        }
    }

    /// Asks for a resync of each member that has no link to a new Pod, although that Pod's member is healthy.
    pub(super) async fn resync_missed_hints(&self, observed: &Observed, found: &Found) {
        let running =
            || found.pods.iter().filter_map(|(name, pod)| Some((observed.member(name).running()?, pod)));
        let is_new = |pod| pod_status::is_scheduled_within(pod, found.now, KUBELET_PERIOD);
        let new = running().filter(|(status, pod)| status.healthy && is_new(pod));
        let new: Vec<_> = new.map(|(status, _)| status.member).collect();
        let links: Vec<_> = observed.measured.iter().map(|link| (link.from, link.to)).collect();
        let unlinked = running().filter(|(status, _)| lacks_link(status.member, &new, &links));
        let pods: Vec<_> = unlinked.map(|(_, pod)| pod).collect();
        for pod in pods {
            if has_hints_volume(pod)
                && requested_at(pod).is_none_or(|at| found.now.duration_since(at) >= FIRST_DELAY)
            {
                self.resync(pod, found.now).await;
            }
        }
    }

    async fn resync(&self, pod: &Pod, now: Timestamp) {
        let patch = json!({ "metadata": { "uid": pod.uid(), "annotations": { TRIED_AGAIN_AT: now } } });
        let name = pod.name_any();
        let write = optional(format!("resync request of Pod {name}"), format!("Pod {name}"), &(), Some(pod));
        if self.check_write(&write) != Verdict::Send {
            return;
        }
        match self.server.patch::<Pod>(self.scope(), &name, &Patch::Merge(&patch)).await {
            Ok(stored) => drop(self.record_write(&write, &Written::new(&patch, &stored))),
            Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => {}
            // The kubelet retries by itself after its backoff.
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

fn lacks_link(member: MemberId, peers: &[MemberId], links: &[(MemberId, MemberId)]) -> bool {
    peers.iter().any(|peer| *peer != member && !links.contains(&(member, *peer)))
}

fn requested_at(pod: &Pod) -> Option<Timestamp> {
    pod.annotations().get(TRIED_AGAIN_AT)?.parse().ok()
}

/// Returns whether to request a resync of a new Pod without a container. The delay doubles with each request.
/// `starting_pods` counts the Pods that are starting on its node.
fn is_due(pod: &Pod, now: Timestamp, starting_pods: usize) -> bool {
    if !awaits_container(pod, now) {
        return false;
    }
    let Some(scheduled_at) = scheduled_at(pod) else { return false };
    let first_delay = FIRST_DELAY * i32::try_from(starting_pods.max(1)).unwrap_or(i32::MAX);
    let after = requested_at(pod).map_or(first_delay, |at| at.duration_since(scheduled_at) * 2);
    now.duration_since(scheduled_at) >= after
}

fn awaits_container(pod: &Pod, now: Timestamp) -> bool {
    pod_status::is_scheduled_within(pod, now, BACKOFF_MAX) && !pod_status::has_container(pod)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::{ContainerStatus, PodCondition, PodStatus};
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).expect("a time")
    }

    /// A Pod that was scheduled at second 100.
    fn pod(container: Option<&str>, requested_at: Option<i64>) -> Pod {
        let mut pod = Pod::default();
        let annotation = requested_at.map(|second| (TRIED_AGAIN_AT.to_owned(), at(second).to_string()));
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
    fn a_pod_without_a_container_is_resynced_less_and_less_often() {
        let due = |container, requested_at| -> Vec<i64> {
            let pod = pod(container, requested_at);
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
        let mut terminating = pod(None, None);
        terminating.metadata.deletion_timestamp = Some(Time(at(101)));
        assert!(!is_due(&terminating, at(103), 1));
    }

    #[test]
    fn only_the_member_that_cannot_dial_a_new_one_needs_its_hints_again() {
        let members @ [linked, unlinked, new] = [1, 2, 3].map(MemberId);
        let links = [(linked, new), (new, linked), (new, unlinked)];
        assert_eq!(members.map(|member| lacks_link(member, &[new], &links)), [false, true, false]);
        assert!(!lacks_link(unlinked, &[], &links));
    }
}
