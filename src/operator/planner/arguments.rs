//! Builds a member's command line and environment. The flags are etcd's, and are the same on every platform.

use k8s_openapi::api::core::v1::EnvVar;
use kvorum_api::{AutoCompactionMode, KvorumClusterSpec, MembershipMode};
use kvorum_core::duration::GoDuration;

use super::names::{Addressing, with_scheme};
use super::overrides::{is_flag, is_variable};
use super::settings::TlsMode;
use super::step::{InitialClusterState, PeerDiscovery, StartOptions};

/// The paths, addresses and limits that a platform gives a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Its data directory.
    pub data: String,
    /// The address that it listens on. `None` uses the host that it advertises.
    pub listen_on: Option<String>,
    /// The URL at which it also serves metrics and health checks, in plain HTTP.
    pub metrics_url: Option<String>,
    /// The space quota that fits its volume. `None` uses the server's default.
    pub quota_bytes: Option<u64>,
    /// The directory that has a subdirectory for each Secret.
    pub secrets: String,
}

/// Returns a member's flags. `spec.pod.extraArgs` comes last, and so overrides the others.
pub fn arguments(
    addressing: &Addressing,
    place: &Place,
    spec: &KvorumClusterSpec,
    start_options: &StartOptions,
) -> Vec<String> {
    let member = &start_options.member;
    let tls = start_options.settings.tls();
    let client_url = with_scheme(&addressing.client_url(member), tls.advertises_https());
    let peer_url = with_scheme(&addressing.peer_url(member), advertises_https(start_options));
    let host = addressing.host(member);
    let listen = |url: &str| match &place.listen_on {
        Some(address) => url.replace(&host, address),
        None => url.to_owned(),
    };
    let mode = match spec.auto_compaction.mode {
        AutoCompactionMode::Periodic => "periodic",
        AutoCompactionMode::Revision => "revision",
    };
    let managed = spec.membership == MembershipMode::Managed;
    // The server refuses a flag if its environment variable is also set.
    let quota = spec.storage.quota.as_deref().and_then(crate::validate::bytes).map(|bytes| bytes as u64);
    let quota = if names(spec, &["quota-backend-bytes"]) { None } else { quota.or(place.quota_bytes) };
    let check_interval = Some(spec.corruption_check.interval_seconds).filter(|seconds| *seconds > 0);
    // At etcd's 10 minutes, idle watches fall behind the compaction. This is no `Settings` field, so it restarts no Pod.
    let has_progress =
        names(spec, &["watch-progress-notify-interval", "experimental-watch-progress-notify-interval"]);
    let flags = [
        ("name", Some(member.to_string())),
        ("data-dir", Some(place.data.clone())),
        ("listen-client-urls", Some(tls.listen_client_urls(&listen(&client_url)))),
        ("advertise-client-urls", Some(client_url)),
        ("listen-peer-urls", Some(tls.listen_peer_urls(&listen(&peer_url)))),
        ("initial-advertise-peer-urls", Some(peer_url)),
        ("listen-metrics-urls", place.metrics_url.clone()),
        ("initial-cluster-state", Some(start_options.initial_cluster_state_flag().to_owned())),
        ("initial-cluster-token", Some(start_options.token.clone())),
        ("heartbeat-interval", Some(spec.timing.heartbeat_interval_ms.to_string())),
        ("election-timeout", Some(spec.timing.election_timeout_ms.to_string())),
        ("snapshot-count", Some(spec.snapshot_count.to_string())),
        ("quota-backend-bytes", quota.map(|bytes| bytes.to_string())),
        ("kvorum-managed-membership", managed.then(|| "true".to_owned())),
        ("kvorum-standby", spec.bootstrap.imports_data().then(|| "true".to_owned())),
        ("auto-compaction-mode", Some(mode.to_owned())),
        ("auto-compaction-retention", Some(GoDuration::days_to_hours(&spec.auto_compaction.retention))),
        ("watch-progress-notify-interval", (!has_progress).then(|| "5s".to_owned())),
        ("kvorum-corruption-check-time", check_interval.map(|seconds| format!("{seconds}s"))),
    ];
    let hold = start_options.hold.then(|| "--kvorum-hold".to_owned());
    let token = if start_options.hold { None } else { start_options.annotations.token.as_ref() };
    let recover = token.map(|token| format!("--kvorum-recover={token}"));
    let flags = flags
        .into_iter()
        .chain(tls.flags(member, &host, &place.secrets))
        .chain(bootstrap_flags(start_options))
        .filter_map(|(flag, value)| Some(format!("--{flag}={}", value?)));
    flags.chain(hold).chain(recover).chain(spec.pod.extra_args.iter().cloned()).collect()
}

