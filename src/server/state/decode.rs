//! Decodes replicated protobuf messages, and tells damaged ones from those of a later release.

use bytes::Bytes;
use prost::Message;

#[derive(Debug, thiserror::Error)]
#[error("log entry cannot be decoded: {reason}")]
pub struct DecodeError {
    pub reason: String,
    /// The entry is well formed, but has a field or value from a later release.
    pub is_newer: bool,
}

/// Decodes a message and rejects unknown fields, because members would diverge if only some of them ignored one.
/// Members write the shortest encoding, so a message that shrinks when it is encoded again has lost a field.
pub(crate) fn decode_strictly<M: Message + Default>(bytes: Bytes) -> Result<M, DecodeError> {
    let length = bytes.len();
    let message = M::decode(bytes).map_err(unreadable)?;
    if message.encoded_len() != length {
        return Err(DecodeError { reason: "unknown command or field".to_owned(), is_newer: true });
    }
    Ok(message)
}

fn unreadable(error: prost::DecodeError) -> DecodeError {
    DecodeError { reason: error.to_string(), is_newer: false }
}
