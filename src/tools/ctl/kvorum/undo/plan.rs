//! Prints the plan of an undo, and its result.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use bytes::Bytes;
use kvorum_undo::{
    Counts, Keys, Kind, Plan, Received, Report, Skip, SkipReason, SpaceCheck, Undo, Write, summarize,
};
use serde_json::{Value, json};

use super::context::{Context, SummaryOptions, count};
use super::output::{self, Output, with_bytes};
use super::{namespace, safeguards};
use crate::base::fail::Failure;

/// More keys of one kind would push the summary and the deletions off a terminal.
const LISTED_ON_TERMINAL: usize = 10;

pub(super) struct View<'a> {
    context: &'a Context,
    options: &'a SummaryOptions,
    includes_leased: bool,
    plan: &'a Plan,
    destination: &'a [u8],
    groups: BTreeMap<&'a [u8], Counts>,
    pub space: SpaceCheck,
    pub namespace: Option<&'a str>,
}

impl<'a> View<'a> {
    pub(super) fn new(
        context: &'a Context,
        options: &'a SummaryOptions,
        includes_leased: bool,
        plan: &'a Plan,
        destination: &'a [u8],
        space: SpaceCheck,
    ) -> Self {
        let changes = plan.writes.iter().map(|write| (&write.key, write.kind()));
        Self {
            context,
            options,
            includes_leased,
            plan,
            destination,
            groups: summarize(destination, count(options.depth.value), changes),
            space,
            namespace: None,
        }
    }

    fn listed(&self) -> &'a [Write] {
        if self.options.summary { &[] } else { &self.plan.writes }
    }

    /// A confirmed plan has been reviewed, so its writes are not listed again.
    pub(super) fn print_plan(&self, is_confirmed: bool, written: Option<Received>) -> Result<(), Failure> {
        let (Plan { id, desired, until_revision, skipped, .. }, mut out) = (self.plan, Output::default());
        let (source, revision) = (output::key(&self.context.keys.name), desired.revision);
        let mut goal =
            match (self.destination == self.context.keys.name, self.context.advice.is_other_cluster()) {
                (true, false) => format!("return {source} to revision {revision}"),
                (_, is_other) => {
                    let cluster = if is_other { " in the other cluster" } else { "" };
                    format!(
                        "make {}{cluster} a copy of {source} at revision {revision}",
                        output::key(self.destination)
                    )
                }
            };
        if let Some(name) = self.namespace {
            goal = format!("bring back the namespace {name} under {source} from revision {revision}");
        }
        goal.extend(written.map(|written| format!(" (written by {:.3})", written.time)));
        goal.extend(until_revision.map(|until| format!(", for the changes up to revision {until}")));
        let Counts { created, changed, deleted } = output::total(&self.groups);
        out.line(format!(
            "Plan {id}: {goal}.\n{created} to create, {changed} to change, {deleted} to delete, {} skipped.",
            skipped.len()
        ))?;
        self.space
            .limits
            .iter()
            .flatten()
            .filter(|space| space.is_notable())
            .try_for_each(|space| out.line(format!("It {}.", safeguards::describe(space))))?;
        if self.space.limits.iter().flatten().any(|space| space.frees_first) && deleted > 0 {
            out.line("It deletes first, to make room in the tenant's quota.")?;
        }
        out.line("")?;
        let listed = if is_confirmed { &[] } else { self.listed() };
        if self.namespace.is_some() {
            namespace::print_counts(&mut out, self.destination, self.plan)?;
        // The table would only repeat a short list.
        } else if !(1..=LISTED_ON_TERMINAL).contains(&listed.len()) || self.options.depth.given.is_some() {
            out.summary(&self.groups, ["CREATE", "CHANGE", "DELETE"])?;
        }
        for kind in [Kind::Deleted, Kind::Changed, Kind::Created] {
            list(&mut out, listed.iter().filter(|write| write.kind() == kind).map(describe_write))?;
        }
        for is_transient in [false, true] {
            let matching =
                skipped.iter().filter(|skip| (skip.reason == SkipReason::Transient) == is_transient);
            list(&mut out, matching.map(describe_skip))?;
        }
        if skipped.iter().any(|skip| skip.reason == SkipReason::HadLease) {
            out.line("To write keys that had a lease, add --include-leased. They then never expire.")?;
        }
        if !listed.is_empty() || !skipped.is_empty() {
            out.line("")?;
        }
        out.flush()
    }

    /// Returns what the user must know before the first write.
    pub(super) fn caution(&self) -> String {
        if self.namespace.is_some() {
            return "The undo bypasses admission and quotas. To reverse it, delete the objects that it creates.\n"
                .to_owned();
        }
        let cluster = if self.context.advice.is_other_cluster() {
            "against the other cluster"
        } else {
            "with the same connection flags"
        };
        let opening = match self.plan.writes.len() {
            1 => "To reverse the undo",
            _ => "The undo is not atomic: clients see its transactions one by one. To reverse it",
        };
        format!("{opening}, run this {cluster}:\n  {}\n", self.reverse_command())
    }

    fn reverse_command(&self) -> String {
        let context = self.context;
        let mut flags = format!("--to-revision {}", self.plan.id.revision);
        let keys = Keys { name: self.destination.to_vec(), is_prefix: context.keys.is_prefix };
        if !keys.is_prefix || self.plan.writes.iter().any(|write| keys.is_neighbor(&write.key)) {
            flags += &format!(" --prefix={}", keys.is_prefix);
        }
        flags.extend(self.includes_leased.then_some(" --include-leased"));
        context.advice.suggest_undo(self.destination, &flags)
    }

    pub(super) fn print_report(&self, report: &Report) -> Result<(), Failure> {
        let mut out = Output::default();
        for key in &report.conflicts {
            out.line(format!("conflict  {} (it changed after the plan was made)", output::key(key)))?;
        }
        for key in &report.taken_back {
            out.line(format!(
                "reverted  {} (the undo created it after a client had deleted it)",
                output::key(key)
            ))?;
        }
        for key in &report.too_large {
            out.line(format!("failed    {} (its transaction exceeds the request limit)", output::key(key)))?;
        }
        let mut line = format!("Wrote {} of {}.", report.written, output::keys(self.plan.writes.len()));
        if report.already_done > 0 {
            line += &format!(" Already done: {}.", output::keys(report.already_done));
        }
        if report.changed_outside_plan > 0 {
            let keys = output::keys(report.changed_outside_plan);
            line += &format!(" Changed since the plan, but not part of it: {keys}.");
        }
        out.line(line)?;
        out.flush()
    }

    pub(super) fn print_json(&self, undo: &Undo, report: Option<&Report>) -> Result<(), Failure> {
        let Plan { id, desired, until_revision, writes, skipped, .. } = self.plan;
        let skipped =
            skipped.iter().map(|skip| with_bytes(json!({ "reason": skip.reason }), "key", &skip.key));
        let mut head = json!({
            "planId": id.to_string(),
            "planRevision": id.revision,
            "toRevision": desired.revision,
            "untilRevision": until_revision,
            "total": output::total(&self.groups),
            "summary": output::summary_json(&self.groups),
            "skipped": Value::from_iter(skipped),
            "times": undo.source.resolved,
            "space": self.space.limits,
            "spaceUnchecked": self.space.unchecked,
            "rescueFile": undo.rescue_file.as_ref().map(|file| file.path.to_string_lossy()),
            "warnings": undo.source.warnings,
        });
        if self.namespace.is_some() {
            let counts = namespace::count_by_resource(self.destination, self.plan).into_iter();
            let describe = |(resource, [create, skip]): (&str, [usize; 2])| json!({ "resource": resource, "create": create, "skip": skip });
            head["resources"] = counts.map(describe).collect();
        }
        if let Some(report) = report {
            let keys =
                |keys: &[Bytes]| Value::from_iter(keys.iter().map(|key| with_bytes(json!({}), "key", key)));
            head["result"] = json!({
                "written": report.written,
                "alreadyDone": report.already_done,
                "conflicts": keys(&report.conflicts),
                "takenBack": keys(&report.taken_back),
                "tooLarge": keys(&report.too_large),
                "remaining": writes.len() - report.handled(),
                "changedOutsidePlan": report.changed_outside_plan,
            });
        }
        let items = self.listed().iter().map(|write| {
            let size = write.desired.as_ref().map_or(0, |version| version.size);
            Ok(with_bytes(json!({ "action": action(write), "size": size }), "key", &write.key))
        });
        Output::default().json(&head, "writes", items)
    }
}

