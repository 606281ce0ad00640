//! Makes the members forward to the source for as long as `spec.bootstrap.migrate.forward` is set.

use kvorum_api::{ConditionReason, ImportPhase, SwitchMode};

use super::{Action, Decision, JobKind, StandbyPhase, blocker, command, job_failure};
use crate::assess::assess;
use crate::auth;
use crate::job::policy::FORWARD;
use crate::job::{Request, Run, Supervised};
use crate::observed::Observed;

pub(super) fn decide(observed: &Observed, decision: &mut Decision) {
    let Some(migrate) = assess(observed).origin().migration() else { return };
    let is_following = decision.status.import.phase == ImportPhase::Following;
    if is_following && observed.is_forwarding() {
        let message = if decision.status.switch.as_ref().is_some_and(|switch| switch.returned) {
            "the source is the primary again; move the clients back to it and set spec.bootstrap.migrate.forward to \
             false, or switch again with the step Promote"
        } else {
            "the cluster passes requests to the source; move the clients here, check \
             status.migration.switch.secondsWithoutDirectWrites, then copy status.migration.promotionToken to \
             spec.bootstrap.migrate.promotionToken"
        };
        decision.set(ImportPhase::Following, ConditionReason::Forwarding, message);
    }
    let (Some(jobs), Some(standby)) = (&observed.import.jobs, &observed.import.standby) else { return };
    let mode = decision.status.switch.as_ref().map_or(SwitchMode::Idle, |switch| switch.mode);
    let is_needed = mode == if migrate.forward { SwitchMode::Idle } else { SwitchMode::Forwarding };
    let request = command::forward(migrate, observed.spec.auth.is_some() || auth::is_omitted(observed));
    let key = if is_needed { request.key.as_str() } else { "" };
    let Supervised { run, remove } =
        FORWARD.supervise(jobs.get(&JobKind::Forward), Request::new("", Some(key)), observed.now);
    decision.actions.extend(remove.then_some(Action::Remove(JobKind::Forward)));
    let problem = match run {
        Run::Failed(cause) => Some(job_failure(&cause).message),
        Run::Starting(cause) => cause.map(|cause| job_failure(cause).message),
        Run::Absent if is_needed && blocker(observed).is_none() && !jobs.contains_key(&JobKind::Promote) => {
            let is_prepared = standby.phase == StandbyPhase::Following
                && observed.pods().all(|(_, pod)| pod.settings.knows_source());
            decision.actions.extend((is_prepared || !migrate.forward).then_some(Action::Start(request)));
            observed.import.start_failures.get(&JobKind::Forward).map(|cause| cause.message.clone())
        }
        _ => None,
    };
    let verb = if migrate.forward { "start" } else { "stop" };
    match problem {
        _ if !is_following || !is_needed => {}
        Some(cause) => {
            let message = super::promotion::name_fields(&format!("cannot {verb} forwarding: {cause}"));
            decision.set(ImportPhase::Following, ConditionReason::ForwardingRefused, message);
        }
        None => {
            let message = format!("waiting to {verb} forwarding");
            decision.set(ImportPhase::Following, ConditionReason::ImportPending, message);
        }
    }
}
