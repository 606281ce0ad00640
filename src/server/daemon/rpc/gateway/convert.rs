//! Keeps large conversions between JSON and protobuf off the API threads, and ties their results to a budget.

use std::sync::{Arc, LazyLock};

use tonic::Status;

use crate::rpc::limits::reads::in_task;
use crate::rpc::limits::shares::{Line, Turns};

/// More input is converted on the blocking pool.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// Bounds the CPU and memory that large conversions use at once.
const CONVERSIONS_MAX: usize = 4;

/// Runs a conversion, on the blocking pool if its input is large.
pub(super) async fn convert<T: Send + 'static>(
    line: Line,
    bytes: usize,
    conversion: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    static CONVERSIONS: LazyLock<Arc<Turns>> = LazyLock::new(|| Turns::new(CONVERSIONS_MAX));
    if bytes <= INLINE_BYTES_MAX {
        return conversion();
    }
    in_task(async move {
        let turn = CONVERSIONS.take(line).await;
        let task = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            conversion()
        });
        task.await.map_err(|error| Status::internal(format!("JSON conversion failed: {error}")))?
    })
    .await
}

/// Data that holds its share of a budget until it has been decoded.
pub(super) struct ReservedData<M> {
    pub(super) data: Vec<u8>,
    pub(super) _memory: M,
}

impl<M> AsRef<[u8]> for ReservedData<M> {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}
