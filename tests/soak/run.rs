//! Draws the steps of a run, and collects the checks that fail.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kvorum::api::{ConditionReason, ConditionType};
use kvorum::client::{Client, Error, KeepAlive};
use kvorum_core::types::{LeaseId, Release, Revision};
use kvorum_testkit::call::retry;
use kvorum_testkit::context::{TestContext, seed_or};
use kvorum_testkit::load::{Load, put};
use kvorum_testkit::local::{LocalCluster, condition, is_true, ordinal, voters};
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::holds;
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::access::{Access, Login};
use crate::backups::Backups;
use crate::faults::{Fault, Programs};
use crate::gateway::GatewayClient;
use crate::operations::{Manifest, Operation};
use crate::resources::{Resource, Samples};
use crate::warnings::{Disturbance, Logs};
use crate::workload::{self, Watcher};

/// A run has ports for 50 members, and each new member takes new ones.
const MEMBERS_MAX: f64 = 44.0;
/// Below `spec.replacement.maxPerHour`.
const REPLACEMENTS_PER_HOUR: usize = 14;
/// A fault may fail ten requests of each of the load's three clients.
const FAILED_REQUESTS_MAX: usize = 30;
/// Ready must hold for this long, because the status lags behind a fault.
const READY_FOR: Duration = Duration::from_secs(4);
const READY_TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Check {
    History,
    Watches,
    Lease,
    Hashes,
    Ready,
    Requests,
    Gateway,
    Commands,
    Window,
    Restores,
    Warnings,
    Panics,
    Growth(Resource),
}

pub(crate) struct Soak<'a> {
    ctx: &'a TestContext,
    random: StdRng,
    manifest: Manifest,
    generation: i64,
    /// The earlier release that still runs.
    old_release: Option<String>,
    /// The archive must restore every revision from here on.
    first_revision: i64,
    replacements: Vec<Instant>,
    faults: usize,
    steps: usize,
    /// The most requests that have failed in one step.
    failed_requests_peak: usize,
    load: Option<Load>,
    gateway: Arc<GatewayClient>,
    logs: Logs,
    failures: Vec<(Check, String)>,
    root: watch::Receiver<Client>,
    pub programs: Programs,
    pub access: Access,
    pub backups: Backups<'a>,
    pub watchers: [Watcher; 2],
    pub lease: (LeaseId, KeepAlive),
    pub samples: Samples,
}

/// `KVORUM_TEST_CTL` names another release's program, to see whether the run finds its faults.
fn kvorumctl() -> PathBuf {
    std::env::var_os("KVORUM_TEST_CTL").map_or_else(|| program("kvorumctl").into(), PathBuf::from)
}

