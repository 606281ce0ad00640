//! Reads the objects of one cluster.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kube::api::ListParams;
use kvorum_api::KvorumCluster;
use kvorum_planner::limits::ephemeral_bytes;
use kvorum_planner::names::{CLUSTER_LABEL, MemberName, PREDECESSOR_CLAIM, discovery_name};
use kvorum_planner::observed::{ClaimSizes, DeclaredStorage};
use kvorum_planner::rewrites::Verdict;
use kvorum_planner::space;
use kvorum_planner::validate::bytes;

use super::cache::Freshness;
use super::drift_writes::size_write;
use super::record::Holder;
use super::{Found, Kubernetes, Object, failed, volumes};
use crate::objects;
use crate::platform::PlatformError;

/// The annotation with the leader election Lease, as `NAMESPACE/NAME`, of the operator that manages a resource.
pub(crate) const MANAGED_BY: &str = "kvorum.dev/managed-by";

/// The objects that a cluster's members need.
struct Dependents {
    pods: BTreeMap<MemberName, Pod>,
    claims: BTreeMap<MemberName, PersistentVolumeClaim>,
    services: BTreeMap<String, Service>,
    budgets: BTreeMap<String, PodDisruptionBudget>,
}

impl Kubernetes {
    /// Makes every read of the cluster check that [`MANAGED_BY`] is `claim`, because the controller's watch may be behind.
    pub(crate) fn with_claim(self, claim: Option<&str>) -> Self {
        Self { claim: claim.map(str::to_owned), ..self }
    }

    /// Returns all objects of the cluster. It fails if one cannot be read, because it would look deleted.
    pub(super) async fn read_objects(&self) -> Result<Found, PlatformError> {
        let cluster = self.cluster(Freshness::Watched).await?;
        if cluster.metadata.deletion_timestamp.is_some() {
            // `orphan::is_orphaning` and the removal of the finalizer need dependents that are as recent as the cluster.
            self.server.invalidate::<Pod>(self.scope());
            self.server.invalidate::<PersistentVolumeClaim>(self.scope());
            self.server.invalidate::<Service>(self.scope());
        }
        let Dependents { pods, mut claims, services, budgets } = self.dependents(Freshness::Watched).await?;
        claims.extend(Box::pin(self.hand_made_claims(&cluster, &claims, &pods)).await?);
        let in_use = volumes::in_use(&claims);
        let bound = in_use.values().filter(|claim| volumes::was_bound(claim));
        let requested = bound.filter_map(|claim| volumes::requested(claim)).fold(0.0, f64::max);
        let capacity = in_use.values().filter_map(|claim| volumes::size(claim)).fold(requested, f64::min);
        let without_claims = ephemeral_bytes(&cluster.spec).filter(|_| claims.is_empty());
        let declared_storage =
            without_claims.or(bytes(&cluster.spec.storage.size)).map(|size| DeclaredStorage {
                size_bytes: size as u64,
                default_quota_bytes: objects::default_quota_bytes(size, objects::Values::of(&cluster)),
            });
        let claim_sizes = ClaimSizes { requested, capacity };
        let growth = cluster.status.as_ref().and_then(|status| status.auto_grow.as_ref());
        let mut grown_spec = Box::new(space::grown_spec(&cluster.spec, growth, claim_sizes).into_owned());
        grown_spec.storage.medium.take_if(|_| !claims.is_empty());
        let mut topology = self.read_volume_nodes(&cluster, &grown_spec, &pods, &in_use).await?;
        Box::pin(self.read_pod_nodes(&cluster, &pods, &mut topology)).await?;
        let mut classes = self.read_classes(&grown_spec, &pods, &in_use).await?;
        classes.rejected_sizes.extend(self.rewritten_sizes(&in_use, &grown_spec.storage.size));
        self.log_forbidden_once(topology.forbidden.as_ref().or(classes.forbidden.as_ref()));
        Ok(Found {
            discovery: self.discovery_pod(&cluster, &services).await?,
            now: self.server.clock.now(),
            topology,
            local_volumes: self.read_local_volumes(&in_use).await,
            classes,
            declared_storage,
            claim_sizes,
            grown_spec,
            policies: self.read_policies(&cluster).await,
            slices: self.read_slices(&cluster).await,
            refused: self.refused_objects.standing(),
            cluster,
            pods,
            claims,
            services,
            budgets,
        })
    }

    /// Returns the expansions that an admission policy has reduced, each with its message.
    fn rewritten_sizes(&self, claims: &volumes::Claims<'_>, size: &str) -> Vec<(String, String)> {
        let too_small = claims
            .iter()
            .filter(|(_, claim)| volumes::requested(claim).map(|requested| requested + 1.0) <= bytes(size));
        let writes = too_small.map(|(member, claim)| size_write(member, size, Some(*claim)));
        let skipped = writes.filter_map(|write| match self.check_write(&write) {
            Verdict::Skip(message) => Some((write.name, message)),
            Verdict::Send | Verdict::Fail(_) => None,
        });
        skipped.collect()
    }

