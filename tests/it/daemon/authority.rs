//! Requests whose `:authority` is not a valid URI authority. They are raw frames, because hyper cannot send them.

use std::sync::Arc;

use kvorum_testkit::context::{kvorum_test, server_test};
use kvorum_testkit::load::put_request;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use prost::Message;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;

use super::{HTTP2_PREFACE, LIMIT, authority, single};
use crate::certificates::Authority;
use crate::range_request;

const VALUES: [&str; 11] = [
    // etcd's Go client 3.5.0.
    "#initially=[127.0.0.1:2379]",
    "#initially=[127.0.0.1:2379;127.0.0.2:2379]",
    // Its releases 3.4 and 3.5.1 on a socket.
    "/path/etcd.sock",
    // Python's grpcio.
    "127.0.0.1:2379,127.0.0.2:2379",
    "path%2Fetcd.sock",
    // Other forms that etcd serves.
    "",
    "http://a:2379",
    "::1:2379",
    "a:1;b:2",
    "bücher:1",
    "a:2379/",
];

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

struct RawClient<S> {
    socket: S,
    next_stream: u32,
}

impl<S: AsyncRead + AsyncWrite + Unpin> RawClient<S> {
    async fn new(mut socket: S) -> Self {
        socket.write_all(HTTP2_PREFACE).await.unwrap();
        RawClient { socket, next_stream: 1 }
    }

    /// Returns the body of the response, or `None` if the server resets the stream.
    async fn call(&mut self, block: &[u8], body: &[u8]) -> Option<Vec<u8>> {
        let stream = self.next_stream;
        self.next_stream += 2;
        let frame = |kind, flags, payload: &[u8]| {
            [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload]
                .concat()
        };
        let frames = match body {
            [] => frame(HEADERS, END_HEADERS | END_STREAM, block),
            _ => [frame(HEADERS, END_HEADERS, block), frame(DATA, END_STREAM, body)].concat(),
        };
        self.socket.write_all(&frames).await.unwrap();
        self.socket.flush().await.unwrap();
        let mut response = Vec::new();
        loop {
            let mut header = [0; 9];
            self.socket.read_exact(&mut header).await.expect("the connection stays open");
            let [high, middle, low, kind, flags, id @ ..] = header;
            let mut payload = vec![0; u32::from_be_bytes([0, high, middle, low]) as usize];
            self.socket.read_exact(&mut payload).await.unwrap();
            match kind {
                _ if id != stream.to_be_bytes() => continue,
                RST_STREAM => return None,
                DATA => response.extend(payload),
                _ => {}
            }
            if flags & END_STREAM != 0 {
                return Some(response);
            }
        }
    }

    async fn get(&mut self, host: &str, path: &str, extra: &[(&str, &str)]) -> Option<String> {
        let fields = [(":method", "GET"), (":scheme", "http"), (":path", path), (":authority", host)];
        let body = self.call(&encode(&[&fields, extra].concat()), &[]).await?;
        Some(String::from_utf8(body).unwrap())
    }

    /// Puts `key` twice for each value. The second request consists of indexes into the HPACK table.
    async fn put_with_each_value(&mut self, scheme: &str, key: &str) {
        let message = put_request(key, "v").encode_to_vec();
        let body = [&[0, 0, 0, 0, message.len() as u8], &message[..]].concat();
        for value in VALUES {
            let block = encode(&[
                (":method", "POST"),
                (":scheme", scheme),
                (":path", "/etcdserverpb.KV/Put"),
                (":authority", value),
                ("content-type", "application/grpc"),
            ]);
            for block in [&block[..], b"\xc2\xc1\xc0\xbf\xbe"] {
                assert!(self.call(block, &body).await.is_some(), "{key}: the member rejected {value:?}");
            }
        }
    }
}

/// Encodes short fields as literals that enter the HPACK table.
fn encode(fields: &[(&str, &str)]) -> Vec<u8> {
    let literal = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
    fields.iter().flat_map(|(name, value)| [vec![0x40], literal(name), literal(value)].concat()).collect()
}

fn connector(ca: &Authority) -> TlsConnector {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&ca.file).unwrap()).unwrap();
    let mut config =
        ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config).into()
}

#[test]
fn any_authority_is_served_over_tcp_tls_and_unix_sockets() {
    server_test(LIMIT, async |ctx| {
        let ca = Authority::new(ctx.dir(), "ca");
        let identity = ca.issue("server", &["localhost"]);
        // The test's own directory may be too long for a socket path.
        let sockets = tempfile::tempdir_in("/tmp").unwrap();
        let path = sockets.path().join("etcd.sock");
        let mut member = single(ctx, &[]);
        let plain = authority(&member.client_url).to_owned();
        let secure = plain.replace(":2379", ":2382");
        member.flags.extend([
            format!("--listen-client-urls=http://{plain},https://{secure},unix://{}", path.display()),
            format!("--cert-file={}", identity.certificate.display()),
            format!("--key-file={}", identity.key.display()),
        ]);
        member.start();
        member.ready().await;

        RawClient::new(TcpStream::connect(plain).await.unwrap())
            .await
            .put_with_each_value("http", "tcp")
            .await;
        RawClient::new(UnixStream::connect(path).await.unwrap())
            .await
            .put_with_each_value("http", "unix")
            .await;
        let socket = TcpStream::connect(secure).await.unwrap();
        let socket = connector(&ca).connect("localhost".try_into().unwrap(), socket).await.unwrap();
        RawClient::new(socket).await.put_with_each_value("https", "tls").await;
        for key in ["tcp", "unix", "tls"] {
            let stored = member.client().range(&range_request(key)).await.unwrap();
            assert_eq!(stored.kvs[0].version, 2 * VALUES.len() as i64, "{key}");
        }
    });
}

#[test]
fn an_invalid_authority_does_not_pass_the_host_whitelist() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &[]);
        let address = authority(&member.client_url).to_owned();
        member.flags.push(format!("--host-whitelist=a,localhost,{}", address.trim_end_matches(":2379")));
        member.start();
        member.ready().await;
        let mut client = RawClient::new(TcpStream::connect(address).await.unwrap()).await;
        for value in VALUES {
            assert!(client.get("a:2379", "/version", &[]).await.unwrap().contains("etcdserver"));
            let response = client.get(value, "/version", &[]).await.unwrap();
            assert_eq!(response, "etcd: host is not in --host-whitelist\n", "{value:?}");
        }
    });
}

#[test]
fn a_reset_stream_is_logged_with_its_reason_and_its_client() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &["--log-level=debug"]);
        member.start();
        member.ready().await;
        let socket = TcpStream::connect(authority(&member.client_url)).await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let mut client = RawClient::new(socket).await;
        assert!(client.get("/path/etcd.sock", "/version", &[]).await.is_some());
        let cases = [
            ("root:hunter2@a\n", "/version", None, "malformed authority"),
            ("a", "/a b?hunter2", None, "malformed path"),
            ("a", "/version", Some(("connection", "close")), "malformed header block"),
            ("a", "/version", Some(("content-length", "many")), "could not parse content-length"),
        ];
        for (host, path, extra, reason) in cases {
            assert_eq!(client.get(host, path, extra.as_slice()).await, None, "{reason}");
            let is_expected = |line: &str| line.contains(reason) && line.contains(&address);
            until(reason, WAIT_TIMEOUT, async || {
                holds(member.log_text().lines().any(is_expected), "not logged")
            })
            .await;
        }
        let log = member.log_text();
        assert_eq!(log.matches("rejected a malformed HTTP/2 request").count(), cases.len());
        assert!(!log.contains("hunter2"));
    });
}
