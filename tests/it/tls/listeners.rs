//! The listeners of one member.

use std::fs;

use kvorum::client::{Client, Identity, Names, Tls};
use kvorum_testkit::address::Address;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::put;
use kvorum_testkit::member::{Member, TIMEOUTS};
use kvorum_testkit::tools::server;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{Https, LIMIT, start_member, wait_for_log};
use crate::certificates::{Authority, Papers};

fn grpc_client(url: &str, ca: &Authority, Papers { certificate, key }: Papers) -> Client {
    let tls =
        Tls { ca: Some(ca.file.clone()), identity: Some(Identity { certificate, key }), ..Tls::default() };
    Client::connect_with(tls, Names::default(), [url], TIMEOUTS).unwrap()
}

/// GHSA-3wh4-j44w-pg92.
#[test]
fn every_listener_rejects_a_revoked_certificate_despite_an_earlier_session() {
    kvorum_test(LIMIT, async |ctx| {
        let (address, ca, crl) = (Address::claim(), Authority::new(ctx.dir(), "ca"), ctx.dir().join("crl"));
        fs::write(&crl, ca.revocation_list(&[])).unwrap();
        let flags = format!(
            "--client-crl-file=../crl --peer-crl-file=../crl --listen-client-http-urls=https://{}:2382",
            address.ip()
        );
        let member = start_member(ctx, &address, &ca, &flags).await;
        let other = Https::new(&ca, &ca.issue("other", &[]));
        for version in rustls::ALL_VERSIONS {
            let client = Https::with_version(&ca, &ca.issue("client", &[]), version);
            // Port 2379 serves only gRPC.
            for (port, status) in [(2379, "HTTP/1.0"), (2380, "200 OK"), (2381, "200 OK"), (2382, "200 OK")] {
                fs::write(&crl, ca.revocation_list(&[])).unwrap();
                client.expect(&address, port, status).await;
                for contents in [ca.revocation_list(&["client"]), b"damaged".to_vec()] {
                    fs::write(&crl, contents).unwrap();
                    client.expect(&address, port, "CertificateRevoked").await;
                    other.expect(&address, port, status).await;
                }
            }
        }
        for endpoint in ["client", "peer", "metrics"] {
            wait_for_log(&member, &format!("rejected connection on {endpoint} endpoint")).await;
        }
        wait_for_log(&member, "crl is not a certificate revocation list").await;
        let series = [
            r#"kvorum_tls_reload_failed{file="../crl"} 1"#,
            r#"kvorum_tls_handshake_failures_total{listener="peer"} 4"#,
            "kvorum_tls_certificate_expiry_timestamp_seconds{",
        ];
        until("the TLS metrics", WAIT_TIMEOUT, async || {
            let metrics = other.get(&address, 2381, "/metrics").await;
            series.iter().try_for_each(|line| holds(metrics.contains(line), line))
        })
        .await;
    });
}

#[test]
fn a_ca_is_rotated_without_a_restart() {
    kvorum_test(LIMIT, async |ctx| {
        let address = Address::claim();
        let [old, new] = ["old", "new"].map(|name| Authority::new(ctx.dir(), name));
        let member = start_member(ctx, &address, &old, "--host-whitelist=other.test").await;
        let connected = grpc_client(&format!("https://{}:2379", address.ip()), &old, old.issue("grpc", &[]));
        put(&connected, "over", "TLS").await;
        put(member.client(), "over", "plain text").await;
        // The host whitelist applies only without TLS.
        assert!(!member.client().http_get("/version").await.unwrap().is_success());

        let (old_identity, new_identity) = (old.issue("a", &[]), new.issue("b", &[]));
        let clients = [
            Https::new(&old, &old_identity),
            Https::new(&old, &new_identity),
            Https::new(&new, &old_identity),
            Https::new(&new, &new_identity),
        ];
        let expect = async |outcomes: [&str; 4]| {
            for (client, outcome) in clients.iter().zip(outcomes) {
                for port in [2379, 2380, 2381] {
                    client.expect(&address, port, outcome).await;
                }
            }
        };
        expect(["200 OK", "UnknownCA", "UnknownIssuer", "UnknownIssuer"]).await;
        fs::write(&old.file, [&old, &new].map(|ca| fs::read(&ca.file).unwrap()).concat()).unwrap();
        expect(["200 OK", "200 OK", "UnknownIssuer", "UnknownIssuer"]).await;
        new.issue("server", &["localhost"]);
        fs::copy(&new.file, &old.file).unwrap();
        expect(["UnknownIssuer", "UnknownIssuer", "UnknownCA", "200 OK"]).await;
        put(&connected, "over", "the old connection").await;
    });
}

