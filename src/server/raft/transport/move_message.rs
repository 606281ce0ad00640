//! The one request and response of a move link (see [`crate::membership::moving`]).

use std::io;
use std::num::NonZeroU64;

use bytes::{BufMut, BytesMut};
use kvorum_core::types::MemberId;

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
    Undecided,
    /// The same request with an ID would be proposed.
    Possible,
    Committed,
    /// The registered address leads to the dialer.
    Reached,
    /// Another directory has that number or a higher one.
    Superseded,
    /// Like `Superseded`, but that directory was admitted for a new IP address.
    Outdated {
        current: u64,
    },
    /// Another process is running as the member.
    Twin,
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

/// The committed incarnations of the other members.
type Numbers = Vec<(MemberId, u64)>;

impl MoveReply {
    pub(crate) fn put(self, numbers: Numbers, to: &mut BytesMut) {
        let code = match self {
            Self::Undecided => 0,
            Self::Possible => 1,
            Self::Committed => 2,
            Self::Reached => 3,
            Self::Superseded | Self::Outdated { .. } => 4,
            Self::Twin => 5,
        };
        let id = if let Self::Outdated { current } = self { current } else { 0 };
        put_frame(to, kind::MOVE, id, |body| {
            body.put_u8(code);
            for (member, number) in numbers {
                body.put_u64_le(member.0);
                body.put_u64_le(number);
            }
        });
    }

    pub(crate) fn get(mut frame: Frame) -> io::Result<(Self, Numbers)> {
        let superseded = if frame.id == 0 { Self::Superseded } else { Self::Outdated { current: frame.id } };
        let all = [Self::Undecided, Self::Possible, Self::Committed, Self::Reached, superseded, Self::Twin];
        let code = get_u8(&mut frame.body)?;
        let mut numbers = Numbers::new();
        while !frame.body.is_empty() {
            numbers.push((MemberId(get_u64(&mut frame.body)?), get_u64(&mut frame.body)?));
        }
        match all.get(usize::from(code)) {
            Some(reply) if frame.kind == kind::MOVE => Ok((*reply, numbers)),
            _ => unexpected(&frame, "a move response"),
        }
    }
}
