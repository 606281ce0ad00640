//! Decides the size of new PVCs, and whether the volumes may shrink.
//!
//! A resize is optional work, so it must never leave a replacement without a usable volume.

use kvorum_api::Storage;

use crate::observed::{Claim, Observed};
use crate::validate::bytes;

/// The data must take less of the new quota, or a shrink would lead straight to a warning.
const FITS_PERCENT: u64 = 70;
const MIB: u64 = 1 << 20;

fn claims(observed: &Observed) -> impl Iterator<Item = &Claim> {
    let disks = observed.disks.values().chain(observed.replaced_disks.values());
    let in_use = disks.filter(|disk| disk.mark.as_ref().is_some_and(|mark| !mark.retired));
    in_use.filter_map(|disk| disk.claim.as_ref()).filter(|claim| claim.ever_bound)
}

/// Returns the size of a new PVC if it is not the spec's. An automatic growth counts only as far as some volume has
/// reached it, and a shrink counts only if the data fits.
pub(crate) fn proven_size(observed: &Observed) -> Option<String> {
    let (declared, desired) = (observed.declared_storage?, bytes(&observed.spec.storage.size)?);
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
    proven.map(|bytes| if bytes % MIB == 0 { format!("{}Mi", bytes / MIB) } else { bytes.to_string() })
}

/// Returns whether `spec.storage.allowShrink` asks to replace this PVC.
pub(crate) fn is_too_large(observed: &Observed, claim: &Claim) -> bool {
    let declared = observed.declared_storage.filter(|_| observed.spec.storage.allow_shrink);
    // Kubernetes rounds fractional quantities up.
    declared.is_some_and(|declared| {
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
    let declared = observed.spec.storage.quota.as_deref().and_then(bytes).map(|quota| quota as u64);
    let quota = declared.unwrap_or(observed.declared_storage?.default_quota_bytes);
    let reported = observed.told().map(|(_, member)| member.used_bytes).max();
    let Some(used) = reported.or(observed.status.storage.map(|storage| storage.used_bytes)) else {
        return Some("no member has reported the size of the data".to_owned());
    };
    (used.unsigned_abs() >= quota / 100 * FITS_PERCENT).then(|| format!(
            "the data would fill {FITS_PERCENT}% or more of the new space quota of {} MiB; delete keys and compact, or \
             choose a larger size",
            quota / MIB))
}

/// Returns `spec.storage` with the members' current quota while the data does not fit the new one.
pub(crate) fn staged(observed: &Observed) -> Storage {
    let mut storage = observed.spec.storage.clone();
    if shrink_blocker(observed).is_some() {
        storage.quota = match observed.processes.values().next() {
            Some(oldest) => oldest.settings.quota(),
            None => observed.status.storage.map(|last| last.quota_bytes.to_string()),
        };
    }
    storage
}
