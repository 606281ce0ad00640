//! A standby loads one copy after another under faults, with an importer at every member.
//!
//! | Check | Fails if |
//! |---|---|
//! | import | A member has anything but one whole copy, or has lost its copy during a reload |
//! | durability | An acknowledged copy does not reach the others after its builder has failed |
//! | liveness | A healed cluster adopts no build |
//! | leak | A pin outlives its build |

use std::path::Path;
use std::time::Duration;

use kvorum_core::reason::ReasonCode;
use kvorum_proto::{kvorumpb as pb, mvccpb};
use kvorum_raft::{Error, ImportBuilder, ImportQueue};
use kvorum_state::apply::{Command, Outcome, Rejection, State};
use kvorum_state::standby::{Import, Phase, Request, Step};
use kvorum_storage::fs::Fs;
use prost::Message;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::disk::SNAP_DIRECTORY;
use crate::faults::{self, Fault};
use crate::member::{POLL_INTERVAL, Server};
use crate::network::PathFault;
use crate::trace::{self, count, fail, log};
use crate::world::{Id, Machine, World, config, machine, pausable, pick, random, world};

/// A copy is named after its revision.
const COPIES: std::ops::Range<i64> = 20..23;
const PART_BYTES: usize = 5000;

#[derive(Default)]
pub(crate) struct Imports {
    /// The copy to load, until its adoption is acknowledged.
    wanted: Option<i64>,
    /// The importer that came last, and when the next one may displace it.
    turn: (Id, Duration),
    /// The last acknowledged adoption: its builder and its log index.
    acknowledged: (Id, u64),
}

fn imports<T>(action: impl FnOnce(&mut Imports) -> T) -> T {
    world(|world| action(world.imports.as_mut().expect("the scenario imports")))
}

/// Every value differs between two copies.
fn contents(copy: i64) -> impl Iterator<Item = mvccpb::KeyValue> {
    (2..=copy).map(move |revision| mvccpb::KeyValue {
        key: format!("key/{revision}").into(),
        value: format!("{copy} {revision} ").repeat(if revision % 2 == 0 { 300 } else { 100 }).into(),
        create_revision: revision,
        mod_revision: revision,
        version: 1,
        lease: 0,
    })
}

pub(crate) fn spawn(server: &Server) {
    spawn_local(pausable(server.id, import(server.clone())));
    spawn_local(pausable(server.id, check_copies(server.clone())));
}

async fn propose(server: &Server, request: Request) -> Result<Import, Error> {
    match ImportQueue::new(server.raft.clone())
        .propose(Command::Standby(Box::new(Step(request))))
        .await?
        .outcome
    {
        Outcome::Standby { import, .. } => Ok(*import),
        other => fail("import", format_args!("a step had the outcome {other:?}")),
    }
}

async fn import(server: Server) {
    let (builder, patience) = (ImportBuilder::new(server.raft.clone()), 4 * config().link_unit());
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(copy) = imports(|imports| imports.wanted.filter(|_| trace::now() >= imports.turn.1)) else {
            continue;
        };
        if random(0..4) != 0 {
            continue;
        }
        imports(|imports| imports.turn = (server.id, trace::now() + patience));
        let result = load(&server, &builder, copy).await;
        log(format_args!("load of copy {copy}: {result:?}"));
        match result {
            Ok(index) => imports(|imports| {
                count("build adopted");
                if imports.wanted.take_if(|wanted| *wanted == copy).is_some() {
                    imports.acknowledged = (server.id, index);
                }
            }),
            Err(Error::Rejected(Rejection::Standby(refusal))) => match refusal.reason {
                ReasonCode::StandbyFenced => count("build displaced by another"),
                ReasonCode::StandbyOutOfOrder | ReasonCode::StandbyNoSpace => {}
                _ => fail("import", refusal),
            },
            Err(_) => {}
        }
        imports(|imports| {
            if imports.turn.0 == server.id {
                imports.turn.1 = Duration::ZERO;
            }
        });
    }
}

/// Returns the log index of the adoption.
async fn load(server: &Server, builder: &ImportBuilder, copy: i64) -> Result<u64, Error> {
    server.raft.read_index().await?;
    let session = match server.state.import() {
        Some(import) => import.session,
        None => propose(server, Request::Begin(pb::BeginRequest::default())).await?.session,
    };
    let prepared =
        propose(server, Request::Prepare(pb::PrepareRequest { session, ..Default::default() })).await?;
    let (build, mut stream) = (prepared.build.expect("a build has begun").id, Vec::new());
    for pair in contents(copy) {
        let record = pb::Record {
            revision: pair.mod_revision,
            key_value: pair.encode_to_vec().into(),
            ..Default::default()
        };
        stream.extend(record.encode_length_delimited_to_vec());
    }
    builder.push(pb::BuildRequest { build, ..Default::default() }).await?;
    for (offset, part) in (0..).step_by(PART_BYTES).zip(stream.chunks(PART_BYTES)) {
        builder.push(pb::BuildRequest { build, offset, data: part.to_vec().into(), checksum: None }).await?;
    }
    let request = pb::AdoptRequest { build, records: copy as u64 - 1, revision: copy, allow_reads: false };
    loop {
        if let Some(adoption) = builder.finish(request).await? {
            return Ok(propose(server, Request::Adopt(adoption))
                .await?
                .adopted
                .expect("it was adopted")
                .index);
        }
    }
}

