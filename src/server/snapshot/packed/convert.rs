//! Turns a packed backup into the etcd snapshot that its member would have sent.

use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};

use aws_lc_rs::digest::{Context, SHA256};

use super::Reader;
use crate::Error;
use crate::bbolt::{Database, Layout, Writer};
use crate::export::OTHER_BUCKETS;
use crate::schema::{bucket, encode_revision};

const BUFFER_BYTES: usize = 1 << 20;

/// Checks every value, and writes the snapshot to an empty file that is open for reading too. A failure of that file is
/// [`Error::Spill`].
pub fn convert(input: impl Read, mut output: impl Read + Write + Seek) -> Result<(), Error> {
    let mut reader = Reader::open(input)?;
    let contents = |writer: &mut Writer<'_>| write_buckets(&mut reader, writer).map_err(io::Error::other);
    Layout::write_once(&mut BufWriter::with_capacity(BUFFER_BYTES, &mut output), contents)
        .map_err(|error| error.downcast().unwrap_or_else(Error::Spill))?;
    append_checksum(&mut output).map_err(Error::Spill)
}

fn write_buckets(reader: &mut Reader<impl Read>, writer: &mut Writer<'_>) -> Result<(), Error> {
    while let Some(record) = reader.next_record()? {
        let key = encode_revision(record.main, record.sub, record.is_tombstone);
        writer.put(&key, &record.body().map_err(Error::Damaged)?).map_err(Error::Spill)?;
    }
    writer.finish_bucket(bucket::KEY).map_err(Error::Spill)?;
    let source = &reader.header().database[..];
    let mut database = Database::open(&source, &|_, _| {})?;
    let mut buckets = database.buckets()?;
    for name in OTHER_BUCKETS {
        let rows = buckets.remove(name.as_bytes());
        let rows = rows.ok_or_else(|| Error::Damaged(format!("bucket {name:?} is missing")))?;
        database.scan(rows, &mut |key, value| writer.put(key, value).map_err(Error::Spill))?;
        writer.finish_bucket(name).map_err(Error::Spill)?;
    }
    Ok(())
}

/// The hash begins with the meta pages, which are written last. So this reads the file again.
fn append_checksum(file: &mut (impl Read + Write + Seek)) -> io::Result<()> {
    file.rewind()?;
    let (mut input, mut digest) = (BufReader::with_capacity(BUFFER_BYTES, &mut *file), Context::new(&SHA256));
    while let bytes @ [_, ..] = input.fill_buf()? {
        digest.update(bytes);
        let len = bytes.len();
        input.consume(len);
    }
    file.write_all(digest.finish().as_ref())
}