/// A permissive member advertises the scheme under which the cluster lists it.
fn advertises_https(start_options: &StartOptions) -> bool {
    let name = start_options.member.to_string();
    match start_options.settings.tls().mode {
        TlsMode::Permissive => start_options
            .initial_cluster
            .iter()
            .any(|(member, url)| *member == name && url.starts_with("https:")),
        mode => mode == TlsMode::Strict,
    }
}

const DEFAULT_COMPACTION: &str = "kvorum-default-compaction-min-retention";

/// Returns a member's environment. As with flags, a setting in `spec.pod` overrides the operator's.
///
/// These settings are variables because an image's release is unknown until it runs. An older release ignores an
/// unknown variable, but would exit on the flag.
pub fn environment(spec: &KvorumClusterSpec) -> Vec<EnvVar> {
    // The user's SRV records register the initial members under hosts that the operator does not know.
    let has_own_urls = spec.bootstrap.srv.as_ref().is_none_or(|srv| srv.domain.is_none());
    let settings = [
        ("kvorum-max-feature-level", spec.feature_level.map(|level| level.to_string())),
        (
            "kvorum-auto-compaction-min-retention",
            spec.auto_compaction.min_retention.as_deref().map(GoDuration::days_to_hours),
        ),
        // This is no `Settings` field, so it restarts no Pod.
        (DEFAULT_COMPACTION, has_default_min_retention(spec).then(|| "5m".to_owned())),
        ("kvorum-audit-log", spec.audit_log.then(|| "stdout".to_owned())),
        ("kvorum-strict-peer-urls", has_own_urls.then(|| "true".to_owned())),
        ("kvorum-memory-limit-bytes", crate::limits::server_memory(spec).map(|bytes| bytes.to_string())),
        ("kvorum-wait-until-added", Some("true".to_owned())),
    ];
    let unset = settings.into_iter().filter(|(flag, value)| value.is_some() && !names(spec, &[flag]));
    let variables = unset.map(|(flag, value)| EnvVar {
        name: flag.to_uppercase().replace('-', "_"),
        value,
        value_from: None,
    });
    variables.chain(spec.pod.env.iter().cloned()).collect()
}

/// Returns whether a member with this variable compacts its history near a limit by default.
pub fn is_default_compaction(variable: &EnvVar) -> bool {
    is_variable(variable, DEFAULT_COMPACTION)
}

pub(crate) fn has_default_min_retention(spec: &KvorumClusterSpec) -> bool {
    spec.auto_compaction.min_retention.is_none() && !names(spec, &["kvorum-auto-compaction-min-retention"])
}

/// Returns whether `spec.pod.extraArgs` or `spec.pod.env` sets one of these flags, to any value.
pub fn names(spec: &KvorumClusterSpec, flags: &[&str]) -> bool {
    flags.iter().any(|flag| {
        spec.pod.extra_args.iter().any(|argument| is_flag(argument, flag))
            || spec.pod.env.iter().any(|variable| is_variable(variable, flag))
    })
}

/// Returns the flags with which the member bootstraps or joins its cluster. An initial member waits for a bootstrap
/// grant. If it cannot bootstrap, it stays up, so that the operator can read the cause.
fn bootstrap_flags(start_options: &StartOptions) -> Vec<(&'static str, Option<String>)> {
    let list = ("initial-cluster", Some(start_options.initial_cluster_flag()));
    let stay_up = ("kvorum-hold-when-refused", Some("true".to_owned()));
    if start_options.initial_cluster_state == InitialClusterState::Existing {
        // A member without peers either has its data or has lost it. A crash loop would not report the loss.
        let is_alone = start_options.initial_cluster.len() == 1;
        return if is_alone { vec![list, stay_up] } else { vec![list] };
    }
    let mut flags = match &start_options.peer_discovery {
        PeerDiscovery::List => vec![list],
        PeerDiscovery::Token { url } => vec![("discovery", Some(url.clone()))],
        PeerDiscovery::Keys { endpoints, token } => {
            vec![("discovery-endpoints", Some(endpoints.join(","))), ("discovery-token", Some(token.clone()))]
        }
        PeerDiscovery::Records { domain, server } => vec![
            ("discovery-srv", Some(domain.clone())),
            ("kvorum-name-servers", server.map(|server| server.to_string())),
        ],
    };
    let size = (start_options.peer_discovery != PeerDiscovery::List)
        .then(|| start_options.initial_cluster.len().to_string());
    flags.extend([
        ("kvorum-discovery-size", size),
        ("kvorum-await-founding-grant", Some("true".to_owned())),
        stay_up,
    ]);
    flags
}
