//! Settings in a file or a variable that have no effect in etcd 3.7, such as `ETCD_ENABLE_V2`.
//!
//! They survive in deployments because etcd starts with them, so they must not stop Kvorum either.
//! Kvorum applies those that it can and logs a warning for the others.

use super::settings::{Note, Settings};
use super::value::Value;
use super::{Effect, Flag, Releases};

/// The mutually exclusive ways to find the initial members.
const BOOTSTRAP_FLAGS: &[&str] = &["initial-cluster", "discovery-srv", "discovery-endpoints", "discovery"];

pub(super) struct Leftover {
    /// The key or variable, for the warning.
    pub(super) source: String,
    pub(super) flag: &'static Flag,
    pub(super) value: Result<Value, String>,
}

/// Whether etcd 3.7 lacks the flag.
pub(super) fn is_leftover(flag: &Flag) -> bool {
    matches!(flag.releases, Releases::Until36 | Releases::Only35 | Releases::Only36 | Releases::Former)
}

impl Leftover {
    /// Sets the flag, or records a warning and returns false. Call it after all other settings, which
    /// take precedence.
    pub(super) fn apply(self, settings: &mut Settings) -> bool {
        let checked = self.value.and_then(|value| check(self.flag, &value, settings).map(|()| value));
        let applied = checked.is_ok();
        match checked {
            Ok(value) => settings.set(self.flag.name, value),
            Err(reason) => settings.note(Note::Skipped { setting: self.source, reason }),
        }
        applied
    }
}

fn check(flag: &'static Flag, value: &Value, settings: &Settings) -> Result<(), String> {
    let flag = match flag.effect {
        Effect::SameAs(target) => super::find(target).unwrap_or(flag),
        _ => flag,
    };
    let overriding = match flag.effect {
        Effect::Refused(reason) if flag.kind.parse(flag.default).as_ref() != Ok(value) => {
            return Err(reason.to_owned());
        }
        Effect::Gate(gate) => settings.gates().contains_key(gate).then_some("feature-gates"),
        _ if BOOTSTRAP_FLAGS.contains(&flag.name) => {
            BOOTSTRAP_FLAGS.iter().copied().find(|name| !settings.text(name).is_empty())
        }
        _ if flag.name == "discovery-token" && settings.list("discovery-endpoints").is_empty() => {
            return Err("no discovery endpoints are in use".to_owned());
        }
        _ => settings.is_set(flag.name).then_some(flag.name),
    };
    overriding.map_or(Ok(()), |name| Err(format!("another setting of {name} takes precedence")))
}
