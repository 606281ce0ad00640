//! What a member does between the start of Raft and its first client.

use std::time::Duration;

use kvorum_core::membership::Member;
use kvorum_state::apply::Command;
use tokio::time::sleep;

use super::process::{Options, Started};

/// The pause after a failed proposal. The cluster may have no leader yet.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Returns when the cluster lists the member's name and client URLs, and the member has applied everything that was
/// committed before its start.
pub(super) async fn catch_up(member: &Started, options: &Options) {
    publish(member, options).await;
    member.raft.wait_for_address_check().await;
    while let Err(error) = member.raft.read_index().await {
        tracing::warn!(%error, "not serving clients until this member has caught up with a leader");
        sleep(options.timing.heartbeat).await;
        member.raft.verdict().wait_for(|verdict| verdict.stall().is_none()).await;
    }
    member.state.sessions().end_replay();
}

async fn publish(
    Started { identity, raft, state, .. }: &Started,
    Options { name, client_urls, .. }: &Options,
) {
    let me = identity.me;
    let is_published = |member: &Member| member.name == *name && member.client_urls == *client_urls;
    let is_first_start = state.members().get(me).is_none_or(|member| member.client_urls.is_empty());
    while !state.members().get(me).is_some_and(is_published) {
        let command = Command::Publish { member: me, name: name.clone(), client_urls: client_urls.clone() };
        if let Err(error) = raft.propose(command).await {
            tracing::debug!(%error, "failed to publish local member to cluster");
            sleep(RETRY_AFTER).await;
        }
    }
    if is_first_start {
        // The first client of a new cluster can then use every feature.
        raft.wait_for_feature_level().await;
    }
    tracing::info!(local_member_id = %me, name, "published local member to cluster through raft");
}
