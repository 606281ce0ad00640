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

/// How long an answer may take to begin: a little longer than an API server may, which may wait for webhooks. A
/// machine that vanishes with a connection to it says nothing any more, and whoever waits for it would wait for as long
/// as TCP does.
const ANSWER_WITHIN: Duration = Duration::from_secs(65);

/// The same from one piece of an answer to the next. A watch hears something every minute.
const PIECE_WITHIN: Duration = Duration::from_secs(300);

/// Upper bound for a delay that the API server requests.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// A client of the API server that `config` names, whose calls are counted; `clock` hears all answers.
///
/// # Errors
/// When the configuration cannot be used.
pub(super) fn counted(
    mut config: Config,
    metrics: Metrics,
    clock: ServerClock,
) -> Result<Client, kube::Error> {
    config.read_timeout = Some(PIECE_WITHIN);
    config.reset_reader_on_write = true;
    // A pass that failed is told of, and tried again after a pause of its own.
    config.default_retry = false;
    let host = config.cluster_url.authority().map(ToString::to_string).unwrap_or_default();
    Ok(ClientBuilder::try_from(config)?
        .with_layer(&Counted { host, metrics, clock, within: ANSWER_WITHIN })
        .build())
}

#[derive(Clone)]
struct Counted {
    host: String,
    metrics: Metrics,
    clock: ServerClock,
    /// How long an answer may take to begin.
    within: Duration,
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
        let (counted, method, began) = (self.counted.clone(), request.method().clone(), Instant::now());
        let within = counted.within;
        let response = timeout(within, self.service.call(request)).map(move |response| {
            response.unwrap_or_else(|_| Err(format!("request timed out after {within:?}").into()))
        });
        let count = move |response: Result<S::Response, S::Error>| {
            if let Some(date) = response.as_ref().ok().and_then(|response| response.headers().get(DATE)) {
                counted.clock.heard(date.as_bytes());
            }
            let code = response.as_ref().map(|response| response.status().as_str().to_owned());
            let code = code.unwrap_or_else(|_| "<error>".to_owned());
            counted.metrics.request(&counted.host, method.as_str(), &code, began.elapsed());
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
    async fn what_is_not_answered_is_given_up() {
        let silent = tower::service_fn(|_: Request<Body>| async {
            std::future::pending::<Result<Response<Body>, BoxError>>().await
        });
        let metrics = Metrics::new().expect("metrics");
        let counted = Counted {
            host: "api".to_owned(),
            metrics,
            clock: ServerClock::default(),
            within: Duration::ZERO,
        };
        let response = counted.layer(silent).call(Request::new(Body::empty())).await;
        assert_eq!(response.expect_err("nobody answers").to_string(), "request timed out after 0ns");
    }
}
