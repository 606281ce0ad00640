//! Keeps a third party's eviction from coinciding with a [`Disruption`].
//!
//! | Step | Why it is enough |
//! |---|---|
//! | Raise `minAvailable` to all voters | The API server grants no eviction until the disruption controller has seen the new spec, and the controller then allows none |
//! | Read the budget's `disruptedPods` | An eviction that was granted earlier is listed there until the controller has seen its Pod go |
//! | List the Pods | They show every eviction that is no longer listed |
//! | Stop or remove the voter | |
//! | Lower `minAvailable`, as drift | It waits until the controller no longer counts that voter. It needs no memory, so it also follows a crash |
//!
//! The Eviction API cannot do this. It refuses to restart one of two members, fails if a second budget selects the Pod,
//! waits for a disruption controller that is stuck, and does not cover a removal.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use kube::api::Patch;
use kvorum_planner::disruption::Disruption;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::MemberName;
use kvorum_planner::pod_status;

use super::cache::Freshness;
use super::perform::is_refusal;
use super::{Found, Kubernetes, failed};
use crate::objects;
use crate::platform::{Evicted, PlatformError};

/// The disruption controller forgets an eviction whose Pod is not deleted within this time.
const EVICTION_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

type Pods = BTreeMap<MemberName, Pod>;

impl Kubernetes {
    /// Closes the budget, and fails with [`Evicted`] if another voter has been evicted since `found` was read.
    pub(super) async fn close_budget(
        &self,
        disruption: &Disruption,
        effective: &EffectiveSpec,
        found: &Found,
    ) -> Result<(), PlatformError> {
        if let Some(live) = found.budgets.get(&effective.name) {
            self.raise_min_available(live, disruption, effective).await?;
        }
        let budget = self.api::<PodDisruptionBudget>().get_opt(&effective.name).await;
        let budget = budget.map_err(|error| failed("read the PodDisruptionBudget", error))?;
        self.server.invalidate::<Pod>(self.scope());
        let pods = self.by_member(self.read("list Pods", Freshness::Listed).await?);
        match find_evicted(disruption, &found.pods, &pods, budget.as_ref(), found.now) {
            Some(voter) => {
                Err(PlatformError::new(format!("stop {}", disruption.member), Evicted(voter.clone())))
            }
            None => Ok(()),
        }
    }

    /// An admission policy may forbid a budget that allows no eviction. That must not stop every rolling update.
    async fn raise_min_available(
        &self,
        live: &PodDisruptionBudget,
        disruption: &Disruption,
        effective: &EffectiveSpec,
    ) -> Result<(), PlatformError> {
        let voters = u32::try_from(disruption.voters.len()).unwrap_or(u32::MAX);
        let closed =
            objects::budget(effective, voters.max(min_available(live)), objects::selects_learners(live));
        let patch = Patch::Apply(&closed);
        match self
            .patch::<PodDisruptionBudget>(&effective.name, &patch, "close the PodDisruptionBudget")
            .await
        {
            Err(error) if is_refusal(&error) => {
                tracing::warn!(
                    namespace = self.namespace,
                    name = self.name,
                    error = %error.source,
                    "API server refused to close the PodDisruptionBudget"
                );
                Ok(())
            }
            result => result.map(drop),
        }
    }
}

/// Returns another voter whose Pod was running in `planned`, and is now gone or about to go.
fn find_evicted<'a>(
    disruption: &'a Disruption,
    planned: &Pods,
    current: &Pods,
    budget: Option<&PodDisruptionBudget>,
    now: Timestamp,
) -> Option<&'a MemberName> {
    disruption.others().find(|voter| {
        let Some(before) = planned.get(*voter).filter(|pod| !pod_status::is_terminating(pod)) else {
            return false;
        };
        current.get(*voter).is_none_or(|pod| {
            pod.uid() != before.uid()
                || pod_status::is_terminating(pod)
                || budget.is_some_and(|budget| has_granted_eviction(budget, pod, now))
        })
    })
}

/// The budget lists Pods by name, so an entry that is older than the Pod is about its predecessor.
fn has_granted_eviction(budget: &PodDisruptionBudget, pod: &Pod, now: Timestamp) -> bool {
    let disrupted = budget.status.as_ref().and_then(|status| status.disrupted_pods.as_ref());
    let Some(evicted_at) = disrupted.and_then(|pods| pods.get(&pod.name_any())) else { return false };
    pod.creation_timestamp().is_none_or(|created| created < *evicted_at)
        && now.duration_since(evicted_at.0) < EVICTION_TIMEOUT
}

/// Returns the `minAvailable` to apply now. It stays above `wanted` while the disruption controller may still count a
/// Pod that is not a ready voter, because the controller would allow one eviction too many.
pub(super) fn next_min_available(
    live: Option<&PodDisruptionBudget>,
    wanted: u32,
    voters: &BTreeSet<MemberName>,
    pods: &Pods,
) -> u32 {
    let Some((live, status)) = live.and_then(|live| Some((live, live.status.as_ref()?))) else {
        return wanted;
    };
    let is_ready = |pod: &&Pod| pod_status::ready(pod).is_some() && !pod_status::is_terminating(pod);
    let ready = voters.iter().filter_map(|voter| pods.get(voter)).filter(is_ready).count();
    let has_caught_up = status.observed_generation >= live.metadata.generation
        && usize::try_from(status.current_healthy.unwrap_or(0)).is_ok_and(|counted| counted <= ready);
    if has_caught_up { wanted } else { wanted.max(min_available(live)) }
}

