//! Members whose peer URLs resolve slowly, partly or late.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hickory_server::proto::op::Message;
use hickory_server::proto::rr::RecordType;
use kvorum::client::Names;
use tokio::net::UdpSocket;

use super::{LIMIT, wrap};
use crate::common::address::{Address, PEER_PORT};
use crate::common::bench::{Bench, Turn, our_story};
use crate::common::cluster::{Cluster, Plan};
use crate::common::member::{Member, PATIENCE};
use crate::common::wait::{holds, until};
use crate::srv::Dns;

/// Starts a DNS proxy that delays each query by `delay`, or drops it if that returns `None`.
async fn faulty_proxy(upstream: SocketAddr, delay: fn(RecordType) -> Option<Duration>) -> SocketAddr {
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
fn named_cluster(bench: &Bench, name_server: SocketAddr) -> (Cluster, [Address; 3]) {
    let addresses = std::array::from_fn(|_| Address::claim());
    let plan = Plan { flags: vec![format!("--kvorum-name-servers={name_server}")], ..Plan::default() };
    let mut cluster = Cluster::prepare_at(bench, plan, &addresses);
    let flags = cluster.members.iter_mut().flat_map(|member| &mut member.flags);
    for flag in flags.filter(|flag| flag.starts_with("--initial-")) {
        for address in &addresses {
            *flag = flag.replace(&address.peer_url(), &format!("http://{}:{PEER_PORT}", host(address)));
        }
    }
    (cluster, addresses)
}

async fn bootstrap_and_restart(bench: &Bench, delay: fn(RecordType) -> Option<Duration>) {
    let dns = Dns::start().await;
    let proxy = faulty_proxy(dns.at, delay).await;
    let (mut cluster, addresses) = named_cluster(bench, proxy);
    for address in &addresses {
        dns.load(&format!("{}. 0 IN A {}", host(address), address.ip())).await;
    }
    let (names, start) = (Names::asking([proxy]), Instant::now());
    let known = host(&addresses[0]);
    let (found, missing) = tokio::join!(names.addresses(&known), names.addresses("missing.cluster.test"));
    assert_eq!(found.unwrap(), [addresses[0].ip()]);
    assert_eq!(missing.unwrap_err().kind(), std::io::ErrorKind::NotFound);
    assert!(start.elapsed() < Duration::from_secs(5), "a lookup waited for a query to time out");

    cluster.start().await;
    let revision = cluster.put("key", "before").await;
    cluster.members.iter_mut().for_each(Member::kill);
    cluster.start().await;
    assert!(cluster.put("key", "after").await > revision);
}

#[test]
fn a_cluster_starts_with_slow_dns() {
    our_story(Turn::Shared, LIMIT, async |bench| {
        bootstrap_and_restart(bench, |_| Some(Duration::from_millis(1200))).await;
    });
}

#[test]
fn a_cluster_starts_if_aaaa_queries_are_dropped() {
    our_story(Turn::Shared, LIMIT, async |bench| {
        bootstrap_and_restart(bench, |kind| (kind != RecordType::AAAA).then_some(Duration::ZERO)).await;
    });
}

#[test]
fn running_members_see_changes_to_the_hosts_file() {
    our_story(Turn::Shared, LIMIT, async |bench| {
        if !std::process::Command::new("unshare").args(["-rm", "true"]).status().unwrap().success() {
            return bench.note("skipped: this user cannot create a mount namespace");
        }
        let dns = Dns::start().await;
        let (mut cluster, addresses) = named_cluster(bench, dns.at);
        let hosts = bench.folder().join("hosts");
        fs::write(&hosts, "").unwrap();
        for member in &mut cluster.members {
            let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
            wrap(member, &["unshare", "-rm", "sh", "-c", script, hosts.to_str().unwrap()]);
            member.start();
            until("a lookup to fail", PATIENCE, async || {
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
