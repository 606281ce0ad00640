//! Checks every record of a snapshot as a restore does, and samples them, while the snapshot is transferred.
//!
//! In etcd's format, the first bytes decide how. A snapshot of Kvorum is scanned as a stream. Any other goes to a scratch
//! file, because its pages are in no order.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use kvorum_core::transfer::KeyDigest;
use kvorum_snapshot::{Error, StreamValidator};
use kvorum_transfer::ScratchFile;
use kvorum_transfer::load::blocking;

use crate::download::{self, ChecksumWriter, copy_failed, read_snapshot};
use crate::encryption::Keys;
use crate::error::Result;
use crate::format::key_digest::Hasher;
use crate::format::layout::{Manifest, Samples};
use crate::format::samples::{Sampler, Scan};
use crate::packed;
use crate::pipe::Reader;
use crate::progress::Progress;
use crate::snapshot_file::{SnapshotFile, scan_failed};
use crate::store::Store;

/// What a member has sent, as far as it could be checked on the way.
pub(crate) enum Received {
    Packed(Box<Checked>),
    Snapshot(Box<ChecksumWriter<Scanner>>),
}

pub(crate) struct Checked {
    pub scan: Scan,
    /// The size without compression.
    pub plain_bytes: u64,
    /// An etcd snapshot ends with one.
    pub checksum: Option<String>,
    /// A packed backup begins with one.
    pub key_digest: Option<KeyDigest>,
}

impl Received {
    /// It blocks until the input ends.
    pub(crate) fn read(
        name: &str,
        is_packed: bool,
        mut input: Reader,
        sampler: Sampler,
        scratch: &Path,
    ) -> Result<Self> {
        if is_packed {
            let (scan, header, plain_bytes) = packed::scan(name, input, sampler)?;
            let key_digest = Some(Hasher::Sum(header.current.keys).finish());
            return Ok(Self::Packed(Checked { scan, plain_bytes, checksum: None, key_digest }.into()));
        }
        let mut output = ChecksumWriter::new(Scanner::new(sampler, scratch));
        while let Some(chunk) = input.next_chunk() {
            output.write_all(&chunk).map_err(|error| copy_failed(name, &error))?;
        }
        Ok(Self::Snapshot(output.into()))
    }

    pub(crate) async fn finish(self, name: &str, progress: &Progress) -> Result<Checked> {
        let (scanner, plain_bytes, checksum) = match self {
            Self::Packed(checked) => return Ok(*checked),
            Self::Snapshot(output) => output.finish(name)?,
        };
        let scan = scanner.finish(name, progress).await?;
        Ok(Checked { scan, plain_bytes, checksum: Some(checksum), key_digest: None })
    }
}

/// Takes a plain etcd snapshot. It does not verify the checksum.
pub(crate) struct Scanner {
    sampler: Sampler,
    scratch: PathBuf,
    mode: Mode,
}

enum Mode {
    /// Holds the first bytes.
    Undecided(Vec<u8>),
    Stream(Box<StreamValidator>),
    File(File),
    /// The error waits for the end, because a wrong checksum explains the damage better.
    Failed(Error),
}

impl Scanner {
    fn new(sampler: Sampler, scratch: &Path) -> Self {
        Self { sampler, scratch: scratch.to_owned(), mode: Mode::Undecided(Vec::new()) }
    }

    async fn finish(self, name: &str, progress: &Progress) -> Result<Scan> {
        let summary = match self.mode {
            Mode::File(file) => {
                return SnapshotFile::from(file).scan_with(name, self.sampler, progress).await;
            }
            Mode::Stream(validator) => blocking(move || validator.finish()).await,
            Mode::Undecided(start) => Err(Error::Truncated {
                found: start.len() as u64,
                expected: StreamValidator::START_BYTES as u64,
            }),
            Mode::Failed(error) => Err(error),
        };
        Ok(self.sampler.finish_with(&summary.map_err(|error| scan_failed(name, error))?))
    }
}

impl Mode {
    fn choose(start: &[u8; StreamValidator::START_BYTES], scratch: &Path) -> io::Result<Mode> {
        if let Some(validator) = StreamValidator::open(start) {
            return Ok(Mode::Stream(Box::new(validator)));
        }
        let ScratchFile(mut file) = ScratchFile::create(scratch).map_err(io::Error::other)?;
        file.write_all(start)?;
        Ok(Mode::File(file))
    }
}

impl Write for Scanner {
    fn write(&mut self, mut bytes: &[u8]) -> io::Result<usize> {
        match &mut self.mode {
            Mode::Undecided(start) => {
                bytes = &bytes[..bytes.len().min(StreamValidator::START_BYTES - start.len())];
                start.extend_from_slice(bytes);
                if let Some(start) = start.first_chunk() {
                    self.mode = Mode::choose(start, &self.scratch)?;
                }
            }
            Mode::Stream(validator) => {
                let pushed = validator.push(bytes, |record, pair| self.sampler.visit(record, pair));
                if let Err(error) = pushed {
                    self.mode = Mode::Failed(error);
                }
            }
            Mode::File(file) => file.write_all(bytes)?,
            Mode::Failed(_) => {}
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Checks a backup without a private key. A packed or encrypted one was scanned when it was saved, so its hash is enough.
pub(crate) async fn check_backup(
    store: &Store,
    manifest: &Manifest,
    scratch: &Path,
    progress: &Progress,
) -> Result<()> {
    if manifest.hashes_object() {
        let (sha256, _) = download::hash_stored(store, manifest, progress).await?;
        return download::check_sha256(manifest, &sha256.unwrap_or_default());
    }
    scan_backup(store, manifest, None, scratch, progress).await.map(drop)
}

/// Downloads and checks a backup, and looks up the records at `expected`.
pub(crate) async fn scan_backup(
    store: &Store,
    manifest: &Manifest,
    expected: Option<&Samples>,
    scratch: &Path,
    progress: &Progress,
) -> Result<Scan> {
    let sampler = Sampler::new(expected, &Keys::default());
    if manifest.packed {
        let scan = move |name: &str, input: &mut dyn Read| packed::scan(name, input, sampler);
        return Ok(packed::read(store, manifest, "Checking", progress, scan).await?.0);
    }
    let scanner = read_snapshot(store, manifest, Scanner::new(sampler, scratch), progress).await?;
    scanner.finish(&manifest.snapshot_path(), progress).await
}
