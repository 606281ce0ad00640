//! Damage at rest, and the checks that members repair it.
//!
//! Every record keeps an intact copy: either a minority has damage, or each member has it in another value. The
//! simulator verifies files on a copy of the disk, so a member finds its damage only by its own reads.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Buf;
use kvorum_state::engine;
use kvorum_storage::Checkpoints;
use kvorum_storage::fs::Fs;
use kvorum_storage::fs_forgetful::Forgetful;
use kvorum_storage::wal::Look;
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use crate::cluster::Cluster;
use crate::disk::{SNAP_DIRECTORY, WAL_DIRECTORY};
use crate::history::tag;
use crate::trace::{count, fail, log};
use crate::world::{Id, Machine, config, machine, world};

/// How often a place is drawn, because many bytes of a file are no longer used.
const ATTEMPTS: usize = 8;
const BLOCK_HEADER_BYTES: usize = 12;
/// A shorter value is stored plain and is no base of a delta, so its damage affects no other value.
const COMPRESSED_BYTES_MIN: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Value,
    BlockHead,
    Checkpoint,
    SegmentEnd,
    WholeSegment,
    OldWalFile,
}

#[derive(Clone, Debug)]
pub(crate) struct Damage {
    place: Place,
    path: PathBuf,
    offset: usize,
}

impl Damage {
    /// Returns `None` if the disk has no such place.
    fn draw(fs: &Forgetful, place: Place, rng: &mut StdRng) -> Option<Self> {
        let paths = match place {
            Place::Checkpoint => Vec::from_iter(files(fs, SNAP_DIRECTORY, ".checkpoint").pop()),
            Place::OldWalFile => [".log", ".kvwal"]
                .map(|suffix| files(fs, WAL_DIRECTORY, suffix))
                .concat()
                .split_last()?
                .1
                .to_vec(),
            _ => files(fs, SNAP_DIRECTORY, ".segment"),
        };
        let path = paths.choose(rng)?.clone();
        let bytes = read(fs, &path);
        let range = match place {
            Place::BlockHead => blocks(&bytes).choose(rng)?.head.clone(),
            Place::Value => blocks(&bytes).choose(rng)?.values.clone(),
            _ => 0..bytes.iter().rposition(|byte| *byte != 0)?,
        };
        (!range.is_empty()).then(|| Self { place, path, offset: rng.random_range(range) })
    }

    fn apply(&self, fs: &Forgetful) {
        match self.place {
            Place::SegmentEnd => fs.truncate(&self.path, self.offset),
            Place::WholeSegment => fs.unlink(&self.path),
            _ => fs.flip(&self.path, self.offset),
        }
    }

    /// Returns whether a start would need the damaged bytes, or a value in them.
    fn is_in_use(&self, fs: &Forgetful) -> bool {
        let copy = fs.copy_all();
        self.apply(&copy);
        verify(&copy).is_err()
    }

    fn inflict(self, id: Id) {
        log(format_args!("m{id} has {self:?}"));
        if world(|world| world.leader()) == Some(id) {
            count("leader damaged");
        }
        machine(id, |machine| {
            self.apply(&machine.disk.fs);
            (machine.damage, machine.was_damaged) = (Some(self), true);
        });
    }
}

/// The parts of a block in a segment (docs/develop/formats.md).
struct Block {
    head: Range<usize>,
    values: Range<usize>,
}

fn blocks(segment: &[u8]) -> Vec<Block> {
    let (mut blocks, mut start) = (Vec::new(), 0);
    while let Some(mut lengths) = segment.get(start + 4..start + BLOCK_HEADER_BYTES) {
        let head = start..start + BLOCK_HEADER_BYTES + (lengths.get_u32_le() & (u32::MAX >> 1)) as usize;
        let values = head.end..head.end + lengths.get_u32_le() as usize;
        if values.end > segment.len() {
            break;
        }
        start = values.end;
        blocks.push(Block { head, values });
    }
    blocks
}

/// Returns the paths in the order of their names, which is that of their age.
fn files(fs: &Forgetful, directory: &str, suffix: &str) -> Vec<PathBuf> {
    let mut names = fs.list(Path::new(directory)).expect("listing cannot fail");
    names.sort();
    names.iter().filter(|name| name.ends_with(suffix)).map(|name| Path::new(directory).join(name)).collect()
}

pub(crate) fn read(fs: &Forgetful, path: &Path) -> Vec<u8> {
    let file = fs.open(path).expect("the file was listed");
    let mut bytes = vec![0; file.size_bytes().expect("reading cannot fail") as usize];
    file.read_at(&mut bytes, 0).expect("reading cannot fail");
    bytes
}

/// Verifies the WAL, the newest checkpoint and all values that it refers to.
fn verify(fs: &Forgetful) -> io::Result<()> {
    if let Some(damage) = Look::on(fs, Path::new(WAL_DIRECTORY))?.damage {
        return Err(damage.into());
    }
    let checkpoints = Checkpoints::existing_on(Arc::new(fs.clone()), Path::new(SNAP_DIRECTORY));
    checkpoints.latest()?.map_or(Ok(()), |file| engine::verify(&checkpoints, &file))
}

fn disk_of(id: Id) -> Forgetful {
    machine(id, |machine| machine.disk.fs.clone())
}

