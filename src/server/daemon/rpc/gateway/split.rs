//! Finds the JSON objects in a byte stream, and limits their size and depth before they are parsed.
//!
//! Objects need no delimiter and may span chunks. serde_json cannot resume after a partial object, so the
//! splitter matches brackets instead, which reads each byte once.

use bytes::{Buf, Bytes, BytesMut};
use tonic::Status;

use crate::rpc::wire::refusals::RefusalCause;

/// The deepest nesting of objects and arrays that serde_json parses.
const DEPTH_MAX: usize = 127;
/// The buffer of a larger object is freed with it.
const REUSED_BYTES_MAX: usize = 16 << 10;

#[derive(Default)]
pub(super) struct Splitter {
    bytes_max: usize,
    buffer: BytesMut,
    /// The number of bytes of the current object that the fields below describe.
    scanned: usize,
    depth: usize,
    in_string: bool,
}

impl Splitter {
    pub(super) fn new(bytes_max: usize) -> Splitter {
        Splitter { bytes_max, ..Splitter::default() }
    }

    pub(super) fn push(&mut self, chunk: &[u8]) {
        self.buffer.extend_from_slice(chunk);
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.buffer.capacity()
    }

    /// Returns the next complete object, or `None` if it needs more input.
    pub(super) fn next_object(&mut self) -> Result<Option<Bytes>, Status> {
        let whitespace = self.buffer.len() - self.buffer.trim_ascii_start().len();
        self.buffer.advance(whitespace);
        if let Some(first) = self.buffer.first().filter(|first| **first != b'{') {
            return Err(Status::invalid_argument(format!(
                "invalid character '{}' at the start of the request; send a JSON object",
                first.escape_ascii()
            )));
        }
        while let Some(&byte) = self.buffer.get(self.scanned) {
            self.scanned += 1;
            match (self.in_string, byte) {
                (_, b'"') => self.in_string = !self.in_string,
                (true, b'\\') => self.scanned += 1,
                (false, b'{' | b'[') => self.depth += 1,
                (false, b'}' | b']') => self.depth -= 1,
                _ => {}
            }
            if self.scanned > self.bytes_max {
                return Err(RefusalCause::JsonRequestTooLarge.status(format!(
                    "JSON request is larger than {} bytes; send less data or raise --max-request-bytes",
                    self.bytes_max
                )));
            }
            if self.depth > DEPTH_MAX {
                return Err(Status::invalid_argument(format!(
                    "JSON request is nested more than {DEPTH_MAX} levels deep; flatten it"
                )));
            }
            if self.depth == 0 {
                let object = self.buffer.split_to(std::mem::take(&mut self.scanned)).freeze();
                if object.len() > REUSED_BYTES_MAX {
                    self.buffer = BytesMut::from(&self.buffer[..]);
                }
                return Ok(Some(object));
            }
        }
        Ok(None)
    }

    /// Fails if the input ended inside an object.
    pub(super) fn finish(&self) -> Result<(), Status> {
        if self.buffer.is_empty() { Ok(()) } else { Err(Status::invalid_argument("unexpected EOF")) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn split(input: &str, chunk_bytes: usize, bytes_max: usize) -> Result<Vec<Bytes>, String> {
        let (mut splitter, mut objects) = (Splitter::new(bytes_max), Vec::new());
        let text = |status: Status| status.message().to_owned();
        for chunk in input.as_bytes().chunks(chunk_bytes) {
            splitter.push(chunk);
            while let Some(object) = splitter.next_object().map_err(text)? {
                objects.push(object);
            }
        }
        splitter.finish().map(|()| objects).map_err(text)
    }

    #[test]
    fn the_size_limit_applies_to_each_object() {
        assert_eq!(split("{  }\n{  }\n", 100, 4).unwrap().len(), 2);
        assert!(split("{   }", 100, 4).unwrap_err().contains("larger than 4 bytes"));
        assert_eq!(split("{}{\"\\", 1, 4).unwrap_err(), "unexpected EOF");
    }

    proptest! {
        #[test]
        fn objects_survive_any_chunking(
            texts in prop::collection::vec(r#"[{}\[\]"\\ aé]{0,8}"#, 0..5),
            delimiter in "[ \r\n]{0,2}",
            chunk_bytes in 1..20usize,
        ) {
            let objects: Vec<_> = texts.iter().map(|text| serde_json::json!({text: [text, {}]}).to_string()).collect();
            prop_assert_eq!(split(&objects.join(&delimiter), chunk_bytes, 100).unwrap(), objects);
        }

        #[test]
        fn errors_do_not_depend_on_chunking(input in r#"\{[{}\[\]"\\ a]{0,20}"#) {
            prop_assert_eq!(split(&input, 1, 12), split(&input, 100, 12));
        }
    }
}
