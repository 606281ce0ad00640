//! Everything the planner may know, as one value, gathered anew in every pass.
//!
//! An error while looking is never written down as absence: when the platform cannot list its
//! processes or disks there is no `Observed` at all, and a member that does not answer is
//! [`Answer::Silent`], which is not the same as gone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kvorum_api::{Condition, ConditionReason, ConditionType, KvorumClusterSpec, KvorumClusterStatus};
use kvorum_core::feature::{FeatureLevel, MemberLevels};
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::{Epoch, Position};
use kvorum_core::types::{ClusterId, LogIndex, MemberId, Release};
use serde::{Deserialize, Serialize};

use super::names::{Addressing, MemberName};
use super::settings::Settings;
use super::tls::{TlsMode, TlsView, with_scheme};

/// What one pass found.
#[derive(Clone, Debug)]
pub struct Observed {
    pub cluster: Identity,
    /// The generation of the spec.
    pub generation: i64,
    pub spec: KvorumClusterSpec,
    /// The resource is being deleted.
    pub deleting: bool,
    /// The deletion leaves Pods and PVCs in place, as with `kubectl delete --cascade=orphan`.
    pub orphaning: bool,
    /// Whether the client Service has a ready endpoint. `None` if the platform has no Services.
    pub client_endpoint_ready: Option<bool>,
    /// The error of each member whose last start failed. The reconciler fills this in.
    pub start_failures: BTreeMap<MemberName, String>,
    /// The status that was last published; the default if there is none.
    pub status: KvorumClusterStatus,
    /// When this was gathered.
    pub now: jiff::Timestamp,
    pub addressing: Addressing,
    /// Pods or child processes, by member.
    pub processes: BTreeMap<MemberName, Process>,
    /// Claims or folders, by member.
    pub disks: BTreeMap<MemberName, Disk>,
    /// The nodes that disks are bound to, as far as they were looked at.
    pub nodes: BTreeMap<String, Node>,
    /// Why nodes could not be looked at although there was reason to.
    pub nodes_hidden: Option<String>,
    /// What around the members the platform does not let us bring up to date, and why.
    pub refused: BTreeMap<String, String>,
    /// What the annotation [`super::names::REPLACE`] says, see [`Observed::asked_to_move`].
    pub to_move: Option<String>,
    /// The registry by which the first members find each other.
    pub registry: Registry,
    /// What a person has agreed to.
    pub confirmed: Confirmed,
    /// What each member said that has a process; filled in after the platform has looked.
    pub answers: BTreeMap<MemberName, Answer>,
    /// What the leader sees of the others; `None` when it did not tell.
    pub links: Option<Links>,
    /// What the members measured of each other.
    pub measured: Vec<Measured>,
    /// Which release of ours each member runs, as far as it says.
    pub releases: BTreeMap<MemberName, Release>,
    /// What a recovery counts on, of each member that told.
    pub guards: BTreeMap<MemberId, Guard>,
    /// What the leader last found when it compared the members' data; `None` when it has not yet.
    pub compared: Option<Compared>,
    /// The state of the certificates. The reconciler fills this in.
    pub tls: TlsView,
    /// Service credentials and the auth store. The reconciler fills this in.
    pub auth: crate::auth::AuthView,
    /// The state of the restore or migration. The reconciler fills this in.
    #[doc(hidden)]
    pub import: crate::import::ImportView,
}

/// How a member says that it was started, as far as a recovery counts on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guard {
    /// It refuses changes of the membership by anybody but the operator.
    pub managed: bool,
    /// What it acknowledges is on its disk.
    pub synced: bool,
}

/// What a comparison of the members' data found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compared {
    pub agreement: Agreement,
    /// Who holds what at which revision, for people.
    pub detail: String,
}

/// Whether the members hold the same data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    Agree,
    /// Some do not hold what a majority does; they step out by themselves.
    Differ,
    /// Some differ, and no majority tells who is right.
    NoMajority,
}

