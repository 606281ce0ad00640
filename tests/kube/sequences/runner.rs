//! Takes the actions of one sequence as a user would, and answers the refusals.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};

use super::action::{Action, Answer, Manifest, Operator, Refusal, Setup, Target, Tool};
use super::checker::Checker;
use super::commands::Repository;
use super::export::Export;
use super::invariant::Invariant;
use super::model::{Expectation, Goal};
use super::namespace::{NAME, Namespace};
use super::plan::Step;
use super::refusal;
use super::shell::{Environment, Shell};
use super::{POLL_INTERVAL, TIMEOUT, change_operator};
use crate::object_store::ObjectStore;
use crate::scenes::{condition, text};

/// How long to watch for something that another operator must not do.
const WATCH_TIME: Duration = Duration::from_secs(15);

pub(super) struct Runner<'a> {
    pub(super) namespace: Namespace,
    pub(super) shell: Shell<'a>,
    store: &'a ObjectStore,
    repository: Repository,
    checker: Checker<'a>,
    /// The manifest that the user has applied last.
    manifest: Manifest,
    /// The number of each revision of the Helm release, with its manifest.
    revisions: Vec<(Manifest, String)>,
    export: Export,
    /// The refusals of the current step.
    met: BTreeSet<Refusal>,
    /// The printed commands that the current step has run.
    answers: BTreeSet<String>,
}

impl<'a> Runner<'a> {
    /// The sequence uses the charts of the last release until it upgrades the operator, if `has_old_charts` is true.
    pub(super) fn new(
        environment: &'a Environment,
        store: &'a ObjectStore,
        name: String,
        setup: Setup,
        has_old_charts: bool,
    ) -> Self {
        let namespace = Namespace { name: name.clone(), client: environment.bench.api.client.clone() };
        let repository = Repository {
            setup,
            store: store.spec(&name),
            store_secret: store.secret(&name),
            namespace: name,
            chart: environment.chart("kvorum-cluster", has_old_charts),
            acknowledged: None,
            points: BTreeMap::new(),
        };
        Self {
            checker: Checker::new(namespace.clone(), setup.has_backups.then_some(store)),
            namespace,
            shell: Shell::new(environment),
            store,
            repository,
            manifest: Manifest::MINIMAL,
            revisions: Vec::new(),
            export: Export::default(),
            met: BTreeSet::new(),
            answers: BTreeSet::new(),
        }
    }

    pub(super) fn take(&mut self, Step { action, expected, .. }: &Step) -> Result<()> {
        self.met.clear();
        self.answers.clear();
        self.checker.begin(expected);
        self.perform(action, expected)?;
        self.settle(expected)?;
        if let Some(corrected) = expected.corrected {
            self.submit(&self.repository.apply(&corrected, false), corrected, expected)?;
            self.settle(&Expectation { refusals: Vec::new(), ..expected.clone() })?;
        }
        self.checker.check(expected)?;
        let is_missing = |refusal: &Refusal| !self.met.contains(refusal);
        let required = expected.refusals.iter().filter(|expected| expected.is_required);
        if let Some(refusal) = required.map(|expected| expected.refusal).find(is_missing) {
            return Err(
                Invariant::Refusals.violated(format!("the action did not meet the refusal {refusal:?}"))
            );
        }
        if let Some(write) = expected.write {
            self.shell.comment(&format!("Ready. The application makes write {write}."));
            self.repository.points.extend(self.checker.write(write)?.map(|point| (write, point)));
        }
        Ok(())
    }

    pub(super) fn clean_up(mut self) -> Result<()> {
        self.shell.run(&format!("{} --ignore-not-found", self.repository.delete_namespace()))
    }

