//! Change data capture: a watch of all keys that yields every revision once, whole and in order.

use std::time::SystemTime;

use bytes::Bytes;
use jiff::Timestamp;
use kvorum_client::{Client, ResumingWatch, WatchError, WatchOptions, WatchProgress, WatchUpdate};
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::mvccpb::Event;

use crate::Hold;

/// The lowest key. As a range end, it means that the range has no end.
pub const ZERO: Bytes = Bytes::from_static(b"\0");

const BATCH_BYTES: usize = 1 << 20;

/// A point in the history of one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub cluster_id: u64,
    pub revision: i64,
}

/// All events of one revision.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    pub revision: i64,
    pub events: Vec<Event>,
}

#[derive(Debug)]
pub enum Update {
    /// Precedes the changes of each connection.
    Connected { endpoint: String },
    /// One or more consecutive revisions.
    Changes { changes: Vec<Change>, received_at: Timestamp },
    /// The feed has yielded every write that was acknowledged before `at`.
    Progress { revision: i64, at: Timestamp },
    /// The connection failed, and the feed will reconnect.
    Interrupted(String),
}

/// Why a feed cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FeedError {
    #[error("revision {needed} is gone because the cluster was compacted at revision {compacted}")]
    Compacted { needed: i64, compacted: i64 },
    #[error("the watch returned revision {found} instead of {expected}")]
    Gap { expected: i64, found: i64 },
    #[error("the cluster ID changed from {expected:x} to {found:x}")]
    ClusterChanged { expected: u64, found: u64 },
    #[error("the revision went back from {expected} to {found}")]
    Rewound { expected: i64, found: i64 },
    #[error("cannot watch all keys: {0}")]
    Denied(String),
}

impl Position {
    /// Checks that `head`, from a later linearizable read, can belong to the same history.
    pub fn check_precedes(self, head: Position) -> Result<(), FeedError> {
        if head.cluster_id != self.cluster_id {
            return Err(FeedError::ClusterChanged { expected: self.cluster_id, found: head.cluster_id });
        }
        if head.revision < self.revision {
            return Err(FeedError::Rewound { expected: self.revision, found: head.revision });
        }
        Ok(())
    }
}

/// Returns the current position of a cluster, from a linearizable read.
pub async fn head(client: &Client) -> Result<Position, kvorum_client::Error> {
    let request = pb::RangeRequest { key: ZERO, count_only: true, ..Default::default() };
    let header = client.range(&request).await?.header.unwrap_or_default();
    Ok(Position { cluster_id: header.cluster_id, revision: header.revision })
}

pub struct Feed {
    watch: ResumingWatch,
    hold: Hold,
}

impl Feed {
    /// Starts watching at the revision after `position`.
    pub fn after(client: &Client, position: Position) -> Feed {
        let start_revision = position.revision + 1;
        let request =
            pb::WatchCreateRequest { key: ZERO, range_end: ZERO, start_revision, ..Default::default() };
        let options = WatchOptions::default()
            .progress(WatchProgress::AllKeys)
            .cluster_id(position.cluster_id)
            .auto_fragment()
            .retry_refusals()
            .batch_bytes(BATCH_BYTES);
        Feed { watch: client.resuming_watch(request, options), hold: Hold::new(client, position.revision) }
    }

    /// Waits for the next update. It is cancel-safe. After an error, every call returns that error.
    pub async fn next(&mut self) -> Result<Update, FeedError> {
        let processed = self.watch.revision();
        Ok(match self.watch.next().await? {
            WatchUpdate::Connected { endpoint } => Update::Connected { endpoint },
            WatchUpdate::Events { events, received_at, .. } => {
                // The caller has processed all earlier changes, and may compare the last of them after a reconnect.
                self.hold.advance(processed);
                Update::Changes { changes: group_by_revision(events), received_at: timestamp(received_at) }
            }
            WatchUpdate::Progress { header, at } => {
                Update::Progress { revision: header.revision, at: timestamp(at) }
            }
            WatchUpdate::Interrupted(cause) => Update::Interrupted(cause.to_string()),
        })
    }
}

impl From<WatchError> for FeedError {
    fn from(error: WatchError) -> Self {
        match error {
            WatchError::Compacted { needed, compacted, .. } => Self::Compacted { needed, compacted },
            WatchError::Gap { expected, found } => Self::Gap { expected, found },
            WatchError::ClusterChanged { expected, found } => Self::ClusterChanged { expected, found },
            WatchError::Rewound { expected, found } => Self::Rewound { expected, found },
            // The watch retries every other refusal.
            WatchError::Canceled { reason } => Self::Denied(reason),
            WatchError::Failed(error) => Self::Denied(error.to_string()),
        }
    }
}

fn group_by_revision(events: Vec<Event>) -> Vec<Change> {
    let mut changes = Vec::<Change>::new();
    for event in events {
        let revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        match changes.last_mut() {
            Some(change) if change.revision == revision => change.events.push(event),
            _ => changes.push(Change { revision, events: vec![event] }),
        }
    }
    changes
}

fn timestamp(time: SystemTime) -> Timestamp {
    Timestamp::try_from(time).expect("the system time is before the year 10000")
}
