//! One gateway call over a WebSocket. Each response is one text message.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, WebSocket, WebSocketUpgrade, close_code};
use axum::extract::{FromRequestParts, Request};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream::{self, BoxStream, SplitStream};
use futures::{SinkExt, StreamExt};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::call::{Gateway, Input};
use super::encode::{self, Envelope};
use super::metadata::Metadata;
use super::table::Route;
use crate::rpc::Origin;

/// Browsers cannot set headers on a WebSocket, so they send the subprotocols `Bearer` and the token.
const BEARER: &str = "Bearer";
/// Requests are small, and the default would cost each idle watch 128 KiB.
const READ_BUFFER_BYTES: usize = 4096;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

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
    Ok(match WebSocketUpgrade::from_request_parts(&mut head, &()).await {
        Ok(upgrade) => upgrade
            .protocols([BEARER])
            .read_buffer_size(READ_BUFFER_BYTES)
            .max_frame_size(bytes_max(&gateway))
            .max_message_size(bytes_max(&gateway))
            .on_upgrade(move |socket| serve(gateway, route, metadata, socket)),
        Err(rejection) => rejection.into_response(),
    })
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

async fn serve(gateway: Arc<Gateway>, route: &'static Route, metadata: Metadata, socket: WebSocket) {
    let (mut sink, mut source) = socket.split();
    let (requests, chunks) = mpsc::channel(1);
    let input = gateway.input(route, &metadata, ReceiverStream::new(chunks).map(Ok).boxed(), None);
    let send = async {
        let mut responses = call(&gateway, route, metadata, input).await;
        while let Some(json) = responses.next().await {
            let json =
                Utf8Bytes::try_from(json.slice(..json.trim_ascii_end().len())).map_err(axum::Error::new)?;
            // The clone keeps the memory reserved until the message is flushed.
            sink.send(Message::Text(json.clone())).await?;
        }
        Ok::<_, axum::Error>(())
    };
    let (code, reason) = tokio::select! {
        _ = send => (close_code::NORMAL, String::new()),
        result = receive(&mut source, requests) => match result {
            Ok(()) => (close_code::NORMAL, String::new()),
            Err(_) => (close_code::POLICY, format!("send valid messages of at most {} bytes", bytes_max(&gateway))),
        },
        () = gateway.options.draining.cancelled() => (close_code::AWAY, "etcdserver: server stopped".to_owned()),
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
) -> BoxStream<'static, Bytes> {
    let result = match input.next_frame().await {
        Ok(first) => gateway.call(route, metadata, input, first).await,
        Err(status) => {
            gateway.audit_refusal(route, metadata.origin, status.code());
            Err(status)
        }
    };
    match result {
        Ok(reply) => reply.into_stream(),
        Err(status) => stream::iter([encode::error(&status, Envelope::of(&route.method)).into()]).boxed(),
    }
}

/// Forwards messages until the client closes the socket.
async fn receive(
    source: &mut SplitStream<WebSocket>,
    requests: mpsc::Sender<Bytes>,
) -> Result<(), axum::Error> {
    while let Some(message) = source.next().await.transpose()? {
        if matches!(message, Message::Text(_) | Message::Binary(_)) {
            // If the call takes no more input, reading continues for pings and the close frame.
            let _ = requests.send(message.into_data()).await;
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
