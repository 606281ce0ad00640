//! Reads the cluster-scoped objects that members depend on: Nodes, PersistentVolumes and StorageClasses.
//!
//! The operator may lack the permission. It then neither detects drained or lost nodes nor expands volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ClusterResourceScope;
use k8s_openapi::api::core::v1::{Node as KubeNode, PersistentVolume, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kube::{Api, Resource};
use kvorum_api::{KvorumCluster, KvorumClusterSpec, OnDrain};
use kvorum_planner::names::MemberName;
use kvorum_planner::observed::{Memory, Node};
use kvorum_planner::protection::requested_settings;
use kvorum_planner::{pod_status, timing};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::Kubernetes;
use super::error::failed;
use super::nodes::{NodePin, pin_of, state};
use super::observe::{restart_value, settings_of};
use super::volumes::{Claims, Classes, class_of, is_smaller, needs_larger_quota, was_bound};
use crate::objects::data::is_ephemeral;
use crate::platform::PlatformError;

/// A Pod that was scheduled this recently is starting normally. With fifty Pods on one node, the last takes this long.
const STARTUP_TIME: SignedDuration = SignedDuration::from_secs(30);

/// The nodes that the members' volumes are bound to.
#[derive(Clone, Debug, Default)]
pub(super) struct VolumeNodes {
    pub(super) bound: BTreeMap<MemberName, String>,
    pub(super) nodes: BTreeMap<String, Node>,
    /// Why nodes or volumes could not be read.
    pub(super) forbidden: Option<String>,
}

/// The node that each of a cluster's volumes was bound to when it was last read, by volume name.
pub(super) type VolumePins = Arc<Mutex<BTreeMap<String, Option<NodePin>>>>;

/// Whether each of a cluster's volumes is tied to one node, by volume name. That never changes.
pub(super) type LocalVolumes = Arc<Mutex<BTreeMap<String, bool>>>;

/// An object or its absence. The error says which permission is missing.
type Permitted<T> = Result<Option<T>, String>;

impl Kubernetes {
    /// Reads nodes only while a member is down or about to restart, or if members migrate off drained nodes.
    pub(super) async fn read_volume_nodes(
        &self,
        cluster: &KvorumCluster,
        grown_spec: &KvorumClusterSpec,
        pods: &BTreeMap<MemberName, Pod>,
        claims: &Claims<'_>,
    ) -> Result<VolumeNodes, PlatformError> {
        let now = self.server.clock.now();
        let is_steady = !has_outdated_settings(cluster, grown_spec, pods)
            && claims.iter().all(|(name, claim)| {
                pods.get(*name).is_some_and(|pod| {
                    (pod_status::ready(pod).is_some() || is_starting(pod, now))
                        && !needs_larger_quota(pod, claim, grown_spec)
                })
            });
        if is_steady && cluster.spec.replacement.on_drain != OnDrain::Migrate {
            return Ok(VolumeNodes::default());
        }
        match is_steady.then(|| self.cached_volume_nodes(cluster, claims)).flatten() {
            Some(cached) => Ok(cached),
            None => self.fetch_volume_nodes(cluster, claims).await,
        }
    }

    /// Adds the nodes of the members without PVCs. It makes a request only if the node watch shows no usable node.
    pub(super) async fn read_pod_nodes(
        &self,
        cluster: &KvorumCluster,
        pods: &BTreeMap<MemberName, Pod>,
        topology: &mut VolumeNodes,
    ) -> Result<(), PlatformError> {
        let tolerations = &cluster.spec.pod.tolerations;
        let names = pods.values().filter(|pod| is_ephemeral(pod)).filter_map(pod_status::node);
        for name in names.collect::<BTreeSet<_>>() {
            let cached = self.server.nodes.named(self.server.client(), name);
            let node = match cached.filter(|node| state(Some(node), tolerations) == Node::Usable) {
                Some(usable) => Some(usable),
                None => match self.get_global(name).await? {
                    Ok(node) => node,
                    Err(forbidden) => {
                        topology.forbidden = Some(forbidden);
                        break;
                    }
                },
            };
            topology.nodes.insert(name.to_owned(), state(node.as_ref(), tolerations));
        }
        Ok(())
    }

    /// Returns the members whose volumes are tied to one node. It reads each volume once. After an error, the volume counts
    /// as local until the next reconcile, because that only keeps its node.
    pub(super) async fn read_local_volumes(&self, claims: &Claims<'_>) -> BTreeSet<MemberName> {
        let mut known = BTreeMap::new();
        let mut members = BTreeSet::new();
        for (name, claim) in claims {
            let Some(volume) = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_ref()) else {
                continue;
            };
            let cached = self.local_volumes.lock().get(volume).copied();
            let is_local = match cached {
                Some(is_local) => Some(is_local),
                None => Box::pin(self.is_local(volume)).await.ok(),
            };
            known.extend(is_local.map(|is_local| (volume.clone(), is_local)));
            if is_local != Some(false) {
                members.insert((*name).clone());
            }
        }
        *self.local_volumes.lock() = known;
        members
    }

    /// Returns false if the operator may not read volumes.
    async fn is_local(&self, volume: &str) -> Result<bool, PlatformError> {
        let volume = self.get_global::<PersistentVolume>(volume).await?.ok().flatten();
        Ok(volume.as_ref().and_then(pin_of).is_some())
    }

    /// Reads the StorageClasses of the PVCs that are too small, or that keep a Pod from being scheduled.
    pub(super) async fn read_classes(
        &self,
        grown_spec: &KvorumClusterSpec,
        pods: &BTreeMap<MemberName, Pod>,
        claims: &Claims<'_>,
    ) -> Result<Classes, PlatformError> {
        let is_unschedulable = |name| pods.get(name).and_then(pod_status::scheduler_message).is_some();
        let names: BTreeSet<_> = claims
            .iter()
            .filter(|(name, claim)| {
                is_smaller(claim, grown_spec) || (!was_bound(claim) && is_unschedulable(**name))
            })
            .filter_map(|(_, claim)| class_of(claim))
            .collect();
        let mut classes = Classes { rejected_sizes: self.refused_sizes.standing(), ..Classes::default() };
        for name in names {
            match self.get_global::<StorageClass>(name).await? {
                Ok(Some(class)) => classes.found.extend([(name.to_owned(), class)]),
                Ok(None) => classes.missing.extend([name.to_owned()]),
                Err(forbidden) => classes.forbidden = Some(forbidden),
            }
        }
        Ok(classes)
    }

    /// Returns the members' nodes without a request, if the node watch shows that all are usable.
    fn cached_volume_nodes(&self, cluster: &KvorumCluster, claims: &Claims<'_>) -> Option<VolumeNodes> {
        let mut topology = VolumeNodes::default();
        let pins = self.volume_pins.lock();
        for (name, claim) in claims {
            let Some(pin) = pins.get(claim.spec.as_ref()?.volume_name.as_ref()?)? else { continue };
            let node = self.server.nodes.find(self.server.client(), pin)?;
            if state(Some(&node), &cluster.spec.pod.tolerations) != Node::Usable {
                return None;
            }
            topology.bound.insert((*name).clone(), pin.node.clone());
            topology.nodes.insert(pin.node.clone(), Node::Usable);
        }
        Some(topology)
    }

    async fn fetch_volume_nodes(
        &self,
        cluster: &KvorumCluster,
        claims: &Claims<'_>,
    ) -> Result<VolumeNodes, PlatformError> {
        let mut topology = VolumeNodes::default();
        let mut pins = BTreeSet::new();
        self.volume_pins.lock().clear();
        for (name, claim) in claims {
            let Some(volume) = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref()) else {
                continue;
            };
            let pin = match self.get_global::<PersistentVolume>(volume).await? {
                Ok(found) => found.as_ref().and_then(pin_of),
                Err(forbidden) => return Ok(VolumeNodes { forbidden: Some(forbidden), ..topology }),
            };
            self.volume_pins.lock().insert(volume.to_owned(), pin.clone());
            topology.bound.extend(pin.as_ref().map(|pin| ((*name).clone(), pin.node.clone())));
            pins.extend(pin);
        }
        for pin in pins {
            match self.get_node(&pin).await? {
                Ok(node) => {
                    topology.nodes.insert(pin.node, state(node.as_ref(), &cluster.spec.pod.tolerations))
                }
                Err(forbidden) => return Ok(VolumeNodes { forbidden: Some(forbidden), ..topology }),
            };
        }
        Ok(topology)
    }

    /// Tries the node with the pin's name first. A provisioner's own label may be missing from the node.
    async fn get_node(&self, pin: &NodePin) -> Result<Permitted<KubeNode>, PlatformError> {
        let NodePin { label, node } = pin;
        match self.get_global(node).await? {
            Ok(found) if !found.as_ref().is_some_and(|found| pin.accepts_namesake(found)) => {}
            result => return Ok(result),
        }
        let labelled = ListParams::default().labels(&format!("{label}={node}"));
        let listed = Api::all(self.server.client()).list(&labelled).await;
        permitted("list Nodes", listed.map(|nodes| nodes.into_iter().next()))
    }

    pub(super) async fn get_global<K>(&self, name: &str) -> Result<Permitted<K>, PlatformError>
    where
        K: Resource<Scope = ClusterResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
    {
        permitted(
            &format!("read {} {name}", K::kind(&())),
            Api::<K>::all(self.server.client()).get_opt(name).await,
        )
    }

    pub(super) fn log_forbidden_once(&self, forbidden: Option<&String>) {
        if let Some(reason) = forbidden
            && !self.has_logged_forbidden.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                namespace = self.namespace,
                name = self.name,
                reason,
                "node drain detection, node loss detection and volume expansion are disabled"
            );
        }
    }
}

