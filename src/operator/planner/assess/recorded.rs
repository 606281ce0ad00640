//! Reads how a cluster's data is protected from its status, its volumes and its Pods.
//!
//! The status decides once it names the cluster, because a restored or quarantined PVC can have older annotations. The
//! volumes decide for a resource that has yet to adopt them, or that has lost its status.

use std::collections::BTreeSet;

use kvorum_api::{DefaultTls, Protection};

use super::{AssessedVolume, Assessment, VolumeRole};
use crate::observed::{Observed, VolumeAnnotations};
use crate::settings::TlsMode;

/// The protections of the existing data.
pub(super) struct Recorded {
    /// The sections that a spec has declared, and that were not turned off since.
    pub(super) sections: BTreeSet<Protection>,
    /// The TLS that applies without a `tls` section. `None` if the cluster is new, or if the spec has the section.
    pub(super) default_tls: Option<DefaultTls>,
}

impl Recorded {
    pub(super) fn of(assessment: &Assessment<'_>) -> Self {
        let observed = assessment.observed;
        let memory = observed.memory();
        let is_established = is_established(observed);
        let mut sections: BTreeSet<_> =
            memory.protections.iter().filter_map(|name| Protection::named(name)).collect();
        if !is_established {
            sections.extend(current_volumes(assessment).flat_map(|volume| &volume.protections.sections));
        }
        if memory.auth.is_some_and(|auth| auth.enabled) {
            sections.insert(Protection::Auth);
        }
        if observed.spec.tls.is_some() {
            return Self { sections, default_tls: None };
        }
        let default_tls = default_tls(assessment, is_established);
        // Kvorum 0.6 recorded only the mode. TLS that no default explains came from a section.
        let is_known_off = is_established && memory.default_tls == Some(DefaultTls::Plaintext);
        let has_strict_volume =
            || !is_known_off && current_volumes(assessment).any(|volume| volume.tls == TlsMode::Strict);
        let has_strict_pod = || observed.pods().any(|(_, pod)| pod.settings.tls().mode == TlsMode::Strict);
        if default_tls <= Some(DefaultTls::Plaintext) && (has_strict_volume() || has_strict_pod()) {
            sections.insert(Protection::Tls);
        }
        Self { sections, default_tls }
    }
}

/// Returns whether the status names the cluster, and so overrules the volumes.
pub(super) fn is_established(observed: &Observed) -> bool {
    let memory = observed.memory();
    memory.cluster_id.is_some() || memory.in_place_restore.is_some()
}

fn default_tls(assessment: &Assessment<'_>, is_established: bool) -> Option<DefaultTls> {
    let observed = assessment.observed;
    let published = observed.memory().default_tls;
    let annotated = || {
        current_volumes(assessment)
            .map(|volume| volume.protections.default_tls.unwrap_or(DefaultTls::Plaintext))
            .max()
    };
    if is_established {
        return published.or_else(annotated).or(Some(DefaultTls::Plaintext));
    }
    // Without volumes, a resource stays open only if it replaces the data that it has lost.
    let is_starting_over = observed.confirmed.empty.is_some();
    annotated().or(published.filter(|default| *default != DefaultTls::Plaintext || is_starting_over))
}

/// Returns the annotations of the volumes that hold the cluster's data, or that it is bootstrapping on.
fn current_volumes<'a>(assessment: &Assessment<'a>) -> impl Iterator<Item = &'a VolumeAnnotations> + use<'a> {
    let observed = assessment.observed;
    let is_current = |volume: &AssessedVolume<'_>| match volume.role {
        VolumeRole::Replaced => true,
        VolumeRole::Unidentified => !observed.owns_data(),
        role => role.is_in_use(),
    };
    assessment.clone().volumes().filter(is_current).filter_map(|volume| volume.annotations())
}
