//! Draws the actions of all sequences from a seed, and names the cases that they exercise. No I/O.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::action::{
    Action, Answer, Intent, Manifest, Operator, Refusal, Section, Setup, Source, Target, Tool,
};
use super::model::{Expectation, Goal, Model, Tls};

/// One sequence runs for each of these.
const SETUPS: [Setup; 5] = [
    Setup { tool: Tool::Kubectl, replicas: 1, has_backups: true },
    Setup { tool: Tool::Helm4, replicas: 1, has_backups: true },
    Setup { tool: Tool::Helm3, replicas: 1, has_backups: true },
    Setup { tool: Tool::Kubectl, replicas: 1, has_backups: true },
    Setup { tool: Tool::Kubectl, replicas: 3, has_backups: false },
];

/// A short run cannot have all cases, so the search for them ends after this many sequences.
const REDRAWS: usize = 5000;

/// A state in which this many draws find no possible action has none.
const DRAWS: usize = 200;

/// The number of possible actions among which a draw looks for a new case.
const CHOICES: usize = 12;

/// Something that a run of the default length must exercise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Case {
    Apply,
    RejectedForcedApply,
    HelmUpgrade,
    HelmRollback,
    RejectedHelmRollback,
    Wake,
    RecreateResource,
    RecreateNamespace,
    RestoreIfAvailable,
    RestoreInPlace,
    RestoreExport(Target),
    /// The export has the Pods of members that a restore in place has retired.
    RestoreRetiredMembers,
    UpgradeOperator,
    /// The operator is rolled back under a serving cluster with this TLS.
    RollBackOperator(Tls),
    Refusal(Refusal, Answer),
}

const CASES: &[Case] = &[
    Case::Apply,
    Case::RejectedForcedApply,
    Case::HelmUpgrade,
    Case::HelmRollback,
    Case::RejectedHelmRollback,
    Case::Wake,
    Case::RecreateResource,
    Case::RecreateNamespace,
    Case::RestoreIfAvailable,
    Case::RestoreInPlace,
    Case::RestoreExport(Target::Live),
    Case::RestoreExport(Target::Retained),
    Case::RestoreExport(Target::Empty),
    Case::RestoreExport(Target::Elsewhere),
    Case::RestoreRetiredMembers,
    Case::UpgradeOperator,
    Case::RollBackOperator(Tls::Off),
    Case::RollBackOperator(Tls::Peers),
    Case::RollBackOperator(Tls::Mutual),
    Case::RollBackOperator(Tls::Stated),
    Case::Refusal(Refusal::OmissionRejected, Answer::Revert),
    Case::Refusal(Refusal::OmissionRejected, Answer::Disable),
    Case::Refusal(Refusal::OmissionHeld, Answer::Revert),
    Case::Refusal(Refusal::OmissionHeld, Answer::Disable),
    Case::Refusal(Refusal::HistoryFound, Answer::Restore),
    Case::Refusal(Refusal::HistoryFound, Answer::StartEmpty),
    Case::Refusal(Refusal::PointEdited, Answer::RestoreInPlace),
    Case::Refusal(Refusal::OtherPoint, Answer::KeepVolumes),
    Case::Refusal(Refusal::OtherPoint, Answer::DiscardVolumes),
];

pub(super) fn missing_cases(exercised: &BTreeSet<Case>) -> Vec<Case> {
    CASES.iter().copied().filter(|case| !exercised.contains(case)).collect()
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) action: Action,
    pub(super) expected: Expectation,
    /// What the step exercises if it passes.
    pub(super) cases: Vec<Case>,
}

/// The steps of one sequence under each operator of [`PHASES`].
pub(super) struct Sequence {
    pub(super) number: usize,
    pub(super) setup: Setup,
    pub(super) phases: Vec<Vec<Step>>,
}

pub(super) const PHASES: [Operator; 4] =
    [Operator::Old, Operator::Current, Operator::RolledBack, Operator::Current];

