//! What `undo` does before its first write: it saves the values, and checks that they fit. A missing rescue file is
//! only a warning, because the undo may be urgent. Unknown space blocks a large plan, because an alarm stops all clients.

use std::path::PathBuf;

use kvorum_undo::{Drift, Plan, Raise, Space, SpaceCheck, Undo};

use super::advice::Advice;
use crate::base::fail::Failure;
use crate::base::screen;
use crate::base::stderr::{say, warn};
use crate::base::text::shell_word;

pub(super) fn rescue_dir(given: Option<&str>) -> Option<PathBuf> {
    let candidates = [
        std::env::var_os("XDG_STATE_HOME").map(PathBuf::from),
        std::env::home_dir().map(|home| home.join(".local/state")),
    ];
    let state = candidates.into_iter().flatten().find(|path| path.is_absolute());
    given.map(PathBuf::from).or(state.map(|state| state.join("kvorum/undo")))
}

fn add_warning(undo: &mut Undo, warning: String) {
    if !undo.source.warnings.contains(&warning) {
        warn(std::slice::from_ref(&warning));
        undo.source.warnings.push(warning);
    }
}

/// Returns whether the values are safe from a compaction.
pub(super) fn save_values(undo: &mut Undo, plan: &Plan) -> bool {
    if let Err(cause) = undo.rescue(plan) {
        let risk = "so a compaction can lose the values if the undo is interrupted; set --rescue-dir to a writable directory";
        add_warning(undo, format!("cannot write a rescue file ({cause}), {risk}"));
        return false;
    }
    if let Some(file) = &undo.rescue_file {
        say(&format!("Until the undo is complete, its values are kept in {}\n", file.path.display()));
    }
    true
}

/// Deletes the rescue file if it is no longer needed, and otherwise names it.
pub(super) fn release_values(undo: &mut Undo, is_unneeded: bool) {
    let Some(path) = undo.rescue_file.as_ref().map(|file| file.path.clone()) else { return };
    if !is_unneeded {
        return say(&format!(
            "The rescue file {} stays. Delete it once you no longer need its values.\n",
            path.display()
        ));
    }
    match std::fs::remove_file(&path) {
        Ok(()) => undo.rescue_file = None,
        Err(error) => add_warning(undo, format!("cannot delete the rescue file {}: {error}", path.display())),
    }
}

pub(super) async fn measure(undo: &mut Undo, plan: &Plan, drift: &Drift) -> SpaceCheck {
    let check = undo.check_space(plan, drift).await;
    for unchecked in &check.unchecked {
        let risk = "If a member lacks the space, its NOSPACE alarm stops all puts";
        add_warning(undo, format!("cannot check whether the undo fits {unchecked}. {risk}"));
    }
    check
}

pub(super) fn describe(space: &Space) -> String {
    let [needed, free] = [space.needed, space.free].map(|bytes| screen::bytes(bytes.cast_signed()));
    format!("needs about {needed} of the {}, which has {free} free", space.limit)
}

/// Returns `None` if the user has skipped the check.
pub(super) fn find_shortage<'a>(undo: &Undo, limits: Option<&'a [Space]>) -> Option<&'a Space> {
    let shortages = limits?.iter().filter(|space| !space.fits && undo.checks_space);
    // Raising a tenant's limit would not help in a full cluster.
    shortages.min_by_key(|space| space.raise.is_some())
}

/// Returns why unchecked members block the plan, and what to do.
pub(super) fn explain_unchecked(undo: &Undo, check: &SpaceCheck) -> Option<String> {
    if !check.needs_override || !undo.checks_space {
        return None;
    }
    let flag = if undo.other_cluster.is_some() { "--dest-endpoints" } else { "--endpoints" };
    Some(format!(
        "the undo is not known to fit {}. Make sure that each member runs and that {flag} reaches it, or add \
         --skip-space-check to accept the risk of a NOSPACE alarm",
        check.unchecked.join("; ")
    ))
}

/// A compaction would discard the history of the other tenants, so this never advises one.
fn advise_raise(commands: &Advice, Raise { tenant, setting }: &Raise, repeat: &str) -> String {
    let name = shell_word(tenant.name.as_bytes());
    let set = |flags: String| match tenant.name.starts_with('-') {
        true => format!("{} -- {name}", commands.suggest(&format!("tenant set {flags}"))),
        false => commands.suggest(&format!("tenant set {name} {flags}")),
    };
    let how = if tenant.managed {
        "in spec.tenants, because the operator would revert this command"
    } else {
        "as root"
    };
    if let Some((flag, bytes)) = setting {
        let command = set(format!("--{flag}={}Mi", bytes.div_ceil(1 << 20)));
        return format!("Raise that quota {how}:\n  {command}\nThen {repeat}");
    }
    let history = tenant.history_quota_bytes.map_or("auto".to_owned(), |bytes| bytes.to_string());
    format!(
        "The tenant has used its share of the cluster. Raise that limit of the cluster, and {repeat}. If you cannot, stop \
         its clients and lift its limits {how}. An early compaction may then discard the history of all tenants:\n  {}\n\
         Then {repeat}, and set the limits again:\n  {}",
        set("--quota=none".to_owned()),
        set(format!("--quota={} --history-quota={history}", tenant.quota_bytes()))
    )
}

/// Refuses a plan that does not fit, or that unchecked members block.
/// It advises a compaction only if that cannot lose the values.
pub(super) fn check_space(
    undo: &Undo,
    commands: &Advice,
    plan: &Plan,
    check: &SpaceCheck,
    is_saved: bool,
) -> Result<(), Failure> {
    let repeat = format!("repeat the command with --confirm {}", plan.id);
    let Some(space) = find_shortage(undo, check.limits.as_deref()) else {
        let Some(cause) = explain_unchecked(undo, check) else { return Ok(()) };
        return Err(Failure::failed(format!("nothing was written, because {cause}. Then {repeat}")));
    };
    let mut advice = match (&space.raise, is_saved) {
        (Some(raise), _) => advise_raise(commands, raise, &repeat),
        (None, true) => format!(
            "Raise that limit, or free the space of deleted and replaced values with these commands. This plan's values \
             are safe, but they discard all other history:\n  {}\n  {}\nThen {repeat}",
            commands.suggest(&format!("compaction --physical {}", plan.compaction_limit())),
            commands.suggest("defrag --cluster --command-timeout=10m"),
        ),
        (None, false) => format!(
            "Do not compact, because only the cluster's history has the values. Raise that limit or set --rescue-dir, and {repeat}"
        ),
    };
    if plan.writes.iter().all(|write| write.desired.is_none()) {
        advice += ". To delete the keys without that space, add --skip-space-check; all puts may then fail until you \
                   compact, defragment and disarm the alarm";
    }
    let problem = match &space.member {
        Some(id) => format!("{} on member {id}, according to {}", describe(space), space.endpoint),
        None => format!("{} at {}", describe(space), space.endpoint),
    };
    Err(Failure::failed(format!(
        "nothing was written, because the undo would leave no room for other writes: it {problem}. {advice}"
    )))
}
