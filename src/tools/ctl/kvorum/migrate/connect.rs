//! Reads the settings of both clusters from the flags and from `--config-file`.

use std::sync::Arc;

use kvorum_client::Client;
use kvorum_core::text;
use kvorum_core::transfer::check::{Finding, Hazard};
use kvorum_core::transfer::config_file;
use kvorum_migrate::Migration;

use super::source::{self, SourceOptions};
use crate::base::fail::Failure;
use crate::base::globals::{self, Globals};
use crate::base::options::{OTHER, non_empty, scratch_dir};
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::kvorum::accept;

/// The flags that each say who calls the target.
const IDENTITIES: [&str; 3] = ["user", "credential-file", "auth-jwt-token"];

#[derive(clap::Args)]
#[command(next_help_heading = OTHER)]
pub(super) struct TransferOptions {
    /// Names of findings of migrate check that must not stop the command
    #[arg(long, value_delimiter = ',')]
    accept: Vec<String>,
    /// Directory with space for one snapshot of the source (default: $TMPDIR or /tmp)
    #[arg(long, value_name = "PATH")]
    scratch_dir: Option<String>,
    /// File that receives the result or the failure as JSON
    #[arg(long, value_name = "PATH", default_value = "")]
    pub result_file: String,
}

/// Sets the flags that the command line has left out. The file overrides `ETCDCTL_` variables, which usually describe
/// the source.
fn apply_config_file(session: &mut Session) -> Result<(), Failure> {
    let options: SourceOptions = session.options();
    let Some(path) = non_empty(&options.config_file) else { return Ok(()) };
    let Session { flags, environment, endpoints, .. } = session;
    let invalid = |problem: String| Failure::bad_args(format!("--config-file={path}: {problem}"));
    for (key, value) in config_file::read(path.as_ref()).map_err(invalid)? {
        let (flag, value) = match key {
            "password-file" => {
                let password = text::read_password(value.as_ref())
                    .map_err(|error| invalid(format!("cannot read {key} {value}: {error}")))?;
                ("password", password)
            }
            _ => (key, value),
        };
        // A password from the file must not be paired with another user.
        let is_overridden = flags.changed(flag) || flag == "password" && flags.changed("user");
        if flags.has(flag) && !is_overridden {
            flags.set(flag, &value).map_err(invalid)?;
            let replaced: &[&str] = match flag {
                "endpoints" if !flags.changed("discovery-srv") => {
                    endpoints.clear();
                    &["endpoints", "discovery-srv"]
                }
                _ if IDENTITIES.contains(&flag) => &IDENTITIES,
                _ => &[flag],
            };
            environment.retain(|(name, _)| replaced.iter().all(|flag| globals::variable(flag) != *name));
        }
    }
    Ok(())
}

fn read_globals(session: &mut Session) -> Result<Globals, Failure> {
    let [] = session.text_args("migrate takes no arguments; use --source-endpoints and --endpoints")?;
    apply_config_file(session)?;
    let (globals, printer) = session.globals()?;
    if !matches!(printer.format, Format::Simple | Format::Json) {
        let format = session.write_out();
        return Err(Failure::bad_args(format!(
            "migrate does not support --write-out={format}; use simple or json"
        )));
    }
    Ok(globals)
}

/// Returns the target, and the source if one is given.
pub(super) fn read_clients(session: &mut Session) -> Result<(Client, Option<Client>), Failure> {
    let globals = read_globals(session)?;
    let target = source::add_import_key(session, globals.client()?)?;
    let has_source = session.options::<SourceOptions>().source_endpoints.is_some();
    Ok((target, has_source.then(|| source::client(session, globals)).transpose()?))
}

/// Returns the source, and the target if one is given.
pub(super) fn read_source(session: &mut Session) -> Result<(Client, Option<Client>), Failure> {
    let globals = read_globals(session)?;
    let target = session.flags.changed("endpoints").then(|| globals.client()).transpose()?;
    Ok((source::client(session, globals)?, target))
}

pub(super) fn read_migration(session: &mut Session) -> Result<Migration, Failure> {
    let globals = read_globals(session)?;
    let (target, source, flags) = (globals.client()?, source::client(session, globals)?, &session.flags);
    let warn = |Finding { hazard, message, is_unknown }: &Finding| {
        let result = if *is_unknown { "unknown" } else { "failed" };
        say(&log_line("warn", message, &[("finding", &hazard.to_string()), ("result", result)]))
    };
    Ok(Migration {
        target: source::add_import_key(session, target)?,
        source,
        scratch_dir: scratch_dir(&session.options::<TransferOptions>().scratch_dir),
        has_credentials: ["user", "cert", "credential-file", "auth-jwt-token"]
            .iter()
            .any(|name| flags.non_empty(name).is_some()),
        accepted: read_accepted(session)?,
        warn: Arc::new(warn),
    })
}

pub(super) fn read_accepted(session: &Session) -> Result<Vec<Hazard>, Failure> {
    let options: TransferOptions = session.options();
    accept::parse(&options.accept, str::parse)
        .map_err(|problem| Failure::bad_args(format!("--accept: {problem}")))
}
