//! Each unit that a client can send without reading: the member pauses the client, closes it, or keeps nothing.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures::{SinkExt, Stream, StreamExt, stream};
use kvorum::proto::etcdserverpb as pb;
use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::gateway::Gateway;
use kvorum_testkit::load::{put, watch_request};
use kvorum_testkit::member::Member;
use kvorum_testkit::process::status_field;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use pb::watch_request::RequestUnion;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::Message;
use tonic::transport::Channel;

use self::Outcome::{Closed, Dropped, Paused};
use super::{HTTP2_PREFACE, LIMIT, authority, http2_frame, http2_headers, single};

const CLIENT: u16 = 2379;
const PEER: u16 = 2380;
const METRICS: u16 = 2381;

const MEMORY_LIMIT_BYTES: u64 = 64 << 20;
/// More than the kernel's buffers hold.
const ACCEPTED_BYTES_MAX: usize = 48 << 20;
/// A client counts as paused after this time. A slow member therefore shortens a flood, but cannot fail the test.
const QUIET: Duration = Duration::from_millis(300);

/// What the member does with a flood.
#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    Paused,
    Closed,
    /// It may read any number of units, so the client sends only this many.
    Dropped(u32),
}

struct Flood {
    name: String,
    port: u16,
    opening: Vec<u8>,
    /// The member's response to the opening must begin with this.
    greeting: &'static [u8],
    /// Returns a unit by its number.
    unit: Box<dyn Fn(u32) -> Vec<u8>>,
    outcome: Outcome,
}

impl Flood {
    fn new(
        name: &str,
        port: u16,
        opening: impl Into<Vec<u8>>,
        unit: impl Into<Vec<u8>>,
        outcome: Outcome,
    ) -> Flood {
        let unit = unit.into();
        let name = format!("{name} on port {port}");
        Flood {
            name,
            port,
            opening: opening.into(),
            greeting: b"",
            unit: Box::new(move |_| unit.clone()),
            outcome,
        }
    }

    async fn send(&self, member: &Member) {
        let Flood { name, outcome, .. } = self;
        let mut stream = connect(member, self.port).await;
        stream.write_all(&self.opening).await.unwrap();
        let mut greeting = vec![0; self.greeting.len()];
        stream.read_exact(&mut greeting).await.expect(name);
        assert_eq!(greeting, self.greeting, "{name}");

        let mut numbers = 0..if let Dropped(count) = outcome { *count } else { u32::MAX };
        let mut accepted_bytes = 0;
        while !numbers.is_empty() {
            let mut batch = Vec::new();
            while batch.len() < 16 << 10
                && let Some(number) = numbers.next()
            {
                batch.extend((self.unit)(number));
            }
            let (mut reader, mut writer) = stream.split();
            let mut write = pin!(writer.write_all(&batch));
            match timeout(if *outcome == Paused { QUIET } else { Duration::MAX }, &mut write).await {
                Ok(Ok(())) => accepted_bytes += batch.len(),
                Ok(Err(error)) => return assert!(*outcome == Closed, "{name}: {error}"),
                // The member must continue once the client reads.
                Err(_) => tokio::select! {
                    written = write => return written.expect(name),
                    () = discard(&mut reader) => panic!("{name}: the member has closed the connection"),
                },
            }
            assert!(accepted_bytes < ACCEPTED_BYTES_MAX, "{name}: the member keeps reading");
        }
        // The member closes its side once it has read all units.
        stream.shutdown().await.unwrap();
        discard(&mut stream).await;
    }
}

/// Reads until the connection ends, in order or not.
async fn discard(reader: &mut (impl AsyncRead + Unpin)) {
    let _ = tokio::io::copy(reader, &mut tokio::io::sink()).await;
}

/// Small buffers make the member's writes block early.
async fn connect(member: &Member, port: u16) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 << 10).unwrap();
    socket.set_send_buffer_size(64 << 10).unwrap();
    let address = authority(&member.client_url).replace(":2379", &format!(":{port}"));
    socket.connect(address.parse().unwrap()).await.unwrap()
}

async fn start(ctx: &TestContext) -> Member {
    let mut member =
        single(ctx, &["--unsafe-no-fsync", &format!("--kvorum-memory-limit-bytes={MEMORY_LIMIT_BYTES}")]);
    member.flags.push(format!("--listen-metrics-urls={}", member.client_url.replace(":2379", ":2381")));
    member.start();
    member.ready().await;
    put(member.client(), "key", &"v".repeat(1000)).await;
    member
}

async fn check_memory(member: &Member, name: &str) -> Infallible {
    loop {
        let bytes = status_field(member.process().pid().into(), "RssAnon").expect("the member runs") << 10;
        assert!(bytes < MEMORY_LIMIT_BYTES, "{name}: the member uses {} MiB", bytes >> 20);
        sleep(Duration::from_millis(5)).await;
    }
}

