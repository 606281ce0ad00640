//! Ours against real etcd: the same random requests to both, and the answers must be equal: fields, order,
//! revisions, gRPC codes and texts. Identities and URLs are normalised; the Raft term is left out
//! where votes may split.
//!
//! The seed is always the same, so that a landing depends on nothing but what lands; `KVORUM_SEED` sets another,
//! `KVORUM_SEED=new` a new one; `KVORUM_DIFFERENTIAL_SECONDS` sets how long each test goes on (default 25);
//! `KVORUM_TEST_SERVER` names another server to put in our place: real etcd tests the comparison itself.

mod answers;
mod cluster;
mod generate;
mod rounds;
mod services;
mod stories;
mod watches;

use std::time::Duration;

use kvorum_testkit::context::{TestContext, seed_or, server_test};
use kvorum_testkit::tools;

use cluster::Cluster;

/// What a test takes beside its random requests.
const BESIDE: Duration = Duration::from_secs(90);

fn seed(ctx: &TestContext) -> u64 {
    ctx.use_seed(seed_or(1_795_380_235))
}

fn duration() -> Duration {
    let seconds = std::env::var("KVORUM_DIFFERENTIAL_SECONDS").ok();
    Duration::from_secs(seconds.map_or(25, |s| s.parse().expect("KVORUM_DIFFERENTIAL_SECONDS is a number")))
}

/// Ours and etcd, each of `size` members.
async fn pair(ctx: &TestContext, size: usize) -> anyhow::Result<[Cluster; 2]> {
    let (ours, etcd) =
        tokio::join!(Cluster::start(ctx, tools::server(), size), Cluster::start(ctx, tools::etcd(), size));
    Ok([ours?, etcd?])
}

fn tell(test: impl AsyncFnOnce(&TestContext) -> anyhow::Result<()>) {
    server_test(duration() + BESIDE, async |ctx| {
        test(ctx).await.unwrap_or_else(|error| panic!("{error:?}"));
    });
}

#[test]
fn random_requests_to_a_single_member() {
    tell(async |ctx| rounds::run(pair(ctx, 1).await?, seed(ctx), duration()).await);
}

#[test]
fn random_requests_to_three_members() {
    tell(async |ctx| rounds::run(pair(ctx, 3).await?, seed(ctx), duration()).await);
}

#[test]
fn leases_auth_locks_and_gateway() {
    tell(async |ctx| {
        ctx.note(&services::run(pair(ctx, 1).await?, seed(ctx), duration() / 2).await?);
        Ok(())
    });
}

#[test]
fn told_stories_of_a_single_member() {
    tell(async |ctx| stories::single(pair(ctx, 1).await?).await);
}

#[test]
fn told_stories_of_three_members() {
    tell(async |ctx| stories::three(pair(ctx, 3).await?).await);
}