    fn perform(&mut self, action: &Action, expected: &Expectation) -> Result<()> {
        match *action {
            Action::Apply { manifest, force, .. } => {
                if self
                    .namespace
                    .get("secrets", &text(&self.repository.store_secret["metadata"]["name"]))?
                    .is_null()
                {
                    self.shell.run(&self.repository.create_namespace())?;
                }
                self.submit(&self.repository.apply(&manifest, force), manifest, expected)
            }
            Action::Rollback { manifest, .. } => {
                let revision = self.revisions.iter().find(|(stored, _)| *stored == manifest);
                let (_, number) = revision.context("the release has no such revision")?;
                self.submit(&self.repository.roll_back(number), manifest, expected)
            }
            Action::Hibernate => {
                let manifest = Manifest { hibernate: true, ..self.manifest };
                self.submit(&self.repository.apply(&manifest, false), manifest, expected)
            }
            Action::DeleteResource { foreground } => {
                self.revisions.clear();
                self.shell.run(&self.repository.delete_resource(foreground))
            }
            Action::DeleteNamespace => {
                self.revisions.clear();
                self.shell.run(&self.repository.delete_namespace())
            }
            Action::RestoreInPlace(point) => self.shell.run(&self.repository.restore_in_place(point)),
            Action::Export => {
                self.shell.comment("Export the namespace");
                self.export = Export::of(&self.namespace)?;
                Ok(())
            }
            Action::RestoreExport(Target::Elsewhere) => self.rehearse(expected),
            Action::RestoreExport(target) => self.restore_export(target),
            Action::ChangeOperator(operator) => {
                self.shell.record(&change_operator(self.shell.environment, operator));
                if operator == Operator::Current {
                    self.repository.chart = self.shell.environment.chart("kvorum-cluster", false);
                }
                std::thread::sleep(WATCH_TIME);
                Ok(())
            }
        }
    }

    fn restore_export(&mut self, target: Target) -> Result<()> {
        let Self { shell, export, repository, .. } = self;
        let reclaim =
            |policy: &str| export.patch_volumes(&json!({ "persistentVolumeReclaimPolicy": policy }));
        if target == Target::Retained {
            shell.run(&reclaim("Retain"))?;
        }
        if target != Target::Live {
            shell.run(&format!("{} --ignore-not-found", repository.delete_namespace()))?;
            shell.run(&repository.create_namespace())?;
            shell.run(&repository.await_service_account())?;
        }
        if target != Target::Retained {
            return export.restore(shell, &repository.namespace, false);
        }
        shell.run(&export.patch_volumes(&json!({ "claimRef": { "uid": null, "resourceVersion": null } })))?;
        export.restore(shell, &repository.namespace, true)?;
        shell.run(&format!(
            "kubectl wait pvc --all -n {} --for=jsonpath={{.status.phase}}=Bound --timeout=5m",
            repository.namespace
        ))?;
        shell.run(&reclaim("Delete"))
    }

    /// The copy's write has the number 0, which no later check of the original accepts.
    fn rehearse(&mut self, expected: &Expectation) -> Result<()> {
        let setup = Setup { has_backups: false, ..self.repository.setup };
        let name = format!("{}-copy", self.namespace.name);
        let mut copy = Runner::new(self.shell.environment, self.store, name, setup, false);
        copy.export = self.export.clone();
        let expected = Expectation { write: Some(0), ..expected.clone() };
        let result =
            copy.take(&Step { action: Action::RestoreExport(Target::Empty), expected, cases: Vec::new() });
        self.shell.record(&copy.shell.transcript());
        result?;
        self.met = std::mem::take(&mut copy.met);
        // The copy's archiver gets the time to upload.
        std::thread::sleep(WATCH_TIME);
        copy.clean_up()
    }

