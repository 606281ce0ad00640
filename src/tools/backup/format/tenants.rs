//! The tenants' limits in a backup's manifest. etcd's snapshot format has no place for them.
//!
//! | `tenantLimits` | Meaning |
//! |---|---|
//! | Absent | Unknown, unless the cluster was below feature level 4 and so had no tenants |
//! | Empty | The cluster had no tenants |
//! | Hexadecimal | A [`Table`], compressed with zstd, and then encrypted if the backup is |

use kvorum_proto::kvorumpb::Tenant;
use prost::Message;

use super::COMPRESSION_LEVEL;
use super::layout::{self, DOCUMENT_BYTES_MAX, Manifest, short_digest};
use crate::encryption::{Identities, Keys};

/// 1,000 tenants with the longest names and prefixes take 800 kB.
const TABLE_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Table {
    /// Ordered by name.
    #[prost(message, repeated, tag = "1")]
    pub tenants: Vec<Tenant>,
}

/// Returns whether the cluster may have had limits that the backup lacks. Leaderships need the same feature level.
pub(crate) fn are_unknown(manifest: &Manifest) -> bool {
    manifest.tenant_limits.is_none() && manifest.leaderships.is_some() && !manifest.has_rules
}

/// Returns whether the backup holds at least one tenant. It needs no private key.
pub(crate) fn are_held(manifest: &Manifest) -> bool {
    manifest.tenant_limits.as_ref().is_some_and(|text| !text.is_empty())
}

impl Table {
    /// Adds the limits to a manifest that is otherwise complete, unless readers would then refuse its size.
    pub(crate) fn record(&self, manifest: &mut Manifest, keys: &Keys) {
        manifest.tenant_limits_digest = self.digest(manifest, keys);
        manifest.tenant_limits = self.pack(keys);
        if layout::encode(&*manifest).len() as u64 > DOCUMENT_BYTES_MAX {
            manifest.tenant_limits = None;
        }
    }

    fn pack(&self, keys: &Keys) -> Option<String> {
        if self.tenants.is_empty() {
            return Some(String::new());
        }
        let packed = zstd::bulk::compress(&self.encode_to_vec(), COMPRESSION_LEVEL).ok()?;
        Some(match keys.encryptor() {
            Some(encryptor) => hex::encode(encryptor.recipients.encrypt(&packed)),
            None => hex::encode(packed),
        })
    }

    /// Returns the limits that a restore can set, or `None` if they are damaged or no key decrypts them.
    pub(crate) fn unpack(manifest: &Manifest, identities: &Identities) -> Option<Self> {
        if !are_held(manifest) {
            return Some(Self::default());
        }
        let mut packed = hex::decode(manifest.tenant_limits.as_ref()?).ok()?;
        if manifest.is_encrypted() {
            packed = identities.decrypt_all(&manifest.info.name, &packed).ok()?.ok()?;
        }
        let encoded = zstd::bulk::decompress(&packed, TABLE_BYTES_MAX).ok()?;
        // age has authenticated an encrypted table.
        let is_intact = manifest.is_encrypted() || manifest.tenant_limits_digest == short_digest(&encoded);
        Self::decode(&encoded[..]).ok().filter(|_| is_intact)
    }

    /// Returns whether a new backup would record the same limits. It needs no private key.
    pub(crate) fn matches(&self, manifest: &Manifest, keys: &Keys) -> bool {
        self.digest(manifest, keys) == manifest.tenant_limits_digest
    }

    fn digest(&self, manifest: &Manifest, keys: &Keys) -> String {
        match keys.digest_key().filter(|_| manifest.is_encrypted()) {
            _ if self.tenants.is_empty() => String::new(),
            Some(key) => hex::encode(&key.of_record(&self.encode_to_vec()).as_ref()[..8]),
            None => short_digest(&self.encode_to_vec()),
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_core::tenant::TENANTS_MAX;

    use super::*;
    use crate::format::layout::Encryption;

    fn full_table(prefix_bytes: usize) -> Table {
        let tenant = |number: usize| Tenant {
            name: format!("{number:0224}{:032x}", rand::random::<u128>()),
            prefix: (0..prefix_bytes).map(|_| rand::random::<u8>()).collect(),
            quota_bytes: Some(1 << 60),
            ..Default::default()
        };
        Table { tenants: (0..TENANTS_MAX).map(tenant).collect() }
    }

    #[test]
    fn a_full_table_is_kept_and_encrypted_with_its_backup() {
        let table = full_table(256);
        for keys in [Keys::default(), crate::encryption::tests::keys()] {
            let encryption = keys.encrypts().then_some(Encryption::Age);
            let mut manifest = Manifest { encryption, ..Default::default() };
            table.record(&mut manifest, &keys);
            assert_eq!(Table::unpack(&manifest, &keys.identities).as_ref(), Some(&table));
            assert_eq!(Table::unpack(&manifest, &Identities::default()).is_none(), keys.encrypts());
            assert_eq!(table.matches(&manifest, &Keys::default()), !keys.encrypts());
            assert!(table.matches(&manifest, &keys) && !Table::default().matches(&manifest, &keys));
        }
    }

    #[test]
    fn an_oversized_table_is_left_out_and_causes_no_further_backups() {
        let table = full_table(512);
        let mut manifest = Manifest::default();
        table.record(&mut manifest, &Keys::default());
        assert!(manifest.tenant_limits.is_none() && table.matches(&manifest, &Keys::default()));
    }
}
