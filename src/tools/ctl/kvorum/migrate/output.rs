//! Prints the status of a migration, with the command for its next step.

use kvorum_core::transfer::migration::{MigrationPhase, MigrationStatus};
use kvorum_core::transfer::next_step::NextStep;
use kvorum_core::transfer::switch::SwitchStatus;

use super::source::SourceOptions;
use crate::base::fail::Failure;
use crate::base::options::non_empty;
use crate::base::session::Session;
use crate::base::stdout::print;

pub(super) fn command_line(session: &Session, verb: &str, arguments: &str) -> String {
    let options: SourceOptions = session.options();
    // Only a NUL byte cannot be quoted, and no argument has one.
    let path = non_empty(&options.config_file).and_then(|path| shlex::try_quote(path).ok());
    let file = path.map(|path| format!(" --config-file={path}")).unwrap_or_default();
    format!("kvorumctl migrate {verb}{file} {arguments}").trim_end().to_owned()
}

/// `command` returns the command line for a verb of `migrate` and its flags.
pub(crate) fn next_step(status: &MigrationStatus, command: impl Fn(&str, &str) -> String) -> Option<String> {
    let (step, follow) = (NextStep::of(status.phase, status.switch.as_ref()), command("follow", ""));
    let text = step.describe(command)?;
    Some(match (step, status.switch.as_ref().and_then(|switch| switch.has_follower)) {
        (NextStep::Returned, _) => text,
        (_, Some(false)) => format!("no follower reaches both clusters, so run `{follow}`; then {text}"),
        // A follower that has just died still counts as running.
        (NextStep::ReturnOrFinish, _) => {
            format!("keep `{follow}` running, or the source falls behind; {text}")
        }
        _ => text,
    })
}

pub(super) fn print_status(session: &Session, mut status: MigrationStatus) -> Result<(), Failure> {
    if status.phase != MigrationPhase::Unknown {
        status.next_step = next_step(&status, |verb, arguments| command_line(session, verb, arguments));
    }
    if session.write_out() == "json" {
        return print(serde_json::to_string(&status).map_err(Failure::failed)? + "\n");
    }
    print(fields(&status).iter().map(|(name, value)| format!("{name}: {value}\n")).collect::<String>())
}

pub(super) fn fields(status: &MigrationStatus) -> Vec<(&'static str, String)> {
    let fields = [
        ("phase", Some(format!("{:?}", status.phase))),
        ("progress", status.progress_percent.map(|percent| format!("{percent}%"))),
        ("revision", Some(status.revision.to_string())),
        ("source-cluster-id", status.source_cluster_id.clone()),
        ("source-revision", status.source_revision.map(|revision| revision.to_string())),
        ("lag-revisions", status.lag_revisions.map(|lag| lag.to_string())),
        ("lag-seconds", status.lag_seconds.map(|lag| lag.to_string())),
        ("spare", status.is_spare.then(|| "true".to_owned())),
        ("error", status.error.clone()),
    ];
    let switch = status.switch.iter().flat_map(switch_fields);
    let next = [("next-step", status.next_step.clone())];
    fields.into_iter().chain(switch).chain(next).filter_map(|(name, value)| Some((name, value?))).collect()
}

fn switch_fields(switch: &SwitchStatus) -> [(&'static str, Option<String>); 14] {
    let flag = |is_set: bool| is_set.then(|| "true".to_owned());
    [
        ("mode", Some(format!("{:?}", switch.mode))),
        ("fence", switch.fence.clone()),
        ("source-locked", flag(switch.source_locked)),
        ("failed-over", flag(switch.failed_over)),
        ("abandoned", flag(switch.abandoned)),
        ("returned", flag(switch.returned)),
        ("auth-changed", flag(switch.auth_changed)),
        ("synced-at", switch.synced_at.map(|time| time.to_string())),
        (
            "seconds-without-direct-writes",
            switch.seconds_without_direct_writes.map(|seconds| seconds.to_string()),
        ),
        ("last-direct-revision", switch.last_direct_revision.map(|revision| revision.to_string())),
        ("mirror-lag-revisions", switch.mirror_lag_revisions.map(|lag| lag.to_string())),
        ("deferred-compaction", switch.deferred_compaction.map(|revision| revision.to_string())),
        ("lost-revisions", switch.lost_revisions.map(|count| count.to_string())),
        ("message", switch.message.clone()),
    ]
}
