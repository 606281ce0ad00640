//! The Kubernetes platform, which runs members as Pods.

mod admission;
mod aliases;
mod api_server;
mod backups;
mod budget;
mod cache;
mod causes;
mod cert_manager;
pub(crate) mod dns;
mod drift;
mod drift_writes;
mod dry_run;
mod endpoints;
mod error;
mod guarded;
pub(crate) mod helper_pods;
mod hints;
mod import;
mod member_names;
mod network_policy;
pub mod news;
mod node_cache;
mod nodes;
mod observe;
mod origin;
mod orphan;
mod perform;
mod placement;
mod pod_marks;
mod publish;
mod read;
mod record;
mod refusals;
mod resource_quota;
mod resync;
mod rewrites;
mod secret_cache;
mod secret_owners;
mod secrets;
mod server_clock;
mod sidecars;
mod topology;
mod volumes;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::Api;
use kube::runtime::events::Recorder;
use kvorum_planner::disruption::Disruption;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::import::{Admission, JobKind, JobRequest, Jobs};
use kvorum_planner::names::MemberName;
use kvorum_planner::observed::{Identity, Observed};
use kvorum_planner::rewrites::{Rewrites, Verdict};
use kvorum_planner::step::{OwnedResources, StartOptions, Step};
use parking_lot::Mutex;

pub(crate) use self::api_server::post_params;
pub use self::api_server::{ApiServer, Object};
use self::cache::{Freshness, Scope};
pub use self::error::Refused;
use self::error::failed;
pub(crate) use self::guarded::Guarded;
pub(crate) use self::publish::kube_event;
pub(crate) use self::read::MANAGED_BY;
use self::refusals::Refusals;
pub(crate) use self::secret_cache::SecretCache;
pub use self::server_clock::ServerClock;
pub(crate) use self::watch::watch;
use super::{Platform, PlatformError, Report, Secret, SecretData};
use crate::objects::Image;
use kvorum_api::{ImportFailure, KvorumCluster, KvorumClusterStatus};

#[cfg(test)]
mod cache_tests;
#[cfg(test)]
mod calls_tests;
#[cfg(test)]
mod customize_tests;
#[cfg(test)]
mod rewrite_tests;
#[cfg(test)]
mod storage_tests;
#[cfg(test)]
mod tests;

/// One cluster on Kubernetes.
#[derive(Clone)]
pub struct Kubernetes {
    server: ApiServer,
    namespace: String,
    name: String,
    image: Image,
    recorder: Recorder,
    /// Set once the missing permission to read nodes was logged.
    has_logged_forbidden: Arc<AtomicBool>,
    refused_sizes: Refusals,
    /// The rejected updates of owned resources.
    refused_objects: Refusals,
    /// The address hints that could not be written. The status omits them, because the members fall back to DNS.
    refused_hints: Refusals,
    rewrites: Arc<Mutex<Rewrites>>,
    operator_namespace: String,
    /// The value of [`MANAGED_BY`] that the cluster must have, if any.
    claim: Option<String>,
    /// Set once no NetworkPolicy is desired and none is left.
    has_no_policies: Arc<AtomicBool>,
    /// Set once the cluster is bootstrapped and its discovery Pod is gone.
    is_discovery_over: Arc<AtomicBool>,
    volume_pins: topology::VolumePins,
    local_volumes: topology::LocalVolumes,
    /// Opened on first use, so a cluster without Secrets needs no access to them.
    secrets: Arc<OnceLock<Arc<secret_cache::SecretCache>>>,
    foreign_secrets: secrets::ForeignCaches,
    credentials: secret_owners::KnownCredentials,
    certificates: cert_manager::ReadyCertificates,
    backups: backups::LastRead,
}

/// The Kubernetes objects of one observation.
#[derive(Clone, Debug)]
pub struct Found {
    declared_storage: Option<kvorum_planner::observed::DeclaredStorage>,
    claim_sizes: kvorum_planner::observed::ClaimSizes,
    /// The spec with the size and the quota that the cluster has grown to.
    grown_spec: Box<kvorum_api::KvorumClusterSpec>,
    /// The time of the observation.
    now: Timestamp,
    cluster: KvorumCluster,
    pods: BTreeMap<MemberName, Pod>,
    claims: BTreeMap<MemberName, PersistentVolumeClaim>,
    services: BTreeMap<String, Service>,
    budgets: BTreeMap<String, PodDisruptionBudget>,
    /// The Pod of the discovery service that the operator runs for the cluster.
    discovery: Option<Pod>,
    topology: topology::VolumeNodes,
    /// The members whose volumes are tied to one node.
    local_volumes: BTreeSet<MemberName>,
    classes: volumes::Classes,
    policies: network_policy::Policies,
    /// The EndpointSlices of aliases. `None` if they were not read.
    slices: Option<Vec<EndpointSlice>>,
    /// The rejected updates of owned resources, each with its error.
    refused: BTreeMap<String, String>,
}

