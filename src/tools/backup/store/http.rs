//! The HTTP client under the object store library.
//!
//! It replaces the library's own, which resolves names with the C library, rejects self-signed certificates, cannot
//! start without system CAs, and does not repeat a request that stalls. `retry` decides what is repeated.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use http::StatusCode;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use kvorum_client::Names;
use kvorum_tls::WebTrust;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpService};
use object_store::client::{HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody};
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{NoProxy, Proxy};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::retry::{Budget, Failure, is_transient_response};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// An upload makes progress whenever the connection accepts this much.
const UPLOAD_CHUNK_BYTES: usize = 64 << 10;

/// A request extension: the caller reads the response as it arrives, and resumes it. Other responses are read in
/// full, so that a failure in their bodies is retried too.
#[derive(Clone)]
pub(super) struct Streamed;

#[derive(Clone, Debug)]
pub(super) struct Connector {
    pub trust: Arc<WebTrust>,
    /// How long a request may make no progress.
    pub timeout: Duration,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client =
            self.build(options).map_err(|source| object_store::Error::Generic { store: "HTTP", source })?;
        Ok(HttpClient::new(Service { client, timeout: self.timeout }))
    }
}

impl Connector {
    fn build(&self, options: &ClientOptions) -> Result<reqwest::Client, Box<dyn Error + Send + Sync>> {
        let value = |key| options.get_config_value(&key);
        let is_set = |key| {
            value(key).is_some_and(|text| matches!(&*text.to_lowercase(), "1" | "true" | "on" | "yes" | "y"))
        };
        let mut builder = reqwest::Client::builder()
            .user_agent(concat!("kvorumctl/", env!("CARGO_PKG_VERSION")))
            .dns_resolver(Arc::new(Resolver(Names::default())))
            .tls_backend_preconfigured(
                self.trust.clone().client_config(is_set(Key::AllowInvalidCertificates))?,
            )
            .connect_timeout(CONNECT_TIMEOUT)
            .https_only(!is_set(Key::AllowHttp))
            .http1_only();
        if let Some(url) = value(Key::ProxyUrl) {
            let excluded = value(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
            builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
        }
        // A decompressed response would not have the object's size.
        Ok(builder.no_gzip().no_brotli().no_zstd().no_deflate().build()?)
    }
}

/// A static program crashes if the C library loads one of the host's NSS modules.
struct Resolver(Names);

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let names = self.0.clone();
        Box::pin(async move {
            let addresses = names.addresses(name.as_str()).await?;
            // The client replaces port 0 with the URL's.
            Ok(Box::new(addresses.into_iter().map(|ip| SocketAddr::new(ip, 0))) as Addrs)
        })
    }
}

#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error("the request made no progress for {0:?}")]
    Stalled(Duration),
    #[error(transparent)]
    Transport(reqwest::Error),
    #[error("{status}: {body}")]
    Status { status: StatusCode, body: String },
}

impl RequestError {
    fn failure(&self) -> Failure {
        match self {
            Self::Stalled(_) => Failure::Stall,
            Self::Transport(error) if error.is_builder() || error.is_redirect() => Failure::Permanent,
            Self::Status { status, body } if !is_transient_response(*status, body) => Failure::Permanent,
            Self::Transport(_) | Self::Status { .. } => Failure::Transient,
        }
    }
}

impl From<reqwest::Error> for RequestError {
    /// Drops the URL, because it may contain a SAS token.
    fn from(error: reqwest::Error) -> Self {
        Self::Transport(error.without_url())
    }
}

impl From<RequestError> for HttpError {
    /// The library does not repeat a request after an error of this kind.
    fn from(error: RequestError) -> Self {
        HttpError::new(HttpErrorKind::Unknown, error)
    }
}

#[derive(Debug)]
struct Service {
    client: reqwest::Client,
    timeout: Duration,
}

