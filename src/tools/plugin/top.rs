//! `top`: runs `kvorumctl top` against all members.

use std::ffi::OsString;

use anyhow::{Result, bail};

use crate::cli::Target;
use crate::ctl;
use crate::output::Format;
use crate::session::{Session, status_of};

/// kvorumctl has the defaults and checks the values.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    /// Print one report and exit, with 1 if it is incomplete
    #[arg(long)]
    once: bool,
    /// Time between reports, from 100ms to 1h. Defaults to 2s
    #[arg(long)]
    interval: Option<String>,
    /// Add up only the keys with this prefix
    #[arg(long)]
    prefix: Option<String>,
    /// Segments after --prefix that form a group, up to 16. 0 lists single keys. Defaults to 2
    #[arg(long)]
    depth: Option<u32>,
    /// Rows per table, up to 100. Defaults to what fits the terminal, or else 10
    #[arg(long)]
    limit: Option<u32>,
}

pub(crate) async fn run(session: &Session, args: Args) -> Result<u8> {
    let command = command(&args, session.format)?;
    let cluster = session.cluster(args.target.cluster.as_deref()).await?;
    let status = status_of(&cluster);
    ctl::execute(session, &cluster, &ctl::all_members(&cluster, &status)?, command, None).await
}

fn command(args: &Args, format: Option<Format>) -> Result<Vec<OsString>> {
    if format == Some(Format::Yaml) {
        bail!("--output=yaml does not apply to top; use --output=json");
    }
    let flags = [
        ("once", args.once.then(|| "true".to_owned())),
        ("interval", args.interval.clone()),
        ("prefix", args.prefix.clone()),
        ("depth", args.depth.map(|depth| depth.to_string())),
        ("limit", args.limit.map(|limit| limit.to_string())),
        ("write-out", format.map(|_| "json".to_owned())),
    ];
    let flags = flags.into_iter().filter_map(|(flag, value)| Some(format!("--{flag}={}", value?)));
    Ok(std::iter::once("top".to_owned()).chain(flags).map(OsString::from).collect())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, Command};

    #[test]
    fn flags_are_passed_to_kvorumctl() {
        let cli = Cli::parse_from("kubectl-kvorum top db --once --prefix /a/ --depth 0 -o json".split(' '));
        let Command::Top(args) = cli.command else { panic!("the command is top") };
        let expected = ["top", "--once=true", "--prefix=/a/", "--depth=0", "--write-out=json"];
        assert_eq!(command(&args, cli.output).unwrap(), expected);
        assert!(command(&args, Some(Format::Yaml)).is_err());
    }
}
