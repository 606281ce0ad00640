//! The rules by which members come and go. What a member answers goes by who leads and for how long the others have
//! been connected, so the timings are such that a stall moves neither.

use std::time::Duration;

use kvorum::client::{Client, Code, Error, Role};
use kvorum::reason::ReasonCode;
use kvorum::types::{LogIndex, MemberId};
use kvorum_testkit::call::{add_member, members, remove_member};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{kvorum_test, server_test};
use kvorum_testkit::load::{put, put_request};
use kvorum_testkit::member::{Member, TIMEOUTS};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use tonic::codegen::http::uri::PathAndQuery;
use tonic_prost::ProstCodec;

use kvorum::proto::etcdserverpb as pb;

const NOT_ENOUGH_STARTED: (&str, Code) =
    ("etcdserver: re-configuration failed due to not enough started members", Code::Unknown);
const UNHEALTHY: (&str, Code) = ("etcdserver: unhealthy cluster", Code::Unavailable);

fn assert_refused<T: std::fmt::Debug>(answer: Result<T, Error>, (text, code): (&str, Code)) {
    let error = answer.expect_err(text);
    assert_eq!((error.text(), error.code()), (Some(text), Some(code)), "{error:?}");
}

fn nobody(number: u8) -> [String; 1] {
    [format!("http://127.9.9.{number}:2380")]
}

/// What is refused whatever the health of the members.
#[test]
fn changes_that_make_no_sense_are_refused() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let learner = add_member(cluster.members[0].client(), &nobody(1)[0], Role::Learner).await;
        let leadership = cluster.leadership().await;
        let client = cluster.members[leadership.leader].client();

        let precondition = Code::FailedPrecondition;
        let taken = [cluster.members[1].peer_url.clone()];
        assert_refused(
            client.add_member(&taken, Role::Voter, None).await,
            ("etcdserver: Peer URLs already exists", precondition),
        );
        assert_refused(
            client.add_member(&nobody(2), Role::Learner, None).await,
            ("etcdserver: too many learner members in cluster", precondition),
        );
        assert_refused(
            client.remove_member(MemberId(1), None).await,
            ("etcdserver: member not found", Code::NotFound),
        );
        assert_refused(
            client.update_member(MemberId(1), &nobody(3), None).await,
            ("etcdserver: member not found", Code::NotFound),
        );
        assert_refused(
            client.promote_member(learner, None).await,
            ("etcdserver: can only promote a learner member which is in sync with leader", precondition),
        );
        // The leader: of another voter that has just fallen behind the lag would be told first.
        assert_refused(
            client.promote_member(leadership.id, None).await,
            ("etcdserver: can only promote a learner member", precondition),
        );
        let bad = ("etcdserver: given member URLs are invalid", Code::InvalidArgument);
        assert_refused(client.add_member(&["127.0.0.1".to_owned()], Role::Voter, None).await, bad);
        assert_refused(client.add_member(&[], Role::Voter, None).await, bad);
        // A learner is no voter: it may always go.
        client.remove_member(learner, None).await.expect("a learner may go");
        assert_refused(
            client.remove_member(learner, None).await,
            ("etcdserver: member not found", Code::NotFound),
        );
    });
}

#[test]
fn strict_reconfiguration_counts_who_has_started() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        // Of five voters two never start: a sixth would need four, to remove a started one would leave two of four.
        add_member(cluster.members[0].client(), &nobody(1)[0], Role::Voter).await;
        add_member(cluster.members[0].client(), &nobody(2)[0], Role::Voter).await;
        let leader = cluster.leadership().await.leader;
        let client = cluster.members[leader].client();
        assert_refused(client.add_member(&nobody(3), Role::Voter, None).await, NOT_ENOUGH_STARTED);
        let follower = cluster.members[(leader + 1) % 3].id().await;
        assert_refused(client.remove_member(follower, None).await, NOT_ENOUGH_STARTED);
        cluster.put("untouched", "yes").await;
        // Those that never started may go, and then all is well again.
        for idle in members(client).await.iter().filter(|member| member.name.is_empty()) {
            client.remove_member(MemberId(idle.id), None).await.expect("who never started may go");
        }
    });
}

