//! Recreates the volume of an initial member if the volume or its node is gone. The volume holds no data yet, and the
//! member could never start without a new one.

use kvorum_api::{OperationKind, RetentionPolicy};

use super::attempt::{Attempt, granted_directory};

use crate::names::MemberName;
use crate::observed::Observed;
use crate::plan::action::{act, wait};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, Plan, Step};

/// Returns the next step for the first member that needs a new volume. An earlier rule handles the loss of a quorum of
/// the granted volumes, after which a cluster may have been bootstrapped and lost.
pub(super) fn plan(observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let (name, reason) = attempt.names.iter().find_map(|name| Some((name, volume_loss(observed, name)?)))?;
    let kind = OperationKind::Form;
    let wait_for = |on| Some(wait(reason.clone(), Some(on), Some(kind), Some(name)));
    if let Some(pod) = observed.pod(name).filter(|pod| !pod.state.is_terminated()) {
        if pod.state.is_stopping() {
            return wait_for(WaitingOn::Stopping { members: vec![name.clone()] });
        }
        return Some(act(
            Step::Stop { member: name.clone(), basis: Basis::NoQuorum },
            reason,
            kind,
            Some(name),
        ));
    }
    if observed.volume(name)?.is_terminating() {
        return wait_for(WaitingOn::VolumeTerminating { member: name.clone() });
    }
    // A member with a grant may have bootstrapped with the others, unless they all report that they are uninitialized.
    let others = attempt.names.iter().filter(|other| *other != name);
    let silent: Vec<_> =
        others.filter(|other| observed.member(other).uninitialized().is_none()).cloned().collect();
    if granted_directory(observed, name).is_some() && !silent.is_empty() {
        return wait_for(WaitingOn::Starting { members: silent });
    }
    let step = Step::ReleaseVolume { member: name.clone(), policy: RetentionPolicy::Delete };
    Some(act(step, reason, kind, Some(name)))
}

fn volume_loss(observed: &Observed, name: &MemberName) -> Option<Reason> {
    let volume = observed.volume(name)?;
    if volume.is_lost() {
        return Some(Reason::DiskMissing { member: name.clone() });
    }
    let node = observed.stopped_node_of(volume)?.to_owned();
    Some(Reason::InitialMemberNodeGone { member: name.clone(), node })
}
