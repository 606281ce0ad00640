//! What the operator sees of the model's world, and what the members say.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use kvorum_api::MembershipMode;
use kvorum_core::feature::{FeatureLevel, MemberLevels};
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::{CHECKSUM_OK, Position};
use kvorum_core::types::{LogIndex, MemberId, Release};
use kvorum_core::verdict::Cause;

use super::shared::Shared;
use super::{LAST, SETTLED_AFTER, VolumeFault, World, WorldDisk, WorldProcess, node_of};
use crate::names::MemberName;
use crate::observed::{
    Answer, Disk, DiskFault, DiskMark, DiskState, Guard, Identity, Links, Listed, Measured, MemberList, Node,
    Observed, Process, ProcessState, Registry, Stand, TokenState, Told, Unborn, VolumeHealth,
};
use crate::step::{Birth, Surroundings, Way};

/// What a member says of a disk that is not to be trusted.
const DAMAGE: &str = "a checksum of the log does not fit";

/// What a pass of the operator goes by.
#[derive(Clone)]
pub(in crate::plan::tests) struct Look {
    pub(in crate::plan::tests) seen: Observed,
    pub(in crate::plan::tests) found: Found,
}

/// The very objects that were found.
#[derive(Clone)]
pub(in crate::plan::tests) struct Found {
    pub(in crate::plan::tests) processes: Shared<BTreeMap<MemberName, WorldProcess>>,
    pub(in crate::plan::tests) disks: Shared<BTreeMap<MemberName, WorldDisk>>,
    pub(super) service_made: u32,
}

/// What is not as it should be around the members.
pub(super) enum Drift<'a> {
    Role { member: &'a MemberName, leaving: bool },
    Mark { member: &'a MemberName, mark: &'a DiskMark },
}

impl fmt::Display for Drift<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Role { member, leaving: true } => write!(f, "{member} as leaving"),
            Self::Role { member, leaving: false } => write!(f, "{member} as voter"),
            Self::Mark { member, .. } => write!(f, "the annotations of {member}"),
        }
    }
}

impl Found {
    /// Where clients are led first, then what disks carry.
    pub(super) fn drifts<'a>(&'a self, wanted: &'a Surroundings) -> Vec<Drift<'a>> {
        let stay = self.processes.iter().filter(|(_, process)| !process.state.is_stopping());
        let roles = stay.filter_map(|(member, process)| {
            let leaving = wanted.leaving.contains(member);
            let differs = leaving != process.led_away_since.is_some() && wanted.voters.contains(member);
            differs.then_some(Drift::Role { member, leaving })
        });
        let marks = wanted.marks.iter().filter(|(member, mark)| {
            self.disks.get(member).is_some_and(|disk| disk.state != DiskState::Leaving && disk.mark != **mark)
        });
        roles.chain(marks.map(|(member, mark)| Drift::Mark { member, mark })).collect()
    }
}

impl World {
    /// What the operator would see now.
    pub(in crate::plan::tests) fn look(&mut self) -> Look {
        self.connect();
        let (processes, disks) = (self.processes.clone(), self.disks.clone());
        Look { seen: self.observe(), found: Found { processes, disks, service_made: self.service_made } }
    }