fn min_available(budget: &PodDisruptionBudget) -> u32 {
    match budget.spec.as_ref().and_then(|spec| spec.min_available.as_ref()) {
        Some(IntOrString::Int(count)) => u32::try_from(*count).unwrap_or(0),
        Some(IntOrString::String(_)) | None => 0,
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use serde_json::{Value, from_value, json};

    use super::super::tests::member;
    use super::*;

    const CREATED: &str = "2026-01-01T00:00:00Z";

    fn pods() -> Pods {
        let pod = |ordinal| {
            let name = member(ordinal).to_string();
            let metadata = json!({ "name": name, "uid": name, "creationTimestamp": CREATED });
            let status = json!({ "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] });
            (member(ordinal), from_value(json!({ "metadata": metadata, "status": status })).unwrap())
        };
        (0..3).map(pod).collect()
    }

    fn terminate(pods: &mut Pods, ordinal: u32) {
        pods.get_mut(&member(ordinal)).unwrap().metadata.deletion_timestamp =
            Some(Time(Timestamp::UNIX_EPOCH));
    }

    /// Returns a closed budget of generation 2.
    fn closed(observed_generation: i64, healthy: i32, disrupted: &Value) -> PodDisruptionBudget {
        let status = json!({
            "observedGeneration": observed_generation, "currentHealthy": healthy, "disruptedPods": disrupted,
            "desiredHealthy": 3, "disruptionsAllowed": 0, "expectedPods": 3,
        });
        from_value(
            json!({ "metadata": { "generation": 2 }, "spec": { "minAvailable": 3 }, "status": status }),
        )
        .unwrap()
    }

    fn evicted(planned: &Pods, current: &Pods, disrupted: &Value) -> Option<u32> {
        let disruption = Disruption {
            member: member(0),
            voters: (0..3).map(member).collect(),
            probed_at: Default::default(),
        };
        let now = "2026-01-01T01:00:00Z".parse().unwrap();
        find_evicted(&disruption, planned, current, Some(&closed(1, 3, disrupted)), now)
            .map(MemberName::ordinal)
    }

    #[test]
    fn an_eviction_is_found_at_each_of_its_stages() {
        let planned = pods();
        let mut current = pods();
        let none = json!({});
        assert_eq!(evicted(&planned, &current, &none), None);
        assert_eq!(evicted(&planned, &current, &json!({ "db-2": "2026-01-01T00:59:59Z" })), Some(2));
        terminate(&mut current, 2);
        assert_eq!(evicted(&planned, &current, &none), Some(2));
        current.remove(&member(2));
        assert_eq!(evicted(&planned, &current, &none), Some(2));
        current = pods();
        current.get_mut(&member(2)).unwrap().metadata.uid = Some("next".into());
        assert_eq!(evicted(&planned, &current, &none), Some(2));
    }

    #[test]
    fn only_an_eviction_that_the_plan_has_missed_counts() {
        let mut pods = pods();
        assert_eq!(
            evicted(&pods, &pods, &json!({ "db-0": "2026-01-01T00:59:59Z" })),
            None,
            "the member itself"
        );
        assert_eq!(evicted(&pods, &pods, &json!({ "db-2": "2026-01-01T00:30:00Z" })), None, "it has expired");
        let recreated = pods.get_mut(&member(2)).unwrap();
        recreated.metadata.creation_timestamp = Some(Time("2026-01-01T00:59:30Z".parse().unwrap()));
        assert_eq!(evicted(&pods, &pods, &json!({ "db-2": "2026-01-01T00:59:29Z" })), None, "an earlier Pod");
        terminate(&mut pods, 1);
        assert_eq!(evicted(&pods, &pods, &json!({})), None, "the plan has seen it");
    }

    #[test]
    fn the_budget_opens_once_the_controller_no_longer_counts_the_voter() {
        let voters = (0..3).map(member).collect();
        let mut pods = pods();
        let next = |observed_generation, healthy, voters: &BTreeSet<_>, pods: &Pods| {
            next_min_available(Some(&closed(observed_generation, healthy, &json!({}))), 2, voters, pods)
        };
        assert_eq!(next(2, 3, &voters, &pods), 2, "the operator crashed before it stopped the voter");
        assert_eq!(next(1, 3, &voters, &pods), 3, "the controller is stuck");
        assert_eq!(next(2, 3, &(0..2).map(member).collect(), &pods), 3, "a removed member is still counted");
        terminate(&mut pods, 0);
        assert_eq!([3, 2].map(|healthy| next(2, healthy, &voters, &pods)), [3, 2]);
    }
}
