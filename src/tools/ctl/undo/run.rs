//! `undo`: makes a plan, gets a confirmation, and applies the plan.

use std::io::IsTerminal;

use kvorum_undo::{Drift, Filter, Keys, Pace, Past, Plan, PlanId, Point, Report, Undo};

use super::plan::View;
use super::{Context, failure, output};
use crate::backup::options::scratch_dir;
use crate::backup::output::warn;
use crate::fail::{Exit, Failure};
use crate::interrupt::Interrupt;
use crate::security::Security;
use crate::terminal::{self, Unit, progress_bar, progress_callback};
use crate::{Session, print, say, text};

pub(crate) async fn run(session: Session) -> Result<(), Failure> {
    let mut context = Context::read(session)?;
    let (confirmed, pace) = (confirmation(&context)?, pace(&context)?);
    let mut undo = open(&mut context).await?;
    let plan = undo.plan(confirmed).await.map_err(failure)?;
    // An older plan may need the store once more.
    let drift = match confirmed {
        Some(_) => Some(undo.find_drift(&plan).await.map_err(failure)?),
        None => None,
    };
    undo.source.release();
    let (destination, mut warnings) = (undo.destination.name.clone(), undo.source.warnings.clone());
    warnings.extend(crate::tenant::warnings::of_undo(undo.destination_client(), &plan.writes).await);
    let view = View::new(&context, &plan, &destination, &warnings);
    if !context.is_json {
        view.print_plan(confirmed.is_some())?;
    }
    warn(&warnings);
    let drift = match drift {
        Some(drift) => drift,
        None if ask(&context, &view, &plan)? => undo.find_drift(&plan).await.map_err(failure)?,
        None => return Ok(()),
    };
    if confirmed.is_some() && !plan.writes.is_empty() {
        if context.is_json { say(&view.caution()) } else { print(view.caution())? }
    }
    let mut report = Report::default();
    let result = apply(&mut undo, &plan, drift, pace, &mut report).await;
    if context.is_json {
        view.print_json(Some(&report))?
    } else {
        view.print_report(&report)?
    }
    result.and_then(|()| check_complete(&report))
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
    if to.is_none() && (!is_move || until.is_some() || flags.changed("history")) {
        return Err(Failure::bad_args(
            "set --to-revision or --to-time; `history` and `diff` show the revisions",
        ));
    }
    let filter =
        Filter { only_deleted: flags.bool("only-deleted"), include_leased: flags.bool("include-leased") };
    let other_cluster = open_other_cluster(context, &destination).await?;
    let (source, keys) = (context.open().await?, context.keys.clone());
    Ok(Undo { source, other_cluster, keys, destination, to: to.unwrap_or(Point::Now), until, filter })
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

/// Returns whether to apply a new plan. Returns false if the command has succeeded without that.
fn ask(context: &Context, view: &View<'_>, plan: &Plan) -> Result<bool, Failure> {
    let advice = format!("repeat the command with --confirm {}", plan.id);
    if context.is_json {
        view.print_json(None)?;
    } else if !plan.writes.is_empty() {
        print(view.caution())?;
    }
    if plan.writes.is_empty() {
        return Ok(false);
    }
    if context.flags.bool("dry-run") {
        if !context.is_json {
            print(format!("To apply the plan, {advice} in place of --dry-run.\n"))?;
        }
        return Ok(false);
    }
    if context.is_json || !std::io::stdin().is_terminal() || !std::io::stdout().is_terminal() {
        return Err(Failure::failed(format!("nothing was written; to apply the plan, {advice}")));
    }
    print(format!("Write {}? [y/N] ", output::keys(plan.writes.len())))?;
    match terminal::read_line()?.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(true),
        _ => Err(Failure::failed("the plan was not confirmed; nothing was written")),
    }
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
