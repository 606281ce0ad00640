//! How members come to a cluster: all at once, or one by one.

use std::time::{Duration, Instant};

use kvorum::client::{Consistency, Role};
use kvorum::reason::ReasonCode;
use kvorum_testkit::address::{Address, Port};
use kvorum_testkit::call::{add_member, members, promote_member, range};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test, server_test};
use kvorum_testkit::load::put;
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::{self, Server};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::discovery::says;

/// What a cluster calls itself: its ID, and name and ID of each member in the order of the list.
pub(crate) type Identities = (u64, Vec<(String, u64)>);

#[test]
fn a_member_alone_leads_first_in_the_second_term_and_in_the_next_after_each_start() {
    server_test(Duration::from_secs(60), async |ctx| {
        // A vote that the disk holds up for a whole election timeout is followed by another.
        let election = Duration::from_secs(5);
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, election, ..ClusterConfig::steady() }).await;
        for term in [2, 3] {
            cluster.start().await;
            let status = cluster.members[0].status().await.expect("it answers");
            let header = status.header.expect("every answer has a header");
            assert_eq!((status.raft_term, header.raft_term), (term, term));
            cluster.members[0].stop().await;
        }
    });
}

#[test]
fn three_new_members_elect_at_once_and_lead_in_the_second_term() {
    server_test(Duration::from_secs(60), async |ctx| {
        // A vote is waited for for a quarter of it, and costs the voter a sync.
        let plan = ClusterConfig { election: Duration::from_secs(20), ..ClusterConfig::steady() };
        let begun = Instant::now();
        let mut cluster = Cluster::start_new(ctx, plan).await;
        ctx.measure("the bootstrap", begun.elapsed(), cluster.config.election);
        // Who is ready has told the others where clients find it.
        let list = members(cluster.members[2].client()).await;
        assert!(list.iter().all(|member| !member.client_ur_ls.is_empty()), "{list:?}");
        assert_eq!(cluster.leadership().await.term, 2);
    });
}

/// The lines that users of etcd know, as they stand in its clustering guide.
fn founding_lines(ctx: &TestContext, server: &Server, addresses: &[Address], ports: &[Port]) -> Vec<Member> {
    let initial: Vec<String> = addresses
        .iter()
        .enumerate()
        .map(|(at, address)| format!("infra{at}={}", address.peer_url()))
        .collect();
    let initial = initial.join(",");
    let line = |at: usize| {
        let (client, peer, port) = (addresses[at].client_url(), addresses[at].peer_url(), ports[at].number);
        let line = format!(
            "-name infra{at} -initial-advertise-peer-urls {peer} -listen-peer-urls {peer} \
             -listen-client-urls {client},http://127.0.0.1:{port} -advertise-client-urls {client} \
             -initial-cluster-token etcd-cluster-1 -initial-cluster {initial} -initial-cluster-state new"
        );
        line.split_whitespace().map(str::to_owned).collect()
    };
    let cluster_dir = ctx.cluster_dir();
    (0..addresses.len())
        .map(|at| Member::new(&cluster_dir, server, &format!("infra{at}"), &addresses[at], line(at)))
        .collect()
}

pub(crate) async fn identities(member: &Member) -> Identities {
    until("all members to have told their names", WAIT_TIMEOUT, async || {
        let list =
            member.client().members(Consistency::Linearizable).await.map_err(|error| error.to_string())?;
        let named =
            list.members.iter().all(|member| !member.name.is_empty() && !member.client_ur_ls.is_empty());
        holds(named, &list)?;
        let cluster = list.header.unwrap_or_default().cluster_id;
        Ok((cluster, list.members.into_iter().map(|member| (member.name, member.id)).collect()))
    })
    .await
}

/// Founds a cluster by those lines, asks it who it is, and ends it.
async fn found_and_ask(
    ctx: &TestContext,
    server: &Server,
    addresses: &[Address],
    ports: &[Port],
) -> Identities {
    let mut members = founding_lines(ctx, server, addresses, ports);
    members.iter_mut().for_each(Member::start);
    for member in &mut members {
        member.ready().await;
    }
    let seen = identities(&members[0]).await;
    for member in &members {
        assert_eq!(identities(member).await, seen, "{}", member.name);
    }
    seen
}

#[test]
fn the_lines_of_the_guide_found_a_cluster_with_the_ids_that_etcd_gives() {
    server_test(Duration::from_secs(60), async |ctx| {
        let addresses: Vec<Address> = (0..3).map(|_| Address::claim()).collect();
        let ports: Vec<Port> = (0..3).map(|_| Port::claim()).collect();
        let theirs = found_and_ask(ctx, &tools::etcd(), &addresses, &ports).await;
        let ours = found_and_ask(ctx, &ctx.server, &addresses, &ports).await;
        assert_eq!(ours, theirs);
    });
}

#[test]
fn bootstrap_flags_are_ignored_once_there_are_data() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let before = identities(&cluster.members[0]).await;
        cluster.put("kept", "yes").await;
        for member in &mut cluster.members {
            member.stop().await;
        }
        for (at, member) in cluster.members.iter_mut().enumerate() {
            let mut others = vec![
                format!("--initial-cluster={}={},away=http://127.9.9.9:2380", member.name, member.peer_url),
                "--initial-cluster-token=another".to_owned(),
            ];
            others.push(format!("--initial-cluster-state={}", if at == 0 { "existing" } else { "new" }));
            member.flags.retain(|flag| !flag.starts_with("--initial-cluster"));
            member.flags.extend(others);
        }
        cluster.start().await;
        assert_eq!(identities(&cluster.members[0]).await, before);
        assert_eq!(range(&cluster.client(), &crate::range_request("kept")).await.kvs.len(), 1);
    });
}

