//! Decodes an etcd database into replicated state.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Buf;
use kvorum_core::membership::Member;
use kvorum_core::types::{LeaseId, MemberId, Revision};
use kvorum_proto::mvccpb::KeyValue;
use kvorum_state::apply::{Image, ImageBuilder};
use kvorum_state::auth::AuthImage;
use kvorum_state::mvcc::StoredRecord;
use kvorum_storage::segments::Segments;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};

use crate::bbolt::{Bucket, Database};
use crate::schema::{self, ConfState, LeaseRow, MemberRow, bucket, invalid_row, setting};
use crate::{Error, Progress, Source};

/// A bump may not exceed this revision, so that later writes cannot overflow.
const BUMPED_REVISION_MAX: i64 = 1 << 62;

/// The validated contents of an etcd database.
pub struct Snapshot {
    pub image: Image,
    /// A hash of everything in `image`. It is the same before and after `etcdutl snapshot restore`.
    /// Members of different releases compare it, so its definition must not change.
    pub fingerprint: u64,
    pub members: Vec<Member>,
    /// The last Raft entry that was applied to the database.
    pub consistent_index: u64,
}

/// Reads a database without checking its SHA-256. If `bump` is not 0, adds it to the revision and compacts there.
pub fn load(source: &dyn Source, bump: u64, progress: Progress<'_>) -> Result<Snapshot, Error> {
    load_into(source, bump, None, progress)
}

/// Like [`load`], but writes the values to `segments`, if given, instead of keeping them in memory.
pub(crate) fn load_into(
    source: &dyn Source,
    bump: u64,
    segments: Option<&Segments>,
    progress: Progress<'_>,
) -> Result<Snapshot, Error> {
    let mut reader = Reader::open(source, Some(Context::new(&SHA256)), progress)?;
    let (compacted, consistent_index) = reader.read_meta()?;
    let members = reader.read_members()?;
    let mut image = reader.read_keys(compacted, bump, segments)?;
    reader.read_leases(|row| image.add_lease(LeaseId(row.id), row.ttl, row.remaining_ttl))?;
    let mut alarms = Vec::new();
    reader.decode(bucket::ALARM, |key, _| {
        Message::decode(key).ok().map(|row| alarms.extend(schema::decode_alarm(row)))
    })?;
    let image = image.finish(reader.read_auth()?, alarms);
    let fingerprint = reader.fingerprint(image.store().compacted_revision());
    Ok(Snapshot { image, fingerprint, members, consistent_index })
}

/// How far the database in an etcd data directory has applied the Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    pub index: u64,
    pub members: Vec<Member>,
    /// The length of the file without its preallocated end.
    pub size_bytes: u64,
    /// A new cluster has none yet.
    pub cluster_version: Option<String>,
}

pub(crate) fn read_applied(source: &dyn Source, progress: Progress<'_>) -> Result<Applied, Error> {
    let mut reader = Reader::open(source, None, progress)?;
    let (_, index) = reader.read_meta()?;
    let mut cluster_version = None;
    if reader.buckets.contains_key(bucket::CLUSTER.as_bytes()) {
        reader.scan(bucket::CLUSTER, |key, value| {
            if key == b"clusterVersion" {
                cluster_version = Some(String::from_utf8_lossy(value).into_owned());
            }
            Ok(())
        })?;
    }
    Ok(Applied {
        index,
        members: reader.read_members()?,
        size_bytes: reader.database.size(),
        cluster_version,
    })
}

/// Returns the revision and [`Snapshot::fingerprint`] without keeping the records. Reads in the order of [`load`].
pub(crate) fn read_fingerprint(source: &dyn Source, progress: Progress<'_>) -> Result<(i64, u64), Error> {
    let mut reader = Reader::open(source, Some(Context::new(&SHA256)), progress)?;
    let (compacted, _) = reader.read_meta()?;
    let mut revision = compacted.0.max(1);
    reader.decode(bucket::KEY, |key, value| {
        schema::decode_record(key, value).map(|record| revision = revision.max(record.main.0))
    })?;
    reader.read_leases(drop)?;
    reader.scan(bucket::ALARM, |_, _| Ok(()))?;
    reader.read_auth()?;
    Ok((revision, reader.fingerprint(compacted)))
}

/// What a snapshot holds besides its records.
pub struct Summary {
    /// The revision of the store. A compaction may have removed the records at that revision.
    pub revision: i64,
    /// -1 if the store was never compacted.
    pub compacted: i64,
    /// The granted TTL in seconds, by lease ID.
    pub leases: BTreeMap<i64, i64>,
    pub auth: AuthImage,
}

