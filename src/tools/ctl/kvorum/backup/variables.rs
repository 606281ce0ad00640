//! What the operator tells its Pods. These are variables, because a Pod's image may be too old for a flag.

use std::collections::BTreeSet;

use kvorum_backup::{Place, Role};
use kvorum_core::transfer::{
    ACKNOWLEDGED_VARIABLE, DECLARE_VARIABLE, FLOOR_TIME_VARIABLE, FORMAT_VARIABLE, IF_AVAILABLE_VARIABLE,
    OWNER_VARIABLE, SITE_VARIABLE, SUCCESSOR_VARIABLE,
};

fn read(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn place(owner: &str) -> Place {
    Place { owner: owner.to_owned(), site: read(SITE_VARIABLE) }
}

/// Returns where the cluster runs that is saved.
pub(super) fn writer_place() -> Option<Place> {
    read(OWNER_VARIABLE).as_deref().map(place)
}

/// Returns where the cluster runs that is restored.
pub(super) fn target_place() -> Option<Place> {
    read(SUCCESSOR_VARIABLE)?.split(',').next().map(place)
}

pub(super) fn replaced_cluster_id() -> Option<String> {
    Some(read(SUCCESSOR_VARIABLE)?.split_once(',')?.1.to_owned())
}

pub(super) fn floor_time() -> Option<jiff::Timestamp> {
    read(FLOOR_TIME_VARIABLE)?.parse().ok()
}

pub(super) fn format() -> Option<String> {
    read(FORMAT_VARIABLE)
}

pub(super) fn is_repeatable() -> bool {
    read(IF_AVAILABLE_VARIABLE).is_some_and(|value| value == "true")
}

pub(super) fn acknowledged() -> BTreeSet<String> {
    read(ACKNOWLEDGED_VARIABLE).unwrap_or_default().split_terminator(',').map(str::to_owned).collect()
}

/// Returns a role, and the token of the question that it answers.
pub(super) fn answer() -> Option<(Role, String)> {
    match read(DECLARE_VARIABLE)?.split_once('-')? {
        ("replace", token) => Some((Role::Replacement, token.to_owned())),
        ("copy", token) => Some((Role::Copy, token.to_owned())),
        _ => None,
    }
}
