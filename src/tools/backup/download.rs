//! Decrypts and decompresses snapshots, and checks their SHA-256 while they are streamed.

use std::io::{self, BufRead, BufReader, Read, Write};

use age::armor::ArmoredReader;
use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use bytes::Bytes;
use flate2::Crc;
use futures::{Stream, TryStreamExt};
use kvorum_core::transfer::{FailureReason as Reason, TransferError};

use crate::encryption::Identities;
use crate::error::Result;
use crate::format::layout::Manifest;
use crate::pipe::{CHUNK_BYTES, pipe};
use crate::progress::Progress;
use crate::store::{Object, Store};

/// The first byte of an age file, and of its ASCII armor.
const AGE_START: u8 = b'a';
const ARMOR_START: u8 = b'-';

/// Writes the etcd snapshot of a backup that is not packed to `output`, and checks it against the manifest.
pub(crate) async fn read_snapshot<W: Write + Send + 'static>(
    store: &Store,
    manifest: &Manifest,
    output: W,
    progress: &Progress,
) -> Result<W> {
    let path = manifest.snapshot_path();
    let copy = move |input: &mut dyn Read| {
        let mut output = ChecksumWriter::new(output);
        copy_unpacked(&path, input, &mut output)?;
        output.finish(&path)
    };
    let ((output, _, checksum), sha256) = read_object(store, manifest, "Downloading", progress, copy).await?;
    check_sha256(manifest, &sha256.unwrap_or(checksum)).map(|()| output)
}

/// Passes a backup's decrypted and decompressed object to `consume`. Also returns the SHA-256 of the stored bytes that
/// were read, if the manifest has that hash.
pub(crate) async fn read_object<T: Send + 'static>(
    store: &Store,
    manifest: &Manifest,
    stage: &'static str,
    progress: &Progress,
    consume: impl FnOnce(&mut dyn Read) -> Result<T> + Send + 'static,
) -> Result<(T, Option<String>)> {
    let (path, identities) = (manifest.snapshot_path(), &store.keys.identities);
    manifest.check_decryptable(identities)?;
    let mut stored = manifest.hashes_object().then(|| Context::new(&SHA256));
    let input = open(store, manifest, &path).await?.inspect_ok(|chunk| {
        stored.iter_mut().for_each(|digest| digest.update(chunk));
    });
    let report = |done| progress(stage, done, manifest.info.size_bytes);
    match unpack_with(&path, input, identities, report, consume).await {
        // The manifest has shown that a key is right.
        Err(error) if error.reason == Reason::InvalidArgument => {
            Err(damaged(&path, "its age header does not match the manifest's recipients"))
        }
        output => Ok((output?, stored.map(|digest| hex::encode(digest.finish())))),
    }
}

pub(crate) fn check_sha256(manifest: &Manifest, sha256: &str) -> Result<()> {
    if sha256 != manifest.info.sha256 {
        return Err(damaged(&manifest.snapshot_path(), "its SHA-256 differs from the manifest"));
    }
    Ok(())
}

/// Reads a snapshot as it is stored. Returns its SHA-256 if the manifest has that hash, and its CRC-32.
pub(crate) async fn hash_stored(
    store: &Store,
    manifest: &Manifest,
    progress: &Progress,
) -> Result<(Option<String>, u32)> {
    let (path, size, progress) = (manifest.snapshot_path(), manifest.info.size_bytes, progress.clone());
    let mut digest = manifest.hashes_object().then(|| Context::new(&SHA256));
    pipe(open(store, manifest, &path).await?, move |mut input| {
        let (mut crc, mut done) = (Crc::new(), 0);
        while let Some(chunk) = input.next_chunk() {
            digest.iter_mut().for_each(|digest| digest.update(&chunk));
            crc.update(&chunk);
            done += chunk.len() as u64;
            progress("Verifying", done, size);
        }
        Ok((digest.map(|digest| hex::encode(digest.finish())), crc.sum()))
    })
    .await
}

