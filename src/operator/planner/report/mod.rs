//! Computes the status and the events of a reconcile. The same observation and plan give the same status, so a steady
//! cluster causes no writes.

mod conditions;
mod capacity;
mod next_step;
mod copy;
mod data;
mod diagnosis;
mod facts;
mod feature_level;
mod history;
mod hold;
mod import;
mod in_place;
mod loss;
mod members;
mod memory;
mod network;
mod outcome;
mod placement;
mod protections;
mod recovery;
mod rollout;
mod storage;
mod tls;
mod volume_health;

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{
    Condition, ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus, Operation,
    OperationKind, Phase, Replaced,
};

pub use self::outcome::Outcome;
pub use self::outcome::Transfers;
pub use super::condition::Event;
use super::condition::bounded;
use super::feature::cluster_level;
use super::names::selector;
use super::observed::Observed;
use super::observed::membership::Membership;
use super::plan::bootstrap_status;
use super::reason::{Reason, TO_THE_SECOND, WaitingOn};
use super::step::{Plan, Step};
use super::timing;
use crate::assess::assess;
use crate::hold::{Hold, Scope};
use crate::reason::RecoveryStage;
use crate::reported::EventReason;

/// The status and the event that a reconcile publishes.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    pub status: KvorumClusterStatus,
    /// Set for each step, and when the reason for waiting changes outside a routine rolling update.
    pub event: Option<Event>,
}

impl Report {
    /// Returns a Warning for each problem that `previous` did not show and [`Report::event`] does not cover, and
    /// events for what happens beside the plan, such as the end of a restore in place or a repair.
    pub fn warnings(&self, previous: &KvorumClusterStatus) -> Vec<Event> {
        let is_problem = |condition: &&Condition| match condition.kind {
            ConditionType::QuotaPressure
            | ConditionType::TenantPressure
            | ConditionType::Degraded
            | ConditionType::QuorumLost => condition.status == ConditionStatus::True,
            ConditionType::AuthReady => matches!(
                condition.reason,
                ConditionReason::AuthFailed
                    | ConditionReason::AuthWithoutTLS
                    | ConditionReason::PasswordUnavailable
                    | ConditionReason::SharedCertificateIsUser
            ),
            ConditionType::ConnectionSecretsReady => matches!(
                condition.reason,
                ConditionReason::ConnectionSecretFailed | ConditionReason::ConsentMissing
            ),
            ConditionType::TenantsReady => matches!(
                condition.reason,
                ConditionReason::TenantsFailed | ConditionReason::DefaultsNotApplied
            ),
            // If it is false, a pending change or Degraded has the Warning.
            ConditionType::FeatureLevelReady => {
                (condition.status, condition.reason)
                    == (ConditionStatus::True, ConditionReason::MembersTooOld)
            }
            ConditionType::TLSReady => tls::is_warning(condition.reason),
            ConditionType::Progressing => condition.reason == ConditionReason::AwaitingConfirmation,
            ConditionType::WayBackAvailable => condition.reason == ConditionReason::WayBackLost,
            ConditionType::PlacementSafe => {
                matches!(
                    condition.reason,
                    ConditionReason::QuorumOnOneNode | ConditionReason::QuorumInOneZone
                )
            }
            _ => false,
        };
        let mut warnings: Vec<Event> = Vec::new();
        for problem in self.status.conditions.iter().filter(is_problem) {
            let reason = format!("{:?}", problem.reason);
            let is_known =
                previous.conditions.iter().filter(is_problem).any(|old| old.message == problem.message);
            if !is_known && self.event.iter().chain(&warnings).all(|event| event.reason != reason) {
                warnings.push(Event { warning: true, reason, note: problem.message.clone() });
            }
        }
        let skipped = import::warning(previous, &self.status)
            .filter(|new| self.event.iter().chain(&warnings).all(|event| event.reason != new.reason));
        warnings.extend(skipped);
        warnings.extend(in_place::result_event(previous, &self.status));
        warnings.extend(loss::event(previous, &self.status));
        warnings.extend(volume_health::events(previous, &self.status));
        warnings.extend(protections::events(previous, &self.status));
        warnings.extend(recovery::spent_event(previous, &self.status));
        warnings.extend(storage::events(previous, &self.status));
        let changes =
            self.status.pending_changes.iter().filter(|change| !previous.pending_changes.contains(change));
        warnings.extend(changes.filter_map(|change| {
            let note = change.describe_blocked()?;
            // Asking for a confirmation is the first step of every restore in place. A refusal has its own event.
            Some(Event {
                warning: change.field != in_place::FIELD,
                reason: EventReason::ChangeBlocked.into(),
                note,
            })
        }));
        warnings
    }
}

