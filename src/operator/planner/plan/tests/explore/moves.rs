//! The moves of the model checker, and their effects.

use std::collections::BTreeSet;

use super::super::model::{Decision, World};
use super::{Bounds, Budget, Scope};
use crate::names::MemberName;
use crate::observed::{Node, PodState};
use crate::step::Step;

/// One transition of the model.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Move {
    /// A complete reconcile.
    Reconciliation,
    /// These moves in a row, each on a new observation.
    Sequence(Vec<Move>),
    /// A member advances by one step: it starts, joins, catches up, or finishes terminating.
    Advance(MemberName),
    Time(Span),
    /// The user does what the status asks for, and nodes become usable again.
    FollowAdvice,
    Fault(Fault),
    Edit(Edit),
    /// An unreachable member returns with its data.
    Return(MemberName),
    /// A write commits on every serving member except this one.
    Write(Option<MemberName>),
    /// The leader appends a write, but does not replicate it yet.
    WriteUnreplicated,
    /// This move happens between the operator's observation and its action.
    Race(Box<Move>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Span {
    /// Ends the short waits. Two of them also end what a [`Span::Minute`] ends, and the key distinguishes no more.
    Seconds,
    /// Ends the waits for an election, for a start, and for responses in a recovery.
    Minute,
    /// Ends every wait.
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
    /// Its Pod terminates.
    Kill(MemberName),
    /// Its Pod is deleted at once.
    LosePod(MemberName),
    LoseVolume(MemberName),
    CutOff(MemberName),
    /// It is cut off, and its Pod cannot finish terminating.
    Isolate(MemberName),
    /// It reports that its data is corrupt.
    Corrupt(MemberName),
    /// Its node accepts no new Pods.
    Cordon(MemberName),
    /// Its node is cordoned, and its Pod is evicted.
    Drain(MemberName),
    /// Its node is being drained, but its Pod has not been evicted yet.
    StartDrain(MemberName),
    /// Its node and its Pod are gone. No other node can mount its volume.
    LoseNode(MemberName),
    /// Its Pod is evicted, and its node on the site is down until the user repairs it.
    Outage(MemberName),
    /// All of these faults at once.
    Together(Vec<Fault>),
    /// The operator writes its status, and crashes after this percentage of its step.
    Crash(u8),
    /// The step is performed, but the status is not written.
    StatusLost,
}

/// Divides the faults among the pieces of a long exploration. A class names no member, because each piece may expand
/// another of the worlds that differ only in the order of their members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultClass {
    Volume,
    Network,
    /// A member's node is lost, or the operator fails.
    Node,
    /// All other faults.
    Pod,
}

