//! Decides which protections a cluster has, from its spec and from what is recorded about its data.
//!
//! An omitted section is never a request to turn it off. The status and the volumes record which of `auth`, `tls` and
//! `networkPolicy` protect the data, and [`view`] compares the spec with that record:
//!
//! | The section is | It is recorded | Result |
//! |---|---|---|
//! | set | either | It applies |
//! | listed in `spec.disable` | either | It is turned off, also if a later spec no longer lists it. It stays recorded until then |
//! | omitted | yes | The operator changes nothing until the spec sets or disables it |
//! | omitted | no | The cluster does not have it. For `tls`, the default of the cluster's creation applies |
//!
//! A new cluster gets mutual TLS, or only between its members if it has `auth`. A record can be outdated or erased, so
//! it never weakens what the running members show. A spec can be outdated too: `spec.disable` of a restored export counts
//! only once the resource has adopted its volumes.

mod recorded;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use kvorum_api::{DefaultTls, KvorumClusterSpec, Protection, TlsSpec};

use self::recorded::Recorded;
use crate::names::Addressing;
use crate::observed::Observed;
use crate::settings::Settings;

/// Completes the observed spec with the default TLS, so that the planner reads one spec. If the spec omits a recorded
/// section, pauses the cluster instead.
pub fn view(mut observed: Observed) -> Observed {
    let unfinished = unfinished_requests(&observed);
    observed.spec.disable.extend(unfinished);
    let mut recorded = Recorded::of(&observed);
    if observed.awaits_tls_section() {
        observed.spec.disable.retain(|section| *section != Protection::Tls);
        recorded.sections.insert(Protection::Tls);
    }
    if may_be_outdated(&observed) {
        observed.spec.disable.retain(|section| !recorded.sections.contains(section));
    }
    let spec = &observed.spec;
    let is_omitted = |section: &Protection| !is_set(spec, *section) && !spec.disable.contains(section);
    let omitted: BTreeSet<_> = recorded.sections.iter().copied().filter(is_omitted).collect();
    let is_in_force = |section: &Protection| {
        is_set(spec, *section)
            || omitted.contains(section)
            || (recorded.sections.contains(section) && is_still_on(&observed, *section))
    };
    let sections: BTreeSet<_> = Protection::ALL.into_iter().filter(is_in_force).collect();
    let default_tls = (!sections.contains(&Protection::Tls)).then(|| default_tls(&observed, &recorded));

    if observed.spec.tls.is_none() && !observed.spec.disable.contains(&Protection::Tls) {
        observed.spec.tls = default_tls.and_then(tls_spec);
    }
    observed.spec.paused |= !omitted.is_empty();
    Observed { protections: sections, omitted_protections: omitted, default_tls, ..observed }
}

/// Returns whether the spec can be older than the protections that its volumes record.
fn may_be_outdated(observed: &Observed) -> bool {
    observed.is_from_export && !recorded::is_established(observed)
}

/// Returns the sections that an earlier spec has disabled, and that are not off yet. A manifest that is applied after
/// a `kubectl patch` can replace `spec.disable`, and pausing then could leave a member stopped.
fn unfinished_requests(observed: &Observed) -> Vec<Protection> {
    let spec = &observed.spec;
    let memory = observed.memory();
    let requested =
        memory.disabled_protections.iter().filter(|disabled| memory.protections.contains(&disabled.name));
    let sections = requested.filter_map(|disabled| Protection::named(&disabled.name));
    sections.filter(|section| !is_set(spec, *section) && !spec.disable.contains(section)).collect()
}

fn is_set(spec: &KvorumClusterSpec, section: Protection) -> bool {
    match section {
        Protection::Auth => spec.auth.is_some(),
        Protection::Tls => spec.tls.is_some(),
        Protection::NetworkPolicy => spec.network_policy.is_some(),
    }
}

/// Returns whether a protection that the spec disables may still be in effect.
fn is_still_on(observed: &Observed, section: Protection) -> bool {
    match section {
        // `sections_to_publish` drops it once the members report that it is off.
        Protection::Auth => observed.cluster_id().is_some(),
        Protection::Tls => crate::tls::is_in_use(observed),
        Protection::NetworkPolicy => false,
    }
}

fn default_tls(observed: &Observed, recorded: &Recorded) -> DefaultTls {
    let spec = &observed.spec;
    let is_disabled = spec.disable.contains(&Protection::Tls);
    match recorded.default_tls {
        _ if is_disabled && !crate::tls::is_in_use(observed) => DefaultTls::Plaintext,
        Some(default) => default,
        None if is_disabled || spec.bootstrap.plaintext => DefaultTls::Plaintext,
        None if spec.auth.is_some() => DefaultTls::Peers,
        None => DefaultTls::Mutual,
    }
}

