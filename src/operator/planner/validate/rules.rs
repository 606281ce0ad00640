//! Rust equivalents of the CRD's CEL rules, with the same messages.

use kvorum_api::admission::{RESERVED_FLAGS, RESERVED_HINT, STORAGE_SIZE_MIN, reserved_variables};
use kvorum_api::{
    AutoCompactionMode, Bootstrap, DiscoveryBootstrap, HEARTBEATS_PER_ELECTION_MIN, KvorumClusterSpec,
    NAME_CHARACTERS_MAX, PodSettings, SrvBootstrap,
};

/// The rules for `metadata.name`.
pub(super) fn name(name: &str) -> Vec<String> {
    let mut wrong = Vec::new();
    let characters = name.chars().count();
    if characters > NAME_CHARACTERS_MAX {
        wrong.push(format!(
            "metadata.name is {name}, {characters} characters: must be at most {NAME_CHARACTERS_MAX} \
             because Pod and Service names derive from it"
        ));
    }
    let inside = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let label = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(inside)
        && !name.ends_with('-');
    if !label {
        wrong.push(format!(
            "metadata.name is {name}: must be a DNS label (lowercase letters, digits and dashes, \
             starting with a letter)"
        ));
    }
    wrong
}

/// The rules for a spec by itself.
pub(super) fn spec(spec: &KvorumClusterSpec) -> Vec<String> {
    let mut wrong = Vec::new();
    let (heartbeat, election) = (spec.timing.heartbeat_interval_ms, spec.timing.election_timeout_ms);
    let least = heartbeat.saturating_mul(HEARTBEATS_PER_ELECTION_MIN);
    if election < least {
        wrong.push(format!(
            "spec.timing.electionTimeoutMs is {election}: must be at least five times \
             spec.timing.heartbeatIntervalMs, which is {heartbeat}, so {least} or more"
        ));
    }
    let retention = &spec.auto_compaction.retention;
    let number = !retention.is_empty() && retention.chars().all(|c| c.is_ascii_digit());
    match spec.auto_compaction.mode {
        AutoCompactionMode::Revision if !number => wrong.push(format!(
            "spec.autoCompaction.retention is {retention}: with mode Revision it must be a number of revisions, \
             such as 10000"
        )),
        AutoCompactionMode::Periodic if !number && !is_span(retention) => wrong.push(format!(
            "spec.autoCompaction.retention is {retention}: must be a number of hours, or a span such as 30m or 8h"
        )),
        AutoCompactionMode::Revision | AutoCompactionMode::Periodic => {}
    }
    let size = &spec.storage.size;
    if quantity(size).is_none() {
        wrong.push(format!("spec.storage.size is {size}: must be a quantity such as 8Gi"));
    }
    let recovery = &spec.recovery;
    if let Some(source) = recovery.source.as_ref().filter(|source| recovery.treat_as_lost.contains(source)) {
        wrong.push(format!(
            "spec.recovery.source is {source}: must not also be listed in spec.recovery.treatAsLost"
        ));
    }
    wrong.extend(bootstrap(&spec.bootstrap));
    wrong.extend(pod(&spec.pod));
    wrong
}

/// Checks the rules that apply only to new or changed values. Reconciliation does not check them.
pub(super) fn admission(spec: &KvorumClusterSpec, old: Option<&KvorumClusterSpec>) -> Vec<String> {
    let mut errors = Vec::new();
    let size = &spec.storage.size;
    let too_small = quantity(size).zip(quantity(STORAGE_SIZE_MIN)).is_some_and(|(size, min)| size < min);
    if too_small && old.is_none_or(|old| old.storage.size != *size) {
        errors.push(format!("spec.storage.size is {size}: must be at least {STORAGE_SIZE_MIN}, such as 8Gi"));
    }
    if old.is_none_or(|old| old.pod.env != spec.pod.env) {
        let is_set = |name: &str| spec.pod.env.iter().any(|variable| variable.name == name);
        errors.extend(reserved_variables().filter(|(name, _)| is_set(name)).map(|(_, message)| message));
    }
    let mut added =
        spec.pod.extra_args.iter().filter(|arg| old.is_none_or(|old| !old.pod.extra_args.contains(arg)));
    if let Some(arg) = added.find(|arg| flag_name(arg).is_some_and(|name| RESERVED_FLAGS.contains(&name))) {
        errors.push(format!("spec.pod.extraArgs contains {arg}: {RESERVED_HINT}"));
    }
    if old.is_none_or(|old| old.pod.resources != spec.pod.resources) {
        errors.extend(resource_errors(&spec.pod));
    }
    errors
}

