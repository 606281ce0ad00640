//! The events of a key range, for `lock`, `elect` and `make-mirror`.

use bytes::Bytes;
use kvorum_client::{Client, ResumingWatch, WatchError, WatchOptions, WatchUpdate};
use kvorum_proto::etcdserverpb as pb;

use crate::base::fail::{Failure, describe};

pub(super) const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";

pub(super) struct Events(ResumingWatch);

impl Events {
    /// Watches a key range for changes after `revision`.
    pub(super) fn after(client: &Client, (key, range_end): (Bytes, Bytes), revision: i64) -> Events {
        // Progress notifications keep an idle watch ahead of compaction.
        let request = pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: revision + 1,
            progress_notify: true,
            ..Default::default()
        };
        Events(client.resuming_watch(request, WatchOptions::default()))
    }

    /// Returns the next response with events, or `None` if the next revision was compacted.
    pub(super) async fn next(&mut self) -> Result<Option<pb::WatchResponse>, Failure> {
        loop {
            match self.0.next().await {
                Ok(WatchUpdate::Events { header, events, .. }) => {
                    return Ok(Some(pb::WatchResponse {
                        header: Some(header),
                        events,
                        ..Default::default()
                    }));
                }
                Ok(_) => {}
                Err(WatchError::Compacted { .. }) => return Ok(None),
                Err(WatchError::Failed(error)) => return Err(error.into()),
                Err(error) => {
                    return Err(Failure::failed(format!("watch was canceled ({})", cancel_reason(error))));
                }
            }
        }
    }
}

/// Returns why a watch ended, in the words of etcd's client.
pub(super) fn cancel_reason(error: WatchError) -> String {
    match error {
        WatchError::Compacted { .. } => COMPACTED.to_owned(),
        WatchError::Canceled { reason } => reason,
        WatchError::Failed(error) => describe(&error),
        error => error.to_string(),
    }
}

pub(super) fn revision(header: Option<pb::ResponseHeader>) -> i64 {
    header.unwrap_or_default().revision
}
