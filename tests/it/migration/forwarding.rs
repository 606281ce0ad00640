//! Forwarding while the follower, or a member of the source, is down.

use kvorum::client::{Client, User};
use kvorum::proto::etcdserverpb as pb;
use kvorum_core::types::LeaseId;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use super::fixture::*;
use super::switch::{MIRROR, PROMOTE, follow, forwarder, next_event, started_etcd, step, steps};

async fn wait_for_readiness(member: &Member, code: u16) {
    until("the readiness", WAIT_TIMEOUT, async || {
        let response = member.client().http_get("/readyz").await.map_err(|error| error.to_string())?;
        holds(response.code == code, response.code)
    })
    .await;
}

#[test]
fn a_member_uses_the_healthy_members_of_the_source_and_is_ready_only_with_them() {
    test(async |ctx| {
        let mut source = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let urls: Vec<_> = source.members.iter().map(|member| member.client_url.as_str()).collect();
        let flags =
            vec!["--kvorum-standby".to_owned(), format!("--kvorum-source-endpoints={}", urls.join(","))];
        let target = Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() })
            .await
            .members
            .remove(0);
        let migrate = Migrate::new(ctx, &urls.join(","), std::slice::from_ref(&target));
        migrate.follow("").wait_for_revision(1).await;
        step(&migrate, "forward").await;

        // A paused member keeps its connections, and responds to nothing.
        let leader = source.leadership().await.leader;
        source.members[(leader + 1) % 3].pause();
        let impatient = target.client().clone().with_call_timeout(std::time::Duration::from_secs(3));
        until("ten writes in a row", WAIT_TIMEOUT, async || {
            for _ in 0..10 {
                impatient.put(&put_request("key", "")).await.map_err(|error| error.to_string())?;
            }
            Ok(())
        })
        .await;
        wait_for_readiness(&target, 200).await;
        source.members[leader].pause();
        wait_for_readiness(&target, 503).await;
        source.members.iter().for_each(Member::resume);
        wait_for_readiness(&target, 200).await;
    });
}

#[test]
fn a_change_to_one_user_stops_no_other_while_the_follower_is_down() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        for command in [
            "user add root:secret",
            "user add app:old",
            "role add root",
            "user grant-role root root",
            "user grant-role app root",
            "auth enable",
        ] {
            etcdctl(&etcd, command).await.unwrap();
        }
        let password = ctx.dir().join("password");
        std::fs::write(&password, "\u{feff}secret\r\n").unwrap();
        let credentials =
            ["source-user=root".to_owned(), format!("source-password-file={}", password.display())];
        let target = forwarder(ctx, &etcd, &credentials.clone().map(|flag| format!("--kvorum-{flag}"))).await;
        let mut migrate = Migrate::new(ctx, &etcd.client_url, std::slice::from_ref(&target));
        migrate.flags += &format!(" --user=root:secret --{}", credentials.join(" --"));
        migrate.follow("").wait_for_revision(1).await;
        step(&migrate, "forward").await;
        let user = |member: &Member, name: &str, password: &str| -> Client {
            member.client().clone().as_user(User { name: name.into(), password: password.into() })
        };
        let (root, app, admin) =
            (user(&target, "root", "secret"), user(&target, "app", "old"), user(&etcd, "root", "secret"));
        app.call(&pb::LeaseGrantRequest { id: 1, ttl: 600 }).await.unwrap();

        etcdctl(&etcd, "--user=root:secret user add new:words").await.unwrap();
        let change = pb::AuthUserChangePasswordRequest {
            name: "app".into(),
            password: "new".into(),
            ..Default::default()
        };
        admin.call(&change).await.unwrap();
        until("the old password to stop working", WAIT_TIMEOUT, async || {
            let error = app.put(&put_request("key", "")).await.err().map(|error| error.to_string());
            holds(error.as_ref().is_some_and(|error| error.contains("authentication failed")), error)
        })
        .await;
        put(&root, "key", "").await;
        assert_eq!(root.keep_alive_once(LeaseId(1)).await.unwrap().ttl, 600);
    });
}

