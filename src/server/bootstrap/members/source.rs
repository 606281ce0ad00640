//! Gets the initial member list from the configured source: flags, a discovery service or SRV records.

use std::convert::Infallible;
use std::sync::Arc;

use super::error::StartError;
use super::first_start::{ClusterState, FirstStart, Source};
use super::identity::{Document, Stage};
use super::initial_members::InitialMembers;
use super::local_member::LocalMember;
use super::{discovery, ids, new_cluster, srv};

/// Returns the initial members. Waits indefinitely for members that have not registered yet.
///
/// # Errors
/// [`StartError::Refused`] if waiting cannot help.
pub(super) async fn resolve(
    local: &Arc<LocalMember>,
    first: &FirstStart,
) -> Result<InitialMembers, StartError> {
    let document = local.document();
    match &first.source {
        Source::Listed(_) => {
            let cluster = first.members().map_err(StartError::invalid_config)?;
            if first.state == ClusterState::New {
                new_cluster::check_own_urls(local, first, &cluster).await?;
            }
            Ok(InitialMembers { name: first.name.clone(), cluster, token: first.token.clone() })
        }
        Source::Srv(source) => srv::look_up(local, first, source).await,
        _ if first.state == ClusterState::Existing => Err(StartError::invalid_config(
            "discovery URL should not be set when joining existing initial cluster".to_owned(),
        )),
        Source::DiscoveryV2 { url, proxy } => {
            let token = url.as_str();
            match stored_members(first, token, document.as_ref()) {
                Some(initial) => Ok(initial),
                None => {
                    let registry = discovery::RegistryV2::new(&local.http, url, proxy.as_ref())
                        .map_err(StartError::invalid_config)?;
                    discovery::join(local, first, token, &registry).await
                }
            }
        }
        Source::DiscoveryV3(service) => match stored_members(first, &service.token, document.as_ref()) {
            Some(initial) => Ok(initial),
            None => {
                let registry = discovery::RegistryV3::new(service, local.http.names())
                    .map_err(StartError::invalid_config)?;
                discovery::join(local, first, &service.token, &registry).await
            }
        },
    }
}

/// Waits until the source lists different members. Only SRV records can change.
pub(super) async fn changed(
    local: &LocalMember,
    first: &FirstStart,
    initial: &InitialMembers,
) -> InitialMembers {
    match &first.source {
        Source::Srv(source) => srv::changed(local, first, source, initial).await,
        _ => std::future::pending().await,
    }
}

/// Keeps this member registered at the discovery service, if there is one.
pub(super) async fn stay_registered(
    local: &LocalMember,
    first: &FirstStart,
    initial: &InitialMembers,
) -> Infallible {
    match &first.source {
        Source::DiscoveryV2 { url, proxy } => {
            if let Ok(registry) = discovery::RegistryV2::new(&local.http, url, proxy.as_ref()) {
                match discovery::stay_registered(first, initial, &registry).await {}
            }
        }
        Source::DiscoveryV3(service) => {
            if let Ok(registry) = discovery::RegistryV3::new(service, local.http.names()) {
                match discovery::stay_registered(first, initial, &registry).await {}
            }
        }
        Source::Listed(_) | Source::Srv(_) => {}
    }
    std::future::pending().await
}

/// Returns the list that an earlier start stored for this token, so that a restart does not need the service.
fn stored_members(first: &FirstStart, token: &str, document: Option<&Document>) -> Option<InitialMembers> {
    let document = document?;
    match &document.stage {
        Stage::Founding { plan }
            if plan.token == token && document.me == ids::member_id(&first.advertise_peer, token) =>
        {
            Some(InitialMembers::from_plan(&first.name, document.me, plan))
        }
        _ => None,
    }
}
