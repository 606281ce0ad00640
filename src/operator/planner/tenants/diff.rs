//! Computes the requests that make the stored tenants match `spec.tenants`.
//!
//! Prefixes must not overlap, so roles claim theirs in this order, and a role that comes too late is reported:
//!
//! 1. Listed roles.
//! 2. Unlisted tenants that were set with `kvorumctl`. One is removed only if a listed role gets an overlapping prefix.
//! 3. Roles that `defaults` adopts.
//!
//! Within a group, existing tenants come first, so that a new role takes no limit away. Longer prefixes come next,
//! so that one role with access to `/` does not keep out all others.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use kvorum_api::{TenantDefaults, TenantsSpec};
use kvorum_core::tenant::{TENANTS_MAX, format_size, overlap, parse_size, with_grace};

use crate::auth::ROOT;
use crate::observed::auth::KeyRange;
use crate::observed::tenants::{StoredTenant, TenantLimits, WritableRanges};

type Stored = BTreeMap<String, StoredTenant>;

/// One request to the Tenants service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Set { name: String, limits: TenantLimits },
    Remove { name: String },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Set { name, .. } => write!(f, "set tenant {name:?}"),
            Self::Remove { name } => write!(f, "remove tenant {name:?}"),
        }
    }
}

#[derive(Debug, Default)]
pub struct Diff {
    /// In the order in which to apply them.
    pub changes: Vec<Change>,
    /// A default quota waits until its tenant's size is known.
    pub(super) is_measuring: bool,
    /// Why listed roles do not get their limits.
    pub(super) errors: Vec<String>,
    /// Why other roles do not get the defaults.
    pub(super) warnings: Vec<String>,
}

struct Candidate<'a> {
    name: &'a str,
    limits: TenantLimits,
    is_listed: bool,
}

pub fn diff(spec: &TenantsSpec, roles: &WritableRanges, stored: &Stored) -> Diff {
    let mut diff = Diff::default();
    let is_listed = |name: &str| spec.roles.iter().any(|role| role.name == name);
    let manual = stored.iter().filter(|(name, tenant)| !tenant.is_managed && !is_listed(name));
    let mut desired: BTreeMap<_, _> =
        manual.map(|(name, tenant)| (name.as_str(), tenant.limits.clone())).collect();
    let mut candidates = diff.listed(spec, roles, stored);
    if let Some(defaults) = &spec.defaults {
        let unlisted = roles
            .iter()
            .filter(|(name, _)| *name != ROOT && !is_listed(name) && !desired.contains_key(name.as_str()));
        candidates.extend(
            unlisted.filter_map(|(name, ranges)| diff.adopt(defaults, name, ranges, stored.get(name))),
        );
    }
    candidates.sort_by_key(|Candidate { name, limits, is_listed }| {
        let exists = stored.get(*name).is_some_and(|tenant| tenant.limits.prefix == limits.prefix);
        Reverse((*is_listed, exists, limits.prefix.len()))
    });
    let mut sets = Vec::new();
    for Candidate { name, limits, is_listed: has_priority } in candidates {
        let displaces =
            |other: &str, prefix: &[u8]| has_priority && overlap(&limits.prefix, prefix) && !is_listed(other);
        let staying = desired.iter().filter(|(other, theirs)| !displaces(other, &theirs.prefix));
        if let Some(problem) = conflict(name, &limits.prefix, staying) {
            if has_priority { &mut diff.errors } else { &mut diff.warnings }.push(problem);
            // A rejected change of the prefix leaves the tenant as it is.
            let kept = stored
                .get(name)
                .filter(|tenant| conflict(name, &tenant.limits.prefix, desired.iter()).is_none());
            desired.extend(kept.map(|tenant| (name, tenant.limits.clone())));
            continue;
        }
        if stored.get(name).is_none_or(|tenant| !tenant.is_managed || tenant.limits != limits) {
            sets.push(Change::Set { name: name.to_owned(), limits: limits.clone() });
        }
        desired.retain(|other, theirs| !displaces(other, &theirs.prefix));
        desired.insert(name, limits);
    }
    let removed = stored.iter().filter(|(name, tenant)| must_remove(name, &tenant.limits.prefix, &desired));
    diff.changes = removed.map(|(name, _)| Change::Remove { name: name.clone() }).chain(sets).collect();
    diff
}

impl Diff {
    /// Returns whether the operator has done all that it can.
    pub fn is_settled(&self) -> bool {
        self.changes.is_empty() && !self.is_measuring
    }

