//! Builds clients from the global flags.

use std::net::SocketAddr;
use std::time::Duration;

use kvorum_client::{Client, Names, Timeouts};

use crate::cli::Flags;
use crate::discovery;
use crate::fail::{Exit, Failure};
use crate::security::{Credentials, Security};

const DEFAULT_REQUEST_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The connection settings of one cluster.
#[derive(Clone)]
pub(super) struct Globals {
    pub endpoints: Vec<String>,
    pub security: Security,
    /// The limit for long transfers: `--command-timeout` if it was set explicitly, and otherwise none.
    pub transfer_timeout: Duration,
    pub timeouts: Timeouts,
    keepalive_time: Duration,
    keepalive_timeout: Duration,
    pub names: Names,
    request_bytes_max: Option<usize>,
    response_bytes_max: Option<usize>,
}

/// The environment, sorted by name.
pub(super) type Environment = Vec<(String, String)>;

/// Returns the variable that sets a flag.
pub(super) fn variable(flag: &str) -> String {
    format!("ETCDCTL_{}", flag.to_uppercase().replace('-', "_"))
}

/// Formats a JSON log line like those of etcd's tools.
pub(super) fn log_line(level: &str, message: &str, fields: &[(&str, &str)]) -> String {
    let ts = jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S%.6fZ").to_string();
    let fields = [("level", level), ("ts", &ts), ("msg", message)].into_iter().chain(fields.iter().copied());
    let fields: Vec<_> =
        fields.map(|(name, value)| format!("\"{name}\":{}", serde_json::Value::from(value))).collect();
    format!("{{{}}}\n", fields.join(","))
}

fn read_overrides(flags: &Flags) -> Result<Vec<(String, SocketAddr)>, Failure> {
    let parse = |text: &str| {
        let (from, to) = text.split_once('=')?;
        from.rsplit_once(':')?.1.parse::<u16>().ok()?;
        Some((from.to_owned(), to.parse().ok()?))
    };
    let invalid = |text: &str| Failure::bad_args(format!("--connect-to={text}: expected HOST:PORT=IP:PORT"));
    let entries = flags.list("connect-to").iter().filter(|text| !text.is_empty());
    entries.map(|text| parse(text).ok_or_else(|| invalid(text))).collect()
}

impl Globals {
    /// Reads the flags after the environment was applied.
    pub(super) fn read(flags: &Flags) -> Result<Globals, Failure> {
        let limit = |name| usize::try_from(flags.int(name)).ok().filter(|limit| *limit > 0);
        let (request_bytes_max, response_bytes_max) = (limit("max-request-bytes"), limit("max-recv-bytes"));
        if let (Some(send), Some(recv)) = (request_bytes_max, response_bytes_max)
            && send > recv
        {
            return Err(Failure::new(
                Exit::BadConnection,
                format!(
                    "gRPC message recv limit ({recv} bytes) must be greater than send limit ({send} bytes)"
                ),
            ));
        }
        let endpoints = flags.list("endpoints").iter().map(|endpoint| endpoint.trim());
        let call = flags.duration("command-timeout");
        Ok(Globals {
            endpoints: endpoints.filter(|endpoint| !endpoint.is_empty()).map(str::to_owned).collect(),
            security: Security::read(flags)?,
            transfer_timeout: if flags.changed("command-timeout") { call } else { Duration::MAX },
            timeouts: Timeouts { dial: flags.duration("dial-timeout"), call },
            keepalive_time: flags.duration("keepalive-time"),
            keepalive_timeout: flags.duration("keepalive-timeout"),
            names: discovery::names(flags.text("name-servers"))?.with_overrides(read_overrides(flags)?),
            request_bytes_max,
            response_bytes_max,
        })
    }

    /// Returns a client that connects and authenticates on first use.
    pub(super) fn client(&self) -> Result<Client, Failure> {
        let Security { tls, server_name, credentials } = self.security.clone();
        let mut client = Client::connect_with(tls, self.names.clone(), &self.endpoints, self.timeouts)?
            .patient(true)
            .with_keepalive(self.keepalive_time, self.keepalive_timeout)
            .with_message_limits(
                self.request_bytes_max.unwrap_or(DEFAULT_REQUEST_BYTES_MAX),
                self.response_bytes_max.unwrap_or(usize::MAX),
            );
        if let Some(name) = server_name {
            client = client.with_server_name(&name);
        }
        match credentials {
            Credentials::None => Ok(client),
            Credentials::User(user) => Ok(client.as_user_ignoring_mark(user)),
            Credentials::Service(credential) => Ok(client.with_credential(credential)),
            Credentials::Token(token) => client
                .with_token(&token)
                .map_err(|error| Failure::bad_args(format!("--auth-jwt-token: {error}"))),
        }
    }

    pub(super) fn uses_tls(&self, endpoint: &str) -> bool {
        match endpoint.split_once(':') {
            Some(("https" | "unixs", _)) => true,
            Some(("http" | "unix", _)) => false,
            _ => self.security.tls.by_default,
        }
    }

    /// Returns the same settings without a password, token or service credential.
    pub(super) fn anonymous(&self) -> Globals {
        let security = Security { credentials: Credentials::None, ..self.security.clone() };
        Globals { security, ..self.clone() }
    }

    /// Returns an authenticated client.
    pub(super) async fn connect(&self) -> Result<Client, Failure> {
        let client = self.client()?;
        client.authenticate().await.map_err(Failure::bad_connection)?;
        Ok(client)
    }

    pub(super) async fn connect_to(&self, endpoint: &str) -> Result<Client, Failure> {
        Globals { endpoints: vec![endpoint.to_owned()], ..self.clone() }.connect().await
    }
}
