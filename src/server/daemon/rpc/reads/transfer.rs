//! Produces the frames of a large response as HTTP/2 asks for them.
//!
//! A frame that HTTP/2 has queued cannot be taken back, so frames are small and share no buffer with evictable data.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use kvorum_state::mvcc::{self, Entry};
use tonic::Status;

use super::budget::{Evictable, Reservation};
use super::lazy::{LazyMessage, Piece};
use super::{FRAME_BYTES, Reads, run_blocking};
use crate::rpc::status;

/// Length-prefixed messages, split anywhere.
pub(in crate::rpc) type Frames = BoxStream<'static, Result<Bytes, Status>>;

/// A larger piece is not encoded on an API thread even if it is cached.
const INLINE_BYTES_MAX: usize = 256 << 10;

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
        let (piece, item_count) = {
            let message = &self.messages.get().ok_or_else(evicted)?[self.message];
            (message.piece(self.item), message.item_count())
        };
        let frame = match self.loaded.as_ref().and_then(Evictable::get) {
            Some(data) => copy_frame(&data, self.offset),
            None => self.load_frame(&piece).await?,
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

    async fn load_frame(&mut self, piece: &Piece) -> Result<Bytes, Status> {
        let (data, reservation) = loop {
            let reservation = self.reads.pieces.reserve_for(self.reads.line, piece.bytes).await;
            let error = match self.load(piece.clone()).await? {
                Ok(data) => break (data, reservation),
                Err(error) => error,
            };
            drop(reservation);
            let pause = self.messages.get().ok_or_else(evicted)?[self.message].pause.clone();
            match pause {
                Some(pause) if error == mvcc::Error::Storage => pause().await?,
                _ => return Err(status::of_store(mvcc::Error::Storage)),
            }
        };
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
        if piece.bytes <= INLINE_BYTES_MAX
            && let Ok(data) = messages[index].encode(&piece, |entries| Entry::load_cached(entries).ok_or(()))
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

fn copy_frame(data: &[u8], offset: usize) -> Bytes {
    Bytes::copy_from_slice(&data[offset..data.len().min(offset + FRAME_BYTES)])
}

fn evicted() -> Status {
    let text =
        "kvorum: a large response was aborted because it stalled while other requests waited for memory";
    tracing::warn!("{text}");
    Status::unavailable(text)
}
