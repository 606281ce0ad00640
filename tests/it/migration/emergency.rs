//! The way back while Kvorum is down.

use kvorum::proto::etcdserverpb::{self as pb, alarm_request::AlarmAction};
use kvorum_core::transfer::FailureReason::{ConfirmationRequired, SourceUnavailable, SwitchRefused};
use kvorum_core::transfer::switch::SwitchMode;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use super::fixture::*;
use super::switch::{MIRROR, PROMOTE, assert_locked, follow, started_etcd, step, steps};

async fn wait_for_write(member: &Member, text: &str) {
    until(text, WAIT_TIMEOUT, async || {
        let result = member.client().put(&put_request("key", "")).await;
        let found = result.map_or_else(|error| error.to_string(), |_| "accepted".to_owned());
        holds(found.contains(text), found)
    })
    .await;
}

#[test]
fn a_target_that_returns_after_an_emergency_refuses_clients_and_disarms_its_fence() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (mut target, migrate, follower) = follow(ctx, &etcd).await;
        step(&migrate, "forward").await;
        let fence = u64::from_str_radix(&step(&migrate, PROMOTE).await.fence.unwrap(), 16).unwrap();
        put(target.client(), "lost", "value").await;
        migrate
            .spawn("emergency-return --target-stopped")
            .assert_fails(SwitchRefused, "the target responds")
            .await;
        drop(follower);
        target.kill();
        migrate.spawn("emergency-return").assert_fails(ConfirmationRequired, "after revision 2").await;
        assert_locked(&etcd).await;
        migrate.spawn("emergency-return").assert_fails(ConfirmationRequired, "tenant limits").await;
        for _ in 0..2 {
            let returning = migrate.spawn("emergency-return --target-stopped");
            returning.wait_for_line("tenant limits are not copied").await;
            returning.succeed().await;
        }
        put(etcd.client(), "key", "").await;

        // What a follower leaves if it raises the fence late, and dies.
        let (action, alarm) = (AlarmAction::Activate.into(), pb::AlarmType::Corrupt.into());
        etcd.client().call(&pb::AlarmRequest { action, member_id: fence, alarm }).await.unwrap();
        target.start();
        wait_for_write(&target, "an emergency return").await;
        wait_for_write(&etcd, "accepted").await;
        assert!(target.client().value("lost".into()).await.is_err());
        assert!(migrate.follow("").running.succeed().await.switch.unwrap().abandoned);
        etcdctl(&target, &format!("snapshot save {}", ctx.dir().join("last.db").display())).await.unwrap();

        migrate.spawn("finish").assert_fails(ConfirmationRequired, "--reclaim").await;
        assert!(step(&migrate, "finish --reclaim").await.source_locked);
        assert_locked(&etcd).await;
        assert_eq!(
            target.client().value("key".into()).await.unwrap(),
            None,
            "it served before its first look"
        );
        assert_eq!(target.client().value("lost".into()).await.unwrap().unwrap(), "value");
    });
}

#[test]
fn an_emergency_return_after_the_finish_needs_a_deleted_target() {
    test(async |ctx| {
        for way_back in [&[][..], &[MIRROR]] {
            let etcd = started_etcd(ctx).await;
            let (mut target, migrate, _follower) = follow(ctx, &etcd).await;
            steps(&migrate, &[&["forward", PROMOTE], way_back, &["finish"]].concat()).await;
            target.kill();
            migrate
                .spawn("emergency-return --target-stopped")
                .assert_fails(ConfirmationRequired, "--target-deleted")
                .await;
            assert_locked(&etcd).await;
            migrate.spawn("emergency-return --target-deleted").succeed().await;
            put(etcd.client(), "key", "").await;
        }
    });
}

#[test]
fn a_target_that_was_finished_without_its_source_still_notices_an_emergency_return() {
    test(async |ctx| {
        let mut etcd = started_etcd(ctx).await;
        let (mut target, migrate, follower) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE]).await;
        drop(follower);
        etcd.kill();
        migrate.spawn("finish").assert_fails(SourceUnavailable, "the migration is finished").await;
        target.kill();
        etcd.start();
        wait_for_write(&etcd, "corrupt cluster").await;
        migrate.spawn("emergency-return --target-stopped").succeed().await;
        target.start();
        wait_for_write(&target, "an emergency return").await;
    });
}

#[test]
fn a_target_serves_without_its_source_and_yields_to_one_that_has_served_without_it() {
    test(async |ctx| {
        let mut etcd = started_etcd(ctx).await;
        let (mut target, migrate, follower) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE, MIRROR]).await;
        etcd.kill();
        target.kill();
        start(&mut target).await;
        let revision = put(target.client(), "key", "").await;
        start(&mut etcd).await;
        follower.wait_for(|status| status.source_revision == Some(revision) && status.error.is_none()).await;

        target.kill();
        // The log may already have this message from the first outage.
        follower.wait_for(|status| status.error.as_deref() == Some("the target does not respond")).await;
        put(etcd.client(), "by-hand", "value").await;
        target.start();
        follower
            .wait_for(|status| status.switch.iter().any(|switch| switch.mode == SwitchMode::Forwarding))
            .await;
        assert_eq!(target.client().value("by-hand".into()).await.unwrap().unwrap(), "value");
        put(etcd.client(), "key", "").await;
    });
}

#[test]
fn the_way_back_outlasts_an_outage_that_is_longer_than_a_lease() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (mut target, migrate, follower) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE, MIRROR]).await;
        target.client().call(&pb::LeaseGrantRequest { id: 1, ttl: 8 }).await.unwrap();
        target.client().put(&pb::PutRequest { lease: 1, ..put_request("leased", "") }).await.unwrap();
        follower.wait_for(|status| status.source_revision == Some(3)).await;
        target.kill();

        // The follower does not renew a lease that it has not mirrored.
        etcd.client().call(&pb::LeaseGrantRequest { id: 2, ttl: 10 }).await.unwrap();
        until("the longer lease to expire", WAIT_TIMEOUT, async || {
            let leases = etcd.client().call(&pb::LeaseLeasesRequest {}).await.unwrap().leases;
            holds(leases == [pb::LeaseStatus { id: 1 }], leases)
        })
        .await;
        start(&mut target).await;
        assert_eq!(step(&migrate, "return --timeout=30s").await.mode, SwitchMode::Forwarding);
    });
}
