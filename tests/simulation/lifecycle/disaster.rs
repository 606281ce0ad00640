//! Cases in which a cluster is restored or recovered by the offline tools, with a power cut at each of their writes.

use std::error::Error;
use std::path::{Path, PathBuf};

use kvorum_bootstrap::{
    Host, OfflineDirectory, Recover, RestoreError, RestoreOptions, StoppedMember, restore_on,
};
use kvorum_core::recovery::{self, Epoch, Evidence, Plan, Position, RecordedMembership, Survivor, Verdict};
use kvorum_core::types::{LogIndex, Revision};
use kvorum_storage::fs_forgetful::Forgetful;
use kvorum_storage::{Layout, Volume};
use rand::Rng;

use super::ledger;
use super::process::{self, node};
use super::site::{Site, TOKEN, copy_disk, has_leader, initial_cluster, is_refused, position, url, without};
use super::volume::Tree;
use crate::disk::Disk;
use crate::trace::{count, fail, log};
use crate::world::Id;

type Failure = Box<dyn Error>;

fn mount(fs: &Forgetful) -> Tree {
    Tree(Disk::new(fs.clone()).mount())
}

/// Returns the host of a tool. It has no network.
fn tool_host(fs: &Forgetful) -> Host {
    process::host(0, mount(fs))
}

fn open(fs: &Forgetful, layout: &Layout) -> Result<OfflineDirectory, Failure> {
    Ok(OfflineDirectory::open_on(tool_host(fs), &layout.root, layout.wal_dir.as_deref())?)
}

/// Runs `kvorumctl recover inspect` on a copy of the disk.
fn inspect(fs: &Forgetful, layout: &Layout) -> Result<Position, Failure> {
    Ok(open(&fs.copy_all(), layout)?.position())
}

/// Runs `tool` on copies of `fs`, and cuts the power after its first write, after its second, and so on. Returns the
/// disks after those cuts. The last one is from a run that had finished.
fn cut_each_write(
    site: &mut Site,
    fs: &Forgetful,
    check: &str,
    tool: impl Fn(&Forgetful) -> Result<(), Failure>,
) -> Vec<Forgetful> {
    let mut disks = Vec::new();
    loop {
        let mut disk = Disk::new(fs.copy_all());
        disk.fs.lose_power_after(disks.len() + 1);
        let (result, was_cut) = (tool(&disk.fs), disk.fs.has_lost_power());
        disk.lose_power(&mut site.rng);
        disks.push(disk.fs);
        match result {
            _ if was_cut => count(&format!("power cut in a {check}")),
            Ok(()) => return disks,
            Err(error) => fail(check, format_args!("it fails without a power cut: {error}")),
        }
    }
}

/// Loses half of an even number of voters, so the plan must be lossless.
pub(super) fn recover_half(site: &mut Site) {
    let size = site.pick(&[2, 4, 4]);
    recover(site, size, size / 2);
}

pub(super) fn recover_minority(site: &mut Site) {
    let (size, survivors) = site.pick(&[(3, 1), (4, 1), (5, 1), (5, 2)]);
    recover(site, size, survivors);
}

fn recover(site: &mut Site, size: u64, survivors: u64) {
    let ids = site.create_cluster(size);
    let (order, config) = (site.shuffled(&ids), position(ids[0]).config);
    let survivors = &order[..survivors as usize];
    // A survivor that lags makes the choice of the source and the verdict matter.
    if size > 2 && site.rng.random_ratio(3, 4) {
        site.isolate(order[0], &order[1..]);
        site.verify(&order[1..]);
    }
    site.pause(500);
    ids.iter().for_each(|id| site.stop(*id));
    site.reconnect();

    let voters = config.voters.into_iter().collect();
    let recorded = Some(RecordedMembership { index: LogIndex(config.index), voters, changing: false });
    let plan =
        make_plan(site, survivors, &Evidence { recorded, refuses_by_hand: true, ..Evidence::default() });
    if plan.verdict == Verdict::Lossless {
        ledger::inherit(&plan.next_epoch(), ledger::required(&plan.epoch), "lossless");
    } else {
        ledger::forbid_reuse(&plan.epoch, &plan.next_epoch());
    }
    let source = apply(site, &plan);
    site.verify(&[source]);
    count(if plan.verdict == Verdict::Lossless { "lossless plan checked" } else { "lossy plan checked" });

    // The old members return unfenced. They may form the old cluster again, but must not reach the new one.
    let old = without(&ids, &[source]);
    site.start(&old);
    site.cluster.run_for(2 * site.config.link_unit());
    site.add(old[0], &[source], false);
    site.start_with_cuts(old[0], 40, || has_leader(old[0]));
    site.verify(&[source, old[0]]);
}

