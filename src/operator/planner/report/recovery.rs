//! `status.recovery`: the facts that a quorum-loss recovery would be planned from, the recovery in progress, and past
//! recoveries. It does not change in a steady cluster.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{
    CheckedSource, KvorumClusterStatus, LogPosition, NewerSource, OperationKind, Recovered, RecoveryPlan,
    RecoveryStatus, RecoverySurvivor, RecoveryVerdict,
};
use kvorum_core::recovery::{self, LogId, Verdict};

use super::outcome::Outcome;
use crate::auth::is_locked_out;
use crate::condition::{Event, bounded};
use crate::names::CONFIRM_EMPTY;
use crate::observed::Observed;
use crate::observed::membership::Membership;
use crate::plan::{compare_with_backups, record, record_change, withdraw_proof};
use crate::reason::{Reason, RecoveryStage};
use crate::reported::EventReason;

/// The schema's limit for `status.recovery.history`.
const HISTORY_MAX: usize = 16;

pub(super) fn recovery(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    outcome: Outcome<'_>,
    sources: Option<Vec<CheckedSource>>,
) -> Option<RecoveryStatus> {
    let mut status = RecoveryStatus { sources, ..observed.last_status.recovery.clone().unwrap_or_default() };
    match (membership, outcome) {
        (_, Outcome::Refused { .. }) => {}
        (Some(membership), Outcome::Planned { plan, effective, refused, .. }) => {
            status.since = None;
            status.plan = None;
            record(effective, membership, &plan.step, refused, &mut status);
            let is_recovered = membership.voters() == effective.replicas
                && membership.healthy_voters() == effective.replicas;
            if let Some(last) =
                status.history.last_mut().filter(|last| last.whole_at.is_none() && is_recovered)
            {
                last.whole_at = Some(Time(observed.now));
            }
        }
        (None, Outcome::Planned { plan, effective, .. }) => {
            withdraw_proof(effective, &mut status);
            record_change(observed, &mut status);
            let expects_no_quorum = matches!(
                plan.operation,
                Some(OperationKind::Form | OperationKind::Hibernate | OperationKind::Wake)
            );
            // The user may recover by hand during a pause, so the wait for a quorum starts again afterwards.
            if observed.hibernates() || plan.reason == Reason::Paused || is_locked_out(observed) {
                status.since = None;
            } else if observed.cluster_id().is_some() && !expects_no_quorum && status.since.is_none() {
                status.since = Some(Time(observed.now));
            }
            record_progress(observed, &plan.reason, &mut status);
            if plan.has_discarded() {
                status = RecoveryStatus { history: status.history, ..RecoveryStatus::default() };
            }
        }
    }
    (status != RecoveryStatus::default()).then_some(status)
}

/// Returns an event if the cluster that the user has given up has a quorum after all.
pub(super) fn spent_event(previous: &KvorumClusterStatus, status: &KvorumClusterStatus) -> Option<Event> {
    let spent = status.spent_confirmation.as_ref().filter(|spent| !spent.removed)?;
    let is_new = previous.spent_confirmation.as_ref() != Some(spent)
        && status.cluster_id.as_ref() == Some(&spent.value);
    is_new.then(|| Event {
        warning: true,
        reason: EventReason::ConfirmationSpent.into(),
        note: format!(
            "cluster {} keeps its data, and {CONFIRM_EMPTY} no longer counts; remove that annotation",
            spent.value
        ),
    })
}

fn record_progress(observed: &Observed, reason: &Reason, status: &mut RecoveryStatus) {
    match reason {
        Reason::Recover { stage: RecoveryStage::Begun { automatic }, plan: Some(plan), .. } => {
            let at = Time(observed.now);
            let started = RecoveryPlan { begun: Some(at.clone()), ..to_status(observed, status, plan) };
            let verdict = status.plan.insert(started).verdict;
            status.last_position = Some(log_position(plan.source.position.last()));
            status.history.push(Recovered {
                plan: plan.id.to_string(),
                source: plan.source.name.clone(),
                verdict,
                automatic: *automatic,
                at,
                whole_at: None,
            });
            let excess = status.history.len().saturating_sub(HISTORY_MAX);
            status.history.drain(..excess);
        }
        Reason::Recover { plan: Some(plan), .. } => status.plan = Some(to_status(observed, status, plan)),
        Reason::Recover { stage: RecoveryStage::Rebuilding { .. }, .. } => {}
        // These reasons come before the rules for a recovery, so they say nothing about its plan.
        Reason::Paused | Reason::Hibernated | Reason::Deleting | Reason::Drift => {}
        _ if is_locked_out(observed) => {}
        _ => status.plan = None,
    }
}

fn to_status(observed: &Observed, status: &RecoveryStatus, plan: &recovery::Plan) -> RecoveryPlan {
    let survivors = plan.survivors.iter().map(|survivor| RecoverySurvivor {
        member: survivor.name.clone(),
        last: log_position(survivor.position.last()),
        committed: log_position(survivor.position.committed()),
        checksum: bounded(&survivor.position.checksum),
    });
    let voters = status.membership.iter().flat_map(|membership| &membership.voters);
    let name_of = |id: &String| {
        let named = voters.clone().find(|voter| voter.id == *id && !voter.name.is_empty());
        named.map_or_else(|| id.clone(), |voter| voter.name.clone())
    };
    let discarded = plan.diverging.iter().map(|tail| {
        let recovery::DivergingTail { name, from, last } = tail;
        format!("entries {from} to {} of {name} (last term {})", last.index, last.term)
    });
    // The plan identifies the absent members by ID, and the status shows their names.
    let absent: BTreeSet<_> = plan.absent.iter().map(name_of).collect();
    let backups = compare_with_backups(observed, plan);
    let newer_backup = backups.iter().filter(|compared| compared.newer == NewerSource::Backup);
    let newer_backup = newer_backup.map(|_| "a backup has later revisions than the source".to_owned());
    let why: Vec<_> =
        plan.verdict.why().iter().map(|doubt| bounded(doubt.to_string())).chain(newer_backup).collect();
    RecoveryPlan {
        id: plan.id.to_string(),
        epoch: plan.next_epoch().to_string(),
        source: plan.source.name.clone(),
        revision: plan.source.position.revision,
        verdict: if why.is_empty() { verdict(&plan.verdict) } else { RecoveryVerdict::LossPossible },
        why,
        backups,
        survivors: survivors.collect(),
        absent: absent.into_iter().collect(),
        given_up: discarded.map(bounded).collect(),
        token: plan.token().map(|token| token.to_string()).unwrap_or_default(),
        begun: None,
    }
}

fn verdict(verdict: &Verdict) -> RecoveryVerdict {
    match verdict {
        Verdict::Lossless => RecoveryVerdict::Lossless,
        Verdict::LossPossible { .. } => RecoveryVerdict::LossPossible,
    }
}

fn log_position(id: LogId) -> LogPosition {
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    LogPosition { term: number(id.term.0), index: number(id.index.0) }
}
