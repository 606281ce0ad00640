//! Produces the frames of a large response as HTTP/2 asks for them.
//!
//! A frame that HTTP/2 has queued cannot be taken back, so large frames have a budget of their own. While stalled
//! clients hold all of it, frames are small and share no buffer with evictable data.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use kvorum_state::mvcc::{self, Entry};
use tokio::time::Instant;
use tonic::Status;

use super::budget::{Evictable, Reservation};
use super::lazy::{LazyMessage, Pause, Piece, REREAD_INTERVAL};
use super::{FRAME_BYTES, Reads, SMALL_BYTES, run_blocking};
use crate::rpc::wire::refusals::RefusalCause;
use crate::rpc::wire::status;

/// Length-prefixed messages, split anywhere.
pub(in crate::rpc) type Frames = BoxStream<'static, Result<Bytes, Status>>;

const LARGE_FRAME_BYTES: usize = 256 << 10;
/// A large frame of this many decompressed values is built sooner than it would reach another thread.
const INLINE_ITEMS_MAX: usize = 32;
/// Clients do not retry a message that breaks off, so a range that has begun waits this long for a repair.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a message that is already encoded.
pub(in crate::rpc) fn send_encoded(data: Bytes, mut reservation: Reservation) -> Frames {
    let length = data.len();
    reservation.shrink_to(length);
    let data = reservation.hold(data);
    let frame = move |offset| Ok(copy_frame(&data.get().ok_or_else(evicted)?, offset));
    stream::iter((0..length).step_by(FRAME_BYTES).map(frame)).boxed()
}

pub(super) fn send_lazy(reads: Arc<Reads>, messages: Vec<LazyMessage>, reservation: Reservation) -> Frames {
    let (count, messages) = (messages.len(), reservation.hold(messages.into()));
    let transfer = Box::new(Transfer { reads, messages, message: 0, item: 0, offset: 0, loaded: None });
    let frames = stream::try_unfold(transfer, move |mut transfer| async move {
        Ok(if transfer.message == count { None } else { Some((transfer.next_frame().await?, transfer)) })
    });
    frames.boxed()
}

struct Transfer {
    reads: Arc<Reads>,
    messages: Evictable<Arc<[LazyMessage]>>,
    /// The position of the current piece, and the bytes of it that have been sent.
    message: usize,
    item: usize,
    offset: usize,
    /// The current piece if it takes several frames. It is read again after an eviction.
    loaded: Option<Evictable<Bytes>>,
}

impl Transfer {
    async fn next_frame(&mut self) -> Result<Bytes, Status> {
        let (piece, large, item_count) = {
            let message = &self.messages.get().ok_or_else(evicted)?[self.message];
            let (piece, large) = match self.reserve_large(message) {
                Some((piece, reservation)) => (piece, Some(reservation)),
                None => (message.piece(self.item, FRAME_BYTES), None),
            };
            (piece, large, message.item_count())
        };
        let frame = match (large, self.loaded.as_ref().and_then(Evictable::get)) {
            (Some(reservation), _) => reservation.attach_to(self.load_repaired(&piece, 0).await?.0),
            (None, Some(data)) => copy_frame(&data, self.offset),
            (None, None) => self.load_frame(&piece).await?,
        };
        self.offset += frame.len();
        if self.offset == piece.bytes {
            (self.item, self.offset, self.loaded) = (piece.items.end, 0, None);
            if self.item == item_count {
                (self.message, self.item) = (self.message + 1, 0);
            }
        }
        Ok(frame)
    }

    /// Returns the next piece if it can be sent as one large frame.
    fn reserve_large(&self, message: &LazyMessage) -> Option<(Piece, Reservation)> {
        if self.offset > 0 {
            return None;
        }
        let budget = &self.reads.large_frames;
        let mut reservation = budget.try_reserve(LARGE_FRAME_BYTES)?;
        let piece = message.piece(self.item, LARGE_FRAME_BYTES);
        if piece.bytes > LARGE_FRAME_BYTES {
            drop(reservation);
            reservation = budget.try_reserve(piece.bytes)?;
        }
        reservation.shrink_to(piece.bytes);
        reservation.covers(piece.bytes).then_some((piece, reservation))
    }

    /// Loads a piece with `bytes` of the budget for pieces, which it does not hold while it waits for a repair.
    async fn load_repaired(&self, piece: &Piece, bytes: usize) -> Result<(Bytes, Reservation), Status> {
        let mut pause = None;
        loop {
            let reservation = self.reads.pieces.reserve_for(self.reads.line, bytes).await;
            let error = match self.load(piece.clone()).await? {
                Ok(data) => return Ok((data, reservation)),
                Err(error) => error,
            };
            drop(reservation);
            if error != mvcc::Error::Storage {
                return Err(status::of_store(mvcc::Error::Storage));
            }
            pause.get_or_insert(self.pause()?)().await?;
        }
    }

    fn pause(&self) -> Result<Pause, Status> {
        let has_begun = self.item > 0 || self.offset > 0;
        let limit = if has_begun { REPAIR_TIMEOUT } else { Duration::ZERO };
        let own = self.messages.get().ok_or_else(evicted)?[self.message].pause.clone();
        Ok(own.unwrap_or_else(|| pause_until(Instant::now() + limit)))
    }

    async fn load_frame(&mut self, piece: &Piece) -> Result<Bytes, Status> {
        let (data, reservation) = self.load_repaired(piece, piece.bytes).await?;
        if reservation.is_empty() {
            return Ok(data);
        }
        let frame = copy_frame(&data, self.offset);
        self.loaded = Some(reservation.hold(data));
        Ok(frame)
    }

    /// The inner error is that of `Store::reload`.
    async fn load(&self, piece: Piece) -> Result<Result<Bytes, mvcc::Error>, Status> {
        let (messages, index) = (self.messages.get().ok_or_else(evicted)?, self.message);
        let is_small = piece.bytes <= SMALL_BYTES;
        let load_inline = if is_small { Entry::load_cached } else { Entry::load_decoded };
        if (is_small || (piece.bytes <= LARGE_FRAME_BYTES && piece.items.len() <= INLINE_ITEMS_MAX))
            && let Ok(data) = messages[index].encode(&piece, |entries| load_inline(entries).ok_or(()))
        {
            return Ok(Ok(data));
        }
        let store = self.reads.store.clone();
        let read = move |entries: &[Entry]| Entry::load(entries).or_else(|_| store.reload(entries));
        run_blocking(
            &self.reads.disk_reads,
            self.reads.line,
            move || Ok(messages[index].encode(&piece, read)),
        )
        .await
    }
}

fn pause_until(deadline: Instant) -> Pause {
    Arc::new(move || {
        Box::pin(async move {
            if Instant::now() >= deadline {
                return Err(status::of_store(mvcc::Error::Storage));
            }
            tokio::time::sleep(REREAD_INTERVAL).await;
            Ok(())
        })
    })
}

fn copy_frame(data: &[u8], offset: usize) -> Bytes {
    Bytes::copy_from_slice(&data[offset..data.len().min(offset + FRAME_BYTES)])
}

fn evicted() -> Status {
    let text =
        "kvorum: a large response was aborted because it stalled while other requests waited for memory";
    tracing::warn!("{text}");
    RefusalCause::ResponseEvicted.status(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_range_waits_for_a_repair_only_until_its_deadline() {
        pause_until(Instant::now() + Duration::from_hours(1))().await.unwrap();
        let error = pause_until(Instant::now())().await.unwrap_err();
        assert_eq!(error.message(), status::of_store(mvcc::Error::Storage).message());
    }
}
