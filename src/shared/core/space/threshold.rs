//! What happens as a limit fills, in percent of that limit.

/// An early compaction aims at this use.
pub const COMPACT_TO: u64 = 50;
/// The operator grows the volumes. It also refuses a lower limit that the data would fill this far.
pub const GROW: u64 = 70;
/// A tenant that holds most of the history is refused, so that the others keep theirs.
pub const STOP_HISTORY: u64 = 72;
/// Early compaction starts, and spares all that a reader needs or may need.
pub const COMPACT: u64 = 75;
/// A warning ends below this use.
pub const END_WARNING: u64 = 75;
/// The operator and kvorumctl warn.
pub const WARN: u64 = 80;
/// A tenant may hold this much of what the others leave, which is four times what is still free.
pub const TENANT_SHARE: u64 = 80;
/// Early compaction spares only what a reader is known to need.
pub const COMPACT_PAST_UNKNOWN: u64 = 85;
/// Disk space is reclaimed sooner once the database, with its compacted records, takes this much of the quota.
pub const RECLAIM: u64 = 87;
/// The limit counts as full, because a few writes would raise the alarm.
pub const FULL: u64 = 90;
/// Early compaction spares only the minimum retention.
pub const COMPACT_PAST_READERS: u64 = 92;

/// A tenant's small overwrites pass up to this much of each of its limits.
pub const TENANT_GRACE: u64 = 110;
/// A tenant's history may always take this much. If less triggers early compaction, the live keys are the cause.
pub const TENANT_HISTORY_MIN: u64 = 10;
/// A tenant's leases may take this much of the index memory.
pub const TENANT_LEASES: u64 = 10;
/// If live keys fill the limit, less history than this is not worth losing.
pub const COMPACTED_HISTORY_MIN: u64 = 2;
/// An undo may take this much of the free space, and leaves the rest to other clients.
pub const UNDO_SHARE: u64 = 90;

// The remedies that cost nothing come first, and a warning means that they have not helped.
const _: () = assert!(COMPACT_TO < GROW && GROW < COMPACT && COMPACT < WARN && END_WARNING < WARN);
const _: () = assert!(WARN < COMPACT_PAST_UNKNOWN && COMPACT_PAST_UNKNOWN < COMPACT_PAST_READERS);
const _: () = assert!(RECLAIM < FULL);
// A runaway is refused only after the volumes could grow, and before its neighbours lose their history.
const _: () = assert!(GROW < STOP_HISTORY && STOP_HISTORY < COMPACT);
// A tenant that is alone is freed by early compaction before it is refused, and never fills the cluster.
const _: () = assert!(COMPACT < TENANT_SHARE && TENANT_SHARE * TENANT_GRACE < FULL * 100);

/// Returns `percent` of `bytes`.
pub fn part(bytes: u64, percent: u64) -> u64 {
    super::scale(bytes, percent, 100)
}
