//! Every mishap at every pass of every scenario, one at a time: the operator dies after each call of a
//! step, a list is older than what is, a pass does not happen, a call fails after it took effect, an operator that
//! slept goes on where it was. The end is that of a run without mishap, but for names and identities.

mod mishaps;
mod scenarios;

use self::mishaps::{MISHAPS, Mishap};
use self::scenarios::{SCENARIOS, Scenario, When};
use super::model::{Look, World};
use crate::step::{Plan, Step};

/// More passes than any scenario takes.
const RECONCILES_MAX: usize = 600;

/// So much is told of a run that does not end as it should.
const STORY_MAX: usize = 100;

/// A scenario under way, between two passes.
#[derive(Clone, PartialEq)]
struct Run {
    world: World,
    /// So much of what is to happen has.
    happened: usize,
    /// How long nothing has gone on, in waits.
    quiet: u8,
    is_over: bool,
}

impl Run {
    fn of(scenario: &Scenario) -> Run {
        let mut world = if scenario.members == 0 { World::new(1) } else { World::settled(scenario.members) };
        world.stand_still();
        (scenario.begin)(&mut world);
        Run { world, happened: 0, quiet: 0, is_over: false }
    }

    /// What comes after a pass, until the next one.
    fn go_on(&mut self, scenario: &Scenario, plan: Option<&Plan>, is_disturbed: bool) {
        self.world.wait(1);
        let moved = self.world.advance_all();
        let acts = plan.is_some_and(|plan| plan.step != Step::Nothing);
        let next = scenario.then.get(self.happened);
        let is_due = match next {
            Some((When::Once(is_so), _)) => is_so(&self.world),
            Some((When::Soon, _)) => self.quiet == 1,
            Some((When::Late, _)) => self.quiet == 3,
            None => false,
        };
        let is_quiet = !acts && moved == 0 && !is_disturbed;
        if let Some((_, happens)) = next.filter(|(when, _)| is_due && (is_quiet || when.is_at_once())) {
            happens(&mut self.world);
            (self.happened, self.quiet) = (self.happened + 1, 0);
            return;
        }
        if !is_quiet {
            self.quiet = 0;
            return;
        }
        // People wait for a while, and help then.
        match self.quiet {
            0 => self.world.wait(60),
            1 if self.world.help() => {
                self.quiet = 0;
                return;
            }
            1 => {}
            2 => self.world.wait(7_200),
            _ => self.is_over = true,
        }
        self.quiet += 1;
    }

    /// Without any further mishap; `tell` hears every plan.
    fn finish(mut self, scenario: &Scenario, mut tell: impl FnMut(&Plan)) -> World {
        for _ in 0..RECONCILES_MAX {
            if self.is_over {
                return self.world;
            }
            let plan = self.world.reconcile(1.0, true);
            tell(&plan);
            self.go_on(scenario, Some(&plan), false);
        }
        panic!("it never comes to rest");
    }
}

/// A pass of a run in which nothing goes wrong.
struct Reconciliation {
    /// As all was before it.
    run: Run,
    look: Look,
    plan: Plan,
    /// What was there when its step was performed.
    after: Look,
}

/// The run in which nothing goes wrong.
struct Undisturbed {
    reconciles: Vec<Reconciliation>,
    end: Run,
    outcome: String,
}

impl Undisturbed {
    fn of(scenario: &Scenario) -> Undisturbed {
        let (mut run, mut reconciles) = (Run::of(scenario), Vec::new());
        while !run.is_over {
            assert!(reconciles.len() < RECONCILES_MAX, "it never comes to rest");
            let (before, look) = (run.clone(), run.world.look());
            let plan = run.world.reconcile(1.0, true);
            let after = run.world.look();
            run.go_on(scenario, Some(&plan), false);
            reconciles.push(Reconciliation { run: before, look, plan, after });
        }
        assert_eq!(run.happened, scenario.then.len(), "not all of it takes place");
        let mut world = run.world.clone();
        world.assert_at_rest();
        Undisturbed { reconciles, outcome: world.outcome(), end: run }
    }

    /// The passes in which something may go wrong: up to the first one after the last step.
    fn counting(&self) -> usize {
        let last = self.reconciles.iter().rposition(|reconcile| reconcile.plan.step != Step::Nothing);
        last.map_or(1, |last| (last + 2).min(self.reconciles.len()))
    }

