//! The registry over HTTP.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, HeaderValue, Method, Uri, header};
use axum::response::Response;
use kvorum_core::types::to_listen_on;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use super::registry::{ErrorKind, KeysError, PrevExist, Registry};
use super::request::{self, Asked, Misunderstood};
use super::store::{NotChanged, Store};
use crate::base::command::{Command, group, online_with};
use crate::base::fail::{Exit, Failure};
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::base::stdout::print;

/// A wait ends with an empty answer after this time, as at discovery.etcd.io; clients wait again.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// No request of a member is larger.
const BODY_BYTES_MAX: usize = 64 * 1024;

struct Service {
    store: Store,
    /// In front of a token in the answers of `/new`; empty: the host that the request named.
    advertise: String,
    wait_max: Duration,
}

#[derive(clap::Args)]
struct Options {
    /// IP address and port to listen on
    #[arg(long, default_value = "127.0.0.1:8087")]
    listen: String,
    /// Directory for the registry data
    #[arg(long, value_name = "PATH", default_value = "kvorum.discovery")]
    data_dir: String,
    /// Tokens to create at startup, TOKEN=SIZE,...
    #[arg(long, value_delimiter = ',')]
    token: Vec<String>,
    /// Base URL of new tokens, http or https (default: http:// and the request's Host header)
    #[arg(long, default_value = "")]
    advertise_url: String,
}

pub(crate) fn command() -> Command {
    let serve = online_with("serve", "Runs an etcd v2 discovery service", serve).details(
        "$ curl http://HOST:PORT/new?size=3\n\
         http://HOST:PORT/TOKEN\n\
         $ kvorum --discovery=http://HOST:PORT/TOKEN ...",
    );
    group("discovery", "Runs discovery for cluster bootstrap", [serve])
}

/// Serves until it is told to stop.
async fn serve(session: Session, options: Options) -> Result<(), Failure> {
    let [] = session.text_args("discovery serve takes no arguments; use --listen, --data-dir and --token")?;
    let folder = PathBuf::from(options.data_dir);
    let listen = options.listen;
    let advertise = options.advertise_url.trim_end_matches('/').to_owned();
    // Something in front of the service may speak TLS.
    let is_url = ["http://", "https://"].iter().any(|scheme| advertise.starts_with(scheme));
    if !advertise.is_empty() && !is_url {
        return Err(Failure::bad_args(format!(
            "--advertise-url={advertise}: expected http://HOST:PORT or https://HOST:PORT"
        )));
    }
    let store = Store::open(&folder)?;
    for given in &options.token {
        hold_token(&store, given)?;
    }
    let listener = match listen.parse() {
        Ok(address) => TcpListener::bind(&*to_listen_on(address)).await,
        Err(_) => TcpListener::bind(&listen).await,
    };
    let listener =
        listener.map_err(|error| Failure::new(Exit::Failed, format!("--listen={listen}: {error}")))?;
    let at = listener.local_addr()?;
    let service = Arc::new(Service { store, advertise, wait_max: WAIT_MAX });
    let mut stop = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    print(format!("discovery service at http://{at}, state in {}\n", folder.display()))?;
    tokio::select! {
        served = axum::serve(listener, router(service)).into_future() => Ok(served?),
        _ = stop.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    }
}

/// A token that somebody made up. One that is held already keeps its size.
fn hold_token(store: &Store, given: &str) -> Result<(), Failure> {
    let wrong = || Failure::bad_args(format!("--token={given}: expected TOKEN=SIZE, such as abc=3"));
    let (token, size) = given.split_once('=').ok_or_else(wrong)?;
    let is_size = size.parse().is_ok_and(|size: u64| size > 0);
    if token.is_empty() || token.contains('/') || !is_size {
        return Err(wrong());
    }
    let held = store.change(|registry| registry.put(&request::size_key(token), size, PrevExist::MustNot));
    match held {
        Ok(_) => Ok(()),
        Err(NotChanged::Keys(error)) if error.kind == ErrorKind::KeyExists => Ok(()),
        Err(error) => Err(Failure::new(Exit::Failed, format!("--token={given}: {error}"))),
    }
}

fn router(service: Arc<Service>) -> Router {
    Router::new().fallback(handle).layer(DefaultBodyLimit::max(BODY_BYTES_MAX)).with_state(service)
}

