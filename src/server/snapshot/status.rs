//! The figures that `etcdutl snapshot status` prints.

use std::collections::HashSet;

use crc32c::crc32c_append;

use crate::bbolt::Database;
use crate::import::decode_without_value;
use crate::schema::{self, bucket, invalid_row, setting};
use crate::{Error, Progress, Source};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// CRC-32C of all bucket names, keys and values.
    pub hash: u32,
    /// The revision of the last record, or 0 if there is none.
    pub revision: i64,
    /// The number of keys that exist at that revision.
    pub total_keys: u64,
    pub total_size: u64,
    /// The storage version. Empty for etcd 3.5.
    pub version: String,
}

/// Checks the structure of a snapshot, but not its checksum.
pub fn read(source: &dyn Source, progress: Progress<'_>) -> Result<Status, Error> {
    let mut database = Database::open(source, progress)?;
    let mut status = Status { total_size: database.size(), ..Status::default() };
    let mut keys = HashSet::new();
    for (name, rows) in database.buckets()? {
        status.hash = crc32c_append(status.hash, &name);
        database.scan(rows, &mut |key, value| {
            status.hash = crc32c_append(crc32c_append(status.hash, key), value);
            if name == bucket::META.as_bytes() && key == setting::STORAGE_VERSION {
                status.version = String::from_utf8_lossy(value).into_owned();
            } else if name == bucket::KEY.as_bytes() {
                let invalid = || invalid_row(bucket::KEY, key);
                let record = schema::decode_record(key, value).ok_or_else(invalid)?;
                let pair = decode_without_value(record).map_err(|_| invalid())?;
                status.revision = record.main.0;
                if record.is_tombstone {
                    keys.remove(&pair.key);
                } else {
                    keys.insert(pair.key);
                }
            }
            Ok(())
        })?;
    }
    Ok(Status { total_keys: keys.len() as u64, ..status })
}
