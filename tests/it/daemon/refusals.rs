//! What etcd's Go client and a JSON client do after each refusal and each close in the server's table.
//!
//! Many causes need a fault at an exact moment. The first test therefore replays the server's own response for each row
//! to the real clients. The other tests provoke the causes that come from load on real members.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use kvorum::client::WatchStream;
use kvorum::proto::etcdserverpb as pb;
use kvorum::proto::v3lockpb::{LockRequest, lock_client::LockClient};
use kvorum_daemon::rpc::gateway;
use kvorum_daemon::rpc::refusals::{self, CloseCause, Closing, Outlook, RefusalCause};
use kvorum_testkit::balancer::Balancer;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::gateway::{Gateway, base64};
use kvorum_testkit::load::{put, watch_request};
use kvorum_testkit::member::Member;
use kvorum_testkit::process::{self, Launch, Process, read_log, status_field};
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::body::Body;
use tonic::{Code, Status};

use super::{HTTP2_PREFACE, authority, single};

const LIMIT: Duration = Duration::from_secs(180);
const SMALL_MEMORY: &str = "--kvorum-memory-limit-bytes=67108864";
/// The documented budgets under that limit.
const STREAMS_MAX: usize = 768;
const WATCHER_BYTES_MAX: usize = 8 << 20;

/// The text of the first attempt's error.
const FIRST: &str = "this is the first attempt";
/// The final error of every attempt after the first.
const REPEATED: &str = "this is a repeated attempt";

#[derive(Clone, Copy, Debug)]
enum Fault {
    Refuse(RefusalCause),
    Close(CloseCause),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Call {
    GoRead,
    GoWrite,
    GoWatch,
    /// Like Patroni, this client tries again after 503 with code 14, and after a failed connection.
    Json,
}

const CALLS: [Call; 4] = [Call::GoRead, Call::GoWrite, Call::GoWatch, Call::Json];

/// Returns whether the manual says that the client repeats the call, or `None` if the fault cannot meet it.
fn must_repeat(fault: Fault, call: Call) -> Option<bool> {
    match fault {
        Fault::Refuse(RefusalCause::SnapshotNotRead) if matches!(call, Call::GoRead | Call::GoWrite) => None,
        Fault::Refuse(RefusalCause::AppliedWithoutResponse) if call == Call::GoWatch => None,
        Fault::Refuse(cause) => Some(match cause.outlook() {
            Outlook::Passes | Outlook::Overload => true,
            Outlook::Interrupts | Outlook::Pending | Outlook::PassesAsInEtcd(Code::Unavailable) => {
                call != Call::GoWrite
            }
            Outlook::PassesAsInEtcd(_) | Outlook::Lasts(_) => false,
        }),
        Fault::Close(cause) => Some(match cause.closing() {
            Closing::BeforeRequest => true,
            // The call gets its response, so it needs no second attempt.
            Closing::Graceful => false,
            Closing::Abrupt => call != Call::GoWrite,
        }),
    }
}

/// An endpoint at which the first attempt of a call meets a fault.
#[derive(Clone)]
struct Replay {
    fault: Fault,
    attempts: Arc<AtomicUsize>,
}

impl Replay {
    fn is_first_attempt(&self) -> bool {
        self.attempts.fetch_add(1, Ordering::Relaxed) == 0
    }

    fn closing(&self) -> Option<Closing> {
        match self.fault {
            Fault::Close(cause) => Some(cause.closing()),
            Fault::Refuse(_) => None,
        }
    }

    async fn listen(self, listener: TcpListener) {
        while let Ok((socket, _)) = listener.accept().await {
            if self.closing() != Some(Closing::BeforeRequest) || !self.is_first_attempt() {
                tokio::spawn(self.clone().serve(socket));
            }
        }
    }

    async fn serve(self, socket: TcpStream) {
        let close = CancellationToken::new();
        let service = service_fn(|request| self.clone().respond(request, close.clone()));
        let builder = Builder::new(TokioExecutor::new());
        let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(socket), service));
        let is_open = close.run_until_cancelled(connection.as_mut()).await.is_none();
        if is_open && self.closing() == Some(Closing::Graceful) {
            connection.as_mut().graceful_shutdown();
            let _ = connection.await;
        }
    }

    async fn respond(
        self,
        request: Request<Incoming>,
        close: CancellationToken,
    ) -> Result<Response<Body>, Infallible> {
        let path = request.uri().path();
        let status = match self.fault {
            _ if path.starts_with("/grpc.health") => Status::unimplemented(""),
            _ if !self.is_first_attempt() => Status::not_found(REPEATED),
            Fault::Refuse(cause) => cause.status(FIRST),
            Fault::Close(cause) => {
                close.cancel();
                if cause.closing() == Closing::Abrupt {
                    std::future::pending::<()>().await;
                }
                Status::not_found(FIRST)
            }
        };
        if path.starts_with("/v3/") {
            return Ok(gateway::unary_error(&status).map(Body::new));
        }
        let mut response = status.into_http();
        if path.ends_with("/Put") && refusals::is_go_client(request.headers()) {
            refusals::invite_go_retry(&mut response, Instant::now(), None);
        }
        Ok(response)
    }
}