async fn open(store: &Store, manifest: &Manifest, path: &str) -> Result<impl Stream<Item = Result<Bytes>>> {
    let (Object { size, .. }, input) = store.stream(path).await?;
    if size != manifest.info.size_bytes {
        return Err(damaged(path, format!("it has {size} bytes instead of {}", manifest.info.size_bytes)));
    }
    Ok(input)
}

/// Copies plain, zstd or gzip data to `output`, uncompressed. The data may be inside an age file, armored or not.
pub(crate) async fn unpack<W: Write + Send + 'static>(
    name: &str,
    input: impl Stream<Item = Result<Bytes>>,
    identities: &Identities,
    mut output: W,
    progress: impl Fn(u64),
) -> Result<W> {
    let owned_name = name.to_owned();
    let copy = move |input: &mut dyn Read| copy_unpacked(&owned_name, input, &mut output).map(|()| output);
    unpack_with(name, input, identities, progress, copy).await
}

async fn unpack_with<T: Send + 'static>(
    name: &str,
    input: impl Stream<Item = Result<Bytes>>,
    identities: &Identities,
    progress: impl Fn(u64),
    consume: impl FnOnce(&mut dyn Read) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (name, identities, mut done) = (name.to_owned(), identities.clone(), 0);
    let input = input.inspect_ok(|chunk| {
        done += chunk.len() as u64;
        progress(done);
    });
    pipe(input, move |mut input| {
        let decrypt = |ciphertext: Box<dyn BufRead>| -> Result<_> {
            let plaintext = identities.decrypt(&name, ciphertext)?;
            Ok(plaintext.and_then(|plaintext| decoder(BufReader::with_capacity(CHUNK_BYTES, plaintext))))
        };
        let input = match input.fill_buf().ok().and_then(|start| start.first().copied()) {
            Some(AGE_START) => decrypt(Box::new(input))?,
            Some(ARMOR_START) => decrypt(Box::new(ArmoredReader::new(input)))?,
            _ => decoder(input),
        };
        consume(&mut input.map_err(|error| damaged(&name, error))?)
    })
    .await
}

/// Reports a failed read as damage, and a failed write as a local error.
pub(crate) fn copy_unpacked(name: &str, mut input: impl Read, output: &mut impl Write) -> Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    while let count @ 1.. = input.read(&mut buffer).map_err(|error| damaged(name, error))? {
        output.write_all(&buffer[..count]).map_err(|error| copy_failed(name, &error))?;
    }
    Ok(())
}

/// Detects the compression by the first bytes. A bbolt file starts with zero, which is its first page's ID.
fn decoder(mut input: impl BufRead + 'static) -> io::Result<Box<dyn Read>> {
    let mut start = Vec::new();
    (&mut input).take(2).read_to_end(&mut start)?;
    let input = io::Cursor::new(start.clone()).chain(input);
    Ok(match start[..] {
        // A zstd frame, or the skippable frame that pzstd writes first.
        [0x28, ..] | [0x50, 0x2a] => Box::new(zstd::Decoder::with_buffer(input)?),
        [0x1f, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(input)),
        _ => Box::new(input),
    })
}

pub(crate) fn copy_failed(name: &str, error: &io::Error) -> TransferError {
    // A writer that scans the snapshot has its own errors.
    if let Some(error) = error.get_ref().and_then(|error| error.downcast_ref::<TransferError>()) {
        return error.clone();
    }
    Reason::LocalIoError.error(format!(
        "cannot write the uncompressed copy of {name}: {error}; it needs as much free space as the cluster's data, \
         in --scratch-dir or $TMPDIR, or for `backup fetch` beside --output"
    ))
}

pub(crate) fn damaged(name: &str, problem: impl std::fmt::Display) -> TransferError {
    Reason::BackupCorrupt.error(format!("snapshot {name} is damaged: {problem}; use another backup"))
}

