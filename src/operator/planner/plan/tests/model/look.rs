//! The operator's observation of the model, including the members' responses.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use kvorum_api::MembershipMode;
use kvorum_core::feature::{FeatureLevel, MemberLevels};
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::{CHECKSUM_OK, Position};
use kvorum_core::types::LogIndex;
use kvorum_core::verdict::Cause;

use super::shared::Shared;
use super::{LAST, SETTLED_AFTER, VolumeFault, World, WorldPod, WorldVolume, node_of};
use crate::assess::assess;
use crate::names::MemberName;
use crate::observed::{
    BootstrapStage, DataFault, Guard, Identity, Links, Listed, Measured, Member, MemberList, MemberPod,
    MemberState, Node, Observed, PodState, Probe, Registry, Response, RunningStatus, TokenState,
    Uninitialized, Volume, VolumeAnnotations, VolumeState,
};
use crate::step::{InitialClusterState, OwnedResources, PeerDiscovery};

/// The message of a member whose data is corrupt.
const DAMAGE: &str = "a checksum of the log does not fit";

/// The input of one reconcile.
#[derive(Clone)]
pub(in crate::plan::tests) struct Look {
    pub(in crate::plan::tests) seen: Observed,
    pub(in crate::plan::tests) found: ObservedObjects,
}

/// The model's objects at the time of an observation.
#[derive(Clone)]
pub(in crate::plan::tests) struct ObservedObjects {
    pub(in crate::plan::tests) pods: Shared<BTreeMap<MemberName, WorldPod>>,
    pub(in crate::plan::tests) volumes: Shared<BTreeMap<MemberName, WorldVolume>>,
    pub(super) service_serial: u32,
}

/// A difference between an owned resource and its desired state.
pub(super) enum Drift<'a> {
    Role { member: &'a MemberName, leaving: bool },
    Annotations { member: &'a MemberName, annotations: &'a VolumeAnnotations },
}

impl fmt::Display for Drift<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Role { member, leaving: true } => write!(f, "{member} as leaving"),
            Self::Role { member, leaving: false } => write!(f, "{member} as voter"),
            Self::Annotations { member, .. } => write!(f, "the annotations of {member}"),
        }
    }
}

impl ObservedObjects {
    /// Returns the drifts of the Pods' roles, and then those of the volumes' annotations.
    pub(super) fn drifts<'a>(&'a self, wanted: &'a OwnedResources) -> Vec<Drift<'a>> {
        let stay = self.pods.iter().filter(|(_, pod)| !pod.state.is_stopping());
        let roles = stay.filter_map(|(member, pod)| {
            let leaving = wanted.leaving.contains(member);
            let differs = leaving != pod.left_service_at.is_some() && wanted.voters.contains(member);
            differs.then_some(Drift::Role { member, leaving })
        });
        let volume_annotations = wanted.volume_annotations.iter().filter(|(member, annotations)| {
            self.volumes.get(member).is_some_and(|volume| {
                volume.state != VolumeState::Terminating && volume.annotations != **annotations
            })
        });
        roles
            .chain(volume_annotations.map(|(member, annotations)| Drift::Annotations { member, annotations }))
            .collect()
    }
}

impl World {
    /// Returns what the operator would observe now.
    pub(in crate::plan::tests) fn look(&mut self) -> Look {
        self.connect();
        let pods = self.pods.clone();
        let volumes = self.volumes.clone();
        Look {
            seen: self.observe(),
            found: ObservedObjects { pods, volumes, service_serial: self.service_serial },
        }
    }

