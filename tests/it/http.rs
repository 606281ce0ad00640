//! What probes and dashboards read over plain HTTP.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_testkit::call::range;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test, server_test};
use kvorum_testkit::tools;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::Value;

#[test]
fn probes_version_and_metrics_answer_as_etcd_answers() {
    server_test(Duration::from_secs(60), async |ctx| {
        let one = ClusterConfig { members: 1, ..ClusterConfig::default() };
        let cluster = Cluster::start_new(ctx, one).await;
        cluster.put("key", "value").await;
        let client = cluster.members[0].client();
        let get =
            async |path: &str| client.http_get(path).await.unwrap_or_else(|error| panic!("{path}: {error}"));
        for (path, code, body) in [
            ("/health", 200, r#"{"health":"true","reason":""}"#),
            ("/health?serializable=true", 200, r#"{"health":"true","reason":""}"#),
            ("/livez", 200, "ok\n"),
            ("/readyz", 200, "ok\n"),
            ("/livez/serializable_read", 200, "ok\n"),
            ("/readyz/linearizable_read", 200, "ok\n"),
            ("/readyz/data_corruption", 200, "ok\n"),
            ("/readyz/non_learner", 200, "ok\n"),
            ("/readyz/no_such_check", 404, "404 page not found\n"),
            ("/no_such_path", 404, "404 page not found\n"),
        ] {
            let answer = get(path).await;
            assert_eq!((answer.code, answer.text().as_str()), (code, body), "{path}");
        }
        let verbose = get("/readyz?verbose").await.text();
        assert!(verbose.contains("[+]linearizable_read ok"), "{verbose}");

        until("the cluster version to be decided", WAIT_TIMEOUT, async || {
            let version: Value =
                serde_json::from_slice(&get("/version").await.body).expect("/version is JSON");
            assert_eq!(version["etcdserver"], "3.7.5");
            holds(version["etcdcluster"] == "3.7.0", &version)
        })
        .await;

        let metrics = get("/metrics").await.text();
        for line in [
            "etcd_server_has_leader 1",
            "etcd_server_is_leader 1",
            "etcd_server_version{server_version=\"3.7.5\"} 1",
            "etcd_debugging_mvcc_keys_total 1",
        ] {
            assert!(metrics.lines().any(|one| one == line), "{line:?} is not among the metrics");
        }
        for family in [
            "etcd_disk_wal_fsync_duration_seconds",
            "etcd_server_proposals_committed_total",
            "etcd_server_proposals_pending",
            "etcd_server_proposals_failed_total",
            "etcd_server_read_indexes_failed_total",
            "etcd_disk_wal_write_bytes_total",
            "etcd_mvcc_range_total",
            "etcd_server_leader_changes_seen_total",
            "etcd_mvcc_db_total_size_in_bytes",
            "process_resident_memory_bytes",
        ] {
            assert!(metrics.contains(&format!("# TYPE {family} ")), "{family} is not among the metrics");
        }
    });
}

pub(crate) const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";

#[test]
fn periodic_compaction_keeps_the_history_short() {
    // The other mode compacts every five minutes; its story is told to a clock of its own in the server.
    server_test(Duration::from_secs(60), async |ctx| {
        let flags =
            vec!["--auto-compaction-mode=periodic".to_owned(), "--auto-compaction-retention=1s".to_owned()];
        let cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
        let first = cluster.put("key", "1").await;
        cluster.put("key", "2").await;
        let old =
            kvorum::proto::etcdserverpb::RangeRequest { revision: first, ..crate::range_request("key") };
        until("the first revision to be compacted", WAIT_TIMEOUT, async || {
            // Compaction goes by what was current a while ago, so writes must go on.
            cluster.put("key", "more").await;
            match cluster.members[0].client().range(&old).await {
                Ok(answer) => Err(format!("it is there: {answer:?}")),
                Err(error) => holds(error.text() == Some(COMPACTED), &error),
            }
        })
        .await;
    });
}

/// Families that etcd has and we do not: what they are about does not exist here, or not yet. One that ends in `_`
/// stands for all that begin so.
const WITHOUT: &[&str] = &[
    // Go's runtime and its collector.
    "go_",
    "etcd_server_go_version",
    "process_network_receive_bytes_total",
    "process_network_transmit_bytes_total",
    "process_virtual_memory_max_bytes",
    "promhttp_",
    // bbolt commits and pages.
    "etcd_debugging_disk_backend_",
    "etcd_mvcc_db_open_read_transactions",
    "etcd_debugging_mvcc_db_compaction_",
    "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
    "etcd_snap_db_",
    "etcd_snap_fsync_duration_seconds",
    "etcd_debugging_snap_save_marshalling_duration_seconds",
    // The v2 store and the gRPC proxy, which etcd links in.
    "etcd_debugging_store_",
    "etcd_grpc_proxy_",
    // Watchers are served without a loop of the server's own.
    "etcd_debugging_server_watch_send_loop_",
    "etcd_debugging_mvcc_pending_events_total",
];

/// Dashboards and alerts that were made for etcd find what they ask for.
#[test]
fn metrics_have_the_names_and_types_of_etcds() {
    kvorum_test(Duration::from_secs(120), async |ctx| {
        let ours = families(ctx, ClusterConfig::default()).await;
        let etcds = families(ctx, ClusterConfig { server: tools::etcd(), ..ClusterConfig::default() }).await;
        let is_left_out = |name: &str| {
            WITHOUT
                .iter()
                .any(|without| *without == name || (without.ends_with('_') && name.starts_with(without)))
        };
        let missing: Vec<_> =
            etcds.iter().filter(|(name, _)| !is_left_out(name) && !ours.contains_key(*name)).collect();
        assert!(missing.is_empty(), "{missing:#?}");
        let surplus: Vec<_> = ours.keys().filter(|name| is_left_out(name)).collect();
        assert!(surplus.is_empty(), "they are there, and listed as left out: {surplus:?}");
        for (name, kind) in &ours {
            assert!(etcds.get(name).is_none_or(|theirs| theirs == kind), "{name} is a {kind}");
        }
    });
}

/// Name and type of each family that a leader shows after some work.
async fn families(ctx: &TestContext, plan: ClusterConfig) -> BTreeMap<String, String> {
    let mut cluster = Cluster::start_new(ctx, plan).await;
    cluster.put("key", "value").await;
    let leader = cluster.leadership().await.leader;
    let leader = &cluster.members[leader];
    range(leader.client(), &crate::range_request("key")).await;
    let metrics = leader.client().http_get("/metrics").await.expect("/metrics answers").text();
    let types = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    types.map(|(name, kind)| (name.to_owned(), kind.to_owned())).collect()
}

#[test]
fn requests_of_shell_scripts_are_served() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    kvorum_test(Duration::from_secs(60), async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        // Like nc, this closes its sending side after the request.
        let send = async |path: &str, headers: &str| {
            let address = cluster.members[0].client_url.trim_start_matches("http://");
            let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
            stream.write_all(format!("GET {path} HTTP/1.0\r\n{headers}\r\n").as_bytes()).await.unwrap();
            stream.shutdown().await.unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).await.unwrap();
            response
        };
        let many: String = (0..120).map(|number| format!("x-{number}: v\r\n")).collect();
        for headers in ["", &many].repeat(10) {
            let response = send("/version", headers).await;
            assert!(response.contains(" 200 OK") && response.ends_with('}'), "{response}");
        }
        for path in ["/version", "/health?serializable=true", "/readyz", "/metrics", "/v3/kv/range"] {
            let response = send(&format!("/{path}"), "").await;
            assert!(
                response.contains(" 307 ") && response.contains(&format!("location: {path}\r\n")),
                "{response}"
            );
        }
    });
}
