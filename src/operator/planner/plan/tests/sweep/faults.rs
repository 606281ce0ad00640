//! The faults that hit the operator in one reconcile.

use super::Reconciliation;
use crate::observed::{Observed, Probe, Service};
use crate::plan::tests::model::{Look, World};
use crate::step::{Plan, Step};

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// The operator writes its status, and crashes after this percentage of its step.
    Crash(u8),
    /// The step takes effect but appears to fail, so the operator repeats it.
    RepeatStep,
    /// The watch event that should trigger the reconcile is lost.
    MissEvent,
    /// The operator sees these objects as they were this many reconciles ago.
    StaleList(Stale, usize),
    /// The operator published a plan this many reconciles ago, was suspended while another operator worked, and
    /// performs the step now.
    ResumeOldStep(usize),
}

/// The objects of which the API server may return a stale list. A list is never older than the operator's last write.
///
/// The resource and the discovery service's Pod are always current. So are the members' responses, but the operator
/// asks only members whose Pods it sees running. Of a PodDisruptionBudget it reads only whether it has drifted.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stale {
    Pods,
    Volumes,
    Nodes,
    Services,
}

/// No step of any scenario takes more than ten calls.
pub(super) const FAULTS: [Fault; 22] = [
    Fault::Crash(0),
    Fault::Crash(10),
    Fault::Crash(20),
    Fault::Crash(30),
    Fault::Crash(40),
    Fault::Crash(50),
    Fault::Crash(60),
    Fault::Crash(70),
    Fault::Crash(80),
    Fault::Crash(90),
    Fault::RepeatStep,
    Fault::MissEvent,
    Fault::StaleList(Stale::Pods, 1),
    Fault::StaleList(Stale::Pods, 3),
    Fault::StaleList(Stale::Volumes, 1),
    Fault::StaleList(Stale::Volumes, 3),
    Fault::StaleList(Stale::Nodes, 1),
    Fault::StaleList(Stale::Nodes, 3),
    Fault::StaleList(Stale::Services, 1),
    Fault::ResumeOldStep(1),
    Fault::ResumeOldStep(3),
    Fault::ResumeOldStep(9),
];

impl Fault {
    /// Repeats the last of `reconciles` with this fault. Returns `None` if the fault would change nothing, and
    /// `Some(None)` if the reconcile is skipped.
    pub(super) fn reconcile(self, world: &mut World, reconciles: &[Reconciliation]) -> Option<Option<Plan>> {
        let (now, before) = reconciles.split_last()?;
        let since = |ago: usize| before.len().checked_sub(ago).map(|at| &before[at..]);
        let acts = |reconcile: &&Reconciliation| reconcile.plan.step != Step::Nothing;
        let plan = match self {
            Fault::Crash(_) | Fault::RepeatStep if !acts(&now) => return None,
            Fault::Crash(percent) => world.reconcile(f64::from(percent) / 100.0, true),
            Fault::RepeatStep => {
                let plan = world.reconcile(1.0, true);
                world.perform_late(&plan, &now.look);
                plan
            }
            Fault::MissEvent => return Some(None),
            Fault::StaleList(stale, ago) => world.reconcile_seeing(&stale.mixed(&now.look, since(ago)?)?),
            Fault::ResumeOldStep(ago) => {
                let then = since(ago)?.first().filter(acts)?;
                world.perform_late(&then.plan, &then.look);
                world.reconcile(1.0, true)
            }
        };
        Some(Some(plan))
    }
}

impl Stale {
    /// Returns the observation `now`, with these objects as they were after the first reconcile in `since`. Returns
    /// `None` if that makes no difference, or if the operator has written such an object in a later reconcile.
    fn mixed(self, now: &Look, since: &[Reconciliation]) -> Option<Look> {
        let (first, later) = since.split_first()?;
        let then = &first.after;
        let mut mixed = now.clone();
        let differs = match self {
            Stale::Pods => {
                let written =
                    |reconcile: &Reconciliation| reconcile.look.found.pods != reconcile.after.found.pods;
                let differs = mixed.seen.copy_part(&then.seen, |member| &mut member.pod);
                mixed.found.pods = then.found.pods.clone();
                differs && !later.iter().any(written)
            }
            Stale::Volumes => {
                let written = |reconcile: &Reconciliation| {
                    reconcile.look.found.volumes != reconcile.after.found.volumes
                };
                let differs = mixed.seen.copy_part(&then.seen, |member| &mut member.volume);
                mixed.found.volumes = then.found.volumes.clone();
                differs && !later.iter().any(written)
            }
            Stale::Nodes => {
                mixed.seen.nodes.clone_from(&then.seen.nodes);
                mixed.seen.nodes != now.seen.nodes
            }
            // The response to a deletion does not show how recent it is.
            Stale::Services => {
                let is_gone = now.seen.registry.service.is_none();
                mixed.seen.registry.service = Some(Service::without_pod());
                is_gone && first.look.seen.registry.service.is_some()
            }
        };
        align_responses(&mut mixed.seen);
        differs.then_some(mixed)
    }
}

/// Makes the responses consistent with the listed Pods. The operator does not ask a member whose Pod is not listed, and
/// a listed Pod that is gone does not respond. Reports about peers come only from members that respond.
fn align_responses(seen: &mut Observed) {
    for member in seen.members.values_mut() {
        if member.client_url().is_none() {
            (member.status, member.state) = (Probe::NotAsked, Probe::NotAsked);
        } else if member.status == Probe::NotAsked {
            member.status = Probe::no_response("connection refused");
        }
        if member.running().is_none()
            && let Some(state) = member.state.value_mut()
        {
            state.guard = None;
        }
    }
    let running: Vec<_> = seen.running().map(|(_, status)| (status.member, status.leader)).collect();
    let responds = |id| running.iter().any(|(member, _)| *member == id);
    seen.measured.retain(|measured| responds(measured.from));
    if !running.iter().any(|(member, leader)| *leader == Some(*member)) {
        (seen.links, seen.compared) = (None, None);
    }
}
