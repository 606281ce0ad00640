//! Compacts before the retention has passed, if history is about to fill the quota, the disk or the memory.
//!
//! | Use of a limit | The compaction spares |
//! |---|---|
//! | Below 75% | Everything |
//! | From 75% | The floor, and all that a reader needs or may need |
//! | From 85% | The floor, and all that a reader is known to need |
//! | From 92% | The floor |
//!
//! Each voter decides for its own limits, because they differ between members. A compaction aims at 50%.

use std::time::Duration;

use kvorum_core::clock::Clock;
use kvorum_core::space::{Usage, scale, threshold};
use kvorum_core::types::Revision;
use kvorum_core::verdict::Cause;
use kvorum_raft::{Error, Handle, Needed, Role};
use kvorum_state::apply::{Command, Rejection, State};
use kvorum_state::standby::ClientAccess;
use kvorum_state::timeline::Timeline;

use super::config::AutoCompaction;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A compaction visits the whole index, so it must drop at least one in this many revisions.
const PROGRESS_DIVISOR: i64 = 32;

#[derive(Clone, Copy, Debug)]
struct History {
    compacted: Revision,
    current: Revision,
    /// The oldest revision that the minimum retention keeps.
    floor: Revision,
}

/// Runs until it is dropped, if there is a floor.
pub(super) async fn run(floor: Option<AutoCompaction>, raft: &Handle, state: &State, clock: &dyn Clock) {
    let Some(floor) = floor else { return };
    loop {
        clock.sleep(CHECK_INTERVAL).await;
        match compact(floor, raft, state).await {
            // Another member may have compacted first.
            Ok(()) | Err(Error::Rejected(Rejection::Compacted)) => {}
            Err(error) => tracing::warn!(%error, "early compaction failed"),
        }
    }
}

async fn compact(floor: AutoCompaction, raft: &Handle, state: &State) -> Result<(), Error> {
    let store = state.store();
    // The history of a standby, or of a forwarding cluster, must stay that of its source.
    let may_compact = || {
        state.feature_level() >= Timeline::FEATURE_LEVEL
            && state.client_access() == ClientAccess::Full
            && raft.status().role != Role::Learner
            && !raft.verdict().get().has(Cause::VolumeFull)
            && !raft.verdict().get().has(Cause::MemoryFull)
            && !store.is_compacting()
    };
    let pressure =
        || may_compact().then(|| Usage::tightest(raft.limits().into_iter().filter(is_pressing)))?;
    if pressure().is_none() {
        return Ok(());
    }
    let needed = raft.needed_history().await;
    // A member that is behind may not have applied the last compaction.
    raft.read_index().await?;
    let (compacted, current) = (store.compacted_revision(), store.revision());
    let floor = match floor {
        AutoCompaction::Periodic(age) => raft.revision_older_than(age),
        AutoCompaction::Revision(count) => Some(Revision(current.0 - count)),
    };
    let Some((usage, floor)) = pressure().zip(floor) else { return Ok(()) };
    let Some(revision) = choose_revision(usage, History { compacted, current, floor }, needed) else {
        return Ok(());
    };
    raft.propose(Command::Compact { revision, physical: false }).await?;
    tracing::info!(%revision, limit = %usage.limit, percent = usage.percent(), "compacted early");
    if let Some(needed) = needed.oldest.filter(|needed| *needed < revision) {
        tracing::warn!(%revision, %needed, "compacted past an archiver or follower to keep accepting puts");
    }
    Ok(())
}

fn is_pressing(usage: &Usage) -> bool {
    usage.percent() >= threshold::COMPACT && usage.history_percent() >= threshold::COMPACTED_HISTORY_MIN
}

/// Assumes that all revisions are equally large. If they are not, the next check compacts again.
fn choose_revision(usage: Usage, history: History, needed: Needed) -> Option<Revision> {
    if needed.is_incomplete && usage.percent() < threshold::COMPACT_PAST_UNKNOWN {
        return None;
    }
    let (first, count) = (history.compacted.0, history.current.0 - history.compacted.0);
    let excess = usage
        .used_bytes
        .saturating_sub(threshold::part(usage.limit_bytes, threshold::COMPACT_TO))
        .min(usage.history_bytes);
    let dropped = scale(count.unsigned_abs(), excess, usage.history_bytes).max(1).cast_signed();
    let wanted = Revision(first + dropped).min(history.floor);
    let sparing = needed.oldest.map_or(wanted, |oldest| oldest.min(wanted));
    let revision = match sparing.0 - first > count / PROGRESS_DIVISOR {
        true => sparing,
        false if usage.percent() >= threshold::COMPACT_PAST_READERS => wanted,
        false => return None,
    };
    (revision.0 > first.max(0)).then_some(revision)
}

#[cfg(test)]
mod tests {
    use kvorum_core::space::{Forecast, Limit};
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    const LIMIT: i64 = 10_000;
    const FLOOR: i64 = 500;

    /// A model with a writer, a reader that stalls, and a member that forgets the reader's hold. A revision takes a byte.
    #[test]
    fn puts_continue_and_a_reader_is_passed_only_without_room() {
        let (mut spared, mut passed) = (0, 0);
        for seed in 0..100 {
            let mut random = StdRng::seed_from_u64(seed);
            let live = random.random_range(0..LIMIT / 2);
            let (mut compacted, mut current, mut reader, mut is_stalled) = (0, 1, 1, false);
            let mut needed = Needed::UNKNOWN;
            for _ in 0..5_000 {
                current += random.random_range(0..100);
                is_stalled ^= random.random_ratio(1, 150);
                reader = if is_stalled { reader } else { current };
                match random.random_range(0..100) {
                    0 => needed = Needed::UNKNOWN,
                    1..25 => needed = Needed { oldest: Some(Revision(reader)), is_incomplete: false },
                    _ => {}
                }
                let (limit_bytes, history_bytes) = (LIMIT as u64, (current - compacted) as u64);
                let (used_bytes, forecast) = (live as u64 + history_bytes, Forecast::Unknown);
                let usage = Usage { limit: Limit::Memory, limit_bytes, used_bytes, history_bytes, forecast };
                assert!(usage.percent() < 100, "seed {seed}: a put is refused");
                let history = History {
                    compacted: Revision(compacted),
                    current: Revision(current),
                    floor: Revision(current - FLOOR),
                };
                let Some(revision) = choose_revision(usage, history, needed).filter(|_| is_pressing(&usage))
                else {
                    continue;
                };
                assert!(revision <= history.floor, "seed {seed}: the floor is passed");
                compacted = revision.0;
                spared += u32::from(compacted == reader);
                if compacted > reader {
                    assert!(
                        usage.percent() >= if needed.is_incomplete { 85 } else { 92 },
                        "seed {seed}: there is room"
                    );
                    (reader, passed) = (current, passed + 1);
                }
            }
        }
        assert!(spared > 100 && passed > 100, "spared {spared}, passed {passed}");
    }
}
