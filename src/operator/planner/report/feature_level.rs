//! The FeatureLevelReady condition.

use kvorum_api::ConditionReason::{
    FeatureLevelAlreadyRaised, FeatureLevelCurrent, FeatureLevelDeferred, FeatureLevelPending, MembersTooOld,
    StaleView,
};
use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::Release;

use crate::condition::Verdict;
use crate::feature::{
    cluster_level, incompatible_members, minimum_release, requested_level, required_level, waiting_fields,
};
use crate::names::MemberName;
use crate::observed::{Member, Observed};
use crate::old_members;

/// Returns `None` if the cluster is at level 0, nothing asks for a level, and no member is outdated.
pub(super) fn condition(observed: &Observed) -> Option<Verdict> {
    if let Some(old) = old_members::guard(observed) {
        return Some(Verdict::new(False, MembersTooOld, old.describe(observed)));
    }
    let requested = requested_level(&observed.spec);
    let level = cluster_level(observed);
    let waiting = waiting_fields(observed, level.unwrap_or_default());
    if requested.is_none() && waiting.is_empty() && level.unwrap_or_default().is_base() {
        return outdated(observed);
    }
    let Some(level) = level else {
        return Some(Verdict::new(Unknown, StaleView, "no member has reported its feature level"));
    };
    let verdict =
        conflict(observed).or_else(|| waiting.first().map(|(field, needs)| pending(observed, field, *needs)));
    Some(verdict.or_else(|| outdated(observed)).unwrap_or_else(|| reached(observed, level, requested)))
}

/// Reports members or a spec that are behind a level that was already raised.
fn conflict(observed: &Observed) -> Option<Verdict> {
    let required = required_level(observed);
    let release = minimum_release(required);
    if !required.is_base()
        && let Some(members) = list(incompatible_members(observed))
    {
        let message = format!(
            "{members} cannot join the cluster: feature level {required} requires Kvorum {release} or later; \
             update spec.image"
        );
        return Some(Verdict::new(False, MembersTooOld, message));
    }
    let requested = requested_level(&observed.spec).filter(|requested| *requested < required)?;
    let message = format!(
        "spec.featureLevel is {requested}, but the level was already raised to {required} and cannot be \
         lowered; set it to {required} or remove it"
    );
    Some(Verdict::new(False, FeatureLevelAlreadyRaised, message))
}

/// Warns of members that are older than the last release. The condition stays true, because nothing waits for them.
fn outdated(observed: &Observed) -> Option<Verdict> {
    let own = Release::own();
    let last = Release { minor: own.minor.checked_sub(1)?, ..own };
    let oldest = observed.members.values().filter_map(Member::release).min()?;
    (oldest < last && !old_members::is_old_release(oldest)).then(|| {
        let message = format!(
            "members run Kvorum {oldest}, but the operator of {own} is tested only with {last} and later; upgrade \
             them through Kvorum {last}, one minor release at a time, with spec.image"
        );
        Verdict::new(True, MembersTooOld, message)
    })
}

/// Explains why the cluster has not reached the level that `field` needs.
fn pending(observed: &Observed, field: &str, needs: FeatureLevel) -> Verdict {
    let waiting = format!("{field} is waiting for feature level {needs}");
    let limited =
        observed.running().filter(|(_, member)| member.levels.is_some_and(|levels| levels.allowed < needs));
    let cause = match list(limited.map(|(name, _)| name)) {
        Some(members) => format!("a lower maximum feature level is still in effect on {members}"),
        None => "the leader raises the level once all members are connected".to_owned(),
    };
    Verdict::new(False, FeatureLevelPending, format!("{waiting}: {cause}"))
}

fn reached(observed: &Observed, level: FeatureLevel, requested: Option<FeatureLevel>) -> Verdict {
    let release = minimum_release(level);
    // Members that still run the level's own release have nothing to defer. Without members, assume the latest.
    let newest = observed.members.values().filter_map(Member::release).max();
    let supported = newest.map_or(FeatureLevel::LATEST, FeatureLevel::supported_by);
    if requested == Some(level) && level < supported {
        let message =
            format!("spec.featureLevel keeps the level at {level}; rollback to Kvorum {release} is possible");
        return Verdict::new(True, FeatureLevelDeferred, message);
    }
    Verdict::new(True, FeatureLevelCurrent, format!("the cluster is at feature level {level}"))
}

fn list<'a>(members: impl Iterator<Item = &'a MemberName>) -> Option<String> {
    let names: Vec<_> = members.map(ToString::to_string).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
