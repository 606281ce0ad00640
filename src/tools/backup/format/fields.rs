//! Reads a protobuf message from a stream, one field at a time.
//!
//! A few kilobytes of zstd can unpack to gigabytes, and the protobuf library decodes only what is in memory. So this
//! checks the framing of each field while it arrives, and invalid content fails at its first bytes. Memory grows only
//! with bytes that have arrived, never with a length that the stream claims.

use std::io::{self, BufRead, Read};

use bytes::Bytes;

const VARINT_BYTES_MAX: usize = 10;
const FIELD_NUMBER_MAX: u64 = (1 << 29) - 1;

/// What a length-delimited field holds.
pub(super) enum Shape {
    /// A message, with those of its fields that can have any size.
    Message(&'static [(u64, Shape)]),
    /// A user's key or value.
    Data,
}

pub(super) struct Fields<R> {
    input: R,
    shape: &'static [(u64, Shape)],
    /// Limits each field that `shape` does not name.
    other_bytes_max: u64,
    field: Vec<u8>,
}

impl<R: BufRead> Fields<R> {
    pub(super) fn new(input: R, shape: &'static [(u64, Shape)], other_bytes_max: u64) -> Self {
        Self { input, shape, other_bytes_max, field: Vec::new() }
    }

    /// Returns the number and the whole encoding of the next field, or `None` at the end of the stream.
    pub(super) fn read(&mut self) -> io::Result<Option<(u64, Bytes)>> {
        if self.input.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let number = self.copy_field(self.shape, u64::MAX)?;
        Ok(Some((number, std::mem::take(&mut self.field).into_boxed_slice().into())))
    }

    /// Copies a field that must not go beyond the offset `limit`, and returns its number.
    fn copy_field(&mut self, shape: &[(u64, Shape)], limit: u64) -> io::Result<u64> {
        let key = self.copy_varint()?;
        let number = key >> 3;
        if !(1..=FIELD_NUMBER_MAX).contains(&number) {
            return Err(invalid(format!("{number} is not a field number")));
        }
        let (length, content) = match key & 7 {
            0 => (self.copy_varint().map(|_| 0)?, None),
            1 => (8, None),
            2 => (self.copy_varint()?, shape.iter().find(|(known, _)| *known == number)),
            5 => (4, None),
            other => return Err(invalid(format!("field {number} has wire type {other}"))),
        };
        let end = self.offset().saturating_add(length);
        if end > limit || (content.is_none() && length > self.other_bytes_max) {
            return Err(invalid(format!("field {number} cannot have {length} bytes")));
        }
        if let Some((_, Shape::Message(inner))) = content {
            while self.offset() < end {
                self.copy_field(inner, end)?;
            }
        } else if length > 0 && (&mut self.input).take(length).read_to_end(&mut self.field)? as u64 != length
        {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(number)
    }

    fn copy_varint(&mut self) -> io::Result<u64> {
        let mut value = 0;
        for index in 0..VARINT_BYTES_MAX {
            let mut byte = [0];
            self.input.read_exact(&mut byte)?;
            self.field.push(byte[0]);
            value |= u64::from(byte[0] & 0x7f) << (7 * index);
            if byte[0] < 0x80 {
                return Ok(value);
            }
        }
        Err(invalid("a number has no end".to_owned()))
    }

    fn offset(&self) -> u64 {
        self.field.len() as u64
    }
}

fn invalid(problem: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem)
}
