//! Random sequences of ordinary actions, with the checks of [`invariant::Invariant`] after each.
//!
//! Several sequences run side by side, each in its own namespace. They start under the last release's operator, which is
//! then upgraded, rolled back and upgraded again. A seed fixes all actions before the first one runs.
//!
//! | Variable | Effect |
//! |---|---|
//! | `KVORUM_SEED` | A number replaces the fixed seed, and `new` draws one |
//! | `KVORUM_SEQUENCE_LENGTH` | The number of actions that each sequence takes under the current operator |
//! | `KVORUM_SEQUENCE` | Runs only the sequence with this number. 0 runs only the known faults |
//!
//! To add an action, declare it in `action.rs`, give it its precondition and effect in `model.rs`, its weight and its
//! case in `plan.rs`, and its command in `runner.rs`. The compiler asks for all but the weight and the entry in `CASES`.

mod action;
mod application;
mod checker;
mod commands;
mod export;
mod invariant;
mod known_faults;
mod model;
mod namespace;
mod plan;
mod refusal;
mod runner;
mod shell;
mod stranger;

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use kvorum_testkit::context::seed_or;
use tokio::runtime::Handle;

use self::action::Operator;
use self::invariant::Violation;
use self::known_faults::{KNOWN_FAULTS, KnownFault};
use self::plan::{Case, PHASES, Sequence, Step};
use self::runner::Runner;
use self::shell::Environment;
use crate::bench::{Bench, SYSTEM};
use crate::install::{export_old, install_chart};
use crate::object_store::ObjectStore;
use crate::operators::holder;
use crate::restores::block_on;

const SEED: u64 = 1;
/// A run of at least this length must exercise every [`Case`].
const LENGTH: usize = 10;
/// The value of `KVORUM_SEQUENCE` that selects the known faults.
const ONLY_KNOWN_FAULTS: usize = 0;

/// For one wait. The sequences share the machine.
const TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) fn run(bench: &'static Bench) -> Result<()> {
    let seed = seed_or(SEED);
    let length = number("KVORUM_SEQUENCE_LENGTH")?.unwrap_or(LENGTH);
    let only = number("KVORUM_SEQUENCE")?;
    let mut sequences = plan::draw(seed, length);
    let count = sequences.len();
    sequences.retain(|sequence| only.is_none_or(|only| only == sequence.number));
    ensure!(only <= Some(count), "KVORUM_SEQUENCE is {}: use 0 to {count}", only.unwrap_or_default());
    let replay = format!("KVORUM_SEED={seed} KVORUM_SEQUENCE_LENGTH={length}");
    bench.say(&replay);

    let environment = Environment::new(bench, export_old(bench)?)?;
    let store = block_on(ObjectStore::start())?;
    let run = Run { environment: &environment, store: &store, replay };
    if only == Some(ONLY_KNOWN_FAULTS) {
        return run.reproduce_known_faults();
    }
    let exercised = run.play(&sequences).with_context(|| run.replay.clone())?;
    let missing = plan::missing_cases(&exercised);
    if !missing.is_empty() {
        ensure!(length < LENGTH || only.is_some(), "{} has never exercised {missing:?}", run.replay);
        bench.say(format!("this partial run has not exercised {missing:?}"));
    }
    if only.is_none() {
        run.reproduce_known_faults()?;
    }
    Ok(())
}

fn number(variable: &str) -> Result<Option<usize>> {
    let Ok(value) = std::env::var(variable) else { return Ok(None) };
    value.parse().map(Some).map_err(|_| anyhow!("{variable} is {value:?}: use a whole number"))
}

struct Run<'a> {
    environment: &'a Environment,
    store: &'a ObjectStore,
    /// The variables that repeat this run.
    replay: String,
}