    /// Runs a command that applies `manifest`, and answers the API server's rejections.
    fn submit(&mut self, command: &str, manifest: Manifest, expected: &Expectation) -> Result<()> {
        let uid = self.namespace.cluster()?["metadata"]["uid"].take();
        let is_accepted = loop {
            let Some(error) = self.shell.attempt(command)? else { break true };
            let Some((refusal, message)) = refusal::of_api_server(&error) else {
                return Err(Invariant::Refusals.violated(format!("an ordinary edit failed: {error}")));
            };
            let answer = self.meet(refusal, message, expected)?;
            if command.starts_with("helm3 rollback ") {
                let advice = refusal::helm_command(message).context("there is no advice for Helm 3")?;
                self.shell.run(&format!("{} --history-max=0", advice.replacen("helm", "helm3", 1)))?;
            }
            if answer == Answer::Revert {
                break false;
            }
            if !self.run_printed_command(answer, message, expected)? {
                return Err(
                    Invariant::Refusals.violated(format!("no new command ends this rejection: {message}"))
                );
            }
            // The restore replaces the edit.
            if answer == Answer::RestoreInPlace {
                break false;
            }
        };
        if !uid.is_null() && self.namespace.cluster()?["metadata"]["uid"] != uid {
            return Err(Invariant::Refusals.violated("the edit deleted the resource and created it again"));
        }
        if is_accepted {
            self.manifest = manifest;
            if self.repository.setup.tool != Tool::Kubectl {
                let releases = self.namespace.list("secrets", "owner=helm,status=deployed")?;
                let release = releases.first().context("Helm has no deployed revision")?;
                self.revisions.push((manifest, text(&release["metadata"]["labels"]["version"])));
            }
        }
        Ok(())
    }

    /// Waits for the goal, and answers the operator's refusals. Returns early if the answer is to revert the manifest.
    fn settle(&mut self, expected: &Expectation) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            self.checker.stranger.check()?;
            let cluster = self.namespace.cluster()?;
            if self.has_reached(expected.goal, &cluster)? {
                return Ok(());
            }
            let refusal = refusal::of_operator(&cluster).filter(|_| is_current(&cluster));
            if let Some((refusal, message)) = &refusal {
                match self.meet(*refusal, message, expected)? {
                    Answer::Revert => return self.checker.stranger.check_now(),
                    answer => drop(self.run_printed_command(answer, message, expected)?),
                }
            }
            if Instant::now() > deadline {
                if let Some((refusal, message)) = refusal {
                    return Err(
                        Invariant::Refusals.violated(format!("no command ends {refusal:?}: {message}"))
                    );
                }
                let step = &cluster["status"]["nextStep"];
                bail!(
                    "not {:?} within {TIMEOUT:?}: {}, next step {step}",
                    expected.goal,
                    condition(&cluster, "Ready")
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn has_reached(&self, goal: Goal, cluster: &Value) -> Result<bool> {
        Ok(match goal {
            Goal::Deleted => cluster.is_null() && self.namespace.pods()?.is_empty(),
            Goal::Hibernated => is_current(cluster) && cluster["status"]["phase"] == "Hibernated",
            Goal::Ready => is_current(cluster) && condition(cluster, "Ready")["status"] == "True",
            Goal::Serving | Goal::Unknown => true,
        })
    }

    /// Returns the user's answer to a refusal.
    fn meet(&mut self, refusal: Refusal, message: &str, expected: &Expectation) -> Result<Answer> {
        if self.met.insert(refusal) {
            self.shell.comment(&format!("Refused: {refusal:?}"));
        }
        let expected = expected.refusals.iter().find(|expected| expected.refusal == refusal);
        let unexpected =
            || Invariant::Refusals.violated(format!("an ordinary action meets {refusal:?}: {message}"));
        Ok(expected.ok_or_else(unexpected)?.answer)
    }

    /// Returns false if the message prints no command for `answer` that has not yet run.
    fn run_printed_command(&mut self, answer: Answer, message: &str, expected: &Expectation) -> Result<bool> {
        let Some(command) = refusal::command_for(answer, message) else {
            return Ok(false);
        };
        if !self.answers.insert(command.clone()) {
            return Ok(false);
        }
        self.checker.stranger.check_now()?;
        self.checker.stranger.allow(expected.may_open_once_answered);
        if let Some(error) = self.shell.attempt(&command)? {
            return Err(
                Invariant::Refusals.violated(format!("the printed command `{command}` failed: {error}"))
            );
        }
        if answer == Answer::StartEmpty {
            let mut schedule = self.namespace.get("kvorumbackupschedules", NAME)?;
            self.repository.acknowledged = Some(schedule["spec"]["acknowledgedHistories"].take());
        }
        Ok(true)
    }
}

fn is_current(cluster: &Value) -> bool {
    !cluster.is_null() && cluster["status"]["observedGeneration"] == cluster["metadata"]["generation"]
}
