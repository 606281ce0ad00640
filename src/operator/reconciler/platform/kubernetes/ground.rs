//! What lies under the members: the nodes that their disks are bound to, and whether disks can grow.
//!
//! These are objects of the whole Kubernetes, and the right to read them is a separate one, which the
//! operator may be without. Then nobody is driven from a node and no disk grows, and it says so once.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ClusterResourceScope;
use k8s_openapi::api::core::v1::{
    Node as KubeNode, PersistentVolume, PersistentVolumeClaim, Pod, PodCondition, Taint, Toleration,
};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kube::{Api, Resource, ResourceExt};
use kvorum_api::{KvorumCluster, KvorumClusterSpec, OnDrain};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::causes::scheduler_message;
use super::observe::settings_of;
use super::{Kubernetes, failed};
use crate::build::{is_quota_outdated, mark_of};
use crate::names::MemberName;
use crate::observed::{Growth, Node};
use crate::platform::PlatformError;
use crate::settings::Settings;
use crate::timing;
use crate::validate::bytes;

/// Topology keys that identify one node, in addition to those that end in `/node`.
const NODE_KEYS: &[&str] = &["kubernetes.io/hostname", "openebs.io/nodename", "openebs.io/nodeid"];

/// By this taint a person says that a node is down and will not write to any disk.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// A cordon; Pods that tolerate it come all the same.
const CORDON: &str = "node.kubernetes.io/unschedulable";

/// Taints by which those that scale nodes say that one is about to go.
const ABOUT_TO_GO: &[&str] = &["ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted"];

/// A Pod that was given a node no longer ago than this is on its way, and its node is there. Where fifty start on one
/// node, the last takes so long.
const COMES_UP_WITHIN: SignedDuration = SignedDuration::from_secs(30);

/// By these conditions a claim tells that its volume could not be made larger.
const RESIZE_FAILED: &[&str] = &["ControllerResizeError", "NodeResizeError"];

/// Taints of Kubernetes itself tell how a node is, not that somebody empties it.
const OF_KUBERNETES: &str = "node.kubernetes.io/";

/// What was looked at.
#[derive(Clone, Debug, Default)]
pub(super) struct Ground {
    /// The node that each member's volume is bound to.
    pub(super) bound: BTreeMap<MemberName, String>,
    pub(super) nodes: BTreeMap<String, Node>,
    pub(super) classes: BTreeMap<String, StorageClass>,
    /// StorageClasses that a PVC names but that do not exist.
    pub(super) missing_classes: BTreeSet<String>,
    /// What Kubernetes answered when claims were to grow, by [`growing`].
    pub(super) refused: BTreeMap<String, String>,
    /// Why something of it could not be looked at.
    pub(super) hidden: Option<String>,
}

/// The node that each of a cluster's volumes was bound to when it was last read, by volume name.
pub(super) type VolumePlaces = Arc<Mutex<BTreeMap<String, Option<Place>>>>;

/// Either what was asked for, or that we may not see it.
enum Seen<T> {
    Found(T),
    Hidden(String),
}

impl Kubernetes {
    /// Looks no further than there is reason to: at nodes while a member is off its own or about to be started again, or
    /// where the spec has members leave drained nodes, at classes while a disk is too small.
    pub(super) async fn ground(
        &self,
        cluster: &KvorumCluster,
        pods: &BTreeMap<MemberName, Pod>,
        claims: &BTreeMap<MemberName, PersistentVolumeClaim>,
    ) -> Result<Ground, PlatformError> {
        let in_use = |claim: &PersistentVolumeClaim| {
            mark_of(claim.annotations()).is_ok_and(|mark| mark.is_none_or(|mark| !mark.retired))
        };
        let claims: BTreeMap<_, _> = claims.iter().filter(|(_, claim)| in_use(claim)).collect();
        let mut ground = Ground::default();
        let now = self.server.clock.now();
        let is_well = |name: &MemberName| pods.get(name).is_some_and(|pod| runs(pod) || comes_up(pod, now));
        let off = claims.keys().any(|name| !is_well(name));
        let needs_quota = claims.iter().any(|(name, claim)| {
            pods.get(*name).is_some_and(|pod| needs_larger_quota(pod, claim, &cluster.spec))
        });
        let is_steady = !(off || needs_quota || rolls(cluster, pods));
        if !is_steady || cluster.spec.replacement.on_drain == OnDrain::Migrate {
            match is_steady.then(|| self.cached_nodes(cluster, &claims)).flatten() {
                Some(cached) => ground = cached,
                None => self.nodes(cluster, &claims, &mut ground).await?,
            }
        }
        let small = claims.values().filter(|claim| is_smaller(claim, &cluster.spec));
        let unbound = claims.iter().filter(|(name, claim)| {
            !was_bound(claim) && pods.get(**name).and_then(scheduler_message).is_some()
        });
        let classes: BTreeSet<_> =
            small.chain(unbound.map(|(_, claim)| claim)).filter_map(|claim| class_of(claim)).collect();
        for class in classes {
            match self.get_global::<StorageClass>(class).await? {
                Seen::Found(Some(found)) => drop(ground.classes.insert(class.to_owned(), found)),
                Seen::Found(None) => ground.missing_classes.extend([class.to_owned()]),
                Seen::Hidden(why) => ground.hidden = Some(why),
            }
        }
        ground.refused = self.refused_sizes.standing();
        self.say_once(&ground);
        Ok(ground)
    }

