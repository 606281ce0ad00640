//! What can happen to the source while Kvorum keeps a way back to it.

use kvorum::client::Client;
use kvorum::proto::etcdserverpb::{self as pb, alarm_request::AlarmAction};
use kvorum_core::transfer::FailureReason::{Interrupted, SwitchAborted, SwitchRefused};
use kvorum_core::transfer::switch::SwitchMode;
use kvorum_core::types::LeaseId;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::member::{Member, TIMEOUTS};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;

use super::fixture::*;
use super::switch::{MIRROR, PROMOTE, assert_locked, follow, forwarder, started_etcd, step, steps};

async fn set_no_space(member: &Member, action: AlarmAction) {
    let request =
        pb::AlarmRequest { action: action.into(), member_id: 1, alarm: pb::AlarmType::Nospace.into() };
    member.client().call(&request).await.unwrap();
}

fn delete(key: &'static str) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: key.into(), ..Default::default() }
}

async fn wait_for_revision(member: &Member, revision: i64) {
    until("the mirror", WAIT_TIMEOUT, async || {
        let found = contents(member.client()).await.0;
        holds(found == revision, found)
    })
    .await;
}

#[test]
fn the_fence_returns_after_another_alarm_of_etcd_3_5_has_displaced_it() {
    test(async |ctx| {
        let mut etcd = etcd(ctx, "etcd-3.5");
        start(&mut etcd).await;
        let (_target, migrate, follower) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE]).await;
        drop(follower);
        set_no_space(&etcd, AlarmAction::Activate).await;
        set_no_space(&etcd, AlarmAction::Deactivate).await;
        etcd.client().delete_range(&delete("absent")).await.unwrap();

        let _follower = migrate.follow("");
        until("the fence", WAIT_TIMEOUT, async || {
            holds(etcd.client().delete_range(&delete("absent")).await.is_err(), "a delete")
        })
        .await;
        assert_locked(&etcd).await;
    });
}

#[test]
fn finish_locks_a_source_whose_fence_was_disarmed() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (_target, migrate, follower) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE]).await;
        drop(follower);
        for _ in 0..2 {
            etcdctl(&etcd, "alarm disarm").await.unwrap();
            assert!(step(&migrate, "finish").await.source_locked);
            assert_locked(&etcd).await;
        }
    });
}

#[test]
fn a_source_with_an_alarm_does_not_become_the_primary() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (target, migrate, _follower) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE, MIRROR]).await;
        set_no_space(&etcd, AlarmAction::Activate).await;
        migrate.spawn("return --timeout=30s").assert_fails(SwitchAborted, "NOSPACE").await;
        set_no_space(&etcd, AlarmAction::Deactivate).await;
        let revision = put(target.client(), "key", "").await;
        assert_eq!(step(&migrate, "return --timeout=30s").await.mode, SwitchMode::Forwarding);
        assert_eq!(contents(etcd.client()).await.0, revision);
    });
}

#[test]
fn the_way_back_outlasts_a_compaction_and_a_new_role_at_the_locked_source() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (target, migrate, _follower) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE]).await;
        put(target.client(), "key", "").await;
        let revision = put(target.client(), "key", "").await;
        target.client().compact(&pb::CompactionRequest { revision, physical: true }).await.unwrap();
        etcdctl(&etcd, "role add new").await.unwrap();
        assert_eq!(migrate.status().await.switch.unwrap().deferred_compaction, Some(revision));

        step(&migrate, MIRROR).await;
        let old = pb::RangeRequest { key: "key".into(), revision: revision - 1, ..Default::default() };
        until("the compaction", WAIT_TIMEOUT, async || {
            holds(target.client().range(&old).await.is_err(), "a value")
        })
        .await;
        step(&migrate, "return --timeout=30s").await;
        assert_eq!(contents(etcd.client()).await, contents(target.client()).await);
    });
}

#[test]
fn a_spare_follower_waits_and_takes_over() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (target, migrate, first) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE, MIRROR]).await;
        let second = migrate.follow("");
        second.wait_for(|status| status.is_spare).await;
        first.running.process.signal(Signal::STOP);
        wait_for_revision(&etcd, put(target.client(), "key", "").await).await;
        first.running.process.signal(Signal::CONT);
        first.wait_for(|status| status.is_spare).await;
        step(&migrate, "return --timeout=30s").await;
        assert_eq!(contents(etcd.client()).await, contents(target.client()).await);
    });
}

