//! The fault table: each kind of file with each fault, on a running and a stopped member, in each role. A seed is one cell.
//!
//! With three voters, no acknowledged write may be lost, and no client may wait for more than ten election timeouts. A
//! sole member must serve every acknowledged write, or report an error.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kvorum_raft::Timing;
use kvorum_simulator::file_kinds::FileKind;
use kvorum_storage::Volume;
use kvorum_storage::fs::Fs;

use super::client::Service;
use super::process::node;
use super::site::{Site, is_refused, position, shows, without};
use super::volume::Tree;
use crate::disk::Part;
use crate::trace::{self, count, fail, log};
use crate::world::{Config, Id, machine, millis};
use crate::{damage, space};

pub(crate) const FIRST_SEED: u64 = 20_000_000_000;
const VOLUME_BYTES: u64 = 32 << 20;
const LEARNER: Id = 4;
const VOTERS: [Id; 3] = [1, 2, 3];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Missing,
    Empty,
    Cut,
    Flipped,
    Unreadable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Which {
    Oldest,
    Newest,
    All,
}

/// A disk hangs or fills up as a whole, so those faults name no file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    File(FileKind, Which, Damage),
    Hung(Part),
    /// By another program.
    Filled,
    /// For the member's own data.
    TooSmall,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Leader,
    Follower,
    Learner,
    Sole,
}

#[derive(Clone, Copy, Debug)]
struct Cell {
    fault: Fault,
    role: Role,
    is_stopped: bool,
}

fn cells() -> Vec<Cell> {
    use FileKind::*;
    let mut faults = vec![Fault::Filled, Fault::TooSmall, Fault::Hung(Part::Wal), Fault::Hung(Part::Data)];
    // The last two have no content.
    faults.extend(
        [Wal, Checkpoint, Watermark, Lock].map(|kind| Fault::File(kind, Which::All, Damage::Missing)),
    );
    for damage in [Damage::Missing, Damage::Empty, Damage::Cut, Damage::Flipped, Damage::Unreadable] {
        faults.extend(
            [Wal, Spare, Owner, Identity, Checkpoint, EtcdGuard]
                .map(|kind| Fault::File(kind, Which::Newest, damage)),
        );
        faults.extend([Wal, Segment, Heads].map(|kind| Fault::File(kind, Which::Oldest, damage)));
    }
    let mut cells = Vec::new();
    for fault in faults {
        for role in [Role::Leader, Role::Follower, Role::Learner, Role::Sole] {
            cells.extend([false, true].map(|is_stopped| Cell { fault, role, is_stopped }));
        }
    }
    // The data of a voter that keeps up is about to fill the other volumes too, so that voter raises the alarm.
    cells.retain(|cell| cell.fault != Fault::TooSmall || matches!(cell.role, Role::Learner | Role::Sole));
    cells
}

/// Returns the cells that find the patches in `mutations/`, and every 19th. `KVORUM_FAULT_TABLE=all` selects all.
pub(crate) fn seeds() -> Vec<u64> {
    let is_whole = std::env::var("KVORUM_FAULT_TABLE").is_ok_and(|value| value == "all");
    let is_chosen =
        |number: &u64| is_whole || number.is_multiple_of(19) || [2, 8, 14, 20, 31].contains(number);
    (0..cells().len() as u64).filter(is_chosen).map(|number| FIRST_SEED + number).collect()
}

/// Sets the default timing, and sizes at which every kind of file exists within seconds.
pub(crate) fn adjust(config: Config) -> Config {
    Config {
        size: 3,
        timing: Timing { heartbeat: millis(100), election: millis(1000) },
        tick: millis(10),
        latency_max: millis(10),
        snapshot_count: 20,
        catchup_entries: 15,
        segment_bytes: 2 << 10,
        disk_bytes: Some(VOLUME_BYTES),
        scrub_bytes_per_second: 64 << 20,
        ..config
    }
}

