//! Streaming RPCs. A stream stays on one endpoint, and ends if that connection breaks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use futures::{FutureExt, StreamExt};
use http::uri::PathAndQuery;
use kvorum_proto::{etcdserverpb as pb, kvorumpb, v3electionpb};
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::metadata::MetadataValue;
use tonic_prost::ProstCodec;

use super::exchange::{answered, redial_delay};
use super::{Client, Endpoint, Error};

/// The responses of a streaming RPC. Dropping it cancels the RPC.
#[derive(Debug)]
pub struct ResponseStream<A> {
    responses: tonic::Streaming<A>,
    endpoint: Endpoint,
}

impl<A> ResponseStream<A> {
    /// Returns the endpoint that serves this stream.
    pub fn endpoint(&self) -> &str {
        self.endpoint.text()
    }

    /// Returns the next response, or `None` once the server has completed the stream.
    pub async fn next(&mut self) -> Option<Result<A, Error>> {
        self.responses.message().await.map_err(|status| answered(&self.endpoint, &status)).transpose()
    }
}

/// A bidirectional stream.
#[derive(Debug)]
pub(super) struct Duplex<Q, A> {
    requests: mpsc::UnboundedSender<Q>,
    /// The length of that queue.
    unsent: Arc<AtomicUsize>,
    pub responses: ResponseStream<A>,
}

impl<Q, A> Duplex<Q, A> {
    /// Queues a request. If the stream has ended, the request is dropped and `responses` reports why.
    pub(super) fn send(&self, request: Q) {
        self.unsent.fetch_add(1, Relaxed);
        let _ = self.requests.send(request);
    }

    pub(super) fn unsent_requests(&self) -> usize {
        self.unsent.load(Relaxed)
    }

    /// Ends the requests, and waits until the server has completed the call.
    pub(super) async fn finish(self) {
        let Duplex { requests, mut responses, .. } = self;
        drop(requests);
        while let Some(Ok(_)) = responses.next().await {}
    }
}

impl Client {
    /// Streams one member's snapshot. The call timeout applies only to connecting.
    pub async fn snapshot(&self) -> Result<ResponseStream<pb::SnapshotResponse>, Error> {
        self.server_stream("/etcdserverpb.Maintenance/Snapshot", &pb::SnapshotRequest {}).await
    }

    /// Streams one member's packed backup. The call timeout applies only to connecting.
    #[doc(hidden)]
    pub async fn pack(&self) -> Result<ResponseStream<pb::SnapshotResponse>, Error> {
        self.server_stream("/kvorumpb.Backup/Pack", &kvorumpb::PackRequest {}).await
    }

    /// Streams a range in parts, for one that does not fit in memory. The call timeout applies only to connecting.
    #[doc(hidden)]
    pub async fn range_parts(
        &self,
        request: &pb::RangeRequest,
    ) -> Result<ResponseStream<pb::RangeStreamResponse>, Error> {
        self.server_stream("/etcdserverpb.KV/RangeStream", request).await
    }

    /// Streams the proclamations of an election's leaders. It may wait until there is a leader.
    pub async fn observe(
        &self,
        request: &v3electionpb::LeaderRequest,
    ) -> Result<ResponseStream<v3electionpb::LeaderResponse>, Error> {
        self.server_stream("/v3electionpb.Election/Observe", request).await
    }

    /// Starts a server-streaming RPC on the next reachable endpoint.
    pub(super) async fn server_stream<Q, A>(
        &self,
        path: &'static str,
        request: &Q,
    ) -> Result<ResponseStream<A>, Error>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        self.check_size(request)?;
        let started = Instant::now();
        // A server may reject an expired token only after the stream is open, which is too late to retry.
        self.authenticate().await?;
        loop {
            let requests = || tonic::Request::new(tokio_stream::once(request.clone()));
            match self.at_next(|endpoint| self.stream_at(endpoint, path, requests()).boxed()).await {
                Err(error) if self.patient && error.is_unsent() => {
                    let delay = redial_delay(started.elapsed());
                    if started.elapsed() + 2 * delay >= self.timeouts.call {
                        return Err(self.too_late(Some(error), false));
                    }
                    sleep(delay).await;
                }
                result => return result,
            }
        }
    }

    /// Opens a bidirectional stream that the member ends if it has no leader.
    pub(super) async fn duplex_at<Q, A>(
        &self,
        endpoint: &Endpoint,
        path: &'static str,
        first: Q,
    ) -> Result<Duplex<Q, A>, Error>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let (requests, outgoing) = mpsc::unbounded_channel();
        // etcd sends the response headers only after the first request.
        let _ = requests.send(first);
        let unsent = Arc::new(AtomicUsize::new(1));
        let counter = unsent.clone();
        let outgoing =
            UnboundedReceiverStream::new(outgoing).inspect(move |_| _ = counter.fetch_sub(1, Relaxed));
        let mut request = tonic::Request::new(outgoing);
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        Ok(Duplex { requests, unsent, responses: self.stream_at(endpoint, path, request).await? })
    }

    async fn stream_at<Q, A>(
        &self,
        endpoint: &Endpoint,
        path: &'static str,
        mut request: tonic::Request<impl futures::Stream<Item = Q> + Send + 'static>,
    ) -> Result<ResponseStream<A>, Error>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut grpc = self.open(endpoint).await?;
        self.add_token(request.metadata_mut());
        match grpc.streaming(request, PathAndQuery::from_static(path), ProstCodec::<Q, A>::new()).await {
            Ok(response) => {
                Ok(ResponseStream { responses: response.into_inner(), endpoint: endpoint.clone() })
            }
            Err(status) => Err(self.diagnose(endpoint, &status).await),
        }
    }
}
