//! Reads and writes the archive segments in a store.

use std::cmp::Reverse;
use std::pin::pin;

use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use kvorum_core::transfer::TransferError;

use crate::error::Result;
use crate::format::envelope::Envelope;
use crate::format::layout::SegmentName;
use crate::format::segment::{Segment, Stored, damaged};
use crate::progress::Progress;
use crate::store::Store;

const CONCURRENT_READS: usize = 8;

/// Reads segments in order, downloading a few ahead.
pub(crate) fn read_all(
    store: &Store,
    chain: &str,
    names: &[SegmentName],
    progress: &Progress,
) -> impl Stream<Item = Result<Segment>> {
    let downloads =
        stream::iter(names).map(move |&name| async move { (name, read(store, chain, name).await) });
    let (mut last, mut last_digest) = (0, Vec::new());
    downloads.buffered(CONCURRENT_READS).enumerate().map(move |(index, (name, segment))| {
        progress("Reading the archive", index as u64, names.len() as u64);
        let segment = segment?;
        if !segment.continues(name, last, &last_digest) {
            return Err(forked(chain, name, last));
        }
        (last, last_digest) = (name.last, segment.last_digest.clone());
        Ok(segment)
    })
}

/// Checks segments in order without decrypting them.
pub(crate) async fn check_stored(
    store: &Store,
    chain: &str,
    names: &[SegmentName],
    progress: &Progress,
) -> Result<()> {
    let downloads = stream::iter(names).map(|&name| read_stored(store, chain, name));
    let (mut downloads, mut previous) =
        (pin!(downloads.buffered(CONCURRENT_READS).enumerate()), Envelope::default());
    while let Some((index, stored)) = downloads.next().await {
        progress("Checking the archive", index as u64, names.len() as u64);
        let Stored::Encrypted(envelope) = stored? else { continue };
        if !envelope.continues(&previous) {
            return Err(forked(chain, names[index], names[index].after));
        }
        previous = envelope;
    }
    Ok(())
}

/// Two archivers can seal the same revisions in the same microsecond. Their bytes differ, but either segment will do.
pub(crate) async fn write(store: &Store, chain: &str, name: SegmentName, bytes: Bytes) -> Result<()> {
    store.put_or_keep(&name.path(chain), bytes, |stored| Stored::decode(chain, name, stored).is_ok()).await
}

pub(crate) async fn read(store: &Store, chain: &str, name: SegmentName) -> Result<Segment> {
    read_stored(store, chain, name).await?.open(chain, name, &store.keys.identities)
}

pub(crate) async fn read_stored(store: &Store, chain: &str, name: SegmentName) -> Result<Stored> {
    let bytes = store.get(&name.path(chain)).await?;
    Stored::decode(chain, name, &bytes.ok_or_else(|| damaged(chain, name, "it was deleted"))?)
}

/// Reads the newest segment that ends with the last revision. Skips the heartbeats that a running archiver has
/// replaced since the listing.
pub(crate) async fn read_last(
    store: &Store,
    chain: &str,
    listed: &[SegmentName],
) -> Result<Option<(SegmentName, Stored)>> {
    let last = listed.iter().map(|name| name.last).max();
    let mut names = Vec::from_iter(listed.iter().copied().filter(|name| Some(name.last) == last));
    names.sort_unstable_by_key(|name| Reverse(name.time));
    for name in names {
        if let Some(bytes) = store.get(&name.path(chain)).await? {
            return Ok(Some((name, Stored::decode(chain, name, &bytes)?)));
        }
    }
    Ok(None)
}

/// Checks that a segment is intact. The archiver keeps replacing its heartbeats, so one of those may be gone.
pub(crate) async fn check(store: &Store, chain: &str, name: SegmentName) -> Result<()> {
    match store.get(&name.path(chain)).await? {
        // A restore needs no key for a heartbeat, because it uses only the name.
        Some(bytes) if name.is_heartbeat() => Stored::decode(chain, name, &bytes).map(drop),
        Some(bytes) => {
            Stored::decode(chain, name, &bytes)?.open(chain, name, &store.keys.identities).map(drop)
        }
        None if name.is_heartbeat() => Ok(()),
        None => Err(damaged(chain, name, "it was deleted")),
    }
}

fn forked(chain: &str, name: SegmentName, revision: i64) -> TransferError {
    damaged(chain, name, format!("it follows another revision {revision} than the chain has"))
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::store::tests::store_with;

    #[tokio::test]
    async fn a_replaced_heartbeat_does_not_hide_the_end_of_a_chain() {
        let (_root, store) = store_with(&[]);
        let heartbeat =
            |last, second| SegmentName { after: last, last, time: Timestamp::from_second(second).unwrap() };
        let listed = [heartbeat(4, 1), heartbeat(5, 2), heartbeat(5, 3), heartbeat(5, 4)];
        let mut found = Vec::new();
        for name in &listed[..3] {
            write(&store, "c", *name, Segment::default().compress()).await.unwrap();
            found.push(read_last(&store, "c", &listed).await.unwrap().map(|(name, _)| name));
        }
        assert_eq!(found, [None, Some(listed[1]), Some(listed[2])]);
    }
}
