//! Tenants in a cluster that still has members of an earlier release.

use kvorum::client::Code;
use kvorum::reason::ReasonCode;
use kvorum_core::feature::FeatureLevel;
use kvorum_proto::kvorumpb::{Tenant, TenantGetRequest, TenantListRequest, TenantSetRequest};
use kvorum_testkit::call::retry;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::put_request;
use kvorum_testkit::tools::server;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::Old;
use crate::server::{LIMIT, cluster_of, restart_with};

pub(crate) fn a_tenant_is_refused_until_every_member_enforces_it(old: Old) {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, old.server()).await;
        cluster.put("/a/old", &"x".repeat(2000)).await;
        let tenant =
            Tenant { name: "a".into(), prefix: "/a/".into(), quota_bytes: Some(1000), ..Tenant::default() };
        let set = TenantSetRequest { tenant: Some(tenant) };
        for member in &mut cluster.members[..2] {
            restart_with(member, server()).await;
        }
        for leader in [0, 2] {
            cluster.move_leader_to(leader).await;
            for (member, code) in [(0, Code::FailedPrecondition), (2, Code::Unimplemented)] {
                let error =
                    retry(async || cluster.members[member].client().call(&set).await).await.unwrap_err();
                assert_eq!(error.code(), Some(code), "{error}");
            }
        }
        let client = cluster.members[0].client().clone();
        assert_eq!(
            retry(async || client.call(&TenantListRequest::default()).await).await.unwrap().tenants,
            []
        );
        // The attempts have left nothing that prevents a rollback.
        restart_with(&mut cluster.members[0], old.server()).await;

        for member in [0, 2] {
            restart_with(&mut cluster.members[member], server()).await;
        }
        cluster.members[0].wait_for_level(FeatureLevel::LATEST).await;
        retry(async || client.call(&set).await).await.unwrap();
        for client in cluster.members.iter().map(|member| member.client()) {
            until("the old key to be counted", WAIT_TIMEOUT, async || {
                let response = client.call(&TenantGetRequest { name: "a".into() }).await;
                let usage = response.map_err(|error| error.to_string())?.status.unwrap().usage;
                holds(usage.is_some_and(|usage| usage.keys == 1), usage)
            })
            .await;
            let error = retry(async || client.put(&put_request("/a/new", "")).await).await.unwrap_err();
            assert_eq!(error.reason(), Some(ReasonCode::TenantQuotaExceeded), "{error}");
        }
    });
}

pub(crate) fn both_releases_enforce_the_tenants_that_either_has_set(old: Old) {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = cluster_of(ctx, old.server()).await;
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
