//! The only room that opens data files: the write-ahead log, checkpoints, and small durable documents.
//!
//! ```text
//! DATA-DIR/lock                      held while a server runs on the folder
//! DATA-DIR/ballast                   reserved space, deleted if the volume is full
//! DATA-DIR/proxy                     keeps etcd from starting on the directory
//! DATA-DIR/member/identity.json      who this member is (written by `bootstrap`)
//! DATA-DIR/member/wal/               segments of the log (or --wal-dir)
//! DATA-DIR/member/snap/              checkpoints, and the segments of the revision log
//! DATA-DIR/member.restoring/         a snapshot restore or a conversion in progress
//! DATA-DIR/member.undone/            the converted member, while etcd's files are moved back
//! DATA-DIR/etcd-original/            etcd's files, after the directory was converted
//! DATA-DIR/before-PLAN/              all of that as it was before the cluster was begun anew on it
//! ```
//!
//! What always holds: a file under its final name is complete and synced, and so is the folder entry
//! that names it. An fsync error is never retried, for the kernel may have dropped the pages
//! (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020); it poisons the log and stops the member.

mod ballast;
pub mod checkpoint;
pub mod checkpoint_stream;
pub mod compression;
mod copy;
mod data_dir;
mod document;
mod etcd_archive;
mod etcd_files;
pub mod fs;
#[cfg(any(test, feature = "test-util"))]
pub mod fs_forgetful;
mod layout;
mod limits;
mod pin_files;
mod read_only;
pub mod segments;
mod staging;
mod version;
mod volume;
pub mod wal;

pub use ballast::Ballast;
pub use checkpoint::Checkpoints;
pub use copy::Backups;
pub use copy::Original;
pub use data_dir::{DataDir, OpenError};
pub use document::{read_json, write_json_durably};
pub use document::{read_json_on, write_json_durably_on};
pub use etcd_archive::EtcdArchive;
pub use etcd_files::EtcdFiles;
pub use layout::Layout;
pub use read_only::{ReadLock, ReadOnly};
pub use staging::Staging;
pub use version::UnsupportedVersion;
pub use volume::{Stat, Volume, VolumeLock};