/// GHSA-6vch-q96h-7gc3.
#[test]
fn stalled_handshakes_are_limited_and_block_no_other_client() {
    kvorum_test(LIMIT, async |ctx| {
        let (address, ca) = (Address::claim(), Authority::new(ctx.dir(), "ca"));
        let member = start_member(ctx, &address, &ca, "").await;
        let client = Https::new(&ca, &ca.issue("client", &[]));
        for port in [2379, 2380] {
            let mut stalled = Vec::new();
            for _ in 0..512 {
                let mut socket = TcpStream::connect((address.ip(), port)).await.unwrap();
                socket.write_all(&[0x16, 3, 1]).await.unwrap();
                stalled.push(socket);
            }
            client.expect(&address, port, "200 OK").await;
            assert_eq!(stalled[0].read(&mut [0]).await.unwrap_or(0), 0);
        }
        wait_for_log(&member, "handshake was aborted because").await;
    });
}

/// Returns a ClientHello that supports ECDSA with P-256.
fn client_hello(minor_version: u8, suite: u16) -> Vec<u8> {
    let extensions = [0, 22, 0, 10, 0, 4, 0, 2, 0, 23, 0, 11, 0, 2, 1, 0, 0, 13, 0, 4, 0, 2, 4, 3];
    let body =
        [&[3, minor_version][..], &[7; 32], &[0, 0, 2], &suite.to_be_bytes(), &[1, 0], &extensions].concat();
    let length = u8::try_from(body.len()).unwrap();
    [&[0x16, 3, 1, 0, length + 4, 1, 0, 0, length][..], &body].concat()
}

#[test]
fn weak_ciphers_and_old_versions_are_refused_even_if_configured() {
    const ALERT: u8 = 0x15;
    const HANDSHAKE: u8 = 0x16;
    kvorum_test(LIMIT, async |ctx| {
        let (address, ca) = (Address::claim(), Authority::new(ctx.dir(), "ca"));
        let flag = "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_RC4_128_SHA";
        let member = start_member(ctx, &address, &ca, flag).await;
        wait_for_log(&member, "skipping unsupported cipher suites").await;
        for (name, minor_version, suite, expected) in [
            ("listed", 3, 0xc02b, HANDSHAKE),
            ("not listed", 3, 0xc02c, ALERT),
            ("RC4", 3, 0xc007, ALERT),
            ("CBC", 3, 0xc009, ALERT),
            ("TLS 1.1", 2, 0xc02b, ALERT),
        ] {
            for port in [2379, 2380, 2381] {
                let mut socket = TcpStream::connect((address.ip(), port)).await.unwrap();
                socket.write_all(&client_hello(minor_version, suite)).await.unwrap();
                assert_eq!(socket.read_u8().await.unwrap(), expected, "{name} on port {port}");
            }
        }
        let plain = Client::connect([address.peer_url()], TIMEOUTS).unwrap();
        assert!(plain.http_get("/version").await.is_err());
        wait_for_log(&member, "first record does not look like a TLS handshake").await;
    });
}

#[test]
fn a_unix_socket_serves_both_schemes_and_replaces_only_a_stale_socket() {
    kvorum_test(LIMIT, async |ctx| {
        let (address, ca) = (Address::claim(), Authority::new(ctx.dir(), "ca"));
        let flag = format!(
            "--listen-client-urls={},unix://../localhost:1,unixs://../localhost:1",
            address.client_url()
        );
        let mut member = start_member(ctx, &address, &ca, &flag).await;
        member.kill();
        member.start();
        member.ready().await;

        let second = Address::claim();
        for (path, expected) in [("localhost:1", "in use"), ("ca.pem", "is not a socket")] {
            let flags = [
                Member::url_flags("second", &second),
                vec![format!("--listen-client-urls=unix://../{path}")],
            ];
            let mut refused = Member::new(&ctx.cluster_dir(), &server(), "second", &second, flags.concat());
            refused.start();
            assert_eq!(refused.wait_for_exit().await.code(), Some(1));
            assert!(refused.log_text().contains(expected), "{path}");
        }

        let socket = ctx.dir().join("localhost:1");
        let url = |scheme| format!("{scheme}://{}", socket.display());
        put(&Client::connect([url("unix")], TIMEOUTS).unwrap(), "over", "unix").await;
        put(&grpc_client(&url("unixs"), &ca, ca.issue("client", &[])), "over", "unixs").await;
        member.stop().await;
        assert!(!socket.exists());
    });
}
