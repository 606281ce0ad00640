//! The gate for every step that stops a member. The rule that plans the step states a [`Basis`], and this module checks it
//! against the observation. So a mistake in one rule makes the operator wait, instead of costing the quorum or the data.
//!
//! Whatever the basis, only a request for other data deletes the Pod of a voter that has no PVC.

use kvorum_api::NextAction;

use super::action::wait;
use super::ephemeral::stop_loses_data;
use super::safety::{self, quorum};
use crate::advice::Advice;
use crate::assess::assess;
use crate::names::MemberName;
use crate::observed::membership::Membership;
use crate::observed::{Observed, PodState, Volume};
use crate::reason::WaitingOn;
use crate::step::{Basis, Plan, Step};

/// Returns `plan` without the members that must keep running. If none is left to stop, it returns a wait.
pub(super) fn check(observed: &Observed, plan: Plan) -> Plan {
    let (members, basis) = match &plan.step {
        Step::Stop { member, basis } => (std::slice::from_ref(member), *basis),
        Step::Hibernate { members, basis } => (members.as_slice(), *basis),
        _ => return plan,
    };
    let membership = Membership::of(observed);
    let object = |name: &MemberName| objection(observed, membership.as_ref(), name, basis);
    let Some(waiting_on) = members.iter().find_map(object) else { return plan };
    let stoppable: Vec<_> = members.iter().filter(|name| object(name).is_none()).cloned().collect();
    match stoppable.is_empty() {
        true => wait(plan.reason, Some(waiting_on), plan.operation, plan.member.as_ref()),
        false => Plan { step: Step::Hibernate { members: stoppable, basis }, ..plan },
    }
}

/// Returns what the stop must wait for, or `None` if its basis holds.
fn objection(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    name: &MemberName,
    basis: Basis,
) -> Option<WaitingOn> {
    let listed = membership.and_then(|membership| membership.member(name));
    let reported = listed.map_or(observed.member(name).running(), |listed| listed.status);
    if !matches!(basis, Basis::Requested | Basis::WrongVolume) && stop_loses_data(observed, name) {
        let message = format!(
            "{name} has no PVC, so its data ends with its Pod; delete that Pod if you do not need the data"
        );
        return Some(Advice::Reported { action: NextAction::FixPod, message }.into());
    }
    let holds = match basis {
        Basis::Spare => match membership.zip(listed) {
            Some((membership, listed)) => return safety::against_stopping(membership, listed),
            None => false,
        },
        Basis::NotVoter if membership.is_some() => listed.is_none_or(|member| member.listed.learner),
        Basis::NotVoter => reported.is_none_or(|status| status.learner),
        Basis::NotServing => {
            let runs =
                observed.pod(name).is_some_and(|pod| pod.state == PodState::Running && !pod.is_inspect_only);
            !runs || reported.is_none_or(|status| !status.healthy)
        }
        Basis::NoQuorum => membership.is_none(),
        Basis::Requested => {
            observed.hibernates()
                || observed.current_restore().is_some()
                || observed.is_discarding()
                || observed.is_data_loss_confirmed()
                || (observed.accepts_loss() && membership.is_none())
        }
        Basis::WrongVolume => assess(observed).has_stray_pod(name) || observed.foreign_origin(name).is_some(),
        Basis::WithoutTls => return against_losing_data(observed, name),
    };
    #[cfg(test)]
    assert!(holds, "a rule stops {name} as {basis:?}, which it is not");
    (!holds).then_some(WaitingOn::Responses)
}

/// Deleting a Pod ends Velero's restore of its volume, and completes the deletion of a terminating PVC.
fn against_losing_data(observed: &Observed, name: &MemberName) -> Option<WaitingOn> {
    if observed.pod(name)?.file_restore.is_some() {
        return Some(WaitingOn::Pod {
            member: name.clone(),
            detail: "Velero is restoring its files".to_owned(),
        });
    }
    let volume = observed.volume(name).filter(|volume| volume.is_terminating())?;
    let voters = &volume.annotations.as_ref()?.voters;
    let stays = |volume: &Volume| !volume.is_terminating() && !volume.is_lost();
    let remaining =
        voters.iter().filter(|voter| observed.volume(&observed.member_name(**voter)).is_some_and(stays));
    (remaining.count() < quorum(voters.len())).then(|| {
        let message =
            format!("back up the data of {name}, and then delete its Pod; its PVC is Terminating and will be deleted when it stops");
        Advice::Reported { action: NextAction::FixPod, message }.into()
    })
}

#[cfg(test)]
mod tests {
    use kvorum_api::OperationKind;

    use super::*;
    use crate::observed::VolumeState;
    use crate::plan::action::act;
    use crate::reason::Reason;
    use crate::report::tests::look;

    fn stop(observed: &Observed, ordinals: &[u32], basis: Basis) -> Plan {
        let members = ordinals.iter().map(|ordinal| observed.member_name(*ordinal)).collect();
        check(
            observed,
            act(Step::Hibernate { members, basis }, Reason::DataRequiresTls, OperationKind::Maintain, None),
        )
    }

    #[test]
    fn a_voter_is_spare_only_while_the_others_are_a_quorum() {
        assert_eq!(stop(&look(&[]), &[1], Basis::Spare).step.to_string(), "stop db-1 and keep the volumes");
        assert_eq!(stop(&look(&[2]), &[1], Basis::Spare).step, Step::Nothing);
    }

    #[test]
    fn no_other_basis_stops_a_serving_voter() {
        for basis in
            [Basis::NotVoter, Basis::NotServing, Basis::NoQuorum, Basis::Requested, Basis::WrongVolume]
        {
            assert!(std::panic::catch_unwind(|| stop(&look(&[]), &[1], basis)).is_err(), "{basis:?}");
        }
    }

    #[test]
    fn members_without_tls_stop_unless_that_deletes_a_needed_volume() {
        let mut observed = look(&[]);
        let mut stop_after_deleting = |ordinal| {
            observed.volume_mut(&MemberName::new("db", ordinal)).unwrap().state = VolumeState::Terminating;
            stop(&observed, &[0, 1, 2], Basis::WithoutTls)
        };
        assert_eq!(stop_after_deleting(0).step.to_string(), "stop db-0, db-1, db-2 and keep the volumes");
        assert_eq!(stop_after_deleting(1).step.to_string(), "stop db-2 and keep the volumes");
        let advice = stop_after_deleting(2).waiting_on.unwrap().manual_action().unwrap();
        assert!(advice.starts_with("back up the data of db-0"), "{advice}");
    }
}