    /// How it stands after this pass.
    fn after(&self, at: usize) -> &Run {
        self.reconciles.get(at + 1).map_or(&self.end, |next| &next.run)
    }

    /// The run after its pass `at` with this mishap; `None` when that would change nothing.
    fn disturbed(&self, scenario: &Scenario, at: usize, mishap: Mishap) -> Option<Run> {
        let mut run = self.reconciles[at].run.clone();
        let plan = mishap.reconcile(&mut run.world, &self.reconciles[..=at])?;
        run.go_on(scenario, plan.as_ref(), true);
        Some(run)
    }
}

/// What went wrong with a run, if anything did.
fn fault(run: impl FnOnce()) -> Option<String> {
    let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(run)).err()?;
    let said = panic.downcast_ref::<String>().cloned();
    Some(said.or_else(|| panic.downcast_ref::<&str>().map(|said| (*said).to_owned())).unwrap_or_default())
}

/// So many mishaps, so many of which led somewhere else than all others of their pass.
#[derive(Default)]
struct Count {
    mishaps: usize,
    runs: usize,
}

/// Something that went wrong.
struct Wrong {
    what: String,
    /// What the operator did, where nothing went wrong before.
    story: Vec<String>,
}

/// Plays it with every mishap.
fn sweep(scenario: &Scenario, count: &mut Count, wrong: &mut Vec<Wrong>) {
    let mut undisturbed = None;
    if let Some(said) = fault(|| undisturbed = Some(Undisturbed::of(scenario))) {
        wrong.push(Wrong { what: format!("{}, undisturbed: {said}", scenario.name), story: Vec::new() });
    }
    let Some(undisturbed) = undisturbed else { return };
    for at in 0..undisturbed.counting() {
        // Worlds that are the same have the same end.
        let mut met = vec![undisturbed.after(at).clone()];
        for mishap in MISHAPS {
            let fault = fault(|| {
                let Some(run) = undisturbed.disturbed(scenario, at, mishap) else { return };
                count.mishaps += 1;
                if met.contains(&run) {
                    return;
                }
                count.runs += 1;
                met.push(run.clone());
                let mut world = run.finish(scenario, |_| {});
                world.assert_at_rest();
                assert_eq!(world.outcome(), undisturbed.outcome);
            });
            if let Some(said) = fault {
                let is_first = wrong.iter().all(|wrong| wrong.story.is_empty());
                let story = if is_first { tell(&undisturbed, scenario, at, mishap) } else { Vec::new() };
                wrong.push(Wrong {
                    what: format!("{}, {mishap:?} at pass {at}: {said}", scenario.name),
                    story,
                });
            }
        }
    }
}

/// The same again, for people to read.
fn tell(undisturbed: &Undisturbed, scenario: &Scenario, at: usize, mishap: Mishap) -> Vec<String> {
    let mut story = Vec::new();
    let mut tell = |plan: &Plan| {
        if story.len() < STORY_MAX {
            story.push(format!("{}: {} {:?}", plan.step, plan.reason, plan.waiting_on));
        }
    };
    let _told_already = fault(|| {
        undisturbed.reconciles[..at].iter().for_each(|reconcile| tell(&reconcile.plan));
        let run = undisturbed.disturbed(scenario, at, mishap).expect("it went wrong");
        run.finish(scenario, &mut tell);
    });
    story
}

#[test]
#[expect(clippy::print_stdout, reason = "how much was played tells how much was shown")]
fn whatever_goes_wrong_once_the_end_is_the_same() {
    let (mut count, mut wrong) = (Count::default(), Vec::new());
    for scenario in SCENARIOS {
        sweep(scenario, &mut count, &mut wrong);
    }
    let Count { mishaps, runs } = count;
    let all: Vec<_> = wrong.iter().map(|wrong| wrong.what.as_str()).collect();
    let story: Vec<_> = wrong.iter().flat_map(|wrong| &wrong.story).map(String::as_str).collect();
    assert!(
        all.is_empty(),
        "{} of {mishaps}:\n{}\none of them:\n{}",
        all.len(),
        all.join("\n"),
        story.join("\n")
    );
    println!("{} scenarios, {mishaps} mishaps, {runs} runs", SCENARIOS.len());
    assert!(runs > 1_000, "{runs}");
}