/// Plans a recovery from stopped machines. Each survivor is named after its machine.
pub(super) fn make_plan(site: &Site, ids: &[Id], evidence: &Evidence) -> Plan {
    let survivor = |id: &Id| {
        let position = inspect(&copy_disk(*id), &site.layout).unwrap_or_else(|error| fail("recovery", error));
        Survivor { name: id.to_string(), position }
    };
    let plan = recovery::plan(&ids.iter().map(survivor).collect::<Vec<_>>(), evidence);
    let plan = plan.unwrap_or_else(|error| fail("recovery", format_args!("there is no plan: {error}")));
    log(format_args!("plan {} from m{}: {}", plan.id, plan.source.name, plan.verdict));
    plan
}

/// What `kvorumctl recover apply` does to the source.
fn run_apply(fs: &Forgetful, layout: &Layout, plan: &Plan) -> Result<(), Failure> {
    let directory = open(fs, layout)?;
    if directory.epoch() == plan.next_epoch() {
        return Ok(directory.unfinished().map_or(Ok(()), |token| directory.begin_anew(&token))?);
    }
    directory.copy(plan.id.as_str())?;
    Ok(directory.begin_anew(&plan.token().ok_or("the plan has no token")?)?)
}

/// Checks that the plan can be finished after each power cut, and starts the source on one of those disks.
pub(super) fn apply(site: &mut Site, plan: &Plan) -> Id {
    let (source, layout) = (plan.source.name.parse().expect("a machine"), site.layout.clone());
    let backup = Layout::new(&layout.root.join(format!("before-{}", plan.id)), None);
    let disks = cut_each_write(site, &copy_disk(source), "recovery", |fs| run_apply(fs, &layout, plan));
    let expected = inspect(&disks[disks.len() - 1], &layout).unwrap_or_else(|error| fail("recovery", error));
    let check = |fs: &Forgetful| -> Result<(), Failure> {
        let has_begun = open(fs, &layout)?.epoch() == plan.next_epoch();
        if (has_begun || mount(fs).exists(&backup.root)) && inspect(fs, &backup)? != plan.source.position {
            return Err("the backup is incomplete".into());
        }
        run_apply(fs, &layout, plan)?;
        match inspect(fs, &layout)? {
            found if found == expected => Ok(()),
            found => Err(format!("a second run ends at {found:?}, not at {expected:?}").into()),
        }
    };
    for (writes, fs) in (1..).zip(&disks) {
        if let Err(error) = check(&fs.copy_all()) {
            fail("recovery", format_args!("after a power cut at write {writes}: {error}"));
        }
    }
    // Most writes belong to the backup, and the last ones to the recovery itself.
    let first = site.pick(&[0, disks.len().saturating_sub(16)]);
    let fs = disks[site.rng.random_range(first..disks.len())].clone();
    if inspect(&fs, &layout).is_ok_and(|found| found.epoch == plan.epoch) || site.rng.random() {
        node(source, |node| node.flags.recover = plan.token().map_or(Recover::No, Recover::With));
    }
    site.replace_disk(source, fs);
    site.start_with_cuts(source, disks.len(), || has_leader(source));
    source
}

