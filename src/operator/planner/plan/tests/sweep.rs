//! Injects every operator fault into every reconcile of every scenario, one fault in each run. The operator crashes
//! after any call of a step, reads a stale list, misses a reconcile, repeats a call that took effect, or resumes an old
//! step after a suspension. Each run must end like the run without a fault, apart from names and IDs.

mod faults;
mod scenarios;

use self::faults::{FAULTS, Fault};
use self::scenarios::{SCENARIOS, Scenario, When};
use super::model::{Kind, Look, World};
use crate::step::{Plan, Step};

/// More reconciles than any scenario needs.
const RECONCILES_MAX: usize = 600;

/// The number of plans that are printed for a failed run.
const PLANS_MAX: usize = 100;

/// A scenario in progress, between two reconciles.
#[derive(Clone, PartialEq)]
struct Run {
    world: World,
    /// How many of the scenario's events have happened.
    happened: usize,
    /// The number of consecutive reconciles without progress.
    idle_reconciles: u8,
    is_over: bool,
}

impl Run {
    fn of(scenario: &Scenario) -> Run {
        let mut world = if scenario.members == 0 { World::new(1) } else { World::settled(scenario.members) };
        world.freeze_clock();
        (scenario.begin)(&mut world);
        Run { world, happened: 0, idle_reconciles: 0, is_over: false }
    }

    /// Runs everything that happens between two reconciles.
    fn advance(&mut self, scenario: &Scenario, plan: Option<&Plan>, is_disturbed: bool) {
        self.world.wait(1);
        let moved = self.world.advance_all();
        let acts = plan.is_some_and(|plan| plan.step != Step::Nothing);
        let next = scenario.then.get(self.happened);
        let is_due = match next {
            Some((When::Once(condition), _)) => condition(&self.world),
            Some((When::Soon, _)) => self.idle_reconciles == 1,
            Some((When::Late, _)) => self.idle_reconciles == 3,
            None => false,
        };
        let is_idle = !acts && moved == 0 && !is_disturbed;
        if let Some((_, event)) = next.filter(|(when, _)| is_due && (is_idle || when.is_immediate())) {
            event(&mut self.world);
            (self.happened, self.idle_reconciles) = (self.happened + 1, 0);
            return;
        }
        if !is_idle {
            self.idle_reconciles = 0;
            return;
        }
        // The user waits for a minute, and then follows the advice.
        match self.idle_reconciles {
            0 => self.world.wait(60),
            1 if self.world.help() => {
                self.idle_reconciles = 0;
                return;
            }
            1 => {}
            2 => self.world.wait(7_200),
            _ => self.is_over = true,
        }
        self.idle_reconciles += 1;
    }

    /// Runs to the end without further faults, and passes every plan to `on_plan`.
    fn finish(mut self, scenario: &Scenario, mut on_plan: impl FnMut(&Plan)) -> World {
        for _ in 0..RECONCILES_MAX {
            if self.is_over {
                return self.world;
            }
            let plan = self.world.reconcile(1.0, true);
            on_plan(&plan);
            self.advance(scenario, Some(&plan), false);
        }
        panic!("the cluster never converges");
    }
}

/// One reconcile of the run without faults.
struct Reconciliation {
    /// The state before the reconcile.
    run: Run,
    look: Look,
    plan: Plan,
    /// The observation right after its step.
    after: Look,
}

/// The run without faults.
struct Undisturbed {
    reconciles: Vec<Reconciliation>,
    end: Run,
    outcome: String,
}

impl Undisturbed {
    fn of(scenario: &Scenario) -> Undisturbed {
        let mut run = Run::of(scenario);
        let mut reconciles = Vec::new();
        while !run.is_over {
            assert!(reconciles.len() < RECONCILES_MAX, "the cluster never converges");
            let before = run.clone();
            let look = run.world.look();
            let plan = run.world.reconcile(1.0, true);
            let after = run.world.look();
            run.advance(scenario, Some(&plan), false);
            reconciles.push(Reconciliation { run: before, look, plan, after });
        }
        assert_eq!(run.happened, scenario.then.len(), "an event of the scenario never happens");
        let mut world = run.world.clone();
        world.assert_at_rest();
        Undisturbed { reconciles, outcome: world.outcome(), end: run }
    }

    /// Returns how many reconciles get a fault: all up to the first one after the last step.
    fn injectable(&self) -> usize {
        let last = self.reconciles.iter().rposition(|reconcile| reconcile.plan.step != Step::Nothing);
        last.map_or(1, |last| (last + 2).min(self.reconciles.len()))
    }

    /// Returns the state after the reconcile `at`.
    fn after(&self, at: usize) -> &Run {
        self.reconciles.get(at + 1).map_or(&self.end, |next| &next.run)
    }

