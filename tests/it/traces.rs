//! Runs of the planner's model, repeated with real servers: they come to the end that the model tells.
//! Where they do not, the model is wrong, and with it all that was explored on it.

use std::time::Duration;

use kvorum::api::Phase;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::local::{LocalCluster, ordinal, spec};
use kvorum_testkit::process::kill;
use kvorum_testkit::trace::{Action, Trace};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

/// Written by `src/operator/plan/tests/traces.rs`.
const TRACES: &str = include_str!("traces.json");

/// The document, edit by edit.
struct Wanted {
    replicas: i32,
    election_timeout_ms: i32,
    moves: Option<String>,
    hibernates: bool,
}

impl Wanted {
    fn write(&self, local: &LocalCluster) {
        let spec = spec(self.replicas, self.election_timeout_ms);
        let spec = spec.replacen('{', &format!("{{hibernate: {}, ", self.hibernates), 1);
        match &self.moves {
            Some(member) => local.write_with_annotation(&spec, "replace", member),
            None => local.write(&spec),
        }
    }
}

/// Whether the operator has taken a step of this kind since it had told so many lines. It tells of a step
/// before it takes it, and perhaps that it failed and what it waits for until it tries again; whatever it does
/// next comes after.
fn took(told: &str, since: usize, kind: &str) -> bool {
    // A line has the time, "!" if it is a warning, and the kind.
    let mut lines = told.lines().skip(since).map(|line| line.split_whitespace().skip(1));
    lines.any(|mut words| words.find(|word| *word != "!") == Some(kind))
        && lines.any(|mut words| words.next().is_some_and(|word| !["!", "Waiting"].contains(&word)))
}

async fn take(local: &mut LocalCluster, wanted: &mut Wanted, what: &Action) {
    match what {
        Action::Kill(member) => kill(local.processes()[member]),
        Action::LoseDisk(member) => local.lose_disks(&[ordinal(member)]),
        Action::KillOperator => {
            local.kill_operator();
            local.start();
        }
        Action::Replicas(replicas) => wanted.replicas = *replicas,
        Action::ElectionTimeoutMs(millis) => wanted.election_timeout_ms = *millis,
        Action::Move(member) => wanted.moves = Some(member.clone()),
        Action::Sleep => {
            wanted.hibernates = true;
            wanted.write(local);
            until("all to sleep", WAIT_TIMEOUT, async || {
                let status = local.status()?;
                holds(status.phase == Some(Phase::Hibernated), &status.operation)
            })
            .await;
            wanted.hibernates = false;
        }
    }
    wanted.write(local);
}

async fn repeat(ctx: &TestContext, trace: &Trace) {
    let mut local = LocalCluster::new(ctx);
    let mut wanted =
        Wanted { replicas: trace.members, election_timeout_ms: 5000, moves: None, hibernates: false };
    wanted.write(&local);
    local.start();
    local.ready().await;
    let load = local.load();
    load.wait_for_writes(20, WAIT_TIMEOUT).await;
    let mut since = 0;
    for event in &trace.events {
        if let Some(kind) = &event.after {
            until(&format!("{kind}, after which {:?}", event.what), WAIT_TIMEOUT, async || {
                let told = local.log_text();
                holds(took(&told, since, kind), told)
            })
            .await;
        }
        since = local.log_text().lines().count();
        take(&mut local, &mut wanted, &event.what).await;
    }
    let voters: Vec<_> = trace.voters.iter().map(String::as_str).collect();
    local.wait_for_voters_within(2 * WAIT_TIMEOUT, &voters).await;
    let replaced: Vec<_> =
        local.status().expect("a status").replaced.into_iter().map(|told| told.member).collect();
    assert_eq!(replaced, trace.replaced);
    local.verify_and_stop(ctx, load).await;
}

#[test]
fn what_the_model_tells_comes_true() {
    let traces: Vec<Trace> = serde_json::from_str(TRACES).expect("they were written by the model");
    std::thread::scope(|scope| {
        for (number, trace) in traces.iter().enumerate() {
            let tell = || kvorum_test(Duration::from_secs(180), async |ctx| repeat(ctx, trace).await);
            let named = std::thread::Builder::new().name(format!("trace {number}"));
            named.spawn_scoped(scope, tell).expect("a thread");
        }
    });
}
