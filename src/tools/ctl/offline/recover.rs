//! `recover`: after the majority is lost and without an operator, from the data directories that are left: where
//! each stands, what plan they come to, and carrying it out on the source's. Nothing here talks to a server.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use kvorum_bootstrap::{OfflineDirectory, OfflineError};
use kvorum_core::recovery::{Evidence, LossRisk, Plan, PlanError, Position, Survivor, Token, Verdict, plan};
use kvorum_storage::Ballast;
use serde_json::json;

use crate::base::command::{self, Command, command_with, group};
use crate::base::fail::{Exit, Failure};
use crate::base::options::non_empty;
use crate::base::print::{Format, table};
use crate::base::screen::printable;
use crate::base::session::Session;
use crate::base::stdout::print;
use crate::base::text::lossy;

const COLUMNS: [&str; 8] =
    ["DIRECTORY", "MEMBER", "EPOCH", "LAST ENTRY", "COMMITTED", "CHECKPOINT", "VOTERS", "CHECKSUM"];

const MISSED_CHANGE: &str =
    "if the survivors have missed a change of members, they may lack the writes after it";

/// A data directory of a member, held by this process.
struct Held {
    /// As it was written on the line.
    name: String,
    disk: OfflineDirectory,
    position: Position,
    /// The user whose server runs on it.
    owner: u32,
    ballasts: Vec<Ballast>,
}

impl Held {
    /// What another user wrote there would be closed to the server.
    fn assert_ours(&self) -> Result<(), Failure> {
        let (owner, user) = (self.owner, rustix::process::geteuid().as_raw());
        if owner == user {
            return Ok(());
        }
        let wanted = format!(
            "owned by user {owner}, but you are user {user}; run this as user {owner} so that the server \
             can read the new files"
        );
        Err(failed(&self.name, wanted))
    }

    /// Frees the space that the member has reserved for a full volume, as its own start would.
    fn make_room(&self) {
        self.ballasts.iter().for_each(Ballast::release_if_full);
    }

    fn begin_anew(&self, token: &Token) -> Result<(), Failure> {
        self.make_room();
        self.disk.begin_anew(token).map_err(|error| failed(&self.name, error))
    }
}

/// What the user knows beyond the directories. `apply` needs the same values as `plan`.
#[derive(clap::Args)]
struct PlanOptions {
    /// Hexadecimal IDs of members that are permanently lost
    #[arg(long, value_delimiter = ',')]
    lost: Vec<String>,
    /// Data directory to recover from (default: chosen automatically)
    #[arg(long, value_name = "PATH")]
    source: Option<String>,
    /// Accept an intact majority: these directories are the latest, and all others are stopped
    #[arg(long)]
    confirm_current: bool,
}

#[derive(clap::Args)]
#[command(next_help_heading = "Recovery")]
struct ApplyOptions {
    /// ID of the plan to apply
    #[arg(long, default_value = "")]
    plan: String,
    /// Do not back up the source directory first
    #[arg(long)]
    no_copy: bool,
    #[command(flatten, next_help_heading = "The same values as for recover plan")]
    planned: PlanOptions,
}

pub(crate) fn command() -> Command {
    let subcommands = [
        command::command(
            "inspect <DIR[=WAL_DIR]>...",
            "Shows the log position of each data directory",
            inspect,
        )
        .details("It verifies every value, and exits with 1 if a directory is damaged."),
        command_with(
            "plan <DIR[=WAL_DIR]>...",
            "Shows the recovery source and what would be discarded",
            make_plan,
        ),
        command_with(
            "apply --plan=<PLAN> <DIR[=WAL_DIR]>...",
            "Rebuilds a single-member cluster from the source directory",
            apply,
        )
        .exact(),
    ];
    group("recover", "Recovers a cluster after quorum loss", subcommands)
        .details("Disaster recovery works offline, on the surviving data directories.")
}

