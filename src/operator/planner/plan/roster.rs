//! The members as the cluster lists them, each with what is known of it from all sides.

use std::collections::BTreeSet;
use std::time::Duration;

use kvorum_core::types::MemberId;

use crate::names::MemberName;
use crate::observed::{Disk, Listed, Observed, Process, ProcessState, Told};
use crate::settings::Settings;

/// A member that lacks no more than this many entries is in step: what a loaded cluster writes
/// in the moments between asking the leader and asking the member.
pub(crate) const IN_STEP_ENTRIES_MAX: u64 = 1_000;

/// An answer older than this says nothing about now.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(10);

/// The list of members, joined with processes, disks and answers.
pub(crate) struct Roster<'a> {
    pub(crate) observed: &'a Observed,
    /// Members that the operator made, in the order of their ordinals.
    pub(crate) seats: Vec<Seat<'a>>,
    /// Members with a peer URL that is not ours.
    pub(crate) foreign: Vec<&'a Listed>,
}

/// One member.
pub(crate) struct Seat<'a> {
    pub(crate) name: MemberName,
    pub(crate) listed: &'a Listed,
    pub(crate) process: Option<&'a Process>,
    /// `None` also when it is lost.
    pub(crate) disk: Option<&'a Disk>,
    /// What it said, if that was lately and by the very member of the list.
    pub(crate) told: Option<&'a Told>,
}

impl<'a> Roster<'a> {
    /// `None` when no member vouches for a list.
    pub(crate) fn of(observed: &'a Observed) -> Option<Self> {
        let list = observed.list()?;
        let mut roster = Roster { observed, seats: Vec::new(), foreign: Vec::new() };
        for listed in &list.members {
            match observed.name_of(listed) {
                Some(name) => roster.seats.push(Seat::of(observed, name, listed)),
                None => roster.foreign.push(listed),
            }
        }
        roster.seats.sort_by(|a, b| a.name.cmp(&b.name));
        Some(roster)
    }

    /// Voters of the list, foreign ones included.
    pub(crate) fn voters(&self) -> usize {
        self.voting_seats().count() + self.foreign_voters().count()
    }

    /// The members that the operator did not make, each with where its peers find it.
    pub(crate) fn foreign_names(&self) -> Vec<String> {
        let named = |listed: &&Listed| format!("{} ({})", listed.called(), listed.peer_urls.join(", "));
        self.foreign.iter().map(named).collect()
    }

    fn foreign_voters(&self) -> impl Iterator<Item = &Listed> {
        self.foreign.iter().copied().filter(|listed| !listed.learner)
    }

    /// How many voters the operator did not make, and how many of them serve, as far as is known.
    pub(crate) fn foreign_votes(&self) -> (usize, usize) {
        let leads = |id| self.observed.told().any(|(_, told)| told.leader == Some(id));
        let serves = |listed: &&Listed| self.has_link(listed.id) || leads(listed.id);
        (self.foreign_voters().count(), self.foreign_voters().filter(serves).count())
    }

    /// The leader is connected to the member, as far as is known.
    pub(crate) fn has_link(&self, id: MemberId) -> bool {
        self.observed.links.as_ref().is_some_and(|links| links.up.contains(&id))
    }

    /// The voters that the servers count when they are asked for a change; `None` when nobody told.
    pub(crate) fn settled_voters(&self) -> Option<BTreeSet<MemberId>> {
        let links = self.observed.links.as_ref()?;
        let voters = self.voting_seats().map(|seat| seat.listed).chain(self.foreign_voters());
        let counts = |id: &MemberId| self.is_leader(*id) || links.settled.contains(id);
        Some(voters.map(|listed| listed.id).filter(counts).collect())
    }