impl Run<'_> {
    /// Returns the cases that have passed. A sequence ends at its first failure, and the others go on.
    fn play(&self, sequences: &[Sequence]) -> Result<BTreeSet<Case>> {
        let start = |sequence: &Sequence| {
            Runner::new(
                self.environment,
                self.store,
                format!("sequence-{}", sequence.number),
                sequence.setup,
                true,
            )
        };
        let mut running: Vec<_> = sequences.iter().map(|sequence| (sequence, start(sequence))).collect();
        let mut exercised = BTreeSet::new();
        let mut failures = Vec::new();
        for (phase, operator) in PHASES.into_iter().enumerate() {
            self.install(&format!("{operator:?}"), &change_operator(self.environment, operator))?;
            running = in_parallel(running, &mut failures, |(sequence, mut runner)| {
                self.take_all(&mut runner, &sequence.phases[phase]).map_err(|error| {
                    let variables = format!("{} KVORUM_SEQUENCE={}", self.replay, sequence.number);
                    let report = self.report(&runner, &error);
                    anyhow!("{report}\nRepeat it:\n  {variables} make test-long PART=kube-sequences")
                })?;
                Ok((sequence, runner))
            });
            let steps = running.iter().flat_map(|(sequence, _)| &sequence.phases[phase]);
            exercised.extend(steps.flat_map(|step| &step.cases));
        }
        in_parallel(running, &mut failures, |(_, runner)| runner.clean_up());
        ensure!(failures.is_empty(), "{} sequences have failed\n\n{}", failures.len(), failures.join("\n\n"));
        Ok(exercised)
    }

    /// Runs the known faults under this operator, and then under the mutated one, which stays installed.
    fn reproduce_known_faults(&self) -> Result<()> {
        let bench = self.environment.bench;
        let mut failures = Vec::new();
        install_chart(bench, &bench.chart("kvorum-operator"))?;
        in_parallel(&KNOWN_FAULTS, &mut failures, |fault| self.reproduce(fault, false));

        let image = std::env::var("KVORUM_MUTATED_OPERATOR").context(
            "KVORUM_MUTATED_OPERATOR must name the image that tests/kube/sequences/mutations.sh builds",
        )?;
        bench.run(Command::new(bench.path("tests/kube/images.sh")).arg(image))?;
        // The admission policies would reject an omission before the operator sees it.
        let values = "--set image.tag=mutated,updateProtection.enabled=false";
        self.install(
            "Mutated",
            &format!("{} {values}", change_operator(self.environment, Operator::Current)),
        )?;
        in_parallel(&KNOWN_FAULTS, &mut failures, |fault| self.reproduce(fault, true));
        ensure!(
            failures.is_empty(),
            "{}\nRepeat it:\n  KVORUM_SEQUENCE={ONLY_KNOWN_FAULTS} make test-long PART=kube-sequences",
            failures.join("\n\n")
        );
        Ok(())
    }

    fn install(&self, operator: &str, command: &str) -> Result<()> {
        let bench = self.environment.bench;
        let old_holder = holder(bench).unwrap_or_default();
        if let Err(error) = self.environment.execute(command)? {
            bail!("cannot install the operator {operator}: {error}");
        }
        bench.wait(&format!("the operator {operator} holds the Lease"), TIMEOUT, || {
            let holder = holder(bench)?;
            Ok(!holder.is_empty() && holder != old_holder)
        })
    }

    fn take_all(&self, runner: &mut Runner<'_>, steps: &[Step]) -> Result<()> {
        for step in steps {
            self.environment.bench.say(format!("{}: {:?}", runner.namespace.name, step.action));
            runner.take(step)?;
        }
        Ok(())
    }

    /// Requires that the mutated operator breaks the fault's invariant, and that the current one breaks none.
    fn reproduce(&self, fault: &KnownFault, is_mutated: bool) -> Result<()> {
        let name = format!("{}-{}", fault.name, if is_mutated { "mutated" } else { "current" });
        let steps = plan::script(fault.setup, fault.actions).context("the model rejects an action")?;
        let mut runner = Runner::new(self.environment, self.store, name.clone(), fault.setup, false);
        let (before, last) = steps.split_at(steps.len() - 1);
        let result =
            self.take_all(&mut runner, before).and_then(|()| match self.take_all(&mut runner, last) {
                Ok(()) if is_mutated => bail!("the checks have missed the fault of the mutated operator"),
                Err(error)
                    if is_mutated
                        && error
                            .downcast_ref()
                            .is_some_and(|found: &Violation| found.invariant == fault.invariant) =>
                {
                    self.environment.bench.say(format!("{name}: as expected, {error}"));
                    Ok(())
                }
                result => result,
            });
        result.map_err(|error| anyhow!(self.report(&runner, &error)))?;
        runner.clean_up()
    }

    /// Prints the namespace's objects before another operator changes them. Returns the error with the commands so far.
    fn report(&self, runner: &Runner<'_>, error: &anyhow::Error) -> String {
        let name = &runner.namespace.name;
        let inspect = format!(
            "exec 2>&1; kubectl get -n {name} kvc,kvbs,pvc -o yaml; kubectl get -n {name} pods,secrets; \
             kubectl events -n {name} | tail -n 40; kubectl logs -n {name} -l kvorum.dev/cluster --prefix --tail=2000 | \
             grep -v 'rejected connection' | tail -n 30; true"
        );
        let objects = self.environment.execute(&inspect).ok().and_then(Result::ok).unwrap_or_default();
        self.environment.bench.say(format!("{name} has failed: {error:#}\n{objects}"));
        format!("{}\n{name}: {error:#}", runner.shell.transcript())
    }
}

/// Returns the manual's command that installs an operator. No cluster is prepared for it.
fn change_operator(environment: &Environment, operator: Operator) -> String {
    let chart = environment.chart("kvorum-operator", operator != Operator::Current);
    let upgrade = format!("helm upgrade kvorum-operator {chart} -n {SYSTEM} --wait --timeout=5m");
    match operator {
        Operator::Old => {
            format!(
                "{upgrade} --install --create-namespace --set image.pullPolicy=Never,serverImage.pullPolicy=Never"
            )
        }
        Operator::Current => format!("{upgrade} --reset-then-reuse-values --set crds.enabled=true"),
        Operator::RolledBack => format!(
            "kubectl annotate --overwrite crd kvorumclusters.kvorum.dev kvorumbackups.kvorum.dev \
             kvorumbackupschedules.kvorum.dev helm.sh/resource-policy=keep && \
             {upgrade} --reset-then-reuse-values --set crds.enabled=false"
        ),
    }
}

/// Runs `task` on one thread for each item. Returns the successes, and adds the errors to `failures`.
fn in_parallel<I: Send, O: Send>(
    items: impl IntoIterator<Item = I>,
    failures: &mut Vec<String>,
    task: impl Fn(I) -> Result<O> + Sync,
) -> Vec<O> {
    let runtime = Handle::current();
    let run = |item| {
        let _runtime = runtime.enter();
        task(item)
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| run(item))).collect();
        let results = threads.into_iter().map(|thread| thread.join().expect("a sequence does not panic"));
        results
            .filter_map(|result| result.map_err(|error| failures.push(format!("{error:#}"))).ok())
            .collect()
    })
}
