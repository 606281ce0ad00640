//! Snapshots that Kvorum saves.

use kvorum::client::Client;
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::member::TIMEOUTS;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use super::fixture::*;

#[test]
fn etcd_and_kvorum_restore_history_leases_and_auth() {
    test(async |ctx| {
        let mut source = single(ctx, "kvorum");
        start(&mut source).await;
        let empty = save(&source).await;
        assert_eq!(hash(&restored(ctx, "etcdutl", "etcd", &empty, "").await).await, hash(&source).await);

        populate(&source).await;
        let file = save(&source).await;
        let status = run(&format!("etcdutl snapshot status {file}")).await.unwrap();
        assert!(status.contains(", 10, 330, ") && status.ends_with("3.7.0\n"), "{status}");
        for (tool, server) in [("etcdutl", "etcd"), ("etcdctl-3.5", "etcd-3.5"), ("kvorumctl", "kvorum")] {
            let copy = restored(ctx, tool, server, &file, "").await;
            assert_populated(&copy, &source).await;
            // bbolt must be able to rebalance and free the pages that Kvorum wrote.
            etcdctl(&copy, "del bulk/ --prefix").await;
            etcdctl(&copy, "compact 12 --physical").await;
            let status = run(&format!("etcdutl snapshot status {}", save(&copy).await)).await.unwrap();
            assert!(status.contains(", 12, 1, "), "{server}: {status}");
        }
    });
}

#[test]
fn alarms_survive_the_move_to_etcd_and_back() {
    test(async |ctx| {
        let mut member = single(ctx, "kvorum");
        start(&mut member).await;
        let (action, alarm) =
            (pb::alarm_request::AlarmAction::Activate.into(), pb::AlarmType::Nospace.into());
        member.client().call(&pb::AlarmRequest { action, alarm, member_id: 42 }).await.unwrap();
        for (tool, server) in [("etcdutl", "etcd"), ("kvorumctl", "kvorum")] {
            let file = save(&member).await;
            member = single(ctx, server);
            restore(tool, &file, &member, "").await.unwrap();
            member.start();
            let listed = until("the alarm list", WAIT_TIMEOUT, async || {
                member.client().alarms().await.map_err(|error| error.to_string())
            });
            assert_eq!(listed.await.alarms, [pb::AlarmMember { member_id: 42, alarm }]);
        }
        assert_fails(try_etcdctl(&member, "put k v").await, "database space exceeded");
        etcdctl(&member, "alarm disarm").await;
        etcdctl(&member, "put k v").await;
    });
}

#[test]
fn slow_saves_are_limited_and_isolated_from_writes() {
    test(async |ctx| {
        let mut member = single(ctx, "kvorum");
        start(&mut member).await;
        // The snapshot must be larger than the flow-control window.
        let put = pb::PutRequest { key: "k".into(), value: vec![1; 1 << 20].into(), ..Default::default() };
        for _ in 0..24 {
            member.client().put(&put).await.unwrap();
        }
        let open = async || Client::connect([&member.client_url], TIMEOUTS).unwrap().snapshot().await;
        let mut streams = Vec::new();
        for _ in 0..4 {
            streams.push(open().await.unwrap());
        }
        let file = ctx.dir().join("slow.db").display().to_string();
        let Err(error) = open().await else { panic!("a fifth snapshot was admitted") };
        assert!(
            error.may_retry_read() && error.to_string().contains("already sending 4 snapshots"),
            "{error}"
        );
        streams.pop();
        // etcdctl retries until the slot is free.
        etcdctl(&member, &format!("snapshot save {file}")).await;
        let slot =
            until("a free slot", WAIT_TIMEOUT, async || open().await.map_err(|error| error.to_string()));
        streams.push(slot.await);

        let [before, ..] = hash(&member).await;
        etcdctl(&member, "del k").await;
        etcdctl(&member, "compact 26 --physical").await;
        let mut bytes = Vec::new();
        while let Some(chunk) = streams[0].next().await {
            bytes.extend_from_slice(&chunk.unwrap().blob);
        }
        std::fs::write(&file, bytes).unwrap();
        assert_eq!(run(&format!("etcdutl hashkv {file}")).await.unwrap(), format!("{before}, 25, -1\n"));
        drop(streams);
        until("the abandoned saves to end", WAIT_TIMEOUT, async || {
            let ended = member.log_text().matches("the client disconnected").count();
            holds(ended == 4, ended)
        })
        .await;
    });
}
