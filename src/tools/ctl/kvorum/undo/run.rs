//! `undo`: makes a plan, gets a confirmation, and applies the plan.

use std::io::IsTerminal;

use kvorum_undo::{Drift, Filter, Keys, Kind, Pace, Past, Plan, PlanId, Point, Report, SkipReason, Undo};

use super::context::{Context, SummaryOptions, count, failure, finish, past_command};
use super::plan::View;
use super::{namespace, output, safeguards};
use crate::base::command::Command;
use crate::base::fail::{Exit, Failure};
use crate::base::interrupt::Interrupt;
use crate::base::options::{OTHER, Revision, non_empty};
use crate::base::security::Destination;
use crate::base::session::Session;
use crate::base::stderr::{say, warn};
use crate::base::stdout::print;
use crate::base::terminal::{self, Unit, progress_bar, progress_callback};
use crate::base::{text, time};

const CONFIRMATION: &str = "Confirmation";
const KEYS: &str = "Keys";
const COPY: &str = "Copy elsewhere";

#[derive(clap::Args)]
#[command(next_help_heading = "Point to return to")]
struct Options {
    /// Return to this time, such as 10m (ago) or 2026-03-01T14:30:00Z
    #[arg(long)]
    to_time: Option<String>,
    /// Return to this revision
    #[arg(long)]
    to_revision: Option<Revision>,
    /// Return to the revision of this backup
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Bring back this deleted namespace. PREFIX is the API server's --etcd-prefix, and the point is optional
    #[arg(long, value_name = "NAME")]
    kubernetes_namespace: Option<String>,
    /// Only show the plan and its ID
    #[arg(long, help_heading = CONFIRMATION)]
    dry_run: bool,
    /// Apply or resume the plan with this ID
    #[arg(long, value_name = "ID", help_heading = CONFIRMATION)]
    confirm: Option<String>,
    /// Do not ask. Needs --confirm or --dry-run
    #[arg(short, long, help_heading = CONFIRMATION)]
    yes: bool,
    /// Only create the keys that no longer exist
    #[arg(long, help_heading = KEYS)]
    only_deleted: bool,
    /// Undo only the changes up to this time
    #[arg(long, help_heading = KEYS)]
    until_time: Option<String>,
    /// Undo only the changes up to and including this revision
    #[arg(long, help_heading = KEYS)]
    until_revision: Option<Revision>,
    /// Also change keys that have or had a lease. They are written without one
    #[arg(long, help_heading = KEYS)]
    include_leased: bool,
    #[command(flatten)]
    keys: SummaryOptions,
    /// Write to this prefix instead
    #[arg(long, help_heading = COPY)]
    dest_prefix: Option<String>,
    /// Write to this cluster instead
    #[arg(long, value_delimiter = ',', help_heading = COPY)]
    dest_endpoints: Option<Vec<String>>,
    #[command(flatten, next_help_heading = COPY)]
    destination: Destination,
    /// Maximum number of keys per second (0: no limit)
    #[arg(long, default_value = "10000", help_heading = OTHER)]
    rate: u64,
    /// Maximum number of keys per transaction
    #[arg(long, default_value = "128", help_heading = OTHER)]
    max_txn_ops: u64,
    /// Write even if the plan is not known to fit. A full cluster refuses all clients' puts
    #[arg(long, help_heading = OTHER)]
    skip_space_check: bool,
    /// Keep the values here until the undo is complete (default: ~/.local/state/kvorum/undo)
    #[arg(long, value_name = "PATH", help_heading = OTHER)]
    rescue_dir: Option<String>,
}

pub(crate) fn command() -> Command {
    let usage =
        "undo <PREFIX> <--to-time=<TIME>|--to-revision=<INT>|--backup=<NAME>|--kubernetes-namespace=<NAME>>";
    past_command(usage, "Returns a prefix to an earlier point, or copies it elsewhere", run)
        .details(
            "It shows a plan, and asks on a terminal. Elsewhere, it needs --dry-run or --confirm.\n\
             It writes new revisions in several transactions, so it is not atomic. A key that changed after the\n\
             plan was made is left alone, and the exit code is then 1.\n\
             A copy with --dest-prefix or --dest-endpoints needs no time or revision.",
        )
        .exact()
}

