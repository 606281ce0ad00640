//! Streams the replicated state as an etcd snapshot.

use std::io::{self, Write};

use aws_lc_rs::digest::{Context, SHA256};
use kvorum_core::types::Revision;
use kvorum_state::apply::Checkpoint;
use kvorum_state::mvcc::StoredRecord;
use prost::Message;

use crate::bbolt::{Layout, Writer};
use crate::schema::{self, LeaseRow, MemberRow, STORAGE_VERSION, bucket, setting};

/// A snapshot whose size is known. Writing it buffers one B+tree node per level of the key space.
pub struct Export<'a> {
    state: &'a Checkpoint,
    layout: Layout,
}

impl<'a> Export<'a> {
    /// Computes the size. It reads no values, so the first bytes of even a large snapshot follow soon.
    pub fn new(state: &'a Checkpoint) -> io::Result<Self> {
        let layout = Layout::measure(&|writer| {
            state.visit_blank_records(&mut |record, value_len| {
                writer.put_blank(&row_key(record), record.body.len() + value_len)
            })?;
            finish_buckets(state, state.is_compaction_finished(), writer)
        })?;
        Ok(Self { state, layout })
    }

    /// Returns the size without the checksum.
    pub fn database_size(&self) -> u64 {
        self.layout.size()
    }

    /// Writes the database and then its checksum. Flushes `out` after each.
    pub fn write_to(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut hashing = HashingWriter { out, digest: Context::new(&SHA256) };
        self.layout.write(&mut hashing, &|writer| {
            self.state.visit_records(&mut |record| writer.put(&row_key(record), record.body))?;
            finish_buckets(self.state, self.state.is_compaction_finished(), writer)
        })?;
        hashing.flush()?;
        let checksum = hashing.digest.finish();
        out.write_all(checksum.as_ref())?;
        out.flush()
    }
}

fn row_key(record: StoredRecord<'_>) -> Vec<u8> {
    schema::encode_revision(record.main, record.sub, record.is_tombstone)
}

/// The buckets that [`finish_buckets`] writes, in its order.
pub(crate) const OTHER_BUCKETS: [&str; 9] = [
    bucket::LEASE,
    bucket::ALARM,
    bucket::AUTH,
    bucket::AUTH_USERS,
    bucket::AUTH_ROLES,
    bucket::MEMBERS,
    bucket::MEMBERS_REMOVED,
    bucket::CLUSTER,
    bucket::META,
];

/// Ends the bucket of the records, and writes all others. `StreamValidator` expects the leases next.
pub(crate) fn finish_buckets(
    state: &Checkpoint,
    is_compaction_finished: bool,
    writer: &mut Writer<'_>,
) -> io::Result<()> {
    writer.finish_bucket(bucket::KEY)?;
    // Unless lease checkpoints are enabled, etcd would renew a lease only to its stored remaining TTL.
    let leases = state.lease_ttls().map(|(id, ttl)| LeaseRow { id: id.0, ttl, remaining_ttl: 0 });
    write_bucket(writer, bucket::LEASE, leases.map(|row| (row.id.to_be_bytes(), row.encode_to_vec())))?;
    let alarms = state.alarms().into_iter().map(|alarm| (schema::encode_alarm(alarm), Vec::new()));
    write_bucket(writer, bucket::ALARM, alarms)?;
    write_auth(state, writer)?;
    write_members(state, writer)?;
    // etcd sets the cluster version after its first election. A stored one would keep older releases from starting.
    writer.finish_bucket(bucket::CLUSTER)?;
    write_meta(state, is_compaction_finished, writer)
}

fn write_auth(state: &Checkpoint, writer: &mut Writer<'_>) -> io::Result<()> {
    let auth = state.export_auth();
    writer.put(setting::AUTH_ENABLED, &[auth.enabled.into()])?;
    writer.put(setting::AUTH_REVISION, &auth.revision.to_be_bytes())?;
    writer.finish_bucket(bucket::AUTH)?;
    write_bucket(
        writer,
        bucket::AUTH_USERS,
        auth.users.iter().map(|user| (&user.name, user.encode_to_vec())),
    )?;
    write_bucket(writer, bucket::AUTH_ROLES, auth.roles.iter().map(|role| (&role.name, role.encode_to_vec())))
}

fn write_members(state: &Checkpoint, writer: &mut Writer<'_>) -> io::Result<()> {
    let mut rows = Vec::new();
    for member in state.members().to_vec() {
        rows.push((member.id.to_string(), serde_json::to_vec(&MemberRow::from(member))?));
    }
    write_bucket(writer, bucket::MEMBERS, rows)?;
    let removed = state.members().removed().map(|id| (id.to_string(), b"removed".to_vec()));
    write_bucket(writer, bucket::MEMBERS_REMOVED, removed)
}

fn write_meta(state: &Checkpoint, is_compaction_finished: bool, writer: &mut Writer<'_>) -> io::Result<()> {
    let (index, term) = state.position();
    let conf_state = serde_json::json!({
        "voters": state.members().voters().map(|member| member.id).collect::<Vec<_>>(),
        "learners": state.members().learners().map(|member| member.id).collect::<Vec<_>>(),
        "auto_leave": false,
    });
    let mut rows = vec![
        (setting::CONF_STATE, conf_state.to_string().into_bytes()),
        (setting::CONSISTENT_INDEX, index.0.to_be_bytes().to_vec()),
        (setting::STORAGE_VERSION, STORAGE_VERSION.into()),
        (setting::TERM, term.0.to_be_bytes().to_vec()),
    ];
    if state.compacted_revision() >= Revision(0) {
        let compacted = schema::encode_revision(state.compacted_revision(), 0, false);
        // etcd resumes a compaction that is scheduled but not finished.
        rows.extend(is_compaction_finished.then(|| (setting::FINISHED_COMPACTION, compacted.clone())));
        rows.push((setting::SCHEDULED_COMPACTION, compacted));
    }
    write_bucket(writer, bucket::META, rows)
}

/// Sorts the rows in memory and writes them.
fn write_bucket<K: AsRef<[u8]> + Ord>(
    writer: &mut Writer<'_>,
    name: &'static str,
    rows: impl IntoIterator<Item = (K, Vec<u8>)>,
) -> io::Result<()> {
    let mut rows = Vec::from_iter(rows);
    rows.sort_unstable();
    rows.iter().try_for_each(|(key, value)| writer.put(key.as_ref(), value))?;
    writer.finish_bucket(name)
}

struct HashingWriter<'a> {
    out: &'a mut dyn Write,
    digest: Context,
}

impl Write for HashingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.out.write(bytes)?;
        self.digest.update(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
