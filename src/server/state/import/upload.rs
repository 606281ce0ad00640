//! Collects a step that spans several log entries, so that it applies atomically with the last one.

use std::fmt;

use bytes::Bytes;
use kvorum_proto::kvorumpb as pb;
use kvorum_proto::kvorumpb::step::Request;
use serde::{Deserialize, Serialize};

use super::refusal::Refusal;
use crate::decode::decode_strictly;

pub(crate) const UPLOAD_BYTES_MAX: u64 = 256 << 20;

/// The first bytes of an encoded step.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Upload {
    id: u64,
    size: u64,
    /// A checkpoint stores them in a section of their own.
    #[serde(skip)]
    pub(crate) parts: Vec<Bytes>,
}

/// Omits the content, which may include password hashes.
impl fmt::Debug for Upload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "upload {}: {} of {} bytes", self.id, self.received(), self.size)
    }
}

impl Upload {
    fn received(&self) -> u64 {
        self.parts.iter().map(|part| part.len() as u64).sum()
    }

    /// Adds a part to the current upload, or starts another. Bytes that were already received are skipped.
    pub(crate) fn extend(current: Option<Upload>, part: &pb::StageRequest) -> Result<Upload, Refusal> {
        let pb::StageRequest { id, size, offset, .. } = *part;
        if id == 0 {
            return Err(Refusal::invalid("id must not be 0".to_owned()));
        }
        if size > UPLOAD_BYTES_MAX {
            return Err(Refusal::invalid(format!(
                "size is {size} bytes; the limit for one step is {UPLOAD_BYTES_MAX}"
            )));
        }
        if offset.saturating_add(part.data.len() as u64) > size {
            return Err(Refusal::invalid(format!("data at offset {offset} ends beyond size {size}")));
        }
        let current = current.filter(|upload| (upload.id, upload.size) == (id, size));
        let mut upload = current.unwrap_or(Upload { id, size, parts: Vec::new() });
        let received = upload.received();
        let repeated =
            received.checked_sub(offset).ok_or_else(|| Refusal::out_of_order("offset", offset, received))?;
        let new = part.data.get(repeated as usize..).filter(|new| !new.is_empty());
        // A slice would keep a whole batch of log entries in memory.
        upload.parts.extend(new.map(Bytes::copy_from_slice));
        Ok(upload)
    }

    pub(crate) fn decode_if_complete(&self) -> Result<Option<Request>, Refusal> {
        if self.received() < self.size {
            return Ok(None);
        }
        let step: pb::Step = decode_strictly(self.parts.concat().into())
            .map_err(|error| Refusal::invalid(format!("the staged data is not a Step: {}", error.reason)))?;
        match step.request {
            Some(Request::Load(_) | Request::Replay(_) | Request::Promote(_) | Request::Switch(_)) => {
                Ok(step.request)
            }
            _ => Err(Refusal::invalid("only Load, Replay, Promote and Switch can be staged".to_owned())),
        }
    }
}
