//! A model of the planner's environment: the platform, the volumes and the servers. The servers enforce strict
//! reconfiguration checks, and the model asserts its invariants at every step.

mod ephemeral;
mod export;
mod key;
mod logs;
mod look;
pub(super) mod loss;
mod lost;
mod faults;
mod reconcile;
mod perform;
mod policy;
mod rest;
mod shared;
mod site;
pub(super) mod stores;
mod user;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::SignedDuration;

pub(super) use self::export::Target;
use self::logs::Log;
pub(super) use self::look::Look;
pub(super) use self::policy::Kind;
use self::policy::Policy;
pub(super) use self::reconcile::Decision;
use self::shared::Shared;
use self::site::NodeName;
pub(super) use self::site::Site;
use crate::names::{Addressing, MemberName};
use crate::observed::{
    Avoid, BootstrapStage, Compared, Confirmed, Listed, Node, PodState, Service, TokenState,
    VolumeAnnotations, VolumeState,
};
use crate::plan::safety::quorum;
use crate::report::Event;
use crate::settings::Settings;
use crate::step::{InitialClusterState, PeerDiscovery};
use kvorum_api::{KvorumClusterSpec, KvorumClusterStatus};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId, Release, Term};

pub(super) const CLUSTER: ClusterId = ClusterId(0xc1);

/// The servers count a member as settled after this long. See `membership::rules::HEALTH_INTERVAL`.
const SETTLED_AFTER: SignedDuration = SignedDuration::from_secs(5);

/// The leader's last log index. It is constant, because the model has no load.
const LAST: u64 = 50_000;

