//! Reads, patches and waits for resources in one namespace.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use k8s_openapi::NamespaceResourceScope;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, Resource, ResourceExt};
use kvorum_api::{Condition, ConditionType, KvorumCluster, KvorumClusterStatus};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::appliers::{self, FIELD_MANAGER};
use crate::cli::Wait;
use crate::kubeconfig::Connection;
use crate::output::{self, Format};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The operator's status updates conflict with the patch.
const DISOWN_ATTEMPTS: usize = 10;

pub(crate) trait Namespaced:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned
{
}

impl<K> Namespaced for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + Serialize
        + DeserializeOwned
{
}

/// The state of an operation that has not failed, with a message for the user.
#[derive(Debug, PartialEq)]
pub(crate) enum Progress {
    Running(String),
    Done(String),
}

pub(crate) struct Session {
    pub client: Client,
    pub format: Option<Format>,
    /// What the user typed, for the commands that answer a refusal.
    pub line: kvorum_ctl::CommandLine,
}

impl Session {
    pub(crate) async fn open(connection: &Connection, format: Option<Format>) -> Result<Self> {
        let config = connection.config().await?;
        // A credential plugin may prompt.
        let _pause = kvorum_ctl::waiting::pause();
        Ok(Self { client: Client::try_from(config)?, format, line: Default::default() })
    }

    pub(crate) fn namespace(&self) -> &str {
        self.client.default_namespace()
    }

    pub(crate) fn api<K: Namespaced>(&self) -> Api<K> {
        Api::default_namespaced(self.client.clone())
    }

    pub(crate) async fn get<K: Namespaced>(&self, name: &str) -> Result<K> {
        self.api().get_opt(check_name(name)?).await?.with_context(|| {
            let (kind, plural, namespace) = (K::kind(&()), K::plural(&()), self.namespace());
            format!("{kind} {name} not found in namespace {namespace}; see `kubectl get {plural} -A`")
        })
    }

    /// Lists the resources that match a label selector, which may be empty.
    pub(crate) async fn list<K: Namespaced>(&self, selector: &str) -> Result<Vec<K>> {
        match self.api().list(&ListParams::default().labels(selector)).await {
            Err(kube::Error::Api(status)) if status.code == 404 => {
                bail!("the {} CRD is not installed; install or upgrade the operator", K::kind(&()))
            }
            listed => Ok(listed?.items),
        }
    }

    /// Returns the named cluster, or the only one in the namespace.
    pub(crate) async fn cluster(&self, name: Option<&str>) -> Result<KvorumCluster> {
        if let Some(name) = name {
            return self.get(name).await;
        }
        let namespace = self.namespace();
        only(self.list("").await?).map_err(|names| match names.as_str() {
            "" => anyhow!("namespace {namespace} has no KvorumCluster; choose another with -n"),
            _ => anyhow!("namespace {namespace} has several clusters; name one of {names}"),
        })
    }

    /// Applies a merge patch. It fails if the cluster has been deleted and recreated.
    pub(crate) async fn patch(&self, cluster: &KvorumCluster, patch: Value) -> Result<KvorumCluster> {
        let patched = self.merge(cluster, patch).await?;
        // The request is recorded, so a failure from here on must not fail the command.
        if let Err(error) = self.disown(cluster, patched.clone()).await {
            output::note(format!(
                "warning: cannot update metadata.managedFields, so a manifest may fail to remove this section: {}",
                describe(&error)
            ));
        }
        Ok(patched)
    }

    async fn merge(&self, cluster: &KvorumCluster, mut patch: Value) -> kube::Result<KvorumCluster> {
        patch["metadata"]["uid"] = cluster.uid().into();
        let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        self.api().patch(&cluster.name_any(), &params, &Patch::Merge(patch)).await
    }

    async fn disown(&self, before: &KvorumCluster, mut cluster: KvorumCluster) -> Result<()> {
        for _ in 0..DISOWN_ATTEMPTS {
            let Some(entries) = appliers::disown(before, &cluster) else { return Ok(()) };
            let metadata = json!({ "resourceVersion": cluster.resource_version(), "managedFields": entries });
            match self.merge(&cluster, json!({ "metadata": metadata })).await {
                Err(kube::Error::Api(status)) if status.code == 409 => {}
                result => return Ok(result.map(drop)?),
            }
            cluster = self.get(&before.name_any()).await?;
        }
        bail!("the resource keeps changing")
    }

    /// Polls a resource until `progress` is done or fails, and prints the result.
    pub(crate) async fn wait<K: Namespaced>(
        &self,
        resource: K,
        wait: &Wait,
        progress: impl Fn(&K) -> Result<Progress>,
    ) -> Result<()> {
        let (resource, message) = self.poll(resource, wait, progress).await?;
        self.print(&resource, &message)
    }