fn inspect(mut session: Session) -> Result<(), Failure> {
    let format = format(&mut session)?;
    let held = hold(session.args())?;
    match format {
        Format::Json => print_json(&held.iter().map(directory).collect::<Vec<_>>().into())?,
        _ => print(table::draw(&COLUMNS, &held.iter().map(row).collect::<Vec<_>>()))?,
    }
    let damaged = held.iter().filter(|held| !held.position.is_intact()).map(|held| {
        let use_of_it = match held.position.salvageable {
            true => "`recover plan` can use its readable part",
            false => "no recovery can start from it",
        };
        printable(&format!("{} is not intact: {}; {use_of_it}", held.name, held.position.checksum))
    });
    let damaged = Vec::from_iter(damaged);
    if damaged.is_empty() { Ok(()) } else { Err(Failure::failed(damaged.join(". "))) }
}

fn make_plan(mut session: Session, options: PlanOptions) -> Result<(), Failure> {
    let format = format(&mut session)?;
    let held = hold(session.args())?;
    let made = decide(&options, &held)?;
    match format {
        Format::Json => print_json(&shown(&made)),
        _ => print(tell(&made)),
    }
}

fn apply(mut session: Session, options: ApplyOptions) -> Result<(), Failure> {
    format(&mut session)?;
    let wanted = options.plan;
    if wanted.is_empty() {
        return Err(Failure::bad_args("--plan is missing: pass the plan ID from `recover plan`"));
    }
    let held = hold(session.args())?;
    if let Some(begun) = held.iter().find(|held| plan_of(&held.position) == wanted) {
        let Some(token) = begun.disk.unfinished() else {
            return print(format!(
                "{} was already recovered with plan {wanted}: nothing to do\n",
                begun.name
            ));
        };
        begun.assert_ours()?;
        begun.begin_anew(&token)?;
        return print(format!(
            "completed the interrupted recovery with plan {wanted}\n{}",
            after(&held, begun)
        ));
    }
    let made = decide(&options.planned, &held)?;
    if made.id.as_str() != wanted {
        return Err(Failure::new(
            Exit::Failed,
            format!(
                "the current plan for these directories is {}, not {wanted}; review it with `recover plan`",
                made.id
            ),
        ));
    }
    let source = held.iter().find(|held| held.name == made.source.name);
    let (Some(source), Some(token)) = (source, made.token()) else {
        return Err(Failure::new(Exit::Failed, "cannot identify the source of the plan"));
    };
    source.assert_ours()?;
    if !options.no_copy {
        source.make_room();
        let copy = source.disk.copy(&wanted).map_err(|error| {
            let advice = "free up disk space, or pass --no-copy to skip the copy";
            failed(&source.name, format!("cannot copy the directory: {error}; {advice}"))
        })?;
        print(format!("copied {} to {}\n", source.name, copy.display()))?;
    }
    source.begin_anew(&token)?;
    print(after(&held, source))
}

fn format(session: &mut Session) -> Result<Format, Failure> {
    let printer = session.printer()?;
    match printer.format {
        Format::Simple | Format::Table => Ok(Format::Table),
        Format::Json => Ok(Format::Json),
        Format::Fields | Format::Protobuf => Err(Failure::new(
            Exit::BadFeature,
            "recover supports only the simple, table and json output formats",
        )),
    }
}

/// Opens every directory, so that no server starts on any of them meanwhile.
fn hold(args: &[Vec<u8>]) -> Result<Vec<Held>, Failure> {
    if args.is_empty() {
        return Err(Failure::bad_args(
            "no data directory given; pass one for each surviving member, as DIR or DIR=WAL-DIR",
        ));
    }
    args.iter().map(|arg| hold_one(&lossy(arg))).collect()
}

