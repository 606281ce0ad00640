//! A registry of etcd's v2 keys API: discovery.etcd.io and its own program, any etcd up to 3.5 that serves v2,
//! `kvorumctl discovery serve`.
#![allow(clippy::disallowed_methods, reason = "discovery services are not simulated")]

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, header};
use kvorum_client::HttpClient;
use kvorum_core::host_url::HostUrl;
use kvorum_tls::Connector;
use serde::Deserialize;
use url::{Position, Url};

use super::registrations::{self, Entry, OwnEntry, Refusal, Registrations};
use super::registry::{Registry, RegistryError};
use crate::flags::service_url::ServiceUrl;
use crate::host::http::PeerHttp;

/// How long one request may take, as in etcd.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Services end a wait after a minute or more; a connection that died silently is noticed by this.
const WAIT_WITHIN: Duration = Duration::from_secs(90);

/// "Key not found", "Key already exists".
const KEY_NOT_FOUND: u64 = 100;
const KEY_EXISTS: u64 = 105;

/// From here on the trouble is the service's own (no leader, timed out) and may pass.
const INTERNAL: u64 = 300;

/// The most redirects that one request follows.
const REDIRECTS_MAX: usize = 10;

const INDEX_HEADER: &str = "x-etcd-index";

pub(crate) struct RegistryV2<'a> {
    http: HttpClient,
    url: &'a ServiceUrl,
}

/// What every answer of the keys API holds: a node, or an error.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Body {
    node: Option<Node>,
    error_code: u64,
    message: String,
    cause: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Node {
    key: String,
    value: String,
    nodes: Vec<Node>,
    created_index: u64,
}

impl Registry for RegistryV2<'_> {
    fn place(&self) -> String {
        self.url.to_string()
    }

    async fn read(&self) -> Result<Registrations, RegistryError> {
        let size = self.get("/_config/size").await?.0;
        let size = match size.error_code {
            0 => registrations::size(&size.node.unwrap_or_default().value).map_err(RegistryError::Final)?,
            KEY_NOT_FOUND => return Err(RegistryError::Final(Refusal::SizeNotFound)),
            _ => return Err(classify(size)),
        };
        let (list, index) = self.get("").await?;
        if list.error_code != 0 {
            return Err(classify(list));
        }
        let mut nodes = list.node.unwrap_or_default().nodes;
        nodes.sort_by_key(|node| node.created_index);
        let entries = nodes
            .into_iter()
            .map(|node| Entry { id: last_part(&node.key).to_owned(), value: node.value })
            .filter(|entry| entry.id != "_config")
            .collect();
        Ok(Registrations { size, entries, index })
    }

    async fn register(&self, own: &OwnEntry) -> Result<(), RegistryError> {
        let form =
            url::form_urlencoded::Serializer::new(String::new()).append_pair("value", &own.value).finish();
        let path = format!("/{}?prevExist=false", own.id);
        let (answer, _) = self.ask(Method::PUT, &path, form, ANSWER_WITHIN).await?;
        match answer.error_code {
            // An answer may have been lost on the way; whose the entry is shows when it is read.
            0 | KEY_EXISTS => Ok(()),
            _ => Err(classify(answer)),
        }
    }

    async fn wait(&self, listing: &Registrations) {
        let path = format!("?recursive=true&wait=true&waitIndex={}", listing.index + 1);
        // Whatever ends the wait, the roster is read anew, and that tells what is wrong.
        let _ = self.send(Method::GET, &path, String::new(), WAIT_WITHIN).await;
    }
}

impl<'a> RegistryV2<'a> {
    /// # Errors
    /// If the service or the proxy uses TLS and the system has no CAs.
    pub(crate) fn new(
        http: &'a PeerHttp,
        url: &'a ServiceUrl,
        proxy: Option<&'a HostUrl>,
    ) -> Result<Self, String> {
        // As in etcd, the service is verified against the system's CAs and never sees the peer certificate.
        let tls = Connector::default();
        if proxy.into_iter().chain([url.at()]).any(|url| url.scheme().is_tls()) {
            tls.check().map_err(|problem| format!("--discovery={url}: {problem}"))?;
        }
        Ok(RegistryV2 { http: HttpClient::new(http.names().clone(), tls, proxy), url })
    }

    async fn get(&self, path: &str) -> Result<(Body, u64), RegistryError> {
        let path = format!("{path}?quorum=false&recursive=false&sorted=true");
        self.ask(Method::GET, &path, String::new(), ANSWER_WITHIN).await
    }

    /// The answer and the registry's index at its time.
    async fn ask(
        &self,
        method: Method,
        path: &str,
        form: String,
        within: Duration,
    ) -> Result<(Body, u64), RegistryError> {
        let response = self.send(method, path, form, within).await.map_err(RegistryError::Unreachable)?;
        let text = String::from_utf8_lossy(response.body());
        let status = response.status().as_u16();
        match serde_json::from_slice::<Body>(response.body()) {
            Ok(body) if body.node.is_some() || body.error_code != 0 => {
                let index =
                    response.headers().get(INDEX_HEADER).and_then(|index| index.to_str().ok()?.parse().ok());
                Ok((body, index.unwrap_or_default()))
            }
            // A service behind a proxy that is not up yet, or too busy.
            _ if status >= 500 || status == 429 => {
                Err(RegistryError::Unreachable(format!("HTTP {status}: {}", text.trim())))
            }
            _ => {
                let what = format!("HTTP {status}: {:.80}", text.trim());
                Err(RegistryError::Final(Refusal::BadEndpoint(what)))
            }
        }
    }

    /// Sends a request, and repeats it with the same method and body at each redirect, as etcd's client does.
    async fn send(
        &self,
        method: Method,
        path: &str,
        form: String,
        within: Duration,
    ) -> Result<Response<Bytes>, String> {
        let (mut path, form) = (format!("{}{path}", self.url.path()), Bytes::from(form));
        let mut service = self.url.at().clone();
        for _ in 0..=REDIRECTS_MAX {
            let request = Request::builder()
                .method(method.clone())
                .uri(&path)
                .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(form.clone())
                .map_err(|error| error.to_string())?;
            let response = self.http.send(&service, request, within).await?;
            let location = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok());
            let Some(location) = location.filter(|_| response.status().is_redirection()) else {
                return Ok(response);
            };
            (service, path) = redirect_target(&service, &path, location)
                .ok_or_else(|| format!("redirected to {location:?}, which is not an http or https URL"))?;
        }
        Err(format!("too many redirects, the last to {service}{path}"))
    }
}

/// Resolves a `Location` header against the request's URL. Returns the server, and the path with its query.
fn redirect_target(service: &HostUrl, path: &str, location: &str) -> Option<(HostUrl, String)> {
    let url = Url::parse(&format!("{service}{path}")).ok()?.join(location).ok()?;
    let scheme @ ("http" | "https") = url.scheme() else { return None };
    let service = format!("{scheme}://{}:{}", url.host_str()?, url.port_or_known_default()?);
    Some((HostUrl::parse(&service).ok()?, url[Position::BeforePath..Position::AfterQuery].to_owned()))
}

fn classify(body: Body) -> RegistryError {
    let text = format!("error {}: {} ({})", body.error_code, body.message, body.cause);
    match body.error_code {
        code if code >= INTERNAL => RegistryError::Unreachable(text),
        _ => RegistryError::Final(Refusal::BadEndpoint(text)),
    }
}

fn last_part(key: &str) -> &str {
    key.rsplit('/').next().unwrap_or_default()
}