#[test]
fn strict_reconfiguration_counts_who_is_connected() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        // Connections must have lasted before they count; one change that is allowed shows that they do.
        let learner = add_member(cluster.members[0].client(), &nobody(1)[0], Role::Learner).await;
        let leader = cluster.leadership().await.leader;
        let client = cluster.members[leader].client().clone();
        client.remove_member(learner, None).await.expect("a learner may go");

        let (down, up) = ((leader + 1) % 3, (leader + 2) % 3);
        let (down_id, up_id) = (cluster.members[down].id().await, cluster.members[up].id().await);
        cluster.members[down].kill();
        // Asked with what is refused in any case: until the leader misses the dead one, the healthy one might go.
        let taken = [cluster.members[up].peer_url.clone()];
        until("the leader to miss the dead member", WAIT_TIMEOUT, async || {
            let error = client.add_member(&taken, Role::Voter, None).await.expect_err("these URLs are taken");
            holds(error.text() == Some(UNHEALTHY.0), &error)
        })
        .await;
        assert_refused(client.remove_member(up_id, None).await, UNHEALTHY);
        assert_refused(client.add_member(&nobody(2), Role::Voter, None).await, UNHEALTHY);
        assert_refused(client.add_member(&nobody(2), Role::Learner, None).await, UNHEALTHY);
        // The dead one may be removed; after that there is room for another.
        client.remove_member(down_id, None).await.expect("the dead one may go");
        client.add_member(&nobody(2), Role::Voter, None).await.expect("a replacement may come");
        client.put(&put_request("still", "serving")).await.expect("two of three serve");
    });
}

#[test]
fn a_removed_member_stops_by_itself_and_does_not_come_back() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let before = cluster.leadership().await;
        let follower = (before.leader + 1) % 3;
        let id = cluster.members[follower].id().await;
        let last = (before.leader + 2) % 3;
        // The leader first: when it goes itself, only the other can tell that it did.
        let leader_and_last = [before.leader, last].map(|at: usize| cluster.members[at].client_url.clone());
        let client = || Client::connect(&leader_and_last, TIMEOUTS).expect("members' URLs are endpoints");
        remove_member(&client(), id).await;
        cluster.members[follower].wait_for_exit().await;
        cluster.members[follower].start();
        cluster.members[follower].wait_for_exit().await;

        // The leader, too: the last one takes over.
        remove_member(&client(), before.id).await;
        cluster.members[before.leader].wait_for_exit().await;
        cluster.members[last].ready().await;
        let list = members(cluster.members[last].client()).await;
        assert_eq!(list.len(), 1, "{list:?}");
        put(cluster.members[last].client(), "alone", "1").await;
    });
}

#[test]
fn an_address_changes_by_update() {
    server_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let before = cluster.leadership().await;
        let moving = (before.leader + 1) % 3;
        let id = cluster.members[moving].id().await;
        cluster.members[moving].stop().await;
        let address = kvorum_testkit::address::Address::claim();
        let urls = [address.peer_url()];
        let leader = cluster.members[before.leader].client().clone();
        leader.update_member(id, &urls, None).await.expect("an address may change");
        let member = &mut cluster.members[moving];
        let old = member.peer_url.clone();
        for flag in &mut member.flags {
            if flag.contains("-peer-urls") {
                *flag = flag.replace(&old, &address.peer_url());
            }
        }
        cluster.start().await;
        cluster.put("at", "the new address").await;
        cluster.assert_equal_stores().await;
    });
}

/// The position of the membership in the log, as a list of members tells it in its header.
async fn membership(member: &Member) -> LogIndex {
    let channel =
        tonic::transport::Endpoint::from_shared(member.client_url.clone()).expect("a URL").connect_lazy();
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.expect("the member accepts");
    let codec = ProstCodec::<pb::MemberListRequest, pb::MemberListResponse>::new();
    let path = PathAndQuery::from_static("/etcdserverpb.Cluster/MemberList");
    let request = tonic::Request::new(pb::MemberListRequest { linearizable: true });
    let answer = grpc.unary(request, path, codec).await.expect("a list is answered");
    let position = answer.metadata().get("kvorum-membership").expect("the header is there");
    LogIndex(position.to_str().expect("it is text").parse().expect("it is a number"))
}

