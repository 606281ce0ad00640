//! What may happen to a world, and what happens then.

use std::collections::BTreeSet;

use super::super::model::{Decision, World};
use super::{Bounds, Budget, Scope};
use crate::names::MemberName;
use crate::observed::{Node, PodState};
use crate::step::Step;

/// One thing that happens.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Move {
    /// The operator passes, whole.
    Reconciliation,
    /// These moves in a row, each on a new observation.
    Sequence(Vec<Move>),
    /// A member goes on by one step: it runs, serves, catches up, or is gone.
    Advance(MemberName),
    Time(Span),
    /// A person does what the status asks for, and nodes are usable again.
    Help,
    Fault(Fault),
    Edit(Edit),
    /// Who was out of reach is there again, with all that it had.
    Return(MemberName),
    /// Clients write; this member has yet to get it.
    Write(Option<MemberName>),
    /// The leader writes what nobody else gets from it yet.
    WriteAlone,
    /// The operator looks, then this happens, then it acts on what it saw.
    Race(Box<Move>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Span {
    /// Ends what is waited for briefly, twice also what a [`Span::Minute`] ends: no more is told apart, see `key`.
    Seconds,
    /// Ends elections, starts, and what disks are given to answer.
    Minute,
    /// Ends all that is waited for.
    Hours,
}

impl Span {
    pub(super) fn seconds(self) -> i64 {
        match self {
            Span::Seconds => 20,
            Span::Minute => 60,
            Span::Hours => 7_200,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Fault {
    /// Its process ends.
    Kill(MemberName),
    /// Its process vanishes.
    LosePod(MemberName),
    LoseDisk(MemberName),
    CutOff(MemberName),
    /// As cut off, and nobody can end its process either.
    Isolate(MemberName),
    /// It says itself that its disk is not to be trusted.
    Corrupt(MemberName),
    /// Its node takes nobody new.
    Cordon(MemberName),
    /// Its node takes nobody new, and it is told to go.
    Drain(MemberName),
    /// Its node takes nobody new, and whoever serves there is to go.
    Empty(MemberName),
    /// Its node is gone, and its process with it; its disk can be used nowhere else.
    LoseNode(MemberName),
    /// Its Pod is evicted, and its node on the site is down until the user repairs it.
    Outage(MemberName),
    /// All of it at once.
    Together(Vec<Fault>),
    /// The operator dies when so much of its step is done, in hundredths; its status is written.
    Crash(u8),
    /// The status is not written, and the step is done.
    StatusLost,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Edit {
    Replicas(i32),
    Settings,
    Move(u32),
}

/// Performs it upon the world on which the operator has decided. `false` when there is nothing of the kind to do.
pub(super) fn take(world: &mut World, what: &Move, decision: &Decision) -> bool {
    let taken = perform(world, what, decision);
    world.connect();
    taken
}

fn perform(world: &mut World, what: &Move, decision: &Decision) -> bool {
    match what {
        Move::Reconciliation => {
            world.act(decision, 1.0, true);
            true
        }
        Move::Sequence(moves) => moves.iter().all(|what| {
            let decision = world.decide();
            take(world, what, &decision)
        }),
        Move::Advance(member) => world.advance(member),
        Move::Time(span) => {
            if world.is_watched {
                world.act(decision, 1.0, true);
            }
            world.wait(span.seconds());
            true
        }
        Move::Help => world.help(),
        Move::Fault(fault) => {
            fail(world, fault, decision);
            true
        }
        Move::Edit(edit) => {
            match edit {
                Edit::Replicas(replicas) => world.spec.replicas = *replicas,
                Edit::Settings => world.spec.timing.election_timeout_ms = 2_000,
                Edit::Move(ordinal) => world.member_to_replace = Some(*ordinal),
            }
            true
        }
        Move::Return(member) => world.come_back(member),
        Move::Write(lacks) => world.write(lacks.as_ref()),
        Move::WriteAlone => world.write_alone(),
        Move::Race(meanwhile) => {
            take(world, meanwhile, decision) && {
                world.act_late(decision);
                true
            }
        }
    }
}

/// Offers `try_move` each move that needs no fault, edit or race. It returns whether the move was possible.
pub(super) fn try_undisturbed(
    world: &World,
    decision: &Decision,
    scope: Scope,
    mut try_move: impl FnMut(Move) -> bool,
) {
    try_move(Move::Reconciliation);
    let mut members_go_on = false;
    for what in advances(world) {
        members_go_on |= try_move(what);
    }
    let is_idle = decision.plan.step == Step::Nothing;
    for what in times(scope, is_idle, members_go_on).chain([Move::Help]) {
        try_move(what);
    }
}

/// How much time may go by: little while the operator has nothing to do, hours when nobody has. Only of a majority that
/// is lost anything is asked after seconds and again after a minute.
fn times(scope: Scope, is_idle: bool, members_go_on: bool) -> impl Iterator<Item = Move> {
    let little = if scope == Scope::Lost { Span::Seconds } else { Span::Minute };
    let spans = [(little, is_idle), (Span::Hours, is_idle && !members_go_on)];
    spans.into_iter().filter(|(_, may)| *may).map(|(span, _)| Move::Time(span))
}

fn fail(world: &mut World, fault: &Fault, decision: &Decision) {
    match fault {
        Fault::Kill(member) => world.kill(member),
        Fault::LosePod(member) => world.lose_pod(member),
        Fault::LoseDisk(member) => world.lose_volume(member),
        Fault::CutOff(member) => world.cut_off(member),
        Fault::Isolate(member) => {
            world.stuck.insert(member.clone());
            world.cut_off(member);
        }
        Fault::Corrupt(member) => drop(world.unfit.insert(member.clone())),
        Fault::Cordon(member) => world.set_node(member, Node::Cordoned),
        Fault::Drain(member) => world.drain(member),
        Fault::Empty(member) => world.set_node(member, Node::Draining),
        Fault::LoseNode(member) => world.lose_node(member),
        Fault::Outage(member) => world.start_outage(member),
        Fault::Together(faults) => faults.iter().for_each(|fault| fail(world, fault, decision)),
        Fault::Crash(hundredths) => world.act(decision, f64::from(*hundredths) / 100.0, true),
        Fault::StatusLost => world.act(decision, 1.0, false),
    }
}

/// What members do by themselves: in this order when nothing disturbs, after the operator's pass. Time and
/// people come after it.
fn advances(world: &World) -> impl Iterator<Item = Move> {
    world.pods.keys().cloned().map(Move::Advance)
}

/// What may come in between, with what may come after it.
pub(super) fn disturbances(world: &World, bounds: Bounds, budget: Budget) -> Vec<(Move, Budget)> {
    let scope = bounds.scope;
    let mut moves = Vec::new();
    let free = if scope == Scope::Lost { by_themselves(world, budget) } else { Vec::new() };
    if budget.races > 0 {
        let left = Budget { races: budget.races - 1, ..budget };
        let members = world.pods.keys().cloned().map(Move::Advance);
        // A step that was given up as lost took effect: the one that looked before it does the same again.
        let meanwhile = members.chain(free.iter().cloned()).chain([Move::Reconciliation]);
        moves.extend(meanwhile.map(|what| (Move::Race(Box::new(what)), left)));
        if scope == Scope::Lost {
            moves.extend(MISHAPS.map(|fault| (Move::Fault(fault), left)));
        }
    }
    moves.extend(free.into_iter().map(|what| (what, budget)));
    if budget.faults > 0 {
        let left = Budget { faults: budget.faults - 1, ..budget };
        moves.extend(faults(world, scope).into_iter().map(|fault| (Move::Fault(fault), left)));
    }
    if budget.edits > 0 {
        let left = Budget { edits: budget.edits - 1, ..budget };
        let edits = edits(world).into_iter();
        moves.extend(edits.map(|edit| (Move::Edit(edit), left)));
    }
    moves
}

/// What befalls the operator.
const MISHAPS: [Fault; 4] = [Fault::Crash(0), Fault::Crash(30), Fault::Crash(60), Fault::StatusLost];

/// What may happen at any time, as often as it likes.
fn by_themselves(world: &World, budget: Budget) -> Vec<Move> {
    let away: BTreeSet<_> = world.cut_off.iter().chain(world.nodes.keys()).cloned().collect();
    let writes = world.pods.keys().cloned().map(Some).chain([None]).map(Move::Write);
    let writes = writes.chain([Move::WriteAlone]).filter(|_| budget.faults > 0 || !world.falls_silent);
    away.into_iter().map(Move::Return).chain(writes).collect()
}

/// What one member is hit by.
type Hit = fn(MemberName) -> Fault;

/// Every majority of a cluster that is whole, hit in one way; of one or two members each alone is one.
fn majorities(world: &World) -> Vec<Fault> {
    let hits: [Hit; 4] = [Fault::LoseDisk, Fault::LoseNode, Fault::Isolate, Fault::Corrupt];
    let (voters, members) = (world.voters(), world.pods.keys());
    let members: Vec<_> = members.filter(|member| world.votes(member)).collect();
    if voters < 3 || world.serving_voters() < voters {
        return Vec::new();
    }
    let is_majority = |set: &u32| set.count_ones() as usize == voters / 2 + 1;
    let majorities = (0..1_u32 << members.len()).filter(is_majority);
    let all = majorities.flat_map(|set| {
        let hit = members.iter().enumerate().filter(move |(at, _)| set >> at & 1 == 1);
        let hit: Vec<_> = hit.map(|(_, member)| (*member).clone()).collect();
        hits.map(|by| Fault::Together(hit.iter().cloned().map(by).collect()))
    });
    all.collect()
}

fn faults(world: &World, scope: Scope) -> Vec<Fault> {
    let mut faults = if scope == Scope::Lost { majorities(world) } else { Vec::from(MISHAPS) };
    // Of those that the operator spares, only what runs can be hit.
    let volumes =
        world.volumes.iter().filter(|(_, volume)| scope == Scope::Lost && !volume.annotations.retired);
    let members: BTreeSet<_> = world.pods.keys().chain(volumes.map(|(name, _)| name)).collect();
    for member in members {
        let pod = world.pods.get(member);
        let running = pod.is_some_and(|pod| pod.state == PodState::Running);
        // Of three or more the others still decide; of fewer the data would be gone, once there are any.
        let spared = world.voters() > 2 || world.list.is_empty();
        let hits: &[(bool, &[Hit])] = match scope {
            Scope::Lost => &[
                (pod.is_some(), &[Fault::LosePod]),
                (true, &[Fault::LoseDisk, Fault::LoseNode]),
                (running, &[Fault::CutOff, Fault::Isolate, Fault::Corrupt]),
            ],
            _ if !world.survives_without(member) => &[],
            Scope::Site => &[(true, &[Fault::LosePod]), (running && spared, &[Fault::Outage])],
            Scope::Nodes => &[
                (spared, &[Fault::LoseNode]),
                (running, &[Fault::Kill, Fault::Cordon, Fault::Drain, Fault::Empty]),
            ],
            Scope::Spared => &[
                (true, &[Fault::LosePod]),
                (running, &[Fault::Kill]),
                (running && spared, &[Fault::LoseDisk, Fault::CutOff, Fault::Corrupt]),
            ],
        };
        let hits = hits.iter().filter(|(may, _)| *may).flat_map(|(_, hits)| *hits);
        faults.extend(hits.map(|hit| hit(member.clone())));
    }
    faults
}

fn edits(world: &World) -> Vec<Edit> {
    let wanted = world.spec.replicas;
    let sizes = [wanted - 1, wanted + 1, wanted + 2].into_iter().filter(|size| *size > 0);
    let oldest = world.pods.keys().next().map(|member| Edit::Move(member.ordinal()));
    sizes.map(Edit::Replicas).chain([Edit::Settings]).chain(oldest).collect()
}
