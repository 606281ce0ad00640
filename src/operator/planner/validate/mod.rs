//! Validates a spec, so that later stages never see bad input.
//!
//! The CRD's schema is the only source of rules. Kubernetes enforces it on every write. Without Kubernetes,
//! [`document`] enforces its types and bounds (`schema`), patterns (`formats`) and CEL rules (`rules`).

pub(crate) mod formats;
mod manifest;
mod rules;
mod schema;

use std::collections::BTreeSet;

pub use formats::quantity as bytes;
use kvorum_api::{KvorumCluster, KvorumClusterSpec, KvorumClusterStatus, Retention};
use kvorum_core::space::DEFAULT_QUOTA_BYTES;
use parking_lot::Mutex;

pub use self::manifest::empty_protections;
use super::observed::{Identity, Observed};
use super::settings::Settings;
use super::timing;
use crate::{old_members, resize};

/// Resources that are known to be valid, as JSON. Every reconcile validates its resource, and CEL compiles its
/// regular expressions on each evaluation.
static VALID: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
const VALID_ENTRIES_MAX: usize = 4096;

/// A spec that can be carried out.
#[derive(Clone, Debug, PartialEq)]
pub struct EffectiveSpec {
    pub name: String,
    pub namespace: String,
    pub uid: String,
    /// Voting members wanted; at least one.
    pub replicas: usize,
    pub paused: bool,
    pub retention: Retention,
    /// What processes are to be started with.
    pub settings: Settings,
    /// The spec itself, with the image, timing and limits that hold now, for what only a platform needs.
    pub spec: KvorumClusterSpec,
    /// The size of a new PVC while a resize is not known to work.
    pub proven_size: Option<String>,
    /// The running quota, while the data does not fit a lower one. A default quota must not be less.
    pub kept_quota_bytes: Option<u64>,
}

impl EffectiveSpec {
    /// Returns the size of a new PVC.
    pub fn claim_size(&self) -> &str {
        self.proven_size.as_ref().unwrap_or(&self.spec.storage.size)
    }

    /// Returns the quota of a member whose spec names none. `derived` is that of its volume. In both, `None` stands for
    /// the server's default.
    pub fn default_quota(&self, derived: Option<u64>) -> Option<u64> {
        self.kept_quota_bytes.filter(|kept| *kept > derived.unwrap_or(DEFAULT_QUOTA_BYTES)).or(derived)
    }

    /// Returns the spec from which to build a Pod that keeps older settings, or `None` if it has the current ones.
    pub fn with_settings(&self, settings: &Settings) -> Option<Self> {
        let spec = (*settings != self.settings).then(|| settings.apply_to(&self.spec))??;
        Some(Self { settings: settings.clone(), spec, ..self.clone() })
    }
}

/// Why a spec cannot be carried out: field, value, and what would be right.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("; "))]
pub struct Invalid(pub Vec<String>);

/// Makes of the observed spec one that can be carried out.
///
/// # Errors
/// What is wrong with it. Kubernetes lets no such spec in, but a CRD may have been edited, or
/// become stricter. A spec that is wrong does not hold up the deletion of its resource.
pub fn validate(observed: &Observed) -> Result<EffectiveSpec, Invalid> {
    let wrong = spec_errors(observed);
    if wrong.is_empty() || observed.deleting { Ok(as_valid(observed)) } else { Err(Invalid(wrong)) }
}

/// Returns what is wrong with the spec.
pub fn spec_errors(observed: &Observed) -> Vec<String> {
    [declared_errors(&observed.cluster.name, &observed.spec), crate::protection::default_tls_errors(observed)]
        .concat()
}

fn declared_errors(name: &str, spec: &KvorumClusterSpec) -> Vec<String> {
    let key = serde_json::to_string(&(name, spec)).expect("a spec is valid JSON");
    if VALID.lock().contains(&key) {
        return Vec::new();
    }
    let errors = [schema::check_spec(spec), formats::check(spec), rules::check_stored(name, spec)].concat();
    if errors.is_empty() {
        let mut valid = VALID.lock();
        if valid.len() >= VALID_ENTRIES_MAX {
            valid.clear();
        }
        valid.insert(key);
    }
    errors
}

/// What the observed spec comes to, given that nothing is wrong with it.
pub(super) fn as_valid(observed: &Observed) -> EffectiveSpec {
    let Identity { name, namespace, uid } = &observed.cluster;
    let limits = resize::staged(observed);
    let spec = &KvorumClusterSpec {
        image: old_members::guard(observed).map_or_else(|| observed.spec.image.clone(), |old| old.image),
        timing: timing::staged(observed),
        audit_log: crate::feature::is_audit_log_active(observed),
        ..limits.spec
    };
    EffectiveSpec {
        name: name.clone(),
        namespace: namespace.clone(),
        uid: uid.clone(),
        replicas: usize::try_from(spec.replicas).unwrap_or_default(),
        paused: spec.paused,
        retention: spec.storage.retention.clone(),
        settings: Settings::of(spec)
            .with_tls(crate::tls::staged(observed))
            .with_credentials(crate::auth::members_need_credentials(observed)),
        spec: spec.clone(),
        proven_size: resize::proven_size(observed),
        kept_quota_bytes: limits.kept_quota_bytes,
    }
}

/// Reads a document as Kubernetes would: unknown fields are refused, defaults filled in, all
/// rules applied, and, given the spec that it replaces, those that hold for changes.
///
/// # Errors
/// Everything that is wrong with it.
pub fn document(text: &str, old: Option<&KvorumClusterSpec>) -> Result<KvorumCluster, Invalid> {
    document_with_status(text, old, &KvorumClusterStatus::default())
}

/// Like [`document`], but also applies the rules that depend on the stored `status`.
pub fn document_with_status(
    text: &str,
    old: Option<&KvorumClusterSpec>,
    status: &KvorumClusterStatus,
) -> Result<KvorumCluster, Invalid> {
    let cluster = manifest::parse(text)?;
    let (name, spec) = (cluster.metadata.name.as_deref().unwrap_or_default(), &cluster.spec);
    let mut wrong = formats::check(spec);
    // The admission rules cannot be evaluated on a malformed size.
    wrong.extend(match bytes(&spec.storage.size) {
        Some(_) => rules::check_write(name, spec, old, status),
        None => rules::check_stored(name, spec),
    });
    wrong.extend(old.and_then(|old| crate::import::point::check_edit(old, spec, status)));
    if old.is_none_or(|old| old.pod.resources != spec.pod.resources) {
        wrong.extend(formats::resource_errors(&spec.pod));
    }
    if wrong.is_empty() { Ok(cluster) } else { Err(Invalid(wrong)) }
}

#[cfg(test)]
mod api_tests;
#[cfg(test)]
mod platform_tests;
#[cfg(test)]
mod tests;
