//! `undo`: makes a plan, gets a confirmation, and applies the plan.

use std::io::IsTerminal;

use kvorum_undo::{Drift, Filter, Keys, Kind, Pace, Past, Plan, PlanId, Point, Report, SkipReason, Undo};

use super::plan::View;
use super::{Context, failure, finish, output, safeguards};
use crate::base::fail::{Exit, Failure};
use crate::base::interrupt::Interrupt;
use crate::base::security::Security;
use crate::base::session::Session;
use crate::base::stderr::{say, warn};
use crate::base::stdout::print;
use crate::base::terminal::{self, Unit, progress_bar, progress_callback};
use crate::base::{text, time};
use crate::kvorum::backup::options::scratch_dir;

pub(crate) async fn run(session: Session) -> Result<(), Failure> {
    let mut context = Context::read(session)?;
    let (confirmed, pace) = (confirmation(&context)?, pace(&context)?);
    let mut undo = open(&mut context).await?;
    let plan = undo.plan(confirmed).await.map_err(failure)?;
    // An older plan may need the store once more.
    let mut drift = match confirmed {
        Some(_) => undo.find_drift(&plan).await.map_err(failure)?,
        None => Drift::default(),
    };
    finish(&mut undo.source);
    let (destination, space) =
        (undo.destination.name.clone(), safeguards::measure(&mut undo, &plan, &drift).await);
    let mut view = View::new(&context, &plan, &destination, space);
    if !context.is_json {
        view.print_plan(confirmed.is_some(), undo.source.time_of(plan.desired.revision).await)?;
    }
    let is_interactive = !context.is_json
        && !context.flags.bool("yes")
        && std::io::stdin().is_terminal()
        && std::io::stdout().is_terminal();
    if confirmed.is_none() && (!is_interactive || context.flags.bool("dry-run") || plan.writes.is_empty()) {
        return end_unconfirmed(&context, &undo, &view, &plan);
    }
    let is_saved = safeguards::save_values(&mut undo, &plan);
    let check_space = |view: &View<'_>| safeguards::check_space(&context, &plan, &view.space, is_saved);
    check_space(&view)?;
    if !plan.writes.is_empty() {
        if context.is_json { say(&view.caution()) } else { print(view.caution())? }
    }
    if confirmed.is_none() {
        drift = ask(&mut undo, &plan).await?;
        view.space = safeguards::measure(&mut undo, &plan, &drift).await;
        check_space(&view)?;
    }
    let mut report = Report::default();
    let result =
        apply(&mut undo, &plan, drift, pace, &mut report).await.and_then(|()| check_complete(&report));
    safeguards::release_values(&mut undo, result.is_ok());
    if context.is_json {
        view.print_json(&undo, Some(&report))?
    } else {
        view.print_report(&report)?
    }
    result.and_then(|()| check_leases(&plan))
}

fn confirmation(context: &Context) -> Result<Option<PlanId>, Failure> {
    let (flags, id) = (&context.flags, context.flags.text("confirm"));
    if flags.changed("confirm") && flags.bool("dry-run") {
        return Err(Failure::bad_args("set only one of --dry-run and --confirm"));
    }
    flags.changed("confirm").then(|| id.parse()).transpose().map_err(|()| {
        Failure::bad_args(format!(
            "--confirm={}: use the plan ID that --dry-run shows",
            text::quote(id.as_bytes())
        ))
    })
}

fn pace(context: &Context) -> Result<Pace, Failure> {
    let keys_per_second = Some(context.flags.uint("rate")).filter(|rate| *rate > 0);
    match context.count("max-txn-ops") {
        0 => Err(Failure::bad_args("--max-txn-ops=0: use 1 or more")),
        keys_per_transaction => Ok(Pace { keys_per_second, keys_per_transaction }),
    }
}

async fn open(context: &mut Context) -> Result<Undo, Failure> {
    let flags = &context.flags;
    let destination = match flags.non_empty("dest-prefix") {
        Some(name) => Keys { name: name.into(), ..context.keys.clone() },
        None if flags.changed("dest-prefix") => {
            return Err(Failure::bad_args("--dest-prefix is empty; name a prefix"));
        }
        None => context.keys.clone(),
    };
    let is_move = destination != context.keys || flags.changed("dest-endpoints");
    let (to, until) = (context.point("to")?, context.point("until")?);
    let backup = flags.changed("backup").then(|| flags.text("backup").to_owned());
    if backup.is_some() && (to.is_some() || !context.has_store) {
        return Err(Failure::bad_args("--backup needs --store, and replaces --to-revision and --to-time"));
    }
    if to.is_none() && backup.is_none() && (!is_move || until.is_some() || flags.changed("history")) {
        return Err(Failure::bad_args(
            "set --to-revision or --to-time, such as --to-time 10m; `diff` without a point shows the recent deletions",
        ));
    }
    let filter =
        Filter { only_deleted: flags.bool("only-deleted"), include_leased: flags.bool("include-leased") };
    let other_cluster = open_other_cluster(context, &destination).await?;
    let (mut source, keys) = (context.open().await?, context.keys.clone());
    let to = match backup {
        Some(name) => Point::Revision(source.find_backup(&name).await.map_err(failure)?),
        None => to.unwrap_or(Point::Now),
    };
    let wording = spell(context, "to", to) + &spell(context, "until", until.unwrap_or(Point::Now));
    let rescue_dir = safeguards::rescue_dir(&context.flags);
    Ok(Undo {
        source,
        other_cluster,
        keys,
        destination,
        is_prefix_explicit: context.flags.changed("prefix"),
        to,
        until,
        filter,
        wording,
        rescue_dir,
        rescue_file: None,
        checks_space: !context.flags.bool("skip-space-check"),
    })
}