/// Restores a cluster from a stopped member's snapshot, with the flags of the old one.
pub(super) fn restore(site: &mut Site) {
    let size = site.pick(&[1, 3, 3]);
    let ids = site.create_cluster(size);
    let (source, bump) = (site.pick(&ids), site.pick(&[0, 1000]));
    ids.iter().for_each(|id| site.stop(*id));
    let (snapshot, revision) = save_snapshot(site, source);
    // A member that is not restored comes back with its old data.
    let restored = &ids[usize::from(size > 1 && site.rng.random())..];
    let disks: Vec<_> = restored.iter().map(|id| restore_member(site, *id, &ids, &snapshot, bump)).collect();
    let second_restore = restore_member(site, restored[0], &ids, &snapshot, bump);
    std::fs::remove_file(snapshot).expect("the snapshot was written");

    for (id, fs) in restored.iter().zip(disks) {
        site.wipe(*id);
        site.replace_disk(*id, fs);
    }
    site.start(&without(&ids, &restored[..1]));
    site.start_with_cuts(restored[0], 30, || has_leader(restored[0]));
    site.wait_for("the restored cluster", || has_leader(restored[0]));
    let mut writes = ledger::required(&Epoch::default());
    writes.retain(|_, (acknowledged, _)| *acknowledged <= revision);
    ledger::inherit(&position(restored[0]).epoch, writes, "restore");
    site.verify(restored);

    if size > 1 {
        // Now every peer has applied the entry that shows this member to have run.
        site.verify(restored);
        site.wipe(restored[0]);
        site.replace_disk(restored[0], second_restore);
        site.start(&restored[..1]);
        site.wait_for("the refusal of a second restore", || is_refused(restored[0]));
        count("second restore of a member refused");
    }
}

/// Writes a real file, because a restore reads its snapshot from outside the data volume.
fn save_snapshot(site: &Site, id: Id) -> (PathBuf, Revision) {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("lifecycle-{}.db", std::process::id()));
    let save = || -> Result<Revision, Failure> {
        let member = StoppedMember::read_on(&tool_host(&copy_disk(id)), &site.layout, true)?;
        let mut bytes = Vec::new();
        member.write_snapshot(&mut bytes)?;
        std::fs::write(&path, bytes)?;
        Ok(member.revision())
    };
    let revision = save().unwrap_or_else(|error| fail("restore", format_args!("no snapshot: {error}")));
    (path, revision)
}

/// Checks that each power cut leaves a whole member or none, and that the restore can be repeated. Returns one of
/// the disks after that.
fn restore_member(site: &mut Site, id: Id, ids: &[Id], snapshot: &Path, bump: u64) -> Forgetful {
    let layout = site.layout.clone();
    let options = RestoreOptions {
        snapshot: snapshot.to_owned(),
        data_dir: layout.root.clone(),
        wal_dir: layout.wal_dir.clone(),
        name: format!("m{id}"),
        initial_cluster: initial_cluster(ids),
        initial_cluster_token: TOKEN.to_owned(),
        initial_advertise_peer_urls: url(id),
        skip_hash_check: false,
        bump_revision: bump,
        mark_compacted: bump > 0,
    };
    let run = |fs: &Forgetful| restore_on(&tool_host(fs), &options, &|_, _| {}).map(drop);
    let disks = cut_each_write(site, &Forgetful::default(), "restore", |fs| Ok(run(fs)?));
    // Each restore draws a new data directory ID.
    let read = |fs: &Forgetful| inspect(fs, &layout).map(|found| Position { disk: String::new(), ..found });
    let expected = read(&disks[disks.len() - 1]).unwrap_or_else(|error| fail("restore", error));
    let check = |fs: &Forgetful| -> Result<(), Failure> {
        if let Some(found) = read(fs).ok().filter(|found| !found.stage.is_empty() && *found != expected) {
            return Err(format!("a server would start on {found:?}").into());
        }
        match run(fs) {
            Ok(()) | Err(RestoreError::DataDirNotEmpty(_)) if read(fs)? == expected => Ok(()),
            result => Err(format!("a second run returns {result:?}, and leaves {:?}", read(fs)).into()),
        }
    };
    for (writes, fs) in (1..).zip(&disks) {
        // The second run is interrupted too, so that it also has to remove a complete staging directory.
        let mut disk = Disk::new(fs.copy_all());
        disk.fs.lose_power_after(site.rng.random_range(1..8));
        _ = run(&disk.fs);
        disk.lose_power(&mut site.rng);
        if let Err(error) = check(fs).and_then(|()| check(&disk.fs)) {
            fail("restore", format_args!("after a power cut at write {writes}: {error}"));
        }
    }
    disks[site.rng.random_range(0..disks.len())].copy_all()
}
