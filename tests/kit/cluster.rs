//! The members of one cluster, without the operator.

use std::time::Duration;

use kvorum_client::Client;
use kvorum_core::types::{MemberId, Revision};

use crate::address::Address;
use crate::call::retry;
use crate::context::{ClusterDir, TestContext};
use crate::member::{Member, TIMEOUTS};
use crate::tools::{Server, server};
use crate::wait::{WAIT_TIMEOUT, until};

/// The settings that all members share.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// Defaults to the server under test.
    pub server: Server,
    pub members: usize,
    pub heartbeat: Duration,
    pub election: Duration,
    pub flags: Vec<String>,
}

impl Default for ClusterConfig {
    fn default() -> ClusterConfig {
        ClusterConfig {
            server: server(),
            members: 3,
            heartbeat: Duration::from_millis(100),
            election: Duration::from_millis(1000),
            flags: Vec::new(),
        }
    }
}

impl ClusterConfig {
    /// Returns timings with which a stall of several seconds causes no election.
    pub fn steady() -> ClusterConfig {
        ClusterConfig {
            heartbeat: Duration::from_millis(500),
            election: Duration::from_secs(10),
            ..ClusterConfig::default()
        }
    }
}

pub struct Cluster {
    pub members: Vec<Member>,
    pub config: ClusterConfig,
    cluster_dir: ClusterDir,
    addresses: Vec<Address>,
}

/// The leader and the term on which the members agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The index in [`Cluster::members`].
    pub leader: usize,
    pub id: MemberId,
    pub term: u64,
}

impl Cluster {
    /// Returns stopped members that bootstrap a cluster when they start.
    pub fn prepare(ctx: &TestContext, config: ClusterConfig) -> Cluster {
        let addresses: Vec<Address> = (0..config.members).map(|_| Address::claim()).collect();
        Cluster::prepare_at(ctx, config, &addresses)
    }

    /// Like [`Self::prepare`], at given addresses. The same addresses give the same IDs.
    pub fn prepare_at(ctx: &TestContext, config: ClusterConfig, addresses: &[Address]) -> Cluster {
        let initial: Vec<String> = addresses
            .iter()
            .enumerate()
            .map(|(index, address)| format!("m{index}={}", address.peer_url()))
            .collect();
        let mut cluster =
            Cluster { members: Vec::new(), config, cluster_dir: ctx.cluster_dir(), addresses: Vec::new() };
        for address in addresses {
            let flags = vec![
                format!("--initial-cluster={}", initial.join(",")),
                "--initial-cluster-state=new".to_owned(),
                "--initial-cluster-token=stories".to_owned(),
            ];
            cluster.prepare_member(address.clone(), flags);
        }
        cluster
    }

    /// Bootstraps a cluster, and returns once all members serve.
    pub async fn start_new(ctx: &TestContext, config: ClusterConfig) -> Cluster {
        let mut cluster = Cluster::prepare(ctx, config);
        cluster.start().await;
        cluster
    }

    fn prepare_member(&mut self, address: Address, flags: Vec<String>) {
        // Removed members count too, so no name is used twice.
        let name = format!("m{}", self.addresses.len());
        let mut all = Member::url_flags(&name, &address);
        all.push(format!("--heartbeat-interval={}", self.config.heartbeat.as_millis()));
        all.push(format!("--election-timeout={}", self.config.election.as_millis()));
        all.extend(self.config.flags.iter().cloned());
        all.extend(flags);
        self.members.push(Member::new(&self.cluster_dir, &self.config.server, &name, &address, all));
        self.addresses.push(address);
    }

    /// Appends a stopped member with the flags to join the cluster. It is not yet in the member list.
    pub fn prepare_joining(&mut self) -> &mut Member {
        let address = Address::claim();
        let mut initial: Vec<String> =
            self.members.iter().map(|member| format!("{}={}", member.name, member.peer_url)).collect();
        initial.push(format!("m{}={}", self.addresses.len(), address.peer_url()));
        let flags = vec![
            format!("--initial-cluster={}", initial.join(",")),
            "--initial-cluster-state=existing".to_owned(),
        ];
        self.prepare_member(address, flags);
        self.members.last_mut().expect("it was just added")
    }

