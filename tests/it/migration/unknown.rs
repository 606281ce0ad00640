//! A check that cannot look does not pass.

use std::time::Duration;

use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::FailureReason::ConfirmationRequired;
use kvorum_core::transfer::check::Hazard::{self, *};
use kvorum_core::transfer::switch::SwitchMode;
use kvorum_testkit::address::Address;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::tools::{Server, tool};
use kvorum_testkit::wait::{WAIT_TIMEOUT, until};

use super::check::{hazards, keep_writing};
use super::fixture::*;
use super::switch::{PROMOTE, follow, started_etcd, step};

const GUIDE: &str = "switch --yes --clients-cut-off --quiet-period=1s --timeout=30s";

async fn unknown(migrate: &Migrate<'_>) -> Vec<Hazard> {
    let report = migrate.spawn("check --report-only --quiet-period=1s").succeed().await.check.unwrap();
    report.findings.iter().filter(|finding| finding.is_unknown).map(|finding| finding.hazard).collect()
}

#[test]
fn without_metrics_the_guided_command_stops_and_names_the_override() {
    test(async |ctx| {
        let (mut etcd, http) = (etcd(ctx, "etcd"), Address::claim());
        etcd.flags.push(format!("--listen-client-http-urls={}", http.client_url()));
        etcd.start();
        until("etcd to serve", WAIT_TIMEOUT, async || {
            etcd.client().value("key".into()).await.map_err(|error| error.to_string())
        })
        .await;
        let (_target, migrate, _follower) = follow(ctx, &etcd).await;
        migrate.spawn(GUIDE).assert_fails(ConfirmationRequired, "--accept=DirectWatches").await;
        put(etcd.client(), "still-the-primary", "").await;

        let accepted = migrate.spawn(&format!("{GUIDE} --accept=DirectWatches"));
        accepted.wait_for_line("Clients may still use the source directly").await;
        assert_eq!(accepted.succeed().await.switch.unwrap().mode, SwitchMode::Mirroring);
    });
}

#[test]
fn a_compaction_does_not_hide_a_direct_writer() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (_target, migrate, _follower) = follow(ctx, &etcd).await;
        step(&migrate, "forward").await;
        let write_and_compact = async {
            loop {
                let revision = put(etcd.client(), "direct", "").await;
                etcd.client().compact(&pb::CompactionRequest { revision, physical: false }).await.unwrap();
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::select! {
            found = hazards(&migrate) => assert!(found.contains(&DirectWrites), "{found:?}"),
            () = write_and_compact => {}
        }
    });
}

#[test]
fn a_missing_member_of_the_target_does_not_hide_a_direct_writer() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let flags =
            vec!["--kvorum-standby".to_owned(), format!("--kvorum-source-endpoints={}", etcd.client_url)];
        let target =
            Cluster::start_new(ctx, ClusterConfig { members: 2, flags, ..ClusterConfig::default() }).await;
        let migrate = Migrate::new(ctx, &etcd.client_url, &target.members[..1]);
        let follower = migrate.follow("");
        follower.wait_for_revision(put(etcd.client(), "first", "").await).await;
        step(&migrate, "forward").await;
        migrate.spawn(PROMOTE).assert_fails(ConfirmationRequired, "--accept=LowerLimits").await;
        let promote = format!("{PROMOTE} --accept=LowerLimits");
        tokio::select! {
            () = migrate.spawn(&promote).assert_fails(ConfirmationRequired, "directly: \"direct\" (") => {}
            () = keep_writing(&etcd) => {}
        }
        assert_eq!(step(&migrate, &format!("{promote},DirectWrites")).await.mode, SwitchMode::Locked);
    });
}

#[test]
fn a_member_of_the_source_without_an_endpoint_is_unknown() {
    test(async |ctx| {
        let server = Server { path: tool("etcd"), is_kvorum: false };
        let source =
            Cluster::start_new(ctx, ClusterConfig { server, members: 2, ..ClusterConfig::default() }).await;
        let (target, partial, _follower) = follow(ctx, &source.members[0]).await;
        source.members[0].client().call(&pb::LeaseGrantRequest { id: 1, ttl: 3600 }).await.unwrap();
        assert_eq!(unknown(&partial).await, [Endpoints, DirectLeases, DirectWatches]);

        let both = format!("{},{}", source.members[0].client_url, source.members[1].client_url);
        assert_eq!(hazards(&Migrate::new(ctx, &both, std::slice::from_ref(&target))).await, []);
    });
}

#[test]
fn a_dead_follower_does_not_hide_a_direct_watcher() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (_target, migrate, follower) = follow(ctx, &etcd).await;
        step(&migrate, "forward").await;
        follower
            .wait_for(|status| status.switch.as_ref().is_some_and(|switch| switch.has_follower == Some(true)))
            .await;
        drop(follower);
        let request = pb::WatchCreateRequest { key: "key".into(), ..Default::default() };
        let mut watch = etcd.client().watch(request).await.unwrap();
        assert!(watch.next().await.unwrap().unwrap().created);
        assert_eq!(hazards(&migrate).await, [DirectWatches]);
    });
}
