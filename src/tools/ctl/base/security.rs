//! Reads the TLS and authentication flags.

use clap::Arg;
use kvorum_client::{Credential, Identity, Tls, User};

use crate::base::fail::Failure;
use crate::base::flags::{Flags, boolean, path, text};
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
        let tls = read_tls(flags, "", base)?;
        let credentials = match (flags.non_empty("credential-file"), flags.non_empty("auth-jwt-token")) {
            (Some(path), _) => read_service_credential(flags, path)?,
            (None, Some(token)) => Credentials::Token(token.to_owned()),
            (None, None) => read_user(flags.text("user"), flags.text("password"), "Password: ")?,
        };
        Ok(Security { tls, server_name: server_name.map(str::to_owned), credentials })
    }

    /// Reads the `--dest-` flags of `make-mirror` and `undo`. The destination inherits nothing from the source.
    pub(crate) fn read_destination(flags: &Flags) -> Result<Security, Failure> {
        Ok(Security {
            tls: read_tls(flags, "dest-", Tls::default())?,
            server_name: None,
            credentials: read_user(
                flags.text("dest-user"),
                flags.text("dest-password"),
                "Destination Password: ",
            )?,
        })
    }
}

pub(crate) fn destination_flags() -> [Arg; 6] {
    [
        path("dest-cacert", "", "Like --cacert, for the destination"),
        path("dest-cert", "", "Like --cert, for the destination"),
        path("dest-key", "", "Like --key, for the destination"),
        boolean("dest-insecure-transport", true, "Like --insecure-transport, for the destination"),
        text("dest-user", "", "Like --user, for the destination"),
        text("dest-password", "", "Like --password, for the destination"),
    ]
}

fn read_tls(flags: &Flags, prefix: &str, mut tls: Tls) -> Result<Tls, Failure> {
    let file = |name: &str| flags.non_empty(&format!("{prefix}{name}"));
    tls.ca = file("cacert").map(Into::into);
    tls.identity = match (file("cert"), file("key")) {
        (Some(certificate), Some(key)) => Some(Identity { certificate: certificate.into(), key: key.into() }),
        (None, None) => None,
        _ => return Err(Failure::bad_args(format!("--{prefix}cert and --{prefix}key must be set together"))),
    };
    // Any TLS flag turns on TLS for endpoints without a scheme.
    tls.by_default = tls != Tls::default() || !flags.bool(&format!("{prefix}insecure-transport"));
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