async fn run(session: Session, options: Options) -> Result<(), Failure> {
    let mut context = Context::read(session, options.keys.prefix.value, options.dest_endpoints.is_some())?;
    let confirmed = confirmation(&options)?;
    let pace = pace(&options)?;
    let mut undo = open(&mut context, &options).await?;
    let plan = undo.plan(confirmed).await.map_err(failure)?;
    // An older plan may need the store once more.
    let mut drift = match confirmed {
        Some(_) => undo.find_drift(&plan).await.map_err(failure)?,
        None => Drift::default(),
    };
    finish(&mut undo.source);
    let (destination, space) =
        (undo.destination.name.clone(), safeguards::measure(&mut undo, &plan, &drift).await);
    let mut view = View::new(&context, &options.keys, options.include_leased, &plan, &destination, space);
    view.namespace = options.kubernetes_namespace.as_deref();
    if !context.is_json {
        view.print_plan(confirmed.is_some(), undo.source.time_of(plan.desired.revision).await)?;
    }
    let is_interactive =
        !context.is_json && !options.yes && std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    if confirmed.is_none() && (!is_interactive || options.dry_run || plan.writes.is_empty()) {
        return end_unconfirmed(&context, &options, &undo, &view, &plan);
    }
    let is_saved = safeguards::save_values(&mut undo, &plan);
    let check_space = |undo: &Undo, view: &View<'_>| {
        safeguards::check_space(undo, &context.advice, &plan, &view.space, is_saved)
    };
    check_space(&undo, &view)?;
    if !plan.writes.is_empty() {
        if context.is_json { say(&view.caution()) } else { print(view.caution())? }
    }
    if confirmed.is_none() {
        drift = ask(&mut undo, &plan).await?;
        view.space = safeguards::measure(&mut undo, &plan, &drift).await;
        check_space(&undo, &view)?;
    }
    let backlog = undo.collector_backlog(&plan).await.map_err(failure)?;
    if backlog.as_secs() > 0 {
        say(&format!(
            "Waiting {} s, because Kubernetes' garbage collector may still be deleting these objects.\n",
            backlog.as_secs()
        ));
    }
    tokio::time::sleep(backlog).await;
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

fn confirmation(options: &Options) -> Result<Option<PlanId>, Failure> {
    if options.yes && options.confirm.is_none() && !options.dry_run {
        return Err(Failure::bad_args(
            "--yes does not confirm a plan that you have not seen; run the command with --dry-run, and then with --confirm ID",
        ));
    }
    let Some(id) = &options.confirm else { return Ok(None) };
    if options.dry_run {
        return Err(Failure::bad_args("set only one of --dry-run and --confirm"));
    }
    id.parse().map(Some).map_err(|()| {
        Failure::bad_args(format!(
            "--confirm={}: use the plan ID that --dry-run shows",
            text::quote(id.as_bytes())
        ))
    })
}

fn pace(options: &Options) -> Result<Pace, Failure> {
    let keys_per_second = Some(options.rate).filter(|rate| *rate > 0);
    match count(options.max_txn_ops) {
        0 => Err(Failure::bad_args("--max-txn-ops=0: use 1 or more")),
        keys_per_transaction => Ok(Pace { keys_per_second, keys_per_transaction }),
    }
}

/// Rejects the flags that a namespace's plan would ignore, and completes the prefix.
fn prepare_namespace(name: &str, keys: &mut Keys, options: &Options) -> Result<(), Failure> {
    namespace::check_name(name)?;
    let flags = [
        (
            options.until_time.is_some() || options.until_revision.is_some(),
            "--until-time or --until-revision",
        ),
        (
            options.dest_prefix.is_some() || options.dest_endpoints.is_some(),
            "--dest-prefix or --dest-endpoints",
        ),
        (options.include_leased, "--include-leased"),
        (!keys.is_prefix, "--prefix=false"),
    ];
    if let Some((_, flag)) = flags.into_iter().find(|(is_given, _)| *is_given) {
        return Err(Failure::bad_args(format!("--kubernetes-namespace does not take {flag}; remove that")));
    }
    if !keys.name.ends_with(b"/") {
        keys.name.push(b'/');
    }
    Ok(())
}