/// The state of the model.
#[derive(Clone, PartialEq)]
pub(super) struct World {
    pub(super) spec: Shared<KvorumClusterSpec>,
    pub(super) uid: String,
    /// The resource is being deleted.
    pub(super) deleting: bool,
    pub(super) status: Shared<KvorumClusterStatus>,
    pub(super) volumes: Shared<BTreeMap<MemberName, WorldVolume>>,
    pub(super) pods: Shared<BTreeMap<MemberName, WorldPod>>,
    pub(super) cluster: ClusterId,
    /// The number of membership changes. It stands in for the log index of the last change.
    changes: u64,
    /// The member lists of past epochs.
    pub(super) old_lists: Shared<Vec<(Epoch, Vec<Listed>)>>,
    /// Exactly the entries that were acknowledged to clients.
    pub(super) log: Log,
    /// The term of the last leader.
    term: Term,
    /// The recovery epoch of the listed members.
    pub(super) epoch: Epoch,
    /// The user's confirmations.
    pub(super) confirmed: Confirmed,
    /// The committed membership. It is empty until the cluster is bootstrapped.
    pub(super) list: Shared<Vec<Listed>>,
    pub(super) leader: Option<MemberId>,
    /// Learners that have caught up, and every voter.
    in_sync: BTreeSet<MemberId>,
    /// When each member connected to its peers.
    connected_since: BTreeMap<MemberId, jiff::Timestamp>,
    next_id: u64,
    /// The ordinals whose volumes have ever held data.
    used: Shared<BTreeSet<u32>>,
    /// The ordinal of the member that the user has asked to replace.
    pub(super) member_to_replace: Option<u32>,
    /// Members that run, but that neither their peers nor the operator can reach.
    pub(super) cut_off: BTreeSet<MemberName>,
    /// Members that their peers can reach, but the operator cannot.
    pub(super) hidden_from_operator: BTreeSet<MemberName>,
    /// Serving members that were added by hand.
    pub(super) unmanaged: BTreeSet<MemberId>,
    /// The connection age that members report. If `None`, they report the real age.
    pub(super) connection_age: Option<Duration>,
    /// The result of the leader's comparison of the members' data.
    pub(super) compared: Option<Compared>,
    /// The round-trip time between any two members.
    pub(super) round_trip: Duration,
    /// The state of the node that each member's volume is bound to. A node without an entry is usable.
    pub(super) nodes: BTreeMap<MemberName, Node>,
    pub(super) site: Option<Site>,
    pub(super) policy: Option<Box<Policy>>,
    /// The budget's `minAvailable`, if the operator has to apply it. Otherwise it is always up to date.
    applied_budget: Option<u32>,
    /// Why the operator cannot read nodes.
    pub(super) nodes_error: Option<String>,
    /// Members that never catch up.
    pub(super) slow: BTreeSet<MemberName>,
    /// Members whose Pods never finish terminating, as on a dead node.
    pub(super) stuck: BTreeSet<MemberName>,
    /// Members that report corrupt data.
    pub(super) unfit: BTreeSet<MemberName>,
    /// The faults that running members report about their volumes.
    pub(super) volume_faults: BTreeMap<MemberName, VolumeFault>,
    /// Members whose state request fails, although they respond over gRPC.
    pub(super) unreadable: BTreeSet<MemberName>,
    /// The value of the annotation `kvorum.dev/restart`.
    pub(super) restart: Option<String>,
    /// The PVC of the etcd that the cluster replaces, if it exists.
    pub(super) predecessor_claim: Option<String>,
    /// The last readable log index of each member in `unfit` whose log is partly readable.
    pub(super) readable: BTreeMap<MemberName, u64>,
    /// A Pod with these settings never serves. By default, it fails repeatedly.
    pub(super) broken: Option<Settings>,
    /// A Pod with the `broken` settings runs, but does not respond.
    pub(super) hangs: bool,
    /// A Pod with the `broken` settings fits on no node.
    pub(super) is_unschedulable: bool,
    /// The disks are so slow that a candidate needs this election timeout.
    pub(super) election_ms_min: i32,
    /// If set, members have PVCs, and no volume is or can become larger than this.
    pub(super) volume_bytes_max: Option<u64>,
    pub(super) used_bytes: i64,
    /// The release that Pods with these settings run.
    pub(super) releases: Vec<(Settings, Release)>,
    /// The oldest release that can read the data on the volumes.
    pub(super) needs: Release,
    /// The cluster's feature level. Peers refuse a member whose release does not support it.
    pub(super) feature_level: FeatureLevel,
    /// The release of Pods whose settings are not in `releases`.
    pub(super) default_release: Release,
    /// The last serial number given to a volume, a data directory or a Pod.
    last_serial: u32,
    /// The IDs of the data directories whose members have a bootstrap grant in memory.
    grants: Shared<BTreeSet<String>>,
    /// For each discovery token, the registered members and the IDs of their data directories.
    pub(super) registered: BTreeMap<String, BTreeMap<MemberName, String>>,
    /// The operator's own discovery service.
    pub(super) service: Option<Service>,
    /// The serial number of the discovery service's Pod.
    service_serial: u32,
    /// The platform creates the initial members one by one instead of all at once.
    pub(super) on_one_machine: bool,
    /// What an external discovery service reports about the token.
    pub(super) token: Option<TokenState>,
    /// The permanent bootstrap errors that members report.
    pub(super) refused: BTreeMap<MemberName, (ReasonCode, String)>,
    /// The operator acts on a stale observation, so the servers may reject its requests.
    is_observation_stale: bool,
    pub(super) now: jiff::Timestamp,
    /// The operator reconciles before any time passes. The state key then ignores member timers that have just started.
    pub(super) is_watched: bool,
    /// The state key ignores the order in which the members were created.
    pub(super) ignores_order: bool,
    /// Clients stop writing after the last fault, because differences between logs matter only if quorum is lost later.
    pub(super) stops_writes_after_faults: bool,
    /// How far each reconcile advances `now`.
    seconds_per_reconcile: i64,
    /// Everything that has happened while `is_recorded` was set, in order.
    pub(super) history: Vec<String>,
    /// The event of the last reconcile, if `is_recorded` is set.
    pub(super) event: Option<Event>,
    pub(super) is_recorded: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum VolumeFault {
    /// The member serves while it repairs its files from a peer.
    Damaged,
    /// The member stays connected to its peers, but takes no entries and serves nothing.
    Hung,
}

#[derive(Clone, PartialEq)]
pub(super) struct WorldVolume {
    /// Distinguishes it from other objects that have had the same name.
    serial: u32,
    pub(super) annotations: VolumeAnnotations,
    /// Whether the PVC has `annotations`. A hand-made one does not.
    pub(super) is_annotated: bool,
    pub(super) requested_bytes: u64,
    is_ephemeral: bool,
    /// The ID of the member whose data it contains.
    data: Option<MemberId>,
    /// Changes when the volume is wiped.
    directory_id: String,
    epoch: Epoch,
    pub(super) log: Log,
    pub(super) state: VolumeState,
    /// The node of the site that the volume is bound to.
    node: Option<NodeName>,
}

#[derive(Clone, PartialEq)]
pub(super) struct WorldPod {
    /// Distinguishes it from other objects that have had the same name.
    serial: u32,
    pub(super) state: PodState,
    has_restarted: bool,
    pub(super) created: Option<jiff::Timestamp>,
    pub(super) settings: Settings,
    pub(super) holds: bool,
    /// What its annotation says. A member without a PVC follows that when it restarts.
    pub(super) is_asked_to_hold: bool,
    token: Option<String>,
    /// The member has rejected its recovery token, and runs only to report that.
    has_rejected_token: bool,
    initial_cluster_state: InitialClusterState,
    discovery: PeerDiscovery,
    initial_members: usize,
    /// Its node on the site.
    pub(super) node: Option<NodeName>,
    avoid: Shared<Avoid>,
    left_service_at: Option<jiff::Timestamp>,
    restart: Option<String>,
}

impl World {
    pub(super) fn new(replicas: i32) -> Self {
        let mut spec = KvorumClusterSpec { replicas, ..KvorumClusterSpec::default() };
        // Most scenarios are about members, and the model's clusters start at a feature level without TLS.
        spec.bootstrap.plaintext = true;
        Self {
            spec: spec.into(),
            uid: "uid-1".to_owned(),
            deleting: false,
            status: Shared::default(),
            volumes: Shared::default(),
            pods: Shared::default(),
            cluster: CLUSTER,
            changes: 0,
            old_lists: Shared::default(),
            log: Log::plain(),
            term: Term(1),
            epoch: Epoch::default(),
            confirmed: Confirmed::default(),
            list: Shared::default(),
            leader: None,
            in_sync: BTreeSet::new(),
            connected_since: BTreeMap::new(),
            next_id: 1,
            used: Shared::default(),
            member_to_replace: None,
            cut_off: BTreeSet::new(),
            hidden_from_operator: BTreeSet::new(),
            unmanaged: BTreeSet::new(),
            connection_age: Some(Duration::from_secs(600)),
            compared: None,
            round_trip: Duration::from_millis(1),
            nodes: BTreeMap::new(),
            site: None,
            policy: None,
            applied_budget: None,
            nodes_error: None,
            slow: BTreeSet::new(),
            stuck: BTreeSet::new(),
            unfit: BTreeSet::new(),
            volume_faults: BTreeMap::new(),
            unreadable: BTreeSet::new(),
            restart: None,
            predecessor_claim: None,
            readable: BTreeMap::new(),
            broken: None,
            hangs: false,
            is_unschedulable: false,
            election_ms_min: 0,
            volume_bytes_max: None,
            used_bytes: 0,
            releases: Vec::new(),
            needs: Release::default(),
            feature_level: FeatureLevel::BASE,
            default_release: Release::own(),
            last_serial: 0,
            grants: Shared::default(),
            registered: BTreeMap::new(),
            service: None,
            service_serial: 0,
            on_one_machine: false,
            token: None,
            refused: BTreeMap::new(),
            now: jiff::Timestamp::UNIX_EPOCH,
            is_watched: false,
            ignores_order: false,
            stops_writes_after_faults: false,
            is_observation_stale: false,
            seconds_per_reconcile: 1,
            history: Vec::new(),
            event: None,
            is_recorded: true,
        }
    }

