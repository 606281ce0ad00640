//! Connections that are slow, idle or fast, as raw bytes on a socket pair.

use axum::routing::{get, post};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::task::JoinHandle;

use super::*;
use crate::rpc::footprint::Footprint;

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const SHORT_TIMEOUT: Duration = Duration::from_millis(20);
const REQUEST: &str = "GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n";

const DATA: u8 = 0;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

struct Served {
    client: BufReader<UnixStream>,
    footprint: Arc<Footprint>,
    task: JoinHandle<()>,
}

/// Serves a connection on which the client has already sent `first`. A POST is never read.
async fn serve(first: &[u8], header_timeout: Duration) -> Served {
    serve_versions(Versions::Any, first, header_timeout).await
}

async fn serve_versions(versions: Versions, first: &[u8], header_timeout: Duration) -> Served {
    let keepalive = Keepalive { interval: None, timeout: WAIT_TIMEOUT };
    let http =
        Http { streams_max: 100, memory_bytes: None, request_bytes_max: 3 << 19, keepalive, header_timeout };
    let stall = async |_body: Body| std::future::pending::<()>().await;
    let routes = Router::new().route("/health", get(async || "ok")).route("/", post(stall));
    let (mut client, server) = UnixStream::pair().unwrap();
    client.write_all(first).await.unwrap();
    if !first.is_empty() {
        server.readable().await.unwrap();
    }
    let server = Socket::from(server);
    let pool = Pool::new(1);
    let slot = pool.slot(pool.permits.clone().try_acquire_owned().unwrap(), &server);
    let footprint = slot.client.footprint.clone();
    let task = tokio::spawn(serve_connection(server.into(), slot, Stage::new(routes, versions), http));
    Served { client: BufReader::new(client), footprint, task }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

impl Served {
    /// Opens an HTTP/2 connection with a POST on stream 1.
    async fn with_stalled_stream() -> Served {
        let mut served =
            serve(&[authority::PREFACE, &frame(SETTINGS, 0, 0, &[])].concat(), WAIT_TIMEOUT).await;
        served.read_until(&[WINDOW_UPDATE]).await;
        served.send(&frame(SETTINGS, 1, 0, &[])).await;
        served.send(&frame(authority::HEADERS, 4, 1, b"\x83\x86\x84")).await;
        served
    }

    async fn send(&mut self, bytes: &[u8]) {
        self.client.write_all(bytes).await.unwrap();
    }

    /// Returns the next HTTP/2 frame of one of these kinds.
    async fn read_until(&mut self, kinds: &[u8]) -> (u8, Vec<u8>) {
        loop {
            let mut header = [0; 9];
            self.client.read_exact(&mut header).await.unwrap();
            let mut payload = vec![0; u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize];
            self.client.read_exact(&mut payload).await.unwrap();
            if kinds.contains(&header[3]) {
                return (header[3], payload);
            }
        }
    }

    async fn read_http1_response(&mut self) {
        let mut response = Vec::new();
        while !response.ends_with(b"\r\n\r\nok") {
            response.push(self.client.read_u8().await.expect("the connection is open"));
        }
    }

    async fn ends(self) -> bool {
        tokio::time::timeout(WAIT_TIMEOUT, self.task).await.is_ok()
    }
}

#[tokio::test]
async fn a_client_that_does_not_finish_its_headers_is_disconnected() {
    for sent in ["", "PRI * HTTP/2.0\r\n", &REQUEST[..24], &REQUEST[..30]] {
        assert!(serve(sent.as_bytes(), SHORT_TIMEOUT).await.ends().await, "{sent:?}");
    }
}

#[tokio::test]
async fn an_idle_connection_is_kept_and_its_next_headers_are_bounded() {
    let mut served = serve(REQUEST.as_bytes(), SHORT_TIMEOUT).await;
    for _ in 0..2 {
        served.read_http1_response().await;
        tokio::time::sleep(10 * SHORT_TIMEOUT).await;
        served.send(REQUEST.as_bytes()).await;
    }
    served.read_http1_response().await;
    served.send(b"G").await;
    assert!(served.ends().await);
}

#[tokio::test]
async fn a_member_that_is_not_running_announces_that_it_closes_the_connection() {
    let mut served = serve_versions(Versions::Http1Only, REQUEST.as_bytes(), WAIT_TIMEOUT).await;
    let mut response = String::new();
    tokio::time::timeout(WAIT_TIMEOUT, served.client.read_to_string(&mut response)).await.unwrap().unwrap();
    assert!(response.contains("\r\nconnection: close\r\n"), "{response}");
    assert!(response.ends_with("\r\n\r\nok"), "{response}");
}

#[tokio::test]
async fn a_stream_window_of_the_smallest_messages_waits_and_counts_as_memory() {
    let mut served = Served::with_stalled_stream().await;
    let empty_message = [0; 5];
    let frames = rpc::stream_window_bytes(None, 0) as usize / empty_message.len();
    served.send(&frame(DATA, 0, 1, &empty_message).repeat(frames)).await;
    served.send(&frame(PING, 0, 0, &[0; 8])).await;
    assert_eq!(served.read_until(&[PING, GOAWAY]).await.0, PING);
    assert!(served.footprint.load().buffered_bytes >= frames * 256);
}

#[tokio::test]
async fn a_flood_of_empty_frames_closes_the_connection() {
    let mut served = Served::with_stalled_stream().await;
    served.send(&frame(DATA, 0, 1, &[]).repeat(1000)).await;
    assert!(served.read_until(&[GOAWAY]).await.1.ends_with(b"too_many_data_frames"));
}
