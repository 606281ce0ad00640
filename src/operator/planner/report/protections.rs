//! Reports a protection that was turned off in a running cluster.

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{DefaultTls, DisabledProtection, KvorumClusterStatus, Protection};

use crate::assess::assess;
use crate::condition::Event;
use crate::observed::Observed;
use crate::protection::sections_to_publish;
use crate::reported::EventReason;

const SHOWN_FOR: SignedDuration = SignedDuration::from_hours(7 * 24);

/// Returns `status.disabledProtections`.
pub(super) fn disabled(observed: &Observed) -> Vec<DisabledProtection> {
    let status = &observed.last_status;
    // A resource that adopts volumes has published no protection yet.
    let sections =
        if status.cluster_id.is_some() { status.protections.clone() } else { sections_to_publish(observed) };
    let before = with_default_tls(sections, status.default_tls);
    let mut kept = sections_to_publish(observed);
    // A section counts from the request, because the entry is what makes the operator finish turning it off.
    let protections = assess(observed).protections();
    kept.retain(|name| protections.disabled.iter().all(|section| section.name() != name));
    let now = with_default_tls(kept, protections.default_tls);
    let mut disabled = status.disabled_protections.clone();
    disabled.retain(|earlier| observed.now.duration_since(earlier.time.0) < SHOWN_FOR);
    for earlier in disabled.iter_mut().filter(|earlier| earlier.name == Protection::Auth.name()) {
        earlier.restored = observed.auth.is_back_on.unwrap_or(earlier.restored);
    }
    if observed.cluster_id().is_some() && !observed.deleting {
        let time = Time(observed.now);
        let is_new = |name: &String| status.disabled_protections.iter().all(|earlier| earlier.name != *name);
        disabled.extend(before.into_iter().filter(is_new).map(|name| DisabledProtection {
            name,
            time: time.clone(),
            restored: false,
        }));
    }
    disabled.retain(|protection| !now.contains(&protection.name));
    disabled
}

fn with_default_tls(mut sections: Vec<String>, default_tls: Option<DefaultTls>) -> Vec<String> {
    if default_tls > Some(DefaultTls::Plaintext) {
        sections.push(Protection::Tls.name().to_owned());
    }
    sections
}

/// Returns a Warning if a restore has just enabled auth again.
pub(super) fn events(previous: &KvorumClusterStatus, status: &KvorumClusterStatus) -> Option<Event> {
    let [was_restored, is_restored] =
        [previous, status].map(|status| status.disabled_protections.iter().any(|disabled| disabled.restored));
    (is_restored && !was_restored).then(|| Event {
        warning: true,
        reason: EventReason::AuthRestored.into(),
        note: "the restored data has authentication enabled, with all users of the backup, although it was turned \
               off; set spec.auth to delete the removed users, and disable it again to turn authentication off"
            .to_owned(),
    })
}
