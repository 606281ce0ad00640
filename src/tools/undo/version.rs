//! A version of a key without its value, and the keys that a command selects.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use kvorum_backup::past::KeyRange;
use kvorum_proto::mvccpb::KeyValue;
use serde::Serialize;

use crate::kubernetes::Object;

/// A put or a deletion. The remote store sends it in this encoding.
#[derive(Clone, Eq, prost::Message)]
pub struct Version {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(int64, tag = "2")]
    pub revision: i64,
    #[prost(int64, tag = "3")]
    pub create_revision: i64,
    /// 1 for the put that created the key, and 0 for a deletion.
    #[prost(int64, tag = "4")]
    pub version: i64,
    #[prost(int64, tag = "5")]
    pub lease: i64,
    /// The size of the value in bytes.
    #[prost(uint64, tag = "6")]
    pub size: u64,
    /// The SHA-256 of the value.
    #[prost(bytes = "vec", tag = "7")]
    pub digest: Vec<u8>,
    /// The value is a Kubernetes object whose deletion has begun.
    #[prost(bool, tag = "8")]
    pub is_marked: bool,
    /// The value is a Kubernetes namespace.
    #[prost(bool, tag = "9")]
    pub is_namespace: bool,
}

/// The last two fields follow from the digest, and a remote store of Kvorum 0.7 does not send them.
impl PartialEq for Version {
    fn eq(&self, other: &Self) -> bool {
        let numbers = |version: &Self| {
            (version.revision, version.create_revision, version.version, version.lease, version.size)
        };
        self.key == other.key && self.digest == other.digest && numbers(self) == numbers(other)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    Created,
    Changed,
    Deleted,
}

impl Version {
    /// Copies the key, which would otherwise keep its whole response or segment in memory.
    pub(crate) fn of(pair: &KeyValue) -> Self {
        let object = Object::parse(&pair.value).unwrap_or_default();
        Self {
            is_marked: object.is_marked,
            is_namespace: object.is_namespace,
            key: Bytes::copy_from_slice(&pair.key),
            revision: pair.mod_revision,
            create_revision: pair.create_revision,
            version: pair.version,
            lease: pair.lease,
            size: pair.value.len() as u64,
            digest: digest(&SHA256, &pair.value).as_ref().to_vec(),
        }
    }

    pub fn kind(&self) -> Kind {
        match self.version {
            0 => Kind::Deleted,
            1 => Kind::Created,
            _ => Kind::Changed,
        }
    }
}

/// One key, or all keys with a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keys {
    pub name: Vec<u8>,
    pub is_prefix: bool,
}

impl Keys {
    /// Returns whether a selected key continues the last word of the name, as `/app/config-old` does for `/app/config`.
    pub fn is_neighbor(&self, key: &[u8]) -> bool {
        self.name.last().is_some_and(u8::is_ascii_alphanumeric)
            && !matches!(key.strip_prefix(&self.name[..]), Some([] | [b'/', ..]))
    }

    pub(crate) fn range(&self) -> KeyRange {
        let start = if self.name.is_empty() { vec![0] } else { self.name.clone() };
        let end = match self.name.iter().rposition(|byte| *byte < u8::MAX) {
            _ if !self.is_prefix => Vec::new(),
            Some(index) => [&self.name[..index], &[self.name[index] + 1]].concat(),
            None => vec![0],
        };
        KeyRange { start, end }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_exactly_the_keys_with_its_prefix() {
        let names: [&[u8]; 8] = [b"\0", b"a", b"a\xff", b"a\xff\xff", b"b", b"ba", b"\xff", b"\xff\xff"];
        for name in names.into_iter().chain([&b""[..]]) {
            let range = |is_prefix| Keys { name: name.to_vec(), is_prefix }.range();
            for key in names {
                assert_eq!(range(true).contains(key), key.starts_with(name), "{name:?} {key:?}");
                assert!(name.is_empty() || range(false).contains(key) == (key == name));
            }
        }
    }
}
