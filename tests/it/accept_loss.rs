//! `recovery.policy: AcceptLoss` and `storage.medium` on the local platform, which has no schedules.

use std::time::Duration;

use kvorum::api::LossSource;
use kvorum::proto::etcdserverpb::RangeRequest;
use kvorum_testkit::call::range;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::put;
use kvorum_testkit::local::{LocalCluster, is_ready, ordinal, voters};
use kvorum_testkit::wait::holds;

const SPEC: &str =
    "replicas: 3, storage: {medium: EmptyDir}, recovery: {policy: AcceptLoss, detectionWindowSeconds: 1}";

fn members(local: &LocalCluster) -> Vec<u32> {
    voters(&local.status().unwrap()).into_iter().map(ordinal).collect()
}

async fn wait_for_loss(local: &LocalCluster, count: i64, source: LossSource) {
    let loss = local.until("the loss to end", async || {
        let status = local.status()?;
        let has_ended =
            is_ready(&status) && status.last_loss.as_ref().is_some_and(|loss| loss.count == count);
        holds(has_ended, &status.conditions).map(|()| status.last_loss.unwrap())
    });
    assert_eq!(loss.await.source, source);
}

#[test]
fn members_without_volumes_come_back_after_each_loss() {
    kvorum_test(Duration::from_secs(300), async |ctx| {
        let key = RangeRequest { key: "key".into(), ..Default::default() };
        let mut local = LocalCluster::start_ready(ctx, &format!("{{{SPEC}}}")).await;
        let written = put(&local.client(&[0, 1, 2]), "key", "value").await;
        local.apply(&format!("{{{SPEC}, snapshotCount: 500}}"), 3).await;
        assert_eq!(members(&local), [3, 4, 5]);
        assert!(!local.member(0).exists(), "the directory of a replaced member stays");

        local.lose_disks(&[3, 4]);
        wait_for_loss(&local, 1, LossSource::Survivor).await;
        let client = local.client(&members(&local));
        let recovered = range(&client, &key).await;
        assert_eq!(recovered.kvs[0].value, "value");
        let recovered = recovered.header.unwrap().revision;
        assert!(recovered > written);

        local.lose_disks(&members(&local));
        wait_for_loss(&local, 2, LossSource::Empty).await;
        let client = local.client(&members(&local));
        let empty = range(&client, &key).await;
        assert!(empty.kvs.is_empty() && empty.header.unwrap().revision > recovered);
        local.stop().await;
    });
}

#[test]
fn one_member_without_a_volume_keeps_its_data_while_tls_is_turned_on_and_off() {
    kvorum_test(Duration::from_secs(300), async |ctx| {
        let (spec, key) = (
            SPEC.replace("replicas: 3", "replicas: 1"),
            RangeRequest { key: "key".into(), ..Default::default() },
        );
        let mut local = LocalCluster::start_ready(ctx, &format!("{{{spec}}}")).await;
        put(&local.client(&[0]), "key", "value").await;
        for tls in ["tls: {allowPlaintextClients: true}", "disable: [tls]"] {
            let before = members(&local);
            assert_eq!(local.apply(&format!("{{{spec}, {tls}}}"), 1).await.last_loss, None);
            assert_ne!(members(&local), before);
            assert_eq!(range(&local.client(&members(&local)), &key).await.kvs[0].value, "value");
        }
        local.stop().await;
    });
}