    /// Returns the members' nodes without a request, if the node watch shows that all are usable.
    fn cached_nodes(
        &self,
        cluster: &KvorumCluster,
        claims: &BTreeMap<&MemberName, &PersistentVolumeClaim>,
    ) -> Option<Ground> {
        let (mut ground, places) = (Ground::default(), self.volume_places.lock());
        for (name, claim) in claims {
            let Some(place) = places.get(claim.spec.as_ref()?.volume_name.as_ref()?)? else { continue };
            let node = self.server.nodes.find(self.server.client(), place)?;
            if state(Some(&node), &cluster.spec.pod.tolerations) != Node::Usable {
                return None;
            }
            ground.bound.insert((*name).clone(), place.node.clone());
            ground.nodes.insert(place.node.clone(), Node::Usable);
        }
        Some(ground)
    }

    async fn nodes(
        &self,
        cluster: &KvorumCluster,
        claims: &BTreeMap<&MemberName, &PersistentVolumeClaim>,
        ground: &mut Ground,
    ) -> Result<(), PlatformError> {
        let mut places = BTreeSet::new();
        self.volume_places.lock().clear();
        for (name, claim) in claims {
            let Some(volume) = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref()) else {
                continue;
            };
            match self.get_global::<PersistentVolume>(volume).await? {
                Seen::Found(found) => {
                    let place = found.as_ref().and_then(place_of);
                    self.volume_places.lock().insert(volume.to_owned(), place.clone());
                    let Some(place) = place else { continue };
                    ground.bound.insert((*name).clone(), place.node.clone());
                    places.insert(place);
                }
                Seen::Hidden(why) => {
                    ground.hidden = Some(why);
                    return Ok(());
                }
            }
        }
        for place in places {
            match self.node(&place).await? {
                Seen::Found(found) => {
                    let is = state(found.as_ref(), &cluster.spec.pod.tolerations);
                    ground.nodes.insert(place.node, is);
                }
                Seen::Hidden(why) => {
                    ground.hidden = Some(why);
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The node with that label, which nearly always is its own name as well. Whoever makes volumes has labels of
    /// its own, and by those it means a name where no node has them.
    async fn node(&self, place: &Place) -> Result<Seen<Option<KubeNode>>, PlatformError> {
        let Place { label, node } = place;
        match self.get_global(node).await? {
            Seen::Found(found) if !found.as_ref().is_some_and(|found| place.accepts_namesake(found)) => {}
            seen => return Ok(seen),
        }
        let labelled = ListParams::default().labels(&format!("{label}={node}"));
        match Api::all(self.server.client()).list(&labelled).await {
            Ok(found) => Ok(Seen::Found(found.into_iter().next())),
            Err(error) => hidden_or_failed("list Nodes", error),
        }
    }

    async fn get_global<K>(&self, name: &str) -> Result<Seen<Option<K>>, PlatformError>
    where
        K: Resource<Scope = ClusterResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
    {
        let doing = format!("read {} {name}", K::kind(&()));
        match Api::<K>::all(self.server.client()).get_opt(name).await {
            Ok(found) => Ok(Seen::Found(found)),
            Err(error) => hidden_or_failed(&doing, error),
        }
    }

    fn say_once(&self, ground: &Ground) {
        if let Some(why) = ground.hidden.as_ref()
            && !self.said_hidden.swap(true, Ordering::Relaxed)
        {
            let (namespace, name) = (&self.namespace, &self.name);
            tracing::warn!(
                namespace,
                name,
                reason = why,
                "node drain detection, node loss detection and volume expansion are disabled"
            );
        }
    }
}

/// What we may not see is not absent.
fn hidden_or_failed<T>(doing: &str, error: kube::Error) -> Result<Seen<T>, PlatformError> {
    match error {
        kube::Error::Api(status) if status.code == 403 => Ok(Seen::Hidden(format!(
            "the operator lacks permission to {doing}; set rbac.nodes=true in the chart"
        ))),
        error => Err(failed(doing, error)),
    }
}

/// Some member was made with other settings than it would be now.
fn rolls(cluster: &KvorumCluster, pods: &BTreeMap<MemberName, Pod>) -> bool {
    let status = cluster.status.clone().unwrap_or_default();
    let timing = timing::wanted_by(&cluster.spec, &status);
    let wanted = Settings::of(&KvorumClusterSpec { timing, ..cluster.spec.clone() });
    pods.values().any(|pod| settings_of(pod) != wanted)
}

/// Of a Pod on a node that is silent Kubernetes says that it is not ready, and runs.
fn runs(pod: &Pod) -> bool {
    holds(pod, "Ready").is_some()
}

pub(super) fn comes_up(pod: &Pod, now: Timestamp) -> bool {
    scheduled_within(pod, now, COMES_UP_WITHIN)
}

/// Whether a Pod that is to stay was given its node no longer ago than this.
pub(super) fn scheduled_within(pod: &Pod, now: Timestamp, age: SignedDuration) -> bool {
    scheduled_at(pod).is_some_and(|since| now.duration_since(since).abs() < age)
}

/// When a Pod that is to stay was given its node.
pub(super) fn scheduled_at(pod: &Pod) -> Option<Timestamp> {
    Some(holds(pod, "PodScheduled")?.last_transition_time.as_ref()?.0)
}

/// The condition, if it is true of a Pod that is to stay.
pub(super) fn holds<'a>(pod: &'a Pod, kind: &str) -> Option<&'a PodCondition> {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let held = conditions.find(|held| held.type_ == kind && held.status == "True");
    held.filter(|_| pod.metadata.deletion_timestamp.is_none())
}

/// How a volume names the one node that it can be used on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) label: String,
    pub(super) node: String,
}

