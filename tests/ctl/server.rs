//! A cluster that can begin again, of real etcd or of ours: the same addresses, the same identities, no data.

use kvorum::client::Consistency;
use kvorum::proto::etcdserverpb::LeaseGrantRequest;
use kvorum_testkit::address::Address;
use kvorum_testkit::call::retry;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::TestContext;
use kvorum_testkit::tools::Server;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

/// What a cluster needs to begin again.
pub(super) struct Place(Vec<Address>);

impl Place {
    pub(super) fn new(members: usize) -> Place {
        Place((0..members).map(|_| Address::claim()).collect())
    }

    /// Starts all members without data and waits until nothing of their own is left to be written.
    pub(super) async fn begin(&self, ctx: &TestContext, server: &Server) -> Asked {
        // Lines tell of the leader, so nobody else may come to lead between them. One alone keeps its place.
        let timing = if self.0.len() > 1 { ClusterConfig::steady() } else { ClusterConfig::default() };
        let plan = ClusterConfig {
            server: server.clone(),
            members: self.0.len(),
            // Nobody pulls the plug.
            flags: vec!["--unsafe-no-fsync".to_owned(), "--bcrypt-cost=4".to_owned()],
            ..timing
        };
        let mut cluster = Cluster::prepare_at(ctx, plan, &self.0);
        cluster.start().await;
        until("the members to be under their final names and version", WAIT_TIMEOUT, async || {
            for member in &cluster.members {
                is_settled(&cluster, member).await?;
            }
            Ok(())
        })
        .await;
        Asked(cluster)
    }
}

async fn is_settled(cluster: &Cluster, member: &kvorum_testkit::member::Member) -> Result<(), String> {
    let client = member.client();
    let version = client.http_get("/version").await.map_err(|error| error.to_string())?.text();
    holds(version.contains("\"etcdcluster\":\"3.7.0\""), &version)?;
    let list = client.members(Consistency::Serializable).await.map_err(|error| error.to_string())?.members;
    let named = list.iter().all(|member| !member.name.is_empty());
    holds(named && list.len() == cluster.members.len(), &list)
}

/// A running cluster; it ends with this value.
pub(super) struct Asked(Cluster);

impl Asked {
    /// As `--endpoints` takes them.
    pub(super) fn endpoints(&self) -> Vec<String> {
        self.0.members.iter().map(|member| endpoint(&member.client_url)).collect()
    }

    pub(super) async fn grant_lease(&self, id: i64) {
        self.0.client().call(&LeaseGrantRequest { id, ttl: 3600 }).await.expect("the lease is granted");
    }

    /// Kills all members and starts them again with their data.
    pub(super) async fn restart(&mut self) {
        self.0.members.iter_mut().for_each(|member| member.kill());
        self.0.start().await;
    }

    /// Waits until the first member has exactly this many watchers.
    pub(super) async fn wait_for_watchers(&self, count: usize) {
        until("the watchers", WAIT_TIMEOUT, async || {
            let page =
                self.0.members[0].client().http_get("/metrics").await.map_err(|error| error.to_string())?;
            let page = String::from_utf8_lossy(&page.body);
            let found = page.lines().find_map(|line| line.strip_prefix("etcd_debugging_mvcc_watcher_total "));
            holds(found.and_then(|value| value.parse().ok()) == Some(count), found)
        })
        .await;
    }

    pub(super) fn first_peer_url(&self) -> &str {
        &self.0.members[0].peer_url
    }

    /// The members' identities in the order of the member list.
    pub(super) async fn member_ids(&self) -> Vec<u64> {
        let client = self.0.client();
        let list = retry(async || client.members(Consistency::Serializable).await).await;
        list.expect("a list is answered").members.iter().map(|member| member.id).collect()
    }

    /// Identity and endpoint of each member, the leader first.
    pub(super) async fn leader_first(&mut self) -> Vec<(u64, String)> {
        let leader = self.0.leadership().await.id.0;
        let mut found = Vec::new();
        for member in &self.0.members {
            let id = member.id().await.0;
            found.push((id != leader, id, endpoint(&member.client_url)));
        }
        found.sort();
        found.into_iter().map(|(_, id, endpoint)| (id, endpoint)).collect()
    }
}

fn endpoint(url: &str) -> String {
    url.trim_start_matches("http://").to_owned()
}
