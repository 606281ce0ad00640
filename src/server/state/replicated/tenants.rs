//! Finds a user's tenant, and what a tenant holds on this member.

use std::sync::Arc;

use kvorum_core::space::allowance::{SharedHistory, Usage};
use kvorum_core::space::price::LEASE_BYTES;

use super::state::State;
use crate::auth::ROOT;
use crate::tenant::Tenant;

impl State {
    /// Returns the first tenant by name whose role the user holds. Root has none, nor has any user while auth is disabled.
    pub fn tenant_of_user(&self, user: &str) -> Option<Arc<Tenant>> {
        let tenants = Some(self.tenants()).filter(|tenants| !tenants.is_empty())?;
        let auth = Some(self.auth()).filter(|auth| auth.is_enabled())?;
        let roles = auth.roles_of(user).ok().filter(|roles| roles.iter().all(|role| role != ROOT))?;
        roles.iter().find_map(|role| tenants.get(role)).cloned()
    }

    /// Returns the history that a tenant with this usage shares with others, or `None` if it is alone.
    pub fn shared_history(&self, usage: &Usage) -> Option<SharedHistory> {
        let store = self.store();
        // kube-apiserver keeps one key outside its prefix.
        let is_alone = self.tenants().iter().nth(1).is_none() && store.key_count() <= usage.keys + 1;
        (!is_alone).then(|| SharedHistory {
            store_bytes: store.size_in_use_in_bytes(),
            history_bytes: store.history_size_in_bytes(),
            history_memory_bytes: store.history_bytes(),
        })
    }

    /// Returns what a tenant holds on this member.
    pub fn tenant_usage(&self, tenant: &Tenant) -> Usage {
        let (counts, is_complete) = self.store().counts(&tenant.prefix);
        let leases = self.leases().count_of_tenant(tenant.id);
        Usage {
            keys: counts.keys,
            live_bytes: counts.live_bytes,
            history_bytes: counts.bytes - counts.live_bytes,
            leases,
            memory_bytes: counts.memory_bytes + leases * LEASE_BYTES as u64,
            history_memory_bytes: counts.history_memory_bytes,
            is_complete,
        }
    }
}
