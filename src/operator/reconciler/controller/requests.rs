//! Middleware for all API server requests: metrics, clock sampling, a response timeout and `Retry-After`.

use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::{DATE, RETRY_AFTER};
use http::{Request, Response, StatusCode};
use kube::client::{Body, ClientBuilder};
use kube::{Client, Config};
use tokio::time::{sleep, timeout};
use tower::{BoxError, Layer, Service};

use super::metrics::Metrics;
use crate::platform::kubernetes::ServerClock;

/// The timeout for the response headers. It is a little longer than the API server's own, which includes webhooks.
/// Without it, a request to a machine that has vanished would hang until TCP gives up.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(65);

/// The timeout between two reads of a response. A watch receives data every minute.
const READ_TIMEOUT: Duration = Duration::from_secs(300);

/// Upper bound for a delay that the API server requests.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// Returns an API server client that records its requests in `metrics`, and passes each Date header to `clock`.
///
/// # Errors
/// Fails if the configuration is unusable.
pub(super) fn counted(
    mut config: Config,
    metrics: Metrics,
    clock: ServerClock,
) -> Result<Client, kube::Error> {
    config.read_timeout = Some(READ_TIMEOUT);
    config.reset_reader_on_write = true;
    // A failed reconcile is logged, and is retried with its own backoff.
    config.default_retry = false;
    let host = config.cluster_url.authority().map(ToString::to_string).unwrap_or_default();
    Ok(ClientBuilder::try_from(config)?
        .with_layer(&Counted { host, metrics, clock, limit: RESPONSE_TIMEOUT })
        .build())
}

#[derive(Clone)]
struct Counted {
    host: String,
    metrics: Metrics,
    clock: ServerClock,
    /// The timeout for the response headers.
    limit: Duration,
}

#[derive(Clone)]
struct Counting<S> {
    service: S,
    counted: Counted,
}

impl<S> Layer<S> for Counted {
    type Service = Counting<S>;

    fn layer(&self, service: S) -> Counting<S> {
        Counting { service, counted: self.clone() }
    }
}

impl<S, B> Service<Request<Body>> for Counting<S>
where
    S: Service<Request<Body>, Response = Response<B>, Error = BoxError>,
    S::Future: Send + 'static,
    B: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let counted = self.counted.clone();
        let method = request.method().clone();
        let started = Instant::now();
        let limit = counted.limit;
        let response = timeout(limit, self.service.call(request)).map(move |response| {
            response.unwrap_or_else(|_| Err(format!("request timed out after {limit:?}").into()))
        });
        let count = move |response: Result<S::Response, S::Error>| {
            if let Some(date) = response.as_ref().ok().and_then(|response| response.headers().get(DATE)) {
                counted.clock.record_date(date.as_bytes());
            }
            let code = response.as_ref().map(|response| response.status().as_str().to_owned());
            let code = code.unwrap_or_else(|_| "<error>".to_owned());
            counted.metrics.request(&counted.host, method.as_str(), &code, started.elapsed());
            response
        };
        response.map(count).then(delay_retry).boxed()
    }
}

/// Holds back a throttling response for its `Retry-After` period, so that the caller cannot retry sooner.
/// Resending the request here instead could apply a write that was planned on stale state.
async fn delay_retry<B>(result: Result<Response<B>, BoxError>) -> Result<Response<B>, BoxError> {
    let response = result?;
    let delay = retry_after(&response);
    if let Some(delay) = delay {
        sleep(delay).await;
    }
    Ok(response)
}

/// Like client-go, honors a number of seconds on 429 and 5xx responses.
fn retry_after<B>(response: &Response<B>) -> Option<Duration> {
    let status = response.status();
    let seconds = response.headers().get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    (status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error())
        .then(|| Duration::from_secs(seconds).min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn throttled_requests_wait_for_retry_after() {
        for (status, header, seconds) in
            [(429, "30", Some(30)), (503, "86400", Some(60)), (429, "soon", None), (200, "30", None)]
        {
            let response = Response::builder().status(status).header(RETRY_AFTER, header).body(()).unwrap();
            assert_eq!(retry_after(&response), seconds.map(Duration::from_secs));
            assert_eq!(delay_retry(Ok(response)).now_or_never().is_none(), seconds.is_some());
        }
    }

    #[tokio::test]
    async fn a_request_without_a_response_times_out() {
        let silent = tower::service_fn(|_: Request<Body>| async {
            std::future::pending::<Result<Response<Body>, BoxError>>().await
        });
        let metrics = Metrics::new().expect("metrics");
        let counted =
            Counted { host: "api".to_owned(), metrics, clock: ServerClock::default(), limit: Duration::ZERO };
        let response = counted.layer(silent).call(Request::new(Body::empty())).await;
        assert_eq!(
            response.expect_err("the server never responds").to_string(),
            "request timed out after 0ns"
        );
    }
}
