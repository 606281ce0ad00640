//! Change data capture: a watch of all keys that yields every revision once, whole and in order.
//!
//! Every revision has at least one event, so a missing revision number proves a gap. An idle feed confirms its
//! position with a linearizable read. It does not use progress notifications, because older etcd releases can send
//! one ahead of the events that it covers.
//!
//! Fragments bound the size of a response, but etcd measures a fragment again for each event that it adds. One large
//! delete then costs it minutes of CPU. So a feed asks etcd for fragments only if a response was too large to send.

mod assembler;

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use jiff::Timestamp;
use kvorum_client::{Client, Code, WatchStream};
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::kvorumpb;
use kvorum_proto::mvccpb::Event;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use assembler::Assembler;

use crate::Hold;

/// The lowest key. As a range end, it means that the range has no end.
pub const ZERO: Bytes = Bytes::from_static(b"\0");

const BATCH_BYTES: usize = 1 << 20;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
const RECONNECT_DELAY: Duration = Duration::from_millis(250);
/// A watch that is behind and silent for this long moves to the next endpoint. The time doubles with each stall in a
/// row, because a large response may still be on its way, and a new watch makes the member build it again.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const STALL_TIMEOUT_MAX: Duration = Duration::from_mins(16);
/// Part of the error with which gRPC refuses to send a message.
const MESSAGE_TOO_LARGE: &str = "trying to send message larger than max";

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

/// Returns whether the credentials are missing, wrong or insufficient. An expired token does not count.
pub fn is_denied(error: &kvorum_client::Error) -> bool {
    error.code() == Some(Code::PermissionDenied) || error.text().is_some_and(is_denial)
}

fn is_denial(text: &str) -> bool {
    ["permission denied", "authentication failed", "user name is empty", "user name not found"]
        .iter()
        .any(|denial| text.contains(&format!("etcdserver: {denial}")))
}

pub struct Feed {
    updates: mpsc::Receiver<Result<Update, FeedError>>,
    hold: Hold,
    _task: AbortOnDropHandle<()>,
}

impl Feed {
    /// Starts watching at the revision after `position`.
    pub fn after(client: &Client, position: Position) -> Feed {
        let (sender, updates) = mpsc::channel(1);
        let watcher = Watcher {
            assembler: Assembler::after(position),
            updates: sender,
            stall_timeout: STALL_TIMEOUT,
            needs_fragments: false,
        };
        let members = client.clone().patient(false).each().collect();
        Feed {
            updates,
            hold: Hold::new(client, position.revision),
            _task: AbortOnDropHandle::new(tokio::spawn(watcher.run(members))),
        }
    }

    /// Waits for the next update. It is cancel-safe. After an error, every call returns that error.
    pub async fn next(&mut self) -> Result<Update, FeedError> {
        let update = self.updates.recv().await.expect("the watch task runs until the feed is dropped");
        // The caller has processed all earlier changes, and may compare the last of them after a reconnect.
        if let Ok(Update::Changes { changes, .. }) = &update
            && let Some(first) = changes.first()
        {
            self.hold.advance(first.revision - 1);
        }
        update
    }
}

/// Why one connection ended.
#[derive(Debug, PartialEq, Eq)]
enum Disconnect {
    Retry(String),
    Fatal(FeedError),
}

impl From<FeedError> for Disconnect {
    fn from(error: FeedError) -> Self {
        Disconnect::Fatal(error)
    }
}

impl From<kvorum_client::Error> for Disconnect {
    fn from(error: kvorum_client::Error) -> Self {
        let text = error.to_string();
        if is_denied(&error) { FeedError::Denied(text).into() } else { Disconnect::Retry(text) }
    }
}

struct Watcher {
    assembler: Assembler,
    updates: mpsc::Sender<Result<Update, FeedError>>,
    stall_timeout: Duration,
    /// The last connection ended because a response was too large.
    needs_fragments: bool,
}

