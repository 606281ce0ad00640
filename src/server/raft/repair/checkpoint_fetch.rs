//! Replaces a checkpoint that cannot be loaded with the state of a running peer, before the member starts.
//!
//! The WAL and the vote are kept, so the member loses nothing that it has acknowledged and needs no membership change.
//! The result is what an installed snapshot leaves: a checkpoint that the log either contains or ends before.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::types::MemberId;
use kvorum_state::engine::{Replacement, salvage_members};
use kvorum_storage::Checkpoints;
use kvorum_storage::wal::{Record, Wal};

use crate::codec;
use crate::log::checkpoint::position;
use crate::log::store::write;
use crate::transfer::{receive_with, report};
use crate::transport::dial::Dialer;
use crate::transport::message::{ANY_MEMBER, Link};
use crate::transport::part_link::PartLink;
use crate::transport::repair_message::RepairRequest;
use crate::types::LogId;

/// The member lists come first in a checkpoint file.
const FRONT_BYTES: usize = 256 << 10;
/// The metadata follows the magic number and its own length.
const META_OFFSET: usize = 12;

pub(crate) struct Fetch {
    pub dialer: Arc<Dialer>,
    pub wal: Wal,
    /// The last purged entry.
    pub purged: Option<LogId>,
    pub checkpoints: Checkpoints,
    /// Tried after the URLs that the checkpoints name.
    pub other_urls: Vec<String>,
}

/// How this member's log relates to the last entry in a peer's state.
#[derive(Debug, PartialEq, Eq)]
enum Fit {
    /// The log has that entry, or ends before it.
    Continues,
    /// The log has entries after that index, which are from an earlier term and so were never committed.
    HasStaleEntries,
    /// The peer has yet to apply what would settle the question.
    PeerIsBehind,
}

/// `terms` has the term and index of the first entry of each term, as [`Wal::terms`] returns them.
fn fit(state: LogId, purged: Option<LogId>, terms: &[(u64, u64)], last_index: Option<u64>) -> Fit {
    let at = |index: u64| {
        let (term, _) =
            terms.iter().rfind(|(_, first)| *first <= index).filter(|_| Some(index) <= last_index)?;
        Some(codec::position(*term, index))
    };
    let last = last_index.and_then(at).max(purged);
    if at(state.index).or(purged) == Some(state) {
        Fit::Continues
    } else if Some(state) < last {
        Fit::PeerIsBehind
    } else if last_index > Some(state.index) {
        Fit::HasStaleEntries
    } else {
        Fit::Continues
    }
}

/// Returns the members in the front of a checkpoint file. One damaged place spares one of its two lists.
fn members_in(front: &Bytes) -> Vec<Member> {
    let from_meta = || {
        let (head, rest) = front.split_first_chunk::<META_OFFSET>()?;
        let meta = rest.get(..u32::from_le_bytes(*head.last_chunk()?) as usize)?;
        let (_, membership) = codec::get_checkpoint_meta(front.slice_ref(meta)).ok()?;
        Some(membership.nodes().map(|(_, member)| member.clone()).collect())
    };
    salvage_members(front).or_else(from_meta).unwrap_or_default()
}

impl Fetch {
    /// Tries each peer once. Fails with `NotFound` if no peer is known.
    pub(crate) async fn run(&self) -> io::Result<()> {
        let (checkpoints, identity) = (self.checkpoints.clone(), &self.dialer.identity);
        let fronts = self.dialer.host.spawn_blocking(move || checkpoints.read_fronts(FRONT_BYTES)).await??;
        let newest = fronts.first().map_or(0, |(position, _)| position.index);
        let listed = fronts.iter().flat_map(|(_, front)| members_in(front));
        let mut targets: Vec<(MemberId, String)> =
            listed.flat_map(|member| member.peer_urls.into_iter().map(move |url| (member.id, url))).collect();
        targets.extend(self.other_urls.iter().map(|url| (ANY_MEMBER, url.clone())));
        let mut tried: BTreeSet<String> = identity.peer_urls.iter().cloned().collect();
        targets.retain(|(id, url)| tried.insert(url.clone()) && *id != identity.me);

        let mut result = Err(io::Error::new(io::ErrorKind::NotFound, "no other member is known"));
        for (id, url) in targets {
            let Ok(url) = HostUrl::parse(&url) else { continue };
            match self.fetch_from(id, &url, newest).await {
                Ok(()) => return Ok(()),
                Err(error) => result = Err(io::Error::other(format!("{url}: {error}"))),
            }
        }
        result
    }

    /// `newest` is the index of the newest checkpoint file, which the new one must not precede.
    async fn fetch_from(&self, id: MemberId, url: &HostUrl, newest: u64) -> io::Result<()> {
        let (host, request) =
            (&self.dialer.host, RepairRequest { whole_state: true, ..RepairRequest::default() });
        let connection = self.dialer.dial_unlisted(id, Link::Repair, url).await?;
        let mut link = PartLink::request(host, self.dialer.timing, connection, &request).await?;
        let offer = link.receive_offer(true).await?;
        let (last, _) = codec::get_checkpoint_meta(offer.meta.clone())?;
        let fit = fit(last, self.purged, &self.wal.terms(), self.wal.bounds().1);
        if fit == Fit::PeerIsBehind || last.index < newest {
            return Err(io::Error::other(format!("the peer has applied only entry {}", last.index + 1)));
        }
        if fit == Fit::HasStaleEntries {
            write(&self.wal, vec![Record::TruncateAfter(Some(last.index))]).await?;
        }
        tracing::info!(%url, index = last.index + 1, "fetching the state from a peer");
        let checkpoints = self.checkpoints.clone();
        let (replacement, receiver) =
            host.spawn_blocking(move || Replacement::begin(&checkpoints, offer)).await??;
        let received =
            receive_with(&mut link, receiver).await.map(|state| *state.expect("a state was offered"));
        report(link, &received, Bytes::new()).await;
        host.spawn_blocking(move || replacement.finish(position(&last), received)).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_taken_only_if_the_log_has_its_entry_or_is_older() {
        // Entries 5 to 7 are of term 2, and 8 to 10 of term 4.
        let purged = Some(codec::position(2, 4));
        let of = |term, index| fit(codec::position(term, index), purged, &[(2, 5), (4, 8)], Some(10));
        assert_eq!([of(2, 4), of(2, 6), of(4, 10), of(4, 12), of(5, 10)], [const { Fit::Continues }; 5]);
        assert_eq!([of(2, 3), of(3, 8), of(3, 12)], [const { Fit::PeerIsBehind }; 3]);
        assert_eq!(of(5, 9), Fit::HasStaleEntries);

        let of_empty_log = |term, index| fit(codec::position(term, index), purged, &[], None);
        assert_eq!([of_empty_log(2, 4), of_empty_log(3, 9)], [const { Fit::Continues }; 2]);
        assert_eq!(of_empty_log(2, 3), Fit::PeerIsBehind);
    }
}
