//! Changes the membership, and issues bootstrap grants.

use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{Error, Role};
use kvorum_core::membership::rules::HEALTH_INTERVAL;
use kvorum_core::reason::ReasonCode;
use kvorum_core::types::MemberId;
use kvorum_planner::observed::Observed;
use kvorum_planner::step::{Grant, Step};
use tokio::time::{Instant, sleep};

use super::clients::Members;
use crate::platform::PlatformError;

/// A membership change waits for a quorum.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const DRAIN_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// A member was not stopped or removed, because the planner no longer chose that after a second probe.
#[derive(Debug, thiserror::Error)]
#[error("the cluster has changed since this step was planned, so the member stays for now")]
pub(crate) struct PlanChanged;

/// Returns the URL of member `id` if it may have requests that can still finish. A busy member can miss the operator's
/// probe, so a connection to the leader is enough.
fn url_to_drain(id: MemberId, observed: &Observed) -> Option<&str> {
    let name = observed.name_by_id(id)?;
    let is_connected = observed.links.as_ref().is_some_and(|links| links.up.contains(&id));
    let may_serve = match observed.member(&name).running() {
        Some(status) => !status.learner && (status.healthy || is_connected),
        None => is_connected,
    };
    if may_serve { observed.member(&name).client_url() } else { None }
}

/// Repeats a drain that is refused with `unhealthy cluster`, until a new connection would have become stable.
///
/// The planner has checked the leader's connections, but the member checks its own, which can be younger. If the member
/// still refuses, it cannot reach another voter, and that must not block its removal.
async fn retry_refused_drain<F>(drain: impl Fn() -> F) -> Result<(), Error>
where
    F: Future<Output = Result<(), Error>>,
{
    let deadline = Instant::now() + HEALTH_INTERVAL + DRAIN_RETRY_INTERVAL;
    loop {
        match drain().await {
            Err(error)
                if error.reason() == Some(ReasonCode::UnhealthyCluster) && Instant::now() < deadline =>
            {
                sleep(DRAIN_RETRY_INTERVAL).await;
            }
            result => return result,
        }
    }
}

/// Returns whether the membership change failed because it had already been made.
fn is_already_applied(error: &Error) -> bool {
    matches!(
        error.reason(),
        Some(ReasonCode::MemberNotFound | ReasonCode::PeerUrlsExist | ReasonCode::NotLearner)
    )
}

/// Returns whether the failed membership change can never take effect. After any other error it still may.
pub fn is_refusal(error: &PlatformError) -> bool {
    let Some(error) = error.source.downcast_ref::<Error>() else { return error.source.is::<PlanChanged>() };
    let rejections = [
        ReasonCode::NotEnoughStarted,
        ReasonCode::UnhealthyCluster,
        ReasonCode::LearnerNotReady,
        ReasonCode::TooManyLearners,
        ReasonCode::MembershipChanged,
        ReasonCode::MembershipManaged,
        ReasonCode::CredentialRejected,
    ];
    error.is_unsent() || error.reason().is_some_and(|code| rejections.contains(&code))
}

impl Members {
    /// Issues the bootstrap grants.
    ///
    /// # Errors
    /// Fails if a member rejects its grant, as it does if its data directory was wiped meanwhile.
    pub async fn grant(&self, grants: &[Grant], observed: &Observed) -> Result<(), PlatformError> {
        let requests = grants.iter().map(|grant| async move {
            let fail =
                |error| PlatformError::new(format!("issue a bootstrap grant to {}", grant.member), error);
            let url = observed.member(&grant.member).client_url();
            let client = self.client(url.ok_or(Error::NoEndpoint).map_err(fail)?).map_err(fail)?;
            client.issue_grant(&grant.directory_id).await.map_err(fail)
        });
        join_all(requests).await.into_iter().collect()
    }

    /// Drains the clients of member `id`, and then performs `step`, which removes that member.
    ///
    /// A drain can take seconds, so `confirm` must then find that the step is still right.
    /// If the removal fails, the member serves again at once. A failed drain never blocks the removal.
    pub(crate) async fn drain_and_remove(
        &self,
        id: MemberId,
        step: &Step,
        observed: &Observed,
        confirm: impl Future<Output = Result<(), PlatformError>>,
    ) -> Result<(), PlatformError> {
        let Some(url) = self.drain(id, observed).await else { return self.change(step, observed).await };
        let result = match confirm.await {
            Ok(()) => self.change(step, observed).await,
            Err(error) => Err(error),
        };
        if result.is_err()
            && let Ok(client) = self.client(url)
        {
            // If this fails too, the drain expires.
            let _ = client.as_manager().cancel_drain(id).await;
        }
        result
    }

