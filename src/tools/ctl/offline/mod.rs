//! The commands that work on snapshot files and data directories. Only these use the bootstrap crate.

pub(crate) mod convert;
pub(crate) mod etcdutl;
pub(crate) mod recover;
mod snapshot;
mod stopped;

use clap::Arg;

use crate::base::command::{Command, command, group, online};
use crate::base::flags::{go_duration, path, switch, text, uint};
use crate::etcdctl::hash_revision;

/// Returns `snapshot` and `hashkv`, which have the flags of etcdctl and etcdutl.
pub(crate) fn snapshot_commands() -> Vec<Command> {
    vec![
        group("snapshot", "Saves, inspects and restores snapshots", snapshots()),
        command("hashkv <FILE|DIR>", "Prints the key-value hash of a snapshot", snapshot::hash_kv)
            .flags([hash_revision()])
            .flags(data_dir_flags())
            .flags([file_lock_timeout()])
            .own(),
    ]
}

const IGNORED: &str = "Ignored; accepted for compatibility with etcdutl";

fn file_lock_timeout() -> Arg {
    go_duration("timeout", 10, IGNORED).hide_default_value(true)
}

/// For the commands that can read a stopped member's data directory.
fn data_dir_flags() -> [Arg; 2] {
    [
        path("wal-dir", "", "With a data directory: the server's --wal-dir, if it has one"),
        switch("include-uncommitted", "With a data directory: also apply entries not known to be committed"),
    ]
}

fn snapshots() -> Vec<Command> {
    vec![
        online("save <FILE>", "Saves a snapshot of one endpoint and verifies its checksum", snapshot::save)
            .flags([path(
                "data-dir",
                "",
                "Read this data directory of a stopped member instead of an endpoint",
            )])
            .flags(data_dir_flags()),
        command("status <FILE|DIR>", "Prints the status of a snapshot or a stopped member", snapshot::status)
            .flags(data_dir_flags())
            .flags([file_lock_timeout()])
            .details("Columns: hash, revision, total keys, total size, storage version."),
        command("restore <FILE>", "Creates a data directory from a snapshot", snapshot::restore).flags([
            text("name", "default", "Name of the member"),
            path("data-dir", "", "Data directory to create (default: NAME.etcd)"),
            path("wal-dir", "", "WAL directory to create (default: inside the data directory)"),
            text("initial-cluster", "default=http://localhost:2380", "All members, NAME=PEER_URL,..."),
            text("initial-cluster-token", "etcd-cluster", "Token that makes the new cluster ID unique"),
            text("initial-advertise-peer-urls", "http://localhost:2380", "Peer URLs of the member"),
            switch("skip-hash-check", "Accept a file without a checksum, such as etcd's member/snap/db"),
            uint("bump-revision", 0, "Amount to add to the revision; needs --mark-compacted"),
            switch("mark-compacted", "Compact up to the new revision; needs --bump-revision"),
            uint("initial-memory-map-size", 0, IGNORED),
            file_lock_timeout(),
        ]),
    ]
}
