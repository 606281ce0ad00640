//! Plain HTTP on the members' client port: health, readiness, and any other path.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use http::Method;
use http_body_util::{BodyExt, Limited};
use serde::Deserialize;
use tower::ServiceExt;

use super::error::Error;
use super::http_client::RESPONSE_BYTES_MAX;
use super::{Client, Endpoint};

/// An HTTP answer, whatever its code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpAnswer {
    pub code: u16,
    pub body: Bytes,
}

impl HttpAnswer {
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.code)
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// What a health path says, with its reason in the server's words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    pub healthy: bool,
    pub reason: String,
}

impl Client {
    /// `/health`: with a leader and without alarms the member is healthy.
    pub async fn health(&self) -> Result<Health, Error> {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Body {
            health: String,
            reason: String,
        }
        let answer = self.http_get("/health").await?;
        let body: Body = serde_json::from_slice(&answer.body).unwrap_or_default();
        Ok(Health { healthy: answer.is_success() && body.health == "true", reason: body.reason })
    }

    /// `/readyz`: whether the member can serve linearizable reads now.
    pub async fn ready(&self) -> Result<Health, Error> {
        let answer = self.http_get("/readyz").await?;
        Ok(Health { healthy: answer.is_success(), reason: answer.text().trim_end().to_owned() })
    }

    /// Gives leave to found a cluster to the disk of this name, as the member's state shows it.
    #[doc(hidden)]
    pub async fn issue_grant(&self, disk: &str) -> Result<(), Error> {
        let endpoint = self.next_endpoint();
        let path = format!("/kvorum/founding/grant/{disk}");
        let answer = self.http_at(endpoint, Method::POST, &path).await?;
        if answer.is_success() {
            return Ok(());
        }
        let reason = format!("answered {}: {}", answer.code, answer.text().trim_end());
        Err(Error::Http { endpoint: endpoint.text().to_owned(), path, reason })
    }

    /// Any path of the next endpoint, within the call's timeout.
    #[doc(hidden)]
    pub async fn http_get(&self, path: &str) -> Result<HttpAnswer, Error> {
        self.http_at(self.next_endpoint(), Method::GET, path).await
    }

    /// Like [`Self::http_get`], but on the gRPC connection if the member serves the path there. Behind a load balancer,
    /// a new connection can reach another member.
    #[doc(hidden)]
    pub async fn http_get_while_connected(&self, path: &str) -> Result<HttpAnswer, Error> {
        let endpoint = self.next_endpoint();
        // A gRPC server can report its refusal as an empty 200.
        match self.http2_get(endpoint, path).await.filter(|body| !body.is_empty()) {
            Some(body) => Ok(HttpAnswer { code: 200, body }),
            None => self.http_at(endpoint, Method::GET, path).await,
        }
    }

    /// POSTs nothing to any path of one endpoint; each call goes to the next one.
    #[doc(hidden)]
    pub async fn http_post(&self, path: &str) -> Result<HttpAnswer, Error> {
        self.http_at(self.next_endpoint(), Method::POST, path).await
    }

    /// Sends a GET request on the gRPC connection. Returns `None` unless it succeeds.
    pub(super) async fn http2_get(&self, endpoint: &Endpoint, path: &str) -> Option<Bytes> {
        let mut request = http::Request::get(path).body(tonic::body::Body::empty()).ok()?;
        self.add_credential(request.headers_mut());
        let exchange = async {
            let response = endpoint
                .channel()
                .oneshot(request)
                .await
                .ok()
                .filter(|response| response.status().is_success())?;
            Some(Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await.ok()?.to_bytes())
        };
        tokio::time::timeout(self.timeouts.call, exchange.boxed()).await.ok()?
    }

    pub(super) async fn http_at(
        &self,
        endpoint: &Endpoint,
        method: Method,
        path: &str,
    ) -> Result<HttpAnswer, Error> {
        let after = self.timeouts.call.min(Duration::from_secs(3600));
        tokio::time::timeout(after, exchange(self, endpoint, method, path))
            .await
            .unwrap_or(Err(Error::Deadline { after, last: None, is_sent: true }))
    }
}

async fn exchange(
    client: &Client,
    endpoint: &Endpoint,
    method: Method,
    path: &str,
) -> Result<HttpAnswer, Error> {
    let fail =
        |reason: String| Error::Http { endpoint: endpoint.text().to_owned(), path: path.to_owned(), reason };
    let request = http::Request::builder().method(method).uri(path).body(Bytes::new());
    let mut request = request.map_err(|error| fail(error.to_string()))?;
    client.add_credential(request.headers_mut());
    match endpoint.http_route().send(request).boxed().await {
        Ok(response) => Ok(HttpAnswer { code: response.status().as_u16(), body: response.into_body() }),
        Err(error) if error.is_connect => {
            endpoint.note_failed();
            Err(Error::Unreachable { endpoint: endpoint.text().to_owned(), reason: error.reason })
        }
        Err(error) => Err(fail(error.reason)),
    }
}
