//! An administrator who replaces members, registers new addresses, deletes bulk data and moves the leadership,
//! through any member that runs.

use std::time::Duration;

use kvorum_core::membership::{Change, Refusal};
use kvorum_core::types::MemberId;
use kvorum_raft::{Condition, Error, Role};
use kvorum_state::apply::{Command, Rejection};
use tokio::time::sleep;

use crate::member::{self, POLL_INTERVAL, Server};
use crate::space::Growth;
use crate::trace::{self, count, log};
use crate::world::{Id, Machine, World, config, millis, random, world};
use crate::{copies, space};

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
    /// The cluster has one voter fewer meanwhile, instead of one more.
    pub removes_first: bool,
    pub step: Step,
}

#[derive(Default)]
pub(crate) struct Admin {
    pub replacement: Option<Replacement>,
    pub transfer_to: Option<Id>,
    /// The member whose address after its move is to be registered.
    pub update: Option<Id>,
    /// The last step that the strict reconfiguration check has refused.
    pub refused: Option<Replacement>,
    retry_at: Duration,
}

impl Admin {
    pub(crate) fn is_idle(&self) -> bool {
        self.replacement.is_none() && self.update.is_none()
    }
}

pub(crate) fn begin_replacement(world: &mut World, old: Id, as_learner: bool, removes_first: bool) {
    let (new, step) =
        (world.originals().count() as Id + 1, if removes_first { Step::Remove } else { Step::Add });
    world.admin.replacement = Some(Replacement { old, new, as_learner, removes_first, step });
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
        // Chance keeps one failing member from taking every turn.
        if random(0..2) == 0 || !world(claim_turn) {
            continue;
        }
        if let Some(id) = world(|world| world.admin.update)
            && update_member(&server, id).await
        {
            world(|world| copies::finish_update(world, id));
        }
        if world(|world| world.space.growth) == Some(Growth::Deleting) {
            space::delete_bulk_data(&server).await;
        }
        if let Some(replacement) = world(|world| world.admin.replacement)
            && take_step(&server, replacement).await
        {
            world(|world| finish_step(world, replacement));
        }
    }
}

fn claim_turn(world: &mut World) -> bool {
    let has_work = !world.admin.is_idle() || world.space.growth == Some(Growth::Deleting);
    let is_due = has_work && trace::now() >= world.admin.retry_at;
    if is_due {
        world.admin.retry_at = trace::now() + RETRY_INTERVAL;
    }
    is_due
}

/// Returns whether the member list has the member's new address, or no longer has the member.
async fn update_member(server: &Server, id: Id) -> bool {
    let update = Command::UpdateMember { member: MemberId(id), peer_urls: copies::urls_after_move(id) };
    let result = server.raft.propose(update).await.map(drop);
    log(format_args!("member update of m{id}: {result:?}"));
    matches!(result, Ok(()) | Err(Error::Rejected(Rejection::Membership(Refusal::NotFound))))
}

/// Returns whether the step is done, by this request or an earlier one.
async fn take_step(server: &Server, replacement: Replacement) -> bool {
    let Replacement { old, new, as_learner, step, .. } = replacement;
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
    let condition =
        Condition { expected: None, strict: config().strict_reconfig, max_learners: 1, by_manager: false };
    let result = server.raft.change(change, condition).await.map(drop);
    log(format_args!("{step:?} to replace m{old} with m{new}: {result:?}"));
    if matches!(result, Err(Error::Refused(Refusal::Unhealthy | Refusal::NotEnoughStarted))) {
        // The strict check comes first, so it also refuses to repeat an addition whose response was lost.
        if step == Step::Add && server.state.members().get(MemberId(new)).is_some() {
            return true;
        }
        count("strict check refused a change");
        world(|world| world.admin.refused = Some(replacement));
    }
    result.is_ok() || result == Err(Error::Refused(if_repeated))
}

fn finish_step(world: &mut World, done: Replacement) {
    if world.admin.replacement != Some(done) {
        return;
    }
    let (event, next) = match done.step {
        Step::Add => {
            let allowed_level = world.machines[&done.old].allowed_level;
            let seed = (!done.old.is_multiple_of(3)).then(|| world.machines[&done.old].disk.fs.copy_all());
            world.machines.insert(done.new, Machine { seed, ..Machine::new(&world.config, allowed_level) });
            ("member added", Some(if done.as_learner { Step::Promote } else { Step::AwaitVote }))
        }
        Step::Promote | Step::AwaitVote => {
            ("member became a voter", (!done.removes_first).then_some(Step::Remove))
        }
        Step::Remove => {
            world.machines.entry(done.old).and_modify(|machine| machine.is_removed = true);
            ("member removed", done.removes_first.then_some(Step::Add))
        }
    };
    count(event);
    if world.admin.refused.take() == Some(done) {
        count("strict check accepted a change that it had refused");
    }
    world.admin.replacement = next.map(|step| Replacement { step, ..done });
    world.admin.retry_at = Duration::ZERO;
}
