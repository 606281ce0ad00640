//! Reads the `--source-` flags. The source never gets the target's certificates or credentials.

use kvorum_client::{Client, Identity, ImportKey, Tls, User};
use kvorum_core::text::{self, BYTE_ORDER_MARK};

use crate::base::fail::Failure;
use crate::base::globals::Globals;
use crate::base::options::non_empty;
use crate::base::security::{Credentials, Security};
use crate::base::session::Session;

const USER_VARIABLE: &str = "KVORUM_SOURCE_USER";
const PASSWORD_VARIABLE: &str = "KVORUM_SOURCE_PASSWORD";

/// The usage of a command that needs the source.
pub(super) const SYNOPSIS: &str = "<--source-endpoints=<LIST>|--config-file=<PATH>>";

/// `--config-file` sets the others, so read these after it is applied.
#[derive(clap::Args)]
#[command(next_help_heading = "Source")]
pub(super) struct SourceOptions {
    /// YAML file with the connection flags of both clusters as keys
    #[arg(long, value_name = "PATH")]
    pub config_file: Option<String>,
    /// Client URLs of the etcd cluster
    #[arg(long, value_delimiter = ',')]
    pub source_endpoints: Option<Vec<String>>,
    /// CA bundle that verifies the source's certificates
    #[arg(long, value_name = "PATH")]
    source_cacert: Option<String>,
    /// Client certificate for the source
    #[arg(long, value_name = "PATH")]
    source_cert: Option<String>,
    /// Key of the client certificate
    #[arg(long, value_name = "PATH")]
    source_key: Option<String>,
    /// Name that the source's certificates must have (default: the endpoint's host)
    #[arg(long)]
    source_server_name: Option<String>,
    /// User with the root role at the source (default: $KVORUM_SOURCE_USER)
    #[arg(long)]
    source_user: Option<String>,
    /// File with that user's password (default: the value of $KVORUM_SOURCE_PASSWORD)
    #[arg(long, value_name = "PATH")]
    source_password_file: Option<String>,
}

/// Returns a client with the timeouts of `globals`.
pub(super) fn client(session: &Session, mut globals: Globals) -> Result<Client, Failure> {
    let options: SourceOptions = session.options();
    globals.endpoints = read_endpoints(&options)?;
    globals.security = Security {
        tls: read_tls(&options)?,
        server_name: non_empty(&options.source_server_name).map(str::to_owned),
        credentials: read_user(session)?.map_or(Credentials::None, Credentials::User),
    };
    globals
        .client()
        .map_err(|failure| Failure::bad_args(format!("--source-endpoints: {}", failure.message())))
}

/// Gives the target's client the key of a sealed copy, if the source has credentials to derive it from.
pub(super) fn add_import_key(session: &Session, target: Client) -> Result<Client, Failure> {
    let options: SourceOptions = session.options();
    let key = match (read_user(session)?, non_empty(&options.source_key)) {
        (Some(user), _) => ImportKey::derive(&user.name, user.password.as_bytes()),
        (None, Some(path)) => {
            // The standby has stored a hash of the key that these exact bytes give.
            let bytes = text::read_bytes(path.as_ref(), text::SECRET_BYTES_MAX)
                .map_err(|error| Failure::bad_args(format!("cannot read --source-key={path}: {error}")))?;
            ImportKey::derive("", &bytes)
        }
        (None, None) => return Ok(target),
    };
    Ok(target.with_import_key(key))
}

/// Returns the target's client with the source's password, if one user has different passwords for the two clusters.
pub(super) fn target_with_new_password(session: &Session) -> Result<Option<Client>, Failure> {
    let Some((mut globals, new)) = session.connection.get().cloned().zip(read_user(session)?) else {
        return Ok(None);
    };
    match &mut globals.security.credentials {
        Credentials::User(old) if old.name == new.name && old.password != new.password => *old = new,
        _ => return Ok(None),
    }
    add_import_key(session, globals.client()?).map(Some)
}

fn read_endpoints(options: &SourceOptions) -> Result<Vec<String>, Failure> {
    let mut endpoints: Vec<_> =
        options.source_endpoints.iter().flatten().map(|url| url.trim().to_owned()).collect();
    endpoints.retain(|endpoint| !endpoint.is_empty());
    if endpoints.is_empty() {
        return Err(Failure::bad_args("--source-endpoints is required; set it to the client URLs of etcd"));
    }
    Ok(endpoints)
}

fn read_tls(options: &SourceOptions) -> Result<Tls, Failure> {
    let identity = match (non_empty(&options.source_cert), non_empty(&options.source_key)) {
        (Some(certificate), Some(key)) => Some(Identity { certificate: certificate.into(), key: key.into() }),
        (None, None) => None,
        _ => return Err(Failure::bad_args("--source-cert and --source-key must be set together")),
    };
    let ca = non_empty(&options.source_cacert).map(Into::into);
    let by_default = ca.is_some() || identity.is_some() || non_empty(&options.source_server_name).is_some();
    let tls = Tls { ca, identity, by_default, skip_verify: false };
    if by_default {
        tls.check().map_err(|error| Failure::bad_args(format!("TLS files of the source: {error}")))?;
    }
    Ok(tls)
}

fn read_user(session: &Session) -> Result<Option<User>, Failure> {
    let options: SourceOptions = session.options();
    let name = non_empty(&options.source_user).unwrap_or(session.variable(USER_VARIABLE));
    let name = name.trim_start_matches(BYTE_ORDER_MARK);
    let password = match non_empty(&options.source_password_file) {
        Some(path) => text::read_password(path.as_ref()).map_err(|error| {
            Failure::bad_args(format!("cannot read --source-password-file={path}: {error}"))
        })?,
        None => session.variable(PASSWORD_VARIABLE).to_owned(),
    };
    // Files and Secrets often end with a line break. The messages omit the name, which may be `user:password`.
    match (name.trim_end_matches(['\r', '\n']), password.trim_end_matches(['\r', '\n'])) {
        ("", "") => Ok(None),
        ("", _) => Err(Failure::bad_args(format!(
            "the source password has no user; set --source-user or {USER_VARIABLE}"
        ))),
        (_, "") => Err(Failure::bad_args(format!(
            "the source user has no password; put it in --source-password-file or {PASSWORD_VARIABLE}"
        ))),
        (name, password) => Ok(Some(User { name: name.to_owned(), password: password.to_owned() })),
    }
}
