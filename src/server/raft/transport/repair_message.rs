//! The messages of the repair link. They need feature level 3.
//!
//! The dialer sends requests one at a time. A request for records gets a [`RecordsReply`]. Any other begins a
//! transfer (see [`super::part_link`]), which ends the connection. A peer that lacks the data closes it.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use kvorum_state::standby::BuildId;
use prost::Message;

use super::frame::{Frame, put_frame};
use super::message::{kind, unexpected};

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RepairRequest {
    /// Asks for the state that the peer has applied.
    #[prost(bool, tag = "1")]
    pub(crate) whole_state: bool,
    /// The history ID. With the session of the import, it tells whose revisions these are.
    #[prost(fixed64, tag = "2")]
    pub(crate) history: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) import_session: u64,
    /// In ascending order, and without their bodies.
    #[prost(message, repeated, tag = "4")]
    pub(crate) records: Vec<Record>,
    /// The whole state must include the entry with this client index.
    #[prost(uint64, tag = "5")]
    pub(crate) applied_min: u64,
    /// Asks for the files of a build.
    #[prost(message, optional, tag = "6")]
    pub(crate) build: Option<BuildId>,
    /// The dialer is the sender, of the files that it has built.
    #[prost(bool, tag = "7")]
    pub(crate) offers_build: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Record {
    #[prost(int64, tag = "1")]
    pub(crate) revision: i64,
    #[prost(uint32, tag = "2")]
    pub(crate) subrevision: u32,
    /// An `mvccpb.KeyValue`.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) body: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct RecordsReply {
    #[prost(message, repeated, tag = "1")]
    pub(crate) records: Vec<Record>,
    /// The peer has moved past the other records, by a compaction or another import, and will never have them.
    #[prost(bool, tag = "2")]
    pub(crate) has_moved_on: bool,
}

impl RepairRequest {
    pub(crate) fn put(&self, to: &mut BytesMut) {
        put_frame(to, kind::REPAIR, 0, |body| body.put_slice(&self.encode_to_vec()));
    }

    pub(crate) fn get(frame: Frame) -> io::Result<Self> {
        match frame.kind {
            kind::REPAIR => Ok(Self::decode(frame.body)?),
            _ => unexpected(&frame, "a repair request"),
        }
    }
}

impl RecordsReply {
    pub(crate) fn put(&self, to: &mut BytesMut) {
        put_frame(to, kind::RECORDS, 0, |body| body.put_slice(&self.encode_to_vec()));
    }

    pub(crate) fn get(frame: Frame) -> io::Result<Self> {
        match frame.kind {
            kind::RECORDS => Ok(Self::decode(frame.body)?),
            _ => unexpected(&frame, "records"),
        }
    }
}
