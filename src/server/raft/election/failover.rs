//! Electing at once when the leader's process dies, instead of waiting for its silence to be noticed.
//!
//! When a process ends its kernel closes its connections, so every follower's link to it breaks in
//! the same moment. One broken link proves nothing, and a campaign that skips the leader's lease
//! would depose a healthy leader. So a follower first asks the other voters whether their link to
//! the same leader of the same term is down too, and campaigns only when they are a quorum together.
//! A voter lets such a campaign pass the lease only while its own link is down ([`is_lost`]); the
//! leader never does. The follower with the longest log goes first.
//!
//! The same steps replace a leader that is alive but cannot be dialed. Its heartbeats still arrive over its own
//! connections, but the followers' reads and writes need theirs. [`withholds_pre_vote`] keeps it from winning again.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvorum_core::types::{MemberId, Term};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep, timeout};

use crate::monitor::Status;
use crate::shared::Shared;
use crate::transport::{Reply, Request};
use crate::types::LogId;

/// A leadership that may have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub leader: MemberId,
    pub term: u64,
}

impl Leadership {
    fn of_another(status: &Status) -> Option<Self> {
        let leader = status.leader.filter(|leader| *leader != status.me)?;
        Some(Self { leader, term: status.term.0 })
    }
}

/// The highest term that anybody asked this member to vote for. Known the moment the request comes,
/// before the vote itself is durable and shows in the status.
#[derive(Default)]
pub(crate) struct Campaigns(AtomicU64);

impl Campaigns {
    pub(crate) fn hear(&self, term: u64) {
        self.0.fetch_max(term, Ordering::AcqRel);
    }

    fn is_any_after(&self, term: u64) -> bool {
        self.0.load(Ordering::Acquire) > term
    }
}

/// Watches the link to the leader for the member's whole life.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut status = shared.status.subscribe();
    loop {
        let is_following = |status: &Status| Leadership::of_another(status).is_some();
        let followed = status.wait_for(is_following).await.map(|status| Leadership::of_another(&status));
        let Ok(Some(followed)) = followed else { return };
        let over = |status: &Status| Leadership::of_another(status) != Some(followed);
        tokio::select! {
            _ = status.wait_for(over) => {}
            () = follow(&shared, followed) => {}
        }
    }
}

/// Follows one leader; returns when its link broke and is up again.
async fn follow(shared: &Arc<Shared>, followed: Leadership) {
    let Some(peer) = shared.peers.get(followed.leader) else {
        return sleep(shared.timing.heartbeat).await;
    };
    peer.forward.connect();
    // The links to a new leader may still be coming up.
    let _ = timeout(shared.timing.dial_timeout(), peer.until_usable()).await;
    peer.until_unusable().await;
    // The others may be slow to notice or to answer. A campaign changes the term and ends this.
    let mut agreed_at = None;
    while !peer.is_usable() {
        if shared.voters().contains(&shared.me)
            && shared.vote_floor.admits(last_position(shared))
            && let Some(ranks) = ask_quorum(shared, followed).await
        {
            // The voter with the longest log or the lowest ID goes first, and syncs its own vote before it asks
            // for ours. Ranks are compared in each round, because the leader's last entries may still arrive.
            let own = (last_position(shared), Reverse(shared.me));
            let waited = agreed_at.get_or_insert_with(Instant::now).elapsed();
            if ranks.iter().all(|rank| *rank < own) || waited >= shared.timing.election * 3 / 4 {
                campaign(shared, followed).await;
            }
        }
        sleep(shared.timing.heartbeat).await;
    }
}

async fn campaign(shared: &Shared, lost: Leadership) {
    let Ok(raft) = shared.raft() else { return };
    // Two campaigns at once would only split the votes.
    if shared.status().term != Term(lost.term) || shared.campaigns.is_any_after(lost.term) {
        return;
    }
    // The status shows the new term only after the vote is synced. Do not campaign again meanwhile.
    shared.campaigns.hear(lost.term + 1);
    tracing::info!(leader = %lost.leader, term = lost.term, "starting an election because a quorum lost its connections to the leader");
    if let Err(error) = raft.trigger().elect(false).await {
        tracing::debug!(%error, "cannot campaign");
    }
}

/// Returns the ranks of the other voters that have lost the leader, if they form a quorum with this member.
async fn ask_quorum(shared: &Shared, lost: Leadership) -> Option<Vec<Rank>> {
    let voters = shared.voters();
    let quorum = voters.len() / 2 + 1;
    let others = voters.into_iter().filter(|voter| *voter != shared.me && *voter != lost.leader);
    let mut asked: FuturesUnordered<_> = others.map(|voter| ask(shared, voter, lost)).collect();
    let mut agreed = Vec::new();
    while agreed.len() + 1 < quorum {
        agreed.extend(asked.next().await?);
    }
    // A voter that responds a little later may rank higher, and two campaigns would split the vote.
    let remaining = async {
        while let Some(rank) = asked.next().await {
            agreed.extend(rank);
        }
    };
    let _ = timeout(shared.timing.heartbeat / 2, remaining).await;
    Some(agreed)
}

type Rank = (Option<LogId>, Reverse<MemberId>);

/// The place in the queue of a voter that has lost its link too; none of one that has not.
async fn ask(shared: &Shared, voter: MemberId, lost: Leadership) -> Option<Rank> {
    let peer = shared.peers.get(voter).filter(|peer| peer.control.is_up())?;
    match peer.control.request(Request::Lost(lost), shared.timing.election).await {
        Ok(Reply::Lost { yes: true, last }) => Some((last, Reverse(voter))),
        _ => None,
    }
}

/// The answer to a voter that asks. Its news may be faster than ours, so we wait a moment for our
/// own link to break.
pub(crate) async fn for_peer(shared: &Shared, lost: Leadership) -> Reply {
    let breaks = async {
        match shared.peers.get(lost.leader) {
            Some(peer) => peer.until_unusable().await,
            None => std::future::pending().await,
        }
    };
    let status = shared.status();
    let same_term = status.term.0 == lost.term && lost.leader != shared.me;
    let yes = same_term && timeout(shared.timing.heartbeat / 2, breaks).await.is_ok();
    Reply::Lost { yes, last: last_position(shared) }
}

/// Whether our link to the leader that we follow is down, so that a campaign may pass its lease.
pub(crate) fn is_lost(shared: &Shared) -> bool {
    let followed = Leadership::of_another(&shared.status());
    followed.and_then(|followed| shared.peers.get(followed.leader)).is_some_and(|peer| !peer.is_usable())
}

/// Returns whether to refuse a pre-vote, because this member cannot dial the candidate but can dial a quorum without it.
pub(crate) async fn withholds_pre_vote(shared: &Shared, candidate: MemberId) -> bool {
    let Some(peer) = shared.peers.get(candidate) else { return false };
    let voters = shared.voters();
    let is_usable =
        |id: &&MemberId| **id == shared.me || shared.peers.get(**id).is_some_and(|peer| peer.is_usable());
    // A candidate that has just started is being dialed back.
    voters.iter().filter(is_usable).count() > voters.len() / 2
        && timeout(shared.timing.heartbeat, peer.until_usable()).await.is_err()
}

pub(crate) fn last_position(shared: &Shared) -> Option<LogId> {
    shared.raft().ok()?.data_metrics().borrow_watched().last_log
}
