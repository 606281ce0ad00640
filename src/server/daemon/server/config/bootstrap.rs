//! Validates the bootstrap, discovery and recovery flags.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use kvorum_bootstrap::discovery::{ServiceUrl, ServiceV3, parse_proxy};
use kvorum_bootstrap::{BootstrapFlags, ClusterState, Recover, Source, SrvSource};
use kvorum_client::{Identity, Timeouts, Tls, User};
use kvorum_core::hints::PeerHints;
use kvorum_core::host_url::HostUrl;
use kvorum_flags::Settings;

use super::max_feature_level;
use crate::server::mode::Mode;

pub(super) fn first_start(
    settings: &Settings,
    name: &str,
    advertise_peer: &[HostUrl],
    mode: Option<&Mode>,
    discarded_verification: Option<String>,
) -> Result<BootstrapFlags, String> {
    let state = match settings.text("initial-cluster-state").as_str() {
        "new" => ClusterState::New,
        "existing" => ClusterState::Existing,
        other => return Err(format!("unexpected clusterState {other:?}")),
    };
    Ok(BootstrapFlags {
        name: name.to_owned(),
        state,
        token: settings.text("initial-cluster-token"),
        source: source(settings, name, advertise_peer)?,
        size: usize::try_from(settings.uint("kvorum-discovery-size")).ok().filter(|size| *size > 0),
        advertise_peer: advertise_peer.to_vec(),
        managed: settings.bool("kvorum-managed-membership"),
        await_grant: settings.bool("kvorum-await-founding-grant"),
        wait_until_added: settings.bool("kvorum-wait-until-added"),
        standby: settings.bool("kvorum-standby"),
        peer_hints: peer_hints(settings)?,
        hold: mode.map_or_else(|| settings.bool("kvorum-hold"), |mode| mode.hold),
        recover: recover(settings, mode)?,
        max_feature_level: max_feature_level(settings)?,
        discarded_verification,
        patience: settings
            .duration("kvorum-discovery-timeout")
            .positive()
            .ok_or("--kvorum-discovery-timeout must be above 0, for example 5m")?,
    })
}

pub(super) fn mode(settings: &Settings) -> Result<Option<Mode>, String> {
    let directory = Some(settings.text("kvorum-mode-dir")).filter(|path| !path.is_empty());
    directory.map(|path| Mode::read(path.as_ref())).transpose()
}

fn peer_hints(settings: &Settings) -> Result<PeerHints, String> {
    let file = settings.text("kvorum-peer-hints-file");
    let owner = settings.text("kvorum-peer-hints-owner");
    if file.is_empty() {
        return Ok(PeerHints::default());
    }
    if owner.is_empty() {
        return Err(format!(
            "--kvorum-peer-hints-file={file} needs --kvorum-peer-hints-owner; set it to the ID in the file's first line"
        ));
    }
    Ok(PeerHints::new(file.into(), owner))
}

/// Parses the flags that force a new one-member cluster.
fn recover(settings: &Settings, mode: Option<&Mode>) -> Result<Recover, String> {
    let token = mode.map_or_else(|| settings.text("kvorum-recover"), |mode| mode.token.clone());
    if !settings.bool("force-new-cluster") {
        return match token.as_str() {
            "" => Ok(Recover::No),
            text => text.parse().map(Recover::With).map_err(|error| format!("--kvorum-recover: {error}")),
        };
    }
    if !token.is_empty() {
        return Err(
            "--force-new-cluster and --kvorum-recover cannot be used together; remove one of them".to_owned()
        );
    }
    if settings.bool("kvorum-managed-membership") {
        return Err("--force-new-cluster cannot be used with --kvorum-managed-membership because it would \
                    split the cluster; use the operator's quorum-loss recovery (spec.recovery)"
            .to_owned());
    }
    Ok(Recover::Forced)
}

