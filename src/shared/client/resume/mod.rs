//! A watch that outlasts its connection, and returns every change once, in order and in whole revisions.
//!
//! `cursor` decides from the responses where the next connection starts, and `task` keeps one open.

mod cursor;
mod task;

use std::time::{Duration, SystemTime};

use kvorum_proto::etcdserverpb::{ResponseHeader, WatchCreateRequest};
use kvorum_proto::mvccpb::Event;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::{Client, Error, ErrorKind};

/// How a watch learns that revisions have passed without an event for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchProgress {
    /// Resumes from progress notifications, as etcd's client does. Set `progress_notify` in the request, so that an idle
    /// watch stays ahead of compaction.
    #[default]
    Trusted,
    /// Requests notifications, and accepts one only if no event follows within 250 ms. etcd before 3.4.31 and 3.5.13
    /// can send a notification ahead of the events that it covers.
    Settled,
    /// For an unfiltered watch of all keys, which has an event in every revision. A missing revision is a
    /// [`WatchError::Gap`]. An idle watch confirms its position with a linearizable read each second, and ignores
    /// notifications.
    AllKeys,
}

/// The options of [`Client::resuming_watch`].
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct WatchOptions {
    progress: WatchProgress,
    cluster_id: Option<u64>,
    requires_previous_revision: bool,
    auto_fragment: bool,
    retry_for: Option<Duration>,
    retries_refusals: bool,
    batch_bytes: usize,
}

impl WatchOptions {
    pub fn progress(self, progress: WatchProgress) -> Self {
        Self { progress, ..self }
    }

    /// Ends the watch if a member belongs to another cluster, or if the cluster's revision is behind the watch.
    pub fn cluster_id(self, id: u64) -> Self {
        Self { cluster_id: Some(id), ..self }
    }

    /// Also ends the watch if the cluster was compacted at exactly the next revision. Older etcd releases accept such a
    /// watch, but have removed the deletions of that revision.
    pub fn require_previous_revision(self) -> Self {
        Self { requires_previous_revision: true, ..self }
    }

    /// Asks Kvorum to split large responses. Asks etcd only after a response was too large, because etcd needs minutes
    /// of CPU to split one large deletion.
    pub fn auto_fragment(self) -> Self {
        Self { auto_fragment: true, ..self }
    }

    /// Ends the watch once its connections have failed for this long. By default there is no limit.
    pub fn retry_for(self, limit: Duration) -> Self {
        Self { retry_for: Some(limit), ..self }
    }

    /// Reconnects after every error but a denial. By default, [`Error::may_retry_read`] decides.
    pub fn retry_refusals(self) -> Self {
        Self { retries_refusals: true, ..self }
    }

    /// Joins the responses that have already arrived up to this size, so that a slow reader gets larger updates.
    pub fn batch_bytes(self, batch_bytes: usize) -> Self {
        Self { batch_bytes, ..self }
    }
}

/// What a [`ResumingWatch`] returns.
#[derive(Clone, Debug, PartialEq)]
pub enum WatchUpdate {
    /// A member has created the watch. This precedes the events of each connection.
    Connected { endpoint: String },
    /// The events of one or more whole revisions.
    Events { header: ResponseHeader, events: Vec<Event>, received_at: SystemTime },
    /// The watch has returned every change up to the header's revision. With [`WatchProgress::AllKeys`], that includes
    /// every write that was acknowledged before `at`.
    Progress { header: ResponseHeader, at: SystemTime },
    /// The connection failed, and the watch will reconnect.
    Interrupted(Error),
}

/// Why a [`ResumingWatch`] cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    #[error("revision {needed} is gone because the cluster was compacted at revision {compacted}")]
    Compacted { needed: i64, compacted: i64, header: ResponseHeader },
    #[error("the watch returned revision {found} instead of {expected}")]
    Gap { expected: i64, found: i64 },
    #[error("the cluster ID changed from {expected:x} to {found:x}")]
    ClusterChanged { expected: u64, found: u64 },
    #[error("the revision went back from {expected} to {found}")]
    Rewound { expected: i64, found: i64 },
    #[error("the member canceled the watch: {reason}")]
    Canceled { reason: String },
    #[error(transparent)]
    Failed(#[from] Error),
}

impl WatchError {
    /// Returns the cause of the error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Compacted { .. } => ErrorKind::Compacted,
            Self::Canceled { reason } => ErrorKind::of_text(reason).unwrap_or(ErrorKind::Other),
            Self::Failed(error) => error.kind(),
            Self::Gap { .. } | Self::ClusterChanged { .. } | Self::Rewound { .. } => ErrorKind::Other,
        }
    }

    /// Returns whether the credentials are missing, wrong or insufficient.
    pub fn is_denied(&self) -> bool {
        self.kind().is_denied()
    }
}

/// An update, and the revision that the watch has reached with it.
type Delivery = Result<(WatchUpdate, i64), WatchError>;

/// Watches a key range in the background until it is dropped. It reads only as fast as its caller.
#[derive(Debug)]
pub struct ResumingWatch {
    updates: mpsc::Receiver<Delivery>,
    progress_requests: mpsc::UnboundedSender<()>,
    revision: i64,
    task: JoinHandle<()>,
}

impl Client {
    /// Starts a watch that continues at another endpoint if its member fails or has no leader. Without a
    /// `start_revision`, it covers the changes after the first [`WatchUpdate::Connected`].
    pub fn resuming_watch(&self, request: WatchCreateRequest, options: WatchOptions) -> ResumingWatch {
        let (sender, updates) = mpsc::channel(1);
        let (progress_requests, receiver) = mpsc::unbounded_channel();
        let revision = request.start_revision.max(1) - 1;
        let task = tokio::spawn(task::Task::new(request, options, sender, receiver).run(self.clone()));
        ResumingWatch { updates, progress_requests, revision, task }
    }
}

impl ResumingWatch {
    /// Waits for the next update. It is cancel-safe. After an error, every call returns that error.
    pub async fn next(&mut self) -> Result<WatchUpdate, WatchError> {
        let stopped = || Error::unavailable("", "the runtime of the watch has shut down");
        let (update, revision) = self.updates.recv().await.ok_or_else(stopped)??;
        self.revision = revision;
        Ok(update)
    }

    /// Returns the revision up to which [`Self::next`] has returned every change.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Asks for a progress notification. A member ignores the request while the watch is behind.
    pub fn request_progress(&self) {
        let _ = self.progress_requests.send(());
    }
}

impl Drop for ResumingWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}