async fn handle(
    State(service): State<Arc<Service>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    form: Bytes,
) -> Response {
    match request::read(method.as_str(), uri.path(), uri.query().unwrap_or_default(), &form) {
        Ok(asked) => service.carry_out(asked, &headers).await,
        // etcd names no index where it did not look at its keys.
        Err(Misunderstood::Keys(error)) => keys_error(&error, 0),
        Err(Misunderstood::Plain(code, text)) => plain(code, text),
    }
}

impl Service {
    async fn carry_out(self: Arc<Self>, asked: Asked, headers: &HeaderMap) -> Response {
        match asked {
            Asked::Home => plain(200, HOME.to_owned()),
            Asked::Health => answer(200, None, &serde_json::json!({"health": "true"})),
            Asked::New { size } => self.new_token(size, headers).await,
            Asked::Get { path, recursive } => {
                let (got, index) =
                    self.store.read(|registry| (registry.get(&path, recursive), registry.index()));
                match got {
                    Ok(body) => answer(200, Some(index), &body),
                    Err(error) => keys_error(&error, index),
                }
            }
            Asked::Wait { path, recursive, after } => self.wait(path, recursive, after),
            Asked::Put { path, value, prev_exist } => {
                let text = format!("{path} = {value}");
                self.change("registered", text, move |registry| registry.put(&path, &value, prev_exist)).await
            }
            Asked::Delete { path, recursive } => {
                let text = path.clone();
                self.change("deleted", text, move |registry| registry.delete(&path, recursive)).await
            }
        }
    }

    async fn new_token(self: Arc<Self>, size: u64, headers: &HeaderMap) -> Response {
        let token = format!("{:032x}", rand::random::<u128>());
        let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        let url = match self.advertise.as_str() {
            "" if host.is_empty() => {
                return plain(
                    400,
                    "the request has no Host header; start the service with --advertise-url\n".to_owned(),
                );
            }
            "" => format!("http://{host}/{token}"),
            advertise => format!("{advertise}/{token}"),
        };
        let key = request::size_key(&token);
        let made = self
            .change("new token", format!("{token} for {size} members"), move |registry| {
                registry.put(&key, &size.to_string(), PrevExist::MustNot)
            })
            .await;
        if made.status().is_success() { plain(200, url) } else { made }
    }

    /// Syncing must not hold up other requests.
    async fn change(
        self: Arc<Self>,
        what: &'static str,
        text: String,
        change: impl FnOnce(&mut Registry) -> Result<super::registry::Done, KeysError> + Send + 'static,
    ) -> Response {
        let service = Arc::clone(&self);
        match tokio::task::spawn_blocking(move || service.store.change(change)).await {
            Ok(Ok((done, index))) => {
                say(&log_line("info", what, &[("key", &text)]));
                answer(if done.is_new { 201 } else { 200 }, Some(index), &done.body)
            }
            Ok(Err(NotChanged::Keys(error))) => keys_error(&error, self.store.read(Registry::index)),
            Ok(Err(NotChanged::Disk(error))) => {
                say(&log_line("error", "failed to write the registry", &[("error", &error.to_string())]));
                self.failed(&format!("cannot write the registry: {error}"))
            }
            Err(error) => self.failed(&error.to_string()),
        }
    }

    fn failed(&self, cause: &str) -> Response {
        keys_error(&KeysError::new(ErrorKind::Full, cause), self.store.read(Registry::index))
    }

    /// The head goes out at once, the event when it comes: clients tell a slow answer from a dead service by it.
    fn wait(self: Arc<Self>, path: String, recursive: bool, after: Option<u64>) -> Response {
        // Subscribed before the index is read: no change falls between.
        let mut changes = self.store.changes();
        let index = self.store.read(Registry::index);
        let after = after.unwrap_or(index + 1);
        let wait_max = self.wait_max;
        let event = async move {
            let found = async {
                loop {
                    if let Some(event) = self.store.read(|registry| registry.since(&path, recursive, after)) {
                        return Some(line(&event));
                    }
                    changes.changed().await.ok()?;
                }
            };
            let found = tokio::time::timeout(wait_max, found).await.ok().flatten();
            Ok::<_, io::Error>(Bytes::from(found.unwrap_or_default()))
        };
        let mut response = Response::new(Body::from_stream(futures::stream::once(event)));
        set_headers(&mut response, 200, Some(index), "application/json");
        response
    }
}

const HOME: &str = "Kvorum's discovery service.\n\
                    GET /new?size=3 returns a token URL for three members. Pass it to each member as \
                    --discovery.\n";

