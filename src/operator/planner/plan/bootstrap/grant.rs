//! Issues bootstrap grants.
//!
//! A grant is bound to the ID of one data directory, and is recorded on the volume and in the status before it
//! is sent. A wiped volume gets a new ID, so it cannot bootstrap an empty cluster by accident.
//!
//! Grants are issued once every initial member reports that it has not bootstrapped. A replaced volume gets a
//! new grant only if the lost volumes were too few to have committed a write.

use kvorum_api::OperationKind;

use super::attempt::{Attempt, granted_disk};
use crate::names::MemberName;
use crate::observed::{DiskMark, Observed, Stand};
use crate::plan::action::act;
use crate::step::{Grant, Plan, Step};

/// Gives leave to those that need it, once all have been heard and know each other.
pub(super) fn plan(observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let heard: Option<Vec<_>> = attempt.names.iter().map(|name| heard(observed, name)).collect();
    let grants: Vec<_> = heard?
        .into_iter()
        .filter(|(name, disk, stand)| {
            *stand == Stand::AwaitsLeave || granted_disk(observed, name).as_ref() != Some(disk)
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
    Some(act(Step::Grant { grants }, attempt.reason(), OperationKind::Form, None))
}

fn heard<'a>(observed: &Observed, name: &'a MemberName) -> Option<(&'a MemberName, String, Stand)> {
    let unborn = observed.unborn(name)?;
    let knows = matches!(unborn.stand, Stand::Meeting | Stand::AwaitsLeave);
    unborn.disk.clone().filter(|_| knows).map(|disk| (name, disk, unborn.stand))
}
