//! `kvorumctl history`, `diff` and `undo`: the command line of the `kvorum-undo` crate.

mod advice;
pub(crate) mod commands;
mod safeguards;
mod diff;
mod history;
pub(crate) mod output;
mod plan;
mod run;
mod socket;

use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_undo::{Connect, Connection, Keys, LocalStore, Past, Point, ResolvedTime, Source, Store};

pub(super) use diff::run as diff;
pub(super) use history::run as history;
pub(super) use run::run as undo;
pub(super) use socket::relay;

use crate::base::fail::{Exit, Failure};
use crate::base::flags::Flags;
use crate::base::globals::Globals;
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stderr::{say, warn};
use crate::base::{text, time};
use crate::kvorum::backup::options;
use crate::kvorum::backup::output::progress;

/// The serving end of a [`Remote`](crate::Remote).
pub(super) async fn serve(mut session: Session) -> Result<(), Failure> {
    session.printer()?;
    let connection = match session.flags.non_empty("socket") {
        Some(path) => socket::accept(path.as_ref()).await?,
        None => Connection { reader: Box::new(tokio::io::stdin()), writer: Box::new(tokio::io::stdout()) },
    };
    kvorum_undo::serve(local_store(&session.flags), connection).await.map_err(failure)
}

/// What the three commands share.
struct Context {
    flags: Flags,
    globals: Globals,
    keys: Keys,
    is_json: bool,
    undo_command: String,
    has_store: bool,
    repeated: advice::Repeated,
    /// What relative times count from.
    now: Timestamp,
    remote: Option<Connect>,
}

impl Context {
    fn read(mut session: Session) -> Result<Self, Failure> {
        let is_prefix = session.flags.bool("prefix");
        let keys = match session.args() {
            [name] if is_prefix || !name.is_empty() => Keys { name: name.clone(), is_prefix },
            _ => return Err(Failure::bad_args(format!("{} takes one key or prefix", session.command))),
        };
        let has_store_flag = session.flags.changed("store");
        let (now, plugin) =
            (Timestamp::now(), session.remote.as_ref().map(|remote| remote.undo_command.as_str()));
        let plugin = plugin.or(session.flags.non_empty("undo-command"));
        let repeated = advice::Repeated::read(&session.flags, plugin.is_some());
        let undo_command = plugin.unwrap_or("kvorumctl undo").to_owned();
        session.inherited.extend(commands::store_flag_names());
        let (globals, printer) = session.globals()?;
        if matches!(printer.format, Format::Fields | Format::Protobuf) {
            return Err(Failure::new(
                Exit::BadFeature,
                "unsupported output format; use simple, table or json",
            ));
        }
        let Session { flags, remote, .. } = session;
        let remote = remote.filter(|_| !has_store_flag).map(|remote| remote.connect);
        if remote.is_some() && flags.changed("schedule") {
            return Err(Failure::bad_args(
                "--schedule needs --store; without it, the cluster's schedule is read",
            ));
        }
        let has_store = !flags.bool("cluster-only") && (remote.is_some() || flags.changed("store"));
        let is_json = printer.format == Format::Json;
        Ok(Self { flags, globals, keys, is_json, undo_command, has_store, repeated, now, remote })
    }

    async fn open(&mut self) -> Result<Past, Failure> {
        let history = options::history(&self.flags).map_err(failure)?;
        let store = match self.remote.take() {
            _ if !self.has_store && history.is_some() => {
                return Err(Failure::bad_args("--history needs --store"));
            }
            _ if !self.has_store => None,
            Some(connect) => Some(Store::remote(connect)),
            None => Some(Store::local(local_store(&self.flags).map_err(failure)?)),
        };
        let (client, scratch) = (self.connect(&self.globals).await?, options::scratch_dir(&self.flags));
        Past::open(client, &self.keys, store, history, scratch).await.map_err(failure)
    }

    /// A value was once accepted by a server, so only the server's limit applies to it by default.
    async fn connect(&self, globals: &Globals) -> Result<Client, Failure> {
        let client = globals.connect().await?;
        let has_limit = self.flags.changed("max-request-bytes") || self.flags.changed("max-recv-bytes");
        Ok(if has_limit { client } else { client.with_message_limits(usize::MAX, usize::MAX) })
    }

    /// Reads `--NAME-revision` or `--NAME-time`.
    fn point(&self, name: &str) -> Result<Option<Point>, Failure> {
        let (flags, revision, time) = (&self.flags, format!("{name}-revision"), format!("{name}-time"));
        let invalid = |flag: &str, advice: &str| {
            Failure::bad_args(format!("--{flag}={}: {advice}", text::quote(flags.display(flag).as_bytes())))
        };
        match (flags.changed(&revision), flags.changed(&time)) {
            (false, false) => Ok(None),
            (true, true) => Err(Failure::bad_args(format!("set only one of --{revision} and --{time}"))),
            (true, false) if flags.int(&revision) > 0 => Ok(Some(Point::Revision(flags.int(&revision)))),
            (true, false) => Err(invalid(&revision, "use 1 or more")),
            (false, true) => match time::parse(flags.text(&time), self.now) {
                Ok(time) => Ok(Some(Point::Time(time))),
                Err(problem) => Err(invalid(&time, &problem)),
            },
        }
    }

    fn count(&self, flag: &str) -> usize {
        usize::try_from(self.flags.uint(flag)).unwrap_or(usize::MAX)
    }
}

fn local_store(flags: &Flags) -> Result<LocalStore, TransferError> {
    Ok(LocalStore::new(
        options::store(flags)?,
        options::scope(flags, None)?,
        options::scratch_dir(flags),
        progress(),
    ))
}

/// Closes the store, which also clears its progress bar, and prints how times were understood and the warnings.
fn finish(past: &mut Past) {
    past.release();
    for ResolvedTime { time, revision, source, .. } in &past.resolved {
        let source = if *source == Source::Cluster { "cluster" } else { "store" };
        say(&format!("Time {} is revision {revision}, according to the {source}.\n", output::instant(*time)));
    }
    warn(&past.warnings);
}

fn failure(error: TransferError) -> Failure {
    match error.reason {
        FailureReason::InvalidArgument => Failure::bad_args(error),
        _ => Failure::from(error).with_exit(Exit::Failed),
    }
}