    pub(in crate::plan::tests) fn observe(&self) -> Observed {
        let processes = self.processes.iter().map(|(name, process)| {
            let running = process.state == ProcessState::Running;
            // Without a site, a new member gets its node at once if there is one.
            let is_new =
                process.state.is_starting() && process.birth == Birth::Join && self.data(name).is_none();
            let is_placed =
                is_new && self.has_place(name) && !(self.is_unschedulable && self.is_broken(process));
            let process = Process {
                created: process.created,
                quota_outdated: false,
                restart: process.restart.clone(),
                sidecar_failure: None,
                file_restore: None,
                state: process.state.clone(),
                tried_again: process.tried_again,
                settings: process.settings.clone(),
                holds: process.holds,
                ask_at: running.then(|| Self::addressing().client_url(name)),
                ready: running,
                led_away_since: process.led_away_since,
                node: (running || is_placed).then(|| node_of(name)),
            };
            (name.clone(), process)
        });
        let sees = self.nodes_hidden.is_none();
        let disks = self.disks.iter().map(|(name, disk)| {
            let usable = Disk::usable(disk.is_marked.then(|| disk.mark.clone()));
            (name.clone(), Disk { node: sees.then(|| node_of(name)), state: disk.state, ..usable })
        });
        let nodes = self.disks.keys().filter(|_| sees).map(|name| (node_of(name), self.node(name)));
        let serving = self.processes.iter().filter(|(_, process)| process.state == ProcessState::Running);
        let answers = serving.map(|(name, _)| (name.clone(), self.answer(name)));
        let mut observed = Observed {
            schedules: Ok(Vec::new()),
            declared_storage: None,
            default_tls: None,
            protections: Default::default(),
            omitted_protections: Default::default(),
            space: Default::default(),
            largest_prefixes: None,
            tenants: Default::default(),
            backups: Default::default(),
            replaced_disks: Default::default(),
            ignored_restore: None,
            topology: Default::default(),
            orphaning: false,
            client_endpoint_ready: None,
            start_failures: Default::default(),
            cluster: Identity { name: "db".to_owned(), namespace: "prod".to_owned(), uid: self.uid.clone() },
            generation: 1,
            spec: (*self.spec).clone(),
            deleting: self.deleting,
            status: (*self.status).clone(),
            now: self.now,
            addressing: Self::addressing(),
            processes: processes.collect(),
            disks: disks.collect(),
            nodes: nodes.collect(),
            nodes_hidden: self.nodes_hidden.clone(),
            refused: Default::default(),
            to_move: self.asked_to_move.map(|ordinal| self.name(ordinal).to_string()),
            registry: self.registry(),
            confirmed: self.confirmed.clone(),
            answers: answers.collect(),
            links: self.leader.filter(|_| self.quorate()).map(|_| self.links()),
            measured: self.measured(),
            releases: self.releases(),
            guards: self.guards(),
            volume_health: Default::default(),
            state_errors: Default::default(),
            restart: self.restart.clone(),
            import: Default::default(),
            compared: self.compared.clone(),
            tls: Default::default(),
            auth: Default::default(),
            connection_secrets: Default::default(),
        };
        self.observe_states(&mut observed);
        self.observe_volumes(&mut observed);
        self.observe_site(&mut observed);
        self.observe_verification(&mut observed);
        crate::protection::view(observed)
    }

    /// Adds what the state requests have returned.
    fn observe_states(&self, observed: &mut Observed) {
        for name in observed.answers.keys() {
            if self.unreadable.contains(name) || self.out_of_sight.contains(name) {
                observed.state_errors.insert(name.clone(), "request timed out".to_owned());
            } else if let Some(fault) = self.volume_faults.get(name) {
                let health = match fault {
                    VolumeFault::Damaged => {
                        VolumeHealth { damage: Some(DAMAGE.to_owned()), ..Default::default() }
                    }
                    VolumeFault::Hung => {
                        VolumeHealth { hung_disk: Some(Cause::WalStalled), ..Default::default() }
                    }
                };
                observed.volume_health.insert(name.clone(), health);
            }
        }
    }

    fn releases(&self) -> BTreeMap<MemberName, Release> {
        let tells =
            |process: &WorldProcess| process.state == ProcessState::Running && !self.is_too_old(process);
        let told = self.processes.iter().filter(|(_, process)| tells(process));
        told.map(|(name, process)| (name.clone(), self.release_of(process))).collect()
    }

    /// Whoever runs with the settings by which it was started tells them.
    fn guards(&self) -> BTreeMap<MemberId, Guard> {
        let told = self.processes.iter().filter(|(name, process)| {
            let hidden = self.cut_off.contains(*name) || self.out_of_sight.contains(*name);
            process.state == ProcessState::Running && !process.holds && !hidden
        });
        let guard = |process: &WorldProcess| {
            let managed = process.settings.membership() == MembershipMode::Managed;
            Guard { managed, synced: true }
        };
        told.filter_map(|(name, process)| Some((self.data(name)?, guard(process)))).collect()
    }

