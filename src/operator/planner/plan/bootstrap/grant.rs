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

/// Issues grants to the members that need one, once all members have responded and know their peers.
pub(super) fn plan(observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let candidates: Option<Vec<_>> = attempt.names.iter().map(|name| candidate(observed, name)).collect();
    let grants: Vec<_> = candidates?
        .into_iter()
        .filter(|(name, directory_id, stage)| {
            *stage == BootstrapStage::AwaitsGrant
                || granted_directory(observed, name).as_ref() != Some(directory_id)
        })
        .filter_map(|(name, directory_id, _)| {
            let annotations = observed.member(name).annotations()?.clone();
            let annotations = VolumeAnnotations { grant: Some(directory_id.clone()), ..annotations };
            Some(Grant { member: name.clone(), directory_id, annotations })
        })
        .collect();
    if grants.is_empty() {
        return None;
    }
    Some(act(Step::Grant { grants }, attempt.reason(), OperationKind::Form, None))
}

/// Returns the name, directory ID and stage of an uninitialized member that knows its peers.
fn candidate<'a>(
    observed: &Observed,
    name: &'a MemberName,
) -> Option<(&'a MemberName, String, BootstrapStage)> {
    let uninitialized = observed.member(name).uninitialized()?;
    if !matches!(uninitialized.stage, BootstrapStage::Meeting | BootstrapStage::AwaitsGrant) {
        return None;
    }
    Some((name, uninitialized.directory_id.clone()?, uninitialized.stage))
}