/// Whom the leader is connected to. It does not list itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    pub up: BTreeSet<MemberId>,
    /// Of those, whom the servers count when they are asked for a change of the membership: whoever
    /// has been connected for some seconds without a break.
    pub settled: BTreeSet<MemberId>,
}

/// Until then what the servers give as the usual round trip is that of the moment.
const MEASURED_AT_LEAST: Duration = Duration::from_secs(60);

/// What one member measured of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Measured {
    pub from: MemberId,
    pub to: MemberId,
    /// What a message there and its answer usually take.
    pub round_trip: Duration,
    /// For how long that has been measured.
    pub measured_for: Duration,
    /// How far the clock of `to` is ahead of that of `from`, in microseconds.
    pub clock_ahead_micros: i64,
    /// The truth is no farther from that.
    pub clock_error: Duration,
}

impl Measured {
    /// How far the two clocks differ at the very least.
    pub fn certainly_apart(&self) -> Duration {
        Duration::from_micros(self.clock_ahead_micros.unsigned_abs()).saturating_sub(self.clock_error)
    }

    /// The same, told so that `to` is the one ahead.
    #[must_use]
    pub fn with_the_later_clock_last(&self) -> Measured {
        match self.clock_ahead_micros < 0 {
            true => Measured {
                from: self.to,
                to: self.from,
                clock_ahead_micros: self.clock_ahead_micros.saturating_neg(),
                ..*self
            },
            false => *self,
        }
    }
}

/// What a person has agreed to, by annotations of the resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Confirmed {
    /// The name of the recovery plan that is to be carried out.
    pub plan: Option<String>,
    /// The cluster that is given up for an empty one, all of its disks being lost.
    pub empty: Option<String>,
}

/// Which resource this is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub name: String,
    pub namespace: String,
    /// Tells a resource from a later one of the same name.
    pub uid: String,
}

/// A Pod or a child process.
#[derive(Clone, Debug, PartialEq)]
pub struct Process {
    pub state: ProcessState,
    /// It ended by itself, was started again by whatever runs it, and has yet to come up: one that ends again
    /// and again runs for a moment each time.
    pub tried_again: bool,
    /// What it was started with.
    pub settings: Settings,
    /// It was started only to say where its disk stands.
    pub holds: bool,
    /// Where this operator reaches its client port, once that is known. `None` for one that was told to stop:
    /// what it says would count as if it went on serving.
    pub ask_at: Option<String>,
    /// Clients are led to it. Later than [`ProcessState::Running`] and than its first answer by as
    /// long as the platform takes to notice.
    pub ready: bool,
    /// Since when the platform leads no client to it, whether it is ready or not; `None` while it
    /// does. A platform where clients find members by themselves says: since ever.
    pub led_away_since: Option<jiff::Timestamp>,
    /// The node it runs on.
    pub node: Option<String>,
    /// When the Pod was created, if known. Container restarts do not change it.
    pub created: Option<jiff::Timestamp>,
    /// The volume has grown since the Pod was created, and a new Pod would get a larger backend quota.
    pub quota_outdated: bool,
    /// Why a sidecar keeps the Pod unready although the server runs.
    pub sidecar_failure: Option<String>,
}

/// How far a process is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProcessState {
    /// Made, and on its way to run: being scheduled, its disk attached, its image pulled.
    Starting {
        detail: String,
    },
    Running,
    /// Does not run, and is tried again by whatever runs it: its image cannot be had, it exits
    /// again and again.
    Failing {
        detail: String,
    },
    /// Does not run and will not: it has to be made again.
    Ended {
        detail: String,
    },
    /// Was told to stop and is not gone yet.
    Stopping,
}

impl ProcessState {
    /// It is on its way, and nothing is wrong with that.
    pub fn is_starting(&self) -> bool {
        matches!(self, Self::Starting { .. })
    }

    /// It does not run and will not.
    pub fn is_over(&self) -> bool {
        matches!(self, Self::Ended { .. })
    }

    /// It has been told to stop.
    pub fn is_stopping(&self) -> bool {
        *self == Self::Stopping
    }
}

