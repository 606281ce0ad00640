//! Validates and explains the protections that [`crate::assess::Protections`] finds.

use std::collections::BTreeSet;

use kvorum_api::{ConditionReason, DefaultTls, KvorumClusterSpec, NextAction, Protection};

use crate::assess::{assess, default_section, is_set};
use crate::hold::{Hold, Scope};
use crate::names::Addressing;
use crate::observed::Observed;
use crate::settings::Settings;

/// Returns the settings that a stored spec requests, for a reader that has only the resource and its status.
pub fn requested_settings(mut spec: KvorumClusterSpec, default_tls: Option<DefaultTls>) -> Settings {
    let default_tls = default_tls.filter(|_| spec.tls.is_none() && !spec.disable.contains(&Protection::Tls));
    spec.tls = spec.tls.or(default_tls.and_then(default_section));
    Settings::of(&spec).with_tls(crate::tls::desired(spec.tls.as_ref(), default_tls))
}

/// Returns whether the spec disables authentication that the cluster still has.
pub(crate) fn is_disabling_auth(observed: &Observed) -> bool {
    let protections = assess(observed).protections();
    protections.disabled.contains(&Protection::Auth) && protections.in_force.contains(&Protection::Auth)
}

/// Returns `status.protections`.
pub(crate) fn sections_to_publish(observed: &Observed) -> Vec<String> {
    let protections = assess(observed).protections();
    let is_published = |section: &&Protection| match section {
        // The omission ends if the user deletes volumes that were never adopted, so the status must not inherit it.
        _ if protections.omitted.contains(section) => {
            observed.memory().protections.iter().any(|name| name == section.name())
        }
        Protection::Auth => observed.spec.auth.is_some() || observed.auth.enabled != Some(false),
        Protection::Tls | Protection::NetworkPolicy => true,
    };
    protections.in_force.iter().filter(is_published).map(|section| section.name().to_owned()).collect()
}

/// Returns the errors of a spec that sets a section and also disables it.
pub(crate) fn contradictions(spec: &KvorumClusterSpec) -> Vec<String> {
    let both = spec.disable.iter().filter(|section| is_set(spec, **section)).map(|section| section.name());
    both.map(|name| format!("spec.disable lists {name}, but spec.{name} is set: remove one of them"))
        .collect()
}

/// Returns the errors of a spec that cannot work with the default TLS. The CRD's rules cannot see that default.
pub(crate) fn default_tls_errors(observed: &Observed) -> Vec<String> {
    let spec = &observed.spec;
    let protections = assess(observed).protections();
    let mut errors = Vec::new();
    if protections.default_tls.is_none() || !protections.has_tls() {
        return errors;
    }
    if spec.feature_level == Some(0) && observed.cluster_id().is_none() {
        errors.push(
            "spec.featureLevel is 0: a new cluster uses TLS, which needs level 1; remove the field, or set \
             spec.disable: [tls]"
                .to_owned(),
        );
    }
    let shared_name = format!("{}-client", observed.cluster.name);
    let mut users = spec.auth.iter().flat_map(|auth| &auth.users);
    if protections.default_tls == Some(DefaultTls::Mutual) && users.any(|user| user.name == shared_name) {
        errors.push(format!(
            "spec.auth.users lists {shared_name}, the common name of the shared client certificate: every \
             application could act as this user; use another name"
        ));
    }
    errors
}

/// Returns `None` if the spec omits no section that protects the data.
pub(crate) fn hold(observed: &Observed) -> Option<Hold> {
    let assessment = assess(observed);
    if assessment.protections().omitted.is_empty() || observed.deleting {
        return None;
    }
    let (scope, effect) = match assessment.is_held_by_omission() {
        true => (Scope::Cluster, "the operator changes nothing and starts no member"),
        false => (Scope::Section, "that protection stays as it is"),
    };
    let detail = format!(
        "the spec omits {}, which the cluster's data is protected with; {effect}",
        omitted_fields(observed)
    );
    Some(Hold::new(
        scope,
        ConditionReason::ProtectionOmitted,
        detail,
        NextAction::StateProtection,
        advise(observed),
    ))
}

/// Returns the ways to end an omission.
pub(crate) fn advise(observed: &Observed) -> String {
    let assessment = assess(observed);
    let protections = assessment.protections();
    let fields = omitted_fields(observed);
    if assessment.awaits_tls_section() {
        return format!(
            "the data is newer than this spec, and requires TLS: add {fields} to the spec again, and remove tls from \
             spec.disable if it is listed; once the cluster is Ready, you can turn TLS off"
        );
    }
    if assessment.may_have_outdated_spec() {
        return format!(
            "the volumes are newer than this restored spec: add {fields} to the spec again, as it was, and remove it \
             from spec.disable if it is listed; once the cluster is Ready, you can turn it off"
        );
    }
    let disabled: BTreeSet<_> = protections.disabled.union(&protections.omitted).collect();
    let list = serde_json::to_string(&disabled).expect("a set of names is valid JSON");
    let way = match observed.addressing {
        Addressing::Service { .. } => format!(
            r#"set spec.disable in the manifest, or run `kubectl patch kvorumcluster {} --namespace {} --type merge --patch '{{"spec":{{"disable":{list}}}}}'`"#,
            observed.cluster.name, observed.cluster.namespace
        ),
        Addressing::Loopback { .. } => format!("set spec.disable to {list}"),
    };
    let opens = protections.omitted.contains(&Protection::Auth)
        && !protections.in_force.contains(&Protection::Tls)
        && protections.default_tls != Some(DefaultTls::Mutual);
    let effect = if opens { "let any client read and change the data" } else { "remove that protection" };
    format!("to keep the data protected, add {fields} to the spec again, as it was; to {effect}, {way}")
}

fn omitted_fields(observed: &Observed) -> String {
    let fields =
        assess(observed).protections().omitted.into_iter().map(|section| format!("spec.{}", section.name()));
    fields.collect::<Vec<_>>().join(" and ")
}