    pub(crate) fn voting_seats(&self) -> impl Iterator<Item = &Seat<'a>> {
        self.seats.iter().filter(|seat| !seat.listed.learner)
    }

    pub(crate) fn learners(&self) -> impl Iterator<Item = &Seat<'a>> {
        self.seats.iter().filter(|seat| seat.listed.learner)
    }

    /// Voters that serve. Foreign ones are not asked; the leader has contact with them or not.
    pub(crate) fn healthy_voters(&self) -> usize {
        let foreign = self.foreign_voters().filter(|listed| self.has_link(listed.id));
        self.voting_seats().filter(|seat| seat.healthy()).count() + foreign.count()
    }

    pub(crate) fn unhealthy_voters(&self) -> Vec<MemberName> {
        self.voting_seats().filter(|seat| !seat.healthy()).map(|seat| seat.name.clone()).collect()
    }

    pub(crate) fn seat(&self, name: &MemberName) -> Option<&Seat<'a>> {
        self.seats.iter().find(|seat| seat.name == *name)
    }

    /// The member that says it leads; the one with the greater log, should two say so.
    pub(crate) fn leader(&self) -> Option<&Seat<'a>> {
        let leading = self.voting_seats().filter(|seat| seat.leads());
        leading.max_by_key(|seat| seat.told.map(|told| told.last))
    }

    pub(crate) fn is_leader(&self, id: MemberId) -> bool {
        self.leader().is_some_and(|leader| leader.listed.id == id)
    }

    /// Whether the member has all but the leader's last few entries. The server promotes a
    /// learner at nine tenths of the leader's log, which for a long log may still be far.
    pub(crate) fn in_step(&self, seat: &Seat<'_>) -> bool {
        let (Some(told), Some(leader)) = (seat.told, self.leader().and_then(|leader| leader.told)) else {
            return false;
        };
        let (has, needs) = (told.applied.0, leader.applied.0);
        has + IN_STEP_ENTRIES_MAX >= needs && has * 10 >= needs * 9
    }

    /// The member to hand leadership to: healthy, in step, not one of `except`; of those the one
    /// with most of the log, then the oldest.
    pub(crate) fn successor(&self, except: &[MemberName]) -> Option<&Seat<'a>> {
        let fit = |seat: &&Seat<'a>| {
            seat.healthy()
                && self.in_step(seat)
                && !except.contains(&seat.name)
                && !self.is_leader(seat.listed.id)
        };
        let mut fit: Vec<_> = self.voting_seats().filter(fit).collect();
        fit.sort_by_key(|seat| (std::cmp::Reverse(seat.told.map(|told| told.last)), seat.name.ordinal()));
        fit.first().copied()
    }
}

impl<'a> Seat<'a> {
    fn of(observed: &'a Observed, name: MemberName, listed: &'a Listed) -> Self {
        let told = observed.told_by(&name);
        let told = told.filter(|told| told.member == listed.id && told.age <= ANSWER_AGE_MAX);
        let disk = observed.disks.get(&name).filter(|disk| !disk.is_lost());
        Seat { process: observed.processes.get(&name), disk, told, listed, name }
    }

    /// It serves, or as a learner follows.
    pub(crate) fn healthy(&self) -> bool {
        self.told.is_some_and(|told| told.healthy)
    }

    /// The life of its disk that had leave to found the cluster.
    pub(crate) fn leave(&self) -> Option<String> {
        self.disk?.mark.as_ref()?.leave.clone()
    }

    /// The attempt at founding for which its disk was made; 0 for one that was not made for any.
    pub(crate) fn attempt(&self) -> u32 {
        self.disk.and_then(|disk| disk.mark.as_ref()).map_or(0, |mark| mark.attempt)
    }

    fn leads(&self) -> bool {
        self.told.is_some_and(|told| told.leader == Some(told.member))
    }

    /// The fields in which its process differs from what is wanted; none without a process.
    pub(crate) fn outdated(&self, wanted: &Settings) -> Vec<String> {
        let Some(process) = self.process else { return Vec::new() };
        let mut fields = outdated(process, wanted);
        fields.extend(process.quota_outdated.then(|| "spec.storage.size".to_owned()));
        fields
    }

    /// Its process runs, whatever the member says.
    pub(crate) fn running(&self) -> bool {
        self.process.is_some_and(|process| process.state == ProcessState::Running)
    }
}

/// The fields in which a process differs from what is wanted.
pub(crate) fn outdated(process: &Process, wanted: &Settings) -> Vec<String> {
    wanted.differences(&process.settings).into_keys().map(str::to_owned).collect()
}
