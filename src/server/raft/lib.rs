//! Consensus: openraft behind one [`Handle`]. The only room that names openraft.
//!
//! **A proposal**, in this room's own names. `Handle::propose` encodes the command once, with the
//! identity (this member, a sequence of its own), puts it into `proposals::Proposals` and waits. On
//! the Raft thread `submit` takes all that is queued: if we lead, `transport::write` hands each to
//! openraft for the log of this term only; if not, `transport::forward` carries the batch to the
//! leader, which does the same and gives back what it refuses. openraft calls `log_store` (append
//! and go on; the WAL's thread tells it when a batch is durable) and replicates over
//! `transport::append` meanwhile. Once a quorum has it, every member's `state_machine` applies it,
//! and the one whose member proposed it answers through `Proposals::answer`. So leader and follower
//! answer in the same way, and an answer always means that a read here sees the write.
//!
//! Answers to many cross to the callers' thread together, by `courier`.
//!
//! A proposal is sent once a term, and anew only when it is certain that it is in no log: the leader
//! refused it, or the first entry of a later term was applied here without it.
//!
//! **A linearizable read** joins `read_index`: one round to the leader for all who wait (`leadership`
//! says what the leader may answer), then `applied` lets them go on. **A change of membership** goes through `change` to the leader, is held
//! against the rules, and is one log entry. **A checkpoint** is due after so many entries; the state
//! machine freezes a view, `checkpoint` writes it on another thread, and openraft drops log behind it.
//!
//! **A new cluster** is founded by `found`: all first members take in the same entry, and one campaigns.
//!
//! **A cluster whose majority is lost** begins anew on one disk by `surgery`, in the next epoch; `transport`
//! refuses members of another epoch on every link. `salvage` says what a damaged disk still has for that.
//!
//! **A leader that dies** breaks every follower's link in the same moment; `failover` asks the others
//! and campaigns at once when a quorum lost it. A leader that falls silent is noticed by the `election`
//! timer one to two election timeouts after its last heartbeat.
//!
//! **Threads.** Everything here runs on one thread with a runtime of its own, so that no work for
//! clients can delay a heartbeat; handles talk to it through a table, a list and watches.
//!
//! **Positions.** Inside, openraft's: the first entry is 0. Outside ([`Status`], [`Proposed`]) the
//! clients': the first entry is 1.
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests are not simulated")
)]

mod admit;
mod applied;
mod capacity;
mod change;
mod checkpoint;
mod codec;
mod courier;
mod divergence;
mod election;
mod error;
mod failover;
mod feature_level;
mod flow_control;
mod flushed;
mod format;
mod found;
mod handle;
mod heartbeat;
mod host;
mod import;
mod leadership;
mod lease;
mod level_store;
mod log_store;
mod maintenance;
mod peers;
mod position;
mod probes;
mod proposals;
mod read_index;
mod retention;
mod salvage;
mod shared;
mod standby;
mod start;
mod state_machine;
mod status;
mod submit;
mod surgery;
#[cfg(test)]
mod tests;
mod timing;
mod transfer;
mod transport;
mod types;
mod vote_floor;

pub use self::capacity::Resources;
pub use self::change::Condition;
pub use self::error::{Error, Fault, StartError};
#[doc(hidden)]
pub use self::format::find_newer_format;
pub use self::handle::Handle;
#[doc(hidden)]
pub use self::host::{Duplex, PeerStream, Simulator};
#[doc(hidden)]
pub use self::import::{create_imported_log, write_imported_checkpoint};
pub use self::lease::TimeToLive;
pub use self::level_store::FeatureLevels;
pub use self::peers::PeerState;
pub use self::position::inspect;
pub use self::probes::ClockDifference;
pub use self::proposals::Proposed;
pub use self::shared::OnApplied;
#[doc(hidden)]
pub use self::standby::ImportQueue;
#[doc(hidden)]
pub use self::start::start_simulated;
pub use self::start::{Start, start};
pub use self::status::{Role, Status};
pub use self::surgery::{Anew, begin_anew};
pub use self::timing::Timing;
#[doc(hidden)]
pub use self::transport::reencode_frames;
pub use self::transport::{Names, PREFACE};
