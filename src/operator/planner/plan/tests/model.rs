//! A model of everything around the planner: platform, disks, servers. Servers obey the rules of
//! strict reconfiguration; the model asserts, at every step, what must never happen.

mod key;
mod logs;
mod look;
mod lost;
mod mishaps;
mod reconcile;
mod perform;
mod rest;
mod shared;
mod site;
pub(super) mod stores;
mod user;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::SignedDuration;

use self::logs::Log;
pub(super) use self::look::Look;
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

/// As the servers have it, see `membership::rules`.
const SETTLED_AFTER: SignedDuration = SignedDuration::from_secs(5);

/// The last entry of the leader's log, for ever: load is not what is modelled.
const LAST: u64 = 50_000;

/// What of the model's world is kept from step to step.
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
    /// So often the list has changed: where in the log it last did.
    changes: u64,
    /// Lists of lives that have ended.
    pub(super) old_lists: Shared<Vec<(Epoch, Vec<Listed>)>>,
    /// All that clients were told to be kept, and nothing else.
    pub(super) log: Log,
    /// That of the last leader.
    term: Term,
    /// Which life of the cluster those are in that are listed.
    pub(super) epoch: Epoch,
    /// What a person has agreed to.
    pub(super) confirmed: Confirmed,
    /// The members as committed; empty until the cluster is formed.
    pub(super) list: Shared<Vec<Listed>>,
    pub(super) leader: Option<MemberId>,
    /// Learners that have caught up, and every voter.
    in_step: BTreeSet<MemberId>,
    /// Since when the others are connected to each member.
    connected_since: BTreeMap<MemberId, jiff::Timestamp>,
    next_id: u64,
    /// Ordinals whose disks have ever held data.
    used: Shared<BTreeSet<u32>>,
    /// The ordinal of the member that a person asks to be moved.
    pub(super) member_to_replace: Option<u32>,
    /// Members that are cut off: they run, and nobody hears of them.
    pub(super) cut_off: BTreeSet<MemberName>,
    /// Members that the others hear and the operator does not.
    pub(super) out_of_sight: BTreeSet<MemberName>,
    /// Members that people made and that serve.
    pub(super) strangers: BTreeSet<MemberId>,
    /// For how long those that serve have been connected, as they tell; `None`: for as long as it is so.
    pub(super) together_for: Option<Duration>,
    /// What the leader found when it compared the members' data.
    pub(super) compared: Option<Compared>,
    /// What members measure between any two of them.
    pub(super) round_trip: Duration,
    /// How the node is that a member's disk is bound to; usable where nothing stands.
    pub(super) nodes: BTreeMap<MemberName, Node>,
    pub(super) site: Option<Site>,
    /// Why the operator may not see nodes.
    pub(super) nodes_hidden: Option<String>,
    /// Members that never catch up.
    pub(super) slow: BTreeSet<MemberName>,
    /// Members whose processes do not end, as on a dead node.
    pub(super) stuck: BTreeSet<MemberName>,
    /// Members whose disk is not to be trusted, as they say themselves.
    pub(super) unfit: BTreeSet<MemberName>,
    /// The faults that running members report about their volumes.
    pub(super) volume_faults: BTreeMap<MemberName, VolumeFault>,
    /// Members whose state request fails, although they respond over gRPC.
    pub(super) unreadable: BTreeSet<MemberName>,
    /// The value of the annotation `kvorum.dev/restart`.
    pub(super) restart: Option<String>,
    /// Of the members in `unfit`, whose log can be read up to some entry, and to which.
    pub(super) readable: BTreeMap<MemberName, u64>,
    /// A process made with these settings never comes to serve: it ends again and again, ...
    pub(super) broken: Option<Settings>,
    /// ... or it runs and says nothing.
    pub(super) hangs: bool,
    /// Or its Pod fits on no node.
    pub(super) is_unschedulable: bool,
    /// The disks are so slow that a candidate needs this election timeout.
    pub(super) election_ms_min: i32,
    /// If set, members have PVCs, and no volume is or can become larger than this.
    pub(super) volume_bytes_max: Option<u64>,
    pub(super) used_bytes: i64,
    /// The release of the processes that are started with these settings.
    pub(super) releases: Vec<(Settings, Release)>,
    /// The oldest that understands what is on the disks.
    pub(super) needs: Release,
    /// The cluster's feature level. Peers refuse a member whose release does not support it.
    pub(super) feature_level: FeatureLevel,
    /// The release of processes whose settings are not in `releases`.
    pub(super) default_release: Release,
    /// Disks, their lives, and processes, counted.
    made: u32,
    /// Lives that have leave to found the cluster, as their members remember.
    grant: Shared<BTreeSet<String>>,
    /// Who has registered under which token, and with which disk.
    pub(super) registered: BTreeMap<String, BTreeMap<MemberName, String>>,
    /// The operator's own discovery service.
    pub(super) service: Option<Service>,
    /// The number of its process.
    service_made: u32,
    /// Members are made one after the other, and not all at once.
    pub(super) on_one_machine: bool,
    /// What a discovery service of others says of the token.
    pub(super) token: Option<TokenState>,
    /// What members say that no waiting helps.
    pub(super) refused: BTreeMap<MemberName, (ReasonCode, String)>,
    /// Something has happened since the operator looked, so that servers may refuse what it asks.
    overtaken: bool,
    pub(super) now: jiff::Timestamp,
    /// The operator passes before any time goes by. Since when it misses somebody is not told apart until that is long.
    pub(super) is_watched: bool,
    /// Worlds in which the same members came in another order are the same.
    pub(super) has_no_order: bool,
    /// Clients write until the last fault: who holds what counts only where a majority is lost after that.
    pub(super) falls_silent: bool,
    /// By which `now` grows with each pass.
    seconds_per_reconcile: i64,
    /// All that happened, in order, as long as somebody listens.
    pub(super) history: Vec<String>,
    /// What the last pass made known, as long as somebody listens.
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
    /// Another one under the same name has another number.
    made: u32,
    pub(super) annotations: VolumeAnnotations,
    /// Whether the PVC has `mark`. A hand-made one does not.
    pub(super) is_annotated: bool,
    pub(super) requested_bytes: u64,
    /// The identity that is on it.
    data: Option<MemberId>,
    /// A wiped disk has another life.
    life: String,
    epoch: Epoch,
    pub(super) log: Log,
    pub(super) state: VolumeState,
    /// The node of the site that its volume is on.
    node: Option<NodeName>,
}

