//! `diff`: prints each difference, a summary by sub-prefix, and the largest deletions.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_undo::{Counts, Deletion, Diff, Difference, Point, State, Version, summarize};
use serde_json::{Value, json};
use similar::TextDiff;

use super::context::{Context, SummaryOptions, count, failure, finish, past_command};
use super::history::with_value;
use super::output::{self, Output, with_bytes, with_lease, with_time};
use crate::base::command::Command;
use crate::base::fail::Failure;
use crate::base::options::Revision;
use crate::base::session::Session;
use crate::base::text::lease_id;

/// After this, the difference of two values is correct but not the shortest.
const DIFF_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
#[command(next_help_heading = "Points to compare")]
struct Options {
    /// Compare from this time, such as 10m (ago) or 2026-03-01T14:30:00Z
    #[arg(long)]
    from_time: Option<String>,
    /// Compare from this revision
    #[arg(long)]
    from_revision: Option<Revision>,
    /// Compare with this time (default: now)
    #[arg(long)]
    to_time: Option<String>,
    /// Compare with this revision (default: now)
    #[arg(long)]
    to_revision: Option<Revision>,
    #[command(flatten)]
    keys: SummaryOptions,
}

pub(crate) fn command() -> Command {
    past_command("diff <PREFIX>", "Shows what was created, changed and deleted between two points", run)
        .details(
            "Without a point, it shows the recent deletions, each with the command that undoes it.\n\
         It reads the cluster, and --store for compacted revisions and finer times.",
        )
}

async fn run(session: Session, options: Options) -> Result<(), Failure> {
    let mut context = Context::read(session, options.keys.prefix.value, false)?;
    let from = context.point("from", options.from_revision, &options.from_time)?;
    let to = context.point("to", options.to_revision, &options.to_time)?;
    if from.is_none() && (to.is_some() || context.past.history.is_some()) {
        return Err(Failure::bad_args("set --from-revision or --from-time"));
    }
    let mut past = context.open().await?;
    let diff = match from {
        Some(from) => kvorum_undo::diff(&mut past, &context.keys, from, to.unwrap_or(Point::Now)).await,
        None => kvorum_undo::diff_recent(&mut past, &context.keys).await,
    };
    let (diff, mut out) = (diff.map_err(failure)?, Output::default());
    finish(&mut past);

    let changes = diff.differences().map(|difference| (difference.key, difference.kind()));
    let groups = summarize(&context.keys.name, count(options.keys.depth.value), changes);
    let listed = diff.differences().take(if from.is_none() || options.keys.summary { 0 } else { usize::MAX });
    if context.is_json {
        let head = json!({
            "fromRevision": diff.before.revision,
            "toRevision": diff.after.revision,
            "total": output::total(&groups),
            "summary": output::summary_json(&groups),
            "largestDeletions": Value::from_iter(diff.deletions.iter().map(|found| deletion_json(&context, found))),
            "otherDeletions": diff.other_deletions,
            "searched": diff.coverage.searched,
            "gaps": diff.coverage.gaps(),
            "times": past.resolved,
            "warnings": past.warnings,
        });
        return out.json(&head, "changes", listed.map(|difference| difference_json(&diff, &difference)));
    }
    for difference in listed {
        out.line(describe(&diff, &difference)?)?;
    }
    if from.is_some() {
        print_summary(&mut out, &diff, &groups)?;
    }
    print_deletions(&mut out, &context, &diff, output::total(&groups).deleted)?;
    if from.is_none() {
        out.line("")?;
        print_summary(&mut out, &diff, &groups)?;
        out.line("To see the values or to search further back, set --from-time or --from-revision.")?;
    }
    out.line(output::coverage(
        &diff.coverage,
        "The differences are exact, but a deletion may not be listed.",
    ))?;
    out.flush()
}

fn print_summary(out: &mut Output, diff: &Diff, groups: &BTreeMap<&[u8], Counts>) -> Result<(), Failure> {
    out.summary(groups, ["CREATED", "CHANGED", "DELETED"])?;
    let Counts { created, changed, deleted } = output::total(groups);
    let (first, last) = (diff.before.revision, diff.after.revision);
    out.line(format!(
        "From revision {first} to {last}: {created} created, {changed} changed, {deleted} deleted."
    ))
}

