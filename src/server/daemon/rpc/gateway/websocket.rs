//! One gateway call over a WebSocket. Each response is one text message. It is one frame, as in etcd, unless it does
//! not get the memory for that.
//!
//! axum validates the handshake, but its socket has no place for `frame_writer`, so this module uses tungstenite's.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::ws::WebSocketUpgrade;
use axum::extract::{FromRequestParts, Request};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream::{self, SplitSink, SplitStream};
use futures::{SinkExt, Stream, StreamExt};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{self, Message};
use tonic::Status;

use super::call::{Gateway, Input};
use super::encode::Envelope;
use super::frame_writer::{FrameSlot, FrameWriter};
use super::metadata::Metadata;
use super::reply::{JsonPiece, Pieces, Split, with_error_message};
use super::table::Route;
use crate::rpc::pipeline::observe::Origin;

/// Browsers cannot set headers on a WebSocket, so they send the subprotocols `Bearer` and the token.
const BEARER: &str = "Bearer";
/// Requests are small, and the default would cost each idle watch 128 KiB.
const READ_BUFFER_BYTES: usize = 4096;
/// tungstenite buffers a pong for each ping that it reads, so reading pauses while this many have not been flushed.
const UNSENT_PONGS_MAX: usize = 64;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

type WebSocket = WebSocketStream<FrameWriter<TokioIo<Upgraded>>>;

pub(super) fn is_upgrade(headers: &HeaderMap) -> bool {
    headers.get(header::UPGRADE).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

pub(super) async fn upgrade(
    gateway: Arc<Gateway>,
    route: &'static Route,
    origin: Origin,
    request: Request,
) -> Result<Response, Status> {
    let (mut head, _) = request.into_parts();
    let mut metadata = Metadata::parse(&head.headers, origin)?;
    if let Some(token) = browser_token(&head.headers) {
        metadata.headers.insert(header::AUTHORIZATION, token);
    }
    let split = Split::sparing(&head.extensions);
    let connection = head.extensions.get::<OnUpgrade>().cloned();
    let handshake = match WebSocketUpgrade::from_request_parts(&mut head, &()).await {
        Ok(handshake) => handshake.protocols([BEARER]),
        Err(rejection) => return Ok(rejection.into_response()),
    };
    let Some((connection, key)) = connection.zip(head.headers.get(header::SEC_WEBSOCKET_KEY)) else {
        return Err(Status::invalid_argument("a WebSocket needs HTTP/1.1"));
    };
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_frame_size(Some(bytes_max(&gateway)))
        .max_message_size(Some(bytes_max(&gateway)));
    tokio::spawn(async move {
        let Ok(connection) = connection.await else { return };
        let slot = FrameSlot::default();
        let writer = FrameWriter { stream: TokioIo::new(connection), slot: slot.clone() };
        let socket = WebSocket::from_raw_socket(writer, Role::Server, Some(config)).await;
        serve(gateway, route, metadata, split, socket, slot).await;
    });
    Ok((
        StatusCode::SWITCHING_PROTOCOLS,
        [(header::CONNECTION, "upgrade"), (header::UPGRADE, "websocket")],
        [(header::SEC_WEBSOCKET_ACCEPT, derive_accept_key(key.as_bytes()))],
        handshake.selected_protocol().map(|protocol| [(header::SEC_WEBSOCKET_PROTOCOL, protocol.clone())]),
        (),
    )
        .into_response())
}

fn bytes_max(gateway: &Gateway) -> usize {
    gateway.json_bytes_max().min(gateway.options.websocket_bytes_max)
}

/// Returns the token from the `token` cookie, or else from the subprotocols.
fn browser_token(headers: &HeaderMap) -> Option<HeaderValue> {
    let items = |name: HeaderName, separator: char| {
        let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        values.flat_map(move |value| value.split(separator)).map(str::trim)
    };
    let cookie = items(header::COOKIE, ';').find_map(|cookie| cookie.strip_prefix("token="));
    let cookie = cookie.filter(|_| is_same_origin(headers));
    let protocol = items(header::SEC_WEBSOCKET_PROTOCOL, ',').skip_while(|item| *item != BEARER).nth(1);
    HeaderValue::from_str(cookie.or(protocol)?.trim_matches('"')).ok()
}

/// A browser also sends its cookies when another site's page opens the socket, and CORS does not apply.
fn is_same_origin(headers: &HeaderMap) -> bool {
    let Some(origin) = headers.get(header::ORIGIN) else { return true };
    let authority = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
    authority.zip(headers.get(header::HOST)).is_some_and(|((_, authority), host)| host == authority)
}

async fn serve(
    gateway: Arc<Gateway>,
    route: &'static Route,
    metadata: Metadata,
    split: Split,
    socket: WebSocket,
    slot: FrameSlot,
) {
    let (mut sink, mut source) = socket.split();
    let (requests, chunks) = mpsc::channel(1);
    let input = gateway.input(route, &metadata, ReceiverStream::new(chunks).map(Ok).boxed(), None);
    let (pongs, unsent_pongs) = mpsc::channel(UNSENT_PONGS_MAX);
    let pieces = stream::once(call(&gateway, route, metadata, input, split)).flatten();
    let (code, reason) = tokio::select! {
        result = send(&mut sink, &slot, pieces, unsent_pongs) => match result {
            Ok(()) => (CloseCode::Normal, String::new()),
            Err(status) => (CloseCode::Error, format!("the response broke off with code {}", i32::from(status.code()))),
        },
        result = receive(&mut source, requests, pongs) => match result {
            Ok(()) => (CloseCode::Normal, String::new()),
            Err(_) => (CloseCode::Policy, format!("send valid messages of at most {} bytes", bytes_max(&gateway))),
        },
        () = gateway.options.draining.cancelled() => (CloseCode::Away, "etcdserver: server stopped".to_owned()),
    };
    // The client may be gone already. Otherwise, closing with unread input could discard the last response.
    let close = async {
        let _ = sink.send(Message::Close(Some(CloseFrame { code, reason: reason.into() }))).await;
        while let Some(Ok(_)) = source.next().await {}
    };
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, close).await;
}

