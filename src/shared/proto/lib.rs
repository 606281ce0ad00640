//! Messages and services of the etcd v3 API, generated from the .proto files beside this one.
//!
//! Proto types stop in `rpc::parse` on the server's side, except inside a Command's encoding;
//! `client` and `ctl` speak them outright.

#![allow(clippy::all, unreachable_pub)]

mod codec;
mod traffic;

/// Key-value records (`mvccpb`).
pub mod mvccpb {
    tonic::include_proto!("mvccpb");
}

/// The etcd v3 services (`etcdserverpb`).
pub mod etcdserverpb {
    tonic::include_proto!("etcdserverpb");
}

/// Users, roles and permissions (`authpb`).
pub mod authpb {
    tonic::include_proto!("authpb");
}

/// The Lock service (`v3lockpb`).
pub mod v3lockpb {
    tonic::include_proto!("v3lockpb");
}

/// The Election service (`v3electionpb`).
pub mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}

/// The Standby service, which imports data for restore and migration, and the Backup, Usage, Timeline and Tenants services (`kvorumpb`).
pub mod kvorumpb {
    tonic::include_proto!("kvorumpb");
}

/// The gRPC health checking protocol.
pub mod health {
    tonic::include_proto!("grpc.health.v1");
}

/// The encoding of what the replicated log carries.
#[doc(hidden)]
pub mod command {
    tonic::include_proto!("command");
}

/// The encoded `FileDescriptorSet` of all packages.
#[doc(hidden)]
pub const DESCRIPTORS: &[u8] = tonic::include_file_descriptor_set!("descriptors");

/// Implements `Debug` without the fields, so that a secret cannot reach a log.
macro_rules! redact {
    ($($message:ty),* $(,)?) => {$(
        impl std::fmt::Debug for $message {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.debug_struct(stringify!($message)).finish_non_exhaustive()
            }
        }
    )*};
}

redact!(
    authpb::User,
    etcdserverpb::AuthenticateRequest,
    etcdserverpb::AuthenticateResponse,
    etcdserverpb::AuthUserAddRequest,
    etcdserverpb::AuthUserChangePasswordRequest,
    kvorumpb::StageRequest,
);