#[test]
fn a_relayed_watch_is_canceled_once_its_user_has_lost_the_range_at_the_source() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        for command in [
            "user add root:secret",
            "user grant-role root root",
            "user add app:words",
            "role add app",
            "role grant-permission app read lost",
            "role grant-permission app read kept",
            "user grant-role app app",
            "auth enable",
        ] {
            etcdctl(&etcd, command).await.unwrap();
        }
        let password = ctx.dir().join("password");
        std::fs::write(&password, "secret").unwrap();
        let credentials =
            ["source-user=root".to_owned(), format!("source-password-file={}", password.display())];
        let target = forwarder(ctx, &etcd, &credentials.clone().map(|flag| format!("--kvorum-{flag}"))).await;
        let mut migrate = Migrate::new(ctx, &etcd.client_url, std::slice::from_ref(&target));
        migrate.flags += &format!(" --user=root:secret --{}", credentials.join(" --"));
        let follower = migrate.follow("");
        follower.wait_for_revision(1).await;
        step(&migrate, "forward").await;
        let app = target.client().clone().as_user(User { name: "app".into(), password: "words".into() });
        let request = |key: &'static str| pb::WatchCreateRequest { key: key.into(), ..Default::default() };
        let mut watch = app.watch(request("lost")).await.unwrap();
        watch.create(request("kept"));
        for _ in 0..2 {
            assert!(!watch.next().await.unwrap().unwrap().canceled);
        }

        etcdctl(&etcd, "--user=root:secret role revoke-permission app lost").await.unwrap();
        let response = watch.next().await.unwrap().unwrap();
        assert_eq!((response.watch_id, response.canceled, response.created), (0, true, false));
        assert!(response.cancel_reason.ends_with("permission denied"), "{response:?}");
        for key in ["lost", "kept"] {
            etcdctl(&etcd, &format!("--user=root:secret put {key} value")).await.unwrap();
        }
        assert_eq!(next_event(&mut watch).await, (1, "kept".to_owned()));

        // Without the follower the copy keeps the user, but the relay stops.
        drop(follower);
        etcdctl(&etcd, "--user=root:secret user delete app").await.unwrap();
        let ended = until("the stream to end", WAIT_TIMEOUT, async || {
            etcdctl(&etcd, "--user=root:secret put kept value").await.unwrap();
            watch.next().await.unwrap().err().ok_or("an event".to_owned())
        })
        .await;
        assert!(ended.to_string().contains("permissions have changed at the source"), "{ended}");
    });
}

#[test]
fn a_local_watch_ends_if_the_follower_stops_after_the_return() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (target, migrate, follower) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE, MIRROR]).await;
        let mut request = pb::WatchCreateRequest { key: "key".into(), ..Default::default() };
        let mut local = target.client().watch(request.clone()).await.unwrap();
        assert!(local.next().await.unwrap().unwrap().created);
        step(&migrate, "return --timeout=30s").await;
        drop(follower);

        request.start_revision = put(target.client(), "key", "").await;
        assert!(local.next().await.unwrap().unwrap_err().to_string().contains("open a new watch"));
        let mut relayed = target.client().watch(request).await.unwrap();
        assert!(relayed.next().await.unwrap().unwrap().created);
        assert_eq!(next_event(&mut relayed).await, (0, "key".into()));
    });
}

#[test]
fn clients_learn_that_the_source_was_rolled_back() {
    test(async |ctx| {
        let mut etcd = started_etcd(ctx).await;
        let (target, migrate, _follower) = follow(ctx, &etcd).await;
        step(&migrate, "forward").await;
        etcd.kill();
        std::fs::remove_dir_all(&etcd.data_dir).unwrap();
        start(&mut etcd).await;
        // A held request would outlast this timeout.
        let client =
            target.client().clone().patient(false).with_call_timeout(std::time::Duration::from_secs(3));
        until("the cause", WAIT_TIMEOUT, async || {
            let found = format!("{:?}", client.value("first".into()).await);
            holds(found.contains("revision went back"), found)
        })
        .await;
    });
}

#[test]
fn watchers_that_stop_reading_delay_no_other_client_and_miss_no_event() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (target, migrate, _follower) = follow(ctx, &etcd).await;
        step(&migrate, "forward").await;
        let mut paused = Vec::new();
        for _ in 0..6 {
            let client = Client::connect([&target.client_url], kvorum_testkit::member::TIMEOUTS).unwrap();
            let mut watch = client
                .watch(pb::WatchCreateRequest { key: "key".into(), ..Default::default() })
                .await
                .unwrap();
            assert!(watch.next().await.unwrap().unwrap().created);
            paused.push(watch);
        }
        // This exceeds a client's window and its relay's backlog together.
        let mut written = Vec::new();
        for _ in 0..30 {
            written.push(put(target.client(), "key", vec![0; 500_000]).await);
        }
        for (index, watch) in paused.iter_mut().take(2).enumerate() {
            if index == 1 {
                step(&migrate, PROMOTE).await;
            }
            let mut seen = Vec::new();
            while seen.len() < written.len() {
                let response = watch.next().await.unwrap().unwrap();
                assert!(!response.created && !response.canceled);
                seen.extend(response.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision));
            }
            assert_eq!(seen, written);
        }
    });
}

#[test]
fn a_source_that_stops_reading_slows_the_client_of_a_relayed_watch() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (target, migrate, _follower) = follow(ctx, &etcd).await;
        step(&migrate, "forward").await;
        crate::daemon::unread::flood_watch(&target, || etcd.pause()).await;
    });
}
