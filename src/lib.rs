//! Kvorum: an etcd-compatible Raft key-value server and the Kubernetes operator that manages it.
//!
//! | Module | Contents | Feature |
//! |---|---|---|
//! | [`client`] | A client for Kvorum and etcd | |
//! | [`proto`] | The protobuf messages and gRPC services of etcd's v3 API | |
//! | `api` | The `kvorum.dev` custom resources | `operator` |
//! | [`types`], [`reason`] | The IDs, revisions and error codes in the client's signatures | |
//!
//! This crate only re-exports. The `kvorum-*` crates in the directories beside this file are internal, and
//! docs/clients/rust.md has examples.
//!
//! The features `server`, `operator`, `ctl` and `plugin` select the programs to build. All are on by default.

/// A client for Kvorum and etcd.
///
/// A [`Client`](client::Client) balances calls over its endpoints and skips unreachable ones. Once a member may have
/// received a request, the client retries it only if it is idempotent.
pub mod client {
    #[doc(inline)]
    pub use kvorum_client::{
        Client, Code, Consistency, Error, ErrorKind, Health, Identity, KeepAlive, Membership, Names, Pages,
        ResponseStream, ResumingWatch, Role, ServerKind, Timeouts, Tls, UnaryRequest, User, WatchError,
        WatchOptions, WatchProgress, WatchStream, WatchUpdate,
    };
}

/// The protobuf messages and gRPC services of etcd's v3 API.
pub mod proto {
    #[doc(inline)]
    pub use kvorum_proto::{authpb, etcdserverpb, mvccpb, v3electionpb, v3lockpb};
}

/// The `kvorum.dev` custom resources, for use with the `kube` crate.
#[cfg(feature = "operator")]
pub mod api {
    #[doc(inline)]
    pub use kvorum_api::*;
}

/// The IDs and positions in the client's signatures.
pub mod types {
    #[doc(inline)]
    pub use kvorum_core::types::{LeaseId, LogIndex, MemberId, Revision};
}

/// The codes with which a Kvorum server explains an error.
pub mod reason {
    #[doc(inline)]
    pub use kvorum_core::reason::ReasonCode;
}
