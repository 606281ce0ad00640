//! What befalls the operator once, in one of its passes.

use super::Reconciliation;
use crate::observed::{Observed, Probe, Service};
use crate::plan::tests::model::{Look, World};
use crate::step::{Plan, Step};

#[derive(Clone, Copy, Debug)]
pub(super) enum Mishap {
    /// It dies when so much of its step is done, in hundredths; its status is written.
    Dies(u8),
    /// What it asked for was done, it was told otherwise, and it asks again.
    AsksAgain,
    /// The event that should have woken it was lost.
    Sleeps,
    /// It sees this as it was so many passes ago.
    Sees(Stale, usize),
    /// It made its plan known so many passes ago, slept while another one worked, and performs it now.
    Wakes(usize),
}

/// What an API server may list as it was; never older than what the operator itself has written last. The resource and
/// the Pod of the discovery service are read as they are, and members are asked; but only those are asked that are seen
/// to run. Of disruption budgets nothing is read but whether they are as they should be.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stale {
    Processes,
    Volumes,
    Nodes,
    Services,
}

/// No step of any scenario takes more than ten calls.
pub(super) const MISHAPS: [Mishap; 22] = [
    Mishap::Dies(0),
    Mishap::Dies(10),
    Mishap::Dies(20),
    Mishap::Dies(30),
    Mishap::Dies(40),
    Mishap::Dies(50),
    Mishap::Dies(60),
    Mishap::Dies(70),
    Mishap::Dies(80),
    Mishap::Dies(90),
    Mishap::AsksAgain,
    Mishap::Sleeps,
    Mishap::Sees(Stale::Processes, 1),
    Mishap::Sees(Stale::Processes, 3),
    Mishap::Sees(Stale::Volumes, 1),
    Mishap::Sees(Stale::Volumes, 3),
    Mishap::Sees(Stale::Nodes, 1),
    Mishap::Sees(Stale::Nodes, 3),
    Mishap::Sees(Stale::Services, 1),
    Mishap::Wakes(1),
    Mishap::Wakes(3),
    Mishap::Wakes(9),
];

impl Mishap {
    /// The last of these passes, in which it happens: its plan, if there was one. `None` when the mishap would change
    /// nothing.
    pub(super) fn reconcile(self, world: &mut World, reconciles: &[Reconciliation]) -> Option<Option<Plan>> {
        let (now, before) = reconciles.split_last()?;
        let since = |ago: usize| before.len().checked_sub(ago).map(|at| &before[at..]);
        let acts = |reconcile: &&Reconciliation| reconcile.plan.step != Step::Nothing;
        let plan = match self {
            Mishap::Dies(_) | Mishap::AsksAgain if !acts(&now) => return None,
            Mishap::Dies(hundredths) => world.reconcile(f64::from(hundredths) / 100.0, true),
            Mishap::AsksAgain => {
                let plan = world.reconcile(1.0, true);
                world.perform_late(&plan, &now.look);
                plan
            }
            Mishap::Sleeps => return Some(None),
            Mishap::Sees(stale, ago) => world.reconcile_seeing(&stale.mixed(&now.look, since(ago)?)?),
            Mishap::Wakes(ago) => {
                let then = since(ago)?.first().filter(acts)?;
                world.perform_late(&then.plan, &then.look);
                world.reconcile(1.0, true)
            }
        };
        Some(Some(plan))
    }
}

impl Stale {
    /// What is seen now, but for this, which is as it was after the first of these passes. `None` when that is no
    /// different, or the operator has written something of the kind in a later one.
    fn mixed(self, now: &Look, since: &[Reconciliation]) -> Option<Look> {
        let (first, later) = since.split_first()?;
        let (then, mut mixed) = (&first.after, now.clone());
        let differs = match self {
            Stale::Processes => {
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
            // The answer to a deletion does not tell how new it is.
            Stale::Services => {
                let is_gone = now.seen.registry.service.is_none();
                mixed.seen.registry.service = Some(Service::only_named());
                is_gone && first.look.seen.registry.service.is_some()
            }
        };
        ask_who_is_seen(&mut mixed.seen);
        differs.then_some(mixed)
    }
}

/// Nobody asks a member whose process is not listed, nor does one answer that is listed and gone. What is told of
/// others is told by members that were asked.
fn ask_who_is_seen(seen: &mut Observed) {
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
    let status: Vec<_> = seen.running().map(|(_, status)| (status.member, status.leader)).collect();
    let tells = |id| status.iter().any(|(member, _)| *member == id);
    seen.measured.retain(|measured| tells(measured.from));
    if !status.iter().any(|(member, leader)| *leader == Some(*member)) {
        (seen.links, seen.compared) = (None, None);
    }
}