/// Damages the targets, as long as they stay a minority. Returns whether any has the place.
pub(crate) fn inject(cluster: &mut Cluster, place: Place, targets: &[Id], rng: &mut StdRng) -> bool {
    let mut has_effect = false;
    for id in targets {
        // Without a scrub, only a start reads more than the values.
        let needs_start = config().scrub_bytes_per_second == 0 && place != Place::Value;
        let is_stopped = place != Place::OldWalFile && (needs_start || rng.random_ratio(1, 3));
        has_effect |= inject_on(cluster, place, *id, is_stopped, rng);
    }
    has_effect
}

/// Damages one member, after killing it if `is_stopped`. Returns whether it did.
pub(crate) fn inject_on(
    cluster: &mut Cluster,
    place: Place,
    id: Id,
    is_stopped: bool,
    rng: &mut StdRng,
) -> bool {
    let damaged = world(|world| {
        world.originals().filter(|(_, machine)| machine.damage.is_some() && !machine.is_removed).count()
    });
    if damaged >= config().minority() || machine(id, |machine| machine.damage.is_some()) {
        return false;
    }
    let fs = disk_of(id);
    let drawn: Vec<_> = (0..ATTEMPTS).filter_map(|_| Damage::draw(&fs, place, rng)).collect();
    // A running member also uses the values that are newer than its checkpoint.
    let newer = drawn.first().filter(|_| place == Place::Value && !is_stopped);
    let Some(damage) = drawn.iter().find(|damage| damage.is_in_use(&fs)).or(newer) else { return false };
    if is_stopped {
        count("stopped member damaged");
        cluster.kill(id);
    }
    damage.clone().inflict(id);
    true
}

/// Damages another value on each member. Returns false, and damages none, unless all run and have such a value.
pub(crate) fn scatter(rng: &mut StdRng) -> bool {
    if !world(|world| world.all_members(|machine| machine.serving.is_some() && machine.damage.is_none())) {
        return false;
    }
    let (mut tags, mut damages) = (Vec::new(), Vec::new());
    for id in world(|world| world.members()) {
        let fs = disk_of(id);
        let mut values = small_values(&fs);
        values.retain(|(tag, _)| !tags.contains(tag));
        values.shuffle(rng);
        let Some((tag, damage)) = values.into_iter().take(ATTEMPTS).find(|(_, damage)| damage.is_in_use(&fs))
        else {
            return false;
        };
        tags.push(tag);
        damages.push((id, damage));
    }
    damages.into_iter().for_each(|(id, damage)| damage.inflict(id));
    true
}

/// Finds the small values in the segments by their tags.
fn small_values(fs: &Forgetful) -> Vec<(String, Damage)> {
    let mut values = Vec::new();
    for path in files(fs, SNAP_DIRECTORY, ".segment") {
        let bytes = read(fs, &path);
        for offset in blocks(&bytes).into_iter().flat_map(|block| block.values) {
            let rest = &bytes[offset..];
            if rest.starts_with(b"<w")
                && world(|world| world.history.value_len(rest)).is_some_and(|len| len < COMPRESSED_BYTES_MIN)
            {
                values.push((tag(rest), Damage { place: Place::Value, path: path.clone(), offset }));
            }
        }
    }
    values
}

/// Returns whether the member's files have damage that it must find without the simulator's reads.
pub(crate) fn is_latent(id: Id) -> bool {
    let is_left_to_reads = config().scrub_bytes_per_second == 0 && world(|world| world.awaits_repair);
    machine(id, |machine| machine.damage.is_some()) && !is_left_to_reads && verify(&disk_of(id)).is_err()
}

/// Records that the member could read all its values. The damage has ended if its files verify too.
pub(crate) fn note_values_intact(id: Id) {
    if machine(id, |machine| machine.damage.is_some()) && verify(&disk_of(id).copy_synced()).is_ok() {
        log(format_args!("m{id} is intact again"));
        machine(id, |machine| machine.damage = None);
    }
}

/// A member that stops before it has repaired its WAL must refuse to start. The bit is then flipped back, which
/// stands for the replacement of the member.
pub(crate) fn excuse_failed_start(id: Id) -> bool {
    let Some(damage) =
        machine(id, |machine| machine.damage.take_if(|damage| damage.place == Place::OldWalFile))
    else {
        return false;
    };
    let fs = disk_of(id);
    let is_present = fs.open(&damage.path).is_ok();
    if is_present {
        count("start refused with a damaged WAL");
        damage.apply(&fs);
    }
    is_present
}

/// Returns whether the member may wait for a record that a peer has compacted. It then restarts to fetch the whole state.
pub(crate) fn needs_whole_state(id: Id) -> bool {
    world(|world| {
        let machine = &world.machines[&id];
        let revision = machine.state().filter(|_| machine.was_damaged).map(|state| state.store().revision());
        revision.is_some_and(|revision| revision < world.history.compacted)
    })
}

/// Requires that all members become intact. Without a scrub, the hashes now read their values.
pub(crate) fn check_repair(cluster: &mut Cluster) {
    let is_intact = |machine: &Machine| machine.damage.is_none();
    world(|world| world.awaits_repair = true);
    if !cluster.run_until(3 * config().recovery_limit(), |world| world.all_members(is_intact)) {
        let mut damaged = world(|world| world.members());
        damaged.retain(|id| !machine(*id, |machine| is_intact(machine)));
        let errors: Vec<_> = damaged.iter().map(|id| (id, verify(&disk_of(*id)))).collect();
        fail("repair", format_args!("members are still damaged: {errors:?}"));
    }
}

/// Requires that the files of all members verify.
pub(crate) fn check_files() {
    for id in world(|world| world.members()) {
        if let Err(error) = verify(&disk_of(id)) {
            fail("repair", format_args!("the files of m{id} do not verify: {error}"));
        }
    }
}
