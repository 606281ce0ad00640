//! Framed connections between members, over TCP or a Unix socket, with or without TLS.
//!
//! A leader has three connections to each follower: **append** (entries, several frames under way),
//! **control** (everything small: heartbeats, votes, read indexes, membership changes, pings; kept
//! up between all members) and, when needed, **snapshot** (one checkpoint). A follower
//! has **forward** to the leader instead of append. So a heartbeat never queues behind
//! entries, and entries never behind a snapshot.
//!
//! ```text
//! dialler: PREFACE, Hello (cluster, who I am, whom I mean, which link, epoch, feature levels, my peer URLs)
//! other:   Welcome (accepted | other cluster | not me | removed | other epoch | incompatible), feature levels
//! then frames: requests from the dialler, answers to it
//! ```

mod append;
mod control;
mod dial;
mod forward;
mod frame;
mod fuzz;
mod lag;
mod message;
mod names;
mod network;
mod notice;
mod serve;
mod snapshot;

use kvorum_core::feature::FeatureLevel;

pub(super) use self::control::Control;
pub(super) use self::forward::Forward;
pub use self::fuzz::reencode_frames;
pub(super) use self::message::{Reply, Request};
pub use self::names::Names;
pub(super) use self::network::Network;
pub(super) use self::serve::{serve, write};

/// The level from which the forward and snapshot links carry pings.
const PING_LEVEL: FeatureLevel = FeatureLevel(2);

/// The first bytes of every connection between members; no HTTP request begins like this.
pub const PREFACE: &[u8] = b"KVORUM1\n";
