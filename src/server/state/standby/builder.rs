//! Builds the files of an import on one member. It validates the records as a Load does, in a store of its own.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use kvorum_proto::kvorumpb as pb;
use kvorum_storage::compression::Unpacked;
use kvorum_storage::segments::Segments;
use prost::Message;
use prost::encoding::decode_varint;

use super::steps::stored_record;
use crate::import::{Build, Refusal, UPLOAD_BYTES_MAX};
use crate::mvcc::{BlockList, Store};

const VARINT_BYTES_MAX: usize = 10;
/// The most that the packed records of one request may unpack to.
const UNPACKED_BYTES_MAX: usize = 8 << 20;

/// After an error it must be discarded.
pub struct FileBuilder {
    store: Store,
    /// The start of the next record.
    partial: BytesMut,
    pub received_bytes: u64,
    pub records: u64,
}

impl FileBuilder {
    pub fn new(build: Build) -> Self {
        let store = Store::new();
        store.begin_load(build.compacted);
        store.start_compressing();
        Self { store, partial: BytesMut::new(), received_bytes: 0, records: 0 }
    }

    /// The records so far, for their size.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns how much has arrived of the next record.
    pub fn partial_bytes(&self) -> u64 {
        self.partial.len() as u64
    }

    pub fn push(&mut self, request: &pb::BuildRequest) -> Result<(), Refusal> {
        if request.checksum.is_some_and(|checksum| checksum != crc32c::crc32c(&request.data)) {
            return Err(Refusal::invalid("the data was damaged on its way to the member; try again".into()));
        }
        let repeated = self.received_bytes.checked_sub(request.offset);
        let repeated =
            repeated.ok_or_else(|| Refusal::out_of_order("offset", request.offset, self.received_bytes))?;
        let new = request.data.get(repeated as usize..).unwrap_or_default();
        self.partial.extend_from_slice(new);
        self.received_bytes += new.len() as u64;
        let mut records = Vec::new();
        while let Some(record) = self.take_record()? {
            records.push(pb::Record::decode(record).map_err(|error| Refusal::invalid(error.to_string()))?);
        }
        let sources = unpack(&mut records)?;
        let stored: Vec<_> = records.iter().map(stored_record).collect();
        self.store.load_with_frames(&stored, sources.into_iter()).map_err(Refusal::invalid)?;
        self.records += records.len() as u64;
        Ok(())
    }

    fn take_record(&mut self) -> Result<Option<Bytes>, Refusal> {
        let mut rest = &self.partial[..];
        match decode_varint(&mut rest) {
            Ok(len @ ..=UPLOAD_BYTES_MAX) if len > rest.len() as u64 => Ok(None),
            Ok(len @ ..=UPLOAD_BYTES_MAX) => {
                self.partial.advance(self.partial.len() - rest.len());
                Ok(Some(self.partial.split_to(len as usize).freeze()))
            }
            Err(_) if self.partial.len() < VARINT_BYTES_MAX => Ok(None),
            _ => Err(Refusal::invalid(format!("a record exceeds the limit of {UPLOAD_BYTES_MAX} bytes"))),
        }
    }

    /// Moves the full blocks to disk, and after [`Self::finish`] all of them.
    pub fn spill(&self, segments: &Segments) -> io::Result<()> {
        segments.check_space(self.store.unwritten_bytes())?;
        self.store.write_chunks(segments, u64::MAX)
    }

    /// Returns the blocks if they are what the importer has meant to send.
    pub fn finish(&self, request: &pb::AdoptRequest) -> Result<BlockList, Refusal> {
        let (records, revision) = (self.records, self.store.revision().0);
        if (request.records, request.revision) != (records, revision) || !self.partial.is_empty() {
            return Err(Refusal::invalid(format!(
                "records is {} and revision is {}, but the build has {records} records up to revision {revision}, and \
                 {} bytes of another",
                request.records,
                request.revision,
                self.partial.len()
            )));
        }
        Ok(BlockList::of(&self.store.freeze()))
    }
}

/// Gives each packed record its plain body. Returns the frames of each record, or nothing if none is packed.
fn unpack(records: &mut [pb::Record]) -> Result<Vec<Unpacked>, Refusal> {
    if records.iter().all(|record| record.packed_key_value.is_empty()) {
        return Ok(Vec::new());
    }
    let mut bytes = 0;
    let unpack_one = |record: &mut pb::Record| {
        let source = Unpacked::new(&record.packed_key_value).ok_or_else(|| {
            Refusal::invalid(format!("revision {} cannot be decompressed", record.revision))
        })?;
        bytes += source.data().len();
        if bytes > UNPACKED_BYTES_MAX {
            return Err(Refusal::invalid(format!("a request unpacks to over {UNPACKED_BYTES_MAX} bytes")));
        }
        if !source.data().is_empty() {
            record.key_value = source.data().clone();
        }
        Ok(source)
    };
    records.iter_mut().map(unpack_one).collect()
}
