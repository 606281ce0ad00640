//! Restricts the download of etcd's database to members, even if peer TLS does not authenticate the caller.
//!
//! Each converting process draws a secret ticket, and publishes only its SHA-256 in its status. A member collects
//! those digests from the peer URLs in its own database. It serves the database only to a caller whose ticket has one
//! of them. The caller must therefore be the process that listens at a member's registered URL, which is also where
//! etcd would send a snapshot.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use kvorum_core::membership::Member;
use kvorum_core::types::MemberId;
use parking_lot::Mutex;

use crate::host::Host;

pub(super) struct Tickets {
    /// Sent only to the member that this one downloads from.
    pub(super) own: String,
    /// The latest digest from each member.
    members: Mutex<BTreeMap<MemberId, String>>,
}

impl Tickets {
    pub(super) fn new(host: &Host) -> Self {
        Self { own: (0..4).map(|_| format!("{:016x}", host.random())).collect(), members: Mutex::default() }
    }

    pub(super) fn own_digest(&self) -> String {
        hash(self.own.as_bytes())
    }

    /// Records the digest that `contact` responded with, if `members` lists it under the URLs that were dialed.
    pub(super) fn record(&self, members: &[Member], contact: &Member, digest: &str) {
        if members.iter().any(|member| member.id == contact.id && member.peer_urls == contact.peer_urls) {
            self.members.lock().insert(contact.id, digest.to_owned());
        }
    }

    pub(super) fn admits(&self, ticket: &[u8]) -> bool {
        let digest = hash(ticket);
        self.members.lock().values().any(|known| *known == digest)
    }
}

fn hash(ticket: &[u8]) -> String {
    hex::encode(digest(&SHA256, ticket))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_ticket_from_a_registered_url_is_admitted() {
        let [source, peer, restarted, stranger] = [(); 4].map(|()| Tickets::new(&Host::default()));
        let member =
            |id, url: &str| Member { id: MemberId(id), peer_urls: vec![url.to_owned()], ..Member::default() };
        let members = [member(2, "http://b:2380")];
        source.record(&members, &members[0], &peer.own_digest());
        source.record(&members, &member(2, "http://elsewhere:2380"), &stranger.own_digest());
        source.record(&members, &member(3, "http://removed:2380"), &stranger.own_digest());
        assert!(source.admits(peer.own.as_bytes()));
        for ticket in ["", &stranger.own, &peer.own_digest()] {
            assert!(!source.admits(ticket.as_bytes()), "{ticket}");
        }
        source.record(&members, &members[0], &restarted.own_digest());
        assert!(source.admits(restarted.own.as_bytes()) && !source.admits(peer.own.as_bytes()));
    }
}