impl<'a> Soak<'a> {
    pub(crate) async fn start(ctx: &'a TestContext, old_release: Option<String>) -> Soak<'a> {
        ctx.note(&format!("SEED={}", ctx.use_seed(seed_or(1))));
        let old = |name| old_release.as_ref().map(|release| tool(&format!("{name}-{release}")));
        let mut local = LocalCluster::new(ctx);
        let manifest = Manifest::default();
        manifest.write(&local);
        match old("kvorum-operator").zip(old("kvorum")) {
            Some((operator, server)) => local.restart_operator(&operator, &server),
            None => local.start(),
        }
        local.until("the cluster", async || is_settled(&local, &manifest, 1)).await;
        let access = Access::start(&local).await;
        let backups = Backups::new(ctx, &access, old("kvorumctl").unwrap_or_else(kvorumctl));
        backups.write_settings().await;
        workload::start_sessions(&access);
        crate::runaway::start(&access);
        let root = access.direct(Login::Root);
        let mut soak = Soak {
            ctx,
            random: ctx.rng(),
            manifest,
            generation: 1,
            old_release,
            first_revision: 0,
            replacements: Vec::new(),
            faults: 0,
            steps: 0,
            failed_requests_peak: 0,
            load: Some(workload::start_load(&access)),
            gateway: GatewayClient::start(&access),
            logs: Logs::default(),
            failures: Vec::new(),
            watchers: [root.clone(), watch::channel(access.balanced(Login::Root)).1].map(Watcher::start),
            root,
            programs: Programs { local, archiver: backups.start_archiver() },
            lease: workload::hold_lease(&access).await,
            access,
            backups,
            samples: Samples::default(),
        };
        soak.begin_window().await;
        soak.check_gateway().await;
        soak.check_quiet(Disturbance::PlannedRestart);
        soak
    }

    pub(crate) async fn run_with_faults(&mut self, duration: Duration) {
        let started = Instant::now();
        while (started.elapsed() < duration || self.old_release.is_some()) && !self.is_stuck() {
            let (operation, fault) = self.draw(started.elapsed().div_duration_f64(duration));
            self.step(operation, fault).await;
        }
    }

    pub(crate) async fn run_without_restarts(&mut self, duration: Duration) {
        let started = Instant::now();
        while started.elapsed() < duration && !self.is_stuck() {
            let operation = *Operation::WITHOUT_RESTARTS.choose(&mut self.random).unwrap();
            self.step(operation, None).await;
            let sampled = self.samples.take(&self.programs);
            self.record(Check::Ready, sampled);
        }
    }

    fn is_stuck(&self) -> bool {
        self.failures.iter().any(|(check, _)| *check == Check::Ready)
    }

    /// `progress` runs from 0 to 1. It spreads the new members over the run.
    fn draw(&mut self, progress: f64) -> (Operation, Option<Fault>) {
        self.replacements.retain(|time| time.elapsed() < Duration::from_hours(1));
        let members = self.programs.local.status().unwrap().next_ordinal as f64;
        let has_ports = members < MEMBERS_MAX * (0.25 + 0.75 * progress.min(1.0));
        let may_replace = has_ports && self.replacements.len() < REPLACEMENTS_PER_HOUR;
        let kinds = [&Operation::WITH_RESTARTS[..], &Operation::WITHOUT_RESTARTS];
        let operation = match *kinds.choose(&mut self.random).unwrap().choose(&mut self.random).unwrap() {
            _ if self.old_release.is_some() && progress > 0.15 => Operation::Upgrade,
            Operation::Scale if !has_ports => Operation::Roll,
            Operation::Replace if !may_replace => Operation::Roll,
            operation => operation,
        };
        // A replacement and a lost volume together would take two of three voters.
        let faults = match self.random.random_range(0..4) {
            0 => &[][..],
            1 if may_replace && operation != Operation::Replace => &Fault::LOSING_A_MEMBER,
            _ => &Fault::TRANSIENT,
        };
        let fault = faults.choose(&mut self.random).copied();
        if operation == Operation::Replace || faults == Fault::LOSING_A_MEMBER {
            self.replacements.push(Instant::now());
        }
        (operation, fault)
    }

    pub(crate) async fn step(&mut self, operation: Operation, fault: Option<Fault>) {
        self.steps += 1;
        self.faults += usize::from(fault.is_some());
        self.ctx.note(&format!(
            "{:.0} step {}: {operation:?}, fault {fault:?}",
            jiff::Timestamp::now(),
            self.steps
        ));
        self.edit(operation);
        let revision = self.draw_revision();
        let delay = Duration::from_millis(1 << self.random.random_range(4..13));
        let choice = self.random.random_range(0..60);
        let (mut result, ()) =
            tokio::join!(run_command(&self.backups, operation, revision, &self.watchers[0]), async {
                if let Some(fault) = fault {
                    sleep(delay).await;
                    fault.inject(choice, &mut self.programs, &self.backups, &self.access.balancer).await;
                }
            });
        self.wait_until_ready(READY_TIMEOUT).await;
        // A fault may fail a command, but not its repetition.
        if let (Err(error), Some(_)) = (&result, fault) {
            self.ctx.note(&format!("repeating {error}"));
            result = run_command(&self.backups, operation, revision, &self.watchers[0]).await;
        }
        self.record(Check::Commands, result);
        self.check_gateway().await;
        self.check_quiet(match fault {
            Some(_) => Disturbance::Fault,
            None if Operation::WITHOUT_RESTARTS.contains(&operation) => Disturbance::None,
            None => Disturbance::PlannedRestart,
        });
        if operation == Operation::Upgrade {
            let version = self.programs.local.status().unwrap().kvorum_version;
            self.record(Check::Ready, holds(version == Some(Release::own().to_string()), &version));
            self.begin_window().await;
            self.old_release = None;
        }
    }

    fn edit(&mut self, operation: Operation) {
        let manifest = &mut self.manifest;
        match operation {
            Operation::Scale => {
                manifest.extra_voters = (manifest.extra_voters + self.random.random_range(1..3)) % 3
            }
            Operation::Replace => {
                let status = self.programs.local.status().unwrap();
                manifest.replaced = voters(&status).choose(&mut self.random).map(ToString::to_string);
            }
            Operation::Roll => manifest.rolls += 1,
            // A local cluster has no image, so another field starts the rolling update.
            Operation::Upgrade => {
                manifest.rolls += 1;
                self.programs
                    .local
                    .restart_operator(program("kvorum-operator").as_ref(), &self.ctx.server.path);
                self.backups.kvorumctl = kvorumctl();
                self.programs.archiver = self.backups.start_archiver();
            }
            Operation::RotateCa => manifest.ca_generation += 1,
            Operation::ChangeUsers => manifest.guest += 1,
            Operation::ChangeQuota => manifest.extra_quota_mib ^= 32,
            Operation::Backup | Operation::Drill | Operation::Undo => return,
        }
        manifest.write(&self.programs.local);
        self.generation += 1;
    }

    fn draw_revision(&mut self) -> i64 {
        let span = self.watchers[0].revision() - self.first_revision;
        self.first_revision + (span as f64 * self.random.random::<f64>()) as i64
    }

    async fn begin_window(&mut self) {
        let revision = self.mark().await;
        self.first_revision = self.backups.window(revision).await.unwrap().end_revision;
        self.watchers[0].reach(self.first_revision).await;
    }

    /// Writes a key, and returns its revision once both watchers have it.
    pub(crate) async fn mark(&self) -> i64 {
        let revision = put(&self.root(), "app/mark", "").await;
        for watcher in &self.watchers {
            watcher.reach(revision).await;
        }
        revision
    }

    pub(crate) fn root(&self) -> Client {
        self.root.borrow().clone()
    }

    pub(crate) async fn wait_until_ready(&mut self, limit: Duration) {
        let started = Instant::now();
        let mut ready_since = started;
        while ready_since.elapsed() < READY_FOR {
            sleep(Duration::from_millis(500)).await;
            self.follow_logs();
            if let Err(state) = is_settled(&self.programs.local, &self.manifest, self.generation) {
                if started.elapsed() > limit {
                    return self.record(Check::Ready, Err(state));
                }
                ready_since = Instant::now();
            }
        }
    }

    fn follow_logs(&mut self) {
        let local = &self.programs.local;
        let members = local.processes().into_keys().map(|name| local.member(ordinal(&name)).join("log"));
        members
            .chain([local.launch.log.clone(), self.backups.archiver_log.clone()])
            .for_each(|path| self.logs.follow(&path));
    }

    async fn check_gateway(&mut self) {
        let served = self.gateway.check().await;
        self.record(Check::Gateway, served);
    }

    /// Checks the failed requests and the warnings since the last call.
    fn check_quiet(&mut self, disturbance: Disturbance) {
        let errors = self.load.as_ref().unwrap().take_errors();
        self.failed_requests_peak = self.failed_requests_peak.max(errors.len());
        self.record(Check::Requests, check_failed_requests(&errors, disturbance));
        self.follow_logs();
        let earlier_failures = self.failures.len();
        let findings = self.logs.take_findings(disturbance);
        findings.panics.into_iter().for_each(|panic| self.record(Check::Panics, Err(panic)));
        findings.warnings.into_iter().for_each(|warning| self.record(Check::Warnings, Err(warning)));
        if self.failures.len() > earlier_failures {
            self.ctx.note(&format!("the logs of this step:\n{}", self.logs.last_step));
        }
    }

    fn record(&mut self, check: Check, result: Result<(), String>) {
        let is_excused = self.old_release.is_some()
            && matches!(check, Check::Requests | Check::Gateway | Check::Commands | Check::Warnings);
        if let Some(error) = result.err().filter(|_| !is_excused) {
            self.ctx.note(&format!("FAILED {check:?}: {error}"));
            self.failures.push((check, format!("step {}: {error}", self.steps)));
        }
    }

    /// Runs the final checks, and returns all failures.
    pub(crate) async fn finish(&mut self) -> Vec<(Check, String)> {
        let operations = self.load.take().unwrap().stop().await;
        let end = self.mark().await;
        let history = self.watchers[0].check_history(&operations);
        self.ctx.note(&format!("{} steps, {} faults, {end} revisions, {history:?}", self.steps, self.faults));
        self.record(Check::History, history.map(drop));
        self.record(Check::Watches, self.watchers[0].check_against(&self.watchers[1]));
        self.record(Check::Lease, workload::check_lease(&self.root(), self.lease.0).await);
        self.check_hashes(self.root().each().collect(), end).await;
        let window = self.backups.window(end).await;
        let first = self.first_revision;
        let is_whole = window.and_then(|window| {
            holds(window.start_revision <= first, format_args!("{window:?} omits {first}"))
        });
        self.record(Check::Window, is_whole);
        // A restore needs a backup with the newest users. The mark puts it after `end`, so all three restores use the archive.
        self.mark().await;
        self.record(Check::Commands, self.backups.save().await);
        for revision in [first, self.draw_revision().min(end), end] {
            self.record(Check::Restores, self.backups.check_restore(revision, &self.watchers[0]).await);
        }
        self.ctx.note(&format!(
            "the most in one step: {} failed requests, and the warnings {:?}",
            self.failed_requests_peak, self.logs.peaks
        ));
        for panic in self.logs.take_findings(Disturbance::None).panics {
            self.record(Check::Panics, Err(panic));
        }
        self.ctx.note(&format!("{:?}", Vec::from_iter(self.samples.medians())));
        let leaks = self
            .samples
            .leaks()
            .map(|(name, resource, medians)| (Check::Growth(resource), format!("{name}: {medians:?}")));
        self.failures.extend(leaks);
        std::mem::take(&mut self.failures)
    }

    /// Hashes are comparable only at one compaction, so this asks again if one has happened in between.
    pub(crate) async fn check_hashes(&mut self, members: Vec<Client>, revision: i64) {
        loop {
            let mut hashes = BTreeSet::new();
            let mut compactions = BTreeSet::new();
            for member in &members {
                // A linearizable read waits until the member has applied the revision.
                retry(async || member.value("app/mark".into()).await).await.unwrap();
                let response = retry(async || member.hash_kv(Revision(revision)).await).await.unwrap();
                hashes.insert(response.hash);
                compactions.insert(response.compact_revision);
            }
            if compactions.len() == 1 {
                return self.record(Check::Hashes, holds(hashes.len() == 1, &hashes));
            }
        }
    }
}

/// Only a fault may fail requests: a few, and with errors after which a client tries again.
fn check_failed_requests(errors: &[Error], disturbance: Disturbance) -> Result<(), String> {
    let count_max = if disturbance == Disturbance::Fault { FAILED_REQUESTS_MAX } else { 0 };
    holds(errors.len() <= count_max && errors.iter().all(Error::may_retry_read), errors)
}

async fn run_command(
    backups: &Backups<'_>,
    operation: Operation,
    revision: i64,
    log: &Watcher,
) -> Result<(), String> {
    match operation {
        Operation::Backup => backups.save().await,
        Operation::Drill => backups.drill().await,
        Operation::Undo => backups.undo(revision, log).await,
        _ => Ok(()),
    }
}

fn is_settled(local: &LocalCluster, manifest: &Manifest, generation: i64) -> Result<(), String> {
    let status = local.status()?;
    let voters = BTreeSet::from_iter(voters(&status));
    let conditions = [ConditionType::Ready, ConditionType::AuthReady, ConditionType::TenantsReady];
    let is_settled = status.observed_generation >= generation
        && conditions
            .into_iter()
            .all(|kind| status.conditions.iter().any(|it| it.kind == kind) && is_true(&status, kind))
        && condition(&status, ConditionType::TLSReady).1 == ConditionReason::CertificatesValid
        && voters.len() == manifest.replicas()
        && manifest.replaced.as_deref().is_none_or(|member| !voters.contains(member))
        && local.processes().keys().eq(voters);
    if is_settled { Ok(()) } else { Err(serde_json::to_string(&status).unwrap()) }
}

#[test]
fn a_fault_excuses_only_a_few_transient_errors() {
    let timeout = || Error::Deadline { after: Duration::from_secs(10), last: None, is_sent: true };
    let timeouts = |count| Vec::from_iter(std::iter::repeat_with(timeout).take(count));
    assert!(check_failed_requests(&[], Disturbance::None).is_ok());
    assert!(check_failed_requests(&timeouts(1), Disturbance::PlannedRestart).is_err());
    assert!(check_failed_requests(&timeouts(FAILED_REQUESTS_MAX), Disturbance::Fault).is_ok());
    assert!(check_failed_requests(&timeouts(FAILED_REQUESTS_MAX + 1), Disturbance::Fault).is_err());
    assert!(check_failed_requests(&[Error::TooLarge { size: 2, limit: 1 }], Disturbance::Fault).is_err());
}
