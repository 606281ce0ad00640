//! Tenants in a cluster that still has members of an earlier release.

use kvorum::reason::ReasonCode;
use kvorum_proto::kvorumpb::{Tenant, TenantSetRequest};
use kvorum_testkit::call::retry;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::put_request;
use kvorum_testkit::tools::server;

use crate::old_server;
use crate::server::{LIMIT, cluster_of, restart_with};

#[test]
fn both_releases_enforce_the_tenants_that_either_has_set() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, old_server()).await;
        restart_with(&mut cluster.members[0], server()).await;
        for (leader, name) in [(0, "new"), (1, "old")] {
            cluster.move_leader_to(leader).await;
            let prefix = format!("/{name}/").into();
            let tenant = Tenant { name: name.into(), prefix, quota_bytes: Some(1000), ..Tenant::default() };
            let set = TenantSetRequest { tenant: Some(tenant) };
            retry(async || cluster.members[leader].client().call(&set).await).await.unwrap();
            let key = format!("/{name}/key");
            for client in cluster.members.iter().map(|member| member.client()) {
                retry(async || client.put(&put_request(&key, "fits")).await).await.unwrap();
                let large = put_request(&key, &"x".repeat(2000));
                let error = retry(async || client.put(&large).await).await.unwrap_err();
                assert_eq!(error.reason(), Some(ReasonCode::TenantQuotaExceeded), "{error}");
            }
        }
        cluster.assert_equal_stores().await;
    });
}