/// Whichever member is asked, and of whatever the change is; who manages the membership is let through.
#[test]
fn a_managed_membership_is_changed_by_its_manager_only() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let flags = vec!["--kvorum-managed-membership".to_owned()];
        let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::steady() }).await;
        let before = cluster.leadership().await;
        let text = "etcdserver: the membership is managed by an operator; edit the \
                    KvorumCluster (spec.replicas, or the annotation kvorum.dev/replace), or set its spec.membership \
                    to Open first";
        let refused = (text, Code::FailedPrecondition);
        for at in [before.leader, (before.leader + 1) % 3] {
            let client = cluster.members[at].client();
            assert_refused(client.add_member(&nobody(1), Role::Voter, None).await, refused);
            assert_refused(client.add_member(&nobody(1), Role::Learner, None).await, refused);
            assert_refused(client.remove_member(before.id, None).await, refused);
            assert_refused(client.promote_member(before.id, None).await, refused);
            assert_refused(client.update_member(before.id, &nobody(1), None).await, refused);
            let state = client.state().await.expect("it tells");
            assert!(state.managed_membership && !state.unsafe_no_fsync, "{state:?}");
        }
        assert_eq!(cluster.leadership().await, before);
        let follower = cluster.members[(before.leader + 1) % 3].client().clone().as_manager();
        let learner = add_member(&follower, &nobody(1)[0], Role::Learner).await;
        follower.update_member(learner, &nobody(2), None).await.expect("its manager may");
        follower.remove_member(learner, None).await.expect("its manager may");
    });
}

/// A member without the flag passes changes on; the leader that has it lets none through.
#[test]
fn a_leader_with_a_managed_membership_refuses_what_others_pass_on() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let leader = cluster.leadership().await.leader;
        let managed = &mut cluster.members[leader];
        managed.kill();
        managed.flags.push("--kvorum-managed-membership".to_owned());
        managed.start();
        managed.ready().await;
        cluster.move_leader_to(leader).await;
        let open = cluster.members[(leader + 1) % 3].client();
        assert!(!open.state().await.expect("it tells").managed_membership);
        let error =
            open.add_member(&nobody(1), Role::Learner, None).await.expect_err("the leader is managed");
        assert!(error.text().unwrap_or_default().contains("managed by an operator"), "{error:?}");
        assert_eq!(error.reason(), Some(ReasonCode::MembershipManaged));
    });
}

#[test]
fn a_change_may_name_the_membership_it_was_decided_on() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let before = cluster.leadership().await;
        let (leader, follower) = (&cluster.members[before.leader], &cluster.members[(before.leader + 1) % 3]);
        let learner = add_member(cluster.members[0].client(), &nobody(1)[0], Role::Learner).await;
        let seen = membership(follower).await;
        // Writes move the log, not the membership.
        cluster.put("beside", "it").await;
        assert_eq!(membership(leader).await, seen);
        leader.client().remove_member(learner, Some(seen)).await.expect("nothing has changed since");
        let now = membership(follower).await;
        assert!(now > seen, "{now} is not behind {seen}");
        for stale in [seen, LogIndex(seen.0 - 1)] {
            let change = follower.client().add_member(&nobody(2), Role::Learner, Some(stale)).await;
            let error = change.expect_err("the membership has moved");
            assert_eq!(error.reason(), Some(ReasonCode::MembershipChanged));
            let text = error.text().unwrap_or_default();
            assert!(text.contains(&format!("it is now at {now}")), "{error:?}");
            assert_eq!(error.code(), Some(Code::FailedPrecondition));
        }
        follower.client().add_member(&nobody(2), Role::Learner, Some(now)).await.expect("it is the newest");
    });
}