async fn open(context: &mut Context, options: &Options) -> Result<Undo, Failure> {
    let namespace = options.kubernetes_namespace.clone();
    if let Some(name) = &namespace {
        prepare_namespace(name, &mut context.keys, options)?;
    }
    let destination = match options.dest_prefix.as_deref() {
        Some("") => return Err(Failure::bad_args("--dest-prefix is empty; name a prefix")),
        Some(name) => Keys { name: name.into(), ..context.keys.clone() },
        None => context.keys.clone(),
    };
    let is_move = destination != context.keys || options.dest_endpoints.is_some();
    let to = context.point("to", options.to_revision, &options.to_time)?;
    let until = context.point("until", options.until_revision, &options.until_time)?;
    let backup = options.backup.as_deref();
    if backup.is_some() && (to.is_some() || !context.has_store) {
        return Err(Failure::bad_args("--backup needs --store, and replaces --to-revision and --to-time"));
    }
    if to.is_none()
        && backup.is_none()
        && namespace.is_none()
        && (!is_move || until.is_some() || context.past.history.is_some())
    {
        return Err(Failure::bad_args(
            "set --to-revision or --to-time, such as --to-time 10m; `diff` without a point shows the recent deletions",
        ));
    }
    let filter = match namespace {
        // The kind of an object decides, and not its lease.
        Some(_) => Filter { only_deleted: true, include_leased: true },
        None => Filter { only_deleted: options.only_deleted, include_leased: options.include_leased },
    };
    let other_cluster = open_other_cluster(context, options, &destination).await?;
    let (mut source, keys) = (context.open().await?, context.keys.clone());
    let to = match backup {
        Some(name) => Point::Revision(source.find_backup(name).await.map_err(failure)?),
        None => to.unwrap_or(Point::Now),
    };
    let mut wording =
        spell("to", &options.to_time, to) + &spell("until", &options.until_time, until.unwrap_or(Point::Now));
    wording.extend(namespace.iter().map(|name| format!("namespace={name};")));
    let rescue_dir = safeguards::rescue_dir(non_empty(&options.rescue_dir));
    Ok(Undo {
        source,
        other_cluster,
        keys,
        destination,
        is_prefix_explicit: options.keys.prefix.given.is_some(),
        to,
        until,
        filter,
        namespace,
        wording,
        rescue_dir,
        rescue_file: None,
        checks_space: !options.skip_space_check,
    })
}

/// Returns a text that is the same whenever the command is repeated.
fn spell(name: &str, time: &Option<String>, point: Point) -> String {
    let typed = time.as_deref().unwrap_or_default();
    match point {
        Point::Now => String::new(),
        Point::Revision(revision) => format!("{name}={revision};"),
        Point::Time(_) if time::is_relative(typed) => format!("{name}={typed};"),
        Point::Time(time) => format!("{name}={time};"),
    }
}

async fn open_other_cluster(
    context: &Context,
    options: &Options,
    keys: &Keys,
) -> Result<Option<Past>, Failure> {
    let Some(endpoints) = &options.dest_endpoints else {
        return match options.destination.find_given() {
            Some(flag) => Err(Failure::bad_args(format!("{flag} needs --dest-endpoints"))),
            None => Ok(None),
        };
    };
    let mut globals = context.globals.clone();
    globals.endpoints.clone_from(endpoints);
    globals.security = options.destination.read()?;
    let open = async {
        let client = context.connect(&globals).await?;
        Past::open(client, keys, None, None, context.past.store.scratch_dir()).await.map_err(failure)
    };
    open.await
        .map(Some)
        .map_err(|error| Failure::new(error.exit, format!("--dest-endpoints: {}", error.message())))
}

/// Ends a run that only shows its plan.
fn end_unconfirmed(
    context: &Context,
    options: &Options,
    undo: &Undo,
    view: &View<'_>,
    plan: &Plan,
) -> Result<(), Failure> {
    if context.is_json {
        view.print_json(undo, None)?;
    }
    if plan.writes.is_empty() {
        return check_leases(plan);
    }
    if safeguards::find_shortage(undo, view.space.limits.as_deref()).is_some() {
        warn(&["the plan does not fit. Do not compact yet: confirm it first, which writes no key, keeps the values \
                safe and shows the next steps".to_owned()]);
    } else if let Some(cause) = safeguards::explain_unchecked(undo, &view.space) {
        warn(&[format!("the plan will be refused, because {cause}")]);
    }
    let advice = format!("repeat the command with --confirm {}", plan.id);
    if !context.is_json {
        print(view.caution())?;
    }
    match options.dry_run {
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