impl Process {
    /// Why it does not run and will not without help; `None` for one that may yet run.
    pub fn down(&self) -> Option<&str> {
        match &self.state {
            ProcessState::Failing { detail } | ProcessState::Ended { detail } => Some(detail),
            ProcessState::Starting { .. } | ProcessState::Running | ProcessState::Stopping => None,
        }
    }
}

/// A claim or a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disk {
    pub state: DiskState,
    /// What is written on it; `None` on one that nobody marked.
    pub mark: Option<DiskMark>,
    /// The only node on which it can be used; `None` when it goes along, or that was not looked at.
    pub node: Option<String>,
    /// Why it is smaller than the spec says; `None` when it is not.
    pub smaller: Option<Growth>,
    /// What it is on, by a name that a copy of it does not have; `None` where that is not known.
    pub volume: Option<String>,
    /// The PVC's request and binding. `None` if the platform has no PVCs.
    pub claim: Option<Claim>,
}

/// The request and binding of a PVC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The PVC's `spec.storageClassName`.
    pub class: Option<String>,
    /// `spec.storage.className` when the PVC was created, before admission. `None` if it was unset or is unknown.
    pub requested_class: Option<String>,
    /// The PVC's `spec.resources.requests.storage`.
    pub requested_bytes: u64,
    /// Whether the PVC is or was bound to a volume. If not, it contains no data.
    pub ever_bound: bool,
}

/// How a disk comes to be as large as the spec says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Growth {
    /// It is on its way.
    Growing,
    /// It does not, and why.
    Refused(String),
}

/// What is known of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Node {
    Usable,
    /// Takes no new Pods; those that run go on.
    Cordoned,
    /// Takes no new Pods, and those that run are to go.
    Emptied,
    /// Kubernetes holds it no longer, or somebody said that it is out of service.
    Gone,
}

/// Whether a disk can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskState {
    Usable,
    /// Is being deleted.
    Leaving,
    /// What it was on is gone for good, and nothing starts on it again.
    Lost,
}

impl Disk {
    /// A disk that can be used anywhere and is as large as it should be.
    pub fn usable(mark: Option<DiskMark>) -> Self {
        Self { state: DiskState::Usable, mark, node: None, smaller: None, volume: None, claim: None }
    }

    /// It is being deleted.
    pub fn is_leaving(&self) -> bool {
        self.state == DiskState::Leaving
    }

    /// As good as not there: the data are gone.
    pub fn is_lost(&self) -> bool {
        self.state == DiskState::Lost
    }
}

/// What is written on a disk from outside (an annotation, a file beside it), so that it can be
/// understood when nothing else is left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DiskMark {
    /// [`Identity::uid`] of the resource that it was made for, or that took it over.
    pub owner: String,
    /// The cluster it belongs to, once that is formed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// The member it belongs to, once that has an identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member_id: Option<MemberId>,
    /// The ordinals of the whole set of voters when this was last written; of the first members
    /// until the cluster is formed.
    pub voters: BTreeSet<u32>,
    /// The ordinal that the next new member gets, as far as was known; 0 where nobody wrote it.
    #[serde(default)]
    pub next_ordinal: u32,
    /// How often its formation had been begun when this disk last took part in one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub attempt: u32,
    /// The life of the disk, as the server calls it, that was given leave to found the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leave: Option<String>,
    /// The life of the cluster that it belongs to.
    #[serde(default, skip_serializing_if = "Epoch::is_first")]
    pub epoch: Epoch,
    /// What lets this disk begin that life alone; gone once the cluster has been seen to serve in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Since when its member has failed or is to move, and then since when it has left. From then on
    /// the disk is kept for a while, whatever becomes of others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quarantined: Option<jiff::Timestamp>,
    /// Its member has left the cluster; nobody uses it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retired: bool,
    /// The TLS mode that the peer URLs in its data require.
    #[serde(default, skip_serializing_if = "TlsMode::is_off")]
    pub tls: TlsMode,
}