    pub(in crate::plan::tests) fn observe(&self) -> Observed {
        let pods = self.pods.iter().map(|(name, pod)| {
            let running = pod.state == PodState::Running;
            // Without a site, a new member gets its node at once if there is one.
            let is_new = pod.state.is_starting()
                && pod.initial_cluster_state == InitialClusterState::Existing
                && self.data(name).is_none();
            let is_placed = is_new && self.can_run(name) && !(self.is_unschedulable && self.is_broken(pod));
            let pod = MemberPod {
                created: pod.created,
                has_default_compaction: true,
                quota_outdated: false,
                restart: pod.restart.clone(),
                sidecar_failure: None,
                file_restore: None,
                state: pod.state.clone(),
                has_restarted: pod.has_restarted,
                settings: pod.settings.clone(),
                is_inspect_only: pod.is_asked_to_hold,
                client_url: running.then(|| Self::addressing().client_url(name)),
                ready: running,
                left_service_at: pod.left_service_at,
                node: (running || is_placed || pod.state.is_stopping()).then(|| node_of(name)),
            };
            (name.clone(), pod)
        });
        let sees_nodes = self.nodes_error.is_none();
        let volumes = self
            .volumes
            .iter()
            .filter(|(_, volume)| !volume.is_ephemeral || volume.state != VolumeState::Lost);
        let volumes = volumes.map(|(name, volume)| {
            let usable = Volume::usable(volume.is_annotated.then(|| volume.annotations.clone()));
            (
                name.clone(),
                Volume {
                    node: sees_nodes.then(|| node_of(name)),
                    state: volume.state,
                    is_ephemeral: volume.is_ephemeral,
                    ..usable
                },
            )
        });
        let nodes = self.volumes.keys().filter(|_| sees_nodes).map(|name| (node_of(name), self.node(name)));
        let mut observed = Observed {
            schedules: Ok(Vec::new()),
            has_read_backups: true,
            missing_key: None,
            declared_storage: None,
            claim_sizes: Default::default(),
            largest_prefixes: None,
            tenants: Default::default(),
            backups: Default::default(),
            topology: Default::default(),
            orphaning: false,
            client_endpoint_ready: None,
            cluster: Identity { name: "db".to_owned(), namespace: "prod".to_owned(), uid: self.uid.clone() },
            generation: 1,
            spec: (*self.spec).clone(),
            deleting: self.deleting,
            last_status: (*self.status).clone(),
            now: self.now,
            addressing: Self::addressing(),
            members: Member::join(pods, volumes),
            nodes: nodes.collect(),
            nodes_error: self.nodes_error.clone(),
            refused: Default::default(),
            rewritten: Default::default(),
            replace_annotation: self.member_to_replace.map(|ordinal| self.name(ordinal).to_string()),
            registry: self.registry(),
            confirmed: self.confirmed.clone(),
            links: (self.leader.is_some() && self.quorate()).then(|| self.links()),
            measured: self.measured(),
            restart: self.restart.clone(),
            predecessor_claim: self.predecessor_claim.clone(),
            is_cut_over: false,
            is_from_subchart: false,
            is_from_export: false,
            import: Default::default(),
            compared: self.compared.clone(),
            tls: Default::default(),
            auth: Default::default(),
            connection_secrets: Default::default(),
        };
        let is_asked =
            |name, pod: &WorldPod| pod.state == PodState::Running && assess(&observed).is_queried(name);
        for (name, pod) in Vec::from_iter(self.pods.iter().filter(|(name, pod)| is_asked(name, pod))) {
            let member = observed.member_mut(name);
            member.status = self.probe_status(name);
            member.state = self.probe_state(name, pod);
        }
        self.observe_volumes(&mut observed);
        self.observe_site(&mut observed);
        self.observe_verification(&mut observed);
        observed
    }

    fn probe_status(&self, name: &MemberName) -> Probe<Response> {
        match self.response(name) {
            Ok(value) => Probe::Ok { value, at: self.now },
            Err(message) => Probe::no_response(message),
        }
    }