fn resource_errors(pod: &PodSettings) -> impl Iterator<Item = String> {
    let lists = pod.resources.iter().flat_map(|all| [("limits", &all.limits), ("requests", &all.requests)]);
    lists.flat_map(|(kind, amounts)| {
        let invalid = amounts.iter().flatten().filter(|(_, amount)| !is_quantity(&amount.0));
        invalid.map(move |(name, amount)| {
            format!(
                "spec.pod.resources.{kind}.{name} is {}: must be a quantity such as 1Gi or 500m",
                amount.0
            )
        })
    })
}

/// Returns whether `text` is a non-negative Kubernetes quantity.
fn is_quantity(text: &str) -> bool {
    let text = text.strip_prefix('+').unwrap_or(text);
    let suffix = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let is_exponent = suffix.strip_prefix(['e', 'E']).is_some_and(|power| power.parse::<i32>().is_ok());
    let is_unit = matches!(suffix, "n" | "u" | "m") || quantity(&format!("1{suffix}")).is_some();
    text[..text.len() - suffix.len()].parse::<f64>().is_ok() && (is_exponent || is_unit)
}

fn flag_name(argument: &str) -> Option<&str> {
    argument.strip_prefix("--").or_else(|| argument.strip_prefix('-'))?.split('=').next()
}

/// The rules for what users add to a member's process.
fn pod(pod: &PodSettings) -> Vec<String> {
    let flag = |argument: &String| flag_name(argument) == Some("force-new-cluster");
    let variable = pod.env.iter().any(|variable| variable.name == "ETCD_FORCE_NEW_CLUSTER");
    let sets = variable.then_some("env sets ETCD_FORCE_NEW_CLUSTER");
    let holds = pod.extra_args.iter().any(flag).then_some("extraArgs contains --force-new-cluster");
    let wrong = |what| {
        format!(
            "spec.pod.{what}: each member would start its own cluster; remove it and use spec.recovery \
             after quorum loss"
        )
    };
    sets.into_iter().chain(holds).map(wrong).collect()
}

/// The rules for the way in which the first members find each other.
fn bootstrap(bootstrap: &Bootstrap) -> Vec<String> {
    let Bootstrap { static_list, discovery, srv } = bootstrap;
    let ways =
        [("static", static_list.is_some()), ("discovery", discovery.is_some()), ("srv", srv.is_some())];
    let mut wrong = Vec::from_iter(one_of("spec.bootstrap", &ways, "static"));
    if let Some(DiscoveryBootstrap { url, etcd, service }) = discovery {
        let ways = [("url", url.is_some()), ("etcd", etcd.is_some()), ("service", service.is_some())];
        wrong.extend(one_of("spec.bootstrap.discovery", &ways, "service"));
        if let Some(url) = url.as_ref().filter(|url| !is_token_url(url)) {
            wrong.push(format!(
                "spec.bootstrap.discovery.url is {url}: must be http[s]://HOST:PORT/PATH/TOKEN"
            ));
        }
        let begins = |scheme: &str| {
            let mut endpoints = etcd.iter().flat_map(|etcd| &etcd.endpoints);
            endpoints.find(|endpoint| endpoint.starts_with(scheme))
        };
        if let Some((plain, tls)) = begins("http:").zip(begins("https:")) {
            wrong.push(format!(
                "spec.bootstrap.discovery.etcd.endpoints mixes {plain} and {tls}: all endpoints must \
                 use the same scheme"
            ));
        }
        if let Some(token) = etcd.iter().map(|etcd| &etcd.token).find(|token| token.contains('/')) {
            wrong.push(format!("spec.bootstrap.discovery.etcd.token is {token}: must not contain a slash"));
        }
    }
    if let Some(SrvBootstrap { domain, own }) = srv {
        let ways = [("domain", domain.is_some()), ("own", own.is_some())];
        wrong.extend(one_of("spec.bootstrap.srv", &ways, "own"));
        if let Some(domain) = domain.as_ref().filter(|domain| !is_domain(domain)) {
            wrong.push(format!(
                "spec.bootstrap.srv.domain is {domain}: must be a domain such as cluster.example.com"
            ));
        }
    }
    wrong
}

