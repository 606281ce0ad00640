//! Reads an untrusted packed backup from front to back.

use std::io::{ErrorKind, Read};
use std::path::Path;

use bytes::{Buf, Bytes};
use kvorum_core::types::Revision;
use kvorum_proto::mvccpb::KeyValue;
use kvorum_state::mvcc::packed::{Current, KeySum, PackedRecord, Unpacker};

use super::{END, HEADER, PART, SECTION_BYTES_MAX, VERSION};
use crate::import::scan_records;
use crate::source::{FileSource, PACKED_MAGIC, is_packed};
use crate::{Error, Summary};

/// A longer section is read in steps, so that a damaged length takes no memory that no data fills.
const READ_STEP_BYTES: usize = 1 << 20;

pub fn is_packed_file(path: &Path) -> bool {
    FileSource::open(path).is_ok_and(|file| is_packed(&file))
}

/// Returns a record's key-value without its value.
pub fn head_of(record: &PackedRecord) -> KeyValue {
    let head = record.head();
    KeyValue {
        key: head.key,
        create_revision: head.create_revision.0,
        mod_revision: head.mod_revision.0,
        version: head.version,
        value: head.value,
        lease: head.lease.0,
    }
}

/// What a backup holds besides its records.
pub struct Header {
    pub summary: Summary,
    pub current: Current,
    pub(super) database: Bytes,
}

pub struct Reader<R> {
    sections: Sections<R>,
    header: Header,
    unpacker: Unpacker,
}

impl<R: Read> Reader<R> {
    /// Reads the header.
    pub fn open(input: R) -> Result<Self, Error> {
        let mut sections = Sections { input, checksum: 0, offset: 0 };
        if sections.read(PACKED_MAGIC.len())? != PACKED_MAGIC[..] {
            return Err(damaged("it is not a packed backup"));
        }
        let version = sections.read(size_of::<u32>())?.get_u32_le();
        if version != VERSION {
            return Err(damaged(format!("it has version {version}, but this release reads {VERSION}")));
        }
        let (HEADER, content) = sections.next()? else { return Err(damaged("it has no header")) };
        let header = parse_header(content)?;
        let unpacker = Unpacker::new(Revision(header.summary.revision), Revision(header.summary.compacted));
        Ok(Self { sections, header, unpacker })
    }

    pub fn header(&self) -> &Header {
        &self.header
    }

    pub fn into_header(self) -> Header {
        self.header
    }

    /// Returns `None` once the whole backup has passed its checks. Only then are the records known to be all of it.
    pub fn next_record(&mut self) -> Result<Option<&PackedRecord>, Error> {
        while !self.unpacker.advance().map_err(Error::Damaged)? {
            match self.sections.next()? {
                (PART, part) => self.unpacker.start_part(part).map_err(Error::Damaged)?,
                (END, content) if content.is_empty() => return self.check_end().map(|()| None),
                (tag, _) => return Err(damaged(format!("it has the unexpected section {tag}"))),
            }
        }
        Ok(Some(self.unpacker.record()))
    }

    fn check_end(&mut self) -> Result<(), Error> {
        let (found, expected) = (self.unpacker.current(), &self.header.current);
        if found != expected {
            return Err(damaged(format!(
                "its {} current records are not the {} keys of the member's index",
                found.keys.keys, expected.keys.keys
            )));
        }
        match self.sections.input.read_exact(&mut [0]) {
            Ok(()) => Err(damaged("it has data after its end")),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

fn parse_header(mut content: Bytes) -> Result<Header, Error> {
    let mut read_numbers = || {
        let revision = content.try_get_i64_le()?;
        let keys = KeySum::new(content.try_get_u64_le()?, content.try_get_u128_le()?);
        Ok((revision, Current { keys, bytes: content.try_get_u64_le()? }))
    };
    let (revision, current) =
        read_numbers().map_err(|_: bytes::TryGetError| damaged("its header is too short"))?;
    let summary = scan_records(&&content[..], |_| Err(damaged("its header has a record")), &|_, _| {})?;
    if revision < summary.revision {
        return Err(damaged(format!("its revision {revision} is below the compacted one")));
    }
    Ok(Header { summary: Summary { revision, ..summary }, current, database: content })
}

struct Sections<R> {
    input: R,
    checksum: u32,
    offset: u64,
}

impl<R: Read> Sections<R> {
    /// Returns the tag and the verified content.
    fn next(&mut self) -> Result<(u8, Bytes), Error> {
        let start = self.offset;
        let mut head = self.read(1 + size_of::<u32>())?;
        let (tag, len) = (head.get_u8(), head.get_u32_le() as usize);
        if len > SECTION_BYTES_MAX {
            return Err(damaged(format!(
                "the section at byte {start} exceeds the limit of {SECTION_BYTES_MAX} bytes"
            )));
        }
        let content = self.read(len)?;
        let expected = self.checksum;
        if self.read(size_of::<u32>())?.get_u32_le() != expected {
            return Err(damaged(format!("the section at byte {start} does not match its checksum")));
        }
        self.checksum = expected;
        Ok((tag, content))
    }

    fn read(&mut self, len: usize) -> Result<Bytes, Error> {
        let mut data = Vec::with_capacity(len.min(READ_STEP_BYTES));
        let expected = self.offset + len as u64;
        self.offset += (&mut self.input).take(len as u64).read_to_end(&mut data)? as u64;
        if self.offset < expected {
            return Err(Error::Truncated { found: self.offset, expected });
        }
        self.checksum = crc32c::crc32c_append(self.checksum, &data);
        Ok(data.into())
    }
}

fn damaged(problem: impl Into<String>) -> Error {
    Error::Damaged(problem.into())
}