/// Returns sequences that each take `length` actions under the current operator, besides exports and most deletions.
///
/// Some cases need several rare actions in a row. While a case is missing, one sequence after another is drawn again,
/// and the new one stays unless it loses more cases than it adds.
pub(super) fn draw(seed: u64, length: usize) -> Vec<Sequence> {
    let mut planner = Planner { random: StdRng::seed_from_u64(seed), cases: BTreeSet::new() };
    let before_rollback = planner.random.random_range(length / 3..=length - length / 3);
    let lengths = [2, before_rollback, 1, length - before_rollback];
    let numbered = (1..).zip(SETUPS);
    let mut sequences: Vec<_> = numbered
        .map(|(number, setup)| Sequence { number, setup, phases: planner.draw_phases(setup, lengths) })
        .collect();
    let mut missing = missing_cases(&planner.cases).len();
    for index in (0..SETUPS.len()).cycle().take(REDRAWS) {
        if missing == 0 {
            break;
        }
        let others = sequences.iter().filter(|other| other.number != sequences[index].number);
        let steps = others.flat_map(|other| other.phases.iter().flatten());
        planner.cases = steps.flat_map(|step| step.cases.iter().copied()).collect();
        let phases = planner.draw_phases(SETUPS[index], lengths);
        let still_missing = missing_cases(&planner.cases).len();
        if still_missing <= missing {
            sequences[index].phases = phases;
            missing = still_missing;
        }
    }
    sequences
}

/// Returns the steps of fixed actions, with the promises of the current operator.
pub(super) fn script(setup: Setup, actions: &[Action]) -> Option<Vec<Step>> {
    let mut model = Model::new(setup, Operator::Current);
    let mut steps = Vec::new();
    for action in actions {
        let (next, step) = step(&model, *action)?;
        model = next;
        steps.push(step);
    }
    Some(steps)
}

struct Planner {
    random: StdRng,
    /// The cases of the steps so far.
    cases: BTreeSet<Case>,
}

impl Planner {
    fn draw_phases(&mut self, setup: Setup, lengths: [usize; PHASES.len()]) -> Vec<Vec<Step>> {
        let mut model = Model::new(setup, Operator::Old);
        let mut phases = Vec::new();
        for (operator, mut length) in PHASES.into_iter().zip(lengths) {
            let mut steps = Vec::new();
            let mut change =
                if phases.is_empty() { None } else { step(&model, Action::ChangeOperator(operator)) };
            while change.is_some() || length > 0 {
                let Some((next, step)) = change.take().or_else(|| self.draw_step(&model)) else { break };
                // Otherwise a third of the operator's changes would meet no cluster.
                let is_free = match step.action {
                    Action::ChangeOperator(_) | Action::Export => true,
                    _ => {
                        operator == Operator::Current && !next.has_resource() && self.random.random_bool(0.9)
                    }
                };
                length -= usize::from(!is_free);
                model = next;
                self.cases.extend(&step.cases);
                steps.push(step);
            }
            phases.push(steps);
        }
        phases
    }

    /// Half of the draws prefer an action that exercises a new case.
    fn draw_step(&mut self, model: &Model) -> Option<(Model, Step)> {
        let choices = if self.random.random() { CHOICES } else { 1 };
        let draws = (0..DRAWS).filter_map(|_| step(model, draw_action(&mut self.random, model)?));
        draws.take(choices).min_by_key(|(_, step)| step.cases.iter().all(|case| self.cases.contains(case)))
    }
}

fn step(model: &Model, action: Action) -> Option<(Model, Step)> {
    let (next, expected) = model.step(&action)?;
    let cases = cases(model, &action, &expected);
    Some((next, Step { action, expected, cases }))
}

