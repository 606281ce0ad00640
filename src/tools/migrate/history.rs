//! Keeps two histories of the source apart.
//!
//! A source that is restored from a snapshot keeps its cluster ID, and soon passes its old revision. A restore breaks
//! every connection, so [`Tail`] compares the clusters before it uses the first changes of each new one.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join;
use kvorum_client::{Client, ErrorKind};
use kvorum_core::transfer::TransferError;
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb::RangeRequest;
use kvorum_transfer::feed::{Feed, FeedError, Position, Update, ZERO};
use kvorum_transfer::load::{Import, LoadError};

use crate::source::{self, failure};
use crate::{Stop, source_changed};

const COMPARE_TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    Different,
    SourceCompacted,
    TargetCompacted,
}

/// Compares the live keys at a revision. `import` reads a target that is not promoted.
pub(crate) async fn compare(
    source: &Client,
    target: &Client,
    import: Option<&Import>,
    revision: i64,
) -> Result<Comparison, TransferError> {
    let [source, target] = [source, target].map(|client| client.clone().with_call_timeout(COMPARE_TIMEOUT));
    if let (Ok(a), Ok(b)) = join(source.hash_kv(Revision(revision)), target.hash_kv(Revision(revision))).await
        && (a.hash, a.compact_revision) == (b.hash, b.compact_revision)
    {
        return Ok(Comparison::Equal);
    }
    // Hashes also differ if the clusters are compacted at different revisions.
    let mut after = Bytes::new();
    let mut pages = target.pages(RangeRequest { key: ZERO, range_end: ZERO, revision, ..Default::default() });
    loop {
        let page = match import {
            Some(import) => import.scan(revision, after.clone()).await.map(|page| (page.kvs, page.more)),
            None => pages
                .next()
                .await
                .map(Option::unwrap_or_default)
                .map(|page| (page.kvs, page.more))
                .map_err(LoadError::from),
        };
        let (ours, more) = match page {
            Err(LoadError::Compacted(_)) => return Ok(Comparison::TargetCompacted),
            page => page?,
        };
        // etcd counts all keys of a range whatever the limit, so the range ends with the page.
        let last = ours.last().filter(|_| more).map(|kv| kv.key.clone());
        let range_end = last.as_ref().map_or(ZERO, successor);
        let limit = ours.len() as i64 + 1;
        let page = RangeRequest { key: successor(&after), range_end, revision, limit, ..Default::default() };
        match source.range(&page).await {
            Err(error) if error.kind() == ErrorKind::Compacted => return Ok(Comparison::SourceCompacted),
            Err(error) => return Err(failure(error)),
            Ok(theirs) if theirs.kvs != ours => return Ok(Comparison::Different),
            Ok(_) => {}
        }
        let Some(last) = last else { return Ok(Comparison::Equal) };
        after = last;
    }
}

fn successor(key: &Bytes) -> Bytes {
    [&key[..], b"\0"].concat().into()
}

/// The source's changes that continue the target's copy.
pub(crate) struct Tail {
    source: Client,
    target: Client,
    feed: Feed,
    /// The last revision that the feed has yielded.
    pub(crate) revision: i64,
    /// The endpoint of a connection that was not compared yet.
    unverified: Option<String>,
}

impl Tail {
    pub(crate) fn after(source: &Client, target: &Client, position: Position) -> Tail {
        let (feed, revision) = (Feed::after(source, position), position.revision);
        Tail { source: source.clone(), target: target.clone(), feed, revision, unverified: None }
    }

    /// The caller must have replayed all earlier changes. It is not cancel-safe.
    pub(crate) async fn next(&mut self, import: &Import) -> Result<Update, Stop> {
        let update = self.feed.next().await?;
        match &update {
            Update::Connected { endpoint } => self.unverified = Some(endpoint.clone()),
            Update::Interrupted(_) => {}
            Update::Progress { .. } => self.verify(import).await?,
            Update::Changes { changes, .. } => {
                self.verify(import).await?;
                self.revision += changes.len() as i64;
            }
        }
        Ok(update)
    }

    /// Compares the clusters now, if the connection is new.
    pub(crate) async fn verify(&mut self, import: &Import) -> Result<(), Stop> {
        let Some(endpoint) = self.unverified.take() else { return Ok(()) };
        let (member, revision) = (self.source.only(&endpoint).map_err(failure)?, self.revision);
        let comparison = match compare(&member, &self.target, Some(import), revision).await {
            Ok(comparison) => comparison,
            // This fails if a promotion or a new import was the cause.
            Err(error) => return import.status().await.map_err(Stop::from).and(Err(error.into())),
        };
        match comparison {
            Comparison::Equal => Ok(()),
            Comparison::Different => Err(source_changed(format!(
                "its keys at revision {revision} differ, so it was probably restored from a snapshot"
            ))
            .into()),
            Comparison::SourceCompacted => {
                Err(FeedError::Compacted { needed: revision, compacted: revision + 1 }.into())
            }
            Comparison::TargetCompacted => {
                Err(source::unavailable(format!("the target has compacted revision {revision} meanwhile"))
                    .into())
            }
        }
    }
}
