//! HTTP requests to peers, and the comparison of their URLs.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryFutureExt;
use http::{HeaderMap, Method, Request, header};
use kvorum_client::{HttpClient, Names};
use kvorum_core::hints::PeerHints;
use kvorum_core::host_url::HostUrl;
use kvorum_tls::Connector;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::host::Simulator;

/// Marks the response of a peer port that rejects the caller's certificate. The body has the reason.
pub const CERTIFICATE_REJECTED_HEADER: &str = "x-kvorum-certificate-rejected";

/// An HTTP client for peer URLs. Cheap to clone.
#[derive(Clone)]
pub(crate) struct PeerHttp {
    client: HttpClient,
    tls: Connector,
    pub(crate) hints: PeerHints,
    simulator: Option<Arc<dyn Simulator>>,
}

pub(crate) struct Response {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl PeerHttp {
    pub(crate) fn new(names: Names, tls: Connector, simulator: Option<Arc<dyn Simulator>>) -> PeerHttp {
        let client = HttpClient::new(names, tls.clone(), None);
        PeerHttp { client, tls, hints: PeerHints::default(), simulator }
    }

    /// Runs `request` against the hinted address of `url` and through DNS, so the peer may get it twice. A response that
    /// `is_peer` rejects counts only if it came through DNS and no hint disagrees. All other methods use DNS alone.
    pub(crate) async fn reach<T, F: Future<Output = Result<T, String>>>(
        &self,
        url: &HostUrl,
        request: impl Fn(PeerHttp) -> F,
        is_peer: impl Fn(&T) -> bool,
    ) -> Result<T, String> {
        let send = |http| Box::pin(request(http).map_err(io::Error::other));
        let at_address = |ip| send(self.pinned_to(url, ip));
        let response = self.hints.reach(url.host(), send(self.clone()), at_address, &is_peer).await;
        let response = response.map_err(|error| error.to_string())?;
        // The refusal of an unrelated cluster would make this member refuse its real peers in turn.
        if !is_peer(&response) && self.hint_contradicts_dns(url).await {
            return Err(
                "DNS and the address hint differ, and neither address identified itself as this peer"
                    .to_owned(),
            );
        }
        Ok(response)
    }

    async fn hint_contradicts_dns(&self, url: &HostUrl) -> bool {
        let hints = self.hints.read().unwrap_or_default();
        let Some(hint) = hints.iter().find(|hint| self.hints.leads_to(url.host(), hint.address)) else {
            return false;
        };
        !self.addresses(url).await.is_ok_and(|resolved| resolved.contains(&hint.address))
    }

    /// Returns a client that connects to `ip` for `url`.
    fn pinned_to(&self, url: &HostUrl, ip: IpAddr) -> PeerHttp {
        let authority = format!("{}:{}", url.host(), url.port());
        let names = self.names().clone().with_overrides(vec![(authority, SocketAddr::new(ip, url.port()))]);
        PeerHttp::new(names, self.tls.clone(), self.simulator.clone())
    }

    pub(crate) fn names(&self) -> &Names {
        self.client.names()
    }

    /// Sends one request. The timeout `within` starts after DNS resolution.
    pub(crate) async fn ask(
        &self,
        url: &HostUrl,
        method: Method,
        path: &str,
        body: Bytes,
        within: Duration,
    ) -> Result<Response, String> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::CONTENT_TYPE, "application/json")
            .body(body)
            .map_err(|error| error.to_string())?;
        self.send(url, request, within).await
    }

    /// Like [`PeerHttp::ask`], for a request whose URI is a path.
    pub(crate) async fn send(
        &self,
        url: &HostUrl,
        request: Request<Bytes>,
        within: Duration,
    ) -> Result<Response, String> {
        let response = match &self.simulator {
            None => self.client.send(url, request, within).await?,
            Some(simulator) => tokio::time::timeout(within, simulator.send(url, request))
                .await
                .map_err(|_| format!("timed out after {within:?}"))?
                .map_err(|error| error.to_string())?,
        };
        let (head, body) = response.into_parts();
        if head.headers.contains_key(CERTIFICATE_REJECTED_HEADER) {
            let reason = String::from_utf8_lossy(&body);
            return Err(format!("it rejects this member's certificate, and logs: {reason}"));
        }
        Ok(Response { status: head.status.as_u16(), headers: head.headers, body })
    }

    /// Requests JSON, with POST if there is a `body` and with GET otherwise.
    pub(crate) async fn json<T: DeserializeOwned>(
        &self,
        url: &HostUrl,
        path: &str,
        body: Option<&impl Serialize>,
        within: Duration,
    ) -> Result<T, String> {
        let (method, body) = match body {
            None => (Method::GET, Bytes::new()),
            Some(body) => {
                (Method::POST, Bytes::from(serde_json::to_vec(body).map_err(|error| error.to_string())?))
            }
        };
        let response = self.ask(url, method, path, body, within).await?;
        if response.status != 200 {
            return Err(format!(
                "{path} returned HTTP {}; check that the URL is a Kvorum peer URL",
                response.status
            ));
        }
        serde_json::from_slice(&response.body)
            .map_err(|error| format!("{path} returned invalid JSON: {error}"))
    }

    /// Resolves a URL's host. A Unix socket has no addresses.
    pub(crate) async fn addresses(&self, url: &HostUrl) -> io::Result<Vec<IpAddr>> {
        if url.scheme().is_unix() { Ok(Vec::new()) } else { self.names().addresses(url.host()).await }
    }

    /// Returns whether two lists of URLs are equal, either as written or after resolving their hosts.
    pub(crate) async fn same_addresses(&self, one: &[HostUrl], other: &[HostUrl]) -> Result<bool, String> {
        let (mut left, mut right) = (one.to_vec(), other.to_vec());
        left.sort();
        right.sort();
        if left == right {
            return Ok(true);
        }
        if left.len() != right.len() {
            return Ok(false);
        }
        Ok(self.resolve(&left).await? == self.resolve(&right).await?)
    }

    /// Expands each URL to one URL per IP address, in sorted order.
    async fn resolve(&self, urls: &[HostUrl]) -> Result<Vec<Vec<HostUrl>>, String> {
        let mut resolved = Vec::new();
        for url in urls {
            let mut addresses = self
                .addresses(url)
                .await
                .map_err(|error| format!("cannot resolve {}: {error}", url.host()))?;
            addresses.sort();
            resolved.push(match url.scheme().is_unix() {
                true => vec![url.clone()],
                false => addresses.iter().map(|ip| url.with_host(&ip.to_string())).collect(),
            });
        }
        resolved.sort();
        Ok(resolved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn urls_are_compared_by_scheme_and_address() {
        let http = PeerHttp::new(Names::default(), Connector::default(), None);
        for (left, right, expected) in [
            ("https://[::1]:1,unix://a:1", "https://[0::1]:1,unix://a:1", true),
            ("https://127.0.0.1:1", "http://127.0.0.1:1", false),
            ("unix://a:1", "unix://b:1", false),
        ] {
            let [left, right] = [left, right].map(|urls| HostUrl::parse_list(urls).unwrap());
            assert_eq!(http.same_addresses(&left, &right).await, Ok(expected), "{left:?} {right:?}");
        }
    }
}