impl Kubernetes {
    /// Returns the platform of the cluster `name`. `image` is the default for `spec.image`.
    pub fn new(server: ApiServer, namespace: &str, name: &str, image: Image, recorder: Recorder) -> Self {
        Self {
            server,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            image,
            recorder,
            has_logged_forbidden: Arc::default(),
            refused_sizes: Refusals::default(),
            refused_objects: Refusals::default(),
            refused_hints: Refusals::default(),
            rewrites: Arc::default(),
            operator_namespace: namespace.to_owned(),
            claim: None,
            has_no_policies: Arc::default(),
            is_discovery_over: Arc::default(),
            volume_pins: Arc::default(),
            local_volumes: Arc::default(),
            secrets: Arc::default(),
            foreign_secrets: Arc::default(),
            credentials: Arc::default(),
            certificates: Arc::default(),
            backups: Arc::default(),
        }
    }

    /// Returns the default image. A bootstrapped cluster keeps the one in its status through operator upgrades. The status
    /// loses that image when `spec.image` is set, but members that are too old for the new image still need it.
    fn image_of(&self, found: &Found) -> Image {
        let bootstrapped = found.cluster.status.as_ref().filter(|status| status.cluster_id.is_some());
        let pinned = bootstrapped
            .and_then(|status| status.image.clone().or_else(|| running_default_image(&found.pods)));
        Image { name: pinned.unwrap_or_else(|| self.image.name.clone()), ..self.image.clone() }
    }

    /// Converts the objects to the planner's input, with the annotations that the Pods were created with.
    fn describe(&self, found: &Found) -> Result<Observed, PlatformError> {
        if self.server.lost_annotations.is_empty() {
            return observe::observed(found);
        }
        let mut restored = Box::new(found.clone());
        for pod in restored.pods.values_mut().chain(&mut restored.discovery) {
            self.server.restore_annotations(pod);
        }
        observe::observed(&restored)
    }

    fn scope(&self) -> Scope<'_> {
        Scope { namespace: &self.namespace, cluster: &self.name }
    }

    fn api<K: Object>(&self) -> Api<K> {
        self.server.api(Some(&self.namespace))
    }
}

/// Returns the image of a member that was started without `spec.image`.
fn running_default_image(pods: &BTreeMap<MemberName, Pod>) -> Option<String> {
    let pod = pods.values().find(|pod| observe::settings_of(pod).image().is_none())?;
    pod.spec
        .as_ref()?
        .containers
        .iter()
        .find(|container| container.name == crate::objects::MEMBER)?
        .image
        .clone()
}

impl Platform for Kubernetes {
    type Found = Found;

    async fn observe(&self) -> Result<(Observed, Found), PlatformError> {
        let found = Box::pin(self.read_objects()).await?;
        let mut observed = self.describe(&found)?;
        // The status records the default image before any Pod uses it.
        let is_default = observed.spec.image.is_none();
        observed.last_status.image = is_default.then(|| self.image_of(&found).name);
        observed.client_endpoint_ready = Some(endpoints::is_client_service_ready(&found).await);
        observed.topology = self.server.nodes.topology(self.server.client(), &observed);
        let read = Box::pin(self.read_backups(&found.cluster, &observed)).await;
        observed.has_read_backups = read.as_ref().is_some_and(|read| read.backups.is_some());
        if let Some(read) = read {
            observed.backups = read.backups.unwrap_or_default();
            (observed.schedules, observed.missing_key) = (read.schedules, read.missing_key);
        }
        observed.members = Box::pin(self.with_origins(observed.members, &observed.cluster.uid)).await?;
        if observed.awaits_grants() {
            observed.predecessor_claim = Box::pin(self.predecessor_claim(&found.cluster)).await?;
        }
        Ok((observed, found))
    }

    async fn is_current(&self, found: &Found) -> Result<bool, PlatformError> {
        self.matches_api_server(found).await
    }