impl Place {
    /// Returns whether the node with this place's name is the right one, which it is unless its label differs.
    pub(super) fn accepts_namesake(&self, node: &KubeNode) -> bool {
        node.labels().get(&self.label).is_none_or(|value| *value == self.node)
    }
}

/// The one node that a volume can be used on, where it says so.
pub(super) fn place_of(volume: &PersistentVolume) -> Option<Place> {
    let terms = &volume.spec.as_ref()?.node_affinity.as_ref()?.required.as_ref()?.node_selector_terms;
    let [term] = terms.as_slice() else { return None };
    let names_node = |key: &str| NODE_KEYS.contains(&key) || key.ends_with("/node");
    let mut named = term.match_expressions.iter().flatten().filter(|expression| names_node(&expression.key));
    let expression = named.next().filter(|expression| expression.operator == "In")?;
    match expression.values.as_deref() {
        Some([node]) => Some(Place { label: expression.key.clone(), node: node.clone() }),
        Some(_) | None => None,
    }
}

pub(super) fn state(node: Option<&KubeNode>, tolerations: &[Toleration]) -> Node {
    let Some(spec) = node.map(|node| node.spec.clone().unwrap_or_default()) else { return Node::Gone };
    let taints = spec.taints.unwrap_or_default();
    if taints.iter().any(|taint| taint.key == OUT_OF_SERVICE) {
        return Node::Gone;
    }
    let cordon = Taint { key: CORDON.to_owned(), effect: "NoSchedule".to_owned(), ..Taint::default() };
    let is_open = tolerations.iter().any(|toleration| tolerates(toleration, &cordon));
    let cordoned = spec.unschedulable == Some(true) && !is_open;
    let drives = |taint: &Taint| {
        let of_others = !taint.key.starts_with(OF_KUBERNETES) && taint.effect != "PreferNoSchedule";
        of_others && !tolerations.iter().any(|toleration| tolerates(toleration, taint))
    };
    let about_to_go = taints.iter().any(|taint| ABOUT_TO_GO.contains(&taint.key.as_str()));
    match cordoned {
        _ if about_to_go => Node::Emptied,
        true if taints.iter().any(drives) => Node::Emptied,
        true => Node::Cordoned,
        false => Node::Usable,
    }
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let any = |of: &Option<String>| of.as_deref().unwrap_or_default().is_empty();
    let equals = |of: &Option<String>, to: &str| of.as_deref() == Some(to);
    let effect = any(&toleration.effect) || equals(&toleration.effect, &taint.effect);
    let key = any(&toleration.key) || equals(&toleration.key, &taint.key);
    let exists = equals(&toleration.operator, "Exists");
    effect
        && key
        && (exists || toleration.value.clone().unwrap_or_default() == taint.value.clone().unwrap_or_default())
}

