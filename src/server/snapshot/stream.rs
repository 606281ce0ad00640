//! Reads and validates a snapshot from [`Export`](crate::Export) while it arrives, without a file.
//!
//! The history of a key can be checked only against the compacted revision, which follows the records. So the records
//! wait in memory without their values, and then pass the checks of an import.

use bytes::{Buf, BufMut};
use kvorum_core::types::Revision;
use kvorum_proto::mvccpb::KeyValue;
use kvorum_state::apply::ImageBuilder;
use prost::Message;

use crate::bbolt::{META_PAGES_BYTES, PageStream};
use crate::import::{decode_without_value, scan_records};
use crate::schema::{self, bucket, invalid_row};
use crate::{Error, StoredRecord, Summary};

/// Each chunk is freed once it is checked, so the records are never in memory twice.
const CHUNK_BYTES: usize = if cfg!(test) { 256 } else { 1 << 20 };
/// The main revision, the sub revision, the tombstone flag and the length of the body.
const RECORD_HEADER_BYTES: usize = 8 + 4 + 1 + 4;

/// Does what [`validate`](crate::validate) does for a file. It does not verify the checksum.
pub struct StreamValidator {
    pages: PageStream,
    last_revision: i64,
    records: PendingRecords,
}

impl StreamValidator {
    /// This many bytes show whether a snapshot can be streamed.
    pub const START_BYTES: usize = META_PAGES_BYTES;

    /// Returns `None` if the snapshot that begins with `start` needs random access, as those of etcd do.
    pub fn open(start: &[u8; META_PAGES_BYTES]) -> Option<Self> {
        let is_lease_id = |key: &[u8]| key.len() == size_of::<i64>();
        Some(Self {
            pages: PageStream::open(start, is_lease_id)?,
            last_revision: 0,
            records: PendingRecords::default(),
        })
    }

    /// Takes the next bytes. The visited records are valid only if every call and [`Self::finish`] succeed.
    pub fn push(
        &mut self,
        bytes: &[u8],
        mut visit: impl FnMut(StoredRecord<'_>, &KeyValue),
    ) -> Result<(), Error> {
        self.pages.push(bytes, &mut |key, value| {
            let record = schema::decode_record(key, value).ok_or_else(|| invalid_row(bucket::KEY, key))?;
            self.last_revision = self.last_revision.max(record.main.0);
            let pair = decode_without_value(record)?;
            visit(record, &pair);
            self.records.push(StoredRecord { body: &pair.encode_to_vec(), ..record });
            Ok(())
        })
    }

    pub fn finish(self) -> Result<Summary, Error> {
        let summary = scan_records(&self.pages.finish(bucket::KEY)?, |_| Ok(()), &|_, _| {})?;
        let mut image = ImageBuilder::new(Revision(summary.compacted)).map_err(Error::Damaged)?;
        self.records.drain(|record| image.push(record).map_err(Error::Damaged))?;
        Ok(Summary { revision: summary.revision.max(self.last_revision), ..summary })
    }
}

#[derive(Default)]
struct PendingRecords {
    full: Vec<Vec<u8>>,
    open: Vec<u8>,
}

impl PendingRecords {
    fn push(&mut self, record: StoredRecord<'_>) {
        if self.open.len() + RECORD_HEADER_BYTES + record.body.len() > CHUNK_BYTES {
            self.full.push(std::mem::replace(&mut self.open, Vec::with_capacity(CHUNK_BYTES)));
        }
        self.open.put_i64(record.main.0);
        self.open.put_u32(record.sub);
        self.open.put_u8(record.is_tombstone.into());
        self.open.put_u32(record.body.len() as u32);
        self.open.put_slice(record.body);
    }

    fn drain(self, mut visit: impl FnMut(StoredRecord<'_>) -> Result<(), Error>) -> Result<(), Error> {
        for chunk in self.full.into_iter().chain([self.open]) {
            let mut rest = chunk.as_slice();
            while !rest.is_empty() {
                let (main, sub, is_tombstone) =
                    (Revision(rest.get_i64()), rest.get_u32(), rest.get_u8() == 1);
                let length = rest.get_u32() as usize;
                visit(StoredRecord { main, sub, is_tombstone, body: &rest[..length] })?;
                rest.advance(length);
            }
        }
        Ok(())
    }
}
