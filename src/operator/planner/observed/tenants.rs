//! The tenants that the cluster stores, and the roles that could become tenants.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::auth::KeyRange;

/// Every role, with the ranges that it may write.
pub type WritableRanges = BTreeMap<String, Vec<KeyRange>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantsView {
    /// By name, if the leader has listed them.
    pub stored: Option<BTreeMap<String, StoredTenant>>,
    /// `None` if the auth store has changed since the roles were last read.
    pub roles: Option<Arc<WritableRanges>>,
    /// Why the last attempt to update the tenants failed.
    pub sync_error: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantLimits {
    pub prefix: Vec<u8>,
    pub quota_bytes: Option<u64>,
    pub history_quota_bytes: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredTenant {
    pub limits: TenantLimits,
    /// Whether the operator has set the tenant, and not `kvorumctl`.
    pub is_managed: bool,
    /// `None` while the leader is counting the keys.
    pub live_bytes: Option<u64>,
    /// The use of the tightest limit. `None` without a quota or a count.
    pub used_percent: Option<u64>,
    pub tightest_limit: String,
    /// A member has recently refused one of its writes.
    pub is_refused: bool,
}
