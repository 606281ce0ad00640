//! Reads the settings of both clusters from the flags and from `--config-file`.

use std::sync::Arc;

use kvorum_client::Client;
use kvorum_core::text;
use kvorum_core::transfer::check::{Finding, Hazard};
use kvorum_core::transfer::config_file;
use kvorum_migrate::Migration;

use super::source;
use crate::base::fail::Failure;
use crate::base::flags::Flags;
use crate::base::globals::{self, Globals};
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stderr::{log_line, say};
use crate::kvorum::accept;

/// The flags that each say who calls the target.
const IDENTITIES: [&str; 3] = ["user", "credential-file", "auth-jwt-token"];

/// Sets the flags that the command line has left out. The file overrides `ETCDCTL_` variables, which usually describe
/// the source.
fn apply_config_file(Session { flags, environment, endpoints, .. }: &mut Session) -> Result<(), Failure> {
    let Some(path) = flags.non_empty("config-file").map(str::to_owned) else { return Ok(()) };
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
        let format = session.flags.text("write-out");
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
    Ok((
        target,
        session.flags.changed("source-endpoints").then(|| source::client(session, globals)).transpose()?,
    ))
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
        scratch_dir: flags.non_empty("scratch-dir").map_or_else(std::env::temp_dir, Into::into),
        has_credentials: ["user", "cert", "credential-file", "auth-jwt-token"]
            .iter()
            .any(|name| flags.non_empty(name).is_some()),
        accepted: read_accepted(flags)?,
        warn: Arc::new(warn),
    })
}

pub(super) fn read_accepted(flags: &Flags) -> Result<Vec<Hazard>, Failure> {
    accept::parse(flags, str::parse).map_err(|problem| Failure::bad_args(format!("--accept: {problem}")))
}
