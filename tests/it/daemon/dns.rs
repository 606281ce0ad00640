//! Members whose peer URLs resolve slowly, partly or late.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hickory_server::proto::op::Message;
use hickory_server::proto::rr::RecordType;
use kvorum::client::{Names, Role};
use kvorum_core::host_url::HostUrl;
use kvorum_testkit::address::{Address, PEER_PORT};
use kvorum_testkit::call::add_member;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::load::put;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use tokio::net::UdpSocket;

use super::{LIMIT, wrap};
use crate::srv::Dns;

/// Starts a DNS proxy that delays each query by `delay`, or drops it if that returns `None`.
pub(super) async fn faulty_proxy(
    upstream: SocketAddr,
    delay: fn(RecordType) -> Option<Duration>,
) -> SocketAddr {
    let socket = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut packet = [0; 1500];
        while let Ok((length, client)) = socket.recv_from(&mut packet).await {
            let query = Message::from_vec(&packet[..length]).unwrap();
            let Some(delay) = delay(query.queries[0].query_type()) else { continue };
            let socket = socket.clone();
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                let outgoing = UdpSocket::bind("127.0.0.1:0").await?;
                outgoing.send_to(&packet[..length], upstream).await?;
                let length = outgoing.recv(&mut packet).await?;
                socket.send_to(&packet[..length], client).await
            });
        }
    });
    address
}

fn host(address: &Address) -> String {
    format!("m-{}.cluster.test", address.ip().to_bits())
}

/// Prepares three members that advertise host names to their peers.
fn named_cluster(ctx: &TestContext, name_server: SocketAddr) -> (Cluster, [Address; 3]) {
    let addresses = std::array::from_fn(|_| Address::claim());
    let plan = ClusterConfig {
        flags: vec![format!("--kvorum-name-servers={name_server}")],
        ..ClusterConfig::default()
    };
    let mut cluster = Cluster::prepare_at(ctx, plan, &addresses);
    let flags = cluster.members.iter_mut().flat_map(|member| &mut member.flags);
    for flag in flags.filter(|flag| flag.starts_with("--initial-")) {
        for address in &addresses {
            *flag = flag.replace(&address.peer_url(), &format!("http://{}:{PEER_PORT}", host(address)));
        }
    }
    (cluster, addresses)
}

async fn bootstrap_and_restart(ctx: &TestContext, delay: fn(RecordType) -> Option<Duration>) {
    let dns = Dns::start().await;
    let proxy = faulty_proxy(dns.at, delay).await;
    let (mut cluster, addresses) = named_cluster(ctx, proxy);
    for address in &addresses {
        dns.load(&format!("{}. 0 IN A {}", host(address), address.ip())).await;
    }
    let (names, start) = (Names::asking([proxy]), Instant::now());
    let known = host(&addresses[0]);
    let (found, missing) = tokio::join!(names.addresses(&known), names.addresses("missing.cluster.test"));
    assert_eq!(found.unwrap(), [addresses[0].ip()]);
    assert_eq!(missing.unwrap_err().kind(), std::io::ErrorKind::NotFound);
    ctx.measure("two lookups", start.elapsed(), Duration::from_secs(5));

    cluster.start().await;
    let revision = cluster.put("key", "before").await;
    cluster.members.iter_mut().for_each(Member::kill);
    cluster.start().await;
    assert!(cluster.put("key", "after").await > revision);
}

#[test]
fn a_cluster_starts_with_slow_dns() {
    kvorum_test(LIMIT, async |ctx| {
        bootstrap_and_restart(ctx, |_| Some(Duration::from_millis(1200))).await;
    });
}

#[test]
fn a_cluster_starts_if_aaaa_queries_are_dropped() {
    kvorum_test(LIMIT, async |ctx| {
        bootstrap_and_restart(ctx, |kind| (kind != RecordType::AAAA).then_some(Duration::ZERO)).await;
    });
}

#[test]
fn strict_members_may_advertise_names_for_their_listed_addresses() {
    kvorum_test(LIMIT, async |ctx| {
        let dns = Dns::start().await;
        let flags = vec![format!("--kvorum-name-servers={}", dns.at), "--kvorum-strict-peer-urls".to_owned()];
        let mut cluster = Cluster::prepare(ctx, ClusterConfig { flags, ..ClusterConfig::default() });
        let advertise_name = async |member: &mut Member| {
            let host = format!("{}.cluster.test", member.name);
            let listed = HostUrl::parse(&member.peer_url).unwrap();
            dns.load(&format!("{host}. 0 IN A {}", listed.host())).await;
            member.flags.push(format!("--initial-advertise-peer-urls=http://{host}:{PEER_PORT}"));
        };
        for member in &mut cluster.members {
            advertise_name(member).await;
        }
        cluster.start().await;
        cluster.move_leader_to(0).await;
        cluster.move_leader_to(1).await;

        let joining = cluster.prepare_joining();
        advertise_name(joining).await;
        let url = joining.peer_url.clone();
        add_member(&cluster.client(), &url, Role::Voter).await;
        cluster.start().await;
        for member in &cluster.members {
            put(member.client(), &member.name, "value").await;
            let log = member.log_text();
            assert!(!log.contains("the member list does not have this member"), "{log}");
        }

        cluster.members.iter_mut().for_each(Member::kill);
        cluster.start().await;
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn running_members_see_changes_to_the_hosts_file() {
    kvorum_test(LIMIT, async |ctx| {
        // In a user namespace, root could not enter the private home directory of another user.
        let namespaces = if rustix::process::geteuid().is_root() { "-m" } else { "-rm" };
        if !std::process::Command::new("unshare").args([namespaces, "true"]).status().unwrap().success() {
            return ctx.skip("this user cannot create a mount namespace");
        }
        let dns = Dns::start().await;
        let (mut cluster, addresses) = named_cluster(ctx, dns.at);
        let hosts = ctx.dir().join("hosts");
        fs::write(&hosts, "").unwrap();
        for member in &mut cluster.members {
            let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
            wrap(member, &["unshare", namespaces, "sh", "-c", script, hosts.to_str().unwrap()]);
            member.start();
            until("a lookup to fail", WAIT_TIMEOUT, async || {
                let summary = member.state().await?.summary();
                holds(summary.contains("no records found"), summary)
            })
            .await;
        }
        let lines = addresses.each_ref().map(|address| format!("{} {}\n", address.ip(), host(address)));
        fs::write(&hosts, lines.concat()).unwrap();
        cluster.start().await;
        assert!(cluster.put("key", "value").await > 1);
    });
}
