//! Following through restarts, outages, compaction and a replaced source.

use kvorum::client::Client;
use kvorum::types::Revision;
use kvorum_core::transfer::FailureReason::*;
use kvorum_proto::{etcdserverpb as pb, kvorumpb};
use kvorum_testkit::address::Address;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use super::fixture::*;

async fn compact(client: &Client, revision: i64) {
    client.compact(&pb::CompactionRequest { revision, physical: true }).await.unwrap();
}

async fn wait_for_standby(client: &Client, condition: impl Fn(&kvorumpb::StandbyStatus) -> bool) {
    until("the standby status", WAIT_TIMEOUT, async || {
        let status = client.call(&kvorumpb::StatusRequest {}).await.map_err(|error| error.to_string())?;
        holds(condition(&status), status)
    })
    .await;
}

#[test]
fn follows_etcd_3_5_through_restarts_and_compaction() {
    test(async |ctx| {
        let mut etcd = etcd(ctx, "etcd-3.5");
        let ((), cluster) = tokio::join!(start(&mut etcd), standby(ctx, 1));
        let (source, target, down) = (etcd.client().clone(), cluster.client(), Address::claim());
        let migrate =
            Migrate::new(ctx, &format!("{},{}", down.client_url(), etcd.client_url), &cluster.members);
        assert_eq!(migrate.follow("").wait_for_revision(1).await.snapshots, 1);

        // Deleting these keys is one revision that is larger than a request.
        for index in 0..6 {
            put(&source, &format!("long/{index}/{}", "k".repeat(500_000)), "v").await;
        }
        etcdctl(&etcd, "del --prefix long/").await.unwrap();
        assert_eq!(migrate.status().await.lag_revisions, Some(7));
        let follower = migrate.follow("");
        assert_eq!(follower.wait_for_revision(8).await.snapshots, 0);
        assert!(target.put(&put_request("k", "v")).await.is_err());

        etcd.kill();
        follower.wait_for(|status| status.error.is_some() && status.lag_revisions.is_none()).await;
        start(&mut etcd).await;
        contents(&source).await;
        follower.wait_for_revision(put(&source, "a", "1").await).await;
        compact(&source, 5).await;
        wait_for_standby(&target, |status| status.compact_revision == 5).await;
        assert_eq!(contents(&target).await, contents(&source).await);

        drop(follower);
        put(&source, "a", "2").await;
        compact(&source, put(&source, "b", "1").await).await;
        migrate.spawn(UNFENCED).assert_fails(PromotionRefused, "compacted at revision 11").await;
        assert_eq!(migrate.follow("").wait_for_revision(11).await.snapshots, 1);

        // No follower runs, so promotion replays this revision itself.
        put(&source, "c", "1").await;
        migrate.spawn(&format!("{UNFENCED} --quiet-period=0s")).assert_promoted(12).await;
        assert_eq!(contents(&target).await, contents(&source).await);
        assert_eq!(put(&target, "d", "1").await, 13);
        etcd.kill();
        for command in ["promote", "follow", "follow --restart"] {
            migrate.spawn(command).assert_promoted(12).await;
        }
    });
}

#[test]
fn loading_continues_after_the_leader_is_killed() {
    test(async |ctx| {
        let mut etcd = etcd(ctx, "etcd");
        let ((), mut cluster) = tokio::join!(start(&mut etcd), standby(ctx, 3));
        for index in 0..100 {
            let size = if index % 20 < 2 { 700_000 } else { 150_000 };
            put(etcd.client(), &format!("k{}", index % 30), vec![index; size]).await;
        }
        // The importer starts with the first endpoint.
        cluster.move_leader_to(0).await;
        let follower = Migrate::new(ctx, &etcd.client_url, &cluster.members).follow("");
        // A release build can load everything between two polls that pause.
        let leader = cluster.members[0].client().clone();
        while leader
            .call(&kvorumpb::StatusRequest {})
            .await
            .unwrap()
            .build
            .is_none_or(|build| build.records <= 2)
        {}
        cluster.members[0].kill();
        let status = follower.wait_for_revision(put(etcd.client(), "last", "v").await).await;
        assert_eq!(status.snapshots, 1);
        let target = cluster.members[1].client();
        wait_for_standby(target, |standby| standby.revision == status.revision).await;
        let hash = async |client: &Client| client.hash_kv(Revision(0)).await.unwrap().hash;
        assert_eq!(hash(target).await, hash(etcd.client()).await);
    });
}