/// Returns a text that is the same whenever the command is repeated.
fn spell(context: &Context, name: &str, point: Point) -> String {
    let typed = context.flags.text(&format!("{name}-time"));
    match point {
        Point::Now => String::new(),
        Point::Revision(revision) => format!("{name}={revision};"),
        Point::Time(_) if time::is_relative(typed) => format!("{name}={typed};"),
        Point::Time(time) => format!("{name}={time};"),
    }
}

async fn open_other_cluster(context: &Context, keys: &Keys) -> Result<Option<Past>, Failure> {
    let flags = &context.flags;
    if !flags.changed("dest-endpoints") {
        let names = ["cacert", "cert", "key", "insecure-transport", "user", "password"];
        return match names.iter().find(|name| flags.changed(&format!("dest-{name}"))) {
            Some(name) => Err(Failure::bad_args(format!("--dest-{name} needs --dest-endpoints"))),
            None => Ok(None),
        };
    }
    let mut globals = context.globals.clone();
    (globals.endpoints, globals.security) =
        (flags.list("dest-endpoints").to_vec(), Security::read_destination(flags)?);
    let open = async {
        let client = context.connect(&globals).await?;
        Past::open(client, keys, None, None, scratch_dir(flags)).await.map_err(failure)
    };
    open.await
        .map(Some)
        .map_err(|error| Failure::new(error.exit, format!("--dest-endpoints: {}", error.message())))
}

/// Ends a run that only shows its plan.
fn end_unconfirmed(context: &Context, undo: &Undo, view: &View<'_>, plan: &Plan) -> Result<(), Failure> {
    if context.is_json {
        view.print_json(undo, None)?;
    }
    if plan.writes.is_empty() {
        return check_leases(plan);
    }
    if safeguards::find_shortage(context, view.space.limits.as_deref()).is_some() {
        warn(&["the plan does not fit. Do not compact yet: confirm it first, which writes no key, keeps the values \
                safe and shows the next steps".to_owned()]);
    } else if let Some(cause) = safeguards::explain_unchecked(context, &view.space) {
        warn(&[format!("the plan will be refused, because {cause}")]);
    }
    let advice = format!("repeat the command with --confirm {}", plan.id);
    if !context.is_json {
        print(view.caution())?;
    }
    match context.flags.bool("dry-run") {
        true if context.is_json => Ok(()),
        true => print(format!("To apply the plan, {advice} in place of --dry-run.\n")),
        false => Err(Failure::failed(format!("nothing was written; to apply the plan, {advice}"))),
    }
}

/// Fails if only leases keep the undo from returning any lost key.
fn check_leases(plan: &Plan) -> Result<(), Failure> {
    let has = |reason| plan.skipped.iter().any(|skip| skip.reason == reason);
    if plan.writes.is_empty() && has(SkipReason::HadLease) && !has(SkipReason::ChangedLater) {
        return Err(Failure::failed(
            "every key that differs is skipped; to write those that had a lease, add --include-leased",
        ));
    }
    Ok(())
}

/// Gets a confirmation on the terminal, and returns what has changed meanwhile.
async fn ask(undo: &mut Undo, plan: &Plan) -> Result<Drift, Failure> {
    let deletions = match plan.writes.iter().filter(|write| write.kind() == Kind::Deleted).count() {
        0 => String::new(),
        count => format!(", deleting {count} of them"),
    };
    print(format!("Write {}{deletions}? [y/N] ", output::keys(plan.writes.len())))?;
    if !terminal::is_yes(&terminal::read_line()?) {
        let has_other_copy = undo.has_values(plan).await;
        safeguards::release_values(undo, has_other_copy);
        return Err(Failure::failed("the plan was not confirmed; nothing was written"));
    }
    let shown = undo.source.warnings.len();
    let drift = undo.find_drift(plan).await.map_err(|error| {
        Failure::failed(format!("{error}. To try again, repeat the command with --confirm {}", plan.id))
    })?;
    warn(&undo.source.warnings[shown..]);
    Ok(drift)
}

async fn apply(
    undo: &mut Undo,
    plan: &Plan,
    drift: Drift,
    pace: Pace,
    report: &mut Report,
) -> Result<(), Failure> {
    let (mut interrupt, progress) =
        (Interrupt::catch()?, progress_callback(progress_bar("Writing", Unit::Keys)));
    let (exit, cause) = tokio::select! {
        result = kvorum_undo::apply(undo, plan, drift, pace, report, progress) => match result {
            Ok(()) => return Ok(()),
            Err(error) => (Exit::Failed, error.message),
        },
        () = interrupt.wait() => (Exit::Interrupted, "interrupted by a signal".to_owned()),
    };
    let advice =
        format!("The undo is incomplete. To resume it, repeat the command with --confirm {}", plan.id);
    Err(Failure::new(exit, format!("{cause}. {advice}")))
}

fn check_complete(Report { conflicts, too_large, .. }: &Report) -> Result<(), Failure> {
    let name = |keys: &[bytes::Bytes]| match keys {
        [] => None,
        [key] => Some(output::key(key)),
        [key, rest @ ..] => Some(format!("{} and {} more", output::key(key), rest.len())),
    };
    let changed = name(conflicts).map(|keys| {
        format!(
            "{keys} changed after the plan was made, so the undo skipped that; a new plan shows what remains"
        )
    });
    let failed = name(too_large).map(|keys| {
        format!(
            "{keys} could not be written within the request limit; raise the members' --max-request-bytes"
        )
    });
    match Vec::from_iter(changed.into_iter().chain(failed)) {
        problems if problems.is_empty() => Ok(()),
        problems => Err(Failure::failed(problems.join(". Also, "))),
    }
}