/// Returns the responses of a call, followed by its error if it fails.
async fn call(
    gateway: &Gateway,
    route: &'static Route,
    metadata: Metadata,
    mut input: Input,
    split: Split,
) -> Pieces {
    let result = match input.next_frame().await {
        Ok(first) => gateway.call(route, metadata, input, first).await,
        Err(status) => {
            gateway.audit_refusal(route, metadata.origin, status.code());
            Err(status)
        }
    };
    let pieces = match result {
        Ok(reply) => reply.into_pieces(split),
        Err(status) => stream::iter([Err(status)]).boxed(),
    };
    with_error_message(pieces, Envelope::of(&route.method))
}

/// Sends each piece as a frame, and flushes the pongs, until the client has gone. Fails if a message breaks off.
async fn send(
    sink: &mut SplitSink<WebSocket, Message>,
    slot: &FrameSlot,
    pieces: impl Stream<Item = Result<JsonPiece, Status>>,
    mut unsent_pongs: mpsc::Receiver<()>,
) -> Result<(), Status> {
    let mut pieces = pin!(pieces);
    let mut kind = Data::Text;
    loop {
        // A blocked flush must not suspend the call, which may hold a turn that other calls wait for.
        let flush_pongs =
            async { while unsent_pongs.recv().await.is_some() && sink.flush().await.is_ok() {} };
        let piece = tokio::select! {
            piece = pieces.next() => piece.transpose()?,
            () = flush_pongs => break,
        };
        let Some(JsonPiece { mut json, ends_message }) = piece else { break };
        if ends_message {
            json.truncate(json.trim_ascii_end().len());
        }
        if sink.flush().await.is_err() {
            break;
        }
        slot.put(kind, ends_message, json);
        if sink.flush().await.is_err() {
            break;
        }
        kind = if ends_message { Data::Text } else { Data::Continue };
    }
    Ok(())
}

/// Forwards messages until the client closes the socket.
async fn receive(
    source: &mut SplitStream<WebSocket>,
    requests: mpsc::Sender<Bytes>,
    pongs: mpsc::Sender<()>,
) -> Result<(), tungstenite::Error> {
    while let Some(message) = source.next().await.transpose()? {
        match message {
            // If the call takes no more input, reading continues for pings and the close frame.
            Message::Text(_) | Message::Binary(_) => _ = requests.send(message.into_data()).await,
            Message::Ping(_) => _ = pongs.send(()).await,
            Message::Pong(_) | Message::Close(_) | Message::Frame(_) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_origin_cannot_use_the_token_cookie() {
        for (origin, accepted) in
            [("https://db:2379", true), ("https://db", false), ("https://other:2379", false), ("null", false)]
        {
            let headers = [(header::HOST, "db:2379"), (header::COOKIE, "token=t"), (header::ORIGIN, origin)];
            let headers =
                HeaderMap::from_iter(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
            assert_eq!(browser_token(&headers).is_some(), accepted, "{origin}");
        }
    }
}
