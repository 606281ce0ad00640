//! Reads the TLS and authentication flags.

use kvorum_client::{Credential, Identity, Tls, User};

use crate::base::fail::Failure;
use crate::base::flags::Flags;
use crate::base::options::{Setting, Tracked, non_empty};
use crate::base::terminal;

#[derive(Clone)]
pub(crate) struct Security {
    pub tls: Tls,
    /// The name that server certificates must have, instead of the endpoint's host.
    pub server_name: Option<String>,
    pub credentials: Credentials,
}

#[derive(Clone)]
pub(crate) enum Credentials {
    None,
    User(User),
    Token(String),
    Service(Credential),
}

impl Security {
    /// Reads the global flags.
    pub(crate) fn read(flags: &Flags) -> Result<Security, Failure> {
        for name in ["cert", "key", "cacert", "credential-file"] {
            if flags.changed(name) && flags.text(name).is_empty() {
                return Err(Failure::bad_args(format!("empty string is passed to --{name} option")));
            }
        }
        // SRV records are not authenticated, so secure discovery verifies the domain that the user gave.
        let server_name = flags.non_empty("discovery-srv").filter(|_| !flags.bool("insecure-discovery"));
        let base = Tls {
            skip_verify: flags.bool("insecure-skip-tls-verify"),
            by_default: server_name.is_some(),
            ..Tls::default()
        };
        let files = ["cacert", "cert", "key"].map(|name| flags.non_empty(name));
        let tls = read_tls(files, flags.bool("insecure-transport"), "", base)?;
        let credentials = match (flags.non_empty("credential-file"), flags.non_empty("auth-jwt-token")) {
            (Some(path), _) => read_service_credential(flags, path)?,
            (None, Some(token)) => Credentials::Token(token.to_owned()),
            (None, None) => read_user(flags.text("user"), flags.text("password"), "Password: ")?,
        };
        Ok(Security { tls, server_name: server_name.map(str::to_owned), credentials })
    }
}

/// The `--dest-` flags of `make-mirror` and `undo`. The destination inherits nothing from the source.
#[derive(clap::Args)]
pub(crate) struct Destination {
    /// Like --cacert, for the destination
    #[arg(long, value_name = "PATH")]
    dest_cacert: Option<String>,
    /// Like --cert, for the destination
    #[arg(long, value_name = "PATH")]
    dest_cert: Option<String>,
    /// Like --key, for the destination
    #[arg(long, value_name = "PATH")]
    dest_key: Option<String>,
    /// Like --insecure-transport, for the destination
    #[arg(long, default_value = "true", value_parser = Tracked(str::parse::<bool>))]
    dest_insecure_transport: Setting<bool>,
    /// Like --user, for the destination
    #[arg(long)]
    dest_user: Option<String>,
    /// Like --password, for the destination
    #[arg(long)]
    dest_password: Option<String>,
}

impl Destination {
    pub(crate) fn read(&self) -> Result<Security, Failure> {
        let files = [&self.dest_cacert, &self.dest_cert, &self.dest_key].map(non_empty);
        let [user, password] =
            [&self.dest_user, &self.dest_password].map(|text| text.as_deref().unwrap_or_default());
        Ok(Security {
            tls: read_tls(files, self.dest_insecure_transport.value, "dest-", Tls::default())?,
            server_name: None,
            credentials: read_user(user, password, "Destination Password: ")?,
        })
    }

    /// Returns the first of these flags that is set.
    pub(crate) fn find_given(&self) -> Option<&'static str> {
        let flags = [
            ("--dest-cacert", &self.dest_cacert),
            ("--dest-cert", &self.dest_cert),
            ("--dest-key", &self.dest_key),
            ("--dest-insecure-transport", &self.dest_insecure_transport.given),
            ("--dest-user", &self.dest_user),
            ("--dest-password", &self.dest_password),
        ];
        flags.into_iter().find(|(_, value)| value.is_some()).map(|(flag, _)| flag)
    }
}

/// `prefix` starts the names of the flags in an error.
fn read_tls(
    [ca, certificate, key]: [Option<&str>; 3],
    is_insecure: bool,
    prefix: &str,
    mut tls: Tls,
) -> Result<Tls, Failure> {
    tls.ca = ca.map(Into::into);
    tls.identity = match (certificate, key) {
        (Some(certificate), Some(key)) => Some(Identity { certificate: certificate.into(), key: key.into() }),
        (None, None) => None,
        _ => return Err(Failure::bad_args(format!("--{prefix}cert and --{prefix}key must be set together"))),
    };
    // Any TLS flag turns on TLS for endpoints without a scheme.
    tls.by_default = tls != Tls::default() || !is_insecure;
    if tls.ca.is_some() || tls.identity.is_some() {
        tls.check().map_err(Failure::bad_args)?;
    }
    Ok(tls)
}

fn read_user(user: &str, password: &str, prompt: &str) -> Result<Credentials, Failure> {
    let (name, password) = match user.split_once(':') {
        _ if user.is_empty() || !password.is_empty() => (user, password.to_owned()),
        Some((name, password)) => (name, password.to_owned()),
        None => (user, terminal::ask_password(prompt)?),
    };
    // etcd's client authenticates only if it has both. A client certificate may still identify the user.
    if name.is_empty() || password.is_empty() {
        return Ok(Credentials::None);
    }
    Ok(Credentials::User(User { name: name.to_owned(), password }))
}

fn read_service_credential(flags: &Flags, path: &str) -> Result<Credentials, Failure> {
    if let Some(other) = ["user", "auth-jwt-token"].iter().find(|name| flags.non_empty(name).is_some()) {
        return Err(Failure::bad_args(format!("--credential-file and --{other} conflict; set only one")));
    }
    let credential = Credential::from_file(path.as_ref());
    credential
        .map(Credentials::Service)
        .map_err(|error| Failure::bad_args(format!("--credential-file={error}")))
}
