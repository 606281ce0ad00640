//! Three-member clusters that each release left when it was killed under load.
//!
//! `tests/golden/create-cluster.sh` describes the members. The two that start first must transfer a snapshot in the old
//! format before they can commit anything, and they decide whether the uncommitted tail survives.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::address::Address;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::edit::is_in_log;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::until;

use super::{etcdctl, read_json, unpack};

const LIMIT: Duration = Duration::from_secs(240);

/// The members' indexes.
const WITH_TAIL: usize = 0;
const WITHOUT_TAIL: usize = 1;
const BEHIND: usize = 2;

fn read_number(path: &Path) -> i64 {
    fs::read_to_string(path).unwrap().trim().parse().unwrap()
}

async fn claim_addresses(golden: &Path) -> Vec<Address> {
    let mut addresses = Vec::new();
    for host in fs::read_to_string(golden.join("hosts")).unwrap().lines() {
        let claim =
            async || Address::try_claim_recorded(host.parse().unwrap()).ok_or("it is in use".to_owned());
        addresses.push(until(host, LIMIT, claim).await);
    }
    addresses
}

fn assert_has_recorded_data(member: &Member, golden: &Path) {
    let revision = format!("--rev={}", read_number(&golden.join("hashed-revision")));
    let keys = etcdctl(member, &["get", "", "--prefix", &revision]);
    assert_eq!(keys["kvs"], read_json(&golden.join("keys.json"))["kvs"], "{}", member.name);
    let hash = etcdctl(member, &["endpoint", "hashkv", &revision]);
    let expected = read_json(&golden.join("hash.json"));
    for field in ["/0/HashKV/hash", "/0/HashKV/compact_revision"] {
        assert_eq!(
            hash.pointer(field).unwrap(),
            expected.pointer(field).unwrap(),
            "{}: {field}",
            member.name
        );
    }
}

/// Starts `first` together with the member that is behind, and then the third.
async fn assert_opens(ctx: &TestContext, name: &str, first: usize) {
    let golden = unpack(ctx, name);
    let mut cluster = Cluster::prepare_at(ctx, ClusterConfig::default(), &claim_addresses(&golden).await);
    for member in &cluster.members {
        fs::rename(golden.join(&member.name), &member.data_dir).unwrap();
    }
    assert!(is_in_log(&cluster.members[WITH_TAIL].data_dir, "tail/1"));

    cluster.members[first].start();
    cluster.members[BEHIND].start();
    cluster.members[BEHIND].ready().await;
    assert!(cluster.members[BEHIND].log_text().contains("receiving snapshot"));
    let header = etcdctl(&cluster.members[BEHIND], &["get", "any"])["header"].take();
    assert!(header["revision"].as_i64().unwrap() >= read_number(&golden.join("last-revision")));

    cluster.start().await;
    for member in &cluster.members {
        member.wait_for_level(FeatureLevel::LATEST).await;
    }
    // The second round reads what this release has made of the directories.
    for round in ["upgraded", "restarted"] {
        cluster.put("round", round).await;
        cluster.assert_equal_stores().await;
        for member in &cluster.members {
            assert_has_recorded_data(member, &golden);
            let tail = etcdctl(member, &["get", "tail/", "--prefix"])["count"].as_i64();
            assert_eq!(tail, (first == WITH_TAIL).then_some(3), "{}", member.name);
        }
        cluster.members.iter_mut().for_each(Member::kill);
        cluster.start().await;
    }
}

fn assert_opens_with_and_without_its_tail(name: &str) {
    kvorum_test(LIMIT, async |ctx| {
        for first in [WITH_TAIL, WITHOUT_TAIL] {
            assert_opens(ctx, &format!("cluster-{name}"), first).await;
        }
    });
}

macro_rules! recorded {
    ($($test:ident: $name:literal,)*) => {$(
        #[test]
        fn $test() {
            assert_opens_with_and_without_its_tail($name);
        }
    )*};
}

recorded! {
    a_killed_cluster_of_0_1_opens: "0.1",
    a_killed_cluster_of_0_2_opens: "0.2",
    a_killed_cluster_of_0_3_opens: "0.3",
    a_killed_cluster_of_0_4_opens: "0.4",
    a_killed_cluster_of_0_5_opens: "0.5",
    a_killed_cluster_of_0_6_opens: "0.6",
    a_killed_cluster_of_0_6_opens_from_level_0: "0.6-level-0",
    a_killed_cluster_of_0_6_opens_from_level_1: "0.6-level-1",
    a_killed_cluster_of_0_6_opens_from_level_2: "0.6-level-2",
    a_killed_cluster_of_0_6_opens_from_level_3: "0.6-level-3",
    // A new admission would need both other members, so the moved one must still know its old admission.
    a_killed_cluster_of_0_6_opens_with_a_moved_member: "0.6-moved",
    a_killed_cluster_of_0_7_opens: "0.7",
    a_killed_cluster_of_0_7_opens_with_a_moved_member: "0.7-moved",
}
