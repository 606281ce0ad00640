//! Checks a spec, so that later stages never see bad input.
//!
//! The CRD's schema is the only source of rules. Kubernetes enforces it on every write. Without Kubernetes,
//! [`document`] enforces its types and bounds (`schema`), patterns (`formats`) and CEL rules (`rules`).

pub(crate) mod formats;
mod manifest;
mod rules;
mod schema;

use std::collections::BTreeSet;

pub use formats::quantity as bytes;
use kvorum_api::{KvorumCluster, KvorumClusterSpec, KvorumClusterStatus};
use parking_lot::Mutex;

pub use self::manifest::empty_protections;
use super::observed::Observed;

/// Resources that are known to be valid, as JSON. Every reconcile validates its resource, and CEL compiles its
/// regular expressions on each evaluation.
static VALID: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
const VALID_ENTRIES_MAX: usize = 4096;

/// The errors in a spec. Each names the field, the value and the fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("; "))]
pub struct Invalid(pub Vec<String>);

/// Checks the observed spec. Kubernetes admits no invalid spec, but a CRD may have been edited or become stricter.
///
/// # Errors
/// Returns everything that is wrong with the spec, unless the resource is being deleted.
pub fn validate(observed: &Observed) -> Result<(), Invalid> {
    let errors = spec_errors(observed);
    if errors.is_empty() || observed.deleting { Ok(()) } else { Err(Invalid(errors)) }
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

/// Reads a document as Kubernetes would: it rejects unknown fields, fills in defaults and applies all rules. If `old` is
/// the spec that it replaces, the rules for updates apply too.
///
/// # Errors
/// Returns everything that is wrong with the document.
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
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let spec = &cluster.spec;
    let mut errors = formats::check(spec);
    // The admission rules cannot be evaluated on a malformed size.
    errors.extend(match formats::is_size(&spec.storage.size) {
        true => rules::check_write(name, spec, old, status),
        false => rules::check_stored(name, spec),
    });
    errors.extend(old.and_then(|old| crate::import::point::check_edit(old, spec, status)));
    if old.is_none_or(|old| old.pod.resources != spec.pod.resources) {
        errors.extend(formats::resource_errors(&spec.pod));
    }
    if errors.is_empty() { Ok(cluster) } else { Err(Invalid(errors)) }
}

#[cfg(test)]
mod api_tests;
#[cfg(test)]
mod platform_tests;
#[cfg(test)]
mod tests;
