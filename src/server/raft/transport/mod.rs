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

pub(crate) mod control;
pub(crate) mod dial;
pub(crate) mod forward;
pub(crate) mod frame;
pub(crate) mod fuzz;
pub(crate) mod lease_message;
pub(crate) mod message;
pub(crate) mod peer;
pub(crate) mod probes;
pub(crate) mod resolver;

use kvorum_core::feature::FeatureLevel;

pub(crate) use crate::peer_server::{serve, write};
pub(crate) use crate::replication::network::Network;
pub(crate) use crate::transport::control::Control;
pub(crate) use crate::transport::forward::Forward;
pub use crate::transport::fuzz::reencode_frames;
pub(crate) use crate::transport::message::{Reply, Request};
pub use crate::transport::resolver::Names;

/// The level from which the forward and snapshot links carry pings.
pub(crate) const PING_LEVEL: FeatureLevel = FeatureLevel(2);

/// The first bytes of every connection between members; no HTTP request begins like this.
pub const PREFACE: &[u8] = b"KVORUM1\n";
