//! Members as Pods. Every look is as new as all that was told (`api_server`).

mod api_server;
mod cache;
mod causes;
mod drift;
mod dry_run;
mod endpoints;
mod ground;
mod hurry;
pub mod news;
mod observe;
mod orphan;
mod perform;
mod publish;
mod refusals;
mod server_clock;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::Api;
use kube::runtime::events::Recorder;

pub use self::api_server::{ApiServer, Object};
pub(crate) use self::publish::kube_event;
use self::refusals::Refusals;
pub use self::server_clock::ServerClock;
use super::{Platform, PlatformError, Report};
use crate::build::Image;
use crate::names::MemberName;
use crate::observed::Observed;
use crate::step::{Launch, Step, Surroundings};
use crate::validate::Validated;
use kvorum_api::{KvorumCluster, KvorumClusterStatus};

#[cfg(test)]
mod calls_tests;
#[cfg(test)]
mod ground_tests;
#[cfg(test)]
mod tests;

/// The place of one cluster in Kubernetes.
#[derive(Clone)]
pub struct Kubernetes {
    server: ApiServer,
    namespace: String,
    name: String,
    image: Image,
    recorder: Recorder,
    /// That nodes cannot be seen was said.
    said_hidden: Arc<AtomicBool>,
    refused_sizes: Refusals,
    /// Of what stands around the members.
    refused_objects: Refusals,
}

/// The live objects of one look.
#[derive(Clone, Debug)]
pub struct Found {
    /// When all of it was seen.
    now: Timestamp,
    cluster: KvorumCluster,
    pods: BTreeMap<MemberName, Pod>,
    claims: BTreeMap<MemberName, PersistentVolumeClaim>,
    services: BTreeMap<String, Service>,
    budgets: BTreeMap<String, PodDisruptionBudget>,
    /// The Pod of the discovery service that the operator runs for the cluster.
    discovery: Option<Pod>,
    ground: ground::Ground,
    /// What around the members Kubernetes does not let us bring up to date, and why.
    refused: BTreeMap<String, String>,
}

/// What the API server answered, in its own words and no more of them.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.message)]
pub struct Refused(pub Box<kube::core::Status>);

/// What went wrong between us and the API server.
fn failed(doing: impl Into<String>, error: impl Into<Arc<kube::Error>>) -> PlatformError {
    let error = error.into();
    match &*error {
        kube::Error::Api(status) => PlatformError::new(doing, Refused(status.clone())),
        _ => PlatformError::new(doing, error),
    }
}

impl Kubernetes {
    /// The place of the cluster `name`. `image` is for clusters whose spec names none.
    pub fn new(server: ApiServer, namespace: &str, name: &str, image: Image, recorder: Recorder) -> Self {
        Self {
            server,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            image,
            recorder,
            said_hidden: Arc::default(),
            refused_sizes: Refusals::default(),
            refused_objects: Refusals::default(),
        }
    }

    /// For members of a cluster whose spec names none. Once it is formed it stays, also when a later operator has another
    /// one.
    fn image_of(&self, cluster: &KvorumCluster) -> Image {
        let formed = cluster.status.as_ref().filter(|status| status.cluster_id.is_some());
        let held = formed.and_then(|status| status.image.clone());
        Image { name: held.unwrap_or_else(|| self.image.name.clone()), ..self.image.clone() }
    }

    fn api<K: Object>(&self) -> Api<K> {
        self.server.api(Some(&self.namespace))
    }
}

impl Platform for Kubernetes {
    type Found = Found;

    async fn observe(&self) -> Result<(Observed, Found), PlatformError> {
        let found = self.look().await?;
        let mut observed = observe::observed(&found)?;
        // The next status tells it, before a Pod is made by it.
        let is_ours = observed.spec.image.is_none();
        observed.status.image = is_ours.then(|| self.image_of(&found.cluster).name);
        observed.client_endpoint_ready = Some(endpoints::is_client_service_ready(&found).await);
        Ok((observed, found))
    }

    fn drifted(&self, found: &Found, validated: &Validated, wanted: &Surroundings) -> Vec<String> {
        let drifted = drift::drifted(found, validated, wanted);
        let drifted = drifted.iter().map(ToString::to_string);
        drifted.filter(|drift| !found.refused.contains_key(drift)).collect()
    }

    async fn perform(
        &self,
        step: &Step,
        validated: &Validated,
        observed: &Observed,
        found: &Found,
    ) -> Result<(), PlatformError> {
        perform::perform(self, step, validated, observed, found).await
    }

    async fn dry_run(
        &self,
        launch: &Launch,
        validated: &Validated,
        found: &Found,
    ) -> Result<Option<String>, PlatformError> {
        self.dry_run_pod(self.build_pod(validated, found, launch), found.pods.get(&launch.member)).await
    }

    async fn publish(
        &self,
        report: &Report,
        observed: &Observed,
        found: &Found,
    ) -> Result<(), PlatformError> {
        publish::publish(self, report, observed, found).await
    }

    async fn publish_unseen(
        &self,
        tell: impl FnOnce(&KvorumClusterStatus, Timestamp) -> Report + Send,
    ) -> Result<(), PlatformError> {
        let cluster = self.cluster().await?;
        let report = tell(&cluster.status.clone().unwrap_or_default(), self.server.clock.now());
        publish::make_known(self, &report, &cluster).await
    }
}
