//! The `--kvorum-source-` flags, with which a standby reaches the cluster that it forwards to.
//!
//! The files are read only for a connection, so a member still starts after they have been removed.

use std::sync::Arc;
use std::time::Duration;

use kvorum_client::{Client, Identity, Names, Timeouts, Tls, User};
use kvorum_core::text::{self, BYTE_ORDER_MARK};
use kvorum_core::transfer::config_file;
use kvorum_flags::Settings;

use crate::rpc::SourceConnector;

/// HTTP/2 pings end the watches on a connection that has gone silent.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceConfig(Origin);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Origin {
    Flags(Connection),
    File(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Connection {
    endpoints: Vec<String>,
    tls: Tls,
    server_name: Option<String>,
    /// The name and the password file.
    user: Option<(String, String)>,
    /// `user` has the path of a file instead of the name.
    user_in_file: bool,
}

impl SourceConfig {
    /// Returns `None` if no source is given.
    pub(super) fn read(settings: &Settings) -> Result<Option<SourceConfig>, String> {
        let text = |name: &str| Some(settings.text(name)).filter(|text| !text.is_empty());
        match (
            Connection::read(settings.list("kvorum-source-endpoints"), text)?,
            text("kvorum-source-config-file"),
        ) {
            (Some(_), Some(_)) => {
                Err("set only one of --kvorum-source-endpoints and --kvorum-source-config-file".to_owned())
            }
            (flags, file) => Ok(flags.map(Origin::Flags).or(file.map(Origin::File)).map(SourceConfig)),
        }
    }

    pub(super) fn connector(&self, names: Names) -> SourceConnector {
        let origin = self.0.clone();
        Arc::new(move || match &origin {
            Origin::Flags(connection) => connection.connect(names.clone()),
            Origin::File(path) => Connection::read_file(path)
                .and_then(|connection| connection.connect(names.clone()))
                .map_err(|error| format!("--kvorum-source-config-file={path}: {error}")),
        })
    }
}

impl Connection {
    fn read_file(path: &str) -> Result<Connection, String> {
        let values = config_file::read(path.as_ref())?;
        let text = |flag: &str| values.get(flag.trim_start_matches("kvorum-")).cloned();
        let endpoints = text("source-endpoints").ok_or("source-endpoints is missing")?;
        Connection::read(endpoints.split(',').map(str::to_owned).collect(), text)?
            .ok_or_else(|| "source-endpoints is empty".to_owned())
    }

    /// Returns `None` without endpoints. `text` returns the value of a flag.
    fn read(
        mut endpoints: Vec<String>,
        text: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Connection>, String> {
        let pair = |first: &str, second: &str| match (text(first), text(second)) {
            (None, None) => Ok(None),
            (Some(first), Some(second)) => Ok(Some((first, second))),
            _ => Err(format!("--{first} and --{second} must be set together")),
        };
        let identity = pair("kvorum-source-cert", "kvorum-source-key")?
            .map(|(certificate, key)| Identity { certificate: certificate.into(), key: key.into() });
        let user_in_file = text("kvorum-source-user-file").is_some();
        if user_in_file && text("kvorum-source-user").is_some() {
            return Err("set only one of --kvorum-source-user and --kvorum-source-user-file".to_owned());
        }
        let user_flag = if user_in_file { "kvorum-source-user-file" } else { "kvorum-source-user" };
        let user = pair(user_flag, "kvorum-source-password-file")?;
        let (ca, server_name) = (text("kvorum-source-cacert"), text("kvorum-source-server-name"));
        let by_default = ca.is_some() || identity.is_some() || server_name.is_some();
        endpoints.retain(|endpoint| !endpoint.is_empty());
        if endpoints.is_empty() && (by_default || user.is_some()) {
            return Err("the other --kvorum-source- flags need --kvorum-source-endpoints".to_owned());
        }
        let tls = Tls { ca: ca.map(Into::into), identity, by_default, skip_verify: false };
        Ok((!endpoints.is_empty()).then_some(Connection { endpoints, tls, server_name, user, user_in_file }))
    }

    fn connect(&self, names: Names) -> Result<Client, String> {
        if self.tls.by_default {
            self.tls.check()?;
        }
        let mut client = Client::connect_with(self.tls.clone(), names, &self.endpoints, Timeouts::default())
            .map_err(|error| format!("--kvorum-source-endpoints: {error}"))?
            .with_keepalive(PING_INTERVAL, PING_TIMEOUT);
        if let Some(name) = &self.server_name {
            client = client.with_server_name(name);
        }
        let Some((name, path)) = &self.user else { return Ok(client) };
        let read = |flag: &str, path: &str| {
            text::read_password(path.as_ref())
                .map_err(|error| format!("cannot read --{flag}={path}: {error}"))
        };
        let name = if self.user_in_file { read("kvorum-source-user-file", name)? } else { name.clone() };
        let password = read("kvorum-source-password-file", path)?;
        let name = name.trim_start_matches(BYTE_ORDER_MARK).trim_end_matches(['\r', '\n']).to_owned();
        Ok(client.as_user_ignoring_mark(User { name, password }))
    }
}