#[derive(Clone, PartialEq)]
pub(super) struct WorldPod {
    /// Another one under the same name has another number.
    made: u32,
    pub(super) state: PodState,
    has_restarted: bool,
    pub(super) created: Option<jiff::Timestamp>,
    pub(super) settings: Settings,
    pub(super) holds: bool,
    token: Option<String>,
    /// It does not take its token, and runs only to say so.
    refuses: bool,
    initial_cluster_state: InitialClusterState,
    way: PeerDiscovery,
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
            in_step: BTreeSet::new(),
            connected_since: BTreeMap::new(),
            next_id: 1,
            used: Shared::default(),
            member_to_replace: None,
            cut_off: BTreeSet::new(),
            out_of_sight: BTreeSet::new(),
            strangers: BTreeSet::new(),
            together_for: Some(Duration::from_secs(600)),
            compared: None,
            round_trip: Duration::from_millis(1),
            nodes: BTreeMap::new(),
            site: None,
            nodes_hidden: None,
            slow: BTreeSet::new(),
            stuck: BTreeSet::new(),
            unfit: BTreeSet::new(),
            volume_faults: BTreeMap::new(),
            unreadable: BTreeSet::new(),
            restart: None,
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
            made: 0,
            grant: Shared::default(),
            registered: BTreeMap::new(),
            service: None,
            service_made: 0,
            on_one_machine: false,
            token: None,
            refused: BTreeMap::new(),
            now: jiff::Timestamp::UNIX_EPOCH,
            is_watched: false,
            has_no_order: false,
            falls_silent: false,
            overtaken: false,
            seconds_per_reconcile: 1,
            history: Vec::new(),
            event: None,
            is_recorded: true,
        }
    }

    /// A cluster of that size at rest.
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

    // --- what is so ---

    /// The member that the operator made and that is found there.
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

    /// It is refused by any disk that holds something.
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

    /// Its process runs on its data, and reaches its peers.
    fn is_connected(&self, listed: &Listed) -> bool {
        let Some(name) = self.name_of(listed) else { return self.strangers.contains(&listed.id) };
        let volume = self.volumes.get(&name).filter(|volume| volume.data == Some(listed.id));
        let pod = self.pods.get(&name).filter(|pod| pod.state == PodState::Running);
        volume.is_some_and(|volume| volume.epoch == self.epoch)
            && pod.is_some_and(|pod| {
                let may = !pod.holds && !pod.refuses;
                may && !self.is_refused_by_peers(pod) && !self.is_broken(pod) && !self.is_too_old(pod)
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

    /// Whether the others decide without it, so that what is lost is lost by the operator. Of one or two
    /// nobody is spared.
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

    // --- what is done to it ---

    fn count(&mut self) -> u32 {
        self.made += 1;
        self.made
    }

    fn fresh_life(&mut self) -> String {
        format!("life-{}", self.count())
    }

    /// Its process is over and its disk empty, but there.
    pub(super) fn wipe(&mut self, member: &MemberName) {
        let life = self.fresh_life();
        if let Some(volume) = self.volumes.get_mut(member) {
            (volume.data, volume.life) = (None, life);
        }
        self.kill(member);
    }

    /// The list stands in the log like all that is written.
    pub(super) fn changed(&mut self) {
        self.changes += 1;
        self.write(None);
    }

    // --- what happens by itself ---

    /// Every member that can go on does so by one move; how many did.
    pub(super) fn advance_all(&mut self) -> usize {
        let names: Vec<_> = self.pods.keys().cloned().collect();
        names.iter().filter(|name| self.advance(name)).count()
    }

    /// Whatever can go on with the member goes on by one move. `false` when there is nothing.
    pub(super) fn advance(&mut self, member: &MemberName) -> bool {
        let volume = self.volumes.get(member).map(|volume| volume.state);
        if self.site.is_some() && self.pending_pods().contains(&member) {
            return self.schedule(member);
        }
        let has_place = self.has_place(member);
        let is_broken = self.pods.get(member).is_some_and(|pod| self.is_broken(pod));
        let is_too_old = self.pods.get(member).is_some_and(|pod| self.is_too_old(pod));
        let state = self.pods.get(member).map(|pod| pod.state.clone());
        self.tell(|| format!("{member} goes on from {state:?}"));
        let Some(pod) = self.pods.get_mut(member) else { return false };
        match &pod.state {
            PodState::Starting { .. } if is_broken && self.is_unschedulable => return false,
            PodState::Starting { .. } | PodState::Running if is_broken && !self.hangs => {
                pod.state = PodState::Failing { detail: "ImagePullBackOff".to_owned() };
            }
            PodState::Running if is_broken => return false,
            PodState::Starting { .. } if !has_place => return false,
            PodState::Starting { .. } => {
                pod.state = PodState::Running;
                if let Some(token) = pod.token.clone().filter(|_| !is_too_old) {
                    let refuses = !self.begin_anew(member, &token);
                    self.pods.get_mut(member).into_iter().for_each(|pod| pod.refuses = refuses);
                }
            }
            PodState::Stopping if self.stuck.contains(member) => return false,
            PodState::Stopping => {
                self.pods.remove(member);
                // It was waited for by whoever deleted that.
                if volume == Some(VolumeState::Terminating) {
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

    fn has_place(&self, member: &MemberName) -> bool {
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
        let may = !self.slow.contains(member);
        if !may || self.data(member) != Some(id) || !self.quorate() {
            return false;
        }
        let hears = self.serves(listed);
        let new = self.in_step.insert(id);
        let lacked = hears && self.catch_up(member, id);
        new || lacked
    }

    /// An empty disk: joins where it is listed and never started, or forms when all are there.
    fn first_start(&mut self, member: &MemberName) -> bool {
        let initial_cluster_state = self.pods[member].initial_cluster_state;
        if let Some(at) = self.list.iter().position(|listed| self.name_of(listed).as_ref() == Some(member)) {
            if self.list[at].started() || !self.quorate() {
                return false;
            }
            assert_eq!(
                initial_cluster_state,
                InitialClusterState::Existing,
                "{member} joins with the flags of a founder"
            );
            self.list[at].name = member.to_string();
            let id = self.list[at].id;
            self.give_data(member, id);
            return true;
        }
        initial_cluster_state == InitialClusterState::New && (self.register(member) || self.form())
    }

    fn register(&mut self, member: &MemberName) -> bool {
        let PeerDiscovery::Token { url } = &self.pods[member].way else { return false };
        let serves = self.service.is_none() || self.registry().token.is_some();
        let life = self.volumes[member].life.clone();
        let entries = self.registered.entry(url.clone()).or_default();
        let new = serves && !entries.contains_key(member);
        if new {
            entries.insert(member.clone(), life);
        }
        new
    }

    fn form(&mut self) -> bool {
        let initial_members = self.pods.iter().filter(|(name, pod)| {
            pod.initial_cluster_state == InitialClusterState::New
                && pod.state == PodState::Running
                && self.data(name).is_none()
        });
        let initial_members: Vec<_> =
            initial_members.map(|(name, pod)| (name.clone(), pod.initial_members)).collect();
        let ready = |name: &MemberName| {
            let uninitialized = self.uninitialized(name);
            uninitialized.stage == BootstrapStage::Meeting && uninitialized.directory_id.is_some()
        };
        let all = initial_members.iter().all(|(name, count)| *count == initial_members.len() && ready(name));
        if !all {
            return false;
        }
        if self.confirmed.empty.as_deref() == Some(self.cluster.to_string().as_str()) {
            let over = (self.epoch.clone(), std::mem::take(&mut *self.list));
            self.old_lists.push(over);
            self.cluster.0 += 1;
            self.epoch = Epoch::default();
        }
        assert!(self.list.is_empty(), "a second cluster is formed");
        for (name, _) in &initial_members {
            let id = self.fresh_id();
            self.list.push(Listed {
                id,
                name: name.to_string(),
                peer_urls: vec![self.pods[name].settings.tls().mode.url(&Self::addressing().peer_url(name))],
                learner: false,
            });
            self.in_step.insert(id);
            self.give_data(name, id);
        }
        self.elect();
        true
    }

    fn give_data(&mut self, member: &MemberName, id: MemberId) {
        let new = self.used.insert(member.ordinal());
        assert!(new, "the name {member} is used again");
        let (epoch, log) = (self.epoch.clone(), self.log.clone());
        if let Some(volume) = self.volumes.get_mut(member) {
            (volume.data, volume.epoch, volume.log) = (Some(id), epoch, log);
            // Nobody asks for it again.
            self.grant.remove(&volume.life);
        }
    }

    fn fresh_id(&mut self) -> MemberId {
        self.next_id += 1;
        MemberId(self.next_id)
    }

    /// A leader that is gone is followed by the first voter that serves and lacks nothing that was acknowledged.
    fn elect(&mut self) {
        let fit = |listed: &Listed| !listed.learner && self.serves(listed);
        let stays = self.list.iter().any(|listed| Some(listed.id) == self.leader && fit(listed));
        let last = |listed: &Listed| {
            self.name_of(listed).and_then(|name| self.volumes.get(&name)).map(|volume| volume.log.end())
        };
        if !stays && self.quorate() {
            let fit = self.list.iter().rev().filter(|listed| fit(listed));
            let elected = fit.max_by_key(|listed| last(listed)).map(|listed| listed.id);
            elected.into_iter().for_each(|leader| self.lead(leader));
        }
        self.connect();
    }

    // --- what must never be, and what must come to be ---

    fn tell(&mut self, line: impl FnOnce() -> String) {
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