#[test]
fn another_history_is_neither_promoted_nor_copied_without_restart() {
    test(async |ctx| {
        let (mut first, mut other) = (etcd(ctx, "etcd"), etcd(ctx, "etcd"));
        let ((), (), cluster) = tokio::join!(start(&mut first), start(&mut other), standby(ctx, 1));
        let migrate = Migrate::new(ctx, &first.client_url, &cluster.members);
        let follower = migrate.follow("");
        follower.wait_for_revision(put(first.client(), "k", "old").await).await;
        let copied = contents(first.client()).await;

        // The same flags give the wiped member the same cluster ID.
        first.kill();
        first.wipe();
        start(&mut first).await;
        follower.running.assert_fails(SourceChanged, "went back from 2 to 1").await;
        etcdctl(&first, "put k new").await.unwrap();
        migrate.spawn(UNFENCED).assert_fails(PromotionRefused, "value of key \"k\" differs").await;

        let migrate = Migrate::new(ctx, &other.client_url, &cluster.members);
        for command in ["follow", UNFENCED] {
            migrate.spawn(command).assert_fails(SourceChanged, "cluster ID changed").await;
        }
        assert_eq!(contents(&cluster.client()).await, copied);
        migrate.follow("--restart").wait_for_revision(1).await;
        assert_eq!(contents(&cluster.client()).await, (1, vec![]));
    });
}

#[test]
fn a_standby_never_appends_the_history_of_a_restored_source() {
    test(async |ctx| {
        let mut etcd = etcd(ctx, "etcd");
        let ((), cluster) = tokio::join!(start(&mut etcd), standby(ctx, 1));
        let migrate = Migrate::new(ctx, &etcd.client_url, &cluster.members);
        let follower = migrate.follow("--standby");
        follower.wait_for_revision(put(etcd.client(), "undone", "").await).await;
        etcdctl(&etcd, "user add new:words").await.unwrap();
        wait_for_standby(&cluster.client(), |status| {
            status.switch.iter().any(|switch| switch.source_auth.is_some_and(|auth| auth.revision == 2))
        })
        .await;
        assert_eq!(follower.wait_for_revision(put(etcd.client(), "undone", "").await).await.snapshots, 1);
        let copied = contents(&cluster.client()).await;

        drop(follower);
        etcd.kill();
        etcd.wipe();
        start(&mut etcd).await;
        for _ in 0..4 {
            etcdctl(&etcd, "put new value").await.unwrap();
        }
        for command in ["follow --standby", UNFENCED, "promote --fence"] {
            migrate.spawn(command).assert_fails(SourceChanged, "restored from a snapshot").await;
        }
        assert_eq!(contents(&cluster.client()).await, copied);
    });
}

#[test]
fn mistakes_are_explained_and_change_nothing() {
    test(async |ctx| {
        let mut etcd = etcd(ctx, "etcd");
        let plan = ClusterConfig { members: 1, ..Default::default() };
        let ((), cluster) = tokio::join!(start(&mut etcd), Cluster::start_new(ctx, plan));
        let (source, target, down) =
            (etcd.client_url.as_str(), &cluster.members[0].client_url, Address::claim());
        for (source, command, reason, text) in [
            ("", "follow", InvalidArgument, "--source-endpoints is required"),
            (source, "follow extra", InvalidArgument, "takes no arguments"),
            (source, "follow --source-user=root:secret", InvalidArgument, "has no password"),
            (source, "follow --source-password-file=missing", InvalidArgument, "file=missing: No such file"),
            (source, "follow --source-cert=a.pem", InvalidArgument, "--source-key"),
            (source, "follow --scratch-dir=missing", LocalIoError, "--scratch-dir"),
            (target, "follow", InvalidArgument, "both have cluster ID"),
            (&down.client_url(), "follow", SourceUnavailable, "cannot be reached"),
            (source, "check --accept=All", InvalidArgument, "is not a finding; use Version"),
            (source, "check --config-file=missing", InvalidArgument, "--config-file=missing"),
            (source, "promote", PromotionRefused, "not following"),
            (source, "promote -w table", InvalidArgument, "use simple or json"),
            (source, "promote --start-before=soon", InvalidArgument, "RFC 3339"),
            (source, "promote --start-before=2020-01-01T00:00:00Z", PromotionRefused, "expired"),
        ] {
            Migrate::new(ctx, source, &cluster.members).spawn(command).assert_fails(reason, text).await;
        }
        let swapped = Migrate::new(ctx, target, std::slice::from_ref(&etcd));
        swapped.spawn("follow").assert_fails(ImportRefused, "must name Kvorum").await;
        assert_eq!(put(&cluster.client(), "own", "data").await, 2);
        let migrate = Migrate::new(ctx, source, &cluster.members);
        migrate.spawn("follow --restart").assert_fails(ImportRefused, "its own data").await;
    });
}