/// The model rejects the actions that are not possible in its state.
fn draw_action(random: &mut StdRng, model: &Model) -> Option<Action> {
    let intent = if random.random() { Intent::Keep } else { Intent::GiveUp };
    Some(match random.random_range(0..120) {
        0..38 => {
            let force = model.setup.tool == Tool::Kubectl && random.random();
            Action::Apply { manifest: draw_manifest(random, model)?, force, intent }
        }
        38..62 => Action::Rollback { manifest: *model.revisions.choose(random)?, intent },
        62..68 => Action::Hibernate,
        68..84 => Action::DeleteResource { foreground: model.setup.tool == Tool::Kubectl && random.random() },
        84..94 => Action::DeleteNamespace,
        94..100 => Action::RestoreInPlace(*model.points().choose(random)?),
        100..108 => Action::Export,
        _ => Action::RestoreExport(
            *[Target::Live, Target::Retained, Target::Empty, Target::Elsewhere].choose(random)?,
        ),
    })
}

/// Edits the source or the protections of the last manifest.
fn draw_manifest(random: &mut StdRng, model: &Model) -> Option<Manifest> {
    let mut manifest = Manifest { hibernate: false, ..model.manifest };
    let has_point = matches!(manifest.source, Source::Point(_));
    let is_lost = !model.has_volumes() && !model.points().is_empty();
    if random.random_bool(if has_point || is_lost { 0.7 } else { 0.2 }) {
        manifest.source = match random.random_range(0..6) {
            0 => Source::Omitted,
            1 => Source::IfAvailable,
            _ => Source::Point(*model.points().choose(random)?),
        };
        if model.has_volumes() {
            return Some(manifest);
        }
    }
    for section in [&mut manifest.tls, &mut manifest.auth, &mut manifest.network_policy] {
        match random.random_range(0..10) {
            0..3 => *section = Section::Set,
            3..6 => *section = Section::Omitted,
            6 => *section = Section::Disabled,
            _ => {}
        }
    }
    Some(manifest)
}

fn cases(before: &Model, action: &Action, expected: &Expectation) -> Vec<Case> {
    let is_current = before.operator == Operator::Current;
    let required = expected.refusals.iter().filter(|refusal| refusal.is_required && is_current);
    let mut cases: Vec<_> = required.map(|refusal| Case::Refusal(refusal.refusal, refusal.answer)).collect();
    let is_rejected = before.has_resource() && !cases.is_empty();
    cases.extend(match *action {
        Action::ChangeOperator(Operator::Current) => Some(Case::UpgradeOperator),
        Action::ChangeOperator(_) if expected.goal == Goal::Serving => {
            expected.volumes.as_ref().map(|volumes| Case::RollBackOperator(volumes.protections.tls))
        }
        _ if !is_current => None,
        Action::Apply { force: true, .. } if is_rejected => Some(Case::RejectedForcedApply),
        Action::Apply { .. } if before.has_resource() => {
            Some(if before.setup.tool == Tool::Kubectl { Case::Apply } else { Case::HelmUpgrade })
        }
        Action::Apply { .. } if before.has_volumes() => Some(Case::RecreateResource),
        Action::Apply { manifest, .. } if manifest.source == Source::IfAvailable => {
            Some(Case::RestoreIfAvailable)
        }
        Action::Apply { .. } => Some(Case::RecreateNamespace),
        Action::Rollback { .. } if is_rejected => Some(Case::RejectedHelmRollback),
        Action::Rollback { .. } => Some(Case::HelmRollback),
        Action::RestoreInPlace(_) => Some(Case::RestoreInPlace),
        Action::RestoreExport(target) => Some(Case::RestoreExport(target)),
        Action::Hibernate
        | Action::Export
        | Action::DeleteResource { .. }
        | Action::DeleteNamespace
        | Action::ChangeOperator(_) => None,
    });
    if *action == Action::RestoreExport(Target::Live)
        && before.since_export.is_some_and(|since| since.has_restored_in_place)
    {
        cases.push(Case::RestoreRetiredMembers);
    }
    if before.has_resource() && before.manifest.hibernate && expected.goal == Goal::Ready {
        cases.push(Case::Wake);
    }
    cases
}
