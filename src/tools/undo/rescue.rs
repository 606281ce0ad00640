//! Keeps a plan and its values in a private file until the undo is complete, because a compaction can remove the only
//! other copy. The file is `PLAN.REQUEST.jsonl`, and has one JSON value on each line, so that `jq` reads it too:
//!
//! ```text
//! the number of leading writes that are done    fixed width, overwritten in place, and not synced
//! a header
//! each write                                    the key and the value are in base64
//! the SHA-256 of the header and the writes
//! ```

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write as _};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{Context, SHA256};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kvorum_proto::mvccpb::KeyValue;
use serde::{Deserialize, Serialize};

use crate::undo::Origin;
use crate::{Plan, PlanId, Skip, SkipReason, State, Version, Write};

const FORMAT: u32 = 1;
/// Limits the memory that a damaged file can take. A line holds one value in base64, or the keys that the plan skips.
const LINE_BYTES_MAX: usize = 64 << 20;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Header {
    format: u32,
    plan_id: String,
    to_revision: i64,
    until_revision: Option<i64>,
    leadership: Option<u64>,
    writes: usize,
    skipped: Vec<(String, SkipReason)>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Line {
    key: String,
    /// Absent for a deletion.
    value: Option<String>,
    expected_revision: i64,
    expected_digest: String,
    expected_size: u64,
    #[serde(default)]
    order: usize,
}

/// The rescue files of one request, which is a cluster and the arguments that decide its plans.
pub(crate) struct Directory {
    pub path: PathBuf,
    pub request: u64,
}

pub struct RescueFile {
    pub path: PathBuf,
    file: File,
    /// An earlier run has dealt with this many of the first writes.
    pub(crate) done: usize,
}

impl RescueFile {
    /// A failure only leaves a lower count, with which a resumed undo checks more keys.
    pub(crate) fn record_progress(&self, done: usize) {
        let _ = self.file.write_all_at(progress_line(done.max(self.done)).as_bytes(), 0);
    }
}

fn progress_line(done: usize) -> String {
    format!("{done:<20}\n")
}

impl Directory {
    fn suffix(&self) -> String {
        format!(".{:016x}.jsonl", self.request)
    }

    pub(crate) fn path_of(&self, id: PlanId) -> PathBuf {
        self.path.join(format!("{id}{}", self.suffix()))
    }

    pub(crate) fn find_newest(&self) -> Option<PlanId> {
        let names = fs::read_dir(&self.path).ok()?.flatten().map(|entry| entry.file_name());
        let ids =
            names.filter_map(|name| name.to_str()?.strip_suffix(&self.suffix())?.parse::<PlanId>().ok());
        ids.max_by_key(|id| id.revision)
    }

    /// Writes the file atomically and durably, with mode 0600.
    pub(crate) fn save(&self, plan: &Plan) -> io::Result<RescueFile> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.path)?;
        let mut out = BufWriter::new(tempfile::NamedTempFile::new_in(&self.path)?);
        out.write_all(progress_line(0).as_bytes())?;
        let mut digest = Context::new(&SHA256);
        let mut add = |line: String| {
            check_length(&line, LINE_BYTES_MAX)?;
            digest.update(line.as_bytes());
            writeln!(out, "{line}")
        };
        add(serde_json::to_string(&Header {
            format: FORMAT,
            plan_id: plan.id.to_string(),
            to_revision: plan.desired.revision,
            until_revision: plan.until_revision,
            leadership: plan.leadership,
            writes: plan.writes.len(),
            skipped: plan.skipped.iter().map(|skip| (STANDARD.encode(&skip.key), skip.reason)).collect(),
        })?)?;
        for write in &plan.writes {
            let value = write.desired.as_ref().map(|version| plan.desired.value(version)).transpose();
            add(serde_json::to_string(&Line {
                key: STANDARD.encode(&write.key),
                value: value.map_err(io::Error::other)?.map(|value| STANDARD.encode(value)),
                expected_revision: write.expected_revision,
                expected_size: write.expected_size,
                order: write.order,
                expected_digest: STANDARD.encode(&write.expected_digest),
            })?)?;
        }
        writeln!(out, "{}", checksum_line(digest))?;
        let (temporary, path) = (out.into_inner()?, self.path_of(plan.id));
        temporary.as_file().sync_all()?;
        let file = temporary.persist(&path)?;
        File::open(&self.path)?.sync_all()?;
        Ok(RescueFile { path, file, done: 0 })
    }

    /// Returns `None` if the plan has no file.
    pub(crate) fn load(&self, id: PlanId, scratch: &Path) -> io::Result<Option<(Plan, RescueFile)>> {
        let path = self.path_of(id);
        if !path.exists() {
            return Ok(None);
        }
        let file = File::options().read(true).write(true).open(&path)?;
        if file.metadata()?.uid() != rustix::process::geteuid().as_raw() {
            return Err(io::Error::other("it belongs to another user"));
        }
        let mut reader = BufReader::new(&file);
        let done = serde_json::from_str(&read_line(&mut reader, progress_line(0).len())?)?;
        let mut digest = Context::new(&SHA256);
        let mut next = || read_line(&mut reader, LINE_BYTES_MAX);
        let plan = read_plan(id, scratch, || next().inspect(|line| digest.update(line.as_bytes())))?;
        if next()? != checksum_line(digest) {
            return Err(io::Error::other("its checksum does not match"));
        }
        Ok(Some((plan, RescueFile { path, file, done })))
    }
}

