//! The list of scenarios, and their selection by name or by part.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::bench::Bench;
use crate::scenes::{self, Scene};
use crate::{births, failures, figures, mishaps, mistakes, operators, recovery, upgrade, walk_through};

/// The part, name and function of each scenario, in running order. `.ci/run` runs the part `ci`,
/// `make test-long PART=kube-NAME` runs one of the others, and `PART=kube` runs all that are not [`EXCLUSIVE`].
const SCENARIOS: &[(&str, &str, Scene)] = &[
    ("basics", "put-get", scenes::put_get),
    ("basics", "steady", scenes::steady),
    ("ci", "scale-out", scenes::scale_out),
    ("ci", "scale-in", scenes::scale_in),
    ("ci", "roll", scenes::roll),
    ("basics", "delete-pod", scenes::delete_pod),
    ("basics", "drain", scenes::drain),
    ("basics", "evictions", crate::evictions::during_updates),
    ("basics", "replace", failures::replace),
    ("ci", "replace-leader", failures::replace_leader),
    ("nodes", "node-lost", failures::node_lost),
    ("nodes", "node-out-of-service", failures::node_out_of_service),
    ("nodes", "node-cut", failures::node_cut),
    ("nodes", "drain-migrate", failures::drain_migrate),
    ("basics", "operator-killed", operators::killed),
    ("outages", "operator-in-reserve", operators::in_reserve),
    ("outages", "operator-upgraded", operators::upgraded),
    ("outages", "api-server-away", mishaps::api_server_away),
    ("outages", "dns-away", mishaps::dns_away),
    ("outages", "without-dns", crate::hints::without_dns),
    ("outages", "upgrade-halts", mishaps::upgrade_halts),
    ("outages", "clock-turned", mishaps::clock_turned),
    ("basics", "wrong-specs", scenes::wrong_specs),
    ("basics", "taken-name", scenes::taken_name),
    ("basics", "born-by-own-discovery", births::by_own_discovery),
    ("recovery", "born-by-own-records", births::by_own_records),
    ("recovery", "born-by-a-token", births::by_a_token),
    ("recovery", "single-disk-lost", births::a_single_disk_is_lost),
    ("commands", "walk-through", walk_through::walk_through),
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
    ("basics", "hibernate", scenes::hibernate),
    ("basics", "deletion-protected", scenes::deletion_protected),
    ("basics", "delete-and-return", scenes::delete_and_return),
    ("basics", "volumes-grow", scenes::volumes_grow),
    ("basics", "delete-for-good", scenes::delete_for_good),
    ("upgrade", UPGRADE, upgrade::from_old_release),
];

