//! The replicated table of tenants. A change makes a new version that shares the unchanged entries.

use std::sync::Arc;

use kvorum_core::tenant::{QUOTA_BYTES_MAX, TENANTS_MAX, overlap};
use kvorum_core::types::LogIndex;
pub use kvorum_proto::kvorumpb::Tenant as Settings;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::auth::ROOT;

const NAME_BYTES_MAX: usize = 256;
const PREFIX_BYTES_MAX: usize = 512;

/// Why a tenant was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("{0}")]
    Invalid(String),
    #[error("tenant {0:?} does not exist; kvorumctl tenant list shows the tenants")]
    NotFound(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenant {
    /// The log index at which the tenant was created. Its leases refer to it.
    pub id: u64,
    pub name: String,
    pub prefix: Vec<u8>,
    pub quota_bytes: Option<u64>,
    history_quota_bytes: Option<u64>,
    /// The operator has set the tenant, and sets it again after the restore of a snapshot.
    pub managed: bool,
}

impl Tenant {
    pub fn history_quota_bytes(&self) -> Option<u64> {
        self.history_quota_bytes.or(self.quota_bytes)
    }

    pub fn settings(&self) -> Settings {
        let Tenant { name, prefix, quota_bytes, history_quota_bytes, managed, .. } = self.clone();
        Settings { name, prefix: prefix.into(), quota_bytes, history_quota_bytes, managed }
    }

    /// Refuses a name that no tenant can have. An error may quote any other name.
    pub fn check_name(name: &str) -> Result<(), Refusal> {
        Err(Refusal::Invalid(if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            format!("tenant name has {} bytes; use a role's name of 1 to {NAME_BYTES_MAX} bytes", name.len())
        } else if name.contains(char::is_control) {
            format!("tenant name {name:?} has a control character; use a role without one")
        } else if name == ROOT {
            format!("tenant name is {ROOT:?}, but that role cannot be limited; use another role")
        } else {
            return Ok(());
        }))
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tenants {
    by_name: Vec<Arc<Tenant>>,
    by_prefix: Vec<Arc<Tenant>>,
}

impl Tenants {
    fn new(mut by_name: Vec<Arc<Tenant>>) -> Self {
        by_name.sort_by(|a, b| a.name.cmp(&b.name));
        let mut by_prefix = by_name.clone();
        by_prefix.sort_by(|a, b| a.prefix.cmp(&b.prefix));
        Tenants { by_name, by_prefix }
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// Returns the tenants in order of name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Tenant>> {
        self.by_name.iter()
    }

    pub fn get(&self, name: &str) -> Option<&Arc<Tenant>> {
        self.by_name.get(self.by_name.binary_search_by(|tenant| tenant.name.as_str().cmp(name)).ok()?)
    }

    /// Prefixes do not overlap, so only the last one that sorts before the key can match.
    pub fn of_key(&self, key: &[u8]) -> Option<&Arc<Tenant>> {
        let end = self.by_prefix.partition_point(|tenant| *tenant.prefix <= *key);
        self.by_prefix[..end].last().filter(|tenant| key.starts_with(&tenant.prefix))
    }

    /// Returns the prefixes in order.
    pub(crate) fn prefixes(&self) -> impl Iterator<Item = &[u8]> {
        self.by_prefix.iter().map(|tenant| &tenant.prefix[..])
    }

    /// Returns the table after the entry at `index` has set a tenant.
    pub(crate) fn with(&self, settings: Settings, index: LogIndex) -> Result<Self, Refusal> {
        Tenant::check_name(&settings.name)?;
        self.check(&settings)
            .map_err(|problem| Refusal::Invalid(format!("tenant {:?}: {problem}", settings.name)))?;
        let Settings { name, prefix, quota_bytes, history_quota_bytes, managed } = settings;
        let id = self.get(&name).map_or(index.0, |tenant| tenant.id);
        let mut tenants: Vec<_> = self.others(&name).cloned().collect();
        tenants.push(Arc::new(Tenant {
            id,
            name,
            prefix: prefix.to_vec(),
            quota_bytes,
            history_quota_bytes,
            managed,
        }));
        Ok(Self::new(tenants))
    }

    pub(crate) fn without(&self, name: &str) -> Result<Self, Refusal> {
        Tenant::check_name(name)?;
        self.get(name).ok_or_else(|| Refusal::NotFound(name.to_owned()))?;
        Ok(Self::new(self.others(name).cloned().collect()))
    }

    fn others(&self, name: &str) -> impl Iterator<Item = &Arc<Tenant>> {
        self.iter().filter(move |tenant| tenant.name != name)
    }

    fn check(&self, settings: &Settings) -> Result<(), String> {
        let Settings { name, prefix, quota_bytes, history_quota_bytes, .. } = settings;
        if !(1..=PREFIX_BYTES_MAX).contains(&prefix.len()) {
            return Err(format!("prefix has {} bytes; use 1 to {PREFIX_BYTES_MAX}", prefix.len()));
        }
        for (field, bytes) in [("quota", quota_bytes), ("history quota", history_quota_bytes)] {
            if let Some(bytes) = bytes.filter(|bytes| !(1..=QUOTA_BYTES_MAX).contains(bytes)) {
                return Err(format!("{field} is {bytes} bytes; use 1 byte to 1 EiB, or leave it out"));
            }
        }
        if quota_bytes.is_none() && history_quota_bytes.is_some() {
            return Err("history quota is set without a quota; set both".to_owned());
        }
        if let Some(other) = self.others(name).find(|other| overlap(&other.prefix, prefix)) {
            return Err(format!(
                "prefix \"{}\" overlaps prefix \"{}\" of tenant {:?}; choose another prefix or remove that tenant",
                prefix.escape_ascii(),
                other.prefix.escape_ascii(),
                other.name
            ));
        }
        if self.others(name).count() >= TENANTS_MAX {
            return Err(format!(
                "the cluster already has {TENANTS_MAX} tenants, which is the limit; remove one first"
            ));
        }
        Ok(())
    }

    pub(crate) fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.iter().map(Arc::as_ref))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<Self>, D::Error> {
        Ok(Arc::new(Self::new(Vec::<Tenant>::deserialize(from)?.into_iter().map(Arc::new).collect())))
    }
}