/// Returns what `status.endpoints` will be.
pub fn endpoints(observed: &Observed) -> Vec<String> {
    tls::endpoints(observed, &members::members(observed, Membership::of(observed).as_ref(), None))
}

/// Returns the status, and an event if something has changed.
pub fn report(observed: &Observed, outcome: Outcome<'_>) -> Report {
    report_with_transfers(observed, outcome, &Transfers::decide(observed))
}

/// Like [`report`], for a caller that also acts on the decisions about jobs.
pub fn report_with_transfers(observed: &Observed, outcome: Outcome<'_>, transfers: &Transfers) -> Report {
    let membership = Membership::of(observed);
    let is_restarting = rollout::is_restarting(observed, membership.as_ref(), outcome);
    let restart;
    let outcome = match outcome {
        Outcome::Planned { effective, plan, failed, refused } if is_restarting => {
            restart = rollout::as_part_of_update(plan);
            Outcome::Planned { effective, plan: &restart, failed, refused }
        }
        outcome => outcome,
    };
    let members = members::members(observed, membership.as_ref(), outcome.plan().map(|plan| &plan.step));
    let ready = members::healthy_voters(observed, membership.as_ref());
    let hold = hold::find(observed, outcome);
    let hold = hold.as_ref();
    let scope = hold.map(|hold| hold.scope);
    let pending = match outcome {
        _ if scope == Some(Scope::Cluster) => Vec::new(),
        Outcome::Refused { .. } => observed.last_status.pending_changes.clone(),
        Outcome::Planned { effective, .. } => {
            let unconfirmed = in_place::pending(observed, &transfers.in_place.status);
            members::pending_changes(effective, observed).into_iter().chain(unconfirmed).collect()
        }
    };
    let conditions = conditions::conditions(
        observed,
        membership.as_ref(),
        outcome,
        &pending,
        transfers,
        hold,
        is_restarting,
    );
    let (restore, migration) = import::status(observed, transfers.import.as_ref());
    let pending_confirmation = transfers.import.as_ref().and_then(|decision| decision.confirmation.clone());
    let operation = operation(observed, outcome);
    let is_ready = conditions
        .iter()
        .any(|condition| (condition.kind, condition.status) == (ConditionType::Ready, ConditionStatus::True));
    // The status must forget a discarded cluster before its successor can bootstrap.
    let discarded = outcome.plan().is_some_and(Plan::has_discarded);
    let status = KvorumClusterStatus {
        observed_generation: observed.generation,
        phase: hold
            .and_then(Hold::phase)
            .or_else(|| Some(import::phase(observed, phase(&conditions, outcome)))),
        restore,
        migration,
        cluster_id: match scope {
            // With the ID of volumes that are not adopted, the next reconcile would skip the bootstrap.
            Some(Scope::Volumes | Scope::Cluster) => observed.last_status.cluster_id.clone(),
            _ if discarded => None,
            _ => observed.cluster_id().map(|id| id.to_string()),
        },
        epoch: Some(observed.epoch())
            .filter(|epoch| !epoch.is_first() && !discarded)
            .map(|epoch| epoch.to_string()),
        recovery: recovery::recovery(
            observed,
            membership.as_ref(),
            outcome,
            transfers.in_place.sources.clone(),
        ),
        founding: match outcome {
            Outcome::Refused { .. } => observed.last_status.founding.clone(),
            Outcome::Planned { effective, plan, .. } => bootstrap_status(effective, observed, plan),
        },
        leader: members.iter().find(|member| member.leader).map(|member| member.name.clone()),
        endpoints: tls::endpoints(observed, &members),
        binding: crate::connection::binding(observed),
        default_tls: assess(observed).protections().default_tls,
        tls: tls::status(observed),
        connection_secrets: observed.connection_secrets.filled.iter().cloned().collect(),
        version: members::common_version(observed),
        kvorum_version: if discarded { None } else { members::release(observed, membership.as_ref()) },
        feature_level: if discarded {
            None
        } else {
            cluster_level(observed).and_then(|level| level.0.try_into().ok())
        },
        auth: crate::auth::status(observed),
        credentials_secret: crate::auth::uses_credentials(observed)
            .then(|| crate::auth::credentials_secret_name(&observed.cluster.name)),
        image: observed.last_status.image.clone(),
        provisioned_size: members::provisioned_size(observed),
        storage: if discarded { None } else { storage::usage(observed) },
        memory: if discarded { None } else { memory::status(observed) },
        auto_grow: Some(transfers.space.status.clone()).filter(|status| *status != Default::default()),
        protections: crate::protection::sections_to_publish(observed),
        disabled_protections: protections::disabled(observed),
        declared_tenants: crate::tenants::declared(observed),
        replicas: members::voters(&members, membership.as_ref()),
        ready_members: Some(format!("{ready}/{}", observed.spec.replicas)),
        selector: Some(selector(&observed.cluster.name)),
        next_ordinal: i32::try_from(observed.first_unused_ordinal()).unwrap_or(i32::MAX),
        pending_changes: pending,
        waiting: outcome
            .plan()
            .zip(operation.as_ref())
            .is_some_and(|(plan, operation)| is_waiting(plan, operation)),
        manual_action: (outcome
            .plan()
            .and_then(|plan| plan.waiting_on.as_ref()?.manual_action())
            .map(bounded))
        .or_else(|| Some(pending_confirmation.as_ref()?.message.clone())),
        pending_confirmation,
        spent_confirmation: observed.spent_confirmation(),
        operation,
        history: history::history(observed, outcome.plan()),
        timing: timing::decided(observed, is_ready),
        replaced: replaced(observed, membership.as_ref(), outcome),
        quarantined: members::quarantined(observed),
        in_place_restore: None,
        next_step: None,
        capacity: if discarded { None } else { capacity::status(observed) },
        leader_move: crate::plan::leader_move(observed, outcome.plan()),
        restarted_for: members::restarted_for(observed),
        revision_floor: in_place::revision_floor(observed, outcome.plan()),
        last_loss: loss::last_loss(observed, &transfers.in_place, outcome.plan().is_some()),
        rebalance_retry_time: placement::retry_time(observed, membership.as_ref(), outcome),
        facts: Some(facts::facts(observed, membership.as_ref(), outcome)),
        members,
        conditions,
    };
    let mut status = in_place::apply(observed, transfers.in_place.status.clone(), status);
    status.next_step =
        next_step::advice(&status, outcome.plan(), hold, observed.now).map(|advice| advice.to_status());
    let status = defer_next_ordinal(status, &observed.last_status);
    let is_quiet = outcome.plan().is_some_and(|plan| rollout::is_quiet_wait(plan, is_restarting));
    let event = event(observed, &status, outcome).filter(|event| event.warning || !is_quiet);
    Report { status, event }
}

