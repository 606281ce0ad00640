//! TLS between members.

use kvorum::client::{Names, Role};
use kvorum_testkit::address::Address;
use kvorum_testkit::call::{add_member, members, retry};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::{Load, put};
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use super::{Https, LIMIT, start_member, tls_flags, wait_for_log};
use crate::certificates::Authority;
use crate::srv::Dns;

fn set_peer_url(member: &mut Member, url: String) {
    member
        .flags
        .extend([format!("--listen-peer-urls={url}"), format!("--initial-advertise-peer-urls={url}")]);
    member.peer_url = url;
}

/// Gives the member a certificate for its own address and for 127.0.0.1, from which it dials.
fn add_certificate(member: &mut Member, ca: &Authority) {
    let url = kvorum_core::host_url::HostUrl::parse(&member.peer_url).unwrap();
    member.flags.extend(tls_flags("peer-", ca, &ca.issue(&member.name, &[url.host(), "127.0.0.1"])));
}

#[test]
fn a_cluster_moves_to_https_under_load_and_then_adds_a_member() {
    kvorum_test(LIMIT, async |ctx| {
        let ca = Authority::new(ctx.dir(), "ca");
        let flags = ["--snapshot-count=20", "--snapshot-catchup-entries=5", "--strict-reconfig-check=false"];
        let mut cluster = Cluster::prepare(
            ctx,
            ClusterConfig { flags: flags.map(String::from).into(), ..ClusterConfig::default() },
        );
        cluster.members.iter_mut().for_each(|member| add_certificate(member, &ca));
        cluster.start().await;
        let (load, client) = (Load::start(&cluster, 1), cluster.client());
        for (index, member) in cluster.members.iter_mut().enumerate() {
            let (id, urls) = (member.id().await, [member.peer_url.replace("http:", "https:")]);
            let update = async || retry(async || client.update_member(id, &urls, None).await).await.unwrap();
            // Either order works.
            if index != 1 {
                update().await;
            }
            member.stop().await;
            set_peer_url(member, urls[0].clone());
            member.start();
            member.ready().await;
            if index == 1 {
                update().await;
            }
            load.wait_for_writes(20, WAIT_TIMEOUT).await;
        }
        load.verify(&mut cluster).await;
        assert!(members(&client).await.iter().all(|member| member.peer_ur_ls[0].starts_with("https:")));

        let joining = cluster.prepare_joining();
        add_certificate(joining, &ca);
        let (plain, secure) = (joining.peer_url.clone(), joining.peer_url.replace("http:", "https:"));
        joining.flags.iter_mut().for_each(|flag| *flag = flag.replace(&plain, &secure));
        add_member(&client, &secure, Role::Voter).await;
        cluster.start().await;
        // This is larger than the TLS and socket buffers.
        put(cluster.members[3].client(), "large", &"x".repeat(1 << 20)).await;
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn peers_bootstrap_over_unix_sockets_and_auto_tls() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig::default());
        let urls =
            ["unix://m0.sock", "unixs://m1:1", &cluster.members[2].peer_url.replace("http:", "https:")];
        let initial = format!("--initial-cluster=m0={},m1={},m2={}", urls[0], urls[1], urls[2]);
        for (member, url) in cluster.members.iter_mut().zip(urls) {
            set_peer_url(member, url.to_owned());
            member.flags.extend([initial.clone(), "--peer-auto-tls".to_owned()]);
        }
        cluster.start().await;
        for member in &cluster.members {
            put(member.client(), &member.name, "value").await;
        }
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn a_member_reports_why_its_peer_rejects_its_certificate() {
    kvorum_test(LIMIT, async |ctx| {
        let ca = Authority::new(ctx.dir(), "ca");
        let mut cluster = Cluster::prepare(ctx, ClusterConfig { members: 2, ..ClusterConfig::default() });
        let plain = Vec::from_iter(cluster.members.iter().map(|member| member.peer_url.clone()));
        for member in &mut cluster.members {
            for url in &plain {
                let secure = url.replace("http:", "https:");
                member.flags.iter_mut().for_each(|flag| *flag = flag.replace(url, &secure));
            }
            // The members dial from 127.0.0.1, which these certificates lack.
            let url = kvorum_core::host_url::HostUrl::parse(&member.peer_url).unwrap();
            member.flags.extend(tls_flags("peer-", &ca, &ca.issue(&member.name, &[url.host()])));
            member.start();
        }
        let member = &cluster.members[0];
        let own = kvorum_core::host_url::HostUrl::parse(&member.peer_url).unwrap();
        let expected = format!(
            "it rejects this member's certificate, and logs: x509: certificate is valid for {}, not 127.0.0.1; add \
             the address",
            own.host()
        );
        until("the reason", WAIT_TIMEOUT, async || {
            let summary = member.state().await?.summary();
            holds(summary.contains(&expected), summary)
        })
        .await;
        wait_for_log(&cluster.members[1], "rejected connection on peer endpoint").await;
    });
}

#[test]
fn a_peer_needs_an_allowed_name_and_a_san_for_its_address() {
    kvorum_test(LIMIT, async |ctx| {
        let (address, ca, dns) = (Address::claim(), Authority::new(ctx.dir(), "ca"), Dns::of(".").await);
        dns.load(
            "near.test. 0 IN A 127.0.0.1
             far.test. 0 IN A 127.9.9.9
             1.2.0.192.in-addr.arpa. 0 IN PTR DB-0.db.test.",
        )
        .await;
        let flags = format!("--peer-cert-allowed-cn=peer --kvorum-name-servers={}", dns.at);
        let mut member = start_member(ctx, &address, &ca, &flags).await;
        let is_accepted = async |name, sans: &[&str]| {
            Https::new(&ca, &ca.issue(name, sans)).get(&address, 2380, "/members").await.contains("200 OK")
        };
        for sans in [&[][..], &["127.0.0.1"], &["near.test"], &["127.9.9.9", "far.test", "near.test"]] {
            assert!(is_accepted("peer", sans).await, "{sans:?}");
        }
        for (name, san, logged) in [
            ("other", "127.0.0.1", "client certificate authentication failed"),
            ("peer", "127.9.9.9", "certificate is valid for 127.9.9.9, not 127.0.0.1"),
            ("peer", "far.test", "does not match any of DNSNames"),
            ("peer", "*.b.test", "*.b.test"),
        ] {
            assert!(!is_accepted(name, &[san]).await, "{san}");
            wait_for_log(&member, logged).await;
        }
        // The resolver never asks DNS about a loopback address, so no connection here can match a wildcard.
        assert_eq!(Names::asking([dns.at]).reverse([192, 0, 2, 1].into()).await.unwrap(), ["db-0.db.test"]);
        drop(dns);
        assert!(is_accepted("peer", &["near.test"]).await, "an earlier match outlasts a DNS outage");

        member.kill();
        member.flags.push("--peer-skip-client-san-verification".to_owned());
        member.start();
        member.ready().await;
        assert!(is_accepted("peer", &["127.9.9.9"]).await);
    });
}
