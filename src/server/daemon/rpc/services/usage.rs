//! The Usage service, from which `kvorumctl top` gets a member's traffic and the sizes of the prefixes.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kvorum_proto::kvorumpb as pb;
use kvorum_state::mvcc::{PREFIX_BYTES_MAX, PrefixSize};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::rpc::pipeline::dispatch::Call;
use crate::rpc::pipeline::observe::Activity;
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::status;

const WINDOW_MS: RangeInclusive<u32> = 100..=5000;
const DEFAULT_WINDOW_MS: u32 = 1000;
const DEPTH_MAX: u32 = 16;
const PREFIXES_MAX: usize = 100;

pub(super) struct Usage {
    pub(super) headers: Headers,
    pub(super) activity: Arc<Activity>,
    pub(super) quota_bytes: i64,
    pub(super) draining: CancellationToken,
    /// Has one permit, so that scans never take more than one thread.
    pub(super) scans: Arc<Semaphore>,
}

impl Usage {
    pub(super) async fn activity(
        self: Arc<Self>,
        call: Call<pb::ActivityRequest>,
    ) -> Result<pb::ActivityResponse, Status> {
        let window_ms = if call.message.window_ms == 0 { DEFAULT_WINDOW_MS } else { call.message.window_ms };
        if !WINDOW_MS.contains(&window_ms) {
            let (min, max) = WINDOW_MS.into_inner();
            return Err(Status::invalid_argument(format!("window_ms is {window_ms}; use {min} to {max}")));
        }
        let sample = self.activity.clone().sample(Duration::from_millis(window_ms.into()));
        let response =
            self.draining.run_until_cancelled(sample).await.flatten().ok_or_else(status::stopped)?;
        Ok(pb::ActivityResponse { header: self.headers.now(), ..response })
    }

    pub(super) async fn prefixes(
        self: Arc<Self>,
        call: Call<pb::PrefixesRequest>,
    ) -> Result<pb::PrefixesResponse, Status> {
        let pb::PrefixesRequest { prefix, depth } = call.message;
        if depth > DEPTH_MAX {
            return Err(Status::invalid_argument(format!("depth is {depth}; use 0 to {DEPTH_MAX}")));
        }
        if prefix.len() > PREFIX_BYTES_MAX {
            let message = format!("prefix has {} bytes; use at most {PREFIX_BYTES_MAX}", prefix.len());
            return Err(Status::invalid_argument(message));
        }
        let permit = self.scans.clone().acquire_owned().await.expect("the semaphore is never closed");
        let store = self.headers.state.store().clone();
        let scan = tokio::task::spawn_blocking(move || {
            // A scan outlives a cancelled call, so it holds the permit itself.
            let _permit = permit;
            store.prefix_sizes(&prefix, depth as usize, PREFIXES_MAX)
        });
        let sizes = scan.await.map_err(|_| status::broken("scanning the keys"))?;
        Ok(pb::PrefixesResponse {
            header: self.headers.at(sizes.revision),
            total: Some(to_message(sizes.total)),
            largest: sizes.largest.into_iter().map(to_message).collect(),
            quota_bytes: self.quota_bytes,
        })
    }
}

fn to_message(size: PrefixSize) -> pb::PrefixSize {
    let PrefixSize { prefix, keys, live_bytes, history_records, history_bytes } = size;
    pb::PrefixSize { prefix: prefix.into(), keys, live_bytes, history_records, history_bytes }
}
