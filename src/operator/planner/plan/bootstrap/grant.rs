//! Leave to found the cluster. It is bound to the life of a disk, and written down, on the disk and in the
//! status, before it is given. So a disk that was wiped afterwards founds nothing by itself.
//!
//! Leave is given when all founders have been heard: then none of them has formed. Some of their disks may be
//! others than those that had leave before, as long as these were too few to have taken a write.

use kvorum_api::OperationKind;

use super::attempt::Beginning;
use crate::names::MemberName;
use crate::observed::{DiskMark, Observed, Stand};
use crate::plan::act;
use crate::step::{Grant, Plan, Step};

/// The life of the member's disk that had leave last, by the disk and by the status.
pub(super) fn given(observed: &Observed, name: &MemberName) -> Option<String> {
    let marked = observed.disks.get(name).and_then(|disk| disk.mark.as_ref()?.leave.clone());
    let text = name.to_string();
    let told = || {
        let founding = observed.status.founding.as_ref()?;
        Some(founding.leave.iter().find(|leave| leave.member == text)?.disk.clone())
    };
    marked.or_else(told)
}

/// The founders whose disk is not the one that had leave, or is gone, by itself or with its node.
pub(super) fn lost(observed: &Observed, founders: &[MemberName]) -> Vec<MemberName> {
    let lost = |name: &&MemberName| {
        let Some(given) = given(observed, name) else { return false };
        let shows_another = observed.unborn(name).is_some_and(|unborn| unborn.disk.as_ref() != Some(&given));
        shows_another || observed.disks.get(name).is_none_or(|disk| observed.is_gone(disk))
    };
    founders.iter().filter(lost).cloned().collect()
}

/// Gives leave to those that need it, once all have been heard and know each other.
pub(super) fn grant(observed: &Observed, beginning: &Beginning) -> Option<Plan> {
    let heard: Option<Vec<_>> = beginning.names.iter().map(|name| heard(observed, name)).collect();
    let grants: Vec<_> = heard?
        .into_iter()
        .filter(|(name, disk, stand)| {
            *stand == Stand::AwaitsLeave || given(observed, name).as_ref() != Some(disk)
        })
        .filter_map(|(name, disk, _)| {
            let mark = observed.disks.get(name)?.mark.clone()?;
            let mark = DiskMark { leave: Some(disk.clone()), ..mark };
            Some(Grant { member: name.clone(), disk, mark })
        })
        .collect();
    if grants.is_empty() {
        return None;
    }
    Some(act(Step::Grant { grants }, beginning.reason(), OperationKind::Form, None))
}

fn heard<'a>(observed: &Observed, name: &'a MemberName) -> Option<(&'a MemberName, String, Stand)> {
    let unborn = observed.unborn(name)?;
    let knows = matches!(unborn.stand, Stand::Meeting | Stand::AwaitsLeave);
    unborn.disk.clone().filter(|_| knows).map(|disk| (name, disk, unborn.stand))
}