    /// Returns a converged cluster of this size.
    pub(super) fn settled(replicas: i32) -> Self {
        let mut world = Self::new(replicas);
        world.settle();
        world.wait(SETTLED_AFTER.as_secs());
        world.connect();
        world
    }

    pub(super) fn name(&self, ordinal: u32) -> MemberName {
        MemberName::new("db", ordinal)
    }

    fn addressing() -> Addressing {
        Addressing::Service { service: "db-members".to_owned(), namespace: "prod".to_owned() }
    }

    // --- queries ---

    /// Returns the name in the member's peer URL, or `None` if the operator did not create the member.
    fn name_of(&self, listed: &Listed) -> Option<MemberName> {
        let host = listed.peer_urls[0].split_once("://")?.1.strip_suffix(".db-members.prod.svc:2380")?;
        MemberName::parse("db", host)
    }

    fn listed(&self, name: &MemberName) -> Option<&Listed> {
        self.list.iter().find(|listed| self.name_of(listed).as_ref() == Some(name))
    }

    fn data(&self, name: &MemberName) -> Option<MemberId> {
        self.volumes.get(name)?.data
    }

    pub(super) fn is_broken(&self, pod: &WorldPod) -> bool {
        self.broken.as_ref() == Some(&pod.settings)
    }

    fn release_of(&self, pod: &WorldPod) -> Release {
        let named = self.releases.iter().find(|(settings, _)| *settings == pod.settings);
        named.map_or(self.default_release, |(_, release)| *release)
    }

