//! The planner's input: the facts about one cluster, gathered in each reconcile. Nothing here makes a decision.
//!
//! An error is never recorded as absence. If the platform cannot list its Pods or PVCs, there is no [`Observed`].
//! A request that a member does not answer is a failed [`Probe`], which does not mean that the member is gone.

pub(crate) mod auth;
mod backups;
pub(crate) mod connection;
mod discovery;
#[cfg(test)]
mod edit;
pub(crate) mod import;
mod member;
mod memory;
mod peers;
mod probe;
mod response;
mod state;
mod pod;
mod restore;
pub(crate) mod membership;
pub(crate) mod tenants;
pub(crate) mod tls;
mod topology;
mod upgrade;
mod volume;

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::SignedDuration;
use kvorum_api::{
    CurrentRestore, InPlacePhase, InPlaceRestore, KvorumClusterSpec, KvorumClusterStatus, OperationKind,
    PrefixUsage, RecoveryPolicy, RestoreCause,
};
use kvorum_core::read_time::read_time;
use kvorum_core::types::MemberId;

use self::auth::AuthView;
pub use self::backups::{BackupSource, Backups, RestorePoint, Schedule};
use self::connection::ConnectionView;
pub use self::discovery::{Registry, Service, TokenState};
use self::import::ImportView;
pub use self::member::Member;
#[cfg(test)]
pub(crate) use self::memory::RememberedMember;
pub use self::memory::{Memory, RememberedMembers};
pub use self::peers::{Agreement, Compared, Links, Measured};
pub use self::pod::{FileRestore, MemberPod, PodState};
pub use self::probe::{Probe, ProbeError, ProbeErrorKind};
pub use self::response::{
    BootstrapStage, DataFault, Listed, MemberList, Response, RunningStatus, Uninitialized,
};
pub use self::restore::RestoreRecord;
pub use self::state::{Guard, MemberSpace, MemberState, Repair};
use self::tls::TlsView;
pub use self::topology::{Avoid, Nodes, Topology};
pub use self::volume::{Claim, Growth, Node, ProtectionRecord, Volume, VolumeAnnotations, VolumeState};
pub use self::volume::{ClaimSizes, DeclaredStorage};
use crate::names::{Addressing, CONFIRM, CONFIRM_EMPTY, CONFIRM_RECOVERY, MemberName, with_scheme};

/// A member's first measurements are too slow, because it has just started.
const MEASUREMENT_MIN: Duration = Duration::from_secs(60);

/// The state of one cluster.
#[derive(Clone, Debug)]
pub struct Observed {
    // From the platform.
    pub cluster: Identity,
    /// The generation of the spec.
    pub generation: i64,
    /// What the user wrote. [`crate::assess`] decides which source and which protections apply.
    pub spec: KvorumClusterSpec,
    /// The resource is being deleted.
    pub deleting: bool,
    /// The deletion leaves Pods and PVCs in place, as with `kubectl delete --cascade=orphan`.
    pub orphaning: bool,
    /// Whether the client Service has a ready endpoint. `None` if the platform has no Services.
    pub client_endpoint_ready: Option<bool>,
    /// The last published status, or the default. Decisions read it through [`Observed::memory`].
    pub last_status: KvorumClusterStatus,
    /// The time of the observation.
    pub now: jiff::Timestamp,
    pub addressing: Addressing,
    /// The Pod, the volume and the probes of each member.
    pub members: BTreeMap<MemberName, Member>,
    /// The nodes that volumes are bound to, if they were read.
    pub nodes: BTreeMap<String, Node>,
    /// Why nodes were needed but could not be read.
    pub nodes_error: Option<String>,
    /// The updates of owned resources that the platform rejected, each with its error.
    pub refused: BTreeMap<String, String>,
    /// The updates that an admission policy rewrites, each with the fields and the fix. Only the report reads them.
    pub rewritten: BTreeMap<String, String>,
    /// The value of the annotation [`crate::names::REPLACE`]. See [`Observed::member_to_replace`].
    pub replace_annotation: Option<String>,
    /// The value of the annotation [`crate::names::RESTART`].
    pub restart: Option<String>,
    /// The PVC that the annotation [`crate::names::PREDECESSOR_CLAIM`] names, if it exists. It is read only until the
    /// bootstrap grants are issued.
    pub predecessor_claim: Option<String>,
    /// Whether the annotation [`crate::names::CUT_OVER`] is `true`.
    pub is_cut_over: bool,
    /// Whether the resource has the annotation [`crate::names::CHART`].
    pub is_from_subchart: bool,
    /// Whether Velero created the resource from an export, whose spec can be older than the volumes.
    pub is_from_export: bool,
    /// The state of discovery during bootstrap.
    pub registry: Registry,
    /// The user's confirmations.
    pub confirmed: Confirmed,
    /// The nodes and zones that members run in or could move to.
    pub topology: Topology,
    /// The newest backup or archived revision, while the cluster has no quorum.
    pub backups: Backups,
    /// The cluster's schedules by name, while it has no quorum or no data yet. An error says what failed.
    pub schedules: Result<Vec<Schedule>, String>,
    /// `backups` and `schedules` were read after the status had recorded the loss of the quorum, or of all initial members.
    pub has_read_backups: bool,
    /// Why the newest backups could not be decrypted. It is read only with `AcceptLoss`, as are then `schedules`.
    pub missing_key: Option<String>,
    /// The sizes that the platform derives from the stored `spec.storage`. `None` if it has no PVCs.
    pub declared_storage: Option<DeclaredStorage>,
    /// The sizes of the PVCs in use. They are zero on a platform without PVCs.
    pub claim_sizes: ClaimSizes,

