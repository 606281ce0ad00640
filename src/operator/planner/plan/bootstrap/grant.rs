//! Issues bootstrap grants.
//!
//! A grant is bound to the ID of one data directory, and is recorded on the volume and in the status before it
//! is sent. A wiped volume gets a new ID, so it cannot bootstrap an empty cluster by accident.
//!
//! Grants are issued once every initial member reports that it has not bootstrapped. A replaced volume gets a
//! new grant only if the lost volumes were too few to have committed a write.

use kvorum_api::OperationKind;

use super::attempt::{Attempt, granted_directory};
use crate::names::MemberName;
use crate::observed::{BootstrapStage, Observed, VolumeAnnotations};
use crate::plan::action::act;
use crate::step::{Grant, Plan, Step};

/// Gives leave to those that need it, once all have been heard and know each other.
pub(super) fn plan(observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let heard: Option<Vec<_>> = attempt.names.iter().map(|name| heard(observed, name)).collect();
    let grants: Vec<_> = heard?
        .into_iter()
        .filter(|(name, volume, stage)| {
            *stage == BootstrapStage::AwaitsGrant
                || granted_directory(observed, name).as_ref() != Some(volume)
        })
        .filter_map(|(name, volume, _)| {
            let annotations = observed.volume(name)?.annotations.clone()?;
            let annotations = VolumeAnnotations { grant: Some(volume.clone()), ..annotations };
            Some(Grant { member: name.clone(), directory_id: volume, annotations })
        })
        .collect();
    if grants.is_empty() {
        return None;
    }
    Some(act(Step::Grant { grants }, attempt.reason(), OperationKind::Form, None))
}

fn heard<'a>(observed: &Observed, name: &'a MemberName) -> Option<(&'a MemberName, String, BootstrapStage)> {
    let uninitialized = observed.member(name).uninitialized()?;
    let knows = matches!(uninitialized.stage, BootstrapStage::Meeting | BootstrapStage::AwaitsGrant);
    uninitialized.directory_id.clone().filter(|_| knows).map(|volume| (name, volume, uninitialized.stage))
}
