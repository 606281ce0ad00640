//! The interface to the place where members run. Both platforms perform the same [`Step`]s, and neither chooses them.

pub mod kubernetes;
pub mod local;
mod secret;

use std::collections::BTreeMap;
use std::future::Future;

use jiff::Timestamp;
use kvorum_planner::disruption::Disruption;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::import::{Admission, JobKind, JobRequest, Jobs, failure};
use kvorum_planner::names::MemberName;
use kvorum_planner::observed::{Identity, Observed};
pub use kvorum_planner::report::{Event, Report};
use kvorum_planner::step::{OwnedResources, StartOptions, Step};

pub use self::secret::{Secret, SecretData};
use kvorum_api::{ConditionReason, ImportFailure, KvorumClusterStatus};

/// Where members run.
///
/// Membership changes and leadership transfers go through `super::members`, so a platform never gets those steps.
pub trait Platform: Send + Sync {
    /// The platform's own part of an observation, such as the Kubernetes objects.
    type Found: Send + Sync;

    /// Observes everything except the members' responses. It writes nothing.
    ///
    /// # Errors
    /// Fails if anything cannot be read, because an object that is missing from the result counts as deleted.
    fn observe(&self) -> impl Future<Output = Result<(Observed, Self::Found), PlatformError>> + Send;

    /// Returns whether `found`, which may come from a cache, is recent enough to perform a step on. If it is not, the
    /// next observation will be.
    fn is_current(&self, _found: &Self::Found) -> impl Future<Output = Result<bool, PlatformError>> + Send {
        std::future::ready(Ok(true))
    }

    /// Returns the names of the owned resources that differ from `wanted`. It does no I/O.
    fn drifted(&self, found: &Self::Found, effective: &EffectiveSpec, wanted: &OwnedResources)
    -> Vec<String>;

