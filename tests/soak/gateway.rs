//! A client of the JSON gateway that sticks to one member, as Patroni does.
//!
//! It renews a lease, writes a key with it and reads the key back, on one HTTP/1.1 connection. It changes the member
//! only if the connection fails, if it gets code 14, or if the Raft term is below the highest that it has seen. Patroni
//! takes any other error as final, so each one fails the run, even during a fault.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use http::{Request, Uri, header};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use kvorum_client::Protocol;
use kvorum_testkit::gateway::base64;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::access::Access;

pub(crate) const LEASE_ID: i64 = 1;
/// Longer than any fault.
const LEASE_SECONDS: i64 = 60;
const KEY: &str = "json/leader";
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The client then begins again at the next member, as a restarted Patroni may. It would otherwise settle on a member
/// that no fault has hit.
const ROUNDS_PER_MEMBER: u64 = 4;
const LOGIN_ERRORS: [&str; 3] = ["invalid auth token", "revision of auth store is old", "user name is empty"];

/// What the client has done so far.
#[derive(Default)]
pub(crate) struct GatewayClient {
    rounds: AtomicU64,
    final_errors: Mutex<Vec<String>>,
    last_error: Mutex<String>,
}

impl GatewayClient {
    pub(crate) fn start(access: &Access) -> Arc<GatewayClient> {
        let client = Arc::new(GatewayClient::default());
        tokio::spawn(client.clone().run(Session::new(access.clone())));
        client
    }

    /// Checks that the client completes a round, and that it has had no final error since the last check.
    pub(crate) async fn check(&self) -> Result<(), String> {
        let before = self.rounds.load(Ordering::Relaxed);
        let round = async {
            while self.rounds.load(Ordering::Relaxed) == before {
                sleep(RETRY_INTERVAL).await;
            }
        };
        let served = timeout(WAIT_TIMEOUT, round).await;
        let mut errors = std::mem::take(&mut *self.final_errors.lock().unwrap());
        errors.dedup();
        holds(errors.is_empty(), &errors)?;
        served.map_err(|_| format!("no member serves the client: {}", self.last_error.lock().unwrap()))
    }

    async fn run(self: Arc<Self>, mut session: Session) {
        loop {
            let Err(error) = session.run_round().await else {
                if (self.rounds.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(ROUNDS_PER_MEMBER) {
                    session.change_member();
                }
                sleep(ROUND_INTERVAL).await;
                continue;
            };
            let text = format!("{}: {error:?}", session.endpoint);
            match error {
                Error::Unavailable(_) => session.change_member(),
                Error::LoginNeeded => session.token = None,
                Error::Final(_) => self.final_errors.lock().unwrap().push(text.clone()),
            }
            *self.last_error.lock().unwrap() = text;
            sleep(RETRY_INTERVAL).await;
        }
    }
}

#[derive(Debug)]
#[expect(dead_code, reason = "the texts are printed with Debug")]
enum Error {
    Unavailable(String),
    LoginNeeded,
    Final(String),
}

struct Session {
    access: Access,
    endpoint: String,
    connection: Option<SendRequest<Full<Bytes>>>,
    token: Option<String>,
    has_lease: bool,
    highest_term: u64,
}

impl Session {
    fn new(access: Access) -> Session {
        let endpoint = access.endpoints().remove(0);
        Session { access, endpoint, connection: None, token: None, has_lease: false, highest_term: 0 }
    }

    fn change_member(&mut self) {
        let endpoints = self.access.endpoints();
        let next = endpoints.iter().position(|url| *url == self.endpoint).map_or(0, |index| index + 1);
        self.endpoint = endpoints[next % endpoints.len()].clone();
        self.connection = None;
    }

    async fn run_round(&mut self) -> Result<(), Error> {
        if self.token.is_none() {
            let user = self.access.gateway_user();
            let login = json!({"name": user.name, "password": user.password});
            self.token = self.call("auth/authenticate", login).await?["token"].as_str().map(str::to_owned);
        }
        self.hold_lease().await?;
        let value = base64(jiff::Timestamp::now().to_string());
        let put = json!({"key": base64(KEY), "value": value, "lease": LEASE_ID});
        let written = self.call("kv/txn", json!({"success": [{"request_put": put}]})).await?;
        let read = self.call("kv/range", json!({"key": base64(KEY), "serializable": true})).await?;
        // A write that had timed out may be applied after this one.
        let is_current = number(&read["kvs"][0]["mod_revision"]) >= number(&written["header"]["revision"]);
        holds(is_current, format_args!("read {read} after {written}")).map_err(Error::Final)
    }

    async fn hold_lease(&mut self) -> Result<(), Error> {
        let renewed = self.call("lease/keepalive", json!({"ID": LEASE_ID})).await?;
        if number(&renewed["TTL"]) == 0 {
            if std::mem::take(&mut self.has_lease) {
                return Err(Error::Final("the lease has ended although it was renewed".into()));
            }
            self.call("lease/grant", json!({"ID": LEASE_ID, "TTL": LEASE_SECONDS})).await?;
        }
        self.has_lease = true;
        Ok(())
    }

    async fn call(&mut self, route: &str, request: Value) -> Result<Value, Error> {
        let exchanged = timeout(CALL_TIMEOUT, self.exchange(route, request)).await.context("timed out");
        let (status, body) = exchanged.flatten().map_err(|error| Error::Unavailable(format!("{error:#}")))?;
        let text = format!("{route}: HTTP {status}: {}", String::from_utf8_lossy(&body));
        // A stream wraps its messages, and may end with an error after the first one.
        let first = serde_json::Deserializer::from_slice(&body).into_iter::<Value>().next();
        let first = first.and_then(Result::ok).unwrap_or_default();
        let message = first.get("result").or(first.get("error")).unwrap_or(&first);
        if message["code"] == 14 {
            return Err(Error::Unavailable(text));
        }
        if LOGIN_ERRORS.iter().any(|error| text.contains(error)) {
            return Err(Error::LoginNeeded);
        }
        if status != 200 || !message["header"].is_object() {
            return Err(Error::Final(text));
        }
        let term = number(&message["header"]["raft_term"]);
        if (1..self.highest_term).contains(&term) {
            return Err(Error::Unavailable(format!("the term was {} before {text}", self.highest_term)));
        }
        self.highest_term = self.highest_term.max(term);
        Ok(message.clone())
    }

    async fn exchange(&mut self, route: &str, body: Value) -> anyhow::Result<(u16, Bytes)> {
        let uri: Uri = self.endpoint.parse()?;
        let authority = uri.authority().context("the endpoint has no host")?;
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let socket = TcpStream::connect(authority.as_str()).await?;
                let stream =
                    self.access.gateway_tls().connect(authority.host(), Protocol::Http1, socket).await?;
                let (connection, driver) = http1::handshake(TokioIo::new(stream)).await?;
                tokio::spawn(driver);
                connection
            }
        };
        let mut request = Request::post(format!("/v3/{route}")).header(header::HOST, authority.as_str());
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, token);
        }
        connection.ready().await?;
        let (head, body) =
            connection.send_request(request.body(body.to_string().into())?).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        if head.headers.get(header::CONNECTION).is_none_or(|value| value != "close") {
            self.connection = Some(connection);
        }
        Ok((head.status.as_u16(), body))
    }
}

/// JSON quotes 64-bit integers, and omits zeros.
fn number(value: &Value) -> u64 {
    value.as_str().map_or(0, |text| text.parse().unwrap())
}
