//! The operator's own Pods: how many there are, where they run, what they take, and scenes in which they die.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use kvorum::client::{Client, Timeouts};
use kvorum_testkit::audit::{AuditLog, Request};
use kvorum_testkit::programs::program;
use tokio::runtime::Handle;

use crate::bench::{Bench, OF_OPERATOR, SYSTEM};
use crate::scenes::{STEP, Stage, scale_in};

pub(crate) fn scale(bench: &Bench, count: usize) -> Result<()> {
    let count = count.to_string();
    let all = ["--namespace", SYSTEM, "scale", "deployment", "--all", "--replicas", &count];
    bench.kubectl(&all).map(drop)
}

/// While the operator is a process of this machine, and has no Pod.
pub(crate) fn by_process<T>(bench: &Bench, done: impl FnOnce() -> Result<T>) -> Result<T> {
    scale(bench, 0)?;
    let mut operator = Command::new(program("kvorum-operator"))
        .args(["run", "--leader-elect=false", "--image-pull-policy=Never", "--listen-address=127.0.0.1:0"])
        .env("KUBECONFIG", bench.kubeconfig())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    let outcome = done();
    bench.run(Command::new("kill").arg(operator.id().to_string()))?;
    operator.wait()?;
    scale(bench, 1)?;
    rolled_out(bench)?;
    outcome
}

fn rolled_out(bench: &Bench) -> Result<()> {
    let status = ["rollout", "status", "deployment/kvorum-operator", "--timeout=60s"];
    bench.kubectl(&[&["--namespace", SYSTEM], &status[..]].concat()).map(drop)
}

/// One word for each Pod, with blanks between them.
fn told(bench: &Bench, field: &str) -> Result<String> {
    let output = format!("jsonpath={{.items[*].{field}}}");
    bench.kubectl(&[&["get", "pods", "--output", &output], &OF_OPERATOR[..]].concat())
}

pub(crate) fn nodes(bench: &Bench) -> Result<String> {
    told(bench, "spec.nodeName")
}

/// As its own metrics say.
pub(crate) fn memory_mib(bench: &Bench) -> Result<f64> {
    let address = told(bench, "status.podIP")?;
    let url = format!("http://{}:8080", address.split(' ').next().unwrap_or_default());
    let client = Client::connect([url], Timeouts::default())?;
    let metrics = Handle::current().block_on(client.http_get("/metrics"))?.text();
    let line = metrics.lines().find_map(|line| line.strip_prefix("process_resident_memory_bytes "));
    Ok(line.context("it does not tell its memory")?.trim().parse::<f64>()? / f64::from(1 << 20))
}

/// The operator dies in the middle of a scale-out; the next one goes on from what it finds.
pub(crate) fn killed(stage: &Stage) -> Result<()> {
    stage.scale(5)?;
    kill_all(stage)?;
    kill_all(stage)?;
    stage.wait_ready(5)?;
    stage.scale(3)?;
    kill_all(stage)?;
    scale_in(stage)
}

/// At any moment of what it does.
fn kill_all(stage: &Stage) -> Result<()> {
    let after = Duration::from_millis(rand::random_range(0..4_000));
    std::thread::sleep(after);
    let kill = [&["delete", "pods", "--force", "--grace-period=0"], &OF_OPERATOR[..]].concat();
    stage.bench.kubectl(&kill)?;
    stage.bench.say(format!("the operator is killed after {after:?}"));
    Ok(())
}

/// Of two one works, and the other goes on when it dies, or sleeps.
pub(crate) fn in_reserve(stage: &Stage) -> Result<()> {
    let bench = stage.bench;
    scale(bench, 2)?;
    both_ready(bench)?;
    let first = holder(bench)?;
    stage.scale(5)?;
    bench.kubectl(&["--namespace", SYSTEM, "delete", "pod", &first, "--force", "--grace-period=0"])?;
    stage.wait_ready(5)?;
    let second = holder(bench)?;
    ensure!(second != first, "{first} is dead and holds the Lease");
    both_ready(bench)?;
    wakes_late(stage, &second)?;
    scale(bench, 1)?;
    scale_in(stage)
}

