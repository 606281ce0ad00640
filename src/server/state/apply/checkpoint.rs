//! The replicated state at one position, as a stream of bytes.
//!
//! ```text
//! checkpoint = "KVORUMCP", u32 version, section position, section cluster, section proposals,
//!              sections leases and auth (since version 2), section timeline (since version 5),
//!              section upload (if the import has one), key space
//! key space  = sections records or packed (any number), section end | section manifest (since version 2)
//! section    = u8 tag, u64 length of content, content, u32 CRC-32C of tag, length and content
//!
//! 1 position   u64 applied index, u64 its term, i64 revision, i64 compacted revision,
//!              u64 number of hashes, each: u32 hash, i64 compacted revision, i64 hashed revision
//! 2 cluster    JSON: {"members":{"members":[..],"removed":[..],"changed_at":n},"alarms":[..],"version":".."},
//!              "import" if one has begun (`standby::Import`), since version 3 "history" (`replicated::history`),
//!              since version 4 "alarm_causes" (`replicated::alarms`), and since version 5 "incarnations" and "tenants"
//! 3 proposals  u64 number of origins, each: u64 member, u64 number of runs, each: u64 highest sequence,
//!              256 times u64 bits of applied sequences (`replicated::proposals`)
//! 4 records    a piece of the revision log: whole records in order (`mvcc::record`)
//! 5 end        u64 number of records in all, u64 number of their bytes
//! 6 leases     the lease table (`lease::table`)
//! 7 auth       users and roles: the protobuf message `command.AuthImage`
//! 8 manifest   the blocks in this member's segments (`mvcc::manifest`); never sent to a peer
//! 9 upload     the received bytes of an unfinished `kvorumpb.Step`
//! 10 packed    (since version 3) a records section with compressed values (`kvorum_storage::compression`)
//! 11 timeline  leaderships and times, as a protobuf message (`timeline`)
//! ```
//! Fixed integers are little-endian. Nothing follows the key space.
//!
//! The version is the cluster feature level plus 1, so a release refuses the state of a level that it does not
//! support.

use std::io::{self, Read, Write};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::membership::Member;
use kvorum_core::types::{LogIndex, MemberId, Revision, Term};
use kvorum_storage::compression;
use kvorum_storage::segments::Segments;
use prost::Message;

use crate::auth::{AuthImage, AuthStore};
use crate::import::Phase;
use crate::lease::LeaseTable;
use crate::levels::COMPRESSION_FEATURE_LEVEL;
use crate::mvcc::transfer::Origin;
use crate::mvcc::{BlockList, Frozen, HashKv, Manifest, Rebuilt, pack_piece};
use crate::replicated::{Applying, Cluster, Proposals, Run, State, WORDS};
use crate::timeline::Timeline;

const MAGIC: &[u8; 8] = b"KVORUMCP";
const LATEST_VERSION: u32 = FeatureLevel::LATEST.0 + 1;

/// A section's content is read in steps of this size, so that a broken length asks for no memory that no content fills.
const READ_STEP_BYTES: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tag {
    Position = 1,
    Cluster = 2,
    Proposals = 3,
    Records = 4,
    End = 5,
    Leases = 6,
    Auth = 7,
    Manifest = 8,
    Upload = 9,
    Packed = 10,
    Timeline = 11,
}

impl Tag {
    fn name(self) -> &'static str {
        match self {
            Tag::Position => "position",
            Tag::Cluster => "cluster",
            Tag::Proposals => "proposals",
            Tag::Records => "records",
            Tag::End => "end",
            Tag::Leases => "leases",
            Tag::Auth => "auth",
            Tag::Manifest => "manifest",
            Tag::Upload => "upload",
            Tag::Timeline => "timeline",
            Tag::Packed => "packed records",
        }
    }
}

/// The replicated state at one position, standing still. Independent of the state machine's further life.
pub struct Checkpoint {
    pub(super) index: LogIndex,
    pub(super) term: Term,
    pub(super) cluster: Arc<Cluster>,
    pub(super) proposals: Proposals,
    pub(super) leases: LeaseTable,
    pub(super) auth: Arc<AuthStore>,
    pub(super) timeline: Arc<Timeline>,
    pub(crate) space: Frozen,
}