    /// Returns whether the Pod's release is too old to open a volume that has data.
    fn is_too_old(&self, pod: &WorldPod) -> bool {
        self.release_of(pod) < self.needs
    }

    fn is_refused_by_peers(&self, pod: &WorldPod) -> bool {
        let release = self.release_of(pod);
        FeatureLevel::supported_by(release) < self.feature_level || self.is_on_smaller_side(release)
    }

    /// Members of 0.7 or later and members before 0.5 do not connect. The former serve only if they have a quorum.
    fn is_on_smaller_side(&self, release: Release) -> bool {
        if self.releases.is_empty() {
            return false;
        }
        let running = || self.pods.iter().filter(|(_, pod)| pod.state == PodState::Running);
        let new_voters = running().filter(|(name, pod)| self.votes(name) && self.release_of(pod).minor >= 7);
        let has_new_quorum = new_voters.count() >= quorum(self.voters());
        match release.minor {
            ..5 => has_new_quorum,
            5 | 6 => false,
            7.. => !has_new_quorum && running().any(|(_, pod)| self.release_of(pod).minor < 5),
        }
    }

    pub(super) fn serves(&self, listed: &Listed) -> bool {
        let hangs = || self.name_of(listed).is_some_and(|name| self.has_hung_disk(&name));
        self.is_connected(listed) && (self.volume_faults.is_empty() || !hangs())
    }

    fn has_hung_disk(&self, name: &MemberName) -> bool {
        self.volume_faults.get(name) == Some(&VolumeFault::Hung)
    }

    /// Returns whether the member runs on its own data and reaches its peers.
    fn is_connected(&self, listed: &Listed) -> bool {
        let Some(name) = self.name_of(listed) else { return self.unmanaged.contains(&listed.id) };
        let volume = self.volumes.get(&name).filter(|volume| volume.data == Some(listed.id));
        let pod = self.pods.get(&name).filter(|pod| pod.state == PodState::Running);
        volume.is_some_and(|volume| volume.epoch == self.epoch)
            && pod.is_some_and(|pod| {
                let may_serve = !pod.holds && !pod.has_rejected_token;
                may_serve && !self.is_refused_by_peers(pod) && !self.is_broken(pod) && !self.is_too_old(pod)
            })
            && !self.cut_off.contains(&name)
            && !self.unfit.contains(&name)
    }

    pub(super) fn votes(&self, member: &MemberName) -> bool {
        self.listed(member).is_some_and(|listed| !listed.learner)
    }

    pub(super) fn voters(&self) -> usize {
        self.list.iter().filter(|listed| !listed.learner).count()
    }

    pub(super) fn serving_voters(&self) -> usize {
        self.list.iter().filter(|listed| !listed.learner && self.serves(listed)).count()
    }

    pub(super) fn voters_down(&self) -> usize {
        self.voters() - self.serving_voters()
    }

    /// Returns whether the cluster keeps its quorum without the member, so that any loss of quorum is the operator's
    /// fault. With one or two voters it always returns true, so that faults still hit such clusters.
    pub(super) fn survives_without(&self, member: &MemberName) -> bool {
        let voter = self.list.iter().find(|listed| listed.name == member.to_string() && !listed.learner);
        voter.is_none_or(|voter| {
            !self.serves(voter) || self.serving_voters() > self.voters() / 2 + 1 || self.voters() <= 2
        })
    }

    pub(super) fn quorate(&self) -> bool {
        let can_win = |pod: &WorldPod| {
            pod.state == PodState::Running
                && pod.settings.timing().election_timeout_ms >= self.election_ms_min
        };
        !self.list.is_empty()
            && self.serving_voters() >= quorum(self.voters())
            && (self.election_ms_min == 0 || self.pods.values().any(can_win))
    }

    // --- changes ---

