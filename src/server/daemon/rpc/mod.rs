//! The etcd v3 API over gRPC and JSON. A request passes these parts in order:
//!
//! | Part | Role |
//! |---|---|
//! | [`gateway`] | Turns a JSON request into a gRPC call. Other calls skip it |
//! | `pipeline` | Meters, admits and authorizes the call, and encodes the response. Its header lists the stages |
//! | `limits` | Gives the call its share of the threads and of the memory |
//! | `services` | Runs the handler, which reads the store or proposes a write |
//! | `wire` | Parses the request for the handler, and builds the response or the error |
//!
//! Imports point one way: `services`, `gateway`, `pipeline`, `limits`, `wire`. `tests/tidy/imports.rs` checks that.

pub mod gateway;
mod limits;
mod pipeline;
mod services;
mod wire;

pub use self::limits::Limits;
pub(crate) use self::limits::memory::{
    CALL_BYTES, connections_max, footprint, pressure, socket_buffer_bytes, stream_window_bytes, streams_max,
    unmetered_bytes_max,
};
pub(crate) use self::limits::reads::{FRAME_BYTES, Recipient};
pub(crate) use self::limits::shares::{Line, Turns};
pub use self::pipeline::access::{Access, AuthOptions};
pub use self::pipeline::admission::effects::{readiness_failure, serving_status};
pub(crate) use self::pipeline::middleware::MethodTable;
pub(crate) use self::pipeline::observe::{AuditLog, Origin, SAMPLING_RATE_MAX, TracingOptions};
pub(crate) use self::services::MigrationSettings;
#[cfg(test)]
pub(crate) use self::services::drain::DrainCommand;
pub(crate) use self::services::drain::DrainControl;
pub(crate) use self::services::forward::{Forwarder, SourceConnector};
pub(crate) use self::services::tenant_quota::Compaction;
pub(crate) use self::services::tenants::refresh_tenant_metrics;
pub use self::services::{Routers, Services};
pub use self::wire::refusals;