    /// Returns the state after the reconcile `at` with this fault, or `None` if the fault would change nothing.
    fn disturbed(&self, scenario: &Scenario, at: usize, fault: Fault) -> Option<Run> {
        let mut run = self.reconciles[at].run.clone();
        let plan = fault.reconcile(&mut run.world, &self.reconciles[..=at])?;
        run.advance(scenario, plan.as_ref(), true);
        Some(run)
    }
}

/// Returns the panic message of `run`, if it panics.
fn catch_panic(run: impl FnOnce()) -> Option<String> {
    let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(run)).err()?;
    let message = panic.downcast_ref::<String>().cloned();
    Some(
        message
            .or_else(|| panic.downcast_ref::<&str>().map(|message| (*message).to_owned()))
            .unwrap_or_default(),
    )
}

/// The number of injected faults, and of those that led to a new state for their reconcile.
#[derive(Default)]
struct Count {
    faults: usize,
    runs: usize,
}

/// A failed run.
struct Failure {
    summary: String,
    /// The operator's plans. Only the first failure has them.
    plans: Vec<String>,
}

/// Runs the scenario with every fault at every reconcile.
fn sweep(scenario: &Scenario, count: &mut Count, failures: &mut Vec<Failure>) {
    let mut undisturbed = None;
    if let Some(message) = catch_panic(|| undisturbed = Some(Undisturbed::of(scenario))) {
        failures.push(Failure {
            summary: format!("{}, undisturbed: {message}", scenario.name),
            plans: Vec::new(),
        });
    }
    let Some(undisturbed) = undisturbed else { return };
    for at in 0..undisturbed.injectable() {
        // Equal states have the same outcome, so each runs only once.
        let mut visited = vec![undisturbed.after(at).clone()];
        for fault in FAULTS {
            let panic = catch_panic(|| {
                let Some(run) = undisturbed.disturbed(scenario, at, fault) else { return };
                count.faults += 1;
                if visited.contains(&run) {
                    return;
                }
                count.runs += 1;
                visited.push(run.clone());
                let mut world = run.finish(scenario, |_| {});
                world.assert_at_rest();
                assert_eq!(world.outcome(), undisturbed.outcome);
            });
            if let Some(message) = panic {
                let is_first = failures.iter().all(|failure| failure.plans.is_empty());
                let plans = if is_first { describe(&undisturbed, scenario, at, fault) } else { Vec::new() };
                failures.push(Failure {
                    summary: format!("{}, {fault:?} at reconcile {at}: {message}", scenario.name),
                    plans,
                });
            }
        }
    }
}

/// Repeats a failed run, and returns a line for each plan.
fn describe(undisturbed: &Undisturbed, scenario: &Scenario, at: usize, fault: Fault) -> Vec<String> {
    let mut plans = Vec::new();
    let mut on_plan = |plan: &Plan| {
        if plans.len() < PLANS_MAX {
            plans.push(format!("{}: {} {:?}", plan.step, plan.reason, plan.waiting_on));
        }
    };
    let _already_reported = catch_panic(|| {
        undisturbed.reconciles[..at].iter().for_each(|reconcile| on_plan(&reconcile.plan));
        let run = undisturbed.disturbed(scenario, at, fault).expect("the fault had an effect before");
        run.finish(scenario, &mut on_plan);
    });
    plans
}

#[test]
#[expect(clippy::print_stdout, reason = "the counts show how much the sweep covers")]
fn no_single_operator_fault_changes_the_outcome() {
    let mut count = Count::default();
    let mut failures = Vec::new();
    for scenario in SCENARIOS {
        sweep(scenario, &mut count, &mut failures);
    }
    let Count { faults, runs } = count;
    let all: Vec<_> = failures.iter().map(|failure| failure.summary.as_str()).collect();
    let plans: Vec<_> = failures.iter().flat_map(|failure| &failure.plans).map(String::as_str).collect();
    assert!(
        all.is_empty(),
        "{} of {faults}:\n{}\none of them:\n{}",
        all.len(),
        all.join("\n"),
        plans.join("\n")
    );
    println!("{} scenarios, {faults} faults, {runs} runs", SCENARIOS.len());
    assert!(runs > 1_000, "{runs}");
}

/// The model also asserts that no rewritten write is repeated. A new cluster waits for its ingress rules, so the policy
/// rewrites those only in a cluster that has been bootstrapped.
#[test]
fn a_policy_that_rewrites_objects_changes_no_outcome() {
    for scenario in SCENARIOS {
        let mut run = Run::of(scenario);
        let expected = run.clone().finish(scenario, |_| {}).outcome();
        let mut kinds = Kind::OWNED.to_vec();
        kinds.retain(|kind| *kind != Kind::IngressRules || !run.world.list.is_empty());
        run.world.rewrite(&kinds);
        let panic = catch_panic(|| {
            let mut world = run.finish(scenario, |_| {});
            world.assert_at_rest();
            assert_eq!(world.outcome(), expected);
        });
        assert_eq!(panic, None, "{}", scenario.name);
    }
}