/// Says what is wrong unless exactly one of the fields of `field` is set.
fn one_of(field: &str, ways: &[(&str, bool)], such_as: &str) -> Option<String> {
    let held: Vec<_> = ways.iter().filter(|(_, held)| *held).map(|(name, _)| *name).collect();
    let (last, others) = ways.split_last()?;
    let others: Vec<_> = others.iter().map(|(name, _)| *name).collect();
    let right = format!("set exactly one of {} and {}", others.join(", "), last.0);
    match held.len() {
        0 => Some(format!("{field} is empty: {right}, such as {such_as}: {{}}")),
        1 => None,
        _ if ways.len() == 2 => Some(format!("{field} sets {}: {right}", held.join(" and "))),
        _ => Some(format!("{field} sets {}: {right}", held.join(" "))),
    }
}

/// `http[s]://HOST:PORT/PATH/TOKEN`.
fn is_token_url(url: &str) -> bool {
    let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
    let Some((host, path)) = rest.and_then(|rest| rest.split_once('/')) else {
        return false;
    };
    let path = path.strip_suffix('/').unwrap_or(path);
    !host.is_empty() && !path.is_empty() && !path.ends_with('/') && !url.contains(['?', '#'])
}

fn is_domain(domain: &str) -> bool {
    let inside = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    let label = |label: &str| {
        !label.is_empty() && label.chars().all(inside) && !label.starts_with('-') && !label.ends_with('-')
    };
    domain.split('.').all(label)
}

/// The rules for a spec that replaces another.
pub(super) fn change(spec: &KvorumClusterSpec, old: &KvorumClusterSpec) -> Vec<String> {
    let mut wrong = Vec::new();
    if spec.bootstrap != old.bootstrap {
        let [is, was] = [spec, old].map(|spec| way(&spec.bootstrap));
        wrong.push(format!("spec.bootstrap is {is}: the field is immutable; revert it to {was}"));
    }
    wrong
}

/// How the first members find each other, in a few words.
fn way(bootstrap: &Bootstrap) -> String {
    if let Some(srv) = &bootstrap.srv {
        return srv.domain.as_ref().map_or("srv.own".to_owned(), |domain| format!("srv.domain {domain}"));
    }
    let Some(discovery) = &bootstrap.discovery else { return "static".to_owned() };
    match (&discovery.url, &discovery.etcd) {
        (Some(url), _) => format!("discovery.url {url}"),
        (None, Some(etcd)) => format!("discovery.etcd {} at {}", etcd.token, etcd.endpoints.join(",")),
        (None, None) => "discovery.service".to_owned(),
    }
}

/// Bytes of a quantity as the schema's pattern allows it. Rounded, which is of no matter in
/// comparing the sizes of disks.
pub fn quantity(text: &str) -> Option<f64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let power: u32 = match &text[digits.len()..] {
        "" => 0,
        "k" | "Ki" => 1,
        "M" | "Mi" => 2,
        "G" | "Gi" => 3,
        "T" | "Ti" => 4,
        "P" | "Pi" => 5,
        "E" | "Ei" => 6,
        _ => return None,
    };
    let base: f64 = if text.ends_with('i') { 1024.0 } else { 1000.0 };
    let plain = digits.chars().all(|c| c.is_ascii_digit() || c == '.')
        && digits.starts_with(|c: char| c.is_ascii_digit());
    let number: f64 = plain.then(|| digits.parse().ok())??;
    Some(number * base.powi(power.try_into().ok()?))
}

/// `1h30m`, `1.5h`, `100ms`: numbers, each with its unit.
fn is_span(text: &str) -> bool {
    let mut rest = text;
    while !rest.is_empty() {
        let number = rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
        let digits = &rest[..rest.len() - number.len()];
        let Some(after) = ["ms", "s", "m", "h"].iter().find_map(|unit| number.strip_prefix(unit)) else {
            return false;
        };
        if digits.parse::<f64>().is_err() {
            return false;
        }
        rest = after;
    }
    !text.is_empty()
}
