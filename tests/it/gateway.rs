//! The JSON gateway's streams, limits and access rules. tests/differential compares its responses with etcd's.

use std::time::Duration;

use futures::{SinkExt, StreamExt};
use http::Method;
use kvorum_daemon::rpc::gateway::ROUTES;
use kvorum_testkit::address::Address;
use kvorum_testkit::call::remove_member;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::gateway::{Gateway, WebSocket, base64, lines};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::{self, Message};

use crate::certificates::Authority;
use crate::discovery::says;

const LIMIT: Duration = Duration::from_secs(20);
const KEY: &str = r#"{"key":"YQ=="}"#;
const WATCH: &str = r#"{"create_request":{"key":"YQ=="}}"#;

async fn start(ctx: &TestContext, flags: &[&str]) -> (Cluster, Gateway) {
    let flags = flags.iter().map(|flag| flag.to_string()).collect();
    let cluster =
        Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
    let gateway = Gateway::new(&cluster.members[0].client_url);
    (cluster, gateway)
}

/// Asserts the HTTP status and returns the body.
async fn post(gateway: &Gateway, path: &str, body: impl ToString, expected: u16) -> String {
    let (head, body) = gateway.send(Method::POST, path, body).await.into_parts();
    let text: String = lines(body).collect().await;
    assert_eq!(head.status, expected, "{path}: {text:.300}");
    text
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text:.300}"))
}

async fn receive(socket: &mut WebSocket) -> Message {
    socket.next().await.expect("the socket is open").expect("a message")
}

async fn exchange(socket: &mut WebSocket, request: &str) -> Value {
    socket.send(Message::text(request)).await.expect("send a message");
    parse(&receive(socket).await.to_string())
}

/// An HTTP/1.1 connection that exposes chunk boundaries, which HTTP libraries hide.
struct Chunked(BufReader<TcpStream>);

impl Chunked {
    async fn open(url: &str, path: &str, first: &str) -> Chunked {
        let mut socket = TcpStream::connect(url.trim_start_matches("http://")).await.expect("connect");
        let head = format!("POST {path} HTTP/1.1\r\nHost: test\r\nTransfer-Encoding: chunked\r\n\r\n");
        socket.write_all(head.as_bytes()).await.expect("send the headers");
        let mut stream = Chunked(BufReader::new(socket));
        stream.send(first).await;
        assert_eq!(stream.line().await, "HTTP/1.1 200 OK");
        while !stream.line().await.is_empty() {}
        stream
    }

    async fn send(&mut self, chunk: &str) {
        self.0.write_all(format!("{:x}\r\n{chunk}\r\n", chunk.len()).as_bytes()).await.expect("send a chunk");
    }

    async fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).await.expect("read a line");
        line.trim_end().to_owned()
    }

    /// Reads one chunk, which must be one message.
    async fn receive(&mut self) -> Value {
        let mut chunk = vec![0; usize::from_str_radix(&self.line().await, 16).expect("a chunk size") + 2];
        self.0.read_exact(&mut chunk).await.expect("read a chunk");
        assert!(chunk.ends_with(b"}\n\r\n"));
        parse(&String::from_utf8_lossy(&chunk))
    }
}

