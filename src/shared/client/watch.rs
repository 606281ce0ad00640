//! One watch stream: requests go in, responses come out; several watchers may share it.

use futures::FutureExt;
use kvorum_proto::etcdserverpb as pb;
use pb::watch_request::RequestUnion;

use super::Client;
use super::error::Error;
use super::stream::Duplex;

/// An open stream to one member. It ends if the member stops or has no leader. [`Client::resuming_watch`] continues
/// after that.
#[derive(Debug)]
pub struct WatchStream(Duplex<pb::WatchRequest, pb::WatchResponse>);

impl Client {
    /// Opens a watch stream to the next endpoint that can be reached, with `first` as its first request.
    /// The stream demands a leader: a member without one ends it.
    pub async fn watch(&self, first: pb::WatchCreateRequest) -> Result<WatchStream, Error> {
        // An old token is refused only when the stream is open, and a stream is not sent again.
        self.authenticate().await?;
        let first = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(first)) };
        let path = "/etcdserverpb.Watch/Watch";
        self.at_next(|endpoint| self.duplex_at(endpoint, path, first.clone()).boxed()).await.map(WatchStream)
    }
}

impl WatchStream {
    /// The endpoint that serves this stream.
    pub fn endpoint(&self) -> &str {
        self.0.responses.endpoint()
    }

    /// Asks for one more watcher; a `created` response tells its id.
    pub fn create(&self, request: pb::WatchCreateRequest) {
        self.send(RequestUnion::CreateRequest(request));
    }

    /// Ends one watcher; a `canceled` response follows.
    pub fn cancel(&self, watch_id: i64) {
        self.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id }));
    }

    /// Asks for a progress response with id -1, sent when all watchers of the stream are in step.
    pub fn progress(&self) {
        self.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
    }

    /// Returns how many requests wait for the member to read them.
    pub fn unsent_requests(&self) -> usize {
        self.0.unsent_requests()
    }

    /// The next response; `None` when the member closed the stream in order.
    pub async fn next(&mut self) -> Option<Result<pb::WatchResponse, Error>> {
        self.0.responses.next().await
    }

    fn send(&self, request: RequestUnion) {
        self.0.send(pb::WatchRequest { request_union: Some(request) });
    }
}
