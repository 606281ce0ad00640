//! Founders whose disk is gone, by itself or with its node. Such a disk holds nothing yet, so it is made again
//! where there is room; nothing else would ever have the member start.

use kvorum_api::{OperationKind, RetentionPolicy};

use super::attempt::{Attempt, granted_directory};

use crate::names::MemberName;
use crate::observed::Observed;
use crate::plan::action::{act, wait};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Plan, Step};

/// The next step towards another disk for the first founder that needs one. Too many that had leave are
/// no matter here: then it is told that the cluster may have been formed and lost.
pub(super) fn plan(observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let (name, reason) = attempt.names.iter().find_map(|name| Some((name, gone(observed, name)?)))?;
    let kind = OperationKind::Form;
    let waits = |on| Some(wait(reason.clone(), Some(on), Some(kind), Some(name)));
    if let Some(pod) = observed.pod(name).filter(|pod| !pod.state.is_terminated()) {
        if pod.state.is_stopping() {
            return waits(WaitingOn::Stopping { members: vec![name.clone()] });
        }
        return Some(act(Step::Stop { member: name.clone() }, reason, kind, Some(name)));
    }
    if observed.volume(name)?.is_terminating() {
        return waits(WaitingOn::VolumeTerminating { member: name.clone() });
    }
    // Whoever had leave may have formed the cluster with the others, unless these say that they have not.
    let others = attempt.names.iter().filter(|other| *other != name);
    let silent: Vec<_> =
        others.filter(|other| observed.member(other).uninitialized().is_none()).cloned().collect();
    if granted_directory(observed, name).is_some() && !silent.is_empty() {
        return waits(WaitingOn::Starting { members: silent });
    }
    let step = Step::ReleaseVolume { member: name.clone(), policy: RetentionPolicy::Delete };
    Some(act(step, reason, kind, Some(name)))
}

fn gone(observed: &Observed, name: &MemberName) -> Option<Reason> {
    let volume = observed.volume(name)?;
    if volume.is_lost() {
        return Some(Reason::DiskMissing { member: name.clone() });
    }
    let node = observed.gone_with(volume)?.to_owned();
    Some(Reason::InitialMemberNodeGone { member: name.clone(), node })
}
