//! Serves a RangeStream from the source, in pages at one revision.
//!
//! Older releases of etcd have no RangeStream, so each message is one Range request. A page is requested only when the
//! client has been sent the one before, so a stream holds one page, however large its range is.
//!
//! The first page is routed like any read, and fixes the revision. The later pages come from the source even if the
//! primary has changed meanwhile, because after a failover this cluster may have other data at that revision.

use std::sync::Arc;

use futures::{StreamExt, stream};
use kvorum_client::{Client, Pages};
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use tonic::Status;

use super::memory::ReadMemory;
use super::{Forwarder, to_status};
use crate::rpc::limits::reads::{Reservation, in_task};
use crate::rpc::limits::shares::Line;
use crate::rpc::pipeline::dispatch::ResponseStream;
use crate::rpc::pipeline::encoding::{Outgoing, offload_if_large};

/// Most gRPC clients accept messages of up to 4 MiB by default.
const PAGE_BYTES_MAX: usize = 3 << 20;

type Chunk = Outgoing<pb::RangeStreamResponse>;

/// Reads the first page of a streamable range, and returns the messages for all pages.
pub(super) async fn open(
    forwarder: Arc<Forwarder>,
    client: Arc<Client>,
    line: Line,
    request: pb::RangeRequest,
) -> Result<ResponseStream<Chunk>, Status> {
    let memory = ReadMemory::new(forwarder.read_budget.clone(), line);
    let client = memory.meter(&client);
    // A page resumes after the last key, so a range that is not in key order goes in one message.
    if request.sort_target() != SortTarget::Key {
        let read = || async { client.range(&request).await.map_err(to_status) };
        let (whole, reservation) = memory.read(0, read).await?;
        return Ok(stream::iter([to_chunk(forwarder.adopt(whole)?, reservation)]).boxed());
    }
    // With an explicit order, etcd may load the whole range for each page.
    let request = pb::RangeRequest { sort_order: SortOrder::None.into(), ..request };
    let pages = client.pages(request).with_page_bytes_max(PAGE_BYTES_MAX);
    let (first, rest) = Reader { forwarder, memory, pages, totals: None }.next_chunk().await?;
    let rest = stream::try_unfold(rest, |reader| async move {
        // A client that stops reading must not suspend a read that holds memory, which could then not be evicted.
        match reader {
            Some(reader) => in_task(reader.next_chunk()).await.map(Some),
            None => Ok(None),
        }
    });
    Ok(stream::iter([Ok(first)]).chain(rest).boxed())
}

struct Reader {
    forwarder: Arc<Forwarder>,
    memory: Arc<ReadMemory>,
    pages: Pages,
    /// The header and the count of the first page, which describe the whole range.
    totals: Option<(Option<pb::ResponseHeader>, i64)>,
}

impl Reader {
    /// Returns the next message, and the reader for the rest. As in etcd, only the last message has the totals.
    async fn next_chunk(mut self) -> Result<(Chunk, Option<Self>), Status> {
        // The first page has only a few keys, and most ranges end with it.
        let expected_bytes = if self.totals.is_some() { PAGE_BYTES_MAX } else { 0 };
        let read = || {
            let mut pages = self.pages.clone();
            async move { Ok((pages.next().await.map_err(to_status)?.unwrap_or_default(), pages)) }
        };
        let ((page, pages), reservation) = self.memory.read(expected_bytes, read).await?;
        self.pages = pages;
        let page = self.forwarder.adopt(page)?;
        let (header, count) = *self.totals.get_or_insert((page.header, page.count));
        if self.pages.is_done() {
            return Ok((to_chunk(pb::RangeResponse { header, count, ..page }, reservation)?, None));
        }
        Ok((to_chunk(pb::RangeResponse { kvs: page.kvs, ..Default::default() }, reservation)?, Some(self)))
    }
}

fn to_chunk(page: pb::RangeResponse, reservation: Reservation) -> Result<Chunk, Status> {
    let message = pb::RangeStreamResponse { range_response: Some(page) };
    offload_if_large(message, Some(reservation)).map(Outgoing::of_unary)
}