    fn probe_state(&self, name: &MemberName, pod: &WorldPod) -> Probe<MemberState> {
        if self.unreadable.contains(name) || self.hidden_from_operator.contains(name) {
            return Probe::no_response("request timed out");
        }
        let mut state = MemberState::default();
        if !self.is_too_old(pod) {
            state.release = Some(self.release_of(pod));
        }
        if !pod.holds && !self.cut_off.contains(name) {
            let managed = pod.settings.membership() == MembershipMode::Managed;
            state.guard = self.data(name).map(|member| Guard { member, managed, synced: true });
        }
        state.is_running = self.volume_faults.contains_key(name);
        match self.volume_faults.get(name) {
            Some(VolumeFault::Damaged) => state.repair.damage = Some(DAMAGE.to_owned()),
            Some(VolumeFault::Hung) => state.verdict = Cause::WalStalled.into(),
            None => {}
        }
        Probe::Ok { value: state, at: self.now }
    }

    pub(super) fn registry(&self) -> Registry {
        let serving = self.service.as_ref().filter(|service| service.state == PodState::Running);
        let token = serving.and_then(|service| service.settings.token());
        let own = token.map(|(_, size)| TokenState::Size(size));
        Registry { service: self.service.clone(), token: own.or_else(|| self.token.clone()) }
    }

    /// Returns the connections that the leader reports, which exclude the leader itself.
    fn links(&self) -> Links {
        let others = self.connected_since.iter().filter(|(id, _)| Some(**id) != self.leader);
        let settled = others.clone().filter(|(_, since)| self.is_settled(**since));
        Links { up: others.map(|(id, _)| *id).collect(), settled: settled.map(|(id, _)| *id).collect() }
    }