    /// Starts the members that are stopped, and returns once all serve.
    pub async fn start(&mut self) {
        for member in &mut self.members {
            if !member.is_running() {
                member.start();
            }
        }
        for member in &mut self.members {
            member.ready().await;
        }
    }

    /// Returns a client of all members.
    pub fn client(&self) -> Client {
        Client::connect(self.members.iter().map(|member| &member.client_url), TIMEOUTS)
            .expect("members' URLs are endpoints")
    }

    /// Waits until all running members agree on a leader.
    pub async fn leadership(&mut self) -> Leadership {
        until("the members to agree on a leader", WAIT_TIMEOUT, async || {
            let mut observed = Vec::new();
            let mut leader = None;
            for (index, member) in self.members.iter_mut().enumerate() {
                if !member.is_running() {
                    continue;
                }
                let status = member.status().await.map_err(|error| format!("{}: {error}", member.name))?;
                let own = status.header.map(|header| header.member_id);
                if own == Some(status.leader) {
                    leader = Some(index);
                }
                observed.push((status.leader, status.raft_term));
            }
            match (leader, observed.first()) {
                (Some(leader), Some(&(id, term)))
                    if id != 0 && observed.iter().all(|one| *one == (id, term)) =>
                {
                    Ok(Leadership { leader, id: MemberId(id), term })
                }
                _ => Err(format!("(leader, term): {observed:?}")),
            }
        })
        .await
    }

    /// Transfers the leadership, and returns once all running members know the new leader.
    pub async fn move_leader_to(&mut self, member: usize) -> Leadership {
        let id = self.members[member].id().await;
        until(&format!("{} to lead", self.members[member].name), WAIT_TIMEOUT, async || {
            let now = self.leadership().await;
            if now.leader == member {
                return Ok(now);
            }
            let moved = self.members[now.leader].client().move_leader(id).await;
            Err(format!("{now:?}, leadership transfer: {moved:?}"))
        })
        .await
    }

    /// Waits until a member other than `before.leader` leads in a later term.
    pub async fn next_leader(&mut self, before: Leadership, within: Duration) -> Leadership {
        until("another leader", within, async || {
            let mut observed = Vec::new();
            for (index, member) in self.members.iter_mut().enumerate() {
                if index == before.leader || !member.is_running() {
                    continue;
                }
                let Ok(status) = member.status().await else { continue };
                let own = status.header.map(|header| header.member_id).unwrap_or_default();
                if status.leader == own && status.raft_term > before.term {
                    return Ok(Leadership { leader: index, id: MemberId(own), term: status.raft_term });
                }
                observed.push((status.leader, status.raft_term));
            }
            Err(format!("(leader, term): {observed:?}"))
        })
        .await
    }

    /// Asserts that all running members have the same hash at the latest revision.
    pub async fn assert_equal_stores(&mut self) {
        let client = self.client();
        let latest = retry(async || client.hash_kv(Revision(0)).await).await;
        let revision = latest.expect("a member responds").hash_revision;
        let mut observed = Vec::new();
        for member in &mut self.members {
            if !member.is_running() {
                continue;
            }
            let hash =
                until(&format!("{} to reach revision {revision}", member.name), WAIT_TIMEOUT, async || {
                    member.client().hash_kv(Revision(revision)).await.map_err(|error| error.to_string())
                })
                .await;
            observed.push((member.name.clone(), hash.hash, hash.compact_revision));
        }
        let first = &observed[0];
        let equal = observed.iter().all(|one| (one.1, one.2) == (first.1, first.2));
        assert!(equal, "stores differ at revision {revision}: {observed:?}");
    }
}