impl Fault {
    fn class(&self) -> FaultClass {
        match self {
            Fault::LoseVolume(_) | Fault::Corrupt(_) => FaultClass::Volume,
            Fault::LoseNode(_) | Fault::Crash(_) | Fault::StatusLost => FaultClass::Node,
            Fault::CutOff(_) | Fault::Isolate(_) => FaultClass::Network,
            Fault::Together(faults) => faults[0].class(),
            _ => FaultClass::Pod,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Edit {
    Replicas(i32),
    Settings,
    Replace(u32),
}

/// Applies the move to the world that `decision` was made on. Returns false if the move is not possible.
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
        Move::FollowAdvice => world.help(),
        Move::Fault(fault) => {
            inject(world, fault, decision);
            true
        }
        Move::Edit(edit) => {
            match edit {
                Edit::Replicas(replicas) => world.spec.replicas = *replicas,
                Edit::Settings => world.spec.timing.election_timeout_ms = 2_000,
                Edit::Replace(ordinal) => world.member_to_replace = Some(*ordinal),
            }
            true
        }
        Move::Return(member) => world.come_back(member),
        Move::Write(lagging) => world.write(lagging.as_ref()),
        Move::WriteUnreplicated => world.write_unreplicated(),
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
    let mut members_advance = false;
    for what in advances(world) {
        members_advance |= try_move(what);
    }
    let is_idle = decision.plan.step == Step::Nothing;
    for what in times(scope, is_idle, members_advance).chain([Move::FollowAdvice]) {
        try_move(what);
    }
}

/// Returns the moves that pass time. A short time may pass while the operator is idle, and hours if the members are
/// idle too. Only quorum loss needs to distinguish seconds from a minute.
fn times(scope: Scope, is_idle: bool, members_advance: bool) -> impl Iterator<Item = Move> {
    let short = if scope == Scope::QuorumLoss { Span::Seconds } else { Span::Minute };
    let spans = [(short, is_idle), (Span::Hours, is_idle && !members_advance)];
    spans.into_iter().filter(|(_, is_possible)| *is_possible).map(|(span, _)| Move::Time(span))
}

fn inject(world: &mut World, fault: &Fault, decision: &Decision) {
    match fault {
        Fault::Kill(member) => world.kill(member),
        Fault::LosePod(member) => world.lose_pod(member),
        Fault::LoseVolume(member) => world.lose_volume(member),
        Fault::CutOff(member) => world.cut_off(member),
        Fault::Isolate(member) => {
            world.stuck.insert(member.clone());
            world.cut_off(member);
        }
        Fault::Corrupt(member) => drop(world.unfit.insert(member.clone())),
        Fault::Cordon(member) => world.set_node(member, Node::Cordoned),
        Fault::Drain(member) => world.drain(member),
        Fault::StartDrain(member) => world.set_node(member, Node::Draining),
        Fault::LoseNode(member) => world.lose_node(member),
        Fault::Outage(member) => world.start_outage(member),
        Fault::Together(faults) => faults.iter().for_each(|fault| inject(world, fault, decision)),
        Fault::Crash(percent) => world.act(decision, f64::from(*percent) / 100.0, true),
        Fault::StatusLost => world.act(decision, 1.0, false),
    }
}

/// Returns the members' own moves. In an undisturbed run they come after the reconcile, and before time and the user.
fn advances(world: &World) -> impl Iterator<Item = Move> {
    world.pods.keys().cloned().map(Move::Advance)
}

/// Returns the possible disturbances, each with the budget that remains after it.
pub(super) fn disturbances(world: &World, bounds: Bounds, budget: Budget) -> Vec<(Move, Budget)> {
    let scope = bounds.scope;
    let mut moves = Vec::new();
    let free = if scope == Scope::QuorumLoss { free_moves(world, budget) } else { Vec::new() };
    if budget.races > 0 {
        let remaining = Budget { races: budget.races - 1, ..budget };
        let members = world.pods.keys().cloned().map(Move::Advance);
        // A race with a reconcile models a step that was considered lost but took effect, and is then repeated.
        let meanwhile = members.chain(free.iter().cloned()).chain([Move::Reconciliation]);
        moves.extend(meanwhile.map(|what| (Move::Race(Box::new(what)), remaining)));
        if scope == Scope::QuorumLoss {
            moves.extend(OPERATOR_FAULTS.map(|fault| (Move::Fault(fault), remaining)));
        }
    }
    moves.extend(free.into_iter().map(|what| (what, budget)));
    if budget.faults > 0 {
        let remaining = Budget { faults: budget.faults - 1, ..budget };
        let mut faults = faults(world, scope);
        if let (0, Some(class)) = (remaining.faults, bounds.last_fault) {
            faults.retain(|fault| fault.class() == class);
        }
        moves.extend(faults.into_iter().map(|fault| (Move::Fault(fault), remaining)));
    }
    if budget.edits > 0 {
        let remaining = Budget { edits: budget.edits - 1, ..budget };
        let edits = edits(world).into_iter();
        moves.extend(edits.map(|edit| (Move::Edit(edit), remaining)));
    }
    moves
}

const OPERATOR_FAULTS: [Fault; 4] = [Fault::Crash(0), Fault::Crash(30), Fault::Crash(60), Fault::StatusLost];

/// Returns the moves that cost no budget, and so can happen any number of times.
fn free_moves(world: &World, budget: Budget) -> Vec<Move> {
    let unreachable: BTreeSet<_> = world.cut_off.iter().chain(world.nodes.keys()).cloned().collect();
    let mut moves: Vec<_> = unreachable.into_iter().map(Move::Return).collect();
    if budget.faults > 0 || !world.stops_writes_after_faults {
        moves.extend(world.pods.keys().cloned().map(Some).chain([None]).map(Move::Write));
        moves.push(Move::WriteUnreplicated);
    }
    moves
}

/// A kind of fault that affects one member.
type Hit = fn(MemberName) -> Fault;

/// Returns a fault of each kind for each smallest majority of a healthy cluster. With one or two voters, the fault of a
/// single member already costs the quorum.
fn majorities(world: &World) -> Vec<Fault> {
    let hits: [Hit; 4] = [Fault::LoseVolume, Fault::LoseNode, Fault::Isolate, Fault::Corrupt];
    let voters = world.voters();
    let members: Vec<_> = world.pods.keys().filter(|member| world.votes(member)).collect();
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
    let mut faults = if scope == Scope::QuorumLoss { majorities(world) } else { Vec::from(OPERATOR_FAULTS) };
    // Only the quorum-loss scope hits members that have a volume but no Pod.
    let volumes =
        world.volumes.iter().filter(|(_, volume)| scope == Scope::QuorumLoss && !volume.annotations.retired);
    let members: BTreeSet<_> = world.pods.keys().chain(volumes.map(|(name, _)| name)).collect();
    for member in members {
        let pod = world.pods.get(member);
        let running = pod.is_some_and(|pod| pod.state == PodState::Running);
        // With fewer than three voters, these faults would cost the quorum or the data, unless there is no cluster yet.
        let has_redundancy = world.voters() > 2 || world.list.is_empty();
        let hits: &[(bool, &[Hit])] = match scope {
            Scope::QuorumLoss => &[
                (pod.is_some(), &[Fault::LosePod]),
                (true, &[Fault::LoseVolume, Fault::LoseNode]),
                (running, &[Fault::CutOff, Fault::Isolate, Fault::Corrupt]),
            ],
            _ if !world.survives_without(member) => &[],
            Scope::Site => &[(true, &[Fault::LosePod]), (running && has_redundancy, &[Fault::Outage])],
            Scope::Nodes => &[
                (has_redundancy, &[Fault::LoseNode]),
                (running, &[Fault::Kill, Fault::Cordon, Fault::Drain, Fault::StartDrain]),
            ],
            Scope::Members => &[
                (true, &[Fault::LosePod]),
                (running, &[Fault::Kill]),
                (running && has_redundancy, &[Fault::LoseVolume, Fault::CutOff, Fault::Corrupt]),
            ],
        };
        let hits = hits.iter().filter(|(is_possible, _)| *is_possible).flat_map(|(_, hits)| *hits);
        faults.extend(hits.map(|hit| hit(member.clone())));
    }
    faults
}

fn edits(world: &World) -> Vec<Edit> {
    let wanted = world.spec.replicas;
    let sizes = [wanted - 1, wanted + 1, wanted + 2].into_iter().filter(|size| *size > 0);
    let oldest = world.pods.keys().next().map(|member| Edit::Replace(member.ordinal()));
    sizes.map(Edit::Replicas).chain([Edit::Settings]).chain(oldest).collect()
}
