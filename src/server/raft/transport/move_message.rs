//! The one request and response of a move link (see [`crate::membership::moving`]).

use std::io;
use std::num::NonZeroU64;

use bytes::{BufMut, BytesMut};

use super::frame::{Frame, put_frame};
use super::message::{kind, unexpected};
use crate::codec::{get_u8, get_u64};

#[derive(Clone, Copy, Debug)]
pub(crate) struct MoveRequest {
    pub number: u64,
    /// Without an ID, the request changes nothing.
    pub id: Option<NonZeroU64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MoveReply {
    /// The peer does not lead a quorum without the dialer.
    Undecided = 0,
    /// The same request with an ID would be proposed.
    Possible = 1,
    Committed = 2,
    /// The registered address leads to the dialer.
    Reached = 3,
    /// Another directory has that number or a higher one.
    Superseded = 4,
    /// Another process is running as the member.
    Twin = 5,
}

impl MoveRequest {
    pub(crate) fn put(self, to: &mut BytesMut) {
        put_frame(to, kind::MOVE, self.number, |body| body.put_u64_le(self.id.map_or(0, NonZeroU64::get)));
    }

    pub(crate) fn get(mut frame: Frame) -> io::Result<Self> {
        match frame.kind {
            kind::MOVE => Ok(Self { number: frame.id, id: NonZeroU64::new(get_u64(&mut frame.body)?) }),
            _ => unexpected(&frame, "a move request"),
        }
    }
}

impl MoveReply {
    pub(crate) fn put(self, to: &mut BytesMut) {
        put_frame(to, kind::MOVE, 0, |body| body.put_u8(self as u8));
    }

    pub(crate) fn get(mut frame: Frame) -> io::Result<Self> {
        let all =
            [Self::Undecided, Self::Possible, Self::Committed, Self::Reached, Self::Superseded, Self::Twin];
        match all.get(usize::from(get_u8(&mut frame.body)?)) {
            Some(reply) if frame.kind == kind::MOVE => Ok(*reply),
            _ => unexpected(&frame, "a move response"),
        }
    }
}