pub(super) fn run(site: &mut Site, seed: u64) {
    let cells = cells();
    let cell = cells[(seed - FIRST_SEED) as usize % cells.len()];
    log(format_args!("fault table: {cell:?}"));
    let (ids, victim) = prepare(site, cell);
    let others = without(&ids, &[victim]);
    match (cell.is_stopped, &others[..]) {
        (false, _) => inject(site, victim, cell.fault),
        (true, &[a, b]) => inject_into_the_only_running_holder(site, victim, [a, b], cell.fault),
        (true, _) => {
            kill(site, victim);
            inject(site, victim, cell.fault);
            site.start(&[victim]);
        }
    }
    if cell.role == Role::Sole {
        site.cluster.run_for(8 * site.config.timing.election);
    } else {
        watch_clients(site, &ids, victim);
        site.verify(&others);
    }
    check_return(site, victim, cell);
}

/// Starts the members, and waits until the victim has the files in question.
fn prepare(site: &mut Site, cell: Cell) -> (Vec<Id>, Id) {
    let value_bytes = if matches!(cell.fault, Fault::File(FileKind::Heads, ..)) { 100 << 10 } else { 100 };
    let start = |site: &mut Site, ids: &[Id]| {
        for &id in ids {
            machine(id, |machine| machine.disk.fs.hold(VOLUME_BYTES));
            node(id, |node| node.service = Some(Service { value_bytes, ..Service::default() }));
        }
        site.start(ids);
        site.wait_for("the clients", || {
            ids.iter().all(|id| service(*id, |service| service.served_at.is_some()))
        });
    };
    let mut ids = site.install_cluster(if cell.role == Role::Sole { 1 } else { 3 });
    start(site, &ids);
    let victim = match cell.role {
        Role::Learner => {
            site.add(LEARNER, &VOTERS, true);
            start(site, &[LEARNER]);
            ids.push(LEARNER);
            LEARNER
        }
        role => *ids.iter().find(|id| leads(**id) != (role == Role::Follower)).expect("there is a leader"),
    };
    wait_for_files(site, victim, cell.fault);
    ids.iter().for_each(|id| service(*id, |service| service.value_bytes = 100));
    (ids, victim)
}

fn leads(id: Id) -> bool {
    position(id).leader == position(id).member_id
}

fn service<T>(id: Id, action: impl FnOnce(&mut Service) -> T) -> T {
    node(id, |node| action(node.service.as_mut().expect("every node of the table has a client")))
}

/// Unlike a power cut, this keeps a file unreadable.
fn kill(site: &mut Site, id: Id) {
    machine(id, |machine| machine.is_held_down = true);
    site.cluster.kill(id);
}

fn wait_for_files(site: &mut Site, id: Id, fault: Fault) {
    let kind = if let Fault::File(kind, ..) = fault { kind } else { FileKind::Wal };
    site.wait_for("the files", || {
        position(id).checkpoint > 0 && files(id, kind).len() > usize::from(kind == FileKind::Wal)
    });
}

/// Lists the whole volume, and returns the files of one kind, oldest first.
fn files(id: Id, kind: FileKind) -> Vec<PathBuf> {
    let tree = Tree(Arc::new(machine(id, |machine| machine.disk.fs.clone())));
    let (mut found, mut directories) = (Vec::new(), vec![PathBuf::from("/")]);
    while let Some(directory) = directories.pop() {
        for name in tree.list(&directory).expect("listing cannot fail") {
            let path = directory.join(&name);
            if !tree.is_file(&path) {
                directories.push(path);
            } else if FileKind::of(&name) == Some(kind) {
                found.extend(tree.file(&path));
            }
        }
    }
    found.sort();
    found
}