pub(crate) fn read_compacted(source: &dyn Source, progress: Progress<'_>) -> Result<i64, Error> {
    let (Revision(compacted), _) = Reader::open(source, None, progress)?.read_meta()?;
    Ok(compacted)
}

/// Visits the records of a database in revision order, without keeping them.
pub(crate) fn scan_records(
    source: &dyn Source,
    mut visit: impl FnMut(StoredRecord<'_>) -> Result<(), Error>,
    progress: Progress<'_>,
) -> Result<Summary, Error> {
    let mut reader = Reader::open(source, None, progress)?;
    let (Revision(compacted), _) = reader.read_meta()?;
    let mut leases = BTreeMap::new();
    reader.read_leases(|row| leases.extend([(row.id, row.ttl)]))?;
    let auth = reader.read_auth()?;
    let mut revision = compacted.max(1);
    reader.scan(bucket::KEY, |key, value| {
        let record = schema::decode_record(key, value).ok_or_else(|| invalid_row(bucket::KEY, key))?;
        revision = revision.max(record.main.0);
        visit(record)
    })?;
    Ok(Summary { revision, compacted, leases, auth })
}

/// Runs [`scan_records`] and validates each record as an import does. It keeps the keys in memory, but no values.
pub(crate) fn validate_records(
    source: &dyn Source,
    mut visit: impl FnMut(StoredRecord<'_>, &KeyValue),
    progress: Progress<'_>,
) -> Result<Summary, Error> {
    let compacted = Revision(read_compacted(source, &|_, _| {})?);
    let mut image = ImageBuilder::new(compacted).map_err(Error::Damaged)?;
    let validate = |record: StoredRecord<'_>| {
        let pair = decode_without_value(record)?;
        visit(record, &pair);
        image.push(StoredRecord { body: &pair.encode_to_vec(), ..record }).map_err(Error::Damaged)
    };
    scan_records(source, validate, progress)
}

/// Skips the value, which `KeyValue::decode` would copy.
pub(crate) fn decode_without_value(record: StoredRecord<'_>) -> Result<KeyValue, Error> {
    const VALUE_FIELD: (u32, WireType) = (5, WireType::LengthDelimited);
    let (mut pair, mut rest) = (KeyValue::default(), record.body);
    while !rest.is_empty() {
        let decoded = decode_key(&mut rest).and_then(|field @ (tag, kind)| match field {
            VALUE_FIELD => skip_field(kind, tag, &mut rest, DecodeContext::default()),
            _ => pair.merge_field(tag, kind, &mut rest, DecodeContext::default()),
        });
        decoded.map_err(|error| {
            Error::Damaged(format!("revision {} does not hold a key-value: {error}", record.main))
        })?;
    }
    Ok(pair)
}

struct Reader<'a> {
    database: Database<'a>,
    buckets: BTreeMap<Vec<u8>, Bucket>,
    /// The fingerprint so far, if one is needed.
    digest: Option<Context>,
    /// The voters in Raft's configuration. Set by [`Self::read_meta`].
    voters: Vec<MemberId>,
}

impl<'a> Reader<'a> {
    fn open(source: &'a dyn Source, digest: Option<Context>, progress: Progress<'a>) -> Result<Self, Error> {
        let mut database = Database::open(source, progress)?;
        let buckets = database.buckets()?;
        if [bucket::KEY, bucket::META].iter().any(|name| !buckets.contains_key(name.as_bytes())) {
            return Err(Error::NotASnapshot);
        }
        Ok(Reader { database, buckets, digest, voters: Vec::new() })
    }

    fn fingerprint(self, compacted: Revision) -> u64 {
        self.digest.map_or(0, |mut digest| {
            digest.update(&compacted.0.to_be_bytes());
            digest.finish().as_ref().get_u64()
        })
    }

    /// etcd before 3.5.20 did not update the row of a learner that it promoted, so Raft's configuration decides.
    fn read_members(&mut self) -> Result<Vec<Member>, Error> {
        let mut members: Vec<Member> = Vec::new();
        self.decode(bucket::MEMBERS, |_, value| {
            serde_json::from_slice::<MemberRow>(value).ok().map(|row| members.push(row.into()))
        })?;
        members.iter_mut().for_each(|member| member.is_learner &= !self.voters.contains(&member.id));
        Ok(members)
    }