    /// Like [`Self::wait`], but returns the result.
    pub(crate) async fn poll<K: Namespaced>(
        &self,
        mut resource: K,
        wait: &Wait,
        progress: impl Fn(&K) -> Result<Progress>,
    ) -> Result<(K, String)> {
        let (name, started, mut shown) = (resource.name_any(), Instant::now(), String::new());
        loop {
            resource.meta_mut().managed_fields = None;
            if wait.no_wait {
                return Ok((resource, format!("Request recorded in {} {name}.", K::kind(&()))));
            }
            match progress(&resource)? {
                Progress::Done(message) => return Ok((resource, output::printable(&message))),
                Progress::Running(message) if message != shown && !message.is_empty() => {
                    output::note(output::labeled("", &message, output::width()));
                    shown = message;
                }
                Progress::Running(_) => {}
            }
            ensure!(
                started.elapsed() < wait.timeout,
                "timed out after {:?}; the operation continues: see `kubectl describe {} {}`",
                wait.timeout,
                K::plural(&()),
                target(&resource)
            );
            tokio::time::sleep(POLL_INTERVAL).await;
            resource = self.get(&name).await.context("cannot follow the operation")?;
        }
    }

    /// Prints `value` if `--output` is set, and otherwise `text`.
    pub(crate) fn print(&self, value: &impl Serialize, text: &str) -> Result<()> {
        match self.format {
            Some(format) => output::print(&format.render(value)?),
            None => output::print(text),
        }
    }
}

/// Returns the single resource, or else the names of all.
pub(crate) fn only<K: Resource>(resources: Vec<K>) -> Result<K, String> {
    match <[K; 1]>::try_from(resources) {
        Ok([resource]) => Ok(resource),
        Err(all) => Err(all.iter().map(ResourceExt::name_any).collect::<Vec<_>>().join(", ")),
    }
}

/// Rejects text that would change the meaning of a URL path or a selector.
pub(crate) fn check_name(name: &str) -> Result<&str> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    ensure!(
        name.starts_with(is_plain) && name.chars().all(|c| is_plain(c) || c == '-' || c == '.'),
        "{name:?} is not a Kubernetes name; use lowercase letters, digits, dashes and dots"
    );
    Ok(name)
}

pub(crate) fn status_of(cluster: &KvorumCluster) -> KvorumClusterStatus {
    cluster.status.clone().unwrap_or_default()
}

pub(crate) fn condition(cluster: &KvorumCluster, kind: ConditionType) -> Option<&Condition> {
    cluster.status.as_ref()?.conditions.iter().find(|condition| condition.kind == kind)
}

pub(crate) fn is_true(cluster: &KvorumCluster, kind: ConditionType) -> bool {
    condition(cluster, kind).is_some_and(|condition| condition.status == kvorum_api::ConditionStatus::True)
}

/// Returns why the cluster does not serve, if its volumes are copies of another cluster's.
pub(crate) fn copied_volumes(cluster: &KvorumCluster) -> Option<&Condition> {
    condition(cluster, ConditionType::Ready)
        .filter(|ready| ready.reason == kvorum_api::ConditionReason::CopiedVolumes)
}

/// Describes what the operator is doing.
pub(crate) fn activity(cluster: &KvorumCluster) -> Option<String> {
    let status = cluster.status.as_ref()?;
    let operation = status.operation.as_ref()?;
    Some(match &operation.waiting_on {
        Some(event) => format!("{}; waiting for {event}", operation.reason),
        None if status.waiting => operation.reason.clone(),
        None => format!("{}; {}", operation.reason, operation.step),
    })
}

/// Returns the arguments that select `resource` in a command for the user, whose current namespace may be another.
pub(crate) fn target(resource: &impl ResourceExt) -> String {
    format!("{} -n {}", resource.name_any(), resource.namespace().unwrap_or_default())
}

/// Returns the end of a message whose cause the status explains.
pub(crate) fn see_status(cluster: &KvorumCluster) -> String {
    format!("see `kubectl kvorum status {}`", target(cluster))
}

/// Returns the message of a condition that only the user can fix.
pub(crate) fn user_error(cluster: &KvorumCluster) -> Option<&str> {
    use kvorum_api::ConditionReason::{
        CertificateInvalid, CertificateMissing, InvalidSpec, PasswordUnavailable,
    };
    let reasons = [InvalidSpec, CertificateInvalid, CertificateMissing, PasswordUnavailable];
    Some(&cluster.status.as_ref()?.conditions.iter().find(|found| reasons.contains(&found.reason))?.message)
}

/// Fails if the operator would not act on a request now.
pub(crate) fn require_active(cluster: &KvorumCluster) -> Result<()> {
    for (field, is_set) in [("paused", cluster.spec.paused), ("hibernate", cluster.spec.hibernate)] {
        ensure!(!is_set, "spec.{field} of {} is true; set it to false first", cluster.name_any());
    }
    Ok(())
}

/// Formats an error with its causes. kube's errors repeat theirs, so only the root cause of those is shown.
pub(crate) fn describe(error: &anyhow::Error) -> String {
    let mut parts: Vec<String> = Vec::new();
    for cause in error.chain() {
        let text = match cause.downcast_ref() {
            Some(kube::Error::Api(status)) => status.message.clone(),
            Some(_) => format!("request to the API server failed: {}", error.root_cause()),
            None => cause.to_string(),
        };
        if parts.last().is_none_or(|last| !last.contains(&text)) {
            parts.push(text);
        }
        if cause.is::<kube::Error>() {
            break;
        }
    }
    parts.join(": ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_cannot_escape_a_path_or_selector() {
        assert!(super::check_name("db-1.eu").is_ok());
        for name in ["", "..", "db/status", "db?watch=1", "a,b=c", "Db"] {
            assert!(super::check_name(name).is_err(), "{name}");
        }
    }
}
