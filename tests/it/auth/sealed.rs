//! What an anonymous client gets from a standby that holds a copy of a source with auth.

use kvorum_daemon::rpc::gateway::ROUTES;
use kvorum_testkit::cluster::Cluster;
use kvorum_testkit::context::kvorum_test;

use super::routes::request;
use super::{Caller, LIMIT, METHODS, PASSWORD, enable_auth, grpc_path, plan};
use crate::migration::fixture::Migrate;

/// A new RPC must be refused until it is listed here. Begin discards the copy, so it is not called.
const OPEN: &str = "Health/Check Health/Watch Standby/Status Cluster/MemberList Maintenance/Status Auth/AuthStatus \
    Auth/Authenticate";

#[test]
fn every_method_of_a_sealed_standby_refuses_a_stranger() {
    kvorum_test(LIMIT, async |ctx| {
        let source = Cluster::start_new(ctx, plan(1, &[])).await.members.remove(0);
        enable_auth(&source.client_url).await;
        let target = Cluster::start_new(ctx, plan(1, &["--kvorum-standby"])).await;
        let mut migrate = Migrate::new(ctx, &source.client_url, &target.members);
        migrate.environment = vec![("KVORUM_SOURCE_PASSWORD".into(), PASSWORD.into())];
        let follower = migrate.follow("--source-user=root");
        follower.wait_for_revision(2).await;

        let stranger = Caller::anonymous(&target.members[0].client_url);
        let guess = Caller { metadata: Some(("kvorum-import-key", "guess")), ..stranger.clone() };
        let gateway = ROUTES.iter().map(|(route, path)| (Some(*route), path.to_string()));
        for (route, path) in METHODS.iter().map(|method| (None, grpc_path(method))).chain(gateway) {
            let method = path.rsplit('.').next().unwrap();
            for caller in [&stranger, &guess].into_iter().filter(|_| method != "Standby/Begin") {
                let response = match route {
                    Some(route) => caller.http("POST", route, &request(method).to_string()).await.1,
                    None => caller.call(method, request(method)).await.err().unwrap_or_default(),
                };
                let is_refused = response.contains("a protected source") || response.contains("is a standby");
                assert_eq!(
                    is_refused,
                    !OPEN.split(' ').any(|open| open == method),
                    "{method} {route:?}: {response}"
                );
            }
        }
        assert_eq!(stranger.http("POST", "/kvorum/founding/grant/1", "").await.0, 403);
    });
}
