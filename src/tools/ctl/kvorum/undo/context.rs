//! What `history`, `diff` and `undo` share: the keys, the cluster and the store that they read, and points in time.

use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_undo::{Connect, Keys, LocalStore, Past, Point, ResolvedTime, Source, Store};

use super::advice::Advice;
use super::output;
use crate::base::command::{Command, online_with};
use crate::base::fail::{Exit, Failure};
use crate::base::globals::Globals;
use crate::base::options::{Revision, Setting, Tracked, flags_of, non_empty};
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stderr::{say, warn};
use crate::base::{text, time};
use crate::kvorum::backup::options::{Scope, check_history};
use crate::kvorum::backup::output::progress;
use crate::kvorum::backup::store::{self, StoreOptions};

#[derive(clap::Args)]
pub(super) struct PastOptions {
    #[command(flatten)]
    pub store: StoreOptions,
    /// Read only the backups and archive of this schedule
    #[arg(long, help_heading = store::HEADING)]
    schedule: Option<String>,
    /// Read this history of the store, even if it is not proven to be this cluster's
    #[arg(long, help_heading = store::HEADING)]
    pub history: Option<String>,
    /// Do not read a store
    #[arg(long, help_heading = store::HEADING)]
    cluster_only: bool,
    /// What the kubectl plugin has in place of `kvorumctl undo`
    #[arg(long, hide = true)]
    undo_command: Option<String>,
}

/// The flags of `diff` and `undo` that select the keys and group them.
#[derive(clap::Args)]
#[command(next_help_heading = "Output")]
pub(super) struct SummaryOptions {
    /// Select all keys with this prefix. With --prefix=false, select one key
    #[arg(long, default_value = "true", value_parser = Tracked(str::parse::<bool>), help_heading = "Keys")]
    pub prefix: Setting<bool>,
    /// Show only the counts, and not each key
    #[arg(long)]
    pub summary: bool,
    /// Segments after the prefix that form a group in the summary
    #[arg(long, default_value = "1", value_parser = Tracked(str::parse::<u64>))]
    pub depth: Setting<u64>,
}

/// Defines a command that has the [`PastOptions`] after the flags of `T`.
pub(super) fn past_command<T: clap::Args + 'static>(
    usage: &'static str,
    about: &'static str,
    run: impl AsyncFn(Session, T) -> Result<(), Failure> + 'static,
) -> Command {
    online_with(usage, about, run).flags(flags_of::<PastOptions>())
}

pub(super) struct Context {
    pub past: PastOptions,
    pub globals: Globals,
    pub keys: Keys,
    pub is_json: bool,
    pub has_store: bool,
    pub advice: Advice,
    has_message_limit: bool,
    /// What relative times count from.
    now: Timestamp,
    remote: Option<Connect>,
}

impl Context {
    /// `is_other_cluster` tells whether the command writes to `--dest-endpoints`.
    pub(super) fn read(
        mut session: Session,
        is_prefix: bool,
        is_other_cluster: bool,
    ) -> Result<Self, Failure> {
        let keys = match session.args() {
            [name] if is_prefix || !name.is_empty() => Keys { name: name.clone(), is_prefix },
            _ => return Err(Failure::bad_args(format!("{} takes one key or prefix", session.command))),
        };
        let now = Timestamp::now();
        let typed: PastOptions = session.options();
        let plugin = session.remote.as_ref().map(|remote| remote.undo_command.as_str());
        let advice =
            Advice::read(&session.flags, plugin.or(non_empty(&typed.undo_command)), is_other_cluster);
        session.inherited.extend(StoreOptions::names());
        let (globals, printer) = session.globals()?;
        if matches!(printer.format, Format::Fields | Format::Protobuf) {
            return Err(Failure::new(
                Exit::BadFeature,
                "unsupported output format; use simple, table or json",
            ));
        }
        let past: PastOptions = session.options();
        // The plugin's store yields to `--store`, but not to its variable.
        let remote = match session.remote {
            Some(remote) if !typed.store.is_given() => Some(remote.connect),
            _ => None,
        };
        if remote.is_some() && past.schedule.is_some() {
            return Err(Failure::bad_args(
                "--schedule needs --store; without it, the cluster's schedule is read",
            ));
        }
        let has_store = !past.cluster_only && (remote.is_some() || past.store.is_given());
        let is_json = printer.format == Format::Json;
        let has_message_limit =
            session.flags.changed("max-request-bytes") || session.flags.changed("max-recv-bytes");
        Ok(Self { past, globals, keys, is_json, has_store, advice, has_message_limit, now, remote })
    }