fn line(body: &Value) -> String {
    format!("{body}\n")
}

fn answer(code: u16, index: Option<u64>, body: &Value) -> Response {
    let mut response = Response::new(Body::from(line(body)));
    set_headers(&mut response, code, index, "application/json");
    response
}

fn keys_error(error: &KeysError, index: u64) -> Response {
    answer(error.kind.code().2, Some(index), &error.body(index))
}

fn plain(code: u16, text: String) -> Response {
    let mut response = Response::new(Body::from(text));
    set_headers(&mut response, code, None, "text/plain; charset=utf-8");
    response
}

fn set_headers(response: &mut Response, code: u16, index: Option<u64>, kind: &'static str) {
    *response.status_mut() = axum::http::StatusCode::from_u16(code).unwrap_or_default();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    if let Some(index) = index {
        // etcd's clients read the first; the others are there because etcd has them.
        headers.insert("x-etcd-index", HeaderValue::from(index));
        headers.insert("x-raft-index", HeaderValue::from(index));
        headers.insert("x-raft-term", HeaderValue::from(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;
    use http_body_util::BodyExt;
    use tower::ServiceExt;

    fn service(folder: &tempfile::TempDir, wait_max: Duration) -> Arc<Service> {
        let store = Store::open(folder.path()).unwrap();
        Arc::new(Service { store, advertise: String::new(), wait_max })
    }

    #[tokio::test]
    async fn tokens_are_told_under_the_url_that_is_advertised() {
        let folder = tempfile::tempdir().unwrap();
        let advertise = "https://discovery.example.com/tokens".to_owned();
        let service =
            Arc::new(Service { store: Store::open(folder.path()).unwrap(), advertise, wait_max: WAIT_MAX });
        let (code, _, url) = call(&service, "GET", "/new?size=3", "").await;
        assert!(code == 200 && url.starts_with("https://discovery.example.com/tokens/"), "{url}");
    }

    async fn call(service: &Arc<Service>, method: &str, uri: &str, form: &str) -> (u16, HeaderMap, String) {
        let request = Request::builder()
            .method(method)
            .uri(uri)
            .header(header::HOST, "discovery.test:8087")
            .body(Body::from(form.to_owned()))
            .unwrap();
        let response = router(Arc::clone(service)).oneshot(request).await.unwrap();
        let (head, body) = response.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        (head.status.as_u16(), head.headers, String::from_utf8_lossy(&body).into_owned())
    }

    #[tokio::test]
    async fn a_token_is_made_filled_and_waited_for() {
        let folder = tempfile::tempdir().unwrap();
        let service = service(&folder, WAIT_MAX);
        let (code, _, url) = call(&service, "GET", "/new?size=2", "").await;
        let token = url.strip_prefix("http://discovery.test:8087/").unwrap().to_owned();
        assert_eq!((code, token.len()), (200, 32));
        let (code, headers, body) = call(&service, "GET", &format!("/{token}/_config/size"), "").await;
        assert!(code == 200 && body.contains(r#""value":"2""#), "{body}");
        assert_eq!(headers["x-etcd-index"], "1");
        let waiting = tokio::spawn({
            let (service, uri) = (service.clone(), format!("/{token}?recursive=true&wait=true&waitIndex=2"));
            async move { call(&service, "GET", &uri, "").await }
        });
        let (code, ..) = call(&service, "PUT", &format!("/{token}/1f?prevExist=false"), "value=a").await;
        assert_eq!(code, 201);
        let (code, _, event) = waiting.await.unwrap();
        assert!(code == 200 && event.contains("/1f"), "{event}");
        let (code, headers, body) =
            call(&service, "PUT", &format!("/{token}/1f?prevExist=false"), "value=b").await;
        assert!(code == 412 && body.contains("105"), "{body}");
        assert_eq!(headers["x-etcd-index"], "2");
        let (code, _, body) = call(&service, "GET", "/nosuchtoken/_config/size", "").await;
        assert!(code == 404 && body.contains(r#""errorCode":100"#), "{body}");
    }

    #[tokio::test]
    async fn a_wait_ends_empty_after_its_time() {
        let folder = tempfile::tempdir().unwrap();
        let service = service(&folder, Duration::from_millis(1));
        let (code, _, body) = call(&service, "GET", "/v2/keys/a?wait=true", "").await;
        assert_eq!((code, body.as_str()), (200, ""));
    }
}
