//! What clients send and receive: gRPC's framing and headers, and etcd's requests, responses and errors.
//!
//! `parse` turns a request into a checked operation, and `responses` turns its outcome into a response. `status` has
//! etcd's errors, and `refusals` has those that etcd lacks.

pub(super) mod codes;
pub(super) mod framing;
pub(super) mod header;
mod overlaps;
pub(super) mod parse;
pub(super) mod protocol;
pub mod refusals;
pub(super) mod responses;
pub(super) mod status;

#[cfg(test)]
mod tests;
