//! Tenant quotas on a standby, through the switch and on the way back.

use super::fixture::*;
use super::switch::{MIRROR, PROMOTE, follow, started_etcd, steps};
use crate::tenants::{refusal, set, usage};

#[test]
fn a_quota_applies_only_while_kvorum_is_the_primary() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (target, migrate, follower) = follow(ctx, &etcd).await;
        let client = target.client();
        set(client, "a", 1).await;
        follower.wait_for_revision(put(etcd.client(), "/a/replayed", "").await).await;
        steps(&migrate, &["forward"]).await;
        put(client, "/a/forwarded", "").await;
        steps(&migrate, &[PROMOTE]).await;
        assert_eq!(usage(client, "a").await.keys, 2);
        refusal(client.put(&put_request("/a/new", "")).await.unwrap_err());

        // A change of the limits must not end the way back.
        set(client, "a", 2).await;
        steps(&migrate, &[MIRROR]).await;
        let back = migrate.spawn("return --timeout=30s");
        back.wait_for_line("etcd has no tenant limits").await;
        back.succeed().await;
        follower.wait_for_revision(put(client, "/a/new", "").await).await;
        assert_eq!(usage(client, "a").await.keys, 3);
    });
}