/// `deleted` is the number of keys that only the first point has.
fn print_deletions(out: &mut Output, context: &Context, diff: &Diff, deleted: u64) -> Result<(), Failure> {
    if !diff.deletions.is_empty() {
        out.line("Largest deletions:")?;
    }
    for deletion @ Deletion { revisions, keys, prefix, time, namespace, .. } in &diff.deletions {
        let time = time.map(|time| format!(" ({})", output::time(&time))).unwrap_or_default();
        let place = match namespace {
            Some(name) => format!("of the Kubernetes namespace {}", output::key(name.as_bytes())),
            None => format!("with prefix {}", output::key(prefix)),
        };
        out.line(format!("  {} {place} in {revisions}{time}", output::keys(*keys)))?;
        out.line(format!("    {}", context.advice.suggest_recovery(deletion)))?;
    }
    let first = diff.before.revision;
    match diff.other_deletions {
        0 if diff.deletions.is_empty() && deleted > 0 => out.line(format!(
            "The keys were deleted in revisions that could not be searched. `undo` with --to-revision {first} \
             --only-deleted returns them, including any that were deleted on purpose."
        ))?,
        0 if diff.deletions.is_empty() && !diff.coverage.gaps().is_empty() => {
            out.line("Some revisions could not be searched, so keys may have been deleted in them.")?
        }
        0 if diff.deletions.is_empty() => out.line("No deletion was found.")?,
        0 => {}
        count => out.line(format!(
            "Not listed: {} in smaller or routine deletions, such as of locks and queue items. `history --prefix` lists all.",
            output::keys(count)
        ))?,
    }
    Ok(())
}

/// Returns a unified diff of one key.
fn describe(diff: &Diff, difference: &Difference<'_>) -> Result<String, Failure> {
    let side = |state: &State, version: Option<&Version>| match version {
        None => Ok(("/dev/null".to_owned(), Default::default())),
        Some(version) => {
            let mut head = format!("{}\trevision {}", output::key(&version.key), version.revision);
            head.extend((version.lease != 0).then(|| format!(", lease {}", lease_id(version.lease))));
            state.value(version).map(|value| (head, value)).map_err(failure)
        }
    };
    let (old_head, old) = side(&diff.before, difference.before)?;
    let (new_head, new) = side(&diff.after, difference.after)?;
    Ok(format!("--- {old_head}\n+++ {new_head}\n{}", hunks(&old, &new)))
}

fn hunks(old: &[u8], new: &[u8]) -> String {
    let texts = match (output::as_text(old), output::as_text(new)) {
        _ if old == new => return String::new(),
        (Some(old), Some(new)) => [old, new],
        _ => return format!("Binary values differ: {} bytes before, {} bytes after\n", old.len(), new.len()),
    };
    let needs_escapes = texts.into_iter().any(output::needs_escapes);
    // Most values have no final newline, which is worth a remark only if the other has one.
    let needs_newline = !texts.iter().any(|text| text.ends_with('\n'));
    let [old, new] = texts.map(|text| {
        let text = if needs_escapes { output::escape(text) } else { text.to_owned() };
        if needs_newline && !text.is_empty() { text + "\n" } else { text }
    });
    TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(&old, &new).unified_diff().to_string()
}

fn difference_json(diff: &Diff, difference: &Difference<'_>) -> Result<Value, Failure> {
    let mut object = with_bytes(json!({ "change": difference.kind() }), "key", difference.key);
    let sides = [("before", &diff.before, difference.before), ("after", &diff.after, difference.after)];
    for (name, state, version) in sides {
        let Some(version) = version else { continue };
        let fields = with_lease(json!({ "revision": version.revision, "size": version.size }), version.lease);
        object[name] = with_value(fields, state, version)?;
    }
    Ok(object)
}

fn deletion_json(context: &Context, deletion: &Deletion) -> Value {
    let (Deletion { revisions, keys, prefix, time, namespace, .. }, command) =
        (deletion, context.advice.suggest_recovery(deletion));
    let mut fields = json!({ "revision": revisions.first, "lastRevision": revisions.last, "keys": keys, "command": command });
    if let Some(name) = namespace {
        fields["kubernetesNamespace"] = json!(name);
    }
    with_time(with_bytes(fields, "prefix", prefix), time.as_ref())
}

#[cfg(test)]
mod tests {
    use super::hunks;

    #[test]
    fn values_are_compared_as_inert_lines() {
        assert_eq!(hunks(b"a\nb", b"a\nc"), "@@ -1,2 +1,2 @@\n a\n-b\n+c\n");
        assert_eq!(hunks(b"\\x1b", b"\x1b\r"), "@@ -1 +1 @@\n-\\\\x1b\n+\\x1b\\r\n");
        assert!(hunks(b"a", b"a\n").contains("No newline"));
        assert_eq!(hunks(b"", b"k8s\0"), "Binary values differ: 0 bytes before, 4 bytes after\n");
    }
}
