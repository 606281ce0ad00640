//! What the status says of recoveries: what the next one is decided on, the one in progress, and
//! those that were. Written only when it changes, so that a steady cluster writes nothing.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{
    LogPosition, NewerSource, OperationKind, Recovered, RecoveryPlan, RecoveryStatus, RecoverySurvivor,
    RecoveryVerdict,
};
use kvorum_core::recovery::{self, LogId, Verdict};

use super::outcome::Outcome;
use crate::auth::is_locked_out;
use crate::condition::bounded;
use crate::observed::Observed;
use crate::observed::membership::Membership;
use crate::plan::{compare_with_backups, record, record_change, take_back};
use crate::reason::{Reason, RecoveryStage};

/// As the schema bounds `status.recovery.history`.
const HISTORY_MAX: usize = 16;

pub(super) fn recovery(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    outcome: Outcome<'_>,
) -> Option<RecoveryStatus> {
    let mut status = observed.last_status.recovery.clone().unwrap_or_default();
    match (membership, outcome) {
        (_, Outcome::Refused { .. }) => {}
        (Some(membership), Outcome::Planned { plan, effective, refused, .. }) => {
            status.since = None;
            status.plan = None;
            record(effective, membership, &plan.step, refused, &mut status);
            let whole = membership.voters() == effective.replicas
                && membership.healthy_voters() == effective.replicas;
            if let Some(last) = status.history.last_mut().filter(|last| last.whole_at.is_none() && whole) {
                last.whole_at = Some(Time(observed.now));
            }
        }
        (None, Outcome::Planned { plan, effective, .. }) => {
            take_back(effective, &mut status);
            record_change(observed, &mut status);
            let excused = matches!(
                plan.operation,
                Some(OperationKind::Form | OperationKind::Hibernate | OperationKind::Wake)
            );
            // Whoever pauses the operator may recover by hand meanwhile; what comes of it is waited for anew.
            if observed.spec.hibernate || plan.reason == Reason::Paused || is_locked_out(observed) {
                status.since = None;
            } else if observed.cluster_id().is_some() && !excused && status.since.is_none() {
                status.since = Some(Time(observed.now));
            }
            in_progress(observed, &plan.reason, &mut status);
            if super::is_discarded(plan) {
                status = RecoveryStatus { history: status.history, ..RecoveryStatus::default() };
            }
        }
    }
    (status != RecoveryStatus::default()).then_some(status)
}

fn in_progress(observed: &Observed, reason: &Reason, status: &mut RecoveryStatus) {
    match reason {
        Reason::Recover { stage: RecoveryStage::Begun { automatic }, plan: Some(plan), .. } => {
            let at = Time(observed.now);
            let started = RecoveryPlan { begun: Some(at.clone()), ..published(observed, status, plan) };
            let verdict = status.plan.insert(started).verdict;
            status.last_position = Some(entry(plan.source.position.last()));
            status.history.push(Recovered {
                plan: plan.id.to_string(),
                source: plan.source.name.clone(),
                verdict,
                automatic: *automatic,
                at,
                whole_at: None,
            });
            let over = status.history.len().saturating_sub(HISTORY_MAX);
            status.history.drain(..over);
        }
        Reason::Recover { plan: Some(plan), .. } => status.plan = Some(published(observed, status, plan)),
        Reason::Recover { stage: RecoveryStage::Rebuilding { .. }, .. } => {}
        // Nothing was decided on while nothing may be changed, or something around the members comes first.
        Reason::Paused | Reason::Hibernated | Reason::Deleting | Reason::Drift => {}
        _ if is_locked_out(observed) => {}
        _ => status.plan = None,
    }
}

fn published(observed: &Observed, status: &RecoveryStatus, plan: &recovery::Plan) -> RecoveryPlan {
    let survivors = plan.survivors.iter().map(|survivor| RecoverySurvivor {
        member: survivor.name.clone(),
        last: entry(survivor.position.last()),
        committed: entry(survivor.position.committed()),
        checksum: bounded(&survivor.position.checksum),
    });
    let recorded = status.membership.iter().flat_map(|membership| &membership.voters);
    let name_of = |id: &String| {
        let held = recorded.clone().find(|voter| voter.id == *id && !voter.name.is_empty());
        held.map_or_else(|| id.clone(), |voter| voter.name.clone())
    };
    let given_up = plan.diverging.iter().map(|tail| {
        let recovery::DivergingTail { name, from, last } = tail;
        format!("entries {from} to {} of {name} (last term {})", last.index, last.term)
    });
    // By name; the plan has them by identity.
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
        verdict: if why.is_empty() { verdict(&plan.verdict) } else { RecoveryVerdict::LossPossible },
        why,
        backups,
        survivors: survivors.collect(),
        absent: absent.into_iter().collect(),
        given_up: given_up.map(bounded).collect(),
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

fn entry(id: LogId) -> LogPosition {
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    LogPosition { term: number(id.term.0), index: number(id.index.0) }
}
