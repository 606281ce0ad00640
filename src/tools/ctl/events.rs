//! A single watch that resumes after a lost connection or leader, for `lock`, `elect` and `make-mirror`.

use std::time::Duration;

use bytes::Bytes;
use kvorum_client::{Client, Code, Error, WatchStream};
use kvorum_proto::etcdserverpb as pb;

use crate::fail::Failure;

const RECONNECT_DELAY: Duration = Duration::from_millis(100);

pub(super) struct Events<'a> {
    client: &'a Client,
    /// Its start revision is the first one that has not been delivered.
    request: pb::WatchCreateRequest,
    stream: Option<WatchStream>,
}

impl<'a> Events<'a> {
    /// Watches a key range for changes after `revision`.
    pub(super) fn after(client: &'a Client, (key, range_end): (Bytes, Bytes), revision: i64) -> Events<'a> {
        // Progress notifications keep an idle watch ahead of compaction.
        let request = pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: revision + 1,
            progress_notify: true,
            ..Default::default()
        };
        Events { client, request, stream: None }
    }

    /// Returns the next response with events, or `None` if the next revision was compacted.
    pub(super) async fn next(&mut self) -> Result<Option<pb::WatchResponse>, Failure> {
        loop {
            match self.receive().await {
                Ok(Some(response)) if response.compact_revision != 0 => return Ok(None),
                Ok(Some(response)) if response.canceled => {
                    return Err(Failure::failed(format!("watch was canceled ({})", response.cancel_reason)));
                }
                Ok(Some(response)) if response.created => {}
                Ok(Some(response)) => {
                    let last = response.events.last().and_then(|event| event.kv.as_ref());
                    let seen = last.map_or(revision(response.header), |kv| kv.mod_revision);
                    self.request.start_revision = self.request.start_revision.max(seen + 1);
                    if last.is_some() {
                        return Ok(Some(response));
                    }
                }
                Err(error) if !is_transient(&error) => return Err(error.into()),
                Ok(None) | Err(_) => {
                    self.stream = None;
                    tokio::time::sleep(RECONNECT_DELAY).await;
                }
            }
        }
    }

    async fn receive(&mut self) -> Result<Option<pb::WatchResponse>, Error> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            closed => closed.insert(self.client.watch(self.request.clone()).await?),
        };
        stream.next().await.transpose()
    }
}

pub(super) fn revision(header: Option<pb::ResponseHeader>) -> i64 {
    header.unwrap_or_default().revision
}

fn is_transient(error: &Error) -> bool {
    matches!(error, Error::Unreachable { .. } | Error::Deadline { .. })
        || matches!(error.code(), Some(Code::Unavailable | Code::Internal))
}