    fn next_serial(&mut self) -> u32 {
        self.last_serial += 1;
        self.last_serial
    }

    fn fresh_directory_id(&mut self) -> String {
        format!("life-{}", self.next_serial())
    }

    /// Kills the member and empties its volume.
    pub(super) fn wipe(&mut self, member: &MemberName) {
        let directory_id = self.fresh_directory_id();
        if let Some(volume) = self.volumes.get_mut(member) {
            (volume.data, volume.directory_id) = (None, directory_id);
        }
        self.kill(member);
    }

    /// Records a membership change, which is a log entry like any other write.
    pub(super) fn changed(&mut self) {
        self.changes += 1;
        self.write(None);
    }

    // --- progress without the operator ---

    /// Advances every member by one step, and returns how many made progress.
    pub(super) fn advance_all(&mut self) -> usize {
        let names: Vec<_> = self.pods.keys().cloned().collect();
        names.iter().filter(|name| self.advance(name)).count()
    }

    /// Advances the member by one step. Returns false if it cannot make progress.
    pub(super) fn advance(&mut self, member: &MemberName) -> bool {
        let volume_state = self.volumes.get(member).map(|volume| volume.state);
        if self.site.is_some() && self.pending_pods().contains(&member) {
            return self.schedule(member);
        }
        if self.needs_restart(member) {
            self.record(|| format!("{member} restarts in its Pod"));
            self.restart_server(member);
            return true;
        }
        let can_run = self.can_run(member);
        let is_broken = self.pods.get(member).is_some_and(|pod| self.is_broken(pod));
        let is_too_old = self.pods.get(member).is_some_and(|pod| self.is_too_old(pod));
        let state = self.pods.get(member).map(|pod| pod.state.clone());
        self.record(|| format!("{member} advances from {state:?}"));
        let Some(pod) = self.pods.get_mut(member) else { return false };
        match &pod.state {
            PodState::Starting { .. } if is_broken && self.is_unschedulable => return false,
            PodState::Starting { .. } | PodState::Running if is_broken && !self.hangs => {
                pod.state = PodState::Failing { detail: "ImagePullBackOff".to_owned() };
            }
            PodState::Running if is_broken => return false,
            PodState::Starting { .. } if !can_run => return false,
            PodState::Starting { .. } => {
                pod.state = PodState::Running;
                if !is_too_old && let Some(token) = pod.token.clone() {
                    let has_rejected_token = !self.apply_recovery_token(member, &token);
                    self.pods
                        .get_mut(member)
                        .into_iter()
                        .for_each(|pod| pod.has_rejected_token = has_rejected_token);
                }
            }
            PodState::Stopping if self.stuck.contains(member) => return false,
            PodState::Stopping => {
                self.pods.remove(member);
                // The deletion of the volume was waiting for this Pod.
                if volume_state == Some(VolumeState::Terminating) {
                    self.volumes.remove(member);
                }
            }
            PodState::Running => return self.serve(member),
            PodState::Failing { .. } | PodState::Terminated { .. } => return false,
        }
        self.elect();
        self.check();
        true
    }

    fn can_run(&self, member: &MemberName) -> bool {
        self.node(member) == Node::Usable
            && self
                .volumes
                .get(member)
                .is_some_and(|volume| self.is_bound(volume) && volume.state != VolumeState::Lost)
    }

    fn serve(&mut self, member: &MemberName) -> bool {
        if self.data(member).is_none() {
            return self.first_start(member);
        }
        let Some(listed) = self.listed(member) else { return false };
        let id = listed.id;
        if self.slow.contains(member) || self.data(member) != Some(id) || !self.quorate() {
            return false;
        }
        let serves = self.serves(listed);
        let is_newly_in_sync = self.in_sync.insert(id);
        let has_caught_up = serves && self.catch_up(member, id);
        is_newly_in_sync || has_caught_up
    }

    /// Starts a member on an empty volume. It joins if it is listed and has never started. An initial member bootstraps
    /// the cluster once all initial members are ready.
    fn first_start(&mut self, member: &MemberName) -> bool {
        let initial_cluster_state = self.pods[member].initial_cluster_state;
        if let Some(at) = self.list.iter().position(|listed| self.name_of(listed).as_ref() == Some(member)) {
            if self.list[at].started() || !self.quorate() {
                return false;
            }
            assert_eq!(
                initial_cluster_state,
                InitialClusterState::Existing,
                "{member} joins with the flags of an initial member"
            );
            self.list[at].name = member.to_string();
            let id = self.list[at].id;
            self.give_data(member, id);
            return true;
        }
        initial_cluster_state == InitialClusterState::New && (self.register(member) || self.bootstrap())
    }

