//! Decides the size of new PVCs, and whether the volumes may shrink.
//!
//! A resize is optional work, so it must never leave a replacement without a usable volume.

use crate::assess::assess;
use crate::limits::fit::{FITS_PERCENT, fits, quantity, smallest};
use crate::limits::{self, Kind, Staged, UNKNOWN_USE, derived_quota, has_values_on_disk};
use crate::observed::{Claim, Observed};
use crate::validate::formats::quantity as bytes;

fn claims(observed: &Observed) -> impl Iterator<Item = &Claim> {
    let in_use =
        assess(observed).volumes().filter(|found| !found.role.is_retired() && found.annotations().is_some());
    in_use.filter_map(|found| found.volume.claim.as_ref()).filter(|claim| claim.ever_bound)
}

/// Returns the size of a new PVC if it is not the spec's. An automatic growth counts only as far as some volume has
/// reached it, and a shrink counts only if the data fits.
pub(crate) fn proven_size(observed: &Observed) -> Option<String> {
    let declared = observed.declared_storage?;
    let desired = bytes(&observed.grown_spec().storage.size)?;
    let proven = match shrink_blocker(observed) {
        Some(_) => {
            claims(observed).filter_map(|claim| Some(claim.capacity_bytes?.min(claim.requested_bytes))).max()
        }
        None => claims(observed)
            .filter_map(|claim| claim.capacity_bytes)
            .max()
            .map(|reached| reached.max(declared.size_bytes))
            .filter(|reached| *reached < desired as u64),
    };
    proven.map(quantity)
}

/// Returns whether `spec.storage.allowShrink` asks to replace this PVC.
pub(crate) fn is_too_large(observed: &Observed, claim: &Claim) -> bool {
    // The API server and the operator may round a fractional quantity to different bytes.
    observed.spec.storage.allow_shrink
        && observed.declared_storage.is_some_and(|declared| {
            claim.shrunk_to_bytes.unwrap_or(claim.requested_bytes) > declared.size_bytes + 1
        })
}

/// Returns whether a requested shrink has volumes left to replace.
pub(crate) fn is_shrinking(observed: &Observed) -> bool {
    claims(observed).any(|claim| is_too_large(observed, claim))
}

/// Returns why a requested shrink must wait.
pub(crate) fn shrink_blocker(observed: &Observed) -> Option<String> {
    if !is_shrinking(observed) {
        return None;
    }
    let declared = observed.grown_spec().storage.quota.as_deref().and_then(bytes).map(|quota| quota as u64);
    let quota = declared.unwrap_or(observed.declared_storage?.default_quota_bytes);
    let Some(used) = limits::used(observed, Kind::Quota) else { return Some(UNKNOWN_USE.to_owned()) };
    if fits(used, quota, FITS_PERCENT) {
        return None;
    }
    let on_disk = has_values_on_disk(observed);
    let fix = match smallest(used, |size| derived_quota(size as f64, on_disk)) {
        Some(size) if declared.is_none() => format!("a size of at least {}", quantity(size)),
        _ => {
            let quota = smallest(used, |quota| quota).unwrap_or(u64::MAX);
            format!("a quota of at least {} and a size of at least twice that", quantity(quota))
        }
    };
    Some(format!(
        "the data would fill {FITS_PERCENT}% or more of the new space quota of {} MiB; use {fix}, or delete keys and \
         compact",
        quota >> 20
    ))
}

/// Returns the spec with the running limits in place of those that the data does not fit.
pub(crate) fn staged(observed: &Observed) -> Staged {
    let mut staged = limits::stage(observed);
    // Adopted volumes have no status. Until they are measured, they get the quota of their own size.
    if is_shrinking(observed) && limits::used(observed, Kind::Quota).is_none() {
        staged.spec.storage.quota = observed.pods().next().and_then(|(_, pod)| pod.settings.quota());
    }
    staged
}