fn hold_one(name: &str) -> Result<Held, Failure> {
    let (data, wal) = match name.split_once('=') {
        Some((data, wal)) => (PathBuf::from(data), Some(PathBuf::from(wal))),
        None => (PathBuf::from(name), None),
    };
    let missing = "not a member data directory: the \"member\" subdirectory is missing";
    let member = require_directory(&data, &data.join("member"), missing)?;
    if let Some(wal) = &wal {
        require_directory(wal, wal, "WAL directory not found")?;
    }
    let disk = OfflineDirectory::open(&data, wal.as_deref()).map_err(|error| match error {
        // This error names the directory.
        OfflineError::Open(error) => Failure::failed(error),
        OfflineError::Read(error) => failed(name, error),
    })?;
    let position = disk.position();
    let ballasts = std::iter::once(&data).chain(&wal).map(|directory| Ballast::new(directory)).collect();
    Ok(Held { name: name.to_owned(), disk, position, owner: member.uid(), ballasts })
}

/// Says `missing` only if that is known, because a user may take it for the loss of the member.
fn require_directory(given: &Path, path: &Path, missing: &str) -> Result<fs::Metadata, Failure> {
    let problem = match fs::metadata(path) {
        Ok(found) if found.is_dir() => return Ok(found),
        Ok(_) => missing.to_owned(),
        Err(error) => match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => missing.to_owned(),
            ErrorKind::PermissionDenied => format!("{error}; run this as the user that owns the data"),
            _ => error.to_string(),
        },
    };
    Err(failed(&given.to_string_lossy(), problem))
}

fn failed(name: &str, error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Failed, format!("{name}: {error}"))
}

/// Nobody recorded anything, and whoever has no directory here may come back unless it is said to be lost.
fn decide(options: &PlanOptions, held: &[Held]) -> Result<Plan, Failure> {
    let survivors: Vec<Survivor> = held
        .iter()
        .map(|held| Survivor { name: held.name.clone(), position: held.position.clone() })
        .collect();
    let of_members: BTreeSet<&String> = held.iter().map(|held| &held.position.member_id).collect();
    let voters = held.iter().flat_map(|held| &held.position.config.voters);
    let known = Evidence {
        unknown: voters.filter(|voter| !of_members.contains(voter)).cloned().collect(),
        is_confirmed_current: options.confirm_current,
        treated_as_lost: options.lost.iter().cloned().collect(),
        source: non_empty(&options.source).map(str::to_owned),
        epoch: held.first().map(|held| held.position.epoch.clone()).unwrap_or_default(),
        ..Evidence::default()
    };
    plan(&survivors, &known).map_err(|refusal| {
        Failure::new(Exit::Failed, format!("cannot plan a recovery: {refusal}{}", advice(&refusal, &known)))
    })
}

fn advice(refusal: &PlanError, known: &Evidence) -> String {
    if matches!(refusal, PlanError::MajorityIsThere { .. }) {
        return ". If they start but wait to be admitted, make sure that these are the members' latest directories, and \
                that all other members and copies are stopped. Then pass --confirm-current"
            .to_owned();
    }
    if known.unknown.is_subset(&known.treated_as_lost) {
        return String::new();
    }
    let ignored = known.treated_as_lost.difference(&known.unknown);
    let ignored =
        String::from_iter(ignored.map(|value| format!("{value:?} is not the ID of an absent voter; ")));
    format!(
        " ({ignored}pass --lost={} to declare members lost)",
        Vec::from_iter(known.unknown.iter().cloned()).join(",")
    )
}

fn plan_of(position: &Position) -> String {
    position.epoch.plan().map(ToString::to_string).unwrap_or_default()
}

fn row(held: &Held) -> Vec<String> {
    let position = &held.position;
    vec![
        held.name.clone(),
        position.member_id.clone(),
        position.epoch.to_string(),
        position.last().to_string(),
        position.committed().to_string(),
        position.checkpoint.to_string(),
        position.config.voters.join(","),
        position.checksum.clone(),
    ]
}

fn directory(held: &Held) -> serde_json::Value {
    json!({ "directory": held.name, "position": held.position })
}

fn print_json(value: &serde_json::Value) -> Result<(), Failure> {
    print(format!("{value}\n"))
}

