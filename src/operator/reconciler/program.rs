//! The entry point of the operator: subcommands, logging, the runtime and signals.
//!
//! An `async fn` is compiled in the crate that polls it, so the runtime starts here and not in `src/bin`.

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::error::ErrorKind;
use clap::{Arg, CommandFactory, Parser, Subcommand};
use kvorum_telemetry::logs;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::controller;
use crate::platform::local;

/// Manages etcd-compatible clusters described by KvorumCluster resources.
#[derive(Parser)]
#[command(name = "kvorum-operator", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run one cluster on this machine, without Kubernetes, and apply edits to its manifest.
    #[command(after_help = "Example:\n  kvorum-operator local --file cluster.yaml")]
    Local {
        /// Path to the KvorumCluster manifest.
        #[arg(short, long)]
        file: PathBuf,
        /// Directory for state and data. Defaults to .kvorum/NAME for the manifest NAME.yaml.
        #[arg(long)]
        dir: Option<PathBuf>,
        /// Path to the server binary. Defaults to kvorum in this program's directory.
        #[arg(long)]
        server_binary: Option<PathBuf>,
        /// First port that a new cluster tries. Tests set it, so that no cluster gets the ports of an earlier one.
        #[arg(long, hide = true, env = "KVORUM_LOCAL_FIRST_PORT", default_value_t = local::FIRST_BASE_PORT)]
        #[arg(value_parser = clap::value_parser!(u16).range(1024..=32767))]
        first_port: u16,
    },
    /// Manage clusters on Kubernetes, using the kubeconfig or the in-cluster configuration.
    #[command(after_help = "Example:\n  kvorum-operator run --watch-namespaces team-a,team-b")]
    Run(Box<controller::Options>),
    /// Print the CustomResourceDefinitions as YAML.
    #[command(after_help = "Example:\n  kvorum-operator crds --apply")]
    Crds {
        /// Create or update them on Kubernetes instead.
        #[arg(long)]
        apply: bool,
    },
}

/// Returns all commands with their help and flags, for the manual.
pub fn command_tree() -> clap::Command {
    Arguments::command()
}

/// Runs the operator with the arguments and the environment of this process.
pub fn main() -> ExitCode {
    // Huge pages would keep freed memory resident.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "kvorum-operator: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> anyhow::Result<()> {
    match arguments().command {
        Command::Local { file, dir, server_binary, first_port } => {
            let server = server_binary.map_or_else(server_beside, Ok)?;
            let folder =
                dir.unwrap_or_else(|| Path::new(".kvorum").join(file.file_stem().unwrap_or_default()));
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.context("start the runtime")?;
            let options = local::Options { document: file, folder, server };
            Ok(runtime.block_on(local::run_from_port(options, first_port))?)
        }
        Command::Run(options) => run_in_kubernetes(*options),
        Command::Crds { apply: true } => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(controller::apply_crds()).context("apply the CRDs")
        }
        Command::Crds { apply: false } => {
            let text = kvorum_api::crds_yaml().context("write the CRDs as YAML")?;
            std::io::stdout().write_all(text.as_bytes()).context("print the CRDs")
        }
    }
}

/// Parses the arguments. Unlike clap's own error, this names the argument or variable that is not UTF-8.
fn arguments() -> Arguments {
    Arguments::try_parse().unwrap_or_else(|error| {
        if error.kind() != ErrorKind::InvalidUtf8 {
            error.exit()
        }
        let mut command = Arguments::command();
        let variables =
            command.get_subcommands().flat_map(clap::Command::get_arguments).filter_map(Arg::get_env);
        let not_text = |value: &OsString| value.to_str().is_none();
        let variables = variables.filter(|name| std::env::var_os(name).as_ref().is_some_and(not_text));
        let words = std::env::args_os().filter(not_text);
        let named: Vec<_> = variables.map(OsString::from).chain(words).collect();
        command.error(ErrorKind::InvalidUtf8, format!("not UTF-8: {named:?}")).exit()
    })
}

fn server_beside() -> anyhow::Result<PathBuf> {
    let here = std::env::current_exe().context("locate the current executable")?;
    Ok(here.with_file_name("kvorum"))
}

fn run_in_kubernetes(options: controller::Options) -> anyhow::Result<()> {
    let format = logs::Format::parse(&options.log_format).map_err(anyhow::Error::msg)?;
    let level = logs::parse_level(&options.log_level).map_err(anyhow::Error::msg)?;
    logs::init(&logs::Options { level, format, ..logs::Options::default() })?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let stop = CancellationToken::new();
        let mut ends = [signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?];
        let on_signal = stop.clone();
        tokio::spawn(async move {
            let [terminate, interrupt] = &mut ends;
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            on_signal.cancel();
        });
        Ok(controller::run(options, stop).await?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_an_example_that_parses() {
        for command in Arguments::command().get_subcommands() {
            let help = command.get_after_help().expect("each command has an example").to_string();
            let words = help.strip_prefix("Example:").unwrap().split_whitespace();
            let matches = Arguments::command().try_get_matches_from(words).unwrap();
            assert_eq!(matches.subcommand_name(), Some(command.get_name()));
        }
    }
}
