//! Bootstrap: every initial member writes the same first entry, and one of them campaigns.
//!
//! With openraft's `initialize`, all members campaign at once and vote for themselves. The cluster then waits for an
//! election timeout and starts one term later than etcd. Instead, each member appends the entry as if a leader had
//! sent it, in a term that has no leader. The member with the lowest ID campaigns for the next term as soon as it is
//! connected to a quorum. If it is down, the election timers of the others take over.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvorum_core::membership::{Member, Refusal};
use kvorum_core::types::MemberId;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;

use crate::codec;
use crate::error::Error;
use crate::log::{Raft, RaftExt};
use crate::node::tasks::Tasks;
use crate::transport::peers::Peers;
use crate::types::{Entry, Membership, Payload, RaftTerm, Vote};

/// The nominal leader of the bootstrap term. No member has this ID.
const NO_LEADER: MemberId = MemberId(0);

/// Writes the first entry, unless the log has one.
pub(crate) async fn bootstrap(
    raft: &Raft,
    peers: &Arc<Peers>,
    tasks: &Tasks,
    members: Vec<Member>,
) -> Result<(), Error> {
    // Just after a restart the metrics may still be empty. The append below then changes nothing.
    if raft.metrics().borrow_watched().last_log_index.is_some() {
        return Ok(());
    }
    let members: BTreeMap<_, _> = members.into_iter().map(|member| (member.id, member)).collect();
    if !members.contains_key(raft.node_id()) {
        return Err(Error::Refused(Refusal::NotFound));
    }
    let term = RaftTerm::default();
    let first = Payload::Membership(Membership::from(members.clone()));
    let request = AppendEntriesRequest {
        vote: Vote::new_committed(term, NO_LEADER),
        prev_log_id: None,
        entries: vec![Entry::new(codec::position(term.0, 0), first)],
        leader_commit: None,
    };
    // openraft rejects this if another member is campaigning already. That member's log has the same entry.
    let _ = raft.append_entries(request).await.map_err(|_| Error::Stopped)?;
    // The election timer elects a sole member at once.
    if members.len() > 1 && members.keys().next() == Some(raft.node_id()) {
        tasks.spawn(campaign(raft.clone(), Arc::clone(peers), members));
    }
    Ok(())
}

async fn campaign(raft: Raft, peers: Arc<Peers>, members: BTreeMap<MemberId, Member>) {
    let quorum = members.len() / 2 + 1;
    let others = members.values().filter(|member| member.id != *raft.node_id());
    let others: Vec<_> = others.map(|member| peers.get_or_open(member)).collect();
    let mut connected: FuturesUnordered<_> = others.iter().map(|peer| peer.control.until(true)).collect();
    for _ in 1..quorum {
        connected.next().await;
    }
    if raft.is_in_bootstrap_term()
        && let Err(error) = raft.trigger().elect(false).await
    {
        tracing::debug!(%error, "cannot campaign");
    }
}
