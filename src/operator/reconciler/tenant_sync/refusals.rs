//! Notices that a tenant is being refused, from the counters of the members. A tenant can be refused far below its quota,
//! if its writes are large.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use kvorum_proto::kvorumpb::TenantListResponse;

/// Outlasts the backoff of a client that retries.
const RECENT: SignedDuration = SignedDuration::from_mins(2);

#[derive(Default)]
pub(super) struct Refusals {
    /// By member ID and tenant.
    counters: BTreeMap<(u64, String), u64>,
    /// When a counter of the tenant last rose.
    recent: BTreeMap<String, Timestamp>,
}

impl Refusals {
    /// A counter that is seen for the first time shows nothing, because its refusals may be old.
    pub(super) fn update<'a>(&mut self, lists: impl Iterator<Item = &'a TenantListResponse>, now: Timestamp) {
        let before = std::mem::take(&mut self.counters);
        for list in lists {
            let member = list.header.unwrap_or_default().member_id;
            for (tenant, refused) in
                list.tenants.iter().filter_map(|status| Some((status.tenant.as_ref()?, status.refused)))
            {
                let key = (member, tenant.name.clone());
                if before.get(&key).is_some_and(|last| refused > *last) {
                    self.recent.insert(tenant.name.clone(), now);
                }
                self.counters.insert(key, refused);
            }
        }
        self.recent.retain(|_, time| now.duration_since(*time).abs() < RECENT);
    }

    pub(super) fn is_recent(&self, tenant: &str) -> bool {
        self.recent.contains_key(tenant)
    }
}

#[cfg(test)]
mod tests {
    use kvorum_proto::etcdserverpb::ResponseHeader;
    use kvorum_proto::kvorumpb::{Tenant, TenantStatus};

    use super::*;

    #[test]
    fn only_a_counter_that_has_just_risen_counts() {
        let mut refusals = Refusals::default();
        let mut is_refused = |second, counters: [u64; 2]| {
            let lists = Vec::from_iter((0..).zip(counters).map(|(member_id, refused)| {
                let tenant = Some(Tenant { name: "a".into(), ..Default::default() });
                let header = Some(ResponseHeader { member_id, ..Default::default() });
                TenantListResponse {
                    header,
                    tenants: vec![TenantStatus { tenant, refused, ..Default::default() }],
                }
            }));
            refusals.update(lists.iter(), Timestamp::from_second(second).unwrap());
            refusals.is_recent("a")
        };
        assert!(!is_refused(0, [5, 0]) && !is_refused(10, [0, 0]));
        assert!(is_refused(20, [0, 1]) && is_refused(130, [0, 1]) && !is_refused(150, [0, 1]));
    }
}
