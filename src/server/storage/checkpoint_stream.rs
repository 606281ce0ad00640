//! The [checkpoint](super::checkpoint) container as a stream between members.

use std::io::{self, ErrorKind, Read, Write};

use crc32c::{Crc32cReader, Crc32cWriter};

use super::checkpoint::{MAGIC, META_BYTES_MAX};

/// Writes a container around the output of `body`.
pub fn write(
    out: &mut dyn Write,
    meta: &[u8],
    body: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let mut summed = Crc32cWriter::new(out);
    summed.write_all(MAGIC)?;
    summed.write_all(&u32::try_from(meta.len()).map_err(io::Error::other)?.to_le_bytes())?;
    summed.write_all(meta)?;
    body(&mut summed)?;
    summed.write_all(&summed.crc32c().to_le_bytes())
}

/// Reads a whole container, and returns its meta and the result of `body`, which must consume the body exactly.
pub fn read<T>(
    from: &mut dyn Read,
    body: impl FnOnce(&mut dyn Read) -> io::Result<T>,
) -> io::Result<(Vec<u8>, T)> {
    let invalid = |what: &str| io::Error::new(ErrorKind::InvalidData, format!("received snapshot: {what}"));
    let mut summed = Crc32cReader::new(from);
    let (mut magic, mut length) = ([0; 8], [0; 4]);
    summed.read_exact(&mut magic)?;
    summed.read_exact(&mut length)?;
    if &magic != MAGIC || u32::from_le_bytes(length) > META_BYTES_MAX {
        return Err(invalid("unknown header"));
    }
    let mut meta = vec![0; u32::from_le_bytes(length) as usize];
    summed.read_exact(&mut meta)?;
    let result = body(&mut summed)?;
    let (checksum, mut rest) = (summed.crc32c(), Vec::new());
    summed.take(5).read_to_end(&mut rest)?;
    if rest != checksum.to_le_bytes() {
        return Err(invalid("checksum mismatch"));
    }
    Ok((meta, result))
}
