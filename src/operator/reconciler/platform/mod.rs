//! The seam between deciding and the place where members run. Both platforms carry out the same
//! [`Step`]s; which step that is, no platform decides.

pub mod kubernetes;
pub mod local;
mod secret;

use std::future::Future;

use jiff::Timestamp;
pub use kvorum_planner::report::{Event, Report};

#[doc(hidden)]
pub use self::secret::{Secret, SecretData};
use super::import::{JobKind, JobRequest, Jobs, failure};
use super::observed::{Identity, Observed};
use super::step::{Launch, Step, Surroundings};
use super::validate::Validated;
use kvorum_api::{ConditionReason, ImportFailure, KvorumClusterStatus};

/// Where members run.
///
/// Changing the membership itself (add, promote, remove, move the leader) is the same everywhere
/// and goes through `super::members`; a platform never gets those steps.
pub trait Platform: Send + Sync {
    /// What only this platform needs of its last look, such as live Kubernetes objects.
    type Found: Send + Sync;

    /// Gathers all but the members' answers.
    ///
    /// # Errors
    /// When anything could not be looked at. What is not in the result is not there.
    fn observe(&self) -> impl Future<Output = Result<(Observed, Self::Found), PlatformError>> + Send;

    /// Returns whether `found`, which may come from a cache, is recent enough to perform a step on. If it is not, the
    /// next observation will be.
    #[doc(hidden)]
    fn is_current(&self, _found: &Self::Found) -> impl Future<Output = Result<bool, PlatformError>> + Send {
        std::future::ready(Ok(true))
    }

    /// Names the objects around the members that are not what `wanted` says. Pure.
    fn drifted(&self, found: &Self::Found, validated: &Validated, wanted: &Surroundings) -> Vec<String>;

    /// Performs a step: Apply, Form, ServeDiscovery, EndDiscovery, Grant (of which it only writes
    /// the marks), Start, Stop, ReleaseDisk, Hibernate or Dismantle. Returns when it is
    /// under way; the next look shows how far it came. Performing it again does no harm.
    ///
    /// # Errors
    /// When it could not be brought under way; it may have been done in part.
    fn perform(
        &self,
        step: &Step,
        validated: &Validated,
        observed: &Observed,
        found: &Self::Found,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send;

    /// Checks whether the platform would accept `launch` once the member's current process has stopped, and
    /// returns the rejection message if not. Changes nothing. The default accepts every launch.
    ///
    /// # Errors
    /// Fails if the check could not be made. The member is not stopped in that case either.
    fn dry_run(
        &self,
        _launch: &Launch,
        _validated: &Validated,
        _found: &Self::Found,
    ) -> impl Future<Output = Result<Option<String>, PlatformError>> + Send {
        std::future::ready(Ok(None))
    }

    /// Returns the jobs of the cluster's restore or migration.
    #[doc(hidden)]
    fn import_jobs(&self, _observed: &Observed) -> impl Future<Output = Result<Jobs, PlatformError>> + Send {
        std::future::ready(Ok(Jobs::new()))
    }

    /// Starts a job that runs once and is never restarted.
    #[doc(hidden)]
    fn start_import_job(
        &self,
        _request: &JobRequest,
        _observed: &Observed,
        _found: &Self::Found,
    ) -> impl Future<Output = Result<(), ImportFailure>> + Send {
        std::future::ready(Err(failure(ConditionReason::ImportFailed, "this platform cannot import data")))
    }

    /// Stops and removes a job. It is reported as stopping for as long as it may still run.
    #[doc(hidden)]
    fn remove_import_job(
        &self,
        _kind: JobKind,
        _observed: &Observed,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send {
        std::future::ready(Ok(()))
    }

    /// Reads any Secret in the cluster's namespace. It is cheap enough to call in every reconcile.
    #[doc(hidden)]
    fn read_secret(&self, name: &str) -> impl Future<Output = Result<Option<Secret>, PlatformError>> + Send {
        std::future::ready(Err(secret::unsupported(name)))
    }

    /// Creates a Secret that `owner` owns, or replaces `previous`. Does nothing if data and owner are unchanged.
    ///
    /// # Errors
    /// Fails if the Secret has changed since it was read, or if the operator did not create it.
    #[doc(hidden)]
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
    #[doc(hidden)]
    fn delete_secret(
        &self,
        name: &str,
        _secret: &Secret,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send {
        std::future::ready(Err(secret::unsupported(name)))
    }

    /// Applies a cert-manager Certificate whose Secret has the same name, and returns why it is not ready.
    #[doc(hidden)]
    fn request_certificate(
        &self,
        _owner: &Identity,
        name: &str,
        _spec: serde_json::Value,
    ) -> impl Future<Output = Result<Option<String>, PlatformError>> + Send {
        let cause = "spec.tls.certManager needs Kubernetes; remove it to use the operator's CAs";
        std::future::ready(Err(PlatformError::new(format!("create Certificate {name}"), cause)))
    }

    /// Makes status and event known. Writes nothing when the status is the one that was observed.
    ///
    /// # Errors
    /// When it could not be written, or somebody has written since `found` was looked at; the pass is then
    /// repeated.
    fn publish(
        &self,
        report: &Report,
        observed: &Observed,
        found: &Self::Found,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send;

    /// Makes known what `tell` makes of the status that stands and of the time, when nothing but the status can be
    /// looked at.
    ///
    /// # Errors
    /// When not even that could be read or written.
    fn publish_unseen(
        &self,
        tell: impl FnOnce(&KvorumClusterStatus, Timestamp) -> Report + Send,
    ) -> impl Future<Output = Result<(), PlatformError>> + Send;
}

/// What went wrong while looking or acting.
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

/// Letters of what a process said last that its state shows.
const WORDS_SHOWN: usize = 300;

/// What a process said last in its log, behind a colon: the error of the last line, shortened. Empty where it said
/// nothing. A server that does not take its flags says why, and then how it is used.
fn last_words(log: &str) -> String {
    let is_usage = |line: &&str| line.is_empty() || line.starts_with(' ') || *line == "Usage:";
    let Some(line) = log.lines().rev().find(|line| !is_usage(line)) else { return String::new() };
    let fields: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    let said = [&fields["error"], &fields["msg"]].into_iter().find_map(|field| field.as_str());
    format!(": {}", said.unwrap_or(line).chars().take(WORDS_SHOWN).collect::<String>())
}