impl DiskMark {
    /// Its member has left. What is kept for a while is kept from now on.
    #[must_use]
    pub fn retired(self, now: jiff::Timestamp) -> DiskMark {
        let now = jiff::Timestamp::from_second(now.as_second()).unwrap_or(now);
        DiskMark { retired: true, quarantined: self.quarantined.map(|_| now), ..self }
    }
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

/// What came back when a member was asked.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    Told(Told),
    /// It runs and takes no part, since it does not trust its disk.
    Unfit {
        fault: DiskFault,
        detail: String,
        /// How far what can be read of the disk goes; `None` where that is of no cluster.
        position: Option<Box<Position>>,
    },
    /// It runs only to say that its disk needs a later release, by its number: it has touched nothing there.
    TooOld {
        needs: String,
    },
    /// It is on its way into a cluster and has never belonged to one.
    Unborn(Unborn),
    /// It runs only to say where its disk stands.
    Held {
        position: Box<Position>,
        /// Why it does not do what it was started for, where that was more; in its own words.
        refused: Option<String>,
    },
    /// No answer; it may be down, or out of reach from here.
    Silent {
        detail: String,
    },
}

impl Answer {
    fn told(&self) -> Option<&Told> {
        match self {
            Self::Told(told) => Some(told),
            _ => None,
        }
    }
}

/// What a member says whose disk has never belonged to a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unborn {
    /// This life of its disk; `None` until the member has made out whom it looks for.
    pub disk: Option<String>,
    pub stand: Stand,
    /// What it waits for, or why it cannot go on, in its own words.
    pub reason: String,
    /// The machine-readable form of `reason`. Kvorum 0.1 sends none.
    pub reason_code: Option<ReasonCode>,
}

/// How far a member is that founds a cluster or joins one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stand {
    /// It has yet to learn who the others are.
    Searching,
    /// It knows who the others are, and meets them.
    Meeting,
    /// It has met all others and waits for leave.
    AwaitsLeave,
    /// No waiting brings it to a cluster.
    Refused,
}

/// The registry by which the first members find each other, where there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registry {
    /// The service that the operator runs for this cluster, if it is there.
    pub service: Option<Service>,
    /// What the registry says of the token; `None` when it was not asked.
    pub token: Option<TokenState>,
}

/// The operator's own discovery service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    pub state: ProcessState,
    /// What it was started with, its token among it.
    pub settings: Settings,
    /// Where this operator reaches it, once that is known.
    pub ask_at: Option<String>,
}

impl Service {
    /// Members find it by its name, but nothing answers there.
    pub fn only_named() -> Self {
        let state = ProcessState::Ended { detail: "its Service exists but its Pod is missing".to_owned() };
        Service { state, settings: Settings::default(), ask_at: None }
    }

    /// It does not run and has to be made again.
    pub fn is_over(&self) -> bool {
        self.state.is_over()
    }
}

/// What a registry holds of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenState {
    /// For a cluster of so many members.
    Size(usize),
    /// The token is unknown there.
    Unknown,
    /// Something else than a size stands there.
    Bad { text: String },
    /// No answer that says anything.
    Silent { detail: String },
}

/// What is wrong with a disk that is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// It is not the one that the member had, or is empty: the others know this member's disk.
    Lost,
    /// It cannot be read as it was written.
    Corrupt,
}

/// What a member says.
#[derive(Clone, Debug, PartialEq)]
pub struct Told {
    /// How long ago it was asked.
    pub age: Duration,
    pub cluster: ClusterId,
    pub member: MemberId,
    pub learner: bool,
    /// The leader it follows, or itself.
    pub leader: Option<MemberId>,
    /// It answered a linearizable request: it has heard from a majority just now. A learner
    /// cannot be asked that way and is healthy when it follows a leader.
    pub healthy: bool,
    pub version: String,
    /// The last entry it has in its log, and the last it has applied.
    pub last: LogIndex,
    pub applied: LogIndex,
    /// The alarm NOSPACE is raised: by it no member of the cluster takes writes.
    pub no_space: bool,
    /// Size of the keys and their history, which counts against the space quota.
    pub used_bytes: i64,
    /// The space quota. Zero or negative if it is unknown or disabled.
    pub quota_bytes: i64,
    /// The CORRUPT alarm is active, so the cluster rejects writes.
    pub corrupt: bool,
    /// Where its disk stands; asked for only while it has no leader.
    pub position: Option<Box<Position>>,
    /// The life of the cluster that it serves in; `None` where it does not say.
    pub epoch: Option<Epoch>,
    /// The cluster's feature level as this member has applied it, if known.
    pub feature_level: Option<FeatureLevel>,
    /// The member's own levels, if known.
    pub levels: Option<MemberLevels>,
    /// The list of members, when it could vouch for it (linearizable).
    pub list: Option<MemberList>,
}