/// Defers a change of `nextOrdinal` until the status changes anyway. Until then, its source still exists.
fn defer_next_ordinal(mut status: KvorumClusterStatus, before: &KvorumClusterStatus) -> KvorumClusterStatus {
    let next_ordinal = std::mem::replace(&mut status.next_ordinal, before.next_ordinal);
    if status != *before {
        status.next_ordinal = next_ordinal;
    }
    status
}

/// Returns the status of a cluster that could not be observed for `age` because of `why`. The conditions become
/// unknown, and the other fields keep their last values.
pub fn unseen(before: &KvorumClusterStatus, now: Timestamp, age: Duration, why: &str) -> Report {
    let since = now.saturating_sub(age).unwrap_or(now);
    let note = format!(
        "the operator has been unable to observe the cluster since {}: {why}",
        since.strftime(TO_THE_SECOND)
    );
    let conditions = conditions::unseen(before, now, &note);
    let event = Event { warning: true, reason: format!("{:?}", ConditionReason::StaleView), note };
    Report { status: KvorumClusterStatus { conditions, ..before.clone() }, event: Some(event) }
}

fn operation(observed: &Observed, outcome: Outcome<'_>) -> Option<Operation> {
    let Outcome::Planned { plan, failed, .. } = outcome else { return None };
    let kind = plan.operation?;
    let before = observed.last_status.operation.as_ref().filter(|before| before.kind == kind);
    // `retime` limits each of its restarts from this time, so it must not inherit that of an earlier update.
    let begins_retiming = |before: &Operation| {
        plan.reason == Reason::NoLeaderWithOldTiming && before.reason != plan.reason.to_string()
    };
    let started_at =
        before.filter(|before| !begins_retiming(before)).and_then(|before| before.started_at.clone());
    let step = match &plan.step {
        Step::Nothing => wait_step(plan).to_owned(),
        step => step.to_string(),
    };
    let waiting_on = plan.waiting_on.as_ref().map(ToString::to_string);
    let now = Operation {
        kind,
        member: plan.member.as_ref().map(ToString::to_string),
        step: bounded(step),
        reason: bounded(plan.reason.to_string()),
        waiting_on: failed
            .map(|failed| failed.strip_prefix(&format!("{}: ", plan.step)).unwrap_or(failed))
            .map(|failed| format!("a retry after error: {failed}"))
            .or(waiting_on)
            .map(bounded),
        started_at: started_at.or(Some(Time(observed.now))),
    };
    // The wait after a step was published with that step.
    let continues = |before: &&Operation| {
        let step = before.step.clone();
        plan.step == Step::Nothing && **before == Operation { step, ..now.clone() }
    };
    Some(before.filter(continues).cloned().unwrap_or(now))
}