    pub(super) fn registry(&self) -> Registry {
        let serving = self.service.as_ref().filter(|service| service.state == ProcessState::Running);
        let held = serving.and_then(|service| service.settings.token());
        let own = held.map(|(_, size)| TokenState::Size(size));
        Registry { service: self.service.clone(), token: own.or_else(|| self.token.clone()) }
    }

    /// As the leader tells them: without itself.
    fn links(&self) -> Links {
        let others = self.connected_since.iter().filter(|(id, _)| Some(**id) != self.leader);
        let settled = others.clone().filter(|(_, since)| self.is_settled(**since));
        Links { up: others.map(|(id, _)| *id).collect(), settled: settled.map(|(id, _)| *id).collect() }
    }

    /// What those that are connected have measured of each other.
    fn measured(&self) -> Vec<Measured> {
        let all = &self.connected_since;
        let pairs = all.iter().flat_map(|from| all.iter().map(move |to| (from, to)));
        let measured = pairs.filter(|((from, _), (to, _))| from != to).map(|((from, one), (to, other))| {
            let connected_for = self.now.duration_since(*one.max(other)).unsigned_abs();
            let (from, to) = (*from, *to);
            Measured {
                from,
                to,
                round_trip: self.round_trip,
                measured_for: self.together_for.unwrap_or(connected_for),
                clock_ahead_micros: 0,
                clock_error: Duration::ZERO,
            }
        });
        measured.collect()
    }

    fn is_settled(&self, since: jiff::Timestamp) -> bool {
        self.now.duration_since(since) >= SETTLED_AFTER
    }

    /// The servers' own rule: so many voters have to have been connected for long enough.
    pub(super) fn settled_voters(&self) -> usize {
        let settled = |listed: &Listed| {
            let since = self.connected_since.get(&listed.id);
            Some(listed.id) == self.leader || since.is_some_and(|since| self.is_settled(*since))
        };
        self.list.iter().filter(|listed| !listed.learner && settled(listed)).count()
    }

    /// Records since when each member has been connected.
    pub(in crate::plan::tests) fn connect(&mut self) {
        let serving: BTreeSet<_> =
            self.list.iter().filter(|listed| self.is_connected(listed)).map(|listed| listed.id).collect();
        self.connected_since.retain(|id, _| serving.contains(id));
        for id in serving {
            self.connected_since.entry(id).or_insert(self.now);
        }
    }

    fn answer(&self, name: &MemberName) -> Answer {
        if self.cut_off.contains(name) || self.out_of_sight.contains(name) {
            return Answer::Silent { detail: "timed out".to_owned() };
        }
        if self.processes.get(name).is_some_and(|process| self.is_broken(process)) {
            return Answer::Silent { detail: "connection refused".to_owned() };
        }
        if self.unfit.contains(name) {
            let position = Some(Box::new(self.position(name))).filter(|_| self.data(name).is_some());
            return Answer::Unfit { fault: DiskFault::Corrupt, detail: DAMAGE.to_owned(), position };
        }
        let process = &self.processes[name];
        if self.is_too_old(process) && self.data(name).is_some() {
            return Answer::TooOld { needs: self.needs.to_string() };
        }
        if process.refuses && self.data(name).is_none() {
            let reason = "no member has started on this disk".to_owned();
            return Answer::Unborn(Unborn { disk: None, stand: Stand::Refused, reason, reason_code: None });
        }
        if process.holds || process.refuses {
            let refused = process.refuses.then(|| "the token is for another disk".to_owned());
            return Answer::Held { position: Box::new(self.position(name)), refused };
        }
        // By its disk it knows who it is, whatever it is called.
        let id = self.data(name);
        let Some(listed) = self.list.iter().find(|listed| Some(listed.id) == id) else {
            return match id {
                // It hears that it was removed, and ends.
                Some(_) => Answer::Silent { detail: "connection refused".to_owned() },
                None => Answer::Unborn(self.unborn(name)),
            };
        };
        let quorate = self.quorate();
        let leader = self.leader.filter(|_| quorate && !self.is_refused_by_peers(process));
        let supported = FeatureLevel::supported_by(self.release_of(process));
        let stored = self.feature_level.min(supported);
        let lag = if self.in_step.contains(&listed.id) { 0 } else { LAST / 2 };
        Answer::Told(Told {
            cluster: self.cluster,
            member: listed.id,
            learner: listed.learner,
            leader,
            healthy: leader.is_some() && !self.has_hung_disk(name),
            version: "3.7.3".to_owned(),
            last: LogIndex(LAST - lag),
            applied: LogIndex(LAST - lag),
            corrupt: false,
            revision: 1,
            no_space: false,
            used_bytes: 0,
            quota_bytes: 0,
            list: (leader.is_some() && !listed.learner)
                .then(|| MemberList { members: (*self.list).clone(), seen: Some(LogIndex(self.changes)) }),
            position: leader.is_none().then(|| Box::new(self.position(name))),
            epoch: Some(self.epoch.clone()),
            feature_level: Some(stored),
            levels: Some(MemberLevels { stored, allowed: supported, supported }),
        })
    }