/// Each flood must meet a bound of its own, before the overload protection acts.
async fn check(member: &Member, floods: impl IntoIterator<Item = Flood>) {
    for flood in floods {
        tokio::select! {
            () = flood.send(member) => {}
            never = check_memory(member, &flood.name) => match never {},
        }
        put(member.client(), "other", "value").await;
        assert!(!member.log_text().contains("memory is nearly exhausted"), "{}", flood.name);
    }
}

#[test]
fn websocket_floods_are_bounded() {
    let frame =
        |first: u8, payload: &[u8]| [&[first, 0x80 | payload.len() as u8, 0, 0, 0, 0], payload].concat();
    let flood = |name, path: &str, first: &[u8], unit: Vec<u8>, outcome| {
        let upgrade = format!(
            "GET {path} HTTP/1.1\r\nHost: db\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        let opening = [upgrade.as_bytes(), first].concat();
        Flood { greeting: b"HTTP/1.1 101", ..Flood::new(name, CLIENT, opening, unit, outcome) }
    };
    // Padding makes fewer messages fill the kernel's buffers.
    let text = |json: &str| frame(0x81, format!("{json:125}").as_bytes());
    let create = text(r#"{"create_request":{"key":"YQ==","watch_id":1}}"#);
    let cancel = text(r#"{"cancel_request":{"watch_id":1}}"#);
    let floods = [
        flood("pings", "/v3/watch", b"", frame(0x89, &[0; 125]), Paused),
        flood("pings during a call", "/v3/watch", &create, frame(0x89, b""), Paused),
        flood("pongs", "/v3/watch", b"", frame(0x8a, &[0; 125]), Dropped(20_000)),
        flood("fragments", "/v3/watch", &frame(0x01, b"{"), frame(0, &[b' '; 125]), Closed),
        flood("empty fragments", "/v3/watch", &frame(0x01, b"{"), frame(0, b""), Dropped(20_000)),
        flood("blank messages", "/v3/watch", b"", text(""), Dropped(5000)),
        flood("creations and cancellations", "/v3/watch", b"", [create.clone(), cancel].concat(), Paused),
        flood("progress requests", "/v3/watch", &create, text(r#"{"progress_request":{}}"#), Paused),
        flood("renewals", "/v3/lease/keepalive", b"", text(r#"{"ID":1}"#), Paused),
    ];
    kvorum_test(LIMIT, async |ctx| check(&start(ctx).await, floods).await);
}

#[test]
fn a_websocket_client_that_reads_gets_each_pong_beside_a_large_response() {
    kvorum_test(LIMIT, async |ctx| {
        let member = start(ctx).await;
        let (mut sink, mut source) = Gateway::new(&member.client_url).websocket("/v3/watch").await.split();
        let revision = put(member.client(), "a", &"v".repeat(1 << 20)).await;
        let create = format!(r#"{{"create_request":{{"key":"YQ==","start_revision":{revision}}}}}"#);
        sink.send(Message::text(create)).await.unwrap();
        let ping = async {
            for _ in 0..1000 {
                sink.send(Message::Ping("ping".into())).await.unwrap();
            }
        };
        let read = async {
            let mut pongs = 0;
            let mut text_bytes = 0;
            while pongs < 1000 || text_bytes < 1 << 20 {
                match source.next().await.unwrap().unwrap() {
                    Message::Pong(_) => pongs += 1,
                    message => text_bytes += message.into_text().unwrap().len(),
                }
            }
        };
        tokio::join!(ping, read);
    });
}

#[test]
fn http1_floods_are_bounded() {
    let chunked =
        |request: &str| format!("{request} HTTP/1.1\r\nHost: db\r\nTransfer-Encoding: chunked\r\n\r\n");
    let chunk = |data: &str| format!("{:x}\r\n{data}\r\n", data.len());
    let header = format!("a: {}\r\n", "b".repeat(100));
    let blanks = chunk(&" ".repeat(1000));
    let watch = chunked("POST /v3/watch");
    let hello =
        chunked("POST /kvorum/founding/hello").replace("Host", "Content-Type: application/json\r\nHost");
    // Padding makes fewer requests fill the kernel's buffers.
    let head = |request: &str| format!("{request} HTTP/1.1\r\nHost: db\r\nPadding: {}\r\n", "a".repeat(4000));
    let range = head("POST /v3/kv/range") + "Content-Length: 14\r\n\r\n{\"key\":\"a2V5\"}";
    let renewal = chunk(&format!("{:125}", r#"{"ID":1}"#));
    let mut floods = vec![
        Flood::new("pipelined calls", CLIENT, "", range, Paused),
        Flood::new("renewals", CLIENT, chunked("POST /v3/lease/keepalive"), renewal, Paused),
        Flood::new("blank chunks", CLIENT, &*watch, &*blanks, Dropped(2000)),
        Flood::new("one message", CLIENT, watch.clone() + &chunk("{"), &*blanks, Closed),
        Flood::new("chunk extensions", CLIENT, watch.clone() + "1", ";a", Closed),
        Flood::new("trailers", CLIENT, watch + "0\r\n", &*header, Closed),
        Flood::new("a handshake's body", PEER, hello, &*blanks, Closed),
        Flood::new("a hash request's body", PEER, chunked("GET /members/hashkv"), &*blanks, Closed),
        Flood::new("an ignored body", METRICS, chunked("GET /health"), &*blanks, Closed),
    ];
    for (port, path) in [(CLIENT, "/version"), (METRICS, "/livez"), (PEER, "/members")] {
        let head = head(&format!("GET {path}"));
        floods.push(Flood::new("pipelined requests", port, "", format!("{head}\r\n"), Paused));
        floods.push(Flood::new("headers", port, head, &*header, Closed));
    }
    kvorum_test(LIMIT, async |ctx| check(&start(ctx).await, floods).await);
}

#[test]
fn http2_floods_are_bounded() {
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    let opening = |more: &[u8]| [HTTP2_PREFACE, &http2_frame(SETTINGS, 1, 0, b""), more].concat();
    let window = |bytes: u8| opening(&http2_frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, bytes]));
    let frames =
        |name, first: &[u8], unit: Vec<u8>, outcome| Flood::new(name, CLIENT, opening(first), unit, outcome);
    let streams = |name: &str, port, opening, unit: Box<dyn Fn(u32) -> Vec<u8>>, outcome| Flood {
        unit: Box::new(move |number| unit(2 * number + 1)),
        ..Flood::new(name, port, opening, "", outcome)
    };
    let request = |method, path, flags| {
        let block = http2_headers(method, path);
        Box::new(move |id| http2_frame(HEADERS, flags, id, &block))
    };
    let get = |path| request("GET", path, 5);
    let watch = request("POST", "/etcdserverpb.Watch/Watch", 4);
    let cancelled = watch.clone();
    let cancelled = Box::new(move |id| [cancelled(id), http2_frame(3, 0, id, &[0, 0, 0, 8])].concat());
    let last_stream = opening(&get("/version")(u32::MAX >> 1));
    let mut floods = vec![
        frames("pings", b"", http2_frame(6, 0, 0, &[0; 8]), Paused),
        frames("settings", b"", http2_frame(SETTINGS, 0, 0, b""), Paused),
        frames("priorities", b"", http2_frame(2, 0, 1, &[0; 5]), Dropped(50_000)),
        frames("window updates", b"", http2_frame(8, 0, 0, &[0, 0, 0, 1]), Dropped(50_000)),
        frames("unknown frames", b"", http2_frame(99, 0, 0, b""), Dropped(50_000)),
        frames("continuations", &http2_frame(HEADERS, 0, 1, b""), http2_frame(9, 0, 1, b""), Closed),
        frames("empty data", &watch(1), http2_frame(DATA, 0, 1, b""), Closed),
        streams(
            "data on closed streams",
            CLIENT,
            last_stream,
            Box::new(|id| http2_frame(DATA, 0, id, b"")),
            Paused,
        ),
        streams(
            "malformed requests",
            CLIENT,
            opening(b""),
            Box::new(|id| http2_frame(HEADERS, 5, id, b"\x82")),
            Paused,
        ),
        streams("cancelled calls", CLIENT, opening(b""), cancelled, Dropped(15_000)),
        streams("open calls", CLIENT, opening(b""), watch, Paused),
        streams("responses without a body", CLIENT, opening(b""), get("/missing"), Paused),
        streams("responses without a window", CLIENT, window(0), get("/metrics"), Paused),
    ];
    let routes = [
        (CLIENT, "/metrics"),
        (METRICS, "/metrics"),
        (PEER, "/members"),
        (PEER, "/kvorum/founding/state"),
        (PEER, "/kvorum/data/1/99999"),
    ];
    floods.extend(routes.map(|(port, path)| streams(path, port, window(1), get(path), Paused)));
    kvorum_test(LIMIT, async |ctx| check(&start(ctx).await, floods).await);
}

fn peer_frame(kind: u8, body: &[u8]) -> Vec<u8> {
    [&(9 + body.len() as u32).to_le_bytes()[..], &[kind], &[0; 8], body].concat()
}

/// The links, kinds and fields are those of `kvorum_raft`'s `transport::message`.
#[test]
fn peer_floods_are_bounded() {
    kvorum_test(LIMIT, async |ctx| {
        let member = start(ctx).await;
        let header = member.status().await.unwrap().header.unwrap();
        let flood = |name, link: u8, unit: Vec<u8>, outcome| {
            let ids = [header.cluster_id, 1, header.member_id].map(u64::to_le_bytes).concat();
            let levels = [0, FeatureLevel::LATEST.0, FeatureLevel::LATEST.0].map(u32::to_le_bytes).concat();
            let hello = [&ids[..], &[link], b"\x01\0\0\x000", &levels, &[0; 27]].concat();
            Flood::new(name, PEER, [kvorum_raft::PREFACE, &peer_frame(1, &hello)].concat(), unit, outcome)
        };
        // A vote of term 0 and no entries, which is also a valid start of each other request.
        let stale = [0; 27];
        let requests = [10, 11, 12, 14, 15, 16, 19, 22, 25, 26, 99].map(|kind| peer_frame(kind, &stale));
        let proposal = [&[1, 0, 0, 0][..], &[0; 12]].concat();
        let huge = [kvorum_raft::PREFACE, &(1_u32 << 30).to_le_bytes()].concat();
        let floods = [
            Flood::new("a handshake of 1 GiB", PEER, huge, [0; 1000], Closed),
            flood("appends", 1, peer_frame(10, &stale), Closed),
            flood("control requests", 2, [requests.concat(), peer_frame(24, b"")].concat(), Paused),
            flood("snapshot pieces", 3, peer_frame(31, &[0; 1000]), Closed),
            flood(
                "forwarded proposals",
                4,
                [peer_frame(20, &proposal), peer_frame(16, b"")].concat(),
                Paused,
            ),
            flood("repair requests", 5, peer_frame(27, b""), Paused),
            flood("move requests", 6, peer_frame(29, &[0; 8]), Closed),
        ];
        check(&member, floods).await;
    });
}

#[test]
fn peer_connections_without_a_handshake_give_way_to_newer_ones() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &["--log-level=debug"]);
        member.start();
        member.ready().await;
        until("a silent connection to be displaced", WAIT_TIMEOUT, async || {
            let mut silent = Vec::new();
            for _ in 0..200 {
                let mut stream = connect(&member, PEER).await;
                // The port may have closed it already.
                let _ = stream.write_all(kvorum_raft::PREFACE).await;
                silent.push(stream);
            }
            discard(&mut silent[0]).await;
            holds(member.log_text().contains("newer connections have arrived"), "none")
        })
        .await;
    });
}

/// Returns an endless stream of a request, and how many have been taken from it.
fn repeat<Q: Clone + Send>(request: Q) -> (impl Stream<Item = Q> + Send, Arc<AtomicUsize>) {
    let taken = Arc::new(AtomicUsize::new(0));
    let counter = taken.clone();
    (stream::repeat(request).inspect(move |_| _ = counter.fetch_add(1, Relaxed)), taken)
}

async fn wait_until_paused(taken: &AtomicUsize) {
    let mut before = 0;
    while before == 0 || taken.load(Relaxed) > before {
        before = taken.load(Relaxed);
        assert!(before < 1_000_000, "the member keeps reading");
        sleep(QUIET).await;
    }
}

async fn channel(member: &Member) -> Channel {
    let endpoint = Channel::from_shared(member.client_url.clone()).unwrap();
    endpoint.initial_stream_window_size(64 << 10).connect().await.unwrap()
}

/// Creates a watcher, calls `on_created`, and sends progress requests until the member pauses the stream.
pub(crate) async fn flood_watch(member: &Member, on_created: impl FnOnce()) {
    let request = |union| pb::WatchRequest { request_union: Some(union) };
    let create = request(RequestUnion::CreateRequest(watch_request("key", 0)));
    let (progress, taken) = repeat(request(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})));
    let (begin, begun) = tokio::sync::oneshot::channel();
    let requests =
        stream::iter([create]).chain(stream::once(begun).filter_map(async |_| None)).chain(progress);
    let mut client = pb::watch_client::WatchClient::new(channel(member).await);
    let mut responses = client.watch(requests).await.unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
    on_created();
    begin.send(()).unwrap();
    wait_until_paused(&taken).await;
}

#[test]
fn grpc_floods_are_bounded() {
    kvorum_test(LIMIT, async |ctx| {
        let member = start(ctx).await;
        flood_watch(&member, || ()).await;

        let (renewals, taken) = repeat(pb::LeaseKeepAliveRequest { id: 1 });
        let mut client = pb::lease_client::LeaseClient::new(channel(&member).await);
        let _unread = client.lease_keep_alive(renewals).await.unwrap();
        wait_until_paused(&taken).await;
    });
}