fn wait_step(plan: &Plan) -> &'static str {
    plan.waiting_on.as_ref().map_or("wait", WaitingOn::summary)
}

/// Returns false while `operation` still shows the last action, so that the wait after it costs no status write.
fn is_waiting(plan: &Plan, operation: &Operation) -> bool {
    plan.step == Step::Nothing && operation.step == wait_step(plan)
}

/// Returns the replaced members, including the one that this plan removes. A retry adds no second entry.
fn replaced(observed: &Observed, membership: Option<&Membership<'_>>, outcome: Outcome<'_>) -> Vec<Replaced> {
    let mut all = observed.last_status.replaced.clone();
    let removal = match outcome.plan() {
        Some(Plan { step: Step::Remove { member, .. }, reason, .. }) => Some((member, reason)),
        _ => None,
    };
    // A member that the user asked to replace has not failed.
    if let Some((member, reason @ Reason::MemberFailed { .. })) = removal {
        let learner = membership
            .and_then(|membership| membership.member(member))
            .is_some_and(|member| member.listed.learner);
        let member = member.to_string();
        if all.iter().all(|replaced| replaced.member != member) {
            all.push(Replaced {
                member,
                because: bounded(reason.to_string()),
                at: Time(observed.now),
                learner,
            });
        }
    }
    let excess = all.len().saturating_sub(REPLACED_MAX);
    all.split_off(excess)
}

/// The schema's limit for `status.replaced`.
const REPLACED_MAX: usize = 16;

fn phase(conditions: &[kvorum_api::Condition], outcome: Outcome<'_>) -> Phase {
    let is = |kind, status| {
        conditions.iter().any(|condition| condition.kind == kind && condition.status == status)
    };
    let is_restarting = conditions.iter().any(|condition| {
        (condition.kind, condition.reason) == (ConditionType::Available, ConditionReason::Rolling)
    });
    let Some(plan) = outcome.plan() else { return Phase::Refused };
    match (&plan.reason, plan.operation) {
        (Reason::Deleting, _) => Phase::Deleting,
        (Reason::Paused, _) => Phase::Paused,
        (Reason::Halted { .. }, _) => Phase::Halted,
        (Reason::Hibernated, None) => Phase::Hibernated,
        (_, Some(OperationKind::Hibernate | OperationKind::Wake)) => Phase::Changing,
        (Reason::FoundingRefused { .. }, _) => Phase::Refused,
        (_, Some(OperationKind::Form)) => Phase::Forming,
        _ if is(ConditionType::Available, ConditionStatus::Unknown) => Phase::Pending,
        _ if is(ConditionType::Available, ConditionStatus::False) && !is_restarting => Phase::Unavailable,
        _ if is(ConditionType::Degraded, ConditionStatus::True) => Phase::Degraded,
        (_, Some(_)) => Phase::Changing,
        _ => Phase::Running,
    }
}