fn tls_spec(default: DefaultTls) -> Option<TlsSpec> {
    match default {
        DefaultTls::Plaintext => None,
        DefaultTls::Peers => Some(TlsSpec {
            allow_plaintext_clients: true,
            require_client_certificate: false,
            ..TlsSpec::default()
        }),
        DefaultTls::Mutual => Some(TlsSpec::default()),
    }
}

/// Returns the settings that a stored spec requests, for a reader that has only the resource and its status.
pub fn requested_settings(mut spec: KvorumClusterSpec, default_tls: Option<DefaultTls>) -> Settings {
    let default_tls = default_tls.filter(|_| spec.tls.is_none() && !spec.disable.contains(&Protection::Tls));
    spec.tls = spec.tls.or(default_tls.and_then(tls_spec));
    Settings::of(&spec).with_tls(crate::tls::desired(&spec, default_tls))
}

/// Returns whether the spec disables authentication that the cluster still has.
pub(crate) fn is_disabling_auth(observed: &Observed) -> bool {
    observed.spec.disable.contains(&Protection::Auth) && observed.protections.contains(&Protection::Auth)
}

/// Returns `status.protections`.
pub(crate) fn sections_to_publish(observed: &Observed) -> Vec<String> {
    let is_published = |section: &&Protection| match section {
        // The omission ends if the user deletes volumes that were never adopted, so the status must not inherit it.
        _ if observed.omitted_protections.contains(section) => {
            observed.memory().protections.iter().any(|name| name == section.name())
        }
        Protection::Auth => observed.spec.auth.is_some() || observed.auth.enabled != Some(false),
        Protection::Tls | Protection::NetworkPolicy => true,
    };
    observed.protections.iter().filter(is_published).map(|section| section.name().to_owned()).collect()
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
    let mut errors = Vec::new();
    if observed.default_tls.is_none() || spec.tls.is_none() {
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
    if observed.default_tls == Some(DefaultTls::Mutual) && users.any(|user| user.name == shared_name) {
        errors.push(format!(
            "spec.auth.users lists {shared_name}, the common name of the shared client certificate: every \
             application could act as this user; use another name"
        ));
    }
    errors
}

/// Says which sections the spec omits. Returns `None` if it omits none.
pub(crate) fn describe_omission(observed: &Observed) -> Option<String> {
    if observed.omitted_protections.is_empty() || observed.deleting {
        return None;
    }
    Some(format!(
        "the spec omits {}, which the cluster's data is protected with; the operator changes nothing and starts \
         no member",
        omitted_fields(observed)
    ))
}

/// Returns the ways to end an omission.
pub(crate) fn advise(observed: &Observed) -> String {
    let fields = omitted_fields(observed);
    if observed.awaits_tls_section() {
        return format!(
            "the data is newer than this spec, and requires TLS: add {fields} to the spec again, and remove tls from \
             spec.disable if it is listed; once the cluster is Ready, you can turn TLS off"
        );
    }
    if may_be_outdated(observed) {
        return format!(
            "the volumes are newer than this restored spec: add {fields} to the spec again, as it was, and remove it \
             from spec.disable if it is listed; once the cluster is Ready, you can turn it off"
        );
    }
    let disabled: BTreeSet<_> = observed.spec.disable.iter().chain(&observed.omitted_protections).collect();
    let list = serde_json::to_string(&disabled).expect("a set of names is valid JSON");
    let way = match observed.addressing {
        Addressing::Service { .. } => format!(
            r#"set spec.disable in the manifest, or run: kubectl patch kvorumcluster {} --namespace {} --type merge --patch '{{"spec":{{"disable":{list}}}}}'"#,
            observed.cluster.name, observed.cluster.namespace
        ),
        Addressing::Loopback { .. } => format!("set spec.disable to {list}"),
    };
    let opens = observed.omitted_protections.contains(&Protection::Auth)
        && !observed.protections.contains(&Protection::Tls)
        && observed.default_tls != Some(DefaultTls::Mutual);
    let effect = if opens { "let any client read and change the data" } else { "remove that protection" };
    format!("to keep the data protected, add {fields} to the spec again, as it was; to {effect}, {way}")
}

fn omitted_fields(observed: &Observed) -> String {
    let fields = observed.omitted_protections.iter().map(|section| format!("spec.{}", section.name()));
    fields.collect::<Vec<_>>().join(" and ")
}