/// A later operator comes with a later image for members. Nobody is started again for it, and who joins gets the
/// cluster's own.
pub(crate) fn upgraded(stage: &Stage) -> Result<()> {
    let (bench, before) = (stage.bench, stage.lives()?);
    let deployment = |what: &[&str]| {
        bench.kubectl(&[&["--namespace", SYSTEM], what].concat())?;
        rolled_out(bench)
    };
    deployment(&["set", "env", "deployment/kvorum-operator", "KVORUM_SERVER_IMAGE=kvorum:later"])?;
    stage.scale(5)?;
    stage.wait_ready(5)?;
    let after = stage.lives()?;
    let lives_on = |(name, life): (&String, &String)| after.get(name) == Some(life);
    ensure!(before.iter().all(lives_on), "members were started again: {before:?}, then {after:?}");
    deployment(&["rollout", "undo", "deployment/kvorum-operator"])?;
    scale_in(stage)
}

fn both_ready(bench: &Bench) -> Result<()> {
    bench.wait("two operators are ready", STEP, || {
        Ok(told(bench, "status.containerStatuses[0].ready")? == "true true")
    })
}

/// The Pod that holds the Lease.
pub(crate) fn holder(bench: &Bench) -> Result<String> {
    let of_lease = "jsonpath={.items[0].spec.holderIdentity}";
    bench.kubectl(&["--namespace", SYSTEM, "get", "leases", "--output", of_lease])
}

/// The one that works is stopped, and wakes while another does what was asked for meanwhile: it writes nothing and ends.
fn wakes_late(stage: &Stage, operator: &str) -> Result<()> {
    let bench = stage.bench;
    let process = process_of(operator)?;
    let restarts = || {
        let count = "jsonpath={.status.containerStatuses[0].restartCount}";
        bench.kubectl(&["--namespace", SYSTEM, "get", "pod", operator, "--output", count])
    };
    let lived = restarts()?;
    let signal = |name: &str| bench.run(Command::new("kill").args([name, &process]));
    signal("-STOP")?;
    stage.scale(3)?;
    bench.wait("another operator holds the Lease", STEP, || {
        let holder = holder(bench)?;
        Ok(!holder.is_empty() && holder != operator)
    })?;
    let before = writes_of(bench, operator)?;
    ensure!(before > 0, "{operator} has worked, and the API server recorded nothing of it");
    signal("-CONT")?;
    bench.wait("the operator that slept has ended", STEP, || Ok(restarts()? != lived))?;
    let after = writes_of(bench, operator)?;
    ensure!(after == before, "{operator} slept, and wrote {} times after another took over", after - before);
    Ok(())
}

/// The process of the operator in that Pod, on whichever node of this machine.
fn process_of(pod: &str) -> Result<String> {
    for process in procfs::process::all_processes()?.flatten() {
        // The process may have just ended.
        let Ok(environment) = process.environ() else { continue };
        if environment.get(std::ffi::OsStr::new("POD_NAME")).is_some_and(|name| name == pod) {
            return Ok(process.pid.to_string());
        }
    }
    anyhow::bail!("no process of {pod} on this machine")
}

/// Counts the writes of an operator Pod, except for its Lease.
fn writes_of(bench: &Bench, pod: &str) -> Result<usize> {
    let requests = audit_log(bench)?.new_requests()?;
    Ok(requests
        .iter()
        .filter(|request| request.pod == pod && request.is_write() && !request.is_routine())
        .count())
}

/// Waits for more than one health check interval in which the operator only watches and renews its Lease.
pub(crate) fn wait_until_idle(bench: &Bench) -> Result<()> {
    if bench.is_external {
        return Ok(());
    }
    bench.wait("the operator serves all clusters from its caches", STEP, || {
        let mut log = audit_log(bench)?.follow()?;
        std::thread::sleep(Duration::from_secs(12));
        let (routine, others): (Vec<_>, Vec<_>) =
            log.new_requests()?.into_iter().partition(Request::is_routine);
        ensure!(others.is_empty(), "{:?}", others.iter().map(Request::to_string).collect::<Vec<_>>());
        Ok(!routine.is_empty())
    })
}

fn audit_log(bench: &Bench) -> Result<AuditLog> {
    AuditLog::open(bench.kubeconfig().parent().context("the kubeconfig is in the state directory")?)
}