/// The one flag that lists the members, or leads to the list.
fn source(settings: &Settings, name: &str, advertise_peer: &[HostUrl]) -> Result<Source, String> {
    let given = |flag: &str| Some(settings.text(flag)).filter(|text| !text.is_empty());
    let ways = ["initial-cluster", "discovery", "discovery-endpoints", "discovery-srv"];
    if ways.iter().filter(|flag| given(flag).is_some()).count() > 1 {
        return Err(r#"multiple discovery or bootstrap flags are set. Choose one of "initial-cluster", "discovery", "discovery-endpoints" or "discovery-srv""#.to_owned());
    }
    if let Some(url) = given("discovery") {
        if let Some(flag) = asks_for_tls(settings) {
            return Err(format!(
                "{flag} applies only to --discovery-endpoints, not to --discovery={url}; to trust a \
                 private CA, set SSL_CERT_FILE"
            ));
        }
        let proxy = given("discovery-proxy").map(|proxy| parse_proxy(&proxy)).transpose()?;
        return Ok(Source::DiscoveryV2 { url: ServiceUrl::parse(&url)?, proxy });
    }
    if let Some(service) = service_v3(settings)? {
        return Ok(Source::DiscoveryV3(service));
    }
    if let Some(domain) = given("discovery-srv") {
        return Ok(Source::Srv(SrvSource {
            domain: domain.trim_end_matches('.').to_owned(),
            suffix: settings.text("discovery-srv-name"),
        }));
    }
    let alone = || advertise_peer.iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>().join(",");
    Ok(Source::Listed(given("initial-cluster").unwrap_or_else(alone)))
}

fn service_v3(settings: &Settings) -> Result<Option<ServiceV3>, String> {
    let (token, endpoints) = (settings.text("discovery-token"), settings.list("discovery-endpoints"));
    if token.is_empty() != endpoints.is_empty() {
        return Err("both --discovery-token and --discovery-endpoints must be set".to_owned());
    }
    if endpoints.is_empty() {
        return Ok(None);
    }
    if endpoints.iter().any(|endpoint| endpoint.trim().is_empty()) {
        return Err("--discovery-endpoints must not contain empty endpoints".to_owned());
    }
    let positive = |flag: &str| {
        let wrong = || format!("--{flag} must be above 0 (set to {})", settings.duration(flag));
        settings.duration(flag).positive().ok_or_else(wrong)
    };
    let timeouts =
        Timeouts { dial: positive("discovery-dial-timeout")?, call: positive("discovery-request-timeout")? };
    let (tls, user) = (discovery_tls(settings, &endpoints)?, discovery_user(settings)?);
    Ok(Some(ServiceV3 { token, endpoints, timeouts, tls, user }))
}

/// How TLS is spoken to the v3 discovery service, and whether to endpoints without a scheme as well.
fn discovery_tls(settings: &Settings, endpoints: &[String]) -> Result<Tls, String> {
    let file = |flag: &str| Some(settings.text(flag)).filter(|path| !path.is_empty()).map(PathBuf::from);
    let (ca, skip_verify) = (file("discovery-cacert"), settings.bool("discovery-insecure-skip-tls-verify"));
    let identity = match (file("discovery-cert"), file("discovery-key")) {
        (Some(certificate), Some(key)) => Some(Identity { certificate, key }),
        (None, None) => None,
        _ => return Err("both --discovery-cert and --discovery-key must be set".to_owned()),
    };
    let begins = |scheme: &str| endpoints.iter().find(|endpoint| endpoint.trim().starts_with(scheme));
    let asks = asks_for_tls(settings).or(begins("https://").map(String::as_str));
    match (asks, begins("http://").or(begins("unix:"))) {
        (Some(asks), Some(plain)) => Err(format!(
            "--discovery-endpoints={plain} is plain text, but {asks} requires TLS; use https://HOST:PORT"
        )),
        _ => Ok(Tls { ca, identity, skip_verify, by_default: asks.is_some() }),
    }
}

/// The flag, if any, that wants TLS to the v3 discovery service whatever its endpoints begin with.
fn asks_for_tls(settings: &Settings) -> Option<&'static str> {
    let names = |flag: &str| !settings.text(flag).is_empty();
    let asks = [
        ("--discovery-cacert", names("discovery-cacert")),
        ("--discovery-cert", names("discovery-cert")),
        ("--discovery-key", names("discovery-key")),
        ("--discovery-insecure-skip-tls-verify", settings.bool("discovery-insecure-skip-tls-verify")),
        ("--discovery-insecure-transport=false", !settings.bool("discovery-insecure-transport")),
    ];
    asks.into_iter().find_map(|(flag, does)| does.then_some(flag))
}

/// Whom the v3 discovery service is to take this member for.
fn discovery_user(settings: &Settings) -> Result<Option<User>, String> {
    let (user, password) = (settings.text("discovery-user"), settings.text("discovery-password"));
    match (user.split_once(':'), user.is_empty(), password.is_empty()) {
        (_, true, true) => Ok(None),
        (_, true, false) => Err("--discovery-password needs --discovery-user".to_owned()),
        (_, false, false) => Ok(Some(User { name: user, password })),
        (Some((name, password)), false, true) if !name.is_empty() && !password.is_empty() => {
            Ok(Some(User { name: name.to_owned(), password: password.to_owned() }))
        }
        (_, false, true) => Err("--discovery-user has no password; set --discovery-password=PASSWORD or \
                              --discovery-user=NAME:PASSWORD"
            .to_owned()),
    }
}

/// The name servers to ask instead of the system's; a port may be left out.
pub(super) fn name_servers(settings: &Settings) -> Result<Vec<SocketAddr>, String> {
    let parse = |text: &String| {
        let address = text.parse().or_else(|_| text.parse().map(|ip: IpAddr| SocketAddr::new(ip, 53)));
        address.map_err(|_| format!("--kvorum-name-servers={text}: expected IP or IP:PORT"))
    };
    settings.list("kvorum-name-servers").iter().map(parse).collect()
}
