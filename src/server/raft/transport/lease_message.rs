//! The lease messages between a member and its leader. They need feature level 1.

use prost::Message;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LeaseRequest {
    #[prost(message, repeated, tag = "1")]
    pub(crate) queries: Vec<Query>,
}

/// Reads the TTL of a lease, and optionally renews it first.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Query {
    #[prost(sfixed64, tag = "1")]
    pub(crate) id: i64,
    #[prost(bool, tag = "2")]
    pub(crate) renew: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LeaseReply {
    /// One for each query, or none if the member could not confirm that it leads.
    #[prost(message, repeated, tag = "1")]
    pub(crate) leases: Vec<LeaseStatus>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct LeaseStatus {
    /// Zero if the lease does not exist.
    #[prost(int64, tag = "1")]
    pub(crate) granted: i64,
    #[prost(int64, tag = "2")]
    pub(crate) remaining: i64,
    /// The expiry has been proposed but not yet applied.
    #[prost(bool, tag = "3")]
    pub(crate) is_expiring: bool,
}
