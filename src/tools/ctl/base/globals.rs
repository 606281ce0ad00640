//! Builds clients from the global flags.

use std::net::SocketAddr;
use std::time::Duration;

use clap::Arg;
use kvorum_client::{Client, Names, Timeouts};

use crate::base::fail::{Exit, Failure};
use crate::base::flags::{Flags, boolean, go_duration, int, list, path, switch, text};
use crate::base::security::{Credentials, Security};
use crate::base::srv;

const DEFAULT_REQUEST_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The connection settings of one cluster.
#[derive(Clone)]
pub(crate) struct Globals {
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
pub(crate) type Environment = Vec<(String, String)>;

/// Returns the variable that sets a flag.
pub(crate) fn variable(flag: &str) -> String {
    format!("ETCDCTL_{}", flag.to_uppercase().replace('-', "_"))
}

/// Returns the flags of every command. Each has an `ETCDCTL_` variable.
pub(crate) fn global_flags() -> Vec<Arg> {
    vec![
        text("auth-jwt-token", "", "JWT token to authenticate with (instead of --user and --password)"),
        path("cacert", "", "CA bundle that server certificates are verified against"),
        path("cert", "", "Client certificate file"),
        go_duration("command-timeout", 5, "Timeout for short commands, excluding the dial timeout"),
        path("credential-file", "", "File with a Kvorum service credential (instead of --user)"),
        switch("debug", "Show every flag's value on standard error"),
        go_duration("dial-timeout", 2, "Timeout for connecting"),
        text("discovery-srv", "", "Domain to query for SRV records of the endpoints").short('d'),
        text("discovery-srv-name", "", "Service name suffix for SRV discovery"),
        list("endpoints", "127.0.0.1:2379", "gRPC endpoints"),
        switch("hex", "Print byte strings as hexadecimal numbers"),
        boolean("insecure-discovery", true, "Accept SRV records of plain-text endpoints"),
        switch("insecure-skip-tls-verify", "Do not verify server certificates (for tests only)"),
        boolean("insecure-transport", true, "Disable transport security"),
        go_duration("keepalive-time", 2, "Time between keepalive pings; at least 10s is used"),
        go_duration("keepalive-timeout", 6, "Timeout for a keepalive response"),
        path("key", "", "Client key file"),
        int("max-recv-bytes", 0, "Maximum response size in bytes (0: no limit)"),
        int("max-request-bytes", 0, "Maximum request size in bytes (0: 2 MiB)"),
        list("connect-to", "", "Addresses to use for endpoints, HOST:PORT=IP:PORT,... (for tunnels)"),
        text("name-servers", "", "DNS servers, IP or IP:PORT,... (default: system resolver)"),
        text("password", "", "Password to authenticate with"),
        text("user", "", "NAME:PASSWORD to authenticate with, or NAME to be prompted"),
        text("write-out", "simple", "Output format: fields, json, protobuf, simple or table").short('w'),
    ]
}

/// Returns whether etcdctl has this global or group flag too.
pub(crate) fn is_etcdctl_flag(name: &str) -> bool {
    let is_global = global_flags().iter().any(|flag| flag.get_id() == name);
    name == "cluster" || is_global && !matches!(name, "connect-to" | "credential-file" | "name-servers")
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
    pub(crate) fn read(flags: &Flags) -> Result<Globals, Failure> {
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
            names: srv::names(flags.text("name-servers"))?.with_overrides(read_overrides(flags)?),
            request_bytes_max,
            response_bytes_max,
        })
    }

    /// Returns a client that connects and authenticates on first use.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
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

    pub(crate) fn uses_tls(&self, endpoint: &str) -> bool {
        match endpoint.split_once(':') {
            Some(("https" | "unixs", _)) => true,
            Some(("http" | "unix", _)) => false,
            _ => self.security.tls.by_default,
        }
    }

    /// Returns the same settings without a password, token or service credential.
    pub(crate) fn anonymous(&self) -> Globals {
        let security = Security { credentials: Credentials::None, ..self.security.clone() };
        Globals { security, ..self.clone() }
    }

    /// Returns an authenticated client.
    pub(crate) async fn connect(&self) -> Result<Client, Failure> {
        let client = self.client()?;
        client.authenticate().await.map_err(Failure::bad_connection)?;
        Ok(client)
    }

    pub(crate) async fn connect_to(&self, endpoint: &str) -> Result<Client, Failure> {
        Globals { endpoints: vec![endpoint.to_owned()], ..self.clone() }.connect().await
    }
}
