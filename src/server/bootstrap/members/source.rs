//! Gets the initial member list from the configured source: flags, a discovery service or SRV records.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use kvorum_client::ServerState;
use tokio::time::{Instant, sleep};

use crate::directory::identity::{IdentityFile, Stage};
use crate::directory::ids;
use crate::error::StartError;
use crate::flags::initial_cluster::InitialCluster;
use crate::flags::{BootstrapFlags, ClusterState, Source};
use crate::members::initial_members::InitialMembers;
use crate::members::{discovery, srv};
use crate::status::local_member::LocalMember;

/// How long to wait for DNS to resolve this member's own URLs.
const RESOLVE_WITHIN: Duration = Duration::from_secs(30);
const RESOLVE_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the initial members. Waits indefinitely for members that have not registered yet.
///
/// # Errors
/// [`StartError::Refused`] if waiting cannot help.
pub(crate) async fn resolve(
    local: &Arc<LocalMember>,
    flags: &BootstrapFlags,
) -> Result<InitialMembers, StartError> {
    let document = local.directory.document();
    match &flags.source {
        Source::Listed(_) => {
            let cluster = flags.members().map_err(StartError::invalid_config)?;
            if flags.state == ClusterState::New {
                check_own_urls(local, flags, &cluster).await?;
            }
            Ok(InitialMembers { name: flags.name.clone(), cluster, token: flags.token.clone() })
        }
        Source::Srv(source) => srv::look_up(local, flags, source).await,
        _ if flags.state == ClusterState::Existing => Err(StartError::invalid_config(
            "discovery URL should not be set when joining existing initial cluster".to_owned(),
        )),
        Source::DiscoveryV2 { url, proxy } => {
            let token = url.as_str();
            match stored_members(flags, token, document.as_ref()) {
                Some(initial) => Ok(initial),
                None => {
                    let registry = discovery::RegistryV2::new(&local.host.http, url, proxy.as_ref())
                        .map_err(StartError::invalid_config)?;
                    discovery::join(local, flags, token, &registry).await
                }
            }
        }
        Source::DiscoveryV3(service) => match stored_members(flags, &service.token, document.as_ref()) {
            Some(initial) => Ok(initial),
            None => {
                let registry = discovery::RegistryV3::new(service, local.host.http.names())
                    .map_err(StartError::invalid_config)?;
                discovery::join(local, flags, &service.token, &registry).await
            }
        },
    }
}

/// Waits until the source lists different members. Only SRV records can change.
pub(crate) async fn changed(
    local: &LocalMember,
    flags: &BootstrapFlags,
    initial: &InitialMembers,
) -> InitialMembers {
    match &flags.source {
        Source::Srv(source) => srv::changed(local, flags, source, initial).await,
        _ => std::future::pending().await,
    }
}

/// Keeps this member registered at the discovery service, if there is one.
pub(crate) async fn stay_registered(
    local: &LocalMember,
    flags: &BootstrapFlags,
    initial: &InitialMembers,
) -> Infallible {
    match &flags.source {
        Source::DiscoveryV2 { url, proxy } => {
            if let Ok(registry) = discovery::RegistryV2::new(&local.host.http, url, proxy.as_ref()) {
                match discovery::stay_registered(flags, initial, &registry).await {}
            }
        }
        Source::DiscoveryV3(service) => {
            if let Ok(registry) = discovery::RegistryV3::new(service, local.host.http.names()) {
                match discovery::stay_registered(flags, initial, &registry).await {}
            }
        }
        Source::Listed(_) | Source::Srv(_) => {}
    }
    std::future::pending().await
}

/// Returns the list that an earlier start stored for this token, so that a restart does not need the service.
fn stored_members(
    flags: &BootstrapFlags,
    token: &str,
    document: Option<&IdentityFile>,
) -> Option<InitialMembers> {
    let document = document?;
    match &document.stage {
        Stage::Bootstrapping { plan }
            if plan.token == token && document.me == ids::member_id(&flags.advertise_peer, token) =>
        {
            Some(InitialMembers::from_plan(&flags.name, document.me, plan))
        }
        _ => None,
    }
}

/// Checks that both flags give the same addresses for this member. Waits for DNS if necessary.
async fn check_own_urls(
    local: &Arc<LocalMember>,
    flags: &BootstrapFlags,
    cluster: &InitialCluster,
) -> Result<(), StartError> {
    let listed = cluster.urls_of(&flags.name).unwrap_or_default();
    let until = Instant::now() + RESOLVE_WITHIN;
    loop {
        let resolution = match local.host.http.same_addresses(listed, &flags.advertise_peer).await {
            Ok(true) => return Ok(()),
            Ok(false) => "they resolve to different addresses".to_owned(),
            Err(unresolved) if Instant::now() < until => {
                local.set_report(ServerState::Starting, &unresolved, Vec::new());
                sleep(RESOLVE_INTERVAL).await;
                continue;
            }
            Err(unresolved) => unresolved,
        };
        return match flags.own_urls_differ(cluster, &resolution) {
            Some(text) => Err(StartError::invalid_config(text)),
            None => Ok(()),
        };
    }
}
