//! Limits of requests, the store, compaction, checks.

use crate::{Flag, Releases};

pub(super) const FEATURES: &[Flag] = &[
    Flag::duration("corrupt-check-time", "0s").releases(Releases::Since36).help(
        "Interval at which the leader compares the members' data hashes and raises the CORRUPT alarm \
               on a mismatch; 0s disables the check. See also --kvorum-corruption-check-time.",
    ),
    Flag::duration("compact-hash-check-time", "1m").releases(Releases::Since36).range("> 0").help(
        "Interval at which the leader checks for a new compaction and then compares the members' \
               data hashes. Requires --feature-gates=CompactHashCheck=true.",
    ),
    Flag::int("compaction-batch-limit", "1000")
        .releases(Releases::Since36)
        .accepted("limit the compaction batch size; Kvorum's compaction does not block requests")
        .help("Maximum number of revisions deleted per compaction batch."),
    Flag::duration("compaction-sleep-interval", "10ms")
        .releases(Releases::Since36)
        .accepted("pause between compaction batches; Kvorum's compaction does not block requests")
        .help("Pause between compaction batches."),
    Flag::duration("watch-progress-notify-interval", "10m")
        .releases(Releases::Since36)
        .help("Interval of progress notifications for idle watchers that request them."),
    Flag::duration("warning-apply-duration", "100ms")
        .releases(Releases::Since36)
        .help("Log a warning if applying an entry or serving a read takes longer than this."),
    Flag::uint("bootstrap-defrag-threshold-megabytes", "0")
        .releases(Releases::Since36)
        .accepted("defragment the bbolt file at startup; Kvorum does not use bbolt")
        .help("Minimum reclaimable space that triggers defragmentation at startup, in megabytes."),
    Flag::duration("downgrade-check-time", "5s")
        .releases(Releases::Since36)
        .accepted(
            "check the downgrade status at this interval; Kvorum does not support etcd's downgrade \
                   API yet",
        )
        .help("Interval between downgrade status checks."),
];

pub(super) const UNSAFE: &[Flag] = &[
    Flag::bool("force-new-cluster", "false").help(
        "Force a new single-member cluster from this member's data, including uncommitted log \
               entries. It applies once, and again only after a start without the flag.",
    ),
    Flag::bool("unsafe-no-fsync", "false")
        .help("Do not fsync the WAL. A machine crash then loses acknowledged writes."),
];