/// The members as the cluster itself lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberList {
    pub members: Vec<Listed>,
    /// Where in the log it last changed; a change that was decided on it is refused when it has
    /// moved since. Only members of ours tell.
    pub seen: Option<LogIndex>,
}

/// One entry of the list of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub id: MemberId,
    /// Empty until the member has started for the first time.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub learner: bool,
}

impl Listed {
    /// Whether the member has ever started.
    pub fn started(&self) -> bool {
        !self.name.is_empty()
    }

    /// Its name, or its identity as long as it has none.
    pub fn called(&self) -> String {
        if self.started() { self.name.clone() } else { self.id.to_string() }
    }
}

/// How the last status tells that members hold different data and no majority tells who is right. That is remembered
/// nowhere else.
pub(super) fn told_dispute(status: &KvorumClusterStatus) -> Option<&Condition> {
    let is_dispute = |held: &&Condition| {
        held.kind == ConditionType::DataDiffers && held.reason == ConditionReason::NoMajority
    };
    status.conditions.iter().find(is_dispute)
}

impl Observed {
    /// A cluster with the default spec and no members, for tests.
    #[doc(hidden)]
    pub fn empty() -> Self {
        Self {
            cluster: Identity {
                name: "db".to_owned(),
                namespace: "prod".to_owned(),
                uid: "uid-1".to_owned(),
            },
            generation: 7,
            addressing: Addressing::Loopback { base_port: 20_000 },
            spec: Default::default(),
            deleting: Default::default(),
            orphaning: Default::default(),
            client_endpoint_ready: Default::default(),
            start_failures: Default::default(),
            status: Default::default(),
            now: Default::default(),
            processes: Default::default(),
            disks: Default::default(),
            nodes: Default::default(),
            nodes_hidden: Default::default(),
            refused: Default::default(),
            to_move: Default::default(),
            registry: Default::default(),
            confirmed: Default::default(),
            answers: Default::default(),
            links: Default::default(),
            measured: Default::default(),
            releases: Default::default(),
            guards: Default::default(),
            import: Default::default(),
            compared: Default::default(),
            tls: Default::default(),
            auth: Default::default(),
        }
    }

    /// What a round trip between the two members that are farthest apart usually takes. Members that have just started are
    /// slow to answer at first, so the first minute tells nothing.
    pub fn longest_round_trip(&self) -> Option<Duration> {
        let told = self.measured.iter().filter(|measured| measured.measured_for >= MEASURED_AT_LEAST);
        told.map(|measured| measured.round_trip).max()
    }

    /// For how long every member has measured every other.
    pub fn measured_for(&self) -> Duration {
        let members = self.list().map_or(0, |list| list.members.len());
        let complete = members > 1 && self.measured.len() == members * (members - 1);
        let least = self.measured.iter().map(|measured| measured.measured_for).min();
        least.filter(|_| complete).unwrap_or_default()
    }

    /// Members hold different data, and no majority tells who is right. A new leader that has yet to compare
    /// settles nothing.
    pub fn data_are_disputed(&self) -> bool {
        match &self.compared {
            Some(compared) => compared.agreement == Agreement::NoMajority,
            None => told_dispute(&self.status).is_some(),
        }
    }