fn etcdctl(ctx: &TestContext, url: &str, words: &[&str]) -> Launch {
    let arguments = ["--endpoints", url, "--dial-timeout=60s", "--command-timeout=60s"];
    Launch {
        program: tool("etcdctl"),
        arguments: arguments.iter().chain(words).map(ToString::to_string).collect(),
        environment: Vec::new(),
        dir: ctx.dir().to_owned(),
        log: ctx.dir().join(format!("etcdctl-{}.log", rand::random::<u64>())),
    }
}

async fn post(url: &str, path: &str, body: Value) -> io::Result<(StatusCode, Value)> {
    let gateway = Gateway::new(url);
    let response = gateway.try_send(Method::POST, path, body).await.map_err(io::Error::other)?;
    let status = response.status();
    let body = response.into_body().collect().await.map_err(io::Error::other)?.to_bytes();
    Ok((status, serde_json::from_slice(&body)?))
}

/// Returns the client's output.
async fn replay(ctx: &TestContext, fault: Fault, call: Call) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let _endpoint =
        AbortOnDropHandle::new(tokio::spawn(Replay { fault, attempts: Arc::default() }.listen(listener)));
    let words: &[&str] = match call {
        Call::GoRead => &["get", "key"],
        Call::GoWrite => &["put", "key", "value"],
        Call::GoWatch => &["watch", "key"],
        Call::Json => loop {
            match post(&url, "/v3/kv/range", json!({})).await {
                Ok((StatusCode::SERVICE_UNAVAILABLE, error)) => assert_eq!(error["code"], 14),
                Ok((_, error)) => return error.to_string(),
                Err(_) => {}
            }
        },
    };
    process::run(&etcdctl(ctx, &url, words), WAIT_TIMEOUT).await.1
}

#[test]
fn clients_repeat_a_call_only_after_the_causes_that_allow_it() {
    kvorum_test(LIMIT, async |ctx| {
        let refusals = RefusalCause::ALL.iter().copied().map(Fault::Refuse);
        for fault in refusals.chain(CloseCause::ALL.iter().copied().map(Fault::Close)) {
            let check = async |call| {
                let Some(must_repeat) = must_repeat(fault, call) else { return };
                let output = replay(ctx, fault, call).await;
                assert_eq!(output.contains(REPEATED), must_repeat, "{fault:?}, {call:?}: {output}");
                let is_lost = matches!(fault, Fault::Close(cause) if cause.closing() == Closing::Abrupt);
                assert!(must_repeat || is_lost || output.contains(FIRST), "{fault:?}, {call:?}: {output}");
            };
            join_all(CALLS.map(check)).await;
        }
    });
}

async fn start(ctx: &TestContext, flags: &[&str]) -> Member {
    let mut member = single(ctx, flags);
    member.start();
    member.ready().await;
    member
}

async fn open_watch(member: &Member, request: pb::WatchCreateRequest) -> WatchStream {
    let mut watch = member.client().watch(request).await.unwrap();
    let response = watch.next().await.unwrap().unwrap();
    assert!(response.created && !response.canceled, "{response:?}");
    watch
}

