//! What befalls the operator once, in one of its passes.

use super::Pass;
use crate::observed::{Answer, Observed, Service};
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
    Disks,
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
    Mishap::Sees(Stale::Disks, 1),
    Mishap::Sees(Stale::Disks, 3),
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
    pub(super) fn pass(self, world: &mut World, passes: &[Pass]) -> Option<Option<Plan>> {
        let (now, before) = passes.split_last()?;
        let since = |ago: usize| before.len().checked_sub(ago).map(|at| &before[at..]);
        let acts = |pass: &&Pass| pass.plan.step != Step::Nothing;
        let plan = match self {
            Mishap::Dies(_) | Mishap::AsksAgain if !acts(&now) => return None,
            Mishap::Dies(hundredths) => world.pass(f64::from(hundredths) / 100.0, true),
            Mishap::AsksAgain => {
                let plan = world.pass(1.0, true);
                world.perform_late(&plan, &now.look);
                plan
            }
            Mishap::Sleeps => return Some(None),
            Mishap::Sees(stale, ago) => world.pass_seeing(&stale.mixed(&now.look, since(ago)?)?),
            Mishap::Wakes(ago) => {
                let then = since(ago)?.first().filter(acts)?;
                world.perform_late(&then.plan, &then.look);
                world.pass(1.0, true)
            }
        };
        Some(Some(plan))
    }
}

impl Stale {
    /// What is seen now, but for this, which is as it was after the first of these passes. `None` when that is no
    /// different, or the operator has written something of the kind in a later one.
    fn mixed(self, now: &Look, since: &[Pass]) -> Option<Look> {
        let (first, later) = since.split_first()?;
        let (then, mut mixed) = (&first.after, now.clone());
        let differs = match self {
            Stale::Processes => {
                let written = |pass: &Pass| pass.look.found.processes != pass.after.found.processes;
                mixed.seen.processes.clone_from(&then.seen.processes);
                mixed.found.processes = then.found.processes.clone();
                mixed.seen.processes != now.seen.processes && !later.iter().any(written)
            }
            Stale::Disks => {
                let written = |pass: &Pass| pass.look.found.disks != pass.after.found.disks;
                mixed.seen.disks.clone_from(&then.seen.disks);
                mixed.found.disks = then.found.disks.clone();
                mixed.seen.disks != now.seen.disks && !later.iter().any(written)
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
    let asked = seen.processes.iter().filter(|(_, process)| process.ask_at.is_some());
    let silent = || Answer::Silent { detail: "connection refused".to_owned() };
    let answers =
        asked.map(|(name, _)| (name.clone(), seen.answers.get(name).cloned().unwrap_or_else(silent)));
    seen.answers = answers.collect();
    let told: Vec<_> = seen.told().map(|(_, told)| (told.member, told.leader)).collect();
    let tells = |id| told.iter().any(|(member, _)| *member == id);
    seen.guards.retain(|id, _| tells(*id));
    seen.measured.retain(|measured| tells(measured.from));
    seen.releases.retain(|name, _| seen.answers.contains_key(name));
    if !told.iter().any(|(member, leader)| *leader == Some(*member)) {
        (seen.links, seen.compared) = (None, None);
    }
}
