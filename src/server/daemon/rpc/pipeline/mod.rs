//! The stages that every call passes on its way to a handler and back, in this order.
//!
//! | Stage | Module |
//! |---|---|
//! | Check the content type, find the account and set the deadline | `middleware` |
//! | Start the call's metrics and its trace | `meter`, `observe` |
//! | Wait for a turn, and count the call against the memory limit | `middleware`, with `limits` |
//! | Decode the message | tonic, through `services::methods` |
//! | Check the member's role and state, and authenticate | `admission` |
//! | Authorize, run the handler, and authorize a read again | `dispatch`, with `access` |
//! | Encode a large response or a long-lived stream | `encoding` |
//! | Finish the metrics, write the slow-request and audit logs, and queue the spans | `meter`, `observe` |
//!
//! Plain HTTP routes pass only `access` and `route_audit`.

pub(super) mod access;
pub(super) mod admission;
pub(super) mod dispatch;
pub(super) mod encoding;
mod meter;
pub(super) mod middleware;
pub(super) mod observe;
mod route_audit;
