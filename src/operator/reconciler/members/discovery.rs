//! Reads the discovery token of a cluster that is bootstrapping.

use kvorum_api::EtcdDiscovery;
use kvorum_client::{Client, Error, Names, Tls};
use kvorum_planner::assess::assess;
use kvorum_planner::observed::{Observed, TokenState};
use tokio::time::timeout;

use super::clients::{Members, QUERY_TIMEOUT, TIMEOUTS};

/// `Key not found` of the v2 keys API.
const KEY_NOT_FOUND: u64 = 100;

impl Members {
    /// Returns the state of the discovery token, or `None` if the cluster has none or is bootstrapped.
    pub async fn token(&self, observed: &Observed) -> Option<TokenState> {
        let discovery = &assess(observed).bootstrap().discovery?;
        if observed.cluster_id().is_some() {
            return None;
        }
        let query = async {
            match (&observed.registry.service, &discovery.url, &discovery.etcd) {
                (_, Some(url), _) => read_v2_token(url).await,
                (_, _, Some(etcd)) => read_v3_token(etcd).await,
                (Some(service), ..) => {
                    let url = service.client_url.as_deref().ok_or(Error::NoEndpoint)?;
                    let (token, _) = service.settings.token().ok_or(Error::NoEndpoint)?;
                    read_v2_token(&format!("{url}/{token}")).await
                }
                (None, None, None) => Err(Error::NoEndpoint),
            }
        };
        let silent = |detail: String| TokenState::Silent { detail };
        let query = timeout(QUERY_TIMEOUT, query).await;
        Some(match query {
            Ok(result) => result.unwrap_or_else(|error| silent(error.to_string())),
            Err(_) => silent("request timed out".to_owned()),
        })
    }
}

async fn read_v2_token(url: &str) -> Result<TokenState, Error> {
    let bad = |reason: String| Error::BadEndpoint { endpoint: url.to_owned(), reason };
    let parsed = url::Url::parse(url).map_err(|error| bad(error.to_string()))?;
    let (Some(host), Some(port)) = (parsed.host_str(), parsed.port_or_known_default()) else {
        return Err(bad("missing host".to_owned()));
    };
    let service = Client::connect([format!("{}://{host}:{port}", parsed.scheme())], TIMEOUTS)?;
    let path = parsed.path().trim_end_matches('/');
    let response = service.http_get(&format!("{path}/_config/size")).await?;
    let body: serde_json::Value = serde_json::from_slice(&response.body).unwrap_or_default();
    Ok(match (body["node"]["value"].as_str(), body["errorCode"].as_u64()) {
        (Some(size), _) => token_state(size),
        (None, Some(KEY_NOT_FOUND)) => TokenState::Unknown,
        (None, _) => TokenState::Silent { detail: format!("{url} returned HTTP {}", response.code) },
    })
}

async fn read_v3_token(etcd: &EtcdDiscovery) -> Result<TokenState, Error> {
    let key = format!("/_etcd/registry/{}/_config/size", etcd.token);
    // Endpoints without a scheme use TLS if any other does, as they do for the members.
    let by_default = etcd.endpoints.iter().any(|endpoint| endpoint.starts_with("https://"));
    let tls = Tls { by_default, ..Tls::default() };
    let size = Client::connect_with(tls, Names::default(), &etcd.endpoints, TIMEOUTS)?.value(key).await?;
    Ok(size.map_or(TokenState::Unknown, |size| token_state(&String::from_utf8_lossy(&size))))
}

fn token_state(text: &str) -> TokenState {
    match text.trim().parse() {
        Ok(size) if size > 0 => TokenState::Size(size),
        _ => TokenState::Bad { text: text.to_owned() },
    }
}
