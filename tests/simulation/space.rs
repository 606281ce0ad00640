//! Volumes that another program or the members' own data fills, and the checks of the NOSPACE alarm.
//!
//! No person disarms an alarm here. The administrator only deletes the bulk data and compacts.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_core::membership::Alarm;
use kvorum_core::types::MemberId;
use kvorum_raft::Error;
use kvorum_state::apply::{Command, Outcome, Rejection};
use kvorum_state::mvcc::{DeleteOp, KeyRange};
use rand::Rng;
use rand::rngs::StdRng;

use crate::admin;
use crate::cluster::Cluster;
use crate::member::Server;
use crate::trace::{count, fail, log};
use crate::world::{Id, World, config, machine, pick, world};

/// A member reserves half of this, so a run can fill the rest in a few seconds.
pub(crate) const SMALL_DISK_BYTES: u64 = 3 << 20;

/// Another program on a member's volume.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Filler {
    free_bytes: u64,
    /// It also takes all space that the member frees later.
    is_greedy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Growth {
    Writing,
    Deleting,
}

#[derive(Default)]
pub(crate) struct Space {
    pub growth: Option<Growth>,
    /// Makes each new bulk key this much longer, so that the index grows.
    pub key_padding: usize,
    has_grown: bool,
    /// The members that have lacked space at some time.
    lacking: BTreeSet<Id>,
    /// The alarms in the most advanced state, and its log index.
    alarms: Vec<Alarm>,
    index: u64,
}

pub(crate) fn bulk_key(name: &str) -> Bytes {
    format!("bulk/{name}").into()
}

pub(crate) fn note_lack(id: Id) {
    world(|world| world.space.lacking.insert(id));
}

/// Lets another program fill the member's volume until it is healed.
pub(crate) fn fill(id: Id, rng: &mut StdRng) {
    let filler = Filler { free_bytes: pick(rng, &[0, 0, 3000, 100 << 10]), is_greedy: rng.random() };
    add_filler(id, filler);
}

/// Like [`fill`], but leaves no space at any time.
pub(crate) fn fill_up(id: Id) {
    add_filler(id, Filler { free_bytes: 0, is_greedy: true });
}

fn add_filler(id: Id, filler: Filler) {
    log(format_args!("m{id} has {filler:?}"));
    note_lack(id);
    machine(id, |machine| {
        machine.disk.fs.fill(filler.free_bytes);
        (machine.disk.filler, machine.disk.may_have_been_full) = (Some(filler), true);
    });
}

/// Writes until there is an alarm, and may then replace the member that has raised it. Returns whether there was one.
pub(crate) fn grow(cluster: &mut Cluster, rng: &mut StdRng) -> bool {
    world(|world| (world.space.growth, world.space.has_grown) = (Some(Growth::Writing), true));
    let limit = config().recovery_limit();
    let is_raised = cluster.run_until(limit, |world| !world.space.alarms.is_empty());
    if is_raised && rng.random() && world(|world| world.admin.replacement.is_none()) {
        world(|world| admin::begin_replacement(world, world.space.alarms[0].member.0, rng.random(), false));
        cluster.run_until(limit, |world| world.admin.replacement.is_none());
    }
    is_raised
}

pub(crate) fn stop_growth(world: &mut World) {
    world.space.growth = world.space.growth.and(Some(Growth::Deleting));
}

/// Deletes the bulk data and compacts. Both must commit in spite of the alarm.
pub(crate) async fn delete_bulk_data(server: &Server) {
    let delete = DeleteOp { range: KeyRange::Span(bulk_key(""), bulk_key("~")), prev_kv: false };
    let Ok(proposed) = server.raft.propose(Command::DeleteRange(delete)).await else { return };
    let Outcome::DeleteRange(deleted) = proposed.outcome else {
        fail("response", format_args!("a delete returned {:?}", proposed.outcome))
    };
    let result = server.raft.propose(Command::Compact { revision: deleted.revision, physical: false }).await;
    if matches!(result, Ok(_) | Err(Error::Rejected(Rejection::Compacted))) {
        log("bulk data deleted and compacted");
        world(|world| world.space.growth.take_if(|growth| *growth == Growth::Deleting));
    }
}

/// Returns whether the members' own data may keep them from writing.
pub(crate) fn is_exhausted(world: &World) -> bool {
    world.space.growth.is_some() || (may_raise_alarm(world) && !world.space.alarms.is_empty())
}

fn may_raise_alarm(world: &World) -> bool {
    world.space.has_grown || world.space.lacking.len() > world.config.minority()
}

/// Runs after each step: lets the other programs take free space, and checks the alarms.
pub(crate) fn observe(world: &mut World) {
    for disk in world.machines.values().map(|machine| &machine.disk) {
        if let Some(filler) = disk.filler.filter(|filler| filler.is_greedy) {
            disk.fs.fill(filler.free_bytes);
        }
    }
    let states = world.originals().filter_map(|(_, machine)| machine.state());
    let Some(state) = states.max_by_key(|state| state.applied().0) else { return };
    let (index, alarms, members) = (state.applied().0.0, state.alarms(), state.members());
    if index <= world.space.index {
        return;
    }
    let is_listed = |member: MemberId| members.get(member).is_some();
    for alarm in alarms.iter().filter(|alarm| !world.space.alarms.contains(alarm)) {
        log(format_args!("{alarm:?} is raised"));
        count("alarm raised");
        if !may_raise_alarm(world) {
            fail(
                "space",
                format_args!("{alarm:?} stops all writes, but only {:?} lacked space", world.space.lacking),
            );
        }
    }
    for alarm in world.space.alarms.iter().filter(|alarm| !alarms.contains(alarm)) {
        log(format_args!("{alarm:?} has ended"));
        count(if is_listed(alarm.member) { "alarm cleared itself" } else { "alarm ended with its member" });
    }
    if let Some(alarm) = alarms.iter().find(|alarm| !is_listed(alarm.member)) {
        fail("space", format_args!("{alarm:?} has outlived its member"));
    }
    (world.space.alarms, world.space.index) = (alarms, index);
}

/// Checks a write that `id` has refused for lack of space.
pub(crate) fn check_refusal(id: Id) {
    if !world(|world| may_raise_alarm(world) || world.space.lacking.contains(&id)) {
        fail("space", format_args!("m{id} refused a write, although it and a quorum have space"));
    }
}

/// A start creates a WAL file. Simulated members have no ballast file that would make space for it.
pub(crate) fn excuses_failed_start(id: Id) -> bool {
    machine(id, |machine| machine.disk.may_have_been_full)
}

pub(crate) fn check_no_alarm() {
    if let Some(alarm) = world(|world| world.space.alarms.first().copied()) {
        fail("space", format_args!("{alarm:?} has not cleared itself"));
    }
}
