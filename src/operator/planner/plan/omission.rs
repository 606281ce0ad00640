//! Stops all work while the spec omits a section that protects the data. See [`crate::protection`].

use std::collections::BTreeMap;

use kvorum_api::{NextAction, OperationKind};

use super::action::{act, wait};
use crate::advice::Advice;
use crate::observed::Observed;
use crate::protection::{advise, describe_omission};
use crate::reason::Reason;
use crate::step::{Plan, Step};

/// Records the omission on the volumes, so that it outlasts a rollback of the operator, and then waits for the user.
pub(super) fn plan(observed: &Observed) -> Option<Plan> {
    let reason = Reason::ProtectionOmitted { detail: describe_omission(observed)? };
    let mut volume_annotations = BTreeMap::new();
    for (name, volume) in observed.volumes().filter(|(_, volume)| !volume.is_terminating()) {
        if let Some(annotations) = &volume.annotations
            && !annotations.retired
            && !annotations.protections.is_omitted
        {
            let mut annotations = annotations.clone();
            annotations.protections.is_omitted = true;
            volume_annotations.insert(name.clone(), annotations);
        }
    }
    if !volume_annotations.is_empty() {
        return Some(act(Step::Annotate { volume_annotations }, reason, OperationKind::Maintain, None));
    }
    let advice = Advice::Reported { action: NextAction::StateProtection, message: advise(observed) };
    Some(wait(reason, Some(advice.into()), None, None))
}