async fn check_copies(Server { id, state, .. }: Server) {
    let mut checked = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let (import, store) =
            (state.import().filter(|import| import.phase == Phase::Following), state.store());
        let Some(import) = import else {
            if checked.is_some() {
                fail("import", format_args!("m{id} has lost its copy"));
            }
            continue;
        };
        if checked.replace(import.session) == Some(import.session) {
            continue;
        }
        let copy = import.revision;
        let is_stored =
            |pair: mvccpb::KeyValue| store.get_at(&pair.key, copy).is_some_and(|own| own.value == pair.value);
        if !COPIES.contains(&copy.0)
            || store.key_count() != copy.0 as u64 - 1
            || !contents(copy.0).all(is_stored)
        {
            fail("import", format_args!("m{id} does not have the data of copy {copy}"));
        }
    }
}

/// Runs the scenario and exits the process.
pub(crate) fn run(cluster: &mut Cluster, plan: &mut StdRng) -> ! {
    let (election, limit) = (config().timing.election, 2 * config().recovery_limit());
    let is_loaded = |world: &World| world.imports.as_ref().is_some_and(|imports| imports.wanted.is_none());
    world(|world| world.imports = Some(Imports::default()));
    cluster.run_until(limit, |world| {
        world.all_members(|machine| machine.state().and_then(State::history).is_some())
    });
    for copy in COPIES {
        imports(|imports| imports.wanted = Some(copy));
        // A delayed Begin would rightly discard the data.
        cluster.run_until(limit, |world| {
            world.all_members(|machine| machine.state().and_then(State::import).is_some())
        });
        if plan.random() {
            block_transfers(plan);
        }
        for _ in 0..plan.random_range(0..4) {
            cluster.run_until(plan.random_range(Duration::ZERO..election / 2), is_loaded);
            faults::inject(cluster, pick(plan, &Fault::BASIC), &mut StdRng::from_rng(plan));
        }
        cluster.run_until(8 * election, is_loaded);
        if plan.random() {
            cluster.run_for(plan.random_range(Duration::ZERO..6 * election));
        }
        log("HEAL all");
        cluster.heal_except(&[]);
        if !cluster.run_until(limit, is_loaded) {
            fail("liveness", format_args!("copy {copy} was not adopted within {limit:?}"));
        }
        let (builder, index) = imports(|imports| imports.acknowledged);
        cluster.cut_power(builder);
        machine(builder, |machine| machine.is_held_down = true);
        let has_copy = |machine: &Machine| machine.state().is_some_and(|state| state.applied().0.0 >= index);
        if !cluster
            .run_until(limit, |world| world.all_members(|machine| machine.is_held_down || has_copy(machine)))
        {
            fail("durability", format_args!("copy {copy} did not reach all members without m{builder}"));
        }
        cluster.heal_except(&[]);
        if !cluster.run_until(limit, |world| world.admin.is_idle() && world.all_members(has_copy)) {
            fail("convergence", format_args!("copy {copy} did not reach all members"));
        }
    }
    interrupt_snapshot(cluster, plan);
    // The leader ends a build that was left behind after 120 of these.
    if !cluster.run_until(limit + 120 * config().link_unit(), |world| {
        world.all_members(|machine| !has_pins(machine))
    }) {
        fail("leak", "a member still has a pin");
    }
    cluster.compare_hashes();
    trace::finish(None)
}

/// Replaces a member, and injects a fault while its snapshot is on the way.
fn interrupt_snapshot(cluster: &mut Cluster, plan: &mut StdRng) {
    let (limit, begun) = (2 * config().recovery_limit(), trace::counted("snapshot begun"));
    cluster.run_for(4 * config().link_unit());
    faults::inject(cluster, Fault::Replace, plan);
    cluster.run_until(limit, |world| world.admin.is_idle() || trace::counted("snapshot begun") > begun);
    cluster.run_for(plan.random_range(Duration::ZERO..4 * config().tick));
    let fault = pick(plan, &[Fault::Reset, Fault::Blackhole, Fault::Kill, Fault::PowerCutOfAll]);
    faults::inject(cluster, fault, plan);
    cluster.run_for(config().timing.election);
    cluster.heal_except(&[]);
    if !cluster.run_until(limit, |world| world.admin.is_idle()) {
        fail("liveness", "the replacement did not finish after its snapshot was interrupted");
    }
}

/// One member keeps its links for the log, but can open no other.
fn block_transfers(plan: &mut StdRng) {
    world(|world| {
        let members = world.members();
        let target = pick(plan, &members);
        log(format_args!("FAULT no new connections to or from m{target}"));
        for other in members.into_iter().filter(|id| *id != target) {
            world
                .network
                .faults
                .extend([(target, other, PathFault::NoDials), (other, target, PathFault::NoDials)]);
        }
    });
}

fn has_pins(machine: &Machine) -> bool {
    machine
        .disk
        .fs
        .list(Path::new(SNAP_DIRECTORY))
        .unwrap_or_default()
        .iter()
        .any(|name| name.ends_with(".pin"))
}