    fn register(&mut self, member: &MemberName) -> bool {
        let PeerDiscovery::Token { url } = &self.pods[member].discovery else { return false };
        let serves = self.service.is_none() || self.registry().token.is_some();
        let directory_id = self.volumes[member].directory_id.clone();
        let entries = self.registered.entry(url.clone()).or_default();
        let is_new = serves && !entries.contains_key(member);
        if is_new {
            entries.insert(member.clone(), directory_id);
        }
        is_new
    }

    fn bootstrap(&mut self) -> bool {
        let initial_members = self.pods.iter().filter(|(name, pod)| {
            pod.initial_cluster_state == InitialClusterState::New
                && pod.state == PodState::Running
                && !pod.is_asked_to_hold
                && self.data(name).is_none()
        });
        let initial_members: Vec<_> =
            initial_members.map(|(name, pod)| (name.clone(), pod.initial_members)).collect();
        let is_ready = |name: &MemberName| {
            let uninitialized = self.uninitialized(name);
            uninitialized.stage == BootstrapStage::Meeting && uninitialized.directory_id.is_some()
        };
        let are_all_ready =
            initial_members.iter().all(|(name, count)| *count == initial_members.len() && is_ready(name));
        if !are_all_ready || initial_members.is_empty() {
            return false;
        }
        if self.confirmed.empty.as_deref() == Some(self.cluster.to_string().as_str()) {
            let ended = (self.epoch.clone(), std::mem::take(&mut *self.list));
            self.old_lists.push(ended);
            self.cluster.0 += 1;
            self.epoch = Epoch::default();
        }
        assert!(self.list.is_empty(), "a second cluster is bootstrapped");
        for (name, _) in &initial_members {
            let id = self.fresh_id();
            self.list.push(Listed {
                id,
                name: name.to_string(),
                peer_urls: vec![self.pods[name].settings.tls().mode.url(&Self::addressing().peer_url(name))],
                learner: false,
            });
            self.in_sync.insert(id);
            self.give_data(name, id);
        }
        self.elect();
        true
    }

    fn give_data(&mut self, member: &MemberName, id: MemberId) {
        let is_new = self.used.insert(member.ordinal());
        assert!(is_new, "the name {member} is used again");
        let epoch = self.epoch.clone();
        let log = self.log.clone();
        if let Some(volume) = self.volumes.get_mut(member) {
            (volume.data, volume.epoch, volume.log) = (Some(id), epoch, log);
            // The grant is no longer needed.
            self.grants.remove(&volume.directory_id);
        }
    }

    fn fresh_id(&mut self) -> MemberId {
        self.next_id += 1;
        MemberId(self.next_id)
    }

    /// If the leader is gone and there is a quorum, elects the first serving voter with the most up-to-date log.
    fn elect(&mut self) {
        self.end_ephemeral_volumes();
        let can_lead = |listed: &Listed| !listed.learner && self.serves(listed);
        let stays = self.list.iter().any(|listed| Some(listed.id) == self.leader && can_lead(listed));
        let last = |listed: &Listed| {
            self.name_of(listed).and_then(|name| self.volumes.get(&name)).map(|volume| volume.log.end())
        };
        if !stays && self.quorate() {
            let candidates = self.list.iter().rev().filter(|listed| can_lead(listed));
            let elected = candidates.max_by_key(|listed| last(listed)).map(|listed| listed.id);
            elected.into_iter().for_each(|leader| self.lead(leader));
        }
        self.connect();
    }

    // --- history and invariants ---

    fn record(&mut self, line: impl FnOnce() -> String) {
        if self.is_recorded {
            self.history.push(line());
        }
    }

    fn check(&self) {
        let learners = self.list.iter().filter(|listed| listed.learner).count();
        assert!(learners <= 1, "{learners} learners");
        let unstarted = self.list.iter().filter(|listed| !listed.started()).count();
        assert!(unstarted <= 1, "{unstarted} members that never started");
        self.assert_old_epochs_are_over();
    }
}

fn node_of(name: &MemberName) -> String {
    format!("node-of-{name}")
}