#[test]
fn below_feature_level_3_a_compaction_past_the_locked_source_ends_the_way_back() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let target = forwarder(ctx, &etcd, &["--kvorum-max-feature-level=2".to_owned()]).await;
        let migrate = Migrate::new(ctx, &etcd.client_url, std::slice::from_ref(&target));
        let follower = migrate.follow("");
        follower.wait_for_revision(put(etcd.client(), "first", "").await).await;
        steps(&migrate, &["forward", PROMOTE, MIRROR, "return --timeout=30s", PROMOTE]).await;
        drop(follower);
        put(target.client(), "key", "").await;
        let revision = put(target.client(), "key", "").await;
        target.client().compact(&pb::CompactionRequest { revision, physical: false }).await.unwrap();
        migrate.spawn(MIRROR).assert_fails(SwitchRefused, "there is no way back").await;
        migrate.follow("").running.assert_fails(SwitchRefused, "the way back has ended").await;
        let switch = migrate.status().await.switch.unwrap();
        assert!(switch.mode == SwitchMode::Finished && switch.message.unwrap().contains("has compacted"));
        assert_locked(&etcd).await;
    });
}

#[test]
fn a_source_that_is_ahead_ends_the_way_back() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (_target, migrate, follower) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE, MIRROR]).await;
        drop(follower);
        put(etcd.client(), "key", "theirs").await;
        migrate.follow("").running.assert_fails(SwitchRefused, "the way back has ended").await;
        let switch = migrate.status().await.switch.unwrap();
        assert!(switch.source_locked && switch.message.unwrap().contains("another client has written"));
    });
}

#[test]
fn an_orderly_change_of_follower_compacts_nothing() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let target = forwarder(ctx, &etcd, &[]).await;
        let migrate = Migrate::new(ctx, &etcd.client_url, std::slice::from_ref(&target));
        step(&migrate, "switch --yes --clients-cut-off --quiet-period=1s --timeout=30s").await;
        let follower = migrate.follow("");
        wait_for_revision(&etcd, put(target.client(), "key", "").await).await;
        follower.running.process.signal(Signal::TERM);
        follower.running.assert_fails(Interrupted, "signal").await;
        target.client().delete_range(&delete("key")).await.unwrap();
        let _follower = migrate.follow("");
        step(&migrate, "return --timeout=30s").await;
        etcd.client()
            .range(&pb::RangeRequest { key: "key".into(), revision: 1, ..Default::default() })
            .await
            .unwrap();
    });
}

#[test]
fn a_direct_delete_of_a_leased_key_counts_as_a_direct_write() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (target, migrate, follower) = follow(ctx, &etcd).await;
        step(&migrate, "forward").await;
        target.client().call(&pb::LeaseGrantRequest { id: 1, ttl: 600 }).await.unwrap();
        target.client().put(&pb::PutRequest { lease: 1, ..put_request("key", "") }).await.unwrap();
        follower
            .wait_for(|status| {
                status.switch.iter().any(|switch| switch.seconds_without_direct_writes >= Some(5))
            })
            .await;
        let revision = etcd.client().delete_range(&delete("key")).await.unwrap().header.unwrap().revision;
        follower
            .wait_for(|status| {
                status.switch.iter().any(|switch| switch.last_direct_revision == Some(revision))
            })
            .await;
    });
}

#[test]
fn a_return_without_a_follower_is_aborted() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (_target, migrate, follower) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE, MIRROR]).await;
        drop(follower);
        migrate.spawn("return").assert_fails(SwitchAborted, "no follower").await;
        assert_eq!(migrate.status().await.switch.unwrap().mode, SwitchMode::Mirroring);
    });
}

#[test]
fn many_leases_are_renewed_in_one_call() {
    test(async |ctx| {
        let (etcd, kvorum) =
            (started_etcd(ctx).await, Cluster::start_new(ctx, ClusterConfig::steady()).await);
        let urls: Vec<_> = kvorum.members.iter().map(|member| member.client_url.as_str()).collect();
        for client in [etcd.client(), &Client::connect(urls, TIMEOUTS).unwrap()] {
            let expected: Vec<_> =
                (1..=5000).map(|id| (id, if id % 250 == 0 { 600 + id } else { 0 })).collect();
            for &(id, ttl) in expected.iter().filter(|(_, ttl)| *ttl > 0) {
                client.call(&pb::LeaseGrantRequest { id, ttl }).await.unwrap();
            }
            let ids: Vec<_> = expected.iter().map(|(id, _)| LeaseId(*id)).collect();
            let (leases, error) = client.keep_alive_each(&ids).await;
            assert!(error.is_none(), "{error:?}");
            assert_eq!(leases.iter().map(|lease| (lease.id, lease.ttl)).collect::<Vec<_>>(), expected);
        }
    });
}

#[test]
fn the_status_names_a_fence_that_the_target_does_not_know() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (_other, unaware, _follower) = follow(ctx, &etcd).await;
        let (_target, migrate, _follower) = follow(ctx, &etcd).await;
        assert_eq!(unaware.status().await.error, None);
        let fence = step(&migrate, PROMOTE).await.fence.unwrap();
        assert!(
            unaware
                .status()
                .await
                .error
                .unwrap()
                .contains(&format!("fence {fence}, which the target does not know"))
        );
    });
}