    /// What a member says whose disk holds nothing of a cluster.
    pub(super) fn unborn(&self, name: &MemberName) -> Unborn {
        let process = &self.processes[name];
        let life = self.disks.get(name).map(|disk| disk.life.clone());
        let says =
            |stand, disk, reason: &str| Unborn { disk, stand, reason: reason.to_owned(), reason_code: None };
        if let Some((code, reason)) = self.refused.get(name) {
            return Unborn { reason_code: Some(*code), ..says(Stand::Refused, life, reason) };
        }
        if process.birth == Birth::Join {
            return says(Stand::Searching, None, "waits for the member list");
        }
        if let Way::Token { url } = &process.way {
            let entries = self.registered.get(url);
            match entries.and_then(|entries| entries.get(name)) {
                None => return says(Stand::Searching, None, "it has yet to register"),
                Some(held) if Some(held) != life.as_ref() => {
                    let refused = says(Stand::Refused, None, "(discovery: found duplicate id)");
                    return Unborn { reason_code: Some(ReasonCode::DiscoveryDuplicateId), ..refused };
                }
                Some(_) if entries.map_or(0, BTreeMap::len) < process.founders => {
                    return says(Stand::Searching, life, "waits until all are registered");
                }
                Some(_) => {}
            }
        }
        let has_leave = life.as_ref().is_some_and(|life| self.leave.contains(life));
        let stand = if has_leave { Stand::Meeting } else { Stand::AwaitsLeave };
        says(stand, life, "waits for leave, or for the others")
    }

    pub(super) fn node(&self, name: &MemberName) -> Node {
        self.nodes.get(name).copied().unwrap_or(Node::Usable)
    }

    /// Where its disk stands.
    pub(super) fn position(&self, name: &MemberName) -> Position {
        let Some((disk, id)) = self.disks.get(name).and_then(|disk| Some((disk, disk.data?))) else {
            return Position { checksum: CHECKSUM_OK.to_owned(), ..Position::default() };
        };
        let readable = self.readable.get(name).copied();
        let log = disk.log.up_to(readable.unwrap_or(disk.log.last));
        // What is committed a member learns with the next entry.
        let (last, committed) = (log.end(), log.at(log.common(&self.log) - 1));
        Position {
            cluster_id: self.cluster.to_string(),
            epoch: disk.epoch.clone(),
            member_id: id.to_string(),
            disk: format!("d{id}"),
            last_term: last.term.0,
            last_index: last.index.0,
            committed_term: committed.term.0,
            committed: committed.index.0,
            terms: log.terms().to_vec(),
            config: log.config().cloned().unwrap_or_else(|| self.config()),
            checksum: if self.unfit.contains(name) { DAMAGE } else { CHECKSUM_OK }.to_owned(),
            salvageable: readable.is_some(),
            ..Position::default()
        }
    }
}
