//! A member's report of its storage and its limits. Each release appends fields, which earlier ones ignore.

use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use kvorum_core::types::Revision;
use prost::Message;

use crate::codec::{get_u8, get_u64};
use crate::node::holds::Needed;

/// What a member reports of its [`crate::node::fitness::Fitness`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerFitness {
    pub is_fit: bool,
    pub lacks_space: bool,
    pub progress: Progress,
    pub needed: Needed,
    /// `None` until the member knows them. It then takes no bytes.
    pub ceilings: Option<Ceilings>,
    /// It is sent only after `ceilings`, from Kvorum 0.6 on.
    pub space: Option<PeerSpace>,
}

impl PeerFitness {
    /// The report of a healthy member that has just started.
    #[cfg(test)]
    pub(crate) const STARTING: Self = Self {
        is_fit: true,
        lacks_space: false,
        progress: Progress { position: 0, has_stalled: false },
        needed: Needed::UNKNOWN,
        ceilings: None,
        space: None,
    };

    pub(super) fn put(&self, body: &mut BytesMut) {
        body.put_slice(&[self.is_fit, self.lacks_space].map(u8::from));
        body.put_u64_le(self.progress.position);
        body.put_u8(self.progress.has_stalled.into());
        body.put_i64_le(self.needed.oldest.map_or(0, |revision| revision.0));
        body.put_u8(self.needed.is_incomplete.into());
        if let Some(Ceilings { disk, quota, memory }) = self.ceilings {
            for ceiling in [disk, quota, memory] {
                body.put_u64_le(ceiling.unwrap_or(u64::MAX));
            }
            self.space.inspect(|space| space.encode_raw(body));
        }
    }

    pub(super) fn get(body: &mut Bytes) -> io::Result<Self> {
        let (is_fit, lacks_space) = (get_u8(body)? != 0, get_u8(body)? != 0);
        let progress = Progress { position: get_u64(body)?, has_stalled: get_u8(body)? != 0 };
        let needed = Needed {
            oldest: Some(Revision(get_u64(body)?.cast_signed())).filter(|revision| revision.0 != 0),
            is_incomplete: get_u8(body)? != 0,
        };
        let ceilings = match body.is_empty() {
            true => None,
            false => {
                let [disk, quota, memory] = [get_u64(body)?, get_u64(body)?, get_u64(body)?]
                    .map(|bytes| (bytes != u64::MAX).then_some(bytes));
                Some(Ceilings { disk, quota, memory })
            }
        };
        let space = if body.is_empty() { None } else { Some(PeerSpace::decode(body)?) };
        Ok(Self { is_fit, lacks_space, progress, needed, ceilings, space })
    }
}

/// The free bytes of each limit that a member has. It ends the message, so new fields go here.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct PeerSpace {
    #[prost(uint64, optional, tag = "1")]
    pub free_quota: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    pub free_disk: Option<u64>,
    #[prost(uint64, optional, tag = "3")]
    pub free_memory: Option<u64>,
    #[prost(uint64, required, tag = "4")]
    pub index_bytes: u64,
}

/// The sizes at which a member would raise the NOSPACE alarm. `None` is no limit, and is sent as `u64::MAX`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ceilings {
    /// The store's size in use that would fill the data volume. `None` also if the WAL's volume is fuller.
    pub disk: Option<u64>,
    pub quota: Option<u64>,
    /// The size of the key index.
    pub memory: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The client index up to which the member has both synced and applied its log.
    pub position: u64,
    pub has_stalled: bool,
}