impl State {
    /// Returns a consistent view, or `None` after a storage fault. Blocks while an entry is being applied.
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        let applying = self.lock_applying();
        (!applying.is_torn).then(|| self.freeze(&applying))
    }

    pub(super) fn freeze(&self, applying: &Applying) -> Checkpoint {
        let (index, term) = self.applied();
        Checkpoint {
            index,
            term,
            cluster: self.cluster(),
            proposals: applying.proposals.clone(),
            leases: self.leases().without_keys(),
            auth: self.auth(),
            timeline: self.timeline(),
            space: self.store().freeze(),
        }
    }
}

impl Checkpoint {
    /// The last log entry in it.
    pub fn position(&self) -> (LogIndex, Term) {
        (self.index, self.term)
    }

    /// The store's revision in it.
    pub fn revision(&self) -> Revision {
        self.space.revision
    }

    /// Writes all of it.
    ///
    /// # Errors
    /// The writer's own.
    pub fn write_to(&self, out: &mut dyn Write) -> io::Result<()> {
        self.write_head(out)?;
        let may_compress = self.feature_level() >= COMPRESSION_FEATURE_LEVEL;
        let (mut records, mut bytes) = (0, 0);
        for piece in self.space.pieces() {
            let (piece, count) = piece?;
            match may_compress.then(|| pack_piece(&piece)).flatten() {
                Some(packed) => write_section(out, Tag::Packed, &packed)?,
                None => write_section(out, Tag::Records, &piece)?,
            }
            records += count;
            bytes += piece.len() as u64;
        }
        let mut end = Vec::new();
        end.put_u64_le(records);
        end.put_u64_le(bytes);
        write_section(out, Tag::End, &end)
    }

    /// Writes the form that refers to segments.
    pub(crate) fn write_with_manifest(&self, out: &mut dyn Write, manifest: &Manifest) -> io::Result<()> {
        self.write_head(out)?;
        write_section(out, Tag::Manifest, &manifest.encode_to_vec())
    }

    pub(crate) fn write_head(&self, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(MAGIC)?;
        out.write_all(&(self.cluster.feature_level.0 + 1).to_le_bytes())?;
        write_section(out, Tag::Position, &self.encode_position())?;
        write_section(out, Tag::Cluster, &serde_json::to_vec(&*self.cluster)?)?;
        write_section(out, Tag::Proposals, &encode_proposals(&self.proposals))?;
        if self.cluster.feature_level > FeatureLevel::BASE {
            write_section(out, Tag::Leases, &self.leases.encode())?;
            write_section(out, Tag::Auth, &self.auth.export().encode_to_vec())?;
        }
        if self.cluster.feature_level >= Timeline::FEATURE_LEVEL {
            write_section(out, Tag::Timeline, &self.timeline.encode_to_vec())?;
        }
        if let Some(upload) = self.cluster.import.as_ref().and_then(|import| import.upload.as_ref()) {
            write_section(out, Tag::Upload, &upload.parts.concat())?;
        }
        Ok(())
    }

    pub(crate) fn feature_level(&self) -> FeatureLevel {
        self.cluster.feature_level
    }

    pub(crate) fn origin(&self) -> Origin {
        self.cluster.origin()
    }

    /// Returns whose records a stored checkpoint lists, and where they are.
    pub(crate) fn read_manifest(from: &mut dyn Read) -> Result<(Origin, Manifest), RestoreError> {
        let origin = Restored::read_front(from)?.cluster.origin();
        let manifest = Manifest::decode(Input { from }.read_section(Tag::Manifest)?);
        Ok((origin, manifest.map_err(|error| content(Tag::Manifest, error.to_string()))?))
    }

    /// Returns whether a stored checkpoint refers to segments.
    pub(crate) fn has_manifest(from: &mut dyn Read) -> Result<bool, RestoreError> {
        let mut input = Input { from };
        let (_, cluster) = input.read_head()?;
        if cluster.feature_level == FeatureLevel::BASE {
            return Ok(false);
        }
        [Tag::Proposals, Tag::Leases, Tag::Auth]
            .into_iter()
            .chain((cluster.feature_level >= Timeline::FEATURE_LEVEL).then_some(Tag::Timeline))
            .chain(cluster.import.and_then(|import| import.upload).map(|_| Tag::Upload))
            .try_for_each(|tag| input.read_section(tag).map(drop))?;
        Ok(input.read_array(Tag::Records.name())? == [Tag::Manifest as u8])
    }