fn list(out: &mut Output, mut lines: impl Iterator<Item = String>) -> Result<(), Failure> {
    let limit = if std::io::stdout().is_terminal() { LISTED_ON_TERMINAL } else { usize::MAX };
    lines.by_ref().take(limit).try_for_each(|line| out.line(line))?;
    match lines.count() {
        0 => Ok(()),
        more => out.line(format!("        and {more} more; to list all, add --dry-run | less")),
    }
}

fn describe_write(write: &Write) -> String {
    let size = write.desired.as_ref().map(|version| match version.size {
        1 => " (1 byte)".to_owned(),
        size => format!(" ({size} bytes)"),
    });
    format!("{:<6}  {}{}", action(write), output::key(&write.key), size.unwrap_or_default())
}

fn describe_skip(Skip { key, reason }: &Skip) -> String {
    let reason = match reason {
        SkipReason::HasLease => "it has a lease",
        SkipReason::HadLease => "it had a lease",
        SkipReason::ChangedLater => "it changed again later",
        SkipReason::Transient => "it describes what was running",
        SkipReason::Marked => "it was already being deleted",
        SkipReason::AddressTaken => "another Service has its address or node port; apply its manifest again",
        SkipReason::AddressUnreadable => "its address cannot be checked; apply its manifest again",
    };
    format!("skip    {} ({reason})", output::key(key))
}

fn action(write: &Write) -> &'static str {
    match write.kind() {
        Kind::Created => "create",
        Kind::Changed => "change",
        Kind::Deleted => "delete",
    }
}