/// An object that may not be read must not count as deleted.
fn permitted<T>(doing: &str, result: kube::Result<Option<T>>) -> Result<Permitted<T>, PlatformError> {
    match result {
        Ok(found) => Ok(Ok(found)),
        Err(kube::Error::Api(status)) if status.code == 403 => {
            Ok(Err(format!("the operator lacks permission to {doing}; set rbac.nodes=true in the chart")))
        }
        Err(error) => Err(failed(doing, error)),
    }
}

fn has_outdated_settings(
    cluster: &KvorumCluster,
    grown_spec: &KvorumClusterSpec,
    pods: &BTreeMap<MemberName, Pod>,
) -> bool {
    let status = cluster.status.clone().unwrap_or_default();
    let timing = timing::wanted_by(&cluster.spec, Memory::of(&status));
    let wanted = requested_settings(KvorumClusterSpec { timing, ..grown_spec.clone() }, status.default_tls);
    let was_restored = status.in_place_restore.is_some_and(|restore| restore.first_ordinal.is_some());
    let has_credentials =
        wanted.has_credentials() || was_restored || status.restore.is_some() || status.migration.is_some();
    let wanted = wanted.with_credentials(has_credentials);
    let restart = restart_value(&cluster.metadata);
    pods.values().any(|pod| {
        settings_of(pod) != wanted || (restart.is_some() && restart_value(&pod.metadata) != restart)
    })
}

pub(super) fn is_starting(pod: &Pod, now: Timestamp) -> bool {
    pod_status::is_scheduled_within(pod, now, STARTUP_TIME)
}
