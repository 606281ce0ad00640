//! Derives the effective spec: the user's spec, without the changes that cannot be applied yet.
//!
//! Some edits must reach the members in stages. For example, a lower quota waits until the data fits it, and a much
//! shorter election timeout is approached through several rolling updates.

use std::borrow::Cow;

use kvorum_api::{KvorumClusterSpec, Protection, Retention};
use kvorum_core::space::DEFAULT_QUOTA_BYTES;

use crate::assess::assess;
use crate::observed::{Identity, Observed};
use crate::settings::Settings;
use crate::{old_members, resize, timing};

/// The spec that members get now.
#[derive(Clone, Debug, PartialEq)]
pub struct EffectiveSpec {
    pub name: String,
    pub namespace: String,
    pub uid: String,
    /// The desired number of voters. It is at least one.
    pub replicas: usize,
    /// The operator changes nothing, because of `spec.paused` or an omitted section.
    pub paused: bool,
    /// The spec omits `networkPolicy`, so the NetworkPolicies stay as they are.
    pub keeps_network_policies: bool,
    pub retention: Retention,
    /// The settings of a new Pod.
    pub settings: Settings,
    /// The spec, with the image, timing, limits, source and TLS that apply now. Platforms build Pods from it.
    pub spec: KvorumClusterSpec,
    /// The size of a new PVC while a resize is not known to work.
    pub proven_size: Option<String>,
    /// The running quota, while the data does not fit a lower one. A default quota must not be less.
    pub kept_quota_bytes: Option<u64>,
}

impl EffectiveSpec {
    /// Derives it from a spec that has passed [`crate::validate()`].
    pub fn of(observed: &Observed) -> Self {
        let Identity { name, namespace, uid } = &observed.cluster;
        let limits = resize::staged(observed);
        let assessment = assess(observed);
        let spec = &KvorumClusterSpec {
            image: old_members::guard(observed).map_or_else(|| observed.spec.image.clone(), |old| old.image),
            timing: timing::staged(observed),
            hibernate: observed.hibernates(),
            audit_log: crate::feature::is_audit_log_active(observed),
            bootstrap: assessment.bootstrap(),
            tls: assessment.protections().tls().map(Cow::into_owned),
            ..limits.spec
        };
        EffectiveSpec {
            name: name.clone(),
            namespace: namespace.clone(),
            uid: uid.clone(),
            replicas: usize::try_from(spec.replicas).unwrap_or_default(),
            paused: assessment.is_paused(),
            keeps_network_policies: assessment.omits(Protection::NetworkPolicy),
            retention: spec.storage.retention.clone(),
            settings: Settings::of(spec)
                .with_tls(crate::tls::staged(observed))
                .with_credentials(crate::auth::members_need_credentials(observed)),
            spec: spec.clone(),
            proven_size: resize::proven_size(observed),
            kept_quota_bytes: limits.kept_quota_bytes,
        }
    }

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