    // From the members.
    /// The leader's connections, if it reported them.
    pub links: Option<Links>,
    /// The members' measurements of each other.
    pub measured: Vec<Measured>,
    /// The result of the leader's last corruption check, if it has run one.
    pub compared: Option<Compared>,
    /// The prefixes that take the most space, if the cluster is at its storage limit and they were read.
    pub largest_prefixes: Option<Vec<PrefixUsage>>,
    pub tenants: tenants::TenantsView,

    // From the reconciler.
    /// The state of the certificates.
    pub tls: TlsView,
    /// The state of the service credentials and the auth store.
    pub auth: AuthView,
    /// The state of the connection Secrets.
    pub connection_secrets: ConnectionView,
    /// The state of the restore or migration.
    pub import: ImportView,
}

/// The confirmations in the resource's annotations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Confirmed {
    /// The name of the recovery plan to run.
    pub plan: Option<String>,
    /// The ID of a cluster that has lost all volumes, and may be replaced by an empty one.
    pub empty: Option<String>,
    /// The token of `status.pendingConfirmation`.
    pub token: Option<String>,
}

impl Confirmed {
    pub fn read(annotations: &BTreeMap<String, String>) -> Self {
        let read = |key: &str| annotations.get(key).map(|value| value.trim().to_owned());
        Self { plan: read(CONFIRM_RECOVERY), empty: read(CONFIRM_EMPTY), token: read(CONFIRM) }
    }
}

/// Identifies a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub name: String,
    pub namespace: String,
    /// Distinguishes the resource from a later one with the same name.
    pub uid: String,
}