#[test]
fn streams_run_in_both_directions_until_shutdown() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut cluster, gateway) = start(ctx, &[]).await;
        let member = &mut cluster.members[0];
        post(&gateway, "/v3/lease/grant", r#"{"ID":1,"TTL":600}"#, 200).await;
        let mut renewals = Chunked::open(&member.client_url, "/v3/lease/keepalive", r#"{"ID":1}{"I"#).await;
        assert_eq!(renewals.receive().await["result"]["TTL"], "600");
        renewals.send(r#"D":2} {"ID":3}"#).await;
        renewals.send("").await;
        for id in ["2", "3"] {
            assert_eq!(renewals.receive().await["result"]["ID"], id);
        }
        assert_eq!(renewals.line().await, "0");

        let mut watch = Chunked::open(&member.client_url, "/v3beta/watch", WATCH).await;
        assert_eq!(watch.receive().await["result"]["created"], true);
        watch.send("").await;
        let mut socket = gateway.websocket("/v3/watch").await;
        assert_eq!(exchange(&mut socket, WATCH).await["result"]["created"], true);
        for value in [base64("small"), base64(vec![0xff; 1 << 20])] {
            post(&gateway, "/v3/kv/put", json!({"key": "YQ==", "value": value}), 200).await;
            for message in [watch.receive().await, parse(&receive(&mut socket).await.to_string())] {
                assert!(message["result"]["events"][0]["kv"]["value"] == value);
            }
        }
        assert_eq!(exchange(&mut socket, r#"{"cancel_request":{}}"#).await["result"]["canceled"], true);
        socket.send(Message::Ping("ping".into())).await.expect("send a ping");
        assert!(receive(&mut socket).await.is_pong());
        let snapshot = post(&gateway, "/v3/maintenance/snapshot", "", 200).await;
        assert!(
            snapshot.len() > 1 << 20
                && snapshot.lines().all(|line| parse(line)["result"]["blob"].is_string())
        );

        member.send_sigterm();
        assert_eq!(watch.receive().await["error"]["code"], 14);
        while !receive(&mut socket).await.is_close() {}
        member.wait_for_exit().await;
    });
}

/// Asserts that every route returns the error on which clients change the member, and that it has the reason.
async fn assert_not_running(url: &str, reason: &str) {
    let gateway = Gateway::new(url);
    for (path, _) in ROUTES {
        for path in [path.to_string(), path.replacen("/v3", "/v3beta", 1)] {
            let body = parse(&post(&gateway, &path, r#"{"key":"YQ==","serializable":true}"#, 503).await);
            let is_stream =
                ["watch", "keepalive", "observe", "snapshot"].iter().any(|name| path.ends_with(name));
            let error = if is_stream { &body["error"] } else { &body };
            assert_eq!(error["code"], 14, "{path}: {body}");
            assert!(error["message"].as_str().unwrap().contains(reason), "{path}: {body}");
        }
    }
    post(&gateway, "/v3/kv/put", json!({"key": "YQ==", "value": "A".repeat(1 << 20)}), 503).await;
    let refusal = gateway.try_websocket("/v3/watch").await.unwrap_err();
    assert!(matches!(&refusal, tungstenite::Error::Http(response) if response.status() == 503), "{refusal}");
    post(&gateway.with_header("origin", "https://other.example"), "/v3/kv/range", KEY, 403).await;
}

#[test]
fn a_member_that_waits_for_its_peers_or_has_lost_its_data_responds_with_503() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig::steady());
        cluster.members[1].flags.push("--enable-grpc-gateway=false".into());
        for member in &mut cluster.members[..2] {
            member.start();
            says(member, "starting", "").await;
        }
        let url = cluster.members[0].client_url.clone();
        assert_not_running(&url, "member is not running: ").await;
        post(&Gateway::new(&cluster.members[1].client_url), "/v3/kv/range", KEY, 404).await;

        cluster.start().await;
        post(&Gateway::new(&url), "/v3/kv/put", KEY, 200).await;
        let member = &mut cluster.members[0];
        member.stop().await;
        member.wipe();
        member.start();
        assert_not_running(&url, &says(member, "safe", "").await).await;
    });
}

#[test]
fn a_removed_member_that_stays_up_responds_with_503_on_either_port() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--kvorum-hold-when-removed".into(), "--strict-reconfig-check=false".into()];
        let mut cluster = Cluster::prepare(ctx, ClusterConfig { flags, ..ClusterConfig::steady() });
        let http_port = Address::claim();
        cluster.members[2].flags.push(format!("--listen-client-http-urls={}", http_port.client_url()));
        cluster.members.iter_mut().for_each(|member| member.start());
        cluster.members[0].ready().await;
        let urls = [cluster.members[1].client_url.clone(), http_port.client_url()];
        for (member, url) in cluster.members[1..].iter().zip(urls) {
            let gateway = Gateway::new(&url);
            let wait_for = async |status: u16| {
                until("the gateway's status", WAIT_TIMEOUT, async || {
                    let read = r#"{"key":"YQ==","serializable":true}"#;
                    let response = gateway.try_send(Method::POST, "/v3/kv/range", read).await;
                    holds(response.as_ref().is_ok_and(|response| response.status() == status), &response)
                })
                .await;
            };
            wait_for(200).await;
            remove_member(cluster.members[0].client(), member.id().await).await;
            wait_for(503).await;
            assert_not_running(&url, "it has been removed from the cluster").await;
        }
    });
}

