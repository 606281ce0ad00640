//! Who may speak HTTP to the client port: origins of browsers (`--cors`) and host names (`--host-whitelist`).
//! gRPC is not touched, as in etcd. A browser cannot send it without a preflight request.
//!
//! CORS headers only keep a page from reading a response. The browser still sends a form-like POST or opens a WebSocket,
//! so the guard refuses those itself. A page of any origin may read the routes beside the gateway, which show no keys.
//!
//! An origin is the member's own if the request is addressed to it. A site can also point its name at a loopback
//! address, which is called DNS rebinding. On such a connection, an `http://` origin must therefore have a known name.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, Version, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Redirect, Response};

const ANY_ORIGIN: &str = "*";

/// What is let through.
#[derive(Clone, Debug, Default)]
pub struct Guard {
    /// The other origins whose pages may use the gateway. `*` stands for all.
    pub origins: Vec<String>,
    /// `None` allows every host name.
    pub hosts: Option<Vec<String>>,
    /// The hosts of the member's client URLs.
    pub names: Vec<String>,
}

/// Marks a request that arrived over TLS. The host whitelist does not apply, because TLS prevents DNS rebinding.
#[derive(Clone, Copy, Debug)]
pub struct Encrypted;

/// Marks a request that arrived without TLS at a loopback address.
#[derive(Clone, Copy, Debug)]
pub struct Loopback;

/// Puts the guard in front of HTTP routes, and etcd's answer for paths that nobody serves behind them.
pub fn guarded(routes: Router, guard: Guard) -> Router {
    routes.fallback(not_found).layer(from_fn_with_state(Arc::new(guard), check))
}

/// etcd's 404.
pub async fn not_found() -> Response {
    plain(StatusCode::NOT_FOUND, "404 page not found\n")
}

/// Redirects to the same path without repeated slashes, as Go's `ServeMux` does.
pub fn redirect_to_clean_path(uri: &Uri) -> Response {
    // A browser would take `/\host` for another host.
    let mut target = uri.path().replace('\\', "%5C");
    while target.contains("//") {
        target = target.replace("//", "/");
    }
    if let Some(query) = uri.query() {
        target = format!("{target}?{query}");
    }
    Redirect::temporary(&target).into_response()
}

/// A text as Go's `http.Error` sends it.
pub fn plain(status: StatusCode, text: impl Into<String>) -> Response {
    let headers =
        [(header::CONTENT_TYPE, "text/plain; charset=utf-8"), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];
    (status, headers, text.into()).into_response()
}

async fn check(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    if is_grpc(&request) {
        return next.run(request).await;
    }
    if request.extensions().get::<Encrypted>().is_none() && !allows_host(&guard, &request) {
        return plain(StatusCode::MISDIRECTED_REQUEST, "etcd: host is not in --host-whitelist\n");
    }
    if let Some(origin) = find_refused_origin(&guard, &request) {
        let text = format!(
            "kvorum: a web page of origin {origin:?} may not use this member; to allow it, add the origin to --cors \
             with its port, such as https://app.example:443\n"
        );
        return plain(StatusCode::FORBIDDEN, text);
    }
    let origin = allowed_origin(&guard, request.headers());
    let preflight = request.method() == Method::OPTIONS;
    let mut response = if preflight { StatusCode::OK.into_response() } else { next.run(request).await };
    if let Some(origin) = origin {
        add_cors(response.headers_mut(), origin);
    }
    response
}

/// A web page can set any content type, and the JSON gateway ignores it, so that alone is not enough.
fn is_grpc(request: &Request) -> bool {
    let kind = request.headers().get(header::CONTENT_TYPE);
    request.version() == Version::HTTP_2
        && kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
        && !is_for_gateway(request)
}

fn is_for_gateway(request: &Request) -> bool {
    matches!(request.uri().path().split('/').find(|segment| !segment.is_empty()), Some("v3" | "v3beta"))
}

/// Returns the origin of a page that may not make this request.
fn find_refused_origin<'a>(guard: &Guard, request: &'a Request) -> Option<Cow<'a, str>> {
    let origin = String::from_utf8_lossy(request.headers().get(header::ORIGIN)?.as_bytes());
    let is_public = matches!(*request.method(), Method::GET | Method::HEAD) && !is_for_gateway(request);
    let is_allowed = is_public
        || !may_be_from_browser(&origin)
        || is_own_origin(guard, &origin, request)
        || guard.origins.iter().any(|listed| listed == ANY_ORIGIN || is_same_origin(listed, &origin));
    (!is_allowed).then_some(origin)
}

/// A browser sends `null` or `SCHEME://HOST[:PORT]`. Some WebSocket libraries send a bare host, or a whole URL.
fn may_be_from_browser(origin: &str) -> bool {
    match origin.split_once("://") {
        Some(("ws" | "wss", _)) => false,
        Some(("http" | "https", rest)) => !rest.contains('/'),
        Some(_) => true,
        None => origin == "null",
    }
}