fn read_line(reader: impl BufRead, limit: usize) -> io::Result<String> {
    let line = Read::take(reader, limit as u64 + 1).lines().next().ok_or(io::ErrorKind::UnexpectedEof)??;
    check_length(&line, limit)?;
    Ok(line)
}

fn check_length(line: &str, limit: usize) -> io::Result<()> {
    if line.len() > limit {
        return Err(io::Error::other(format!("a line of the rescue file has more than {limit} bytes")));
    }
    Ok(())
}

fn checksum_line(digest: Context) -> String {
    format!("\"{}\"", STANDARD.encode(digest.finish()))
}

fn read_plan(id: PlanId, scratch: &Path, mut next: impl FnMut() -> io::Result<String>) -> io::Result<Plan> {
    let decode = |text: String| STANDARD.decode(text).map(Bytes::from).map_err(io::Error::other);
    let Header { format, plan_id, to_revision, until_revision, leadership, writes: count, skipped } =
        serde_json::from_str(&next()?)?;
    if format != FORMAT || plan_id != id.to_string() {
        return Err(io::Error::other("it is from another release or another plan"));
    }
    let (mut desired, mut writes) = (State::new(to_revision, Some(scratch)), Vec::new());
    for _ in 0..count {
        let Line { key, value, expected_revision, expected_size, expected_digest, order } =
            serde_json::from_str(&next()?)?;
        let (key, expected_digest) = (decode(key)?, decode(expected_digest)?.into());
        let value = value.map(decode).transpose()?;
        let pair = value.map(|value| KeyValue { key: key.clone(), value, version: 1, ..KeyValue::default() });
        pair.iter().try_for_each(|pair| desired.add(pair)).map_err(io::Error::other)?;
        writes.push(Write {
            key,
            expected_revision,
            expected_size,
            expected_digest,
            desired: pair.as_ref().map(Version::of),
            order,
        });
    }
    let skipped = skipped.into_iter().map(|(key, reason)| Ok(Skip { key: decode(key)?, reason }));
    let skipped = skipped.collect::<io::Result<_>>()?;
    Ok(Plan { id, desired, until_revision, writes, skipped, leadership, origin: Origin::RescueFile })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_line_is_refused() {
        let mut reader = BufReader::new(b"four\n".chain(io::repeat(0)));
        assert_eq!(read_line(&mut reader, 4).unwrap(), "four");
        assert!(read_line(&mut reader, 4).unwrap_err().to_string().contains("more than 4 bytes"));
    }
}