    /// Returns the feature level of a stored checkpoint without reading its keys.
    ///
    /// # Errors
    /// If the first sections are damaged or come from a later release.
    pub fn read_feature_level(from: &mut dyn Read) -> Result<FeatureLevel, RestoreError> {
        Input { from }.read_head().map(|(_, cluster)| cluster.feature_level)
    }

    /// Returns the member list in the front of a damaged checkpoint file, if the sections up to it are intact.
    pub(crate) fn salvage_members(front: &[u8]) -> Option<Vec<Member>> {
        let start = front.windows(MAGIC.len()).position(|window| window == MAGIC)?;
        Some(Input { from: &mut &front[start..] }.read_head().ok()?.1.members.to_vec())
    }

    fn encode_position(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u64_le(self.index.0);
        out.put_u64_le(self.term.0);
        out.put_i64_le(self.space.revision.0);
        out.put_i64_le(self.space.compacted.0);
        out.put_u64_le(self.space.hashes.len() as u64);
        for hash in &self.space.hashes {
            out.put_u32_le(hash.hash);
            out.put_i64_le(hash.compact_revision.0);
            out.put_i64_le(hash.hash_revision.0);
        }
        out
    }
}

fn encode_proposals(proposals: &Proposals) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u64_le(proposals.runs.len() as u64);
    for (origin, runs) in &proposals.runs {
        out.put_u64_le(origin.0);
        out.put_u64_le(runs.len() as u64);
        for run in runs {
            out.put_u64_le(run.highest);
            run.applied.iter().for_each(|word| out.put_u64_le(*word));
        }
    }
    out
}

fn section_head(tag: u8, len: u64) -> [u8; 9] {
    let mut head = [tag; 9];
    head[1..].copy_from_slice(&len.to_le_bytes());
    head
}

fn write_section(out: &mut dyn Write, tag: Tag, content: &[u8]) -> io::Result<()> {
    let head = section_head(tag as u8, content.len() as u64);
    out.write_all(&head)?;
    out.write_all(content)?;
    let crc = crc32c::crc32c_append(crc32c::crc32c(&head), content);
    out.write_all(&crc.to_le_bytes())
}