/// A scenario that creates its own clusters.
pub(crate) type Standalone = fn(&'static Bench) -> Result<()>;

/// Like [`SCENARIOS`], but these run before the shared cluster and its writers start.
const STANDALONE: &[(&str, &str, Standalone)] = &[
    ("backups", "backup-validation", crate::backups::validation),
    ("backups", "backup-schedule", crate::backups::schedule),
    ("backups", "backup-outage", crate::backups::outage),
    ("backups", "backup-volume", crate::backups::volume),
    ("backups", "backup-adoption", crate::disasters::adoption),
    ("backups", "backup-recreated-namespace", crate::disasters::recreated_namespace),
    ("backups", "backup-rehearsal", crate::disasters::rehearsal),
    ("backups", "archiver-rotation", crate::archiver::rotation),
    ("backups", "archiver-drain", crate::archiver::drain),
    ("backups", "archiver-node-lost", crate::archiver::node_lost),
    ("backups", "restore-drill", crate::drills::damaged_segment),
    ("backups", "restore-drill-compacted", crate::drills::compacted),
    ("backups", "encrypted-undo", crate::encryption::undo_and_restore),
    ("backups", "gitops-policies", crate::gitops::policies),
    ("backups", "gitops-helm", crate::gitops::helm),
    ("backups", "gitops-plugin-requests", crate::gitops::plugin_requests),
    ("basics", "protections", crate::sections::protections),
    ("commands", "copied-namespace", crate::copies::namespace),
    ("backups", "old-source", crate::sources::old_source),
    ("platform", "storage-grows", crate::growth::until_the_limit),
    ("backups", "backup-without-crds", crate::backups::without_crds),
    ("basics", "production", crate::production::sample),
    ("commands", "plugin", crate::plugin::commands),
    ("commands", "quick-start", crate::credentials::quick_start),
    ("basics", "plugin-connections", crate::connections::like_kubectl),
    ("basics", "alert-rules", crate::monitoring::rules),
    ("basics", "audit-log", crate::auth::audit_log),
    ("platform", "monitoring", crate::monitoring::scrape),
    ("security", "auth", crate::auth::lifecycle),
    ("security", "defaults", crate::defaults::closed_until_disabled),
    ("security", "first-use", crate::credentials::first_use),
    ("security", "credentials-lifetime", crate::credentials::live_as_long_as_the_data),
    ("backups", "restore-lost-namespace", crate::restores::lost_namespace),
    ("backups", "restore-bad-source", crate::restores::bad_source),
    ("backups", "restore-point-in-time", crate::restores::point_in_time),
    ("backups", "backups-beside-new-cluster", crate::origins::backups_beside_new_cluster),
    ("backups", "restore-if-available", crate::origins::if_available),
    ("backups", "kamaji", crate::kamaji::manifest),
    ("backups", "restore-point", crate::origins::restore_point),
    ("recovery", "survivor-behind-archive", crate::in_place::survivor_behind_archive),
    ("recovery", "restore-in-place", crate::in_place::mistaken_delete),
    ("recovery", "restore-checks", crate::in_place::checks_and_access),
    ("recovery", "loss-accepted", crate::in_place::accepted_loss),
    ("nodes", "events-without-backups", crate::without_volumes::events_without_backups),
    ("nodes", "events-with-archive", crate::without_volumes::events_with_archive),
    ("nodes", "one-member-in-memory", crate::without_volumes::one_member),
    ("aging", "aging", crate::aging::overwrites),
    ("recovery", "stored-objects", crate::stored::objects),
    ("recovery", "adopt-volumes", crate::adoption::retained_volumes),
    ("mistakes", "protected-namespace", crate::adoption::protected_namespace),
    ("mistakes", "protected-volumes", crate::deletion::protected_volumes),
    ("mistakes", "protected-credentials", crate::deletion::protected_credentials),
    ("mistakes", "mutating-policy", crate::rewrites::mutating_policy),
    ("outages", "api-restart-unprotected", crate::deletion::api_restart),
    ("platform", "storage-resizes", crate::growth::restart_and_shrink),
    ("platform", "lower-memory", crate::limits::lower_memory),
    ("nodes", "leader-zone", crate::placement::leader_zone),
    ("nodes", "operator-node-lost", crate::placement::operator_node_lost),
    ("nodes", "no-spare-volume", crate::room::no_spare_volume),
    ("nodes", "no-spare-node", crate::room::no_spare_node),
    ("nodes", "spread-is-kept", crate::room::spread_is_kept),
    ("nodes", "rebalance", crate::placement::rebalance),
    ("backups", "migrate-from-etcd", crate::restores::migration),
    ("backups", "switch-from-etcd", crate::restores::switch),
    ("security", "tls-own-ca", crate::tls::own_ca),
    ("security", "auth-required", crate::auth::required),
    ("security", "connection-secrets", crate::auth::connection_secrets),
    ("security", "tls-short-ca", crate::tls::short_ca),
    ("security", "tls-enable", crate::tls::enable),
    ("security", "tls-cert-manager", crate::tls::cert_manager),
    ("platform", "platform-validation", crate::platform::validation),
    ("platform", "platform-fit", crate::platform::fit),
    ("platform", "broken-containers", crate::platform::broken_containers),
    ("platform", "kube-dns-names", crate::networks::endpoints),
    ("policies", "policies", crate::networks::policies),
    ("ipv6", "ipv6", crate::networks::ipv6),
    ("flux", "flux", crate::flux::from_git),
    ("sequences", SEQUENCES, crate::sequences::run),
    ("platform", "helm-scale", crate::platform::helm_scale),
];

/// The scenarios of one run, with their names.
pub(crate) struct Selection {
    pub(crate) standalone: Vec<(&'static str, Standalone)>,
    pub(crate) shared: Vec<(&'static str, Scene)>,
}

/// This scenario runs alone, because its cluster is created by an earlier operator.
pub(crate) const UPGRADE: &str = "upgrade";

/// This scenario installs the operators itself.
pub(crate) const SEQUENCES: &str = "sequences";

/// These need their own Kubernetes or programs.
const EXCLUSIVE: [&str; 5] = [UPGRADE, SEQUENCES, "policies", "ipv6", "flux"];

/// `make figures` selects these by name.
const BENCHMARKS: &[(&str, Scene)] = &[("figures", figures::figures), ("roll-time", figures::roll_time)];

/// Returns the scenarios with the given names or parts. No argument selects all but the exclusive ones and the benchmarks.
pub(crate) fn select(arguments: &[String]) -> Result<Selection> {
    let names = SCENARIOS.iter().flat_map(|(part, name, _)| [*part, *name]);
    let names = names.chain(STANDALONE.iter().flat_map(|(part, name, _)| [*part, *name]));
    let known: BTreeSet<_> = names.chain(BENCHMARKS.iter().map(|(name, _)| *name)).collect();
    for argument in arguments {
        ensure!(
            known.contains(argument.as_str()),
            "unknown scenario or part {argument:?}: use one of {known:?}"
        );
    }
    let is_named = |name: &str| arguments.iter().any(|argument| argument == name);
    for name in EXCLUSIVE {
        ensure!(!is_named(name) || arguments.len() == 1, "{name:?} needs its own cluster: run it alone");
    }
    let is_selected = |part: &str, name: &str| {
        is_named(part) || is_named(name) || (arguments.is_empty() && !EXCLUSIVE.contains(&part))
    };
    let mut shared = filter(SCENARIOS, is_selected);
    shared.extend(BENCHMARKS.iter().copied().filter(|(name, _)| is_named(name)));
    Ok(Selection { standalone: filter(STANDALONE, is_selected), shared })
}

fn filter<T: Copy>(
    all: &[(&str, &'static str, T)],
    is_selected: impl Fn(&str, &str) -> bool,
) -> Vec<(&'static str, T)> {
    all.iter().filter(|(part, name, _)| is_selected(part, name)).map(|(_, name, run)| (*name, *run)).collect()
}