    /// The only node on which the disk can be used and how that is, as far as nodes were looked at.
    pub fn node_of<'o>(&'o self, disk: &'o Disk) -> Option<(&'o str, Node)> {
        let node = disk.node.as_deref()?;
        Some((node, *self.nodes.get(node)?))
    }

    /// The only node on which the disk can be used, where that takes nobody new.
    pub fn closed_node_of<'o>(&'o self, disk: &'o Disk) -> Option<&'o str> {
        let is_closed = |state| matches!(state, Node::Cordoned | Node::Emptied);
        self.node_of(disk).filter(|(_, state)| is_closed(*state)).map(|(node, _)| node)
    }

    /// The node that took the disk with it.
    pub fn gone_with<'o>(&'o self, disk: &'o Disk) -> Option<&'o str> {
        self.node_of(disk).filter(|(_, state)| *state == Node::Gone).map(|(node, _)| node)
    }

    /// Nothing can start on the disk any more: it is lost, by itself or with its node.
    pub fn is_gone(&self, disk: &Disk) -> bool {
        disk.is_lost() || self.gone_with(disk).is_some()
    }

    /// Returns whether the user has confirmed that an empty cluster may replace this one.
    pub(crate) fn is_data_loss_confirmed(&self) -> bool {
        let confirmed = self.confirmed.empty.as_deref();
        confirmed.is_some() && confirmed == self.cluster_id().map(|cluster| cluster.to_string()).as_deref()
    }

    /// The member of that ordinal.
    pub fn member(&self, ordinal: u32) -> MemberName {
        MemberName::new(&self.cluster.name, ordinal)
    }

    /// The member that a person asks to be moved to a new name and a new disk; it may have left long ago.
    pub fn asked_to_move(&self) -> Option<MemberName> {
        MemberName::parse(&self.cluster.name, self.to_move.as_deref()?)
    }

    /// The cluster's identity by everything that remembers it, the members first: what they say
    /// is, the rest was. A cluster for which this is known is formed, for ever.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        let told = self.told().map(|(_, told)| told.cluster).next();
        let status = || self.status.cluster_id.as_deref().and_then(|id| id.parse().ok());
        let marks = || self.disks.values().filter_map(|disk| disk.mark.as_ref()).filter(|mark| !mark.retired);
        let marked = || marks().find_map(|mark| mark.cluster_id);
        told.or_else(status).or_else(marked)
    }

    /// The disk is in use by this cluster, or was made for it and nobody came to write so down
    /// since the cluster formed.
    pub fn is_in_use(&self, mark: &DiskMark) -> bool {
        let cluster = self.cluster_id();
        let belongs = match mark.cluster_id {
            Some(id) => cluster == Some(id),
            None => mark.owner == self.cluster.uid,
        };
        belongs && !mark.retired && mark.epoch == self.epoch()
    }

    /// The disk is of this cluster, of a life before its last recovery.
    pub fn is_of_earlier_life(&self, mark: &DiskMark) -> bool {
        let same = mark.cluster_id.is_some() && mark.cluster_id == self.cluster_id();
        same && !mark.retired && mark.epoch != self.epoch()
    }

    /// The life of the cluster: as a member says that serves in it; else by everything that remembers it, the
    /// last of those that are told of, the one that was begun last included. Disks of earlier ones are left alone.
    pub fn epoch(&self) -> Epoch {
        if let Some(epoch) = self.voucher().and_then(|told| told.epoch.clone()) {
            return epoch;
        }
        let marks = self.disks.values().filter_map(|disk| disk.mark.as_ref()).filter(|mark| !mark.retired);
        let plan = self.status.recovery.as_ref().and_then(|recovery| recovery.plan.as_ref());
        let begun = plan.filter(|plan| plan.begun.is_some()).map(|plan| &plan.epoch);
        let written = begun.into_iter().chain(&self.status.epoch).filter_map(|epoch| epoch.parse().ok());
        // Of two that were begun after the same one, the disks know which is left.
        let all = written.chain(marks.map(|mark| mark.epoch.clone()));
        all.max_by_key(Epoch::counter).unwrap_or_default()
    }

    /// Where the disk of this member stands, by the member itself: known only while no majority serves.
    pub fn position_of(&self, name: &MemberName) -> Option<&Position> {
        match self.answers.get(name)? {
            Answer::Held { position, .. } => Some(position),
            Answer::Told(told) => told.position.as_deref(),
            Answer::Unfit { .. } | Answer::TooOld { .. } | Answer::Unborn(_) | Answer::Silent { .. } => None,
        }
    }

    /// The members that answered, with what they said.
    pub fn told(&self) -> impl Iterator<Item = (&MemberName, &Told)> {
        self.answers.iter().filter_map(|(name, answer)| Some((name, answer.told()?)))
    }

    /// What this member said.
    pub fn told_by(&self, name: &MemberName) -> Option<&Told> {
        self.answers.get(name)?.told()
    }

    /// What this member said, if it has never belonged to a cluster.
    pub fn unborn(&self, name: &MemberName) -> Option<&Unborn> {
        match self.answers.get(name)? {
            Answer::Unborn(unborn) => Some(unborn),
            _ => None,
        }
    }

    /// The members that are too old for their disks, each with the release that it needs.
    pub fn too_old(&self) -> impl Iterator<Item = (&MemberName, &str)> {
        self.answers.iter().filter_map(|(name, answer)| match answer {
            Answer::TooOld { needs } => Some((name, needs.as_str())),
            _ => None,
        })
    }

    /// The list of members that some member vouches for; the leader's if it can be had.
    pub fn list(&self) -> Option<&MemberList> {
        self.voucher()?.list.as_ref()
    }

    fn voucher(&self) -> Option<&Told> {
        let leads = |told: &Told| told.leader == Some(told.member);
        let vouched = || self.told().map(|(_, told)| told).filter(|told| told.healthy && told.list.is_some());
        vouched().find(|told| leads(told)).or_else(|| vouched().next())
    }

    /// One above every member, process and disk that is or was there.
    pub fn next_ordinal(&self) -> u32 {
        let objects = self.processes.keys().chain(self.disks.keys()).map(MemberName::ordinal);
        let listed = self.list().into_iter().flat_map(|list| &list.members);
        let listed = listed.filter_map(|member| self.name_of(member)).map(|name| name.ordinal());
        let marked = self.disks.values().filter_map(|disk| disk.mark.as_ref());
        let latched = marked.clone().map(|mark| mark.next_ordinal).max().unwrap_or(0);
        let marked = marked.flat_map(|mark| mark.voters.iter().copied());
        let above = objects.chain(listed).chain(marked).max().map_or(0, |ordinal| ordinal + 1);
        above.max(latched).max(u32::try_from(self.status.next_ordinal).unwrap_or(0))
    }

    /// The name of a listed member that the operator made: by its peer URL; and since DNS records
    /// may give other URLs to the first members, by its identity, as the member itself, its disk or
    /// the last status tells it.
    pub fn name_of(&self, listed: &Listed) -> Option<MemberName> {
        let by_url = match listed.peer_urls.as_slice() {
            [url] => self.addressing.member_at(&self.cluster.name, &with_scheme(url, false)),
            _ => None,
        };
        by_url.or_else(|| self.name_by_id(listed.id))
    }

    /// The name of the member of that identity, as the member itself, its disk or the last status tells it.
    pub fn name_by_id(&self, id: MemberId) -> Option<MemberName> {
        let told = || self.told().find(|(_, told)| told.member == id).map(|(name, _)| name.clone());
        let marked = |disk: &Disk| disk.mark.as_ref().is_some_and(|mark| mark.member_id == Some(id));
        let by_mark = || self.disks.iter().find(|(_, disk)| marked(disk)).map(|(name, _)| name.clone());
        let by_status = || {
            let id = id.to_string();
            let held = self.status.members.iter().find(|held| held.id.as_ref() == Some(&id))?;
            MemberName::parse(&self.cluster.name, &held.name)
        };
        told().or_else(by_mark).or_else(by_status)
    }
}