#[async_trait::async_trait]
impl HttpService for Service {
    /// Every request may be repeated: it writes the same bytes again, and `put` and `put_if_absent` read the outcome.
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (started, mut budget) = (Instant::now(), Budget::new(self.timeout));
        loop {
            let error = match self.attempt(request.clone()).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            let Some(delay) = budget.next_delay(error.failure(), started.elapsed()) else {
                return Err(error.into());
            };
            sleep(delay.mul_f64(rand::random_range(0.5..=1.0))).await;
        }
    }
}

impl Service {
    async fn attempt(&self, request: HttpRequest) -> Result<HttpResponse, RequestError> {
        let is_streamed = request.extensions().get::<Streamed>().is_some();
        let (head, body) = http::Response::<reqwest::Body>::from(self.send(request).await?).into_parts();
        let (status, chunks) = (head.status, read_body(body, self.timeout));
        if is_streamed && status.is_success() {
            let frames = chunks.map_ok(Frame::data).map_err(HttpError::from);
            return Ok(HttpResponse::from_parts(head, HttpResponseBody::new(StreamBody::new(frames))));
        }
        let body = chunks.try_collect::<Vec<_>>().await?.concat();
        if !status.is_success() {
            let body = String::from_utf8_lossy(&body).into_owned();
            // The library would repeat even a permanent 5xx.
            if status.is_server_error() || is_transient_response(status, &body) {
                return Err(RequestError::Status { status, body });
            }
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }

    /// Waits for the response's headers for as long as the upload makes progress.
    async fn send(&self, request: HttpRequest) -> Result<reqwest::Response, RequestError> {
        let ((head, body), progress) = (request.into_parts(), Arc::new(Notify::new()));
        let body = match body.as_bytes() {
            Some(bytes) => reqwest::Body::from(bytes.clone()),
            None => reqwest::Body::wrap_stream(upload_chunks(body, progress.clone())),
        };
        let request = self.client.request(head.method, head.uri.to_string()).headers(head.headers);
        let mut response = std::pin::pin!(request.body(body).send());
        loop {
            tokio::select! {
                biased;
                response = &mut response => return Ok(response?),
                () = progress.notified() => {}
                () = sleep(self.timeout) => return Err(RequestError::Stalled(self.timeout)),
            }
        }
    }
}

/// Splits a body, and notifies `progress` whenever a chunk is taken.
fn upload_chunks(
    body: HttpRequestBody,
    progress: Arc<Notify>,
) -> impl Stream<Item = Result<Bytes, HttpError>> {
    let split = |bytes: Bytes| {
        let chunks: Vec<_> =
            bytes.chunks(UPLOAD_CHUNK_BYTES).map(|chunk| Ok(bytes.slice_ref(chunk))).collect();
        stream::iter(chunks)
    };
    body.into_data_stream().map_ok(split).try_flatten().inspect(move |_| progress.notify_one())
}

/// Fails if the next chunk takes longer than `limit`. The time that the consumer takes does not count.
fn read_body(body: reqwest::Body, limit: Duration) -> impl Stream<Item = Result<Bytes, RequestError>> {
    stream::try_unfold(body.into_data_stream(), move |mut chunks| async move {
        let chunk = timeout(limit, chunks.next()).await.map_err(|_| RequestError::Stalled(limit))?;
        Ok(chunk.transpose()?.map(|chunk| (chunk, chunks)))
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use object_store::PutPayload;

    use super::*;

    #[test]
    fn an_upload_reports_progress_within_a_part() {
        let (part, progress) = (vec![7; 2 * UPLOAD_CHUNK_BYTES + 1], Arc::new(Notify::new()));
        let mut chunks = upload_chunks(PutPayload::from(part).into(), progress.clone()).boxed();
        for size in [UPLOAD_CHUNK_BYTES, UPLOAD_CHUNK_BYTES, 1] {
            assert!(progress.notified().now_or_never().is_none());
            assert_eq!(chunks.next().now_or_never().flatten().unwrap().unwrap().len(), size);
            assert!(progress.notified().now_or_never().is_some());
        }
    }
}