/// Returns why writes may be lost. Only the operator records and controls the membership, so its two risks are part of
/// every plan here. They mean one thing, which adds nothing if too few directories have survived anyway.
fn list_risks(verdict: &Verdict) -> Vec<String> {
    let (of_operator, others): (Vec<_>, Vec<_>) =
        verdict.why().iter().partition(|risk| matches!(risk, LossRisk::NothingRecorded | LossRisk::ByHand));
    let mut risks = Vec::from_iter(others.iter().map(ToString::to_string));
    if !of_operator.is_empty() && !others.iter().any(|risk| matches!(risk, LossRisk::TooFewDisks { .. })) {
        risks.push(MISSED_CHANGE.to_owned());
    }
    risks
}

fn describe_verdict(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Lossless => verdict.to_string(),
        Verdict::LossPossible { .. } => format!("LossPossible: {}", list_risks(verdict).join("; ")),
    }
}

fn shown(plan: &Plan) -> serde_json::Value {
    let diverging: Vec<_> = plan
        .diverging
        .iter()
        .map(|tail| json!({ "directory": tail.name, "from": tail.from, "last": tail.last }))
        .collect();
    json!({
        "plan": plan.id,
        "verdict": if plan.verdict == Verdict::Lossless { "Lossless" } else { "LossPossible" },
        "why": list_risks(&plan.verdict),
        "source": plan.source.name,
        "last": plan.source.position.last(),
        "survivors": plan.survivors.iter().map(|survivor| &survivor.name).collect::<Vec<_>>(),
        "voters": plan.voters,
        "absent": plan.absent,
        "diverging": diverging,
        "bump": plan.bump,
        "epoch": plan.next_epoch(),
        "token": plan.token().map(|token| token.to_string()),
    })
}

fn tell(plan: &Plan) -> String {
    let absent: Vec<&str> = plan.absent.iter().map(String::as_str).collect();
    let mut text = format!(
        "plan      {}\nverdict   {}\nsource    {}, member {}, last entry {}\nepoch     {} after {}\ndiscarded {}\n",
        plan.id,
        describe_verdict(&plan.verdict),
        plan.source.name,
        plan.source.position.member_id,
        plan.source.position.last(),
        plan.next_epoch(),
        plan.epoch,
        if absent.is_empty() { "no member".to_owned() } else { format!("members {}", absent.join(", ")) },
    );
    for tail in &plan.diverging {
        text += &format!("          entries {} to {} of {}\n", tail.from, tail.last.index, tail.name);
    }
    if plan.bump > 0 {
        text += &format!("revisions {} are skipped, so watchers must resync\n", plan.bump);
    }
    if let Some(token) = plan.token() {
        text += &format!("token     {token}\n");
    }
    text
}

/// What is left to do by hand.
fn after(held: &[Held], source: &Held) -> String {
    let others: Vec<&str> =
        held.iter().map(|held| held.name.as_str()).filter(|name| *name != source.name).collect();
    let mut text = format!(
        "recovered {} as a single-member cluster in epoch {}; start its member with the same flags as before\n",
        source.name,
        source.disk.epoch()
    );
    if !others.is_empty() {
        text += &format!(
            "left unchanged in the previous epoch: {}; do not start members on these directories\n",
            others.join(", ")
        );
    }
    text + "if it runs at a new peer URL, register that with `member update`\n\
            then add the other members again, one at a time, each with an empty data directory\n\
            make sure that no old member restarts: a majority of them would run as a second cluster\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_has_no_reasons_that_only_concern_the_operator() {
        let risks = |other: Option<LossRisk>| {
            let why = other.into_iter().chain([LossRisk::NothingRecorded, LossRisk::ByHand]).collect();
            list_risks(&Verdict::LossPossible { why })
        };
        let too_few = LossRisk::TooFewDisks { whole: 1, needed: 2, voters: 3 };
        assert_eq!(risks(Some(too_few.clone())), [too_few.to_string()]);
        assert_eq!(risks(None), [MISSED_CHANGE]);
    }
}
