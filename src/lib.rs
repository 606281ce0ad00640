//! Kvorum: an etcd-compatible Raft key-value server and the Kubernetes operator that manages it.
//!
//! # The supported API
//!
//! | Module | Contents | Feature |
//! |---|---|---|
//! | [`client`] | A client for Kvorum and etcd | |
//! | [`proto`] | The protobuf messages and gRPC services of etcd's v3 API | |
//! | `api` | The `kvorum.dev` custom resources | `operator` |
//! | [`types`], [`reason`] | The IDs, revisions and error codes in the client's signatures | |
//!
//! Everything that this documentation does not show is internal. Internal paths that have been released still
//! compile, but do not use them in new code. docs/reference/rust-api.md has examples.
//!
//! The features `server`, `operator`, `ctl`, `plugin` and `bench` select the programs to build, and are all on by
//! default.

// Each module below lists its supported items. Its hidden glob import keeps the other released paths compiling.

/// A client for Kvorum and etcd.
///
/// A [`Client`](client::Client) balances calls over its endpoints and skips unreachable ones. Once a member may have
/// received a request, the client retries it only if it is idempotent.
pub mod client {
    #[doc(hidden)]
    pub use kvorum_client::*;
    #[doc(inline)]
    pub use kvorum_client::{
        Client, Code, Consistency, Error, ErrorKind, Health, Identity, KeepAlive, Membership, Names, Pages,
        ResponseStream, ResumingWatch, Role, ServerKind, Timeouts, Tls, UnaryRequest, User, WatchError,
        WatchOptions, WatchProgress, WatchStream, WatchUpdate,
    };
}

/// The protobuf messages and gRPC services of etcd's v3 API.
pub mod proto {
    #[doc(hidden)]
    pub use kvorum_proto::*;
    #[doc(inline)]
    pub use kvorum_proto::{authpb, etcdserverpb, mvccpb, v3electionpb, v3lockpb};
}

/// The `kvorum.dev` custom resources, for use with the `kube` crate.
#[cfg(feature = "operator")]
pub mod api {
    #[doc(inline)]
    pub use kvorum_api::*;
    #[doc(hidden)]
    pub use kvorum_api::{
        ELECTION_TIMEOUT_MS_MAX, HEARTBEATS_PER_ELECTION_MIN, NAME_CHARACTERS_MAX, REPLICAS_MAX,
        condition_reason_schema, crd_yaml,
    };
}

/// The IDs and positions in the client's signatures.
pub mod types {
    #[doc(hidden)]
    pub use kvorum_core::types::*;
    #[doc(inline)]
    pub use kvorum_core::types::{LeaseId, LogIndex, MemberId, Revision};
}

/// The codes with which a Kvorum server explains an error.
pub mod reason {
    #[doc(inline)]
    pub use kvorum_core::reason::ReasonCode;
    #[doc(hidden)]
    pub use kvorum_core::reason::*;
}

#[doc(hidden)]
pub use {
    kvorum_core::{clock, dial, feature, flags, membership, recovery},
    kvorum_telemetry as telemetry, kvorum_tls as tls,
};

#[cfg(feature = "server")]
#[doc(hidden)]
pub use {
    kvorum_bootstrap as bootstrap,
    kvorum_daemon::{rpc, server},
    kvorum_raft as raft,
    kvorum_state::{apply, auth, lease, mvcc, watch},
    kvorum_storage as storage,
};

#[cfg(feature = "operator")]
#[doc(hidden)]
pub use kvorum_reconciler as operator;

#[cfg(feature = "ctl")]
#[doc(hidden)]
pub use kvorum_ctl as ctl;
