//! Warnings about tenant limits that a command drops, leaves behind or may hit.

use std::time::Duration;

use kvorum_client::{Client, Code, Error};
use kvorum_core::tenant::{format_size, with_grace};
use kvorum_proto::kvorumpb::{Tenant, TenantListRequest, TenantStatus, TenantUsage};

use crate::backup::output::warn;
use crate::say;

/// A warning must not hold up the command that it accompanies.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// About what a record takes beside its key and value.
const RECORD_OVERHEAD_BYTES: u64 = 64;

/// A restore cannot know whether the source had tenants.
pub(crate) const NOT_RESTORED: &str = "snapshots and backups hold no tenant limits; if the source had any, set them again with kvorumctl tenant set";
pub(crate) const NOT_SAVED: &str = "snapshots and backups hold no tenant limits, so set them again after a restore; \
     `kvorumctl tenant list --commands` prints a script for that";

/// Lists the tenants without a quorum. etcd and Kvorum 0.4 have none.
pub(crate) async fn list_locally(client: &Client, permitted_only: bool) -> Result<Vec<TenantStatus>, Error> {
    let client = client.clone().patient(false).with_call_timeout(LIST_TIMEOUT);
    match client.call(&TenantListRequest { serializable: true, permitted_only }).await {
        Err(error) if error.code() == Some(Code::Unimplemented) => Ok(Vec::new()),
        result => Ok(result?.tenants),
    }
}

/// Warns after a snapshot, a backup or a drill if the cluster has limits that no operator would set again.
pub(crate) async fn after_save(client: &Client) {
    match list_locally(client, false).await {
        Ok(tenants) if tenants.iter().flat_map(|status| &status.tenant).all(|tenant| tenant.managed) => {}
        Ok(_) => warn(&[NOT_SAVED.to_owned()]),
        Err(_) => say(&format!("Note: cannot check whether the cluster has tenants; {NOT_SAVED}\n")),
    }
}

pub(crate) async fn before_return(target: &Client) {
    if list_locally(target, false).await.is_ok_and(|tenants| !tenants.is_empty()) {
        warn(&["etcd has no tenant limits, so the quotas of this cluster do not apply after the return"
            .to_owned()]);
    }
}

pub(super) fn if_managed(tenant: &Tenant) -> Option<String> {
    tenant.managed.then(|| {
        format!(
            "the operator manages tenant {:?} and may revert this; change spec.tenants instead",
            tenant.name
        )
    })
}

pub(super) fn of_change(
    previous: Option<&Tenant>,
    tenant: &Tenant,
    usage: Option<TenantUsage>,
) -> Vec<String> {
    let (mut warnings, name) = (Vec::from_iter(previous.and_then(if_managed)), &tenant.name);
    for (flag, before, after) in [
        ("quota", previous.and_then(|previous| previous.quota_bytes), tenant.quota_bytes),
        (
            "history-quota",
            previous.and_then(|previous| previous.history_quota_bytes),
            tenant.history_quota_bytes,
        ),
    ] {
        warnings.extend(before.filter(|_| after.is_none()).map(|bytes| {
            format!("tenant {name:?} no longer has its {flag} of {}; to keep it, repeat the command with --{flag}={bytes}", format_size(bytes))
        }));
    }
    match (tenant.quota_bytes, usage) {
        (Some(quota), Some(usage)) if usage.live_bytes >= quota => {
            let effect = match usage.live_bytes >= with_grace(quota) {
                true => "No value can grow, so Kubernetes cannot delete Pods or namespaces",
                false => "It cannot create keys",
            };
            let (live, quota) = (format_size(usage.live_bytes), format_size(quota));
            warnings.push(format!("tenant {name:?} already uses {live} of {quota}. {effect}; raise the quota or delete keys"));
        }
        (Some(_), None) => warnings.push(format!(
            "the usage of tenant {name:?} is not known yet; check with `kvorumctl tenant get` that it is below the quota"
        )),
        _ => {}
    }
    warnings
}

/// Warns of each tenant whose quotas may stop an undo. Every put counts as growth, so this is an upper bound.
pub(crate) async fn of_undo(client: &Client, writes: &[kvorum_undo::Write]) -> Vec<String> {
    let tenants = match list_locally(client, true).await {
        Ok(tenants) => tenants,
        Err(error) => return vec![format!("cannot check the plan against tenant quotas: {error}")],
    };
    let check = |status: &TenantStatus| {
        let (tenant, usage) = (status.tenant.as_ref()?, status.usage.unwrap_or_default());
        let quota = tenant.quota_bytes?;
        let with_history = quota.saturating_add(tenant.history_quota_bytes.unwrap_or(quota));
        let free =
            quota.min(with_history.saturating_sub(usage.history_bytes)).saturating_sub(usage.live_bytes);
        // The writes are in the order of their keys.
        let own = writes[writes.partition_point(|write| write.key < tenant.prefix)..].iter();
        let bytes: u64 = own
            .take_while(|write| write.key.starts_with(&tenant.prefix))
            .filter_map(|write| {
                Some(RECORD_OVERHEAD_BYTES + write.key.len() as u64 + write.desired.as_ref()?.size)
            })
            .sum();
        (bytes > free).then(|| {
            format!(
                "the plan writes {} to tenant {:?}, whose quotas leave {}, so the undo may stop halfway; raise them first",
                format_size(bytes),
                tenant.name,
                format_size(free)
            )
        })
    };
    tenants.iter().filter_map(check).collect()
}
