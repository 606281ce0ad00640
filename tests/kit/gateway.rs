//! A client of the JSON gateway, over HTTP/1.1 and WebSocket.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use http::{HeaderMap, Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream};

pub type WebSocket = WebSocketStream<MaybeTlsStream<TcpStream>>;

#[derive(Clone)]
pub struct Gateway {
    url: String,
    headers: HeaderMap,
    client: Client<HttpConnector, Full<Bytes>>,
}

impl Gateway {
    pub fn new(url: &str) -> Gateway {
        let client = Client::builder(TokioExecutor::new()).build_http();
        Gateway { url: url.to_owned(), headers: HeaderMap::new(), client }
    }

    pub fn with_header(&self, name: &'static str, value: &str) -> Gateway {
        let mut gateway = self.clone();
        gateway.headers.insert(name, value.parse().expect("a header value"));
        gateway
    }

    pub async fn send(&self, method: Method, path: &str, body: impl ToString) -> Response<Incoming> {
        self.try_send(method, path, body)
            .await
            .unwrap_or_else(|error| panic!("{}{path}: {error:?}", self.url))
    }

    pub async fn try_send(
        &self,
        method: Method,
        path: &str,
        body: impl ToString,
    ) -> Result<Response<Incoming>, hyper_util::client::legacy::Error> {
        let request = Request::builder().method(method).uri(format!("{}{path}", self.url));
        let mut request = request.body(Full::from(body.to_string())).expect("a valid request");
        *request.headers_mut() = self.headers.clone();
        self.client.request(request).await
    }

    pub async fn websocket(&self, path: &str) -> WebSocket {
        self.try_websocket(path).await.expect("a WebSocket handshake")
    }

    pub async fn try_websocket(
        &self,
        path: &str,
    ) -> Result<WebSocket, tokio_tungstenite::tungstenite::Error> {
        let url = format!("{}{path}", self.url.replacen("http", "ws", 1));
        let mut request = url.into_client_request().expect("a WebSocket URL");
        request.headers_mut().extend(self.headers.clone());
        Ok(tokio_tungstenite::connect_async(request).await?.0)
    }
}

/// Returns the lines of a body as they arrive, each with its line break if it has one.
pub fn lines(body: Incoming) -> BoxStream<'static, String> {
    let state = (body.into_data_stream().fuse(), String::new());
    Box::pin(stream::unfold(state, |(mut chunks, mut line)| async move {
        while !line.contains('\n')
            && let Some(chunk) = chunks.next().await
        {
            line.push_str(&String::from_utf8_lossy(&chunk.expect("read the response")));
        }
        let rest = line.split_off(line.find('\n').map_or(line.len(), |end| end + 1));
        (!line.is_empty()).then_some((line, (chunks, rest)))
    }))
}

pub fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64_STANDARD.encode(bytes)
}