    pub(super) async fn open(&mut self) -> Result<Past, Failure> {
        let history = check_history(&self.past.history).map_err(failure)?;
        let store = match self.remote.take() {
            _ if !self.has_store && history.is_some() => {
                return Err(Failure::bad_args("--history needs --store"));
            }
            _ if !self.has_store => None,
            Some(connect) => Some(Store::remote(connect)),
            None => {
                let scope =
                    Scope { schedule: self.past.schedule.clone(), history: self.past.history.clone() };
                Some(Store::local(local_store(&self.past.store, &scope).map_err(failure)?))
            }
        };
        let client = self.connect(&self.globals).await?;
        Past::open(client, &self.keys, store, history, self.past.store.scratch_dir()).await.map_err(failure)
    }

    /// A value was once accepted by a server, so only the server's limit applies to it by default.
    pub(super) async fn connect(&self, globals: &Globals) -> Result<Client, Failure> {
        let client = globals.connect().await?;
        Ok(if self.has_message_limit { client } else { client.with_message_limits(usize::MAX, usize::MAX) })
    }

    /// Takes the values of `--NAME-revision` and `--NAME-time`.
    pub(super) fn point(
        &self,
        name: &str,
        revision: Option<Revision>,
        time: &Option<String>,
    ) -> Result<Option<Point>, Failure> {
        let invalid = |kind: &str, value: &str, advice: &str| {
            Failure::bad_args(format!("--{name}-{kind}={}: {advice}", text::quote(value.as_bytes())))
        };
        match (revision, time) {
            (None, None) => Ok(None),
            (Some(_), Some(_)) => {
                Err(Failure::bad_args(format!("set only one of --{name}-revision and --{name}-time")))
            }
            (Some(Revision(revision @ 1..)), None) => Ok(Some(Point::Revision(revision))),
            (Some(Revision(revision)), None) => {
                Err(invalid("revision", &revision.to_string(), "use 1 or more"))
            }
            (None, Some(text)) => match time::parse(text, self.now) {
                Ok(time) => Ok(Some(Point::Time(time))),
                Err(problem) => Err(invalid("time", text, &problem)),
            },
        }
    }
}

pub(super) fn count(value: u64) -> usize {
    usize::try_from(value).unwrap_or(usize::MAX)
}

pub(super) fn local_store(store: &StoreOptions, scope: &Scope) -> Result<LocalStore, TransferError> {
    Ok(LocalStore::new(store.config()?, scope.select(None)?, store.scratch_dir(), progress()))
}

/// Closes the store, which also clears its progress bar, and prints how times were understood and the warnings.
pub(super) fn finish(past: &mut Past) {
    past.release();
    for ResolvedTime { time, revision, source, .. } in &past.resolved {
        let source = if *source == Source::Cluster { "cluster" } else { "store" };
        say(&format!("Time {} is revision {revision}, according to the {source}.\n", output::instant(*time)));
    }
    warn(&past.warnings);
}

pub(super) fn failure(error: TransferError) -> Failure {
    match error.reason {
        FailureReason::InvalidArgument => Failure::bad_args(error),
        _ => Failure::from(error).with_exit(Exit::Failed),
    }
}
