//! The list of scenarios, and their selection by name or by part.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::scenes::{self, Scene};
use crate::{
    births, crowd, failures, figures, mishaps, mistakes, operators, recovery, upgrade, walk_through,
};

/// The part, name and function of each scenario, in running order. `.ci/run` runs the part `ci`, and
/// `make test-long PART=kube-NAME` runs each of the others.
const SCENARIOS: &[(&str, &str, Scene)] = &[
    ("ci", "put-get", scenes::put_get),
    ("ci", "steady", scenes::steady),
    ("ci", "scale-out", scenes::scale_out),
    ("ci", "scale-in", scenes::scale_in),
    ("ci", "roll", scenes::roll),
    ("ci", "delete-pod", scenes::delete_pod),
    ("ci", "drain", scenes::drain),
    ("ci", "replace", failures::replace),
    ("ci", "replace-leader", failures::replace_leader),
    ("nodes", "node-lost", failures::node_lost),
    ("nodes", "node-out-of-service", failures::node_out_of_service),
    ("nodes", "node-cut", failures::node_cut),
    ("nodes", "drain-migrate", failures::drain_migrate),
    ("ci", "operator-killed", operators::killed),
    ("outages", "operator-in-reserve", operators::in_reserve),
    ("outages", "operator-upgraded", operators::upgraded),
    ("outages", "api-server-away", mishaps::api_server_away),
    ("outages", "dns-away", mishaps::dns_away),
    ("outages", "upgrade-halts", mishaps::upgrade_halts),
    ("outages", "clock-turned", mishaps::clock_turned),
    ("ci", "wrong-specs", scenes::wrong_specs),
    ("ci", "taken-name", scenes::taken_name),
    ("ci", "born-by-own-discovery", births::by_own_discovery),
    ("recovery", "born-by-own-records", births::by_own_records),
    ("recovery", "born-by-a-token", births::by_a_token),
    ("recovery", "single-disk-lost", births::a_single_disk_is_lost),
    ("ci", "walk-through", walk_through::walk_through),
    ("recovery", "half-lost", recovery::half),
    ("ci", "majority-lost-automatic", recovery::automatic),
    ("recovery", "majority-lost-confirm", recovery::confirm),
    ("recovery", "majority-lost-manual", recovery::manual),
    ("recovery", "all-pods-deleted", recovery::all_pods_deleted),
    ("mistakes", "orphan", mistakes::orphan),
    ("mistakes", "quota", mistakes::quota),
    ("mistakes", "unschedulable", mistakes::unschedulable),
    ("mistakes", "out-of-memory", mistakes::out_of_memory),
    ("mistakes", "rejected-pod", mistakes::rejected_pod),
    ("mistakes", "storage-changes", mistakes::storage_changes),
    ("mistakes", "quorum-warnings", mistakes::quorum_warnings),
    ("mistakes", "ready-service", mistakes::ready_service),
    ("mistakes", "unusable-settings", mistakes::unusable_settings),
    ("mistakes", "stored-settings", mistakes::stored_settings),
    ("ci", "hibernate", scenes::hibernate),
    ("ci", "deletion-protected", scenes::deletion_protected),
    ("ci", "delete-and-return", scenes::delete_and_return),
    ("ci", "volumes-grow", scenes::volumes_grow),
    ("ci", "delete-for-good", scenes::delete_for_good),
    ("upgrade", UPGRADE, upgrade::from_0_1),
];

/// This scenario runs alone, because its cluster is created by the 0.1 operator.
pub(crate) const UPGRADE: &str = "upgrade";

/// `make figures` selects these by name.
const BENCHMARKS: &[(&str, Scene)] = &[("figures", figures::figures), ("crowd", crowd::crowd)];

/// Returns the scenarios with the given names or parts. No argument selects all but the upgrade and the benchmarks.
pub(crate) fn select(arguments: &[String]) -> Result<Vec<(&'static str, Scene)>> {
    let names = SCENARIOS.iter().flat_map(|(part, name, _)| [*part, *name]);
    let known: BTreeSet<_> = names.chain(BENCHMARKS.iter().map(|(name, _)| *name)).collect();
    for argument in arguments {
        ensure!(
            known.contains(argument.as_str()),
            "unknown scenario or part {argument:?}: use one of {known:?}"
        );
    }
    let is_named = |name: &str| arguments.iter().any(|argument| argument == name);
    ensure!(!is_named(UPGRADE) || arguments.len() == 1, "{UPGRADE:?} needs its own cluster: run it alone");
    let scenarios = SCENARIOS
        .iter()
        .filter(|(part, name, _)| {
            is_named(part) || is_named(name) || (arguments.is_empty() && *name != UPGRADE)
        })
        .map(|(_, name, scenario)| (*name, *scenario));
    Ok(scenarios.chain(BENCHMARKS.iter().copied().filter(|(name, _)| is_named(name))).collect())
}