impl Observed {
    /// Returns a cluster with the default spec and no members. Platforms and tests start from it.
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
            last_status: Default::default(),
            now: Default::default(),
            members: Default::default(),
            nodes: Default::default(),
            nodes_error: Default::default(),
            refused: Default::default(),
            rewritten: Default::default(),
            replace_annotation: Default::default(),
            registry: Default::default(),
            confirmed: Default::default(),
            topology: Default::default(),
            backups: Default::default(),
            schedules: Ok(Vec::new()),
            has_read_backups: true,
            missing_key: None,
            largest_prefixes: Default::default(),
            tenants: Default::default(),
            declared_storage: None,
            claim_sizes: ClaimSizes::default(),
            links: Default::default(),
            measured: Default::default(),
            restart: None,
            predecessor_claim: None,
            is_cut_over: false,
            is_from_subchart: false,
            is_from_export: false,
            import: Default::default(),
            compared: Default::default(),
            tls: Default::default(),
            auth: Default::default(),
            connection_secrets: ConnectionView::default(),
        }
    }

    /// Returns how long a starting member may need to read its data, at the size that the status last reported.
    pub(crate) fn read_time(&self) -> SignedDuration {
        let bytes = self.memory().storage.map_or(0, |storage| storage.used_bytes);
        read_time(bytes.try_into().unwrap_or(0)).try_into().unwrap_or(SignedDuration::MAX)
    }

    /// Returns the longest typical round-trip time between two members, ignoring their first minute.
    pub fn longest_round_trip(&self) -> Option<Duration> {
        let stable = self.measured.iter().filter(|measured| measured.measured_for >= MEASUREMENT_MIN);
        stable.map(|measured| measured.round_trip).max()
    }

    /// Returns how long every member has measured every other.
    pub fn measured_for(&self) -> Duration {
        let members = self.list().map_or(0, |list| list.members.len());
        let complete = members > 1 && self.measured.len() == members * (members - 1);
        let least = self.measured.iter().map(|measured| measured.measured_for).min();
        if complete { least.unwrap_or_default() } else { Duration::ZERO }
    }

    /// Returns whether members hold different data and no majority agrees. The last result stands until a new leader
    /// has run a check.
    pub fn data_are_disputed(&self) -> bool {
        match &self.compared {
            Some(compared) => compared.agreement == Agreement::NoMajority,
            None => self.facts().data_disputed,
        }
    }

    /// Returns the node that the volume is bound to, with its state, if nodes were read.
    pub fn node_of<'o>(&'o self, volume: &'o Volume) -> Option<(&'o str, Node)> {
        let node = volume.node.as_deref()?;
        Some((node, *self.nodes.get(node)?))
    }

    /// Returns the node that the volume is bound to, if it accepts no new Pods.
    pub fn closed_node_of<'o>(&'o self, volume: &'o Volume) -> Option<&'o str> {
        let is_closed = |state| matches!(state, Node::Cordoned | Node::Draining | Node::OutOfService);
        self.node_of(volume).filter(|(_, state)| is_closed(*state)).map(|(node, _)| node)
    }

    /// Returns the node that the volume is bound to, if that node is gone.
    pub fn lost_node_of<'o>(&'o self, volume: &'o Volume) -> Option<&'o str> {
        self.node_of(volume).filter(|(_, state)| *state == Node::Gone).map(|(node, _)| node)
    }

    /// Returns the node that the volume is bound to, if that node is gone or out of service.
    pub(crate) fn stopped_node_of<'o>(&'o self, volume: &'o Volume) -> Option<&'o str> {
        self.node_of(volume)
            .filter(|(_, state)| matches!(state, Node::Gone | Node::OutOfService))
            .map(|(node, _)| node)
    }

    /// Returns whether no Pod can read the volume now. A volume without data is not worth the wait for its node.
    pub(crate) fn is_out_of_reach(&self, volume: &Volume) -> bool {
        volume.is_lost() || self.stopped_node_of(volume).is_some()
    }

    /// Returns whether the volume or its node is lost.
    pub fn is_gone(&self, volume: &Volume) -> bool {
        volume.is_lost() || self.lost_node_of(volume).is_some()
    }

    /// Returns the restore in place that the last status shows in progress.
    pub fn current_restore(&self) -> Option<&CurrentRestore> {
        self.memory().in_place_restore?.current.as_ref()
    }

    /// Returns the request of the restore in progress, unless it was withdrawn. Another confirmation in the spec is an
    /// old one, because none is offered meanwhile, so the recorded request stays in force.
    pub(crate) fn restore_request(&self) -> Option<&InPlaceRestore> {
        let current = self.current_restore()?;
        if current.phase == InPlacePhase::Reverting || current.failure.is_some() {
            return None;
        }
        if current.cause == RestoreCause::Loss {
            return current
                .request
                .as_ref()
                .filter(|_| self.spec.recovery.policy == RecoveryPolicy::AcceptLoss);
        }
        let request = self.spec.recovery.restore.as_ref()?;
        if *request.confirm.as_ref()? == current.confirmation {
            Some(request)
        } else {
            current.request.as_ref()
        }
    }

    /// Returns the history that the restore in progress has verified, unless the user has selected other data since.
    pub(crate) fn verified_history(&self) -> Option<&str> {
        let current = self.current_restore()?;
        let requests = self.restore_request().zip(current.request.as_ref());
        if requests.is_some_and(|(request, recorded)| !request.selects_same_data(recorded)) {
            return None;
        }
        current.verified_history.as_deref()
    }

    /// The prefix of a confirmation that also allows lower revisions.
    pub(crate) const LOWERING_WORD: &'static str = "lower-revisions";

    /// Returns whether the restore in progress was confirmed with `lowerRevisions`. A later edit cannot add that.
    pub(crate) fn may_lower_revisions(&self) -> bool {
        self.current_restore().is_some_and(|current| {
            current.replaced.is_some() && current.confirmation.starts_with(Self::LOWERING_WORD)
        })
    }

    /// Returns whether the user or the operator has withdrawn the restore in progress.
    pub(crate) fn is_restore_withdrawn(&self) -> bool {
        self.current_restore().is_some() && self.restore_request().is_none()
    }

    /// Returns whether the cluster's data comes from a restore in place.
    pub(crate) fn was_restored_in_place(&self) -> bool {
        self.memory().in_place_restore.is_some_and(|status| status.first_ordinal.is_some())
    }

    /// Returns whether the cluster is being created or woken, and all its Pods are younger than `age`.
    pub(crate) fn is_starting_within(&self, age: SignedDuration) -> bool {
        matches!(self.memory().open_operation, Some(OperationKind::Form | OperationKind::Wake))
            && self.member_pods().all(|(_, pod)| pod.created.is_some() && !pod.is_older(self.now, age))
    }

    /// Returns whether a ResourceQuota has rejected the member's last start. The API server has no reason code for it.
    pub(crate) fn lacks_quota(&self, name: &MemberName) -> bool {
        self.member(name).start_failure.as_ref().is_some_and(|error| error.contains("exceeded quota"))
    }

    /// Returns the name of the member with this ordinal.
    pub fn member_name(&self, ordinal: u32) -> MemberName {
        MemberName::new(&self.cluster.name, ordinal)
    }

    /// Returns the member that the user asked to replace. It may have been removed long ago.
    pub fn member_to_replace(&self) -> Option<MemberName> {
        MemberName::parse(&self.cluster.name, self.replace_annotation.as_deref()?)
    }

    /// Returns whether the Pod predates the user's last request for a restart.
    pub(crate) fn requests_restart_of(&self, pod: &MemberPod) -> bool {
        self.restart.is_some() && pod.restart != self.restart
    }

    /// Returns the members that are too old for their data, each with the release that it needs.
    pub fn too_old(&self) -> impl Iterator<Item = (&MemberName, &str)> {
        self.responses().filter_map(|(name, response)| match response {
            Response::TooOld { needs } => Some((name, needs.as_str())),
            _ => None,
        })
    }

    /// Returns the name of a listed member that the operator created. It goes by the peer URL and then by the ID,
    /// because SRV records may give the initial members other URLs.
    pub fn name_of(&self, listed: &Listed) -> Option<MemberName> {
        self.name_by_url(listed).or_else(|| self.name_by_id(listed.id))
    }

    /// Returns the name of a member that is listed at one of the platform's addresses.
    pub(crate) fn name_by_url(&self, listed: &Listed) -> Option<MemberName> {
        let [url] = listed.peer_urls.as_slice() else { return None };
        self.addressing.member_at(&self.cluster.name, &with_scheme(url, false))
    }

    /// Returns the name for a member ID from the member, its PVC or the status, in that order.
    pub fn name_by_id(&self, id: MemberId) -> Option<MemberName> {
        let reported = self.running().find(|(_, status)| status.member == id).map(|(name, _)| name.clone());
        let annotated = || {
            self.annotations()
                .find(|(_, annotations)| annotations.member_id == Some(id))
                .map(|(name, _)| name.clone())
        };
        let published = || {
            let id = id.to_string();
            let member = self.memory().members.iter().find(|member| member.id == Some(&id))?;
            MemberName::parse(&self.cluster.name, member.name)
        };
        reported.or_else(annotated).or_else(published)
    }
}
