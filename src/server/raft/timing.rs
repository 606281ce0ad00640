//! The two timing flags, and the timeouts that are derived from them.
//!
//! T is the election timeout. Every timeout allows for round trips or fsyncs of up to 0.45 T.

use std::time::Duration;

use tokio::time::Instant;

/// The values of `--heartbeat-interval` and `--election-timeout`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub heartbeat: Duration,
    /// An election starts one to two of these after the last heartbeat.
    pub election: Duration,
}

impl Timing {
    /// Returns `count` election timeouts, counting each as at least a second. A short election timeout does not
    /// make DNS, TCP retransmission or a busy machine faster.
    fn scaled(&self, count: u32) -> Duration {
        count * self.election.max(Duration::from_secs(1))
    }

    /// The limit for a client request. As in etcd, it allows 5 s for disk and network, and two elections.
    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election
    }

    pub(crate) fn request_deadline(&self) -> Instant {
        Instant::now() + self.request_timeout()
    }

    /// The limit for the TCP handshake and ours, which take two round trips.
    pub(crate) fn dial_timeout(&self) -> Duration {
        self.scaled(2)
    }

    /// How long a dial waits for DNS before it tries the peer's last known address.
    pub(crate) fn dns_fallback_delay(&self) -> Duration {
        self.election / 2
    }

    /// The limit for resolving a peer's name through all search domains.
    pub(crate) fn dns_timeout(&self) -> Duration {
        self.scaled(15)
    }

    /// How long a connection may be silent before it is closed. Elections do not depend on this.
    pub(crate) fn link_timeout(&self) -> Duration {
        self.scaled(3)
    }

    /// How long a forward or snapshot connection may be silent. Their pings queue behind large frames.
    pub(crate) fn bulk_link_timeout(&self) -> Duration {
        self.scaled(5)
    }

    pub(crate) fn ping_interval(&self) -> Duration {
        self.election / 2
    }

    /// The limit for a peer to store an append or a snapshot chunk.
    pub(crate) fn store_timeout(&self) -> Duration {
        self.scaled(30)
    }

    /// The limit for a peer to sync and restore a snapshot.
    pub(crate) fn install_timeout(&self) -> Duration {
        self.scaled(600)
    }

    /// How long a build may go without a renewal. It outlasts an importer's retries.
    pub(crate) fn build_timeout(&self) -> Duration {
        self.scaled(120)
    }

    /// The limit for transferring leadership to one member, which takes four fsyncs in sequence.
    pub(crate) fn transfer_timeout(&self) -> Duration {
        self.election * 5 / 2
    }

    /// How long a leader may go without a response from a quorum.
    pub(crate) fn quorum_timeout(&self) -> Duration {
        2 * self.election
    }

    /// The pause between the heartbeats of a leader without a quorum. It leaves a follower time for its
    /// election timer and a second attempt.
    pub(crate) fn quorum_probe_interval(&self) -> Duration {
        4 * self.election
    }

    /// The limit for a vote. The voter syncs first, and its response counts until the candidate's next campaign.
    pub(crate) fn vote_timeout(&self) -> Duration {
        4 * self.election
    }

    /// How long a member may stand still behind its peers before it has stalled.
    pub(crate) fn stall_timeout(&self) -> Duration {
        self.scaled(3)
    }
}
