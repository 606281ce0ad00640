//! The way to a v2 service: straight or through a proxy, in plain text or by TLS; as Go's HTTP client goes it.

use std::io;

use bytes::Bytes;
use http::{Request, header};
use http_body_util::Empty;
use hyper_util::rt::TokioIo;
use kvorum_client::{Protocol, Stream, Tls};
use kvorum_core::flags::{HostUrl, Scheme};

use crate::peer_http::PeerHttp;

/// Whether TLS can be spoken where the way needs it.
pub(super) fn check(service: &HostUrl, proxy: Option<&HostUrl>) -> Result<(), String> {
    match [Some(service), proxy].into_iter().flatten().any(|url| url.scheme() == Scheme::Https) {
        true => Tls::default().check(),
        false => Ok(()),
    }
}

/// What the first line of a request names: a proxy that reads it needs the whole URL.
pub(super) fn request_target(service: &HostUrl, proxy: Option<&HostUrl>, path: &str) -> String {
    match (proxy, service.scheme()) {
        (Some(_), Scheme::Http) => format!("{service}{path}"),
        _ => path.to_owned(),
    }
}

/// A connection for one request to the service.
pub(super) async fn open(
    http: &PeerHttp,
    service: &HostUrl,
    proxy: Option<&HostUrl>,
) -> io::Result<Box<dyn Stream>> {
    let first = proxy.unwrap_or(service);
    let stream = secured(first, http.connect(first).await?).await?;
    match proxy {
        Some(proxy) if service.scheme() == Scheme::Https => {
            secured(service, tunnel(stream, proxy, service).await?).await
        }
        _ => Ok(stream),
    }
}

/// By TLS where the URL asks for it. Its CAs are the system's: etcd has no flags for others here.
async fn secured(url: &HostUrl, stream: impl Stream + 'static) -> io::Result<Box<dyn Stream>> {
    match url.scheme() {
        Scheme::Https => Ok(Box::new(Tls::default().connect(url.host(), Protocol::Http1, stream).await?)),
        _ => Ok(Box::new(stream)),
    }
}

/// Has the proxy pass on whatever is sent from now on.
async fn tunnel(
    stream: Box<dyn Stream>,
    proxy: &HostUrl,
    service: &HostUrl,
) -> io::Result<impl Stream + use<>> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    let (place, proxy) = (service.authority().to_owned(), proxy.to_string());
    let tunnel = async move {
        let request = Request::connect(&place).header(header::HOST, &place).body(Empty::<Bytes>::new());
        let answer =
            sender.send_request(request.map_err(io::Error::other)?).await.map_err(io::Error::other)?;
        if !answer.status().is_success() {
            let status = answer.status();
            return Err(io::Error::other(format!(
                "proxy {proxy} refused to connect to {place}: HTTP {status}"
            )));
        }
        hyper::upgrade::on(answer).await.map(TokioIo::new).map_err(io::Error::other)
    };
    // The connection moves the bytes while the answer is awaited, and ends by giving itself away.
    tokio::pin!(tunnel);
    tokio::select! {
        tunnel = &mut tunnel => tunnel,
        _ = connection.with_upgrades() => tunnel.await,
    }
}