/// Returns whether the PVC has or had a volume.
pub(super) fn was_bound(claim: &PersistentVolumeClaim) -> bool {
    let volume = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref());
    let phase = claim.status.as_ref().and_then(|status| status.phase.as_deref());
    volume.is_some_and(|name| !name.is_empty()) || matches!(phase, Some("Bound" | "Lost"))
}

pub(super) fn class_of(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.spec.as_ref()?.storage_class_name.as_deref().filter(|class| !class.is_empty())
}

pub(super) fn asked(claim: &PersistentVolumeClaim) -> Option<f64> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    bytes(&requests.get("storage")?.0)
}

/// Of its volume, or that it will have.
pub(super) fn size(claim: &PersistentVolumeClaim) -> Option<f64> {
    held(claim).or_else(|| asked(claim))
}

fn held(claim: &PersistentVolumeClaim) -> Option<f64> {
    bytes(&claim.status.as_ref()?.capacity.as_ref()?.get("storage")?.0)
}

/// Returns whether a restart would raise the member's space quota. Capacity beyond the spec is ignored, so
/// binding an oversized volume restarts nothing.
pub(super) fn needs_larger_quota(pod: &Pod, claim: &PersistentVolumeClaim, spec: &KvorumClusterSpec) -> bool {
    let sizes = held(claim).zip(bytes(&spec.storage.size));
    sizes.is_some_and(|(capacity, desired)| {
        spec.storage.quota.is_none() && is_quota_outdated(pod, &spec.pod.extra_args, capacity.min(desired))
    })
}

/// It has a volume, and was asked to be larger.
pub(super) fn grows(claim: &PersistentVolumeClaim) -> bool {
    held(claim).zip(asked(claim)).is_some_and(|(held, asked)| held < asked)
}

/// What is larger than it was asked to be needs not grow.
fn is_smaller(claim: &PersistentVolumeClaim, spec: &KvorumClusterSpec) -> bool {
    let has = held(claim).or_else(|| asked(claim));
    has.zip(bytes(&spec.storage.size)).is_some_and(|(has, wanted)| has < wanted)
}

/// What is asked for where a claim is to have this size.
pub(super) fn growing(claim: &str, size: &str) -> String {
    format!("size of PVC {claim} to {size}")
}

/// How this claim comes to the size of the spec; `None` when it has it.
pub(super) fn growth(
    ground: &Ground,
    claim: &PersistentVolumeClaim,
    spec: &KvorumClusterSpec,
) -> Option<Growth> {
    if !is_smaller(claim, spec) {
        return None;
    }
    if let Some(why) = ground.refused.get(&growing(&claim.name_any(), &spec.storage.size)) {
        return Some(Growth::Refused(why.clone()));
    }
    if held(claim).is_none() {
        return Some(Growth::Refused("the PVC cannot be expanded until it is bound".to_owned()));
    }
    if let Some(why) = failed_to_grow(claim).filter(|_| !request_differs(claim, spec)) {
        return Some(Growth::Refused(why));
    }
    let Some(class) = class_of(claim) else {
        return Some(Growth::Refused("the PVC cannot be expanded because it has no StorageClass".to_owned()));
    };
    let grows = ground.classes.get(class).is_some_and(|class| class.allow_volume_expansion == Some(true));
    match &ground.hidden {
        Some(why) if !ground.classes.contains_key(class) => Some(Growth::Refused(why.clone())),
        _ if grows => Some(Growth::Growing),
        _ => Some(Growth::Refused(format!("StorageClass {class} does not allow volume expansion"))),
    }
}

/// The claim has yet to be asked for the size.
pub(super) fn is_to_ask(ground: &Ground, claim: &PersistentVolumeClaim, spec: &KvorumClusterSpec) -> bool {
    request_differs(claim, spec) && growth(ground, claim, spec) == Some(Growth::Growing)
}

/// A larger request counts too: lowering it retries an expansion that the provisioner could not satisfy.
fn request_differs(claim: &PersistentVolumeClaim, spec: &KvorumClusterSpec) -> bool {
    asked(claim).zip(bytes(&spec.storage.size)).is_some_and(|(asked, wanted)| (asked - wanted).abs() >= 1.0)
}

/// Why whoever makes volumes has not made this one larger, in its own words: a quota, or a volume in use. It goes on
/// trying, seldom.
fn failed_to_grow(claim: &PersistentVolumeClaim) -> Option<String> {
    let mut conditions = claim.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let failed =
        conditions.find(|held| RESIZE_FAILED.contains(&held.type_.as_str()) && held.status == "True")?;
    Some(failed.message.clone().unwrap_or_else(|| failed.type_.clone()))
}
