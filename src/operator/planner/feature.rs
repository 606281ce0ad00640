//! The cluster's feature level as the operator sees it, and the spec fields that depend on it.
//!
//! The servers raise the level themselves. The operator passes `spec.featureLevel` to them as a limit, and uses
//! the levels that they report to decide which releases may run.

use kvorum_api::KvorumClusterSpec;
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::Release;

use crate::assess::assess;
use crate::names::MemberName;
use crate::observed::{Member, Observed};

/// The level that a running cluster needs to turn TLS on.
pub(crate) const TLS_LEVEL: FeatureLevel = FeatureLevel(1);

pub(crate) const AUTH_LEVEL: FeatureLevel = FeatureLevel(1);

pub(crate) const EARLY_COMPACTION_LEVEL: FeatureLevel = FeatureLevel(4);

const AUDIT_LOG_LEVEL: FeatureLevel = FeatureLevel(2);

/// The release whose members get early compaction and rebalancing by default.
const DEFAULTS_RELEASE: Release = Release { major: 0, minor: 8 };

/// Returns whether every member runs a release that gets those defaults. A member that does not respond counts with the
/// release in the last status, which is the oldest that any member has reported.
pub(crate) fn has_default_release(observed: &Observed) -> bool {
    let last = observed.memory().release.and_then(|release| release.parse().ok());
    let releases = observed.member_pods().map(|(name, _)| observed.member(name).release().or(last));
    releases.min().flatten().is_some_and(|oldest| oldest >= DEFAULTS_RELEASE)
}

/// A spec field that takes effect only at a certain feature level.
struct GatedField {
    path: &'static str,
    /// Returns the level that the field's value needs, or `None` if the field is unset.
    needs: fn(&Observed) -> Option<FeatureLevel>,
}

/// A field listed here is reported by the FeatureLevelReady condition until the cluster reaches its level.
/// Its flags must not be passed while it is in [`waiting_fields`], because an older release exits on an unknown flag.
const GATED_FIELDS: &[GatedField] = &[
    GatedField { path: "spec.featureLevel", needs: |observed| requested_level(&observed.spec) },
    GatedField {
        path: "spec.tls",
        needs: |observed| assess(observed).protections().has_tls().then_some(TLS_LEVEL),
    },
    GatedField { path: "spec.auth", needs: |observed| observed.spec.auth.as_ref().map(|_| AUTH_LEVEL) },
    GatedField {
        path: "spec.auditLog",
        needs: |observed| observed.spec.audit_log.then_some(AUDIT_LOG_LEVEL),
    },
    GatedField {
        path: "spec.tenants",
        needs: |observed| observed.spec.tenants.as_ref().map(|_| kvorum_core::tenant::FEATURE_LEVEL),
    },
];

/// Returns the fields of the spec that need more than `level`, each with the level that it needs.
pub(crate) fn waiting_fields(observed: &Observed, level: FeatureLevel) -> Vec<(&'static str, FeatureLevel)> {
    let set = GATED_FIELDS.iter().filter_map(|field| Some((field.path, (field.needs)(observed)?)));
    set.filter(|(_, needs)| *needs > level).collect()
}

/// Returns whether members start with the audit log now. The first members get it before their level is known, and
/// keep it unless `spec.featureLevel` is too low.
pub(crate) fn is_audit_log_active(observed: &Observed) -> bool {
    if !observed.spec.audit_log {
        return false;
    }
    let level = cluster_level(observed);
    let can_reach_level = requested_level(&observed.spec).is_none_or(|limit| limit >= AUDIT_LOG_LEVEL);
    let is_on = observed.pods().any(|(_, pod)| pod.settings.has_audit_log());
    level >= Some(AUDIT_LOG_LEVEL) || can_reach_level && (level.is_none() || is_on)
}

/// Returns `spec.featureLevel`.
pub(crate) fn requested_level(spec: &KvorumClusterSpec) -> Option<FeatureLevel> {
    from_api(spec.feature_level)
}

/// Returns the cluster's level, or `None` if no member has ever reported one.
///
/// A healthy voter has applied every committed entry, so it overrides the last status. That matters after a
/// recovery from a volume that predates the raise. Any other member may lag behind.
pub(crate) fn cluster_level(observed: &Observed) -> Option<FeatureLevel> {
    let members = || observed.running().map(|(_, member)| member);
    let reported = members().filter_map(|member| member.feature_level).max();
    match members().any(|member| member.healthy && !member.learner && member.feature_level.is_some()) {
        true => reported,
        false => reported.max(from_api(observed.memory().feature_level)),
    }
}

/// Returns the level that every member must support. A member's stored level rises before the cluster's level
/// does, and that already ends rollback.
pub(crate) fn required_level(observed: &Observed) -> FeatureLevel {
    let stored = observed.running().filter_map(|(_, member)| Some(member.levels?.stored)).max();
    stored.max(cluster_level(observed)).unwrap_or_default()
}

/// Returns the oldest release that can support `level`. An unknown level is newer than this operator.
pub(crate) fn minimum_release(level: FeatureLevel) -> Release {
    level.first_release().unwrap_or_else(|| Release { minor: Release::own().minor + 1, ..Release::own() })
}

/// Returns the members that are known to run a release without support for `level`.
pub(crate) fn members_below(
    observed: &Observed,
    level: FeatureLevel,
) -> impl Iterator<Item = (&MemberName, Release)> {
    let minimum = minimum_release(level);
    observed.select(Member::release).filter(move |(_, runs)| *runs < minimum)
}

/// Returns the members that cannot take part because their release is too old for their data or their peers.
pub(crate) fn incompatible_members(observed: &Observed) -> impl Iterator<Item = &MemberName> {
    let refused = members_below(observed, required_level(observed)).map(|(name, _)| name);
    observed.too_old().map(|(name, _)| name).chain(refused)
}

fn from_api(level: Option<i32>) -> Option<FeatureLevel> {
    u32::try_from(level?).ok().map(FeatureLevel)
}