#[test]
fn size_and_depth_are_limited() {
    kvorum_test(LIMIT, async |ctx| {
        let (_cluster, gateway) = start(ctx, &[]).await;
        for (kibibytes, status, text) in [
            (1500, 200, "revision"),
            (1600, 400, "etcdserver: request is too large"),
            (2100, 429, "larger than max"),
            (3100, 429, "larger than 4194304 bytes"),
        ] {
            let request = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "AAAA".repeat(kibibytes * 1024 / 3));
            let response = post(&gateway, "/v3/kv/put", request, status).await;
            assert!(response.contains(text), "{response}");
        }
        let ranges = json!({"success": vec![json!({"request_range": parse(KEY)}); 4]});
        assert!(post(&gateway, "/v3/kv/txn", ranges, 200).await.len() > 8_000_000);

        let nested = |depth| r#"{"success":[{"request_txn":"#.repeat(depth) + "{}" + &"}]}".repeat(depth);
        assert_eq!(post(&gateway, "/v3/kv/txn", nested(42), 200).await.matches("response_txn").count(), 42);
        assert!(post(&gateway, "/v3/kv/txn", nested(43), 400).await.contains("127 levels"));
        assert!(
            post(&gateway, "/v3/watch", r#"{"create_request":{"key":"?"}}"#, 400).await.contains("base64")
        );
    });
}

#[test]
fn a_disconnect_cancels_the_call_and_frees_its_slot() {
    kvorum_test(LIMIT, async |ctx| {
        let (cluster, gateway) = start(ctx, &["--max-concurrent-streams=2"]).await;
        let mut watch = Chunked::open(&cluster.members[0].client_url, "/v3/watch", WATCH).await;
        watch.send("").await;
        let mut socket = gateway.websocket("/v3/watch").await;
        exchange(&mut socket, WATCH).await;
        post(&gateway.with_header("grpc-timeout", "200m"), "/v3/kv/range", KEY, 504).await;
        drop((watch, socket));

        // The waiting lock and the range need both slots.
        let wait_for_keys = async |count: &str| {
            until("the lock keys", WAIT_TIMEOUT, async || {
                let range = post(&gateway, "/v3/kv/range", r#"{"key":"AA==","range_end":"AA=="}"#, 200).await;
                holds(parse(&range)["count"] == count, range)
            })
            .await;
        };
        let lock = async |lease: i64| {
            post(&gateway, "/v3/lease/grant", json!({"ID": lease, "TTL": 600}), 200).await;
            post(&gateway, "/v3/lock/lock", json!({"name": "YQ==", "lease": lease}), 200).await
        };
        lock(1).await;
        tokio::select! {
            response = lock(2) => panic!("the lock was granted twice: {response}"),
            () = wait_for_keys("2") => {}
        }
        wait_for_keys("1").await;
    });
}

#[test]
fn a_page_of_another_origin_is_refused_unless_cors_lists_it() {
    kvorum_test(LIMIT, async |ctx| {
        for (flags, is_allowed) in [
            (&[][..], false),
            (&["--cors=https://app.example:443"], false),
            (&["--cors=https://other.example:443"], true),
            (&["--cors=*"], true),
        ] {
            let (cluster, gateway) = start(ctx, flags).await;
            post(&gateway, "/v3/kv/put", KEY, 200).await;
            let library = gateway.with_header("origin", &cluster.members[0].client_url);
            assert_eq!(exchange(&mut library.websocket("/v3/kv/range").await, KEY).await["count"], "1");

            let page = gateway
                .with_header("origin", "https://other.example")
                .with_header("content-type", "text/plain");
            assert_eq!(page.try_websocket("/v3/watch").await.is_ok(), is_allowed, "{flags:?}");
            for path in ["/v3/kv/range", "/v3beta/kv/deleterange"] {
                let response = post(&page, path, KEY, if is_allowed { 200 } else { 403 }).await;
                assert_eq!(response.contains("add the origin to --cors"), !is_allowed, "{response}");
            }
            let remaining = parse(&post(&gateway, "/v3/kv/range", KEY, 200).await);
            assert_eq!(remaining["count"].is_null(), is_allowed, "{flags:?}");
        }
    });
}

#[test]
fn a_page_whose_name_resolves_to_loopback_is_refused_unless_the_name_is_configured() {
    kvorum_test(LIMIT, async |ctx| {
        let (_cluster, gateway) = start(ctx, &["--cors=http://listed.test:2379"]).await;
        for (host, status) in [("site.test:2379", 403), ("listed.test:2379", 200), ("localhost:2379", 200)] {
            let page = gateway.with_header("origin", &format!("http://{host}"));
            post(&page.with_header("host", host), "/v3/kv/range", KEY, status).await;
            let proxied = page.with_header("x-forwarded-host", &format!("{host}, proxy.test"));
            post(&proxied, "/v3/kv/range", KEY, status).await;
            assert_eq!(proxied.try_websocket("/v3/watch").await.is_ok(), status == 200, "{host}");
        }
    });
}

#[test]
fn flags_restrict_or_disable_the_gateway() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() });
        let member = &mut cluster.members[0];
        let (gateway, uri) =
            (Gateway::new(&member.client_url), member.client_url.parse::<http::Uri>().unwrap());
        member
            .flags
            .extend([format!("--host-whitelist={}", uri.host().unwrap()), "--cors=http://a.test:80".into()]);
        cluster.start().await;
        for (origin, allowed) in [("http://a.test:80", true), ("http://b.test:80", false)] {
            let response =
                gateway.with_header("origin", origin).send(Method::POST, "/v3/kv/range", KEY).await;
            assert_eq!(response.headers().contains_key("access-control-allow-origin"), allowed);
        }
        for content_type in ["application/json", "application/grpc"] {
            let foreign = gateway.with_header("host", "b.test").with_header("content-type", content_type);
            post(&foreign, "/v3/kv/range", KEY, 421).await;
        }
        let (_cluster, disabled) = start(ctx, &["--enable-grpc-gateway=false"]).await;
        for path in ["/v3/kv/range", "/v3/watch"] {
            assert_eq!(post(&disabled, path, KEY, 404).await, "404 page not found\n");
        }
    });
}