/// Returns an event for a new step, a new wait, or a change of the Ready condition.
fn event(observed: &Observed, status: &KvorumClusterStatus, outcome: Outcome<'_>) -> Option<Event> {
    let before = observed.last_status.operation.as_ref();
    let now = status.operation.as_ref();
    let key = |operation: Option<&Operation>| {
        operation
            .cloned()
            .map(|Operation { member, step, reason, waiting_on, .. }| (member, step, reason, waiting_on))
    };
    if let (Some(plan), Some(operation)) = (outcome.plan(), now) {
        if key(before) == key(now) {
            return None;
        }
        // The wait that always follows the step is omitted.
        let led_to = plan.step.leads_to().map(|waits| waits.to_string());
        let waits = operation.waiting_on.as_ref().filter(|waits| Some(*waits) != led_to.as_ref());
        let waits = waits.map(|waits| format!("; waiting for {waits}")).unwrap_or_default();
        let halted = matches!(plan.reason, Reason::Halted { .. });
        let (reason, note) = match &plan.step {
            Step::Nothing if halted => {
                (format!("{:?}", ConditionReason::Halted), format!("{}{waits}", plan.reason))
            }
            Step::Nothing => (EventReason::Waiting.into(), format!("{}{waits}", plan.reason)),
            step @ Step::Hibernate { .. } if plan.reason != Reason::Hibernated => {
                (EventReason::Stop.into(), format!("{step}: {}{waits}", plan.reason))
            }
            step => (step.kind().to_owned(), format!("{step}: {}{waits}", plan.reason)),
        };
        let needs_user =
            matches!(plan.waiting_on, Some(WaitingOn::ManualAction { .. } | WaitingOn::Retry { .. }));
        // The servers routinely refuse a membership change until their connections are stable.
        let failed =
            matches!(outcome, Outcome::Planned { failed: Some(_), .. }) && !plan.step.changes_membership();
        let is_damage = matches!(
            plan.reason,
            Reason::MemberFailed { .. }
                | Reason::PodTerminated { .. }
                | Reason::InitialMemberNodeGone { .. }
                | Reason::RetryBootstrap { .. }
                | Reason::BeginEmpty { .. }
                | Reason::StandbyLost
                | Reason::Recover { stage: RecoveryStage::Begun { .. }, .. }
        );
        return Some(Event { warning: halted || needs_user || failed || is_damage, reason, note });
    }
    if let Some(Plan { step, reason: reason @ Reason::PreferredZone { .. }, .. }) = outcome.plan() {
        return Some(Event {
            warning: false,
            reason: step.kind().to_owned(),
            note: format!("{step}: {reason}"),
        });
    }
    let ready = |status: &KvorumClusterStatus| {
        let condition = status.conditions.iter().find(|condition| condition.kind == ConditionType::Ready);
        condition.map(|condition| (condition.status, condition.reason, condition.message.clone()))
    };
    let (state, reason, message) = ready(status)?;
    let unchanged = ready(&observed.last_status).is_some_and(|(was, why, _)| (was, why) == (state, reason));
    // A routine sync of owned resources causes no event when it ends.
    if unchanged && before.is_none_or(|before| before.kind == OperationKind::Maintain) {
        return None;
    }
    // Endpoints normally lag behind new Pods. A lasting gap raises a warning through Degraded.
    if reason == ConditionReason::NoEndpoints {
        return None;
    }
    let warning = state != ConditionStatus::True
        && reason != ConditionReason::AuthPending
        && reason != ConditionReason::ConnectionSecretPending
        && reason != ConditionReason::Maintaining
        && reason != ConditionReason::Hibernated
        && reason != ConditionReason::VerifyingBackup
        && reason != ConditionReason::RestoringInPlace
        && !import::is_progress(reason);
    Some(Event { warning, reason: format!("{reason:?}"), note: message })
}

#[cfg(test)]
pub(crate) mod tests;
