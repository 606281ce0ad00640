//! `history`: lists versions, or prints the values at one point.

use std::io::IsTerminal;

use kvorum_undo::{Kind, Listing, Point, State, Version};
use serde_json::{Value, json};

use super::context::{Context, count, failure, finish, past_command};
use super::output::{self, Output, with_bytes, with_lease, with_time};
use crate::base::command::Command;
use crate::base::fail::Failure;
use crate::base::options::Revision;
use crate::base::session::Session;
use crate::base::stderr::say;
use crate::base::stdout::print;
use crate::base::text::lease_id;

const READ: &str = "Read an earlier value";
const PREFIX_HINT: &str = " To select all keys that start with this name, add --prefix.";

#[derive(clap::Args)]
#[command(next_help_heading = "List versions")]
struct Options {
    /// Select all keys with this prefix
    #[arg(long, help_heading = "Keys")]
    prefix: bool,
    /// List the versions after this time
    #[arg(long)]
    from_time: Option<String>,
    /// List the versions from this revision on
    #[arg(long)]
    from_revision: Option<Revision>,
    /// List only the newest versions (0: no limit)
    #[arg(long)]
    limit: Option<u64>,
    /// Print the keys and values at this time
    #[arg(long, help_heading = READ)]
    at_time: Option<String>,
    /// Print the keys and values at this revision
    #[arg(long, help_heading = READ)]
    at_revision: Option<Revision>,
    /// With --at-revision or --at-time, print only the values
    #[arg(long, help_heading = READ)]
    print_value_only: bool,
}

pub(crate) fn command() -> Command {
    past_command("history <KEY>", "Lists the versions of a key or prefix, or reads an earlier value", run)
        .details("It reads the cluster, and --store for compacted revisions and finer times.")
}

async fn run(session: Session, options: Options) -> Result<(), Failure> {
    let context = Context::read(session, options.prefix, false)?;
    let from = context.point("from", options.from_revision, &options.from_time)?;
    match context.point("at", options.at_revision, &options.at_time)? {
        Some(_) if from.is_some() || options.limit.is_some() => Err(Failure::bad_args(
            "--at-revision and --at-time read one point; remove --from-revision, --from-time and --limit",
        )),
        Some(point) => read(context, point, options.print_value_only).await,
        None if options.print_value_only => {
            Err(Failure::bad_args("--print-value-only needs --at-revision or --at-time"))
        }
        None => list(context, from, options.limit).await,
    }
}

async fn list(mut context: Context, from: Option<Point>, limit: Option<u64>) -> Result<(), Failure> {
    let limit = limit.filter(|limit| *limit > 0).map_or(usize::MAX, count);
    let gap_advice = match context.has_store {
        true => "Versions may be missing.",
        false => "Versions may be missing; --store reads them from backups.",
    };
    let mut past = context.open().await?;
    let listing = kvorum_undo::list(&mut past, &context.keys, from, limit).await.map_err(failure)?;
    let Listing { versions, times, coverage, is_truncated } = listing;
    finish(&mut past);
    let mut out = Output::default();
    if context.is_json {
        let head = json!({
            "searched": coverage.searched,
            "gaps": coverage.gaps(),
            "truncated": is_truncated,
            "times": past.resolved,
            "warnings": past.warnings,
        });
        let items =
            versions.iter().map(|version| Ok(with_time(describe(version), times.get(&version.revision))));
        return out.json(&head, "versions", items);
    }
    let revision_width = versions.last().map_or(0, |version| version.revision.to_string().len()).max(8);
    let time_width = if times.is_empty() { 4 } else { 28 };
    let mut row = |revision: &str, time: &str, kind: &str, size: &str, key: &str| {
        out.line(format!("{revision:<revision_width$}  {time:<time_width$}  {kind:<7}  {size:>7}  {key}"))
    };
    row("REVISION", "TIME", "CHANGE", "SIZE", "KEY")?;
    for version in &versions {
        let time = times.get(&version.revision).map_or_else(|| "-".to_owned(), output::time);
        let size = if version.kind() == Kind::Deleted { "-".to_owned() } else { version.size.to_string() };
        let mut key = output::key(&version.key);
        key.extend((version.lease != 0).then(|| format!(" (lease {})", lease_id(version.lease))));
        row(&version.revision.to_string(), &time, output::kind(version.kind()), &size, &key)?;
    }
    out.line(format!("\n{}", output::coverage(&coverage, gap_advice)))?;
    if versions.is_empty() && !context.keys.is_prefix {
        out.line(PREFIX_HINT.trim())?;
    }
    if is_truncated {
        out.line("Older versions were left out because of --limit.")?;
    }
    out.flush()
}

async fn read(mut context: Context, point: Point, is_value_only: bool) -> Result<(), Failure> {
    let mut past = context.open().await?;
    let state = past.state(&context.keys, point).await.map_err(failure)?;
    finish(&mut past);
    let mut out = Output::default();
    if context.is_json {
        let items = state.versions().map(|version| with_value(describe(version), &state, version));
        let head = json!({ "revision": state.revision, "times": past.resolved, "warnings": past.warnings });
        return out.json(&head, "versions", items);
    }
    if state.versions().next().is_none() {
        let hint = if context.keys.is_prefix { "" } else { PREFIX_HINT };
        say(&format!("No such key existed at revision {}.{hint}\n", state.revision));
    }
    let is_raw = is_value_only && !std::io::stdout().is_terminal();
    for version in state.versions() {
        let value = state.value(version).map_err(failure)?;
        if is_raw {
            print([&value[..], b"\n"].concat())?;
            continue;
        }
        if !is_value_only {
            out.line(output::key(&version.key))?;
        }
        out.line(output::value(&value))?;
    }
    out.flush()
}

fn describe(version: &Version) -> Value {
    let fields = json!({ "revision": version.revision, "change": version.kind(), "size": version.size });
    with_lease(with_bytes(fields, "key", &version.key), version.lease)
}

pub(super) fn with_value(object: Value, state: &State, version: &Version) -> Result<Value, Failure> {
    Ok(with_bytes(object, "value", &state.value(version).map_err(failure)?))
}
