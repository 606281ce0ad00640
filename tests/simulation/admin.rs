//! An administrator who replaces members and moves the leadership, through any member that runs.
//!
//! A replacement adds before it removes, so the cluster never has fewer voters than at its start.

use std::time::Duration;

use kvorum_core::membership::{Change, Refusal};
use kvorum_core::types::MemberId;
use kvorum_raft::{Condition, Error, Role};
use tokio::time::sleep;

use crate::member::{self, POLL_INTERVAL, Server};
use crate::trace::{self, count, log};
use crate::world::{Id, Machine, World, millis, world};

/// After this time another member repeats a step, even if the first request is still in flight.
const RETRY_INTERVAL: Duration = millis(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Add,
    Promote,
    /// Waits until a member that was added as a voter has its vote.
    AwaitVote,
    Remove,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replacement {
    pub old: Id,
    pub new: Id,
    pub as_learner: bool,
    pub step: Step,
}

#[derive(Default)]
pub(crate) struct Admin {
    pub replacement: Option<Replacement>,
    pub transfer_to: Option<Id>,
    retry_at: Duration,
}

pub(crate) async fn run(server: Server) {
    loop {
        sleep(POLL_INTERVAL).await;
        let is_leader = server.raft.status().is_leader();
        if let Some(target) = world(|world| world.admin.transfer_to.take_if(|_| is_leader)) {
            let result = server.raft.move_leader(MemberId(target)).await;
            log(format_args!("move-leader to m{target}: {result:?}"));
            if result.is_ok() && target != server.id {
                count("leadership transferred");
            }
        }
        if let Some(replacement) = world(claim_step)
            && take_step(&server, replacement).await
        {
            world(|world| finish_step(world, replacement));
        }
    }
}

fn claim_step(world: &mut World) -> Option<Replacement> {
    let replacement = world.admin.replacement.filter(|_| trace::now() >= world.admin.retry_at)?;
    world.admin.retry_at = trace::now() + RETRY_INTERVAL;
    Some(replacement)
}

/// Returns whether the step is done, by this request or an earlier one.
async fn take_step(server: &Server, Replacement { old, new, as_learner, step }: Replacement) -> bool {
    let (change, if_repeated) = match step {
        Step::Add => (Change::Add(member::record(new, as_learner)), Refusal::IdExists),
        Step::Promote => (Change::Promote(MemberId(new)), Refusal::NotLearner),
        Step::Remove => (Change::Remove(MemberId(old)), Refusal::NotFound),
        Step::AwaitVote => {
            let status = world(|world| world.machines[&new].status());
            return status
                .is_some_and(|status| status.role != Role::Learner && status.applied == status.last_log);
        }
    };
    let condition = Condition { expected: None, strict: false, max_learners: 1, by_manager: false };
    let result = server.raft.change(change, condition).await.map(drop);
    log(format_args!("{step:?} to replace m{old} with m{new}: {result:?}"));
    result.is_ok() || result == Err(Error::Refused(if_repeated))
}

fn finish_step(world: &mut World, done: Replacement) {
    if world.admin.replacement != Some(done) {
        return;
    }
    let (event, next) = match done.step {
        Step::Add => {
            let allowed_level = world.machines[&done.old].allowed_level;
            world.machines.insert(done.new, Machine { allowed_level, ..Machine::default() });
            ("member added", Some(if done.as_learner { Step::Promote } else { Step::AwaitVote }))
        }
        Step::Promote | Step::AwaitVote => ("member became a voter", Some(Step::Remove)),
        Step::Remove => {
            world.machines.entry(done.old).and_modify(|machine| machine.is_removed = true);
            ("member removed", None)
        }
    };
    count(event);
    world.admin.replacement = next.map(|step| Replacement { step, ..done });
    world.admin.retry_at = Duration::ZERO;
}