/// Accepts any scheme, because a proxy may have terminated TLS. A page of another origin cannot set `X-Forwarded-Host`
/// on a WebSocket, nor on another request unless its preflight has passed.
fn is_own_origin(guard: &Guard, origin: &str, request: &Request) -> bool {
    let Some((scheme, authority)) = origin.split_once("://") else { return false };
    let may_be_rebound =
        scheme.eq_ignore_ascii_case("http") && request.extensions().get::<Loopback>().is_some();
    if may_be_rebound && !is_own_name(guard, without_port(authority)) {
        return false;
    }
    let headers = request.headers();
    // Each proxy adds the host that it was asked for, to the list or as another header.
    let named = headers.get(header::HOST).into_iter().chain(headers.get_all("x-forwarded-host"));
    let named = named.filter_map(|value| value.to_str().ok()).flat_map(|list| list.split(','));
    let mut targets = named.chain(request.uri().authority().map(Authority::as_str));
    targets.any(|target| is_same_origin(&format!("{scheme}://{}", target.trim()), origin))
}

/// Returns whether `name` is configured, or is one that no site's DNS controls.
fn is_own_name(guard: &Guard, name: &str) -> bool {
    let mut configured = guard.names.iter().chain(guard.hosts.iter().flatten());
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || configured.any(|own| own.eq_ignore_ascii_case(name))
}

fn without_port(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((name, port)) if port.chars().all(|c| c.is_ascii_digit()) => name,
        _ => authority,
    }
}

/// `--cors` needs a port, but a browser omits the default one.
fn is_same_origin(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|origin| {
        let default_port = if origin.starts_with("https://") { ":443" } else { ":80" };
        origin.strip_suffix(default_port).unwrap_or(origin)
    });
    one.eq_ignore_ascii_case(other)
}

fn allows_host(guard: &Guard, request: &Request) -> bool {
    let Some(hosts) = &guard.hosts else { return true };
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    let name = without_port(host.or(request.uri().host()).unwrap_or_default());
    hosts.iter().any(|allowed| allowed == name)
}

/// Returns `Access-Control-Allow-Origin` for a request that was not refused.
fn allowed_origin(guard: &Guard, headers: &HeaderMap) -> Option<HeaderValue> {
    if guard.origins.is_empty() || guard.origins.iter().any(|listed| listed == ANY_ORIGIN) {
        return Some(HeaderValue::from_static(ANY_ORIGIN));
    }
    let origin = headers.get(header::ORIGIN)?;
    let text = origin.to_str().ok()?;
    guard.origins.iter().any(|listed| is_same_origin(listed, text)).then(|| origin.clone())
}