/// Checks that `full` refuses a watch with `text`, and that etcd's Go client then moves it through a load balancer.
async fn assert_watch_moves(ctx: &TestContext, full: &Member, text: &str) {
    let other = start(ctx, &[]).await;
    put(other.client(), "key", "from the other member").await;
    let balancer = Balancer::start([full]).await;
    let launch = etcdctl(ctx, &balancer.url(), &["watch", "--rev=1", "key"]);
    let _watch = Process::start(&launch);
    until("a refusal of the Go client", WAIT_TIMEOUT, async || {
        let metrics = full.client().http_get("/metrics").await.unwrap().text();
        let is_refusal = |line: &str| {
            line.contains(r#"grpc_code="Unavailable",grpc_method="Watch""#) && !line.ends_with(" 0")
        };
        holds(metrics.lines().any(is_refusal), read_log(&launch.log))
    })
    .await;

    let create = json!({"create_request": {"key": base64("key")}});
    let (status, body) = post(&full.client_url, "/v3/watch", create).await.unwrap();
    assert_eq!((status, &body["error"]["code"]), (StatusCode::SERVICE_UNAVAILABLE, &json!(14)), "{body}");
    assert!(body.to_string().contains(text), "{body}");

    balancer.set_backends([&other.client_url]);
    until("the watch to move", WAIT_TIMEOUT, async || {
        let output = read_log(&launch.log);
        holds(output.contains("from the other member"), output)
    })
    .await;
}

#[test]
fn a_member_without_room_for_a_stream_sends_it_elsewhere_and_keeps_the_others() {
    kvorum_test(LIMIT, async |ctx| {
        let member = start(ctx, &[SMALL_MEMORY]).await;
        let mut watches = Vec::new();
        for _ in 0..STREAMS_MAX {
            watches.push(open_watch(&member, watch_request("held", 0)).await);
        }
        assert_watch_moves(ctx, &member, "no more streams").await;

        let Err(error) = member.client().watch(watch_request("held", 0)).await else { panic!("admitted") };
        assert!(error.may_retry_write(), "{error}");
        let mut locks = LockClient::connect(member.client_url.clone()).await.unwrap();
        for (is_go_client, text) in [(false, "no more streams"), (true, "there is no connection available")] {
            let mut request = tonic::Request::new(LockRequest { name: "lock".into(), lease: 0 });
            if is_go_client {
                request.metadata_mut().insert("client-api-version", "3.7".parse().unwrap());
            }
            let status = locks.lock(request).await.unwrap_err();
            assert!(status.code() == Code::Unavailable && status.message().contains(text), "{status}");
        }

        // The request to reconnect has not ended the streams of that connection.
        put(member.client(), "held", "event").await;
        for watch in &mut watches {
            assert_eq!(watch.next().await.unwrap().unwrap().events.len(), 1);
        }
    });
}

#[test]
fn a_member_without_room_for_a_watcher_sends_a_small_stream_elsewhere() {
    kvorum_test(LIMIT, async |ctx| {
        let member = start(ctx, &[SMALL_MEMORY]).await;
        // With this key, a watcher counts 16 KiB.
        let request = pb::WatchCreateRequest { key: "k".repeat(15 << 10).into(), ..Default::default() };
        let mut large = open_watch(&member, request.clone()).await;
        for _ in 1..WATCHER_BYTES_MAX / (16 << 10) {
            large.create(request.clone());
            assert!(!large.next().await.unwrap().unwrap().canceled);
        }
        large.create(request);
        assert!(large.next().await.unwrap().unwrap().cancel_reason.contains("no more watchers"));
        assert_watch_moves(ctx, &member, "no more watchers").await;
    });
}

/// A restarted member gets its streams back when its memory is already in use.
#[test]
fn streams_keep_their_budget_while_clients_are_slowed() {
    kvorum_test(3 * LIMIT, async |ctx| {
        let member = start(ctx, &[SMALL_MEMORY, "--unsafe-no-fsync"]).await;
        for number in 0..600 {
            put(member.client(), &format!("{number:010000}"), "v").await;
        }
        let request = format!(
            "POST /v3/lease/keepalive HTTP/1.1\r\nHost: db\r\nTransfer-Encoding: chunked\r\nBaggage: {}\r\n\r\n2\r\n{{}}\r\n",
            "x".repeat(60_000)
        );
        let mut ballast = Vec::new();
        while status_field(member.process().pid().into(), "RssAnon").unwrap() < 49 << 10 {
            assert!(ballast.len() < 500, "the connections do not fill three quarters of the memory");
            let mut stream = TcpStream::connect(authority(&member.client_url)).await.unwrap();
            stream.write_all(request.as_bytes()).await.unwrap();
            stream.read_u8().await.unwrap();
            ballast.push(stream);
        }
        let mut watches = Vec::new();
        for _ in 0..STREAMS_MAX / 3 {
            watches.push(open_watch(&member, watch_request("key", 0)).await);
        }
    });
}

#[test]
fn the_largest_put_needs_few_round_trips_under_a_memory_limit() {
    const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];
    kvorum_test(LIMIT, async |ctx| {
        for request_bytes in [1_572_864_u32, 10 << 20] {
            let request_limit = format!("--max-request-bytes={request_bytes}");
            let member = start(ctx, &["--kvorum-memory-limit-bytes=268435456", &request_limit]).await;
            let mut stream = TcpStream::connect(authority(&member.client_url)).await.unwrap();
            stream.write_all(HTTP2_PREFACE).await.unwrap();
            let mut header = [0; 9];
            stream.read_exact(&mut header).await.unwrap();
            let mut settings = vec![0; header[2].into()];
            stream.read_exact(&mut settings).await.unwrap();
            let window =
                settings.chunks(6).find_map(|setting| setting.strip_prefix(&INITIAL_WINDOW_SIZE)).unwrap();
            assert!(request_bytes.div_ceil(u32::from_be_bytes(window.try_into().unwrap())) <= 12);
        }
    });
}
