//! Holds back a lower space quota or memory limit that the data does not fit.
//!
//! One member over its limit raises the NOSPACE alarm, which stops the puts of the whole cluster. So `stage` gives
//! the other planners a spec that still has the running limit. Restarts, new members and all other edits go on with it.
//!
//! | The spec's limit is                           | It applies                                               |
//! |-----------------------------------------------|----------------------------------------------------------|
//! | Above that of some voter, or equal to all     | Always, even in a full cluster                           |
//! | Below that of every voter                     | If the data takes less than 70% of it                    |
//! | That of some voters, and below the others'    | Until the data takes 90%; then those voters are reverted |
//!
//! The gap keeps data that hovers around 70% from restarting members back and forth. `resize` applies the same check
//! to smaller volumes.

pub(crate) mod fit;
mod running;
mod setting;
#[cfg(test)]
mod tests;
mod volume;

use kvorum_api::KvorumClusterSpec;
use kvorum_core::space::{DEFAULT_QUOTA_BYTES, MEMORY_BYTES_MIN, threshold};

use self::fit::{FITS_PERCENT, fits, quantity, smallest};
use self::running::{Reading, Source, allowed, has_effect, readings};
pub(crate) use self::running::{has_values_on_disk, reported_memory, used};
pub(crate) use self::setting::{FIELDS, Kind};
use self::setting::{QUOTA_FIELD, Setting};
pub(crate) use self::volume::server_memory;
pub use self::volume::{derived_quota, ephemeral_bytes};
use crate::observed::Observed;

const REVERT_AT_PERCENT: u64 = threshold::FULL;

/// Why a change waits while the use of its limit is unknown.
pub(crate) const UNKNOWN_USE: &str = "no member has reported the size of the data";

/// The spec with the limits that members start with now.
pub(crate) struct Staged {
    pub(crate) spec: KvorumClusterSpec,
    /// The running quota, if the data does not fit a lower one. A quota that is derived from a volume must not be less.
    pub(crate) kept_quota_bytes: Option<u64>,
    pub(crate) held: Vec<HeldChange>,
}

/// An edit that is not applied.
pub(crate) struct HeldChange {
    pub(crate) field: &'static str,
    /// `None` if the field was removed.
    pub(crate) value: Option<String>,
    pub(crate) message: String,
}

pub(crate) fn stage(observed: &Observed) -> Staged {
    let mut staged =
        Staged { spec: observed.grown_spec().into_owned(), kept_quota_bytes: None, held: Vec::new() };
    for kind in [Kind::Quota, Kind::Memory] {
        let Some(desired) = desired(observed, kind) else { continue };
        let used = used(observed, kind);
        let Some(kept) = limit_to_keep(observed, kind, &desired, used) else { continue };
        let before = staged.spec.clone();
        match kept.source {
            Source::Pod(settings) => kind.copy(&settings.limits(), &mut staged.spec),
            Source::Status(bytes) => kind.replace(&mut staged.spec, bytes),
        }
        if kind == Kind::Quota {
            staged.kept_quota_bytes = Some(kept.allowed);
        }
        // Without an edit, members can still have more than the spec says, for example on an oversized volume.
        if staged.spec != before {
            let message = explain(observed, kind, &desired, used);
            staged.held.push(HeldChange { field: desired.field, value: desired.text, message });
        }
    }
    staged
}

/// Returns whether a size in the status leads to the same decision as the current size. Otherwise a single member
/// would stop for a new limit, and return with the old one.
pub(crate) fn decides_alike(observed: &Observed, kind: Kind, sizes: [i64; 2]) -> bool {
    desired(observed, kind).is_none_or(|desired| {
        let [recorded, current] =
            sizes.map(|used| limit_to_keep(observed, kind, &desired, Some(used.unsigned_abs())).is_some());
        recorded == current
    })
}

fn desired(observed: &Observed, kind: Kind) -> Option<Setting> {
    let bytes = observed.declared_storage.map_or(DEFAULT_QUOTA_BYTES, |volume| volume.default_quota_bytes);
    let default = (kind == Kind::Quota).then_some(Setting { field: QUOTA_FIELD, text: None, bytes });
    kind.read(&observed.grown_spec()).filter(|setting| has_effect(observed, setting)).or(default)
}

/// Returns the highest running limit if `desired` must wait.
fn limit_to_keep<'a>(
    observed: &'a Observed,
    kind: Kind,
    desired: &Setting,
    used: Option<u64>,
) -> Option<Reading<'a>> {
    let readings = readings(observed, kind);
    let lowest = readings.iter().map(|reading| reading.allowed).min()?;
    let highest = readings.into_iter().max_by_key(|reading| reading.allowed)?;
    let can_run = !is_below_minimum(kind, desired);
    let desired = allowed(observed, kind, desired.bytes);
    let applies = if desired > lowest || desired == highest.allowed {
        true
    } else if desired == lowest {
        used.is_none_or(|used| fits(used, desired, REVERT_AT_PERCENT))
    } else {
        can_run && used.is_some_and(|used| fits(used, desired, FITS_PERCENT))
    };
    (!applies).then_some(highest)
}

/// A member needs some memory even without data.
fn is_below_minimum(kind: Kind, desired: &Setting) -> bool {
    kind == Kind::Memory && desired.bytes < MEMORY_BYTES_MIN
}

fn explain(observed: &Observed, kind: Kind, desired: &Setting, used: Option<u64>) -> String {
    let Some(smallest) = used.and_then(|used| smallest(used, |bytes| allowed(observed, kind, bytes))) else {
        return UNKNOWN_USE.to_owned();
    };
    let (contents, limit, smallest) = match kind {
        Kind::Quota => ("data", "a space quota", smallest),
        Kind::Memory => ("key index", "its share of a memory limit", smallest.max(MEMORY_BYTES_MIN)),
    };
    let smallest =
        if desired.is_flag() { format!("--{}={smallest}", kind.flag()) } else { quantity(smallest) };
    if is_below_minimum(kind, desired) {
        let limit = quantity(desired.bytes);
        return format!(
            "a member cannot run with {limit} of memory; use at least {smallest}, or revert the change"
        );
    }
    format!(
        "the {contents} would fill {FITS_PERCENT}% or more of {limit} of {}, so the members keep the one that they \
         have; use at least {smallest}, revert the change, or delete keys and compact",
        quantity(desired.bytes)
    )
}
