//! Real servers, which the tests start, stop, kill and call as users do.
//!
//! `KVORUM_TEST_SERVER` names another server with etcd's flags. Tests of what only Kvorum does use
//! [`kvorum_testkit::context::kvorum_test`], and are then skipped.

mod accept_loss;
mod auth;
mod births;
mod bootstrap;
mod certificates;
mod checkpoint;
mod client;
mod client_api;
mod command_line;
mod concurrency;
mod config_files;
mod connection_secrets;
mod copies;
mod corruption;
mod crash;
mod daemon;
mod discarded_verification;
mod discovery;
mod discovery_tls;
mod discovery_v3;
mod disk_loss;
mod distributed_tracing;
mod empty_disk;
mod engine;
mod failures;
mod gateway;
mod golden;
mod history_id;
mod http;
mod leadership;
mod leases;
mod life;
mod limits;
mod lost_files;
mod membership;
mod metrics;
mod migration;
mod operator;
mod quota;
mod reads;
mod recovery;
mod recovery_operator;
mod repair;
mod restore_operator;
mod scenarios;
mod snapshot;
mod srv;
mod standby;
mod tenants;
mod timeline;
mod timing;
mod tls;
mod tls_operator;
mod top;
mod tour;
mod traces;
mod transfer;
mod undo_apiserver;
mod verdict;
mod walk_through;
mod watch;

use kvorum::proto::etcdserverpb as pb;

/// A linearizable read of one key.
fn range_request(key: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: key.to_owned().into(), ..Default::default() }
}

/// A linearizable read of all keys that begin with `prefix`.
fn prefix_request(prefix: &str) -> pb::RangeRequest {
    pb::RangeRequest { range_end: kvorum_testkit::load::prefix_end(prefix).into(), ..range_request(prefix) }
}