    /// Compares `found` with recent lists, which also updates the cache.
    pub(super) async fn matches_api_server(&self, found: &Found) -> Result<bool, PlatformError> {
        let (cluster, mut listed) =
            tokio::try_join!(self.cluster(Freshness::Listed), self.dependents(Freshness::Listed))?;
        // Hand-made PVCs are not cached.
        let hand_made = found.claims.iter().filter(|(_, claim)| !claim.labels().contains_key(CLUSTER_LABEL));
        for (name, claim) in hand_made {
            listed.claims.entry(name.clone()).or_insert_with(|| claim.clone());
        }
        Ok(cluster.resource_version() == found.cluster.resource_version()
            && have_same_versions(&listed.pods, &found.pods)
            && have_same_versions(&listed.claims, &found.claims)
            && have_same_versions(&listed.services, &found.services)
            && have_same_versions(&listed.budgets, &found.budgets))
    }

    pub(super) async fn cluster(&self, freshness: Freshness) -> Result<KvorumCluster, PlatformError> {
        let read = self.server.cluster(self.scope(), freshness).await;
        let cluster = read.map_err(|error| failed("read the KvorumCluster", error))?;
        if self.claim.is_some() && cluster.annotations().get(MANAGED_BY) != self.claim.as_ref() {
            return Err(PlatformError::new("read the KvorumCluster", "this operator no longer manages it"));
        }
        Ok(cluster)
    }

    /// Returns the unlabeled PVCs that may hold a member's data. It makes a request only until the cluster has its own.
    async fn hand_made_claims(
        &self,
        cluster: &KvorumCluster,
        labeled: &BTreeMap<MemberName, PersistentVolumeClaim>,
        pods: &BTreeMap<MemberName, Pod>,
    ) -> Result<BTreeMap<MemberName, PersistentVolumeClaim>, PlatformError> {
        let holders = labeled.values().map(Holder::Claim).chain(pods.values().map(Holder::Pod));
        let mut parsed = holders.filter_map(Holder::record);
        if parsed.any(|annotations| Some(&annotations.owner) == cluster.metadata.uid.as_ref()) {
            return Ok(BTreeMap::new());
        }
        let unlabeled = ListParams::default().labels(&format!("!{CLUSTER_LABEL}"));
        let claims = self.api().list(&unlabeled).await.map_err(|error| failed("list PVCs", error))?;
        Ok(self.by_member(claims.into_iter().filter(volumes::may_hold_member).collect()))
    }

    /// Returns the name of a PVC with data that this cluster would hide if it started empty.
    pub(super) async fn predecessor_claim(
        &self,
        cluster: &KvorumCluster,
    ) -> Result<Option<String>, PlatformError> {
        if !cluster.annotations().contains_key(PREDECESSOR_CLAIM) {
            return Ok(None);
        }
        let claims = self.api::<PersistentVolumeClaim>().list_metadata(&ListParams::default()).await;
        let claims = claims.map_err(|error| failed("list PVCs", error))?;
        let clusters = self.api::<KvorumCluster>().list_metadata(&ListParams::default()).await;
        let clusters = clusters.map_err(|error| failed("list KvorumClusters", error))?;
        let clusters: Vec<_> = clusters.into_iter().map(|other| other.metadata).collect();
        Ok(claims
            .iter()
            .find(|claim| volumes::is_predecessor(*claim, cluster, &clusters))
            .map(ResourceExt::name_any))
    }

    async fn dependents(&self, freshness: Freshness) -> Result<Dependents, PlatformError> {
        let (pods, claims, services, budgets) = tokio::try_join!(
            self.read("list Pods", freshness),
            self.read("list PVCs", freshness),
            self.read("list Services", freshness),
            self.read("list PodDisruptionBudgets", freshness),
        )?;
        Ok(Dependents {
            pods: self.by_member(pods),
            claims: self.by_member(claims),
            services: by_name(services),
            budgets: by_name(budgets),
        })
    }

    pub(super) async fn read<K: Object>(
        &self,
        doing: &str,
        freshness: Freshness,
    ) -> Result<Vec<K>, PlatformError> {
        self.server.read(self.scope(), freshness).await.map_err(|error| failed(doing, error))
    }

    /// The discovery Pod is not cached. It lacks the cluster's label, so that the members' Services do not select it.
    async fn discovery_pod(
        &self,
        cluster: &KvorumCluster,
        services: &BTreeMap<String, Service>,
    ) -> Result<Option<Pod>, PlatformError> {
        if cluster.spec.bootstrap.discovery.as_ref().is_none_or(|discovery| discovery.service.is_none()) {
            return Ok(None);
        }
        let name = discovery_name(&self.name);
        let is_bootstrapped = cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some());
        let is_unused = is_bootstrapped && !services.contains_key(&name);
        if is_unused && self.is_discovery_over.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let pod = self.api::<Pod>().get_opt(&name).await;
        let pod = pod.map_err(|error| failed("read the discovery service", error))?;
        self.is_discovery_over.store(is_unused && pod.is_none(), Ordering::Relaxed);
        Ok(pod)
    }

    /// Ignores objects that have the cluster's label but are not named like a member.
    pub(super) fn by_member<K: ResourceExt>(&self, objects: Vec<K>) -> BTreeMap<MemberName, K> {
        let named =
            objects.into_iter().map(|object| (MemberName::parse(&self.name, &object.name_any()), object));
        named.filter_map(|(name, object)| Some((name?, object))).collect()
    }
}

fn by_name<K: ResourceExt>(objects: Vec<K>) -> BTreeMap<String, K> {
    objects.into_iter().map(|object| (object.name_any(), object)).collect()
}

fn have_same_versions<N: Eq, K: ResourceExt>(left: &BTreeMap<N, K>, right: &BTreeMap<N, K>) -> bool {
    left.keys().eq(right.keys())
        && left.values().map(K::resource_version).eq(right.values().map(K::resource_version))
}