#[test]
fn a_learner_is_promoted_only_once_the_data_fits_its_quota() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        cluster.put("large", &"v".repeat(1 << 20)).await;
        let follower = (cluster.leadership().await.leader + 1) % 3;
        let client = cluster.members[follower].client().clone();
        let peer_url = cluster.prepare_joining().peer_url.clone();
        let learner = add_member(&client, &peer_url, Role::Learner).await;
        cluster.members[3].flags.push("--quota-backend-bytes=900000".into());
        cluster.members[3].start();
        until("the refusal", WAIT_TIMEOUT, async || {
            let error = client.promote_member(learner, None).await.unwrap_err().to_string();
            holds(error.contains("its space quota is 900000 bytes"), &error)
        })
        .await;
        let operator = client.clone().as_manager();
        until("the refusal of the operator", WAIT_TIMEOUT, async || {
            let error = operator.promote_member(learner, None).await.unwrap_err().to_string();
            holds(error.contains("its space quota is 900000 bytes"), &error)
        })
        .await;
        cluster.put("key", "1").await;

        cluster.members[3].kill();
        cluster.members[3].flags.pop();
        cluster.members[3].start();
        promote_member(&client, learner).await;
        cluster.put("key", "2").await;
        assert!(client.alarms().await.unwrap().alarms.is_empty());
    });
}

#[test]
fn a_learner_with_a_low_quota_is_promoted_without_the_strict_check() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig { members: 1, ..ClusterConfig::steady() });
        cluster.members[0].flags.push("--strict-reconfig-check=false".into());
        cluster.start().await;
        cluster.put("large", &"v".repeat(1 << 20)).await;
        let client = cluster.members[0].client().clone();
        let peer_url = cluster.prepare_joining().peer_url.clone();
        let learner = add_member(&client, &peer_url, Role::Learner).await;
        cluster.members[1].flags.push("--quota-backend-bytes=900000".into());
        cluster.members[1].start();
        promote_member(&client, learner).await;
        let members = client.members(Consistency::Linearizable).await.unwrap().members;
        assert_eq!(members.iter().filter(|member| !member.is_learner).count(), 2);
    });
}

#[test]
fn a_learner_joins_catches_up_and_is_promoted() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        for number in 0..50 {
            cluster.put(&format!("key/{number}"), "value").await;
        }
        let peer_url = cluster.prepare_joining().peer_url.clone();
        let existing = cluster.members[0].client().clone();
        let learner = add_member(&existing, &peer_url, Role::Learner).await;
        cluster.members[3].start();
        // Members that do not lead forward it; until the learner is in step it is refused.
        promote_member(&existing, learner).await;
        cluster.members[3].ready().await;
        assert_eq!(cluster.members[3].id().await, learner);
        cluster.leadership().await;
        cluster.assert_equal_stores().await;
        // The others know before it does.
        let list = until("the new voter to know that it is one", WAIT_TIMEOUT, async || {
            let client = cluster.members[3].client();
            client.members(Consistency::Linearizable).await.map_err(|error| error.to_string())
        })
        .await;
        assert!(list.members.iter().all(|member| !member.is_learner && !member.name.is_empty()), "{list:?}");
    });
}

#[test]
fn a_voter_joins_an_existing_cluster_and_survives_restarts() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        cluster.put("before", "1").await;
        let peer_url = cluster.prepare_joining().peer_url.clone();
        add_member(cluster.members[0].client(), &peer_url, Role::Voter).await;
        cluster.start().await;
        cluster.put("after", "2").await;
        cluster.assert_equal_stores().await;
        cluster.members[1].kill();
        cluster.start().await;
        cluster.put("again", "3").await;
        cluster.assert_equal_stores().await;
    });
}

/// Its flags name those who belonged to the cluster when they were written.
#[test]
fn who_was_added_joins_although_another_has_left_since() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let leader = cluster.leadership().await.leader;
        let client = cluster.members[leader].client().clone();
        let leaves = (leader + 1) % 3;
        let gone = cluster.members[leaves].id().await;
        let peer_url = cluster.prepare_joining().peer_url.clone();
        add_member(&client, &peer_url, Role::Voter).await;
        client.remove_member(gone, None).await.expect("two of three are left");
        cluster.members.remove(leaves).kill();
        cluster.start().await;
        cluster.put("after", "all").await;
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn who_was_never_added_does_not_join() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        let stranger = cluster.prepare_joining();
        stranger.start();
        let status = stranger.wait_for_exit().await;
        assert_eq!(status.code(), Some(1), "{status:?}");
        assert!(stranger.log_text().contains("member count is unequal"), "it does not say why");
        // The cluster is untouched.
        put(cluster.members[0].client(), "still", "serving").await;
    });
}

#[test]
fn a_disk_that_this_release_does_not_understand_is_refused() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        cluster.put("key", "kept").await;
        let member = &mut cluster.members[0];
        member.stop().await;
        let path = member.data_dir.join("member/identity.json");
        let document = std::fs::read_to_string(&path).expect("a member has one");
        let mut document: serde_json::Value = serde_json::from_str(&document).expect("it is JSON");
        let own = document["readableSince"].take();
        document["readableSince"] = "99.1".into();
        std::fs::write(&path, document.to_string()).expect("it is written");
        member.start();
        says(member, "refused", "the data directory needs kvorum 99.1 or later").await;
        let state = member.state().await.expect("the member responds");
        assert_eq!(state.reason_code, Some(ReasonCode::DataTooNew));
        member.stop().await;
        document["readableSince"] = own;
        std::fs::write(&path, document.to_string()).expect("it is written");
        member.start();
        let read = range(member.client(), &crate::range_request("key")).await;
        assert_eq!(read.kvs.len(), 1);
    });
}
