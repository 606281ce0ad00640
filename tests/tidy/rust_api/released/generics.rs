//! The methods that can only be named with type arguments: those of traits, and generic ones.

use std::future::Ready;
use std::io;
use std::net::IpAddr;
use std::time::SystemTime;

use k8s_openapi::api::core::v1::Pod;
use kvorum::operator::platform::kubernetes::{ApiServer, Kubernetes, Object};
use kvorum::operator::{Platform, PlatformError, Reconciler};
use kvorum::storage::checkpoint::CheckpointWriter;
use kvorum::storage::wal::Wal;
use kvorum::{api, bootstrap, client, clock, raft, server, tls};
use tokio::net::TcpStream;

methods! {
    dyn kvorum::clock::Clock: now sleep;
    dyn kvorum::mvcc::Leases: is_known;
    dyn kvorum::storage::fs::File: read_at read_cached_at size_bytes sync_data write_at write_zeros;
    dyn kvorum::storage::fs::Fs: create create_folder list open remove rename space sync_folder;
    dyn kvorum::telemetry::health::Facts: alarms cluster_version has_leader is_learner leaderless linearizable_read
        may_be_better refresh serializable_read;
    client::ResponseStream<kvorum::proto::etcdserverpb::SnapshotResponse>: endpoint next;
    Kubernetes: drifted dry_run observe perform publish;
    Pod: ours;
    Reconciler<Kubernetes>: is_blind new pass;
}

fields! {
    Reconciler<Kubernetes>: platform;
}

/// Stands for any argument.
fn any<T>() -> T {
    unreachable!("only compiled")
}

async fn generic_methods() {
    let _ = ApiServer::api::<Pod>;
    let _ = ApiServer::heard::<Pod>;
    let _ = CheckpointWriter::finish_checked(any(), |_| Ok(()));
    let _ = Kubernetes::publish_unseen(any(), |_, _| any()).await;
    let _ = PlatformError::new("", "");
    Wal::append(any(), any(), drop);
    Wal::append_here(any(), any(), drop);
    let _ = api::KvorumBackupSpec::new("", any());
    let _ = bootstrap::InitialCluster::from_members([]);
    let _ = client::Client::call::<kvorum::proto::etcdserverpb::LeaseGrantRequest>;
    let _ = client::Client::connect::<[&str; 1]>;
    let _ = client::Client::connect_by::<[&str; 1]>;
    let _ = client::Client::connect_with::<[&str; 1]>;
    let _ = client::Names::asking([]);
    let _ = client::Tls::connect::<TcpStream>;
    let _ = client::Waiting::new(any(), "", any(), "");
    let _ = clock::WallClock::by(SystemTime::now);
    let _ = kvorum::operator::tenure::Tenure::require(any(), "");
    let _ = raft::Names::by(|_| any::<Ready<io::Result<Vec<IpAddr>>>>());
    let _ = server::config::Config::load([], []);
    let _ = tls::Connector::connect::<TcpStream>;
}
