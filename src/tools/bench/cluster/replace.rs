//! Replaces a member with an empty one, which joins as a learner.
//!
//! Each change is retried, because a cluster refuses it until its members have been connected for a while. If a
//! response is lost, the member list shows whether the change was made.

use anyhow::{Context, Result};
use kvorum_client::{Client, Consistency, Role};
use kvorum_core::types::MemberId;
use kvorum_proto::etcdserverpb as pb;
use tempfile::TempDir;

use super::{Cluster, Member};
use crate::wait::{OPERATION_TIMEOUT, RETRY_PAUSE, SHORT_TIMEOUT, until};

/// Kills a member and removes it from the membership. Dropping the result deletes its data.
pub(crate) async fn remove_member(cluster: &mut Cluster, index: usize) -> Result<TempDir> {
    let old = cluster.members.remove(index);
    let id = old.client.status().await?.header.context("the status has no header")?.member_id;
    let data = old.retire()?;
    let client = cluster.members[cluster.leadership().await?.leader].client.clone();
    remove(&client, MemberId(id)).await?;
    Ok(data)
}

/// Returns the new member, once it is a voter.
pub(crate) async fn add_member(cluster: &mut Cluster) -> Result<&mut Member> {
    let client = cluster.members[cluster.leadership().await?.leader].client.clone();
    let new = cluster.prepare_joining_member()?;
    let learner = add_learner(&client, &new.peer_url).await?;
    new.start()?;
    until("the promotion", OPERATION_TIMEOUT, async || {
        tokio::time::sleep(RETRY_PAUSE).await;
        // A learner that has exited ends the wait, and the check below reports it.
        if new.check_running().is_ok() {
            client.promote_member(learner, None).await?;
        }
        Ok(())
    })
    .await?;
    new.check_running()?;
    Ok(new)
}

async fn remove(client: &Client, id: MemberId) -> Result<()> {
    until("the member to be removed", SHORT_TIMEOUT, async || {
        let Err(error) = client.remove_member(id, None).await else { return Ok(()) };
        let is_listed = members(client).await?.iter().any(|member| member.id == id.0);
        if is_listed { Err(error.into()) } else { Ok(()) }
    })
    .await
}

async fn add_learner(client: &Client, peer_url: &str) -> Result<MemberId> {
    let urls = [peer_url.to_owned()];
    until("the learner to be added", SHORT_TIMEOUT, async || {
        let member = match client.add_member(&urls, Role::Learner, None).await {
            Ok(added) => added.member.context("the response has no member")?,
            Err(error) => {
                members(client).await?.into_iter().find(|member| member.peer_ur_ls == urls).ok_or(error)?
            }
        };
        Ok(MemberId(member.id))
    })
    .await
}

async fn members(client: &Client) -> Result<Vec<pb::Member>> {
    Ok(client.members(Consistency::Linearizable).await?.members)
}