fn add_cors(headers: &mut HeaderMap, origin: HeaderValue) {
    headers.insert(
        header::ACCESS_CONTROL_ALLOW_METHODS,
        HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"),
    );
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        header::ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("accept, content-type, authorization"),
    );
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::routing::get;
    use tower::ServiceExt;

    use super::*;

    async fn answer(guard: Guard, method: &str, path: &str, headers: &[(&str, &str)]) -> Response {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::empty()).expect("a request");
        let router = guarded(Router::new().route("/health", get(|| async { "ok" })), guard);
        router.oneshot(request).await.expect("an answer")
    }

    fn cors(response: &Response) -> Option<&str> {
        response.headers().get("access-control-allow-origin").and_then(|value| value.to_str().ok())
    }

    #[tokio::test]
    async fn by_default_every_host_may_ask_and_gets_etcds_headers() {
        let response = answer(Guard::default(), "GET", "/health", &[("host", "anything:2379")]).await;
        assert_eq!((response.status(), cors(&response)), (StatusCode::OK, Some("*")));
        let response = answer(Guard::default(), "OPTIONS", "/health", &[]).await;
        assert_eq!(response.status(), StatusCode::OK);
        let response = answer(Guard::default(), "GET", "/nothing", &[]).await;
        assert_eq!((response.status(), cors(&response)), (StatusCode::NOT_FOUND, Some("*")));
    }

    #[test]
    fn a_redirect_keeps_the_query_and_stays_on_this_host() {
        for (path, expected) in [("//health?a=//", "/health?a=//"), ("////a//b", "/a/b"), ("//\\a", "/%5Ca")]
        {
            assert_eq!(redirect_to_clean_path(&path.parse().unwrap()).headers()[header::LOCATION], expected);
        }
    }

    #[tokio::test]
    async fn only_listed_origins_are_told_that_they_may() {
        let guard = Guard { origins: vec!["http://a.example:80".to_owned()], ..Guard::default() };
        let response = answer(guard.clone(), "GET", "/health", &[("origin", "http://a.example:80")]).await;
        assert_eq!(cors(&response), Some("http://a.example:80"));
        let response = answer(guard, "GET", "/health", &[("origin", "http://b.example:80")]).await;
        assert_eq!(cors(&response), None);
    }

    #[tokio::test]
    async fn only_a_page_of_another_unlisted_origin_is_refused() {
        for (listed, host, origin, is_refused) in [
            ("", "db:2379", "https://other.example", true),
            ("", "db:2379", "http://db", true),
            ("", "db:2379", "http://db:23790", true),
            ("", "db:2379", "http://db:2379.other.example", true),
            ("", "db:2379", "null", true),
            ("", "db:2379", "file://", true),
            ("", "db:2379", "chrome-extension://abc", true),
            ("", "db:2379", "http://db:2379", false),
            ("", "DB:2379", "https://db:2379", false),
            ("", "[::1]:2379", "http://[::1]:2379", false),
            ("", "db", "https://db:443", false),
            ("", "db:80", "http://db", false),
            ("", "db:2379", "ws://db", false),
            ("", "db:2379", "http://localhost/", false),
            ("", "db:2379", "db", false),
            ("*", "db:2379", "null", false),
            ("https://app.example:443", "db:2379", "https://app.example", false),
            ("https://app.example:443", "db:2379", "http://app.example", true),
            ("https://app.example:443", "db:2379", "https://app.example:80", true),
        ] {
            let guard = Guard {
                origins: listed.split_terminator(',').map(String::from).collect(),
                ..Guard::default()
            };
            let headers = [("host", host), ("origin", origin)];
            for (method, path) in [
                ("POST", "/v3/kv/put"),
                ("GET", "/v3beta/watch"),
                ("GET", "//v3/watch"),
                ("OPTIONS", "/v3/kv/put"),
                ("OPTIONS", "/etcdserverpb.KV/Put"),
            ] {
                let response = answer(guard.clone(), method, path, &headers).await;
                assert_eq!(
                    response.status() == StatusCode::FORBIDDEN,
                    is_refused,
                    "{origin} {method} {path}"
                );
                assert_eq!(cors(&response).is_none(), is_refused, "{origin} {method} {path}");
            }
            assert_eq!(answer(guard, "GET", "/health", &headers).await.status(), StatusCode::OK);
        }
        let proxied = [("host", "10.0.0.1:2379"), ("x-forwarded-host", "db"), ("origin", "https://db")];
        assert_eq!(answer(Guard::default(), "OPTIONS", "/v3/watch", &proxied).await.status(), StatusCode::OK);
    }

    fn is_served(guard: &Guard, is_loopback: bool, headers: &[(&str, &str)]) -> bool {
        let mut request = Request::post("/v3/kv/range");
        if is_loopback {
            request = request.extension(Loopback);
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::empty()).unwrap();
        find_refused_origin(guard, &request).is_none()
    }

    #[test]
    fn on_loopback_an_http_origin_needs_an_address_or_a_known_name() {
        let guard = Guard {
            origins: vec!["http://listed.example:2379".to_owned()],
            hosts: Some(vec!["whitelisted.example".to_owned()]),
            names: vec!["db.example".to_owned()],
        };
        for (origin, is_known) in [
            ("http://127.0.0.1:2379", true),
            ("http://[::1]:2379", true),
            ("http://[::1]", true),
            ("http://localhost:2379", true),
            ("http://DB.example:2379", true),
            ("http://whitelisted.example", true),
            ("http://listed.example:2379", true),
            ("https://site.example", true),
            ("http://site.example:2379", false),
            ("http://localhost.site.example:2379", false),
            ("http://127.0.0.1.site.example", false),
        ] {
            let (_, host) = origin.split_once("://").unwrap();
            for name in ["host", "x-forwarded-host"] {
                let headers = [(name, host), ("origin", origin)];
                assert_eq!(is_served(&guard, true, &headers), is_known, "{origin} in {name}");
                assert!(is_served(&guard, false, &headers), "{origin} in {name}");
            }
        }
        assert!(!is_served(&guard, true, &[("host", "localhost:2379"), ("origin", "http://localhost:8080")]));
    }

    #[test]
    fn each_forwarded_host_counts() {
        for (origin, is_own) in [
            ("https://ui", true),
            ("https://proxy:8443", true),
            ("https://last", true),
            ("https://proxy", false),
        ] {
            let headers =
                [("x-forwarded-host", "ui, proxy:8443"), ("x-forwarded-host", "last"), ("origin", origin)];
            assert_eq!(is_served(&Guard::default(), true, &headers), is_own, "{origin}");
        }
    }

    #[tokio::test]
    async fn only_listed_host_names_are_served_except_over_grpc_or_tls() {
        let guard = Guard { hosts: Some(vec!["etcd.local".to_owned()]), ..Guard::default() };
        let status = |host: &'static str, kind: &'static str| {
            let guard = guard.clone();
            async move {
                answer(guard, "GET", "/health", &[("host", host), ("content-type", kind)]).await.status()
            }
        };
        assert_eq!(status("etcd.local:2379", "text/plain").await, StatusCode::OK);
        assert_eq!(status("evil.example:2379", "text/plain").await, StatusCode::MISDIRECTED_REQUEST);
        assert_eq!(status("evil.example:2379", "application/grpc").await, StatusCode::MISDIRECTED_REQUEST);
        let router = guarded(Router::new().route("/", get(|| async { "ok" })), guard);
        for request in [
            Request::get("http://etcd.local:2379/").version(Version::HTTP_2),
            Request::get("/").version(Version::HTTP_2).header("content-type", "application/grpc"),
            Request::get("/").extension(Encrypted),
        ] {
            let response = router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
            assert_eq!(response.status(), StatusCode::OK);
        }
    }
}