/// Hashes everything except the last 32 bytes, which are the expected hash.
pub(crate) struct ChecksumWriter<W> {
    output: W,
    digest: Context,
    tail: Vec<u8>,
    size: u64,
}

impl<W> ChecksumWriter<W> {
    pub(crate) fn new(output: W) -> Self {
        Self { output, digest: Context::new(&SHA256), tail: Vec::new(), size: 0 }
    }

    /// Returns the output, the size and the checksum.
    pub(crate) fn finish(self, name: &str) -> Result<(W, u64, String)> {
        if self.digest.finish().as_ref() != self.tail {
            return Err(damaged(name, "its SHA-256 does not match its contents"));
        }
        Ok((self.output, self.size, hex::encode(self.tail)))
    }
}

impl<W: Write> Write for ChecksumWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.output.write_all(bytes)?;
        self.size += bytes.len() as u64;
        let (body, end) = bytes.split_at(bytes.len().saturating_sub(SHA256_OUTPUT_LEN));
        let displaced = (self.tail.len() + end.len()).saturating_sub(SHA256_OUTPUT_LEN);
        self.digest.update(self.tail.drain(..displaced).as_slice());
        self.digest.update(body);
        self.tail.extend_from_slice(end);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn unpack_bytewise(bytes: &[u8], end: Option<TransferError>) -> Result<Vec<u8>, Reason> {
        let chunks = bytes.iter().map(|byte| Ok(Bytes::from(vec![*byte]))).chain(end.map(Err));
        unpack("a", futures::stream::iter(chunks), &Identities::default(), Vec::new(), |_| ())
            .await
            .map_err(|error| error.reason)
    }

    #[test]
    fn the_checksum_does_not_depend_on_the_size_of_the_writes() {
        let body: Vec<u8> = (0..100).collect();
        let file = [&body[..], aws_lc_rs::digest::digest(&SHA256, &body).as_ref()].concat();
        for size in 1..=file.len() {
            let mut writer = ChecksumWriter::new(Vec::new());
            file.chunks(size).for_each(|chunk| writer.write_all(chunk).unwrap());
            assert_eq!(writer.finish("a").unwrap().0, file);
        }
    }

    #[tokio::test]
    async fn a_truncated_age_file_is_damaged() {
        let keys = crate::encryption::tests::keys();
        let file =
            keys.encryptor().unwrap().recipients.encrypt(&zstd::encode_all(&b"\0a snapshot"[..], 1).unwrap());
        for length in (1..=file.len()).rev().step_by(8) {
            let input = futures::stream::iter([Ok(Bytes::copy_from_slice(&file[..length]))]);
            let result = unpack("a", input, &keys.identities, Vec::new(), |_| ()).await;
            let expected =
                if length == file.len() { Ok(b"\0a snapshot".to_vec()) } else { Err(Reason::BackupCorrupt) };
            assert_eq!(result.map_err(|error| error.reason), expected);
        }
    }

    #[tokio::test]
    async fn truncation_is_distinguished_from_a_broken_connection() {
        let plain = b"\0a snapshot".to_vec();
        let mut gzip = Vec::new();
        flate2::read::GzEncoder::new(&plain[..], flate2::Compression::fast()).read_to_end(&mut gzip).unwrap();
        assert_eq!(unpack_bytewise(&plain, None).await.unwrap(), plain);
        for packed in [zstd::encode_all(&plain[..], 1).unwrap(), gzip] {
            assert_eq!(unpack_bytewise(&packed, None).await.unwrap(), plain);
            for length in 1..packed.len() {
                assert_eq!(unpack_bytewise(&packed[..length], None).await, Err(Reason::BackupCorrupt));
                let reset = Some(Reason::StoreUnavailable.error("reset"));
                assert_eq!(unpack_bytewise(&packed[..length], reset).await, Err(Reason::StoreUnavailable));
            }
        }
    }
}