    /// Returns the measurements between each pair of connected members.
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
                measured_for: self.connection_age.unwrap_or(connected_for),
                clock_ahead_micros: 0,
                clock_error: Duration::ZERO,
            }
        });
        measured.collect()
    }

    fn is_settled(&self, since: jiff::Timestamp) -> bool {
        self.now.duration_since(since) >= SETTLED_AFTER
    }

    /// Counts the voters that pass the servers' check: the leader, and those that have been connected for long enough.
    pub(super) fn settled_voters(&self) -> usize {
        let settled = |listed: &Listed| {
            let since = self.connected_since.get(&listed.id);
            Some(listed.id) == self.leader || since.is_some_and(|since| self.is_settled(*since))
        };
        self.list.iter().filter(|listed| !listed.learner && settled(listed)).count()
    }

    /// Records since when each member has been connected.
    pub(in crate::plan::tests) fn connect(&mut self) {
        let connected: BTreeSet<_> =
            self.list.iter().filter(|listed| self.is_connected(listed)).map(|listed| listed.id).collect();
        self.connected_since.retain(|id, _| connected.contains(id));
        for id in connected {
            self.connected_since.entry(id).or_insert(self.now);
        }
    }

    fn response(&self, name: &MemberName) -> Result<Response, &'static str> {
        if self.cut_off.contains(name) || self.hidden_from_operator.contains(name) {
            return Err("timed out");
        }
        if self.pods.get(name).is_some_and(|pod| self.is_broken(pod)) {
            return Err("connection refused");
        }
        if self.unfit.contains(name) {
            let position = self.data(name).is_some().then(|| Box::new(self.position(name)));
            return Ok(Response::Unusable { fault: DataFault::Corrupt, detail: DAMAGE.to_owned(), position });
        }
        let pod = &self.pods[name];
        if self.is_too_old(pod) && self.data(name).is_some() {
            return Ok(Response::TooOld { needs: self.needs.to_string() });
        }
        if pod.has_rejected_token && self.data(name).is_none() {
            let reason = "no member has started on this disk".to_owned();
            return Ok(Response::Uninitialized(Uninitialized {
                directory_id: None,
                stage: BootstrapStage::Refused,
                reason,
                reason_code: None,
            }));
        }
        if pod.holds || pod.has_rejected_token {
            let refused = pod.has_rejected_token.then(|| "the token is for another disk".to_owned());
            return Ok(Response::Held { position: Box::new(self.position(name)), refused });
        }
        // A member gets its ID from its volume, not from its name.
        let id = self.data(name);
        let Some(listed) = self.list.iter().find(|listed| Some(listed.id) == id) else {
            return match id {
                // The member learns that it was removed, and exits.
                Some(_) => Err("connection refused"),
                None => Ok(Response::Uninitialized(self.uninitialized(name))),
            };
        };
        let quorate = self.quorate();
        let leader = if quorate && !self.is_refused_by_peers(pod) { self.leader } else { None };
        let supported = FeatureLevel::supported_by(self.release_of(pod));
        let stored = self.feature_level.min(supported);
        let lag = if self.in_sync.contains(&listed.id) { 0 } else { LAST / 2 };
        Ok(Response::Running(RunningStatus {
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
            has_https_peer_urls: crate::tls::is_https(listed),
            feature_level: Some(stored),
            levels: Some(MemberLevels { stored, allowed: supported, supported }),
        }))
    }

    /// Returns the response of a member whose volume has no cluster data.
    pub(super) fn uninitialized(&self, name: &MemberName) -> Uninitialized {
        let pod = &self.pods[name];
        let directory_id = self.volumes.get(name).map(|volume| volume.directory_id.clone());
        let response = |stage, directory_id, reason: &str| Uninitialized {
            directory_id,
            stage,
            reason: reason.to_owned(),
            reason_code: None,
        };
        if let Some((code, reason)) = self.refused.get(name) {
            return Uninitialized {
                reason_code: Some(*code),
                ..response(BootstrapStage::Refused, directory_id, reason)
            };
        }
        if pod.initial_cluster_state == InitialClusterState::Existing {
            return response(BootstrapStage::Searching, None, "waits for the member list");
        }
        if let PeerDiscovery::Token { url } = &pod.discovery {
            let entries = self.registered.get(url);
            match entries.and_then(|entries| entries.get(name)) {
                None => return response(BootstrapStage::Searching, None, "it has yet to register"),
                Some(registered) if Some(registered) != directory_id.as_ref() => {
                    let refused = response(BootstrapStage::Refused, None, "(discovery: found duplicate id)");
                    return Uninitialized { reason_code: Some(ReasonCode::DiscoveryDuplicateId), ..refused };
                }
                Some(_) if entries.map_or(0, BTreeMap::len) < pod.initial_members => {
                    return response(
                        BootstrapStage::Searching,
                        directory_id,
                        "waits until all are registered",
                    );
                }
                Some(_) => {}
            }
        }
        let has_grant = directory_id.as_ref().is_some_and(|directory_id| self.grants.contains(directory_id));
        let stage = if has_grant { BootstrapStage::Meeting } else { BootstrapStage::AwaitsGrant };
        response(stage, directory_id, "waits for leave, or for the others")
    }

    pub(super) fn node(&self, name: &MemberName) -> Node {
        self.nodes.get(name).copied().unwrap_or(Node::Usable)
    }

    /// Returns the log position of the member's volume.
    pub(super) fn position(&self, name: &MemberName) -> Position {
        let Some((volume, id)) = self.volumes.get(name).and_then(|volume| Some((volume, volume.data?)))
        else {
            let disk = self.volumes.get(name).map(|volume| volume.directory_id.clone()).unwrap_or_default();
            return Position { disk, checksum: CHECKSUM_OK.to_owned(), ..Position::default() };
        };
        let readable = self.readable.get(name).copied();
        let log = volume.log.up_to(readable.unwrap_or(volume.log.last));
        // A member learns that an entry is committed only with the next entry.
        let last = log.end();
        let committed = log.at(log.common(&self.log) - 1);
        Position {
            cluster_id: self.cluster.to_string(),
            epoch: volume.epoch.clone(),
            member_id: id.to_string(),
            // A grant names the directory until the cluster ID is recorded. A recovery token needs a hexadecimal ID.
            disk: volume.annotations.cluster_id.map_or(volume.directory_id.clone(), |_| format!("d{id}")),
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