/// Why a checkpoint cannot be restored: a fault of the file or of whoever sent it.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("checkpoint cannot be read")]
    Read(#[from] io::Error),
    #[error("not a checkpoint: it begins with {found:02x?}, a checkpoint begins with {MAGIC:02x?}")]
    NotACheckpoint { found: [u8; 8] },
    #[error("checkpoint has version {found}, this server reads versions 1 to {LATEST_VERSION}")]
    Version { found: u32 },
    #[error("checkpoint has the unknown field {field}")]
    UnknownField { field: String },
    #[error("checkpoint ends within section {within}")]
    Short { within: &'static str },
    #[error("checkpoint section {section} has checksum {found:08x}, its content has {computed:08x}")]
    Checksum { section: &'static str, found: u32, computed: u32 },
    #[error("checkpoint section {section}: {reason}")]
    Content { section: &'static str, reason: String },
}

impl RestoreError {
    /// Returns whether a later release wrote the checkpoint.
    pub fn is_newer(&self) -> bool {
        matches!(self, Self::Version { found: 1.. } | Self::UnknownField { .. })
    }
}

/// A checkpoint that was read and checked from the first byte to the last.
pub(crate) struct Restored {
    pub(crate) index: LogIndex,
    pub(super) term: Term,
    pub(super) cluster: Cluster,
    pub(super) proposals: Proposals,
    pub(super) leases: LeaseTable,
    pub(super) auth: AuthStore,
    pub(super) timeline: Arc<Timeline>,
    pub(super) space: Rebuilt,
    pub(crate) has_manifest: bool,
}

impl Restored {
    pub(crate) fn checkpoint(&mut self) -> Checkpoint {
        Checkpoint {
            index: self.index,
            term: self.term,
            cluster: Arc::new(self.cluster.clone()),
            proposals: self.proposals.clone(),
            leases: self.leases.without_keys(),
            auth: Arc::new(self.auth.clone()),
            timeline: Arc::clone(&self.timeline),
            space: self.space.freeze(),
        }
    }

    pub(crate) fn feature_level(&self) -> FeatureLevel {
        self.cluster.feature_level
    }

    pub(crate) fn has_one_member(&self) -> bool {
        self.cluster.members.iter().filter(|member| member.has_started()).count() == 1
    }

    /// Like [`Self::read`], but refuses trailing data.
    pub(crate) fn read_to_end(
        from: &mut dyn Read,
        segments: Option<&Segments>,
    ) -> Result<Self, RestoreError> {
        let restored = Self::read(from, segments)?;
        if from.read(&mut [0])? != 0 {
            return Err(content(Tag::End, "trailing data".into()));
        }
        Ok(restored)
    }

    /// Reads a checkpoint. From feature level 1 on, its records are written to `segments` as they arrive.
    pub(crate) fn read(from: &mut dyn Read, segments: Option<&Segments>) -> Result<Self, RestoreError> {
        let mut restored = Self::read_front(from)?;
        let segments = segments.filter(|_| restored.feature_level() > FeatureLevel::BASE);
        restored.has_manifest = Input { from }.read_key_space(&mut restored.space, segments)?;
        Ok(restored)
    }

    /// Completes the result of [`Self::read_front`].
    pub(crate) fn with_blocks(mut self, blocks: &BlockList) -> Result<Self, RestoreError> {
        self.space.add_blocks(blocks).map_err(|reason| content(Tag::Records, reason))?;
        Ok(self)
    }

    /// Reads a checkpoint up to its key space.
    pub(crate) fn read_front(from: &mut dyn Read) -> Result<Self, RestoreError> {
        let mut input = Input { from };
        let (position, mut cluster) = input.read_head()?;
        let (index, term, mut space) = read_position(position)
            .and_then(|(index, term, space)| Ok((index, term, space?)))
            .map_err(|reason| content(Tag::Position, reason))?;
        let proposals = read_proposals(input.read_section(Tag::Proposals)?)
            .ok_or_else(|| content(Tag::Proposals, "wrong length".into()))?;
        let mut leases = LeaseTable::default();
        let mut auth = AuthStore::default();
        if cluster.feature_level > FeatureLevel::BASE {
            leases = LeaseTable::decode(&input.read_section(Tag::Leases)?)
                .ok_or_else(|| content(Tag::Leases, "invalid lease".into()))?;
            auth = AuthImage::decode(input.read_section(Tag::Auth)?)
                .map(AuthStore::import)
                .map_err(|error| content(Tag::Auth, error.to_string()))?;
        }
        let mut timeline = Arc::default();
        if cluster.feature_level >= Timeline::FEATURE_LEVEL {
            timeline = Timeline::decode(input.read_section(Tag::Timeline)?)
                .map(Arc::new)
                .map_err(|error| content(Tag::Timeline, error.to_string()))?;
        }
        if let Some(upload) = cluster.import.as_mut().and_then(|import| import.upload.as_mut()) {
            upload.parts = vec![input.read_section(Tag::Upload)?];
        }
        if cluster.standby_phase() == Some(Phase::Loading) {
            space.keep_loading();
        }
        if cluster.feature_level >= COMPRESSION_FEATURE_LEVEL {
            space.start_compressing();
        }
        Ok(Restored { index, term, cluster, proposals, leases, auth, timeline, space, has_manifest: false })
    }
}

fn content(tag: Tag, reason: String) -> RestoreError {
    RestoreError::Content { section: tag.name(), reason }
}

struct Input<'a> {
    from: &'a mut dyn Read,
}

impl Input<'_> {
    /// Reads the version, the position section and the cluster section.
    fn read_head(&mut self) -> Result<(Bytes, Cluster), RestoreError> {
        let feature_level = self.read_start()?;
        let position = self.read_section(Tag::Position)?;
        let json = self.read_section(Tag::Cluster)?;
        let mut unknown = None;
        let mut json = serde_json::Deserializer::from_slice(&json);
        let cluster = serde_ignored::deserialize(&mut json, |field| unknown = Some(field.to_string()))
            .map_err(|error| content(Tag::Cluster, error.to_string()))?;
        match unknown {
            Some(field) => Err(RestoreError::UnknownField { field }),
            None => Ok((position, Cluster { feature_level, ..cluster })),
        }
    }

    fn read_start(&mut self) -> Result<FeatureLevel, RestoreError> {
        let found = self.read_array("start")?;
        if &found != MAGIC {
            return Err(RestoreError::NotACheckpoint { found });
        }
        match u32::from_le_bytes(self.read_array("start")?) {
            version @ 1..=LATEST_VERSION => Ok(FeatureLevel(version - 1)),
            found => Err(RestoreError::Version { found }),
        }
    }

    /// Returns whether the key space is a manifest.
    fn read_key_space(
        &mut self,
        space: &mut Rebuilt,
        segments: Option<&Segments>,
    ) -> Result<bool, RestoreError> {
        let (mut records, mut bytes) = (0, 0);
        loop {
            let (tag, mut data) = self.read_any(&[Tag::Records, Tag::Packed, Tag::End, Tag::Manifest])?;
            if tag == Tag::Manifest {
                let segments =
                    segments.ok_or_else(|| content(tag, "the values are in segment files".into()))?;
                let manifest = Manifest::decode(data).map_err(|error| content(tag, error.to_string()))?;
                space.add_manifest(&manifest, segments)?;
                return Ok(true);
            }
            if tag == Tag::Packed {
                data = compression::unpack(&data)
                    .ok_or_else(|| content(tag, "cannot decompress".into()))?
                    .into();
            }
            if tag != Tag::End {
                bytes += data.len() as u64;
                records += space.add_piece(data).map_err(|reason| content(tag, reason))?;
                segments.map_or(Ok(()), |segments| space.spill(segments))?;
                continue;
            }
            let mut expected = Vec::new();
            expected.put_u64_le(records);
            expected.put_u64_le(bytes);
            if data != expected {
                return Err(content(
                    tag,
                    format!("the totals do not match the {records} records of {bytes} bytes that were read"),
                ));
            }
            return Ok(false);
        }
    }

    fn read_section(&mut self, tag: Tag) -> Result<Bytes, RestoreError> {
        self.read_any(&[tag]).map(|(_, content)| content)
    }

    /// Reads the next section, which must be one of `tags`.
    fn read_any(&mut self, tags: &[Tag]) -> Result<(Tag, Bytes), RestoreError> {
        let within = tags[0].name();
        let [number] = self.read_array(within)?;
        let tag = tags.iter().copied().find(|tag| *tag as u8 == number);
        let tag = tag.ok_or_else(|| content(tags[0], format!("found section {number} instead")))?;
        let len = u64::from_le_bytes(self.read_array(within)?);
        let mut data = Vec::with_capacity(len.min(READ_STEP_BYTES) as usize);
        if (&mut self.from).take(len).read_to_end(&mut data)? as u64 != len {
            return Err(RestoreError::Short { within });
        }
        let found = u32::from_le_bytes(self.read_array(within)?);
        let computed = crc32c::crc32c_append(crc32c::crc32c(&section_head(number, len)), &data);
        if found != computed {
            return Err(RestoreError::Checksum { section: tag.name(), found, computed });
        }
        Ok((tag, data.into()))
    }

    fn read_array<const N: usize>(&mut self, within: &'static str) -> Result<[u8; N], RestoreError> {
        let mut array = [0; N];
        match self.from.read_exact(&mut array) {
            Ok(()) => Ok(array),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(RestoreError::Short { within }),
            Err(error) => Err(error.into()),
        }
    }
}

fn read_position(mut data: Bytes) -> Result<(LogIndex, Term, Result<Rebuilt, String>), String> {
    let mut read = || -> Option<_> {
        let index = LogIndex(data.try_get_u64_le().ok()?);
        let term = Term(data.try_get_u64_le().ok()?);
        let revision = Revision(data.try_get_i64_le().ok()?);
        let compacted = Revision(data.try_get_i64_le().ok()?);
        let mut hashes = Vec::new();
        for _ in 0..data.try_get_u64_le().ok()? {
            hashes.push(HashKv {
                hash: data.try_get_u32_le().ok()?,
                compact_revision: Revision(data.try_get_i64_le().ok()?),
                hash_revision: Revision(data.try_get_i64_le().ok()?),
            });
        }
        data.is_empty().then(|| (index, term, Rebuilt::new(revision, compacted, hashes)))
    };
    read().ok_or_else(|| "wrong length".into())
}

fn read_proposals(mut data: Bytes) -> Option<Proposals> {
    let mut proposals = Proposals::default();
    for _ in 0..data.try_get_u64_le().ok()? {
        let origin = MemberId(data.try_get_u64_le().ok()?);
        let mut runs = Vec::new();
        for _ in 0..data.try_get_u64_le().ok()? {
            let highest = data.try_get_u64_le().ok()?;
            let mut applied = Box::new([0; WORDS]);
            for word in applied.iter_mut() {
                *word = data.try_get_u64_le().ok()?;
            }
            runs.push(Run { highest, applied });
        }
        proposals.runs.insert(origin, runs);
    }
    data.is_empty().then_some(proposals)
}