    fn listed<'a>(
        &mut self,
        spec: &'a TenantsSpec,
        roles: &WritableRanges,
        stored: &Stored,
    ) -> Vec<Candidate<'a>> {
        let mut candidates = Vec::new();
        for role in &spec.roles {
            let (name, ranges) = (role.name.as_str(), roles.get(&role.name));
            let prefix = role.prefix.clone().map(String::into_bytes).or_else(|| only_prefix(ranges?));
            if ranges.is_none() {
                self.errors.push(format!("spec.tenants.roles lists {name:?}, but no such role exists: create it, or remove the entry"));
            } else if prefix.is_none() {
                self.errors.push(format!("spec.tenants.roles lists {name:?}, whose write permissions are not one prefix: set its prefix"));
            }
            if let Some(prefix) = prefix.or_else(|| Some(stored.get(name)?.limits.prefix.clone())) {
                candidates.push(Candidate {
                    name,
                    limits: limits(prefix, &role.quota, &role.history_quota),
                    is_listed: true,
                });
            }
        }
        candidates
    }

    /// A tenant keeps its prefix if its role gains other permissions.
    fn adopt<'a>(
        &mut self,
        defaults: &TenantDefaults,
        name: &'a str,
        ranges: &[KeyRange],
        stored: Option<&StoredTenant>,
    ) -> Option<Candidate<'a>> {
        let prefix = only_prefix(ranges);
        if prefix.is_none() && !ranges.is_empty() {
            self.warnings.push(format!("the write permissions of role {name:?} are not one prefix: list it in spec.tenants.roles with a prefix"));
        }
        let prefix = prefix.or_else(|| Some(stored?.limits.prefix.clone()))?;
        let stored = stored.filter(|tenant| tenant.limits.prefix == prefix);
        let mut limits = limits(prefix, &defaults.quota, &defaults.history_quota);
        limits.quota_bytes = limits.quota_bytes.and_then(|default| self.safe_quota(name, default, stored?));
        limits.history_quota_bytes = limits.quota_bytes.and(limits.history_quota_bytes);
        Some(Candidate { name, limits, is_listed: false })
    }

    /// Far above its quota, a tenant cannot make the small writes with which Kubernetes deletes. So a new tenant is
    /// measured first, and one that is too large for the default is held at its size.
    fn safe_quota(&mut self, name: &str, default: u64, stored: &StoredTenant) -> Option<u64> {
        let current = stored.limits.quota_bytes;
        match stored.live_bytes {
            _ if current.is_some_and(|current| current <= default) => Some(default),
            Some(live) if live <= default => Some(default),
            Some(live) => {
                let quota = current.filter(|current| *current <= with_grace(live)).unwrap_or(live);
                self.warnings.push(format!(
                    "tenant {name:?} is larger than spec.tenants.defaults.quota, and is held at {}: delete keys, or \
                     give it a quota in spec.tenants.roles",
                    format_size(quota)
                ));
                Some(quota)
            }
            None => {
                self.is_measuring = true;
                current
            }
        }
    }
}

/// The CRD admits only sizes that parse.
fn limits(prefix: Vec<u8>, quota: &Option<String>, history_quota: &Option<String>) -> TenantLimits {
    let [quota_bytes, history_quota_bytes] =
        [quota, history_quota].map(|size| parse_size(size.as_ref()?).ok());
    TenantLimits { prefix, quota_bytes, history_quota_bytes }
}

fn only_prefix(ranges: &[KeyRange]) -> Option<Vec<u8>> {
    let first @ KeyRange { key, end } = ranges.first()?;
    let last = key.iter().rposition(|byte| *byte < u8::MAX)?;
    let is_prefix = *end == [&key[..last], &[key[last] + 1]].concat();
    (is_prefix && ranges.iter().all(|range| range == first)).then(|| key.clone())
}

/// Returns why a role cannot have the prefix.
fn conflict<'a>(
    name: &str,
    prefix: &[u8],
    mut others: impl Iterator<Item = (&'a &'a str, &'a TenantLimits)> + Clone,
) -> Option<String> {
    if others.clone().count() >= TENANTS_MAX {
        return Some(format!(
            "role {name:?} exceeds the limit of {TENANTS_MAX} tenants: delete unused roles"
        ));
    }
    let (other, _) = others.find(|(_, limits)| overlap(prefix, &limits.prefix))?;
    Some(format!(
        "the prefix \"{}\" of role {name:?} overlaps tenant {other:?}: give them separate prefixes",
        prefix.escape_ascii()
    ))
}

/// A tenant that moves is removed first if its old prefix is in the way of another.
fn must_remove(name: &str, prefix: &[u8], desired: &BTreeMap<&str, TenantLimits>) -> bool {
    let is_in_the_way =
        || desired.iter().any(|(other, limits)| *other != name && overlap(prefix, &limits.prefix));
    desired.get(name).is_none_or(|limits| limits.prefix != prefix && is_in_the_way())
}