    /// Returns the compacted revision and the consistent index.
    fn read_meta(&mut self) -> Result<(Revision, u64), Error> {
        let (mut compacted, mut index, mut version) = (Revision(-1), 0, String::new());
        let mut conf_state: Option<ConfState> = None;
        self.decode(bucket::META, |key, value| {
            match key {
                // An unfinished compaction may have deleted any part of the history below its revision.
                setting::SCHEDULED_COMPACTION | setting::FINISHED_COMPACTION => {
                    compacted = compacted.max(schema::decode_record(value, &[])?.main);
                }
                setting::CONSISTENT_INDEX => index = u64::from_be_bytes(value.try_into().ok()?),
                setting::CONF_STATE => conf_state = serde_json::from_slice(value).ok(),
                setting::STORAGE_VERSION => version = String::from_utf8(value.to_vec()).ok()?,
                _ => {}
            }
            Some(())
        })?;
        if !schema::is_supported_version(&version) {
            return Err(Error::UnsupportedVersion(version));
        }
        self.voters = conf_state.and_then(|state| state.voters).unwrap_or_default();
        Ok((compacted, index))
    }

    fn read_keys(
        &mut self,
        compacted: Revision,
        bump: u64,
        segments: Option<&Segments>,
    ) -> Result<ImageBuilder, Error> {
        let mut image = ImageBuilder::new(compacted).map_err(Error::Damaged)?;
        let mut latest = compacted.max(Revision(0));
        self.scan(bucket::KEY, |key, value| {
            let record = schema::decode_record(key, value).ok_or_else(|| invalid_row(bucket::KEY, key))?;
            latest = latest.max(record.main);
            image.push(record).map_err(Error::Damaged)?;
            segments.map_or(Ok(()), |segments| image.spill(segments)).map_err(Error::Spill)
        })?;
        if bump > 0 {
            let max = (BUMPED_REVISION_MAX - latest.0).max(0);
            let amount = i64::try_from(bump).ok().filter(|amount| *amount <= max);
            let bumped = Revision(latest.0 + amount.ok_or(Error::BumpTooLarge { bump, max })?);
            image.bump_to(bumped).map_err(Error::Damaged)?;
            hash_row(&mut self.digest, bucket::KEY, &schema::encode_revision(bumped, 0, false), &[]);
        }
        Ok(image)
    }

    fn read_leases(&mut self, mut add: impl FnMut(LeaseRow)) -> Result<(), Error> {
        self.decode(bucket::LEASE, |key, value| {
            LeaseRow::decode(value)
                .ok()
                .filter(|row| row.id != 0 && key == row.id.to_be_bytes())
                .map(&mut add)
        })
    }

    fn read_auth(&mut self) -> Result<AuthImage, Error> {
        let mut auth = AuthImage::default();
        self.decode(bucket::AUTH, |key, value| {
            // An unknown row may be a damaged `authEnabled`, and ignoring it would disable authentication.
            match (key, value) {
                (setting::AUTH_ENABLED, [enabled @ (0 | 1)]) => auth.enabled = *enabled == 1,
                (setting::AUTH_REVISION, _) => auth.revision = u64::from_be_bytes(value.try_into().ok()?),
                _ => return None,
            }
            Some(())
        })?;
        self.decode(bucket::AUTH_USERS, |name, value| {
            auth.users.push(Message::decode(value).ok()?);
            (auth.users.last()?.name == name).then_some(())
        })?;
        self.decode(bucket::AUTH_ROLES, |name, value| {
            auth.roles.push(Message::decode(value).ok()?);
            (auth.roles.last()?.name == name).then_some(())
        })?;
        Ok(auth)
    }

    /// Scans a bucket with a function that returns `None` for an invalid row.
    fn decode(
        &mut self,
        name: &str,
        mut decode: impl FnMut(&[u8], &[u8]) -> Option<()>,
    ) -> Result<(), Error> {
        self.scan(name, |key, value| decode(key, value).ok_or_else(|| invalid_row(name, key)))
    }

    /// Visits the rows of a bucket and adds them to the fingerprint.
    fn scan(
        &mut self,
        name: &str,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let bucket = self.buckets.remove(name.as_bytes());
        let bucket = bucket.ok_or_else(|| Error::Damaged(format!("bucket {name:?} is missing")))?;
        let is_rewritten_by_etcdutl = matches!(name, bucket::META | bucket::MEMBERS);
        self.database.scan(bucket, &mut |key, value| {
            if !is_rewritten_by_etcdutl {
                hash_row(&mut self.digest, name, key, value);
            }
            visit(key, value)
        })
    }
}

fn hash_row(digest: &mut Option<Context>, bucket: &str, key: &[u8], value: &[u8]) {
    let Some(digest) = digest else { return };
    for part in [bucket.as_bytes(), key, value] {
        digest.update(&(part.len() as u64).to_be_bytes());
        digest.update(part);
    }
}