    /// Returns the member's URL if a drain may have begun.
    async fn drain<'a>(&self, id: MemberId, observed: &'a Observed) -> Option<&'a str> {
        let url = url_to_drain(id, observed)?;
        let client = self.client(url).ok()?.as_manager();
        if let Err(error) = retry_refused_drain(|| client.drain_member(id)).await {
            tracing::warn!(url, %error, "failed to drain a member's clients before its removal");
        }
        // The member closes this connection too. A probe that met the close would report the member as unhealthy.
        self.disconnect(url);
        Some(url)
    }

    /// Performs a step through the leader: AddLearner, UpdatePeerUrl, Promote, Remove or MoveLeader.
    ///
    /// # Errors
    /// Fails if the change was rejected or its outcome is unknown. The next reconcile observes the outcome.
    pub async fn change(&self, step: &Step, observed: &Observed) -> Result<(), PlatformError> {
        let fail = |error: Error| PlatformError::new(step.to_string(), error);
        let client = self.leader(observed).map_err(fail)?.with_call_timeout(CHANGE_TIMEOUT).as_manager();
        // The servers reject the change if the membership is no longer the one that it was planned on.
        let seen = observed.list().and_then(|list| list.seen);
        let done = match step {
            Step::AddLearner { peer_url, .. } => {
                client.add_member(std::slice::from_ref(peer_url), Role::Learner, seen).await.map(drop)
            }
            Step::UpdatePeerUrl { id, peer_url, .. } => {
                client.update_member(*id, std::slice::from_ref(peer_url), seen).await.map(drop)
            }
            Step::Promote { id, .. } => client.promote_member(*id, seen).await.map(drop),
            Step::Remove { id, .. } => client.remove_member(*id, seen).await.map(drop),
            Step::MoveLeader { to_id, .. } => client.move_leader(*to_id).await.map(drop),
            Step::Nothing
            | Step::Apply { .. }
            | Step::Annotate { .. }
            | Step::Form { .. }
            | Step::ServeDiscovery { .. }
            | Step::EndDiscovery
            | Step::Grant { .. }
            | Step::Start(_)
            | Step::Stop { .. }
            | Step::Restart { .. }
            | Step::ReleaseVolume { .. }
            | Step::Hibernate { .. }
            | Step::Dismantle { .. } => Ok(()),
        };
        match done {
            Err(error) if is_already_applied(&error) => Ok(()),
            done => done.map_err(fail),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_planner::observed::{Links, Member, MemberPod, PodState, Volume, VolumeAnnotations};

    #[test]
    fn a_member_that_misses_a_probe_is_drained_if_the_leader_reaches_it() {
        let id = MemberId(7);
        let mut observed = Observed::empty();
        let annotations = VolumeAnnotations { member_id: Some(id), ..VolumeAnnotations::unknown(&observed) };
        let pod = MemberPod {
            state: PodState::Running,
            has_restarted: false,
            settings: Default::default(),
            is_inspect_only: false,
            client_url: Some("http://db-0".to_owned()),
            ready: true,
            left_service_at: None,
            node: None,
            created: None,
            has_default_compaction: true,
            quota_outdated: false,
            restart: None,
            sidecar_failure: None,
            file_restore: None,
        };
        let volume = Volume::usable(Some(annotations));
        observed.members =
            Member::join([(observed.member_name(0), pod)], [(observed.member_name(0), volume)]);
        assert_eq!(url_to_drain(id, &observed), None);
        observed.links = Some(Links { up: [id].into(), settled: [id].into() });
        assert_eq!(url_to_drain(id, &observed), Some("http://db-0"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_drain_is_repeated_only_while_a_connection_can_become_stable() {
        for (reason, refused_for, is_drained, seconds) in [
            (ReasonCode::UnhealthyCluster, Duration::ZERO, true, 0),
            (ReasonCode::UnhealthyCluster, HEALTH_INTERVAL, true, 5),
            (ReasonCode::UnhealthyCluster, Duration::MAX, false, 5),
            (ReasonCode::NotEnoughStarted, Duration::MAX, false, 0),
        ] {
            let started = Instant::now();
            let refusal = Error::Answered {
                endpoint: "db-0".into(),
                code: kvorum_client::Code::Unavailable,
                text: String::new(),
                reason: Some(reason),
            };
            let drain =
                || async { if started.elapsed() < refused_for { Err(refusal.clone()) } else { Ok(()) } };
            assert_eq!(retry_refused_drain(drain).await.is_ok(), is_drained, "{reason:?} {refused_for:?}");
            assert_eq!(started.elapsed().as_secs(), seconds, "{reason:?} {refused_for:?}");
        }
    }

    #[test]
    fn membership_errors_are_classified_by_their_code() {
        for (reason, text, applied, refused) in [
            (Some(ReasonCode::MembershipChanged), "reworded", false, true),
            (Some(ReasonCode::MemberNotFound), "reworded", true, false),
            (Some(ReasonCode::Unknown), "etcdserver: unhealthy cluster", false, false),
            (None, "etcdserver: request timed out", false, false),
        ] {
            let error = Error::Answered {
                endpoint: "db-0".into(),
                code: kvorum_client::Code::Unknown,
                text: text.into(),
                reason,
            };
            assert_eq!(is_already_applied(&error), applied, "{reason:?} {text}");
            assert_eq!(is_refusal(&PlatformError::new("promote", error)), refused, "{reason:?} {text}");
        }
    }
}