#[test]
fn callers_authenticate_with_tokens_but_not_certificates() {
    kvorum_test(LIMIT, async |ctx| {
        let (authority, address) = (Authority::new(ctx.dir(), "ca"), Address::claim());
        let https = address.client_url().replace("http:", "https:");
        let identity = authority.sign(&[https.parse::<http::Uri>().unwrap().host().unwrap()]);
        let [ca, certificate, key] =
            [&authority.file, &identity.certificate, &identity.key].map(|path| path.to_str().unwrap());
        let mut cluster = Cluster::prepare(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() });
        let member = &mut cluster.members[0];
        let (gateway, urls) = (Gateway::new(&member.client_url), format!("{},{https}", member.client_url));
        member.flags.extend(
            ["--listen-client-urls", &urls, "--client-cert-auth", "--bcrypt-cost=4"].map(String::from),
        );
        member.flags.extend(
            ["--trusted-ca-file", ca, "--cert-file", certificate, "--key-file", key].map(String::from),
        );
        cluster.start().await;
        let curl = async || {
            let mut command = tokio::process::Command::new("curl");
            command.args([
                "-sS",
                "--noproxy",
                "*",
                "--cacert",
                ca,
                "--cert",
                certificate,
                "--key",
                key,
                "-d",
                KEY,
            ]);
            let output = command
                .arg(format!("{https}/v3/kv/range"))
                .kill_on_drop(true)
                .output()
                .await
                .expect("run curl");
            assert!(output.status.success(), "{output:?}");
            String::from_utf8_lossy(&output.stdout).into_owned()
        };
        assert_eq!(parse(&curl().await)["header"]["revision"], "1");

        let root = json!({"name": "root", "password": "secret"});
        post(&gateway, "/v3/auth/user/add", &root, 200).await;
        post(&gateway, "/v3/auth/user/grant", json!({"user": "root", "role": "root"}), 200).await;
        post(&gateway, "/v3/auth/enable", "", 200).await;
        // This response can overtake the request body.
        for _ in 0..20 {
            assert!(curl().await.starts_with("CommonName of client"));
        }
        let session = parse(&post(&gateway, "/v3/auth/authenticate", &root, 200).await);
        for (token, status) in [(session["token"].as_str().unwrap(), 200), ("wrong", 401)] {
            for (name, prefix) in
                [("authorization", ""), ("authorization", "Bearer "), ("grpc-metadata-token", "")]
            {
                post(&gateway.with_header(name, &format!("{prefix}{token}")), "/v3/kv/put", KEY, status)
                    .await;
            }
            for (name, prefix) in
                [("sec-websocket-protocol", "Bearer, "), ("cookie", "a=b; token="), ("authorization", "")]
            {
                let mut socket =
                    gateway.with_header(name, &format!("{prefix}{token}")).websocket("/v3/kv/range").await;
                assert_eq!(exchange(&mut socket, KEY).await["count"] == "1", status == 200, "{name}");
                assert!(receive(&mut socket).await.is_close());
            }
        }
    });
}