    fn drifted(&self, found: &Found, effective: &EffectiveSpec, wanted: &OwnedResources) -> Vec<String> {
        let mut drifted = drift::drifted(found, effective, wanted);
        drifted.retain(|drift| {
            let write = drift.write(found, effective, drift_writes::is_new(found));
            !found.refused.contains_key(&write.name) && !matches!(self.check_write(&write), Verdict::Skip(_))
        });
        drifted.iter().map(ToString::to_string).collect()
    }

    fn rewritten(&self) -> BTreeMap<String, String> {
        let mut rewritten = self.rewrites.lock().report();
        // A size that is too small is reported for `spec.storage.size`, and one that is rounded up does no harm.
        rewritten.retain(|name, _| !name.starts_with(volumes::EXPANSION));
        rewritten
    }

    async fn perform(
        &self,
        step: &Step,
        effective: &EffectiveSpec,
        observed: &Observed,
        found: &Found,
    ) -> Result<(), PlatformError> {
        perform::perform(self, step, effective, observed, found).await
    }

    async fn exclude_evictions(
        &self,
        disruption: &Disruption,
        effective: &EffectiveSpec,
        found: &Found,
    ) -> Result<(), PlatformError> {
        self.close_budget(disruption, effective, found).await
    }

    async fn sync_member_names(
        &self,
        effective: &EffectiveSpec,
        observed: &Observed,
        found: &Found,
    ) -> Result<(), PlatformError> {
        let hints = self.sync_hints(found).await;
        self.resync_missed_hints(observed, found).await;
        self.sync_slices(effective, observed, found).await.and(hints)
    }

    async fn dry_run(
        &self,
        start_options: &StartOptions,
        effective: &EffectiveSpec,
        found: &Found,
    ) -> Result<Option<String>, PlatformError> {
        self.dry_run_pod(
            self.build_pod(effective, found, start_options),
            found.pods.get(&start_options.member),
        )
        .await
    }

    async fn check_new_members(
        &self,
        helper: Option<&JobRequest>,
        observed: &Observed,
        found: &Found,
    ) -> Result<Admission, PlatformError> {
        Box::pin(self.admit_new_members(helper, observed, found)).await
    }

    async fn import_jobs(&self, observed: &Observed) -> Result<Jobs, PlatformError> {
        self.read_import_jobs(observed).await
    }

    async fn start_import_job(
        &self,
        request: &JobRequest,
        observed: &Observed,
        found: &Self::Found,
    ) -> Result<(), ImportFailure> {
        self.create_import_pod(request, observed, found).await
    }

    async fn remove_import_job(&self, kind: JobKind, observed: &Observed) -> Result<(), PlatformError> {
        self.delete_import_pod(kind, observed).await
    }

    async fn read_secret(&self, name: &str) -> Result<Option<Secret>, PlatformError> {
        self.get_secret(name).await
    }

    async fn write_secret(
        &self,
        owner: &Identity,
        name: &str,
        data: SecretData,
        previous: Option<&Secret>,
    ) -> Result<(), PlatformError> {
        self.put_secret(owner, name, data, previous).await
    }

    async fn delete_secret(&self, name: &str, secret: &Secret) -> Result<(), PlatformError> {
        self.remove_secret(name, secret).await
    }

    async fn read_foreign_secret(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Secret>, PlatformError> {
        self.get_foreign_secret(namespace, name).await
    }

    async fn write_foreign_secret(
        &self,
        namespace: &str,
        name: &str,
        data: SecretData,
        previous: &Secret,
    ) -> Result<(), PlatformError> {
        self.put_foreign_secret(namespace, name, data, previous).await
    }

    async fn request_certificate(
        &self,
        owner: &Identity,
        name: &str,
        spec: serde_json::Value,
    ) -> Result<Option<String>, PlatformError> {
        self.apply_certificate(owner, name, spec).await
    }

    async fn publish(
        &self,
        report: &Report,
        observed: &Observed,
        found: &Found,
    ) -> Result<(), PlatformError> {
        publish::publish(self, report, observed, found).await
    }

    async fn publish_unobserved(
        &self,
        build_report: impl FnOnce(&KvorumClusterStatus, Timestamp) -> Report + Send,
    ) -> Result<(), PlatformError> {
        let cluster = self.cluster(Freshness::Watched).await?;
        let report = build_report(&cluster.status.clone().unwrap_or_default(), self.server.clock.now());
        publish::write_report(self, &report, &cluster).await
    }
}