impl Watcher {
    async fn run(mut self, mut members: Vec<Client>) {
        let error = loop {
            let Err(disconnect) = self.watch(&members[0]).await;
            self.flush().await;
            match disconnect {
                Disconnect::Fatal(error) => break error,
                Disconnect::Retry(cause) => {
                    self.needs_fragments = cause.contains(MESSAGE_TOO_LARGE);
                    self.send(Update::Interrupted(cause)).await;
                }
            }
            // The next watch repeats the fragments of an incomplete revision.
            self.assembler = Assembler::after(self.assembler.position());
            members.rotate_left(1);
            sleep(RECONNECT_DELAY).await;
        };
        while self.updates.send(Err(error.clone())).await.is_ok() {}
    }

    async fn watch(&mut self, member: &Client) -> Result<Infallible, Disconnect> {
        let mut stream = self.connect(member).await?;
        let mut last_progress = Instant::now();
        loop {
            if let Ok(first) = timeout(PROGRESS_INTERVAL, receive(&mut stream)).await {
                self.forward(first?, &mut stream).await?;
                last_progress = Instant::now();
            } else if self.confirm_position(member).await? {
                last_progress = Instant::now();
            } else if last_progress.elapsed() > self.stall_timeout {
                let waited = self.stall_timeout;
                self.stall_timeout = (2 * waited).min(STALL_TIMEOUT_MAX);
                return Err(stalled(waited));
            }
        }
    }

    async fn connect(&self, member: &Client) -> Result<WatchStream, Disconnect> {
        let position = self.assembler.position();
        position.check_precedes(head(member).await?)?;
        let request = pb::WatchCreateRequest {
            key: ZERO,
            range_end: ZERO,
            start_revision: position.revision + 1,
            fragment: self.needs_fragments || is_kvorum(member).await,
            ..Default::default()
        };
        let stream =
            timeout(STALL_TIMEOUT, member.watch(request)).await.map_err(|_| stalled(STALL_TIMEOUT))??;
        self.send(Update::Connected { endpoint: stream.endpoint().to_owned() }).await;
        Ok(stream)
    }

    /// Batches `first` with the responses that have already arrived, so a slow consumer gets larger batches.
    async fn forward(
        &mut self,
        first: pb::WatchResponse,
        stream: &mut WatchStream,
    ) -> Result<(), Disconnect> {
        let mut bytes = first.encoded_len();
        self.assembler.push(first)?;
        while bytes < BATCH_BYTES {
            let Some(response) = receive(stream).now_or_never().transpose()? else { break };
            bytes += response.encoded_len();
            self.assembler.push(response)?;
        }
        self.flush().await;
        Ok(())
    }

    /// Reports progress and returns true if the cluster has no newer revision.
    async fn confirm_position(&self, member: &Client) -> Result<bool, Disconnect> {
        let (position, at) = (self.assembler.position(), Timestamp::now());
        let head = head(member).await?;
        position.check_precedes(head)?;
        if head == position {
            self.send(Update::Progress { revision: position.revision, at }).await;
        }
        Ok(head == position)
    }

    async fn flush(&mut self) {
        let changes = self.assembler.take_complete();
        if !changes.is_empty() {
            self.stall_timeout = STALL_TIMEOUT;
            self.send(Update::Changes { changes, received_at: Timestamp::now() }).await;
        }
    }

    async fn send(&self, update: Update) {
        // This fails only if the feed was dropped, which also aborts this task.
        let _ = self.updates.send(Ok(update)).await;
    }
}

async fn receive(stream: &mut WatchStream) -> Result<pb::WatchResponse, Disconnect> {
    Ok(stream.next().await.ok_or_else(|| Disconnect::Retry("the member closed the watch".into()))??)
}

/// etcd has no standby service.
async fn is_kvorum(member: &Client) -> bool {
    member.call(&kvorumpb::StatusRequest {}).await.is_ok()
}

fn stalled(waited: Duration) -> Disconnect {
    Disconnect::Retry(format!("the watch made no progress for {waited:?}"))
}
