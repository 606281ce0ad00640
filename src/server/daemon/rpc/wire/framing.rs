//! The length prefix that precedes each gRPC message.

use tonic::Status;

use super::status;

/// The bytes before each message: a compression flag and a 32-bit length.
pub(in crate::rpc) const PREFIX_BYTES: usize = 5;
/// The size limit for a response, as in etcd.
pub(in crate::rpc) const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

/// Returns the prefix of an uncompressed message, or an error if the message is too large.
pub(in crate::rpc) fn length_prefix(length: usize) -> Result<[u8; PREFIX_BYTES], Status> {
    if length > RESPONSE_BYTES_MAX {
        return Err(status::too_large(length, RESPONSE_BYTES_MAX));
    }
    let mut prefix = [0; PREFIX_BYTES];
    prefix[1..].copy_from_slice(&(length as u32).to_be_bytes());
    Ok(prefix)
}

/// Counts length-prefixed messages in data that may be split anywhere.
#[derive(Default)]
pub(in crate::rpc) struct MessageCounter {
    prefix_read: usize,
    is_compressed: bool,
    /// The last four prefix bytes, which are the length once the prefix is complete.
    length: u32,
    payload_left: usize,
}

impl MessageCounter {
    /// Returns the number of messages that begin in `data`, and its payload bytes.
    pub(in crate::rpc) fn count(&mut self, data: &[u8]) -> (u64, u64) {
        let mut messages = 0;
        let bytes = self.visit(data, |_, _| messages += 1);
        (messages, bytes)
    }

    /// Calls `begin` with the length and the compression flag of each message that begins in `data`. Returns its
    /// payload bytes.
    pub(in crate::rpc) fn visit(&mut self, mut data: &[u8], mut begin: impl FnMut(usize, bool)) -> u64 {
        let mut bytes = 0;
        loop {
            let payload = self.payload_left.min(data.len());
            self.payload_left -= payload;
            bytes += payload as u64;
            let Some((byte, rest)) = data[payload..].split_first() else { return bytes };
            data = rest;
            if self.prefix_read == 0 {
                self.is_compressed = *byte != 0;
            }
            self.length = self.length << 8 | u32::from(*byte);
            self.prefix_read += 1;
            if self.prefix_read == PREFIX_BYTES {
                (self.prefix_read, self.payload_left) = (0, self.length as usize);
                begin(self.payload_left, self.is_compressed);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_wherever_the_data_is_split() {
        let data = [&b"\0\0\0\0\x02ab\0\0\0\0\0\x01\0\0\x01\0"[..], &[7; 256]].concat();
        for size in 1..=data.len() {
            let mut counter = MessageCounter::default();
            let counts = data.chunks(size).map(|chunk| counter.count(chunk));
            assert_eq!(counts.fold((0, 0), |sum, next| (sum.0 + next.0, sum.1 + next.1)), (3, 258), "{size}");
        }
    }
}