fn inject(site: &mut Site, id: Id, fault: Fault) {
    log(format_args!("m{id} has {fault:?}"));
    let fs = machine(id, |machine| {
        machine.disk.inject(|_| {});
        machine.disk.fs.clone()
    });
    let (kind, which, damage) = match fault {
        Fault::File(kind, which, damage) => (kind, which, damage),
        Fault::Hung(part) => return machine(id, |machine| machine.disk.hung = Some(part)),
        Fault::Filled => return space::fill_up(id),
        Fault::TooSmall => {
            return fs
                .hold(VOLUME_BYTES - fs.space(Path::new("/")).expect("it has a size").free + (200 << 10));
        }
    };
    let paths = files(id, kind);
    for path in match which {
        Which::Oldest => &paths[..1],
        Which::Newest => &paths[paths.len() - 1..],
        Which::All => &paths[..],
    } {
        let used = damage::read(&fs, path).iter().rposition(|byte| *byte != 0).unwrap_or(0);
        let offset = used / site.pick(&[2, 3, 5]);
        match damage {
            Damage::Missing => fs.unlink(path),
            Damage::Empty => fs.truncate(path, 0),
            Damage::Cut => fs.truncate(path, offset),
            Damage::Flipped => fs.flip(path, offset),
            Damage::Unreadable => fs.make_unreadable(path),
        }
    }
}

/// The victim restarts beside a member that is behind. If it votes without all of its log, writes are lost.
fn inject_into_the_only_running_holder(site: &mut Site, victim: Id, others: [Id; 2], fault: Fault) {
    let [behind, holder] = if leads(others[0]) { [others[1], others[0]] } else { others };
    kill(site, behind);
    site.verify(&[victim, holder]);
    wait_for_files(site, victim, fault);
    [victim, holder].into_iter().for_each(|id| kill(site, id));
    inject(site, victim, fault);
    site.start(&[victim, behind]);
    site.cluster.run_for(4 * site.config.timing.election);
    site.start(&[holder]);
}

fn watch_clients(site: &mut Site, ids: &[Id], victim: Id) {
    let (start, election) = (trace::now(), site.config.timing.election);
    while trace::now() < start + 13 * election {
        site.cluster.run_for(election / 10);
        for &id in ids {
            // Only the victim may send its clients away.
            let since = match service(id, |service| *service) {
                service if id != victim => service.served_at,
                service => service.waiting_since,
            };
            if since.is_some_and(|since| trace::now() > since.max(start) + 10 * election) {
                fail(
                    "service",
                    format_args!("the client of m{id} has not been served for ten election timeouts"),
                );
            }
        }
    }
}

/// Ends a fault of the volume, or restarts the member. It must then serve all writes, unless it has lost a file that
/// nothing can replace and says so.
fn check_return(site: &mut Site, id: Id, Cell { fault, role, is_stopped }: Cell) {
    let may_refuse = match fault {
        // The vote and the identity have no other copy. A running member can also need an entry before it is repaired.
        Fault::File(FileKind::Wal, ..) => is_stopped || node(id, |node| node.last_error.is_some()),
        // It has become a WAL file.
        Fault::File(FileKind::Spare, _, Damage::Unreadable) => node(id, |node| node.last_error.is_some()),
        Fault::File(FileKind::Owner | FileKind::Identity, ..) => is_stopped,
        Fault::File(FileKind::Checkpoint, ..) => is_stopped && role == Role::Sole,
        Fault::File(FileKind::Segment, ..) => role == Role::Sole,
        _ => false,
    };
    if matches!(fault, Fault::File(..)) {
        site.cluster.kill(id);
    }
    machine(id, |machine| {
        machine.disk.heal();
        machine.disk.inject(|fs| fs.hold(VOLUME_BYTES));
    });
    service(id, |service| service.expects_lease &= role != Role::Sole);
    node(id, |node| (node.must_verify, node.last_error) = (true, None));
    let reports_damage =
        || shows(id, |state| state.repair.as_ref().is_some_and(|repair| !repair.damage.is_empty()));
    let says_why = || is_refused(id) || reports_damage() || node(id, |node| node.last_error.is_some());
    site.wait_for("the member to serve all writes", || {
        !node(id, |node| node.must_verify) || (may_refuse && says_why())
    });
    count(if node(id, |node| node.must_verify) {
        "member reported its loss"
    } else {
        "member returned whole"
    });
}
