//! Checks that the members still have all data after an operation.

use anyhow::{Result, ensure};
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb as pb;

use super::shape::Shape;
use crate::cluster::Member;
use crate::pods;
use crate::traffic::end_of;
use crate::wait::{OPERATION_TIMEOUT, until};

/// Waits until the member has every key, and checks the last one.
pub(super) async fn wait_for_keys(member: &mut Member, shape: Shape, count: usize) -> Result<()> {
    let all = pb::RangeRequest {
        key: pods::PREFIX.into(),
        range_end: end_of(pods::PREFIX),
        count_only: true,
        ..Default::default()
    };
    until("all keys", OPERATION_TIMEOUT, async || {
        // A member that has exited ends the wait, and the check below reports it.
        if member.check_running().is_ok() {
            let found = member.client.range(&all).await?.count;
            ensure!(found == count as i64, "{} has {found} of {count}", member.name);
        }
        Ok(())
    })
    .await?;
    member.check_running()?;
    let last =
        member.client.range(&pb::RangeRequest { key: pods::key(count - 1), ..Default::default() }).await?;
    let is_intact = last.kvs.first().is_some_and(|pod| pod.value == shape.final_value_of_last_key(count));
    ensure!(is_intact, "{} returned a wrong value for the last key", member.name);
    Ok(())
}

/// Fails unless all members have the same hash at the first member's revision.
pub(super) async fn check_equal_stores(members: &[Member]) -> Result<()> {
    let (mut revision, mut hashes) = (Revision(0), Vec::new());
    for member in members {
        let client = member.client.clone().with_call_timeout(OPERATION_TIMEOUT);
        let what = format!("the hash of {}", member.name);
        let hash = until(&what, OPERATION_TIMEOUT, async || Ok(client.hash_kv(revision).await?)).await?;
        revision = Revision(hash.hash_revision);
        hashes.push((hash.hash, hash.compact_revision));
    }
    let are_equal = hashes.iter().all(|hash| *hash == hashes[0]);
    ensure!(
        are_equal,
        "the members' hashes and compacted revisions differ at revision {revision}: {hashes:?}"
    );
    Ok(())
}
