//! The revisions at the end of a chain whose leadership is unknown.
//!
//! An archiver that loses its cluster just after an election cannot ask who wrote the last revisions. It stores their
//! digest instead. A cluster that returns all of them unchanged continues the chain.

use aws_lc_rs::digest::{SHA256, digest};
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_proto::mvccpb::Event;

use super::segment;
use crate::Result;
use crate::encryption::Keys;
use crate::feed::{Feed, FeedError, Position, Update};
use crate::member::{Member, access_denied};

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Tail {
    #[prost(int64, tag = "1")]
    pub after: i64,
    #[prost(int64, tag = "2")]
    pub last: i64,
    /// Keyed in an encrypted archive.
    #[prost(bytes = "vec", tag = "3")]
    digest: Vec<u8>,
}

impl Tail {
    pub(super) fn after(revision: i64) -> Self {
        Self { after: revision, last: revision, digest: Vec::new() }
    }

    /// Adds the revision if it is the next one.
    pub(super) fn push(&mut self, revision: i64, events: &[Event], keys: &Keys) {
        if revision != self.last + 1 {
            return;
        }
        self.last = revision;
        self.digest.extend(segment::digest(events));
        self.digest = match keys.encryptor() {
            Some(encryptor) => encryptor.digest_key.of_revision(&self.digest),
            None => digest(&SHA256, &self.digest).as_ref().to_vec(),
        };
    }

    /// Returns whether the member still has the same revisions. After an error, ask again.
    pub(super) async fn is_in(&self, member: &Member, keys: &Keys) -> Result<bool> {
        if member.position.revision < self.last {
            return Ok(false);
        }
        let mut found = Tail::after(self.after);
        let mut feed = Feed::after(&member.client, Position { revision: self.after, ..member.position });
        while found.last < self.last {
            match feed.next().await {
                Ok(Update::Changes { changes, .. }) => {
                    for change in changes.iter().filter(|change| change.revision <= self.last) {
                        found.push(change.revision, &change.events, keys);
                    }
                }
                Ok(Update::Connected { .. } | Update::Progress { .. }) => {}
                Ok(Update::Interrupted(cause)) => {
                    return Err(Reason::ClusterUnavailable.error(format!("the watch failed: {cause}")));
                }
                Err(FeedError::Denied(cause)) => return Err(access_denied(cause)),
                Err(_) => return Ok(false),
            }
        }
        Ok(found == *self)
    }
}
