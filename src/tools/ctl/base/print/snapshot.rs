//! Prints the status and hash of a snapshot file in etcdutl's formats.

use std::fmt::Display;

use serde::Serialize;

use super::fields::Fields;
use super::{Format, Printed, Printer, json, simple, table};
use crate::base::text;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status<'a> {
    hash: u32,
    revision: i64,
    total_key: u64,
    total_size: u64,
    version: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Hash {
    hash: u32,
    hash_revision: i64,
    compact_revision: i64,
}

impl Printer {
    pub(crate) fn snapshot_status(&self, status: &kvorum_snapshot::Status) -> Printed {
        let kvorum_snapshot::Status { hash, revision, total_keys, total_size, ref version } = *status;
        self.record(
            Status { hash, revision, total_key: total_keys, total_size, version },
            &[
                ("Hash", &hash),
                ("Revision", &revision),
                ("Keys", &total_keys),
                ("Size", &total_size),
                ("Version", version),
            ],
            &[
                ("HASH", &format!("{hash:x}")),
                ("REVISION", &revision),
                ("TOTAL KEYS", &total_keys),
                ("TOTAL SIZE", &text::bytes(total_size)),
                ("VERSION", version),
            ],
        )
    }

    pub(crate) fn snapshot_hash(&self, hash: u32, hash_revision: i64, compact_revision: i64) -> Printed {
        self.record(
            Hash { hash, hash_revision, compact_revision },
            &[("Hash", &hash), ("Hash revision", &hash_revision), ("Compact revision", &compact_revision)],
            &[("HASH", &hash), ("HASH REVISION", &hash_revision), ("COMPACT REVISION", &compact_revision)],
        )
    }

    fn record(
        &self,
        object: impl Serialize,
        fields: &[(&str, &dyn Display)],
        columns: &[(&str, &dyn Display)],
    ) -> Printed {
        let (titles, row): (Vec<_>, Vec<_>) =
            columns.iter().map(|(title, cell)| (*title, cell.to_string())).unzip();
        match self.format {
            Format::Simple => Ok(simple::rows(&[row])),
            Format::Table => Ok(table::draw(&titles, &[row])),
            Format::Json => Ok(json::line(&object)),
            Format::Fields => {
                let mut out = Fields::new(false);
                fields.iter().for_each(|(name, value)| out.field(name, value));
                Ok(out.done())
            }
            Format::Protobuf => Err(self.unsupported()),
        }
    }
}