    /// Returns the writes that an admission policy rewrites and that are still due, for [`Observed::rewritten`]. Call it
    /// after [`Platform::drifted`]. It does no I/O.
    fn rewritten(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// Starts a step, whose progress the next observation shows. For a Grant, it only annotates the PVCs. Repeating a
    /// step is harmless.
    ///
    /// # Errors
    /// Fails if the step could not be started. A part of it may have been done.
    fn perform(
        &self,
        step: &Step,
        effective: &EffectiveSpec,
        observed: &Observed,
        found: &Self::Found,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send;

    /// Keeps third parties from evicting a voter until the step of `disruption` has taken effect. The default has no evictions.
    ///
    /// # Errors
    /// Fails with [`Evicted`] if an eviction came first. The step must then not be performed.
    fn exclude_evictions(
        &self,
        _disruption: &Disruption,
        _effective: &EffectiveSpec,
        _found: &Self::Found,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Gives the members their peers' addresses, and points the per-member names of aliases at the current voters. It
    /// writes nothing if both are current.
    fn sync_member_names(
        &self,
        _effective: &EffectiveSpec,
        _observed: &Observed,
        _found: &Self::Found,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Checks whether the platform would accept a Pod with these start options once the member's current Pod has stopped.
    /// Returns the rejection message if not. It changes nothing, and the default accepts every Pod.
    ///
    /// # Errors
    /// Fails if the check could not be made. The member is not stopped in that case either.
    fn dry_run(
        &self,
        _start_options: &StartOptions,
        _effective: &EffectiveSpec,
        _found: &Self::Found,
    ) -> impl Future<Output = Result<Option<String>, PlatformError>> + Send {
        std::future::ready(Ok(None))
    }

    /// Checks whether the platform would accept a whole set of new members once the current ones have stopped, and
    /// the Pod of `helper` beside them. Changes nothing.
    fn check_new_members(
        &self,
        _helper: Option<&JobRequest>,
        _observed: &Observed,
        _found: &Self::Found,
    ) -> impl Future<Output = Result<Admission, PlatformError>> + Send {
        std::future::ready(Ok(Admission::default()))
    }

    /// Returns the jobs of the cluster's restore or migration.
    fn import_jobs(&self, _observed: &Observed) -> impl Future<Output = Result<Jobs, PlatformError>> + Send {
        std::future::ready(Ok(Jobs::new()))
    }

    /// Starts a job that runs once and is never restarted.
    fn start_import_job(
        &self,
        _request: &JobRequest,
        _observed: &Observed,
        _found: &Self::Found,
    ) -> impl Future<Output = Result<(), ImportFailure>> + Send {
        std::future::ready(Err(failure(ConditionReason::ImportFailed, "this platform cannot import data")))
    }

    /// Stops and removes a job. It is reported as stopping for as long as it may still run.
    fn remove_import_job(
        &self,
        _kind: JobKind,
        _observed: &Observed,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Reads any Secret in the cluster's namespace. It is cheap enough to call in every reconcile.
    fn read_secret(&self, name: &str) -> impl Future<Output = Result<Option<Secret>, PlatformError>> + Send {
        std::future::ready(Err(secret::unsupported(name)))
    }

    /// Creates a Secret that `owner` owns, or replaces `previous`. Does nothing if data and owner are unchanged.
    ///
    /// # Errors
    /// Fails if the Secret has changed since it was read, or if the operator did not create it.
    fn write_secret(
        &self,
        _owner: &Identity,
        name: &str,
        _data: SecretData,
        _previous: Option<&Secret>,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send {
        std::future::ready(Err(secret::unsupported(name)))
    }

    /// Deletes a Secret, under the same conditions as [`Platform::write_secret`].
    fn delete_secret(
        &self,
        name: &str,
        _secret: &Secret,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send {
        std::future::ready(Err(secret::unsupported(name)))
    }

    /// Reads a Secret in another namespace. Returns `None` unless it exists and accepts this cluster's data.
    fn read_foreign_secret(
        &self,
        namespace: &str,
        name: &str,
    ) -> impl Future<Output = Result<Option<Secret>, PlatformError>> + Send {
        std::future::ready(Err(secret::no_namespaces(namespace, name)))
    }

    /// Replaces the data of a Secret in another namespace, unless it has changed since it was read.
    fn write_foreign_secret(
        &self,
        namespace: &str,
        name: &str,
        _data: SecretData,
        _previous: &Secret,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send {
        std::future::ready(Err(secret::no_namespaces(namespace, name)))
    }

    /// Applies a cert-manager Certificate whose Secret has the same name, and returns why it is not ready.
    fn request_certificate(
        &self,
        _owner: &Identity,
        name: &str,
        _spec: serde_json::Value,
    ) -> impl Future<Output = Result<Option<String>, PlatformError>> + Send {
        let cause = "spec.tls.certManager needs Kubernetes; remove it to use the operator's CAs";
        std::future::ready(Err(PlatformError::new(format!("create Certificate {name}"), cause)))
    }

    /// Publishes the status and the events. It writes nothing if the status is unchanged.
    ///
    /// # Errors
    /// Fails if the write fails, or if the resource has changed since it was observed.
    fn publish(
        &self,
        report: &Report,
        observed: &Observed,
        found: &Self::Found,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send;

    /// Publishes the report that `build_report` returns for the last status and the current time. This is for a cluster
    /// that cannot be observed.
    ///
    /// # Errors
    /// Fails if the status cannot be read or written.
    fn publish_unobserved(
        &self,
        build_report: impl FnOnce(&KvorumClusterStatus, Timestamp) -> Report + Send,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send;
}

/// A failure to observe or to act.
#[derive(Debug, thiserror::Error)]
#[error("{doing}")]
pub struct PlatformError {
    /// What was being done, such as `list Pods`.
    pub doing: String,
    #[source]
    pub source: Box<dyn std::error::Error + Send + Sync>,
}

impl PlatformError {
    pub fn new(
        doing: impl Into<String>,
        source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        Self { doing: doing.into(), source: source.into() }
    }
}

/// Formats an error and its sources on one line.
pub fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}

const LOG_CHARACTERS_MAX: usize = 300;

/// Returns `: ` and the error in the last line of a log, or nothing for an empty log. It skips the usage text that
/// follows a flag error.
fn last_error(log: &str) -> String {
    let is_usage = |line: &&str| line.is_empty() || line.starts_with(' ') || *line == "Usage:";
    // The audit log is a separate stream, so its records can follow the error.
    let is_audit = |line: &&str| line.contains(r#""msg":"audit""#);
    let Some(line) = log.lines().rev().find(|line| !is_usage(line) && !is_audit(line)) else {
        return String::new();
    };
    let fields: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    let error = [&fields["error"], &fields["msg"]].into_iter().find_map(|field| field.as_str());
    format!(": {}", error.unwrap_or(line).chars().take(LOG_CHARACTERS_MAX).collect::<String>())
}

/// A step was given up, because this voter is being evicted. That is no failure: the next plan waits for the voter.
#[derive(Debug, thiserror::Error)]
#[error("{0} is being evicted, so the cluster has no voter to spare")]
pub struct Evicted(pub MemberName);
