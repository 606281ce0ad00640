//! Warnings about tenant limits that a command drops or leaves behind.

use std::time::Duration;

use kvorum_client::{Client, Code, Error};
use kvorum_core::tenant::{format_size, with_grace};
use kvorum_proto::authpb::Permission;
use kvorum_proto::authpb::permission::Type;
use kvorum_proto::kvorumpb::{Tenant, TenantListRequest, TenantStatus, TenantUsage};

use crate::base::keys::prefix_end;
use crate::base::stderr::{say, warn};
use crate::base::text;

/// A warning must not hold up the command that it accompanies.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) const NOT_SAVED: &str = "snapshots hold no tenant limits; use `kvorumctl backup save`, or keep the script \
     that `kvorumctl tenant list --commands` prints";

/// Lists the tenants without a quorum. etcd has none.
pub(crate) async fn list_locally(client: &Client, permitted_only: bool) -> Result<Vec<TenantStatus>, Error> {
    let client = client.clone().patient(false).with_call_timeout(LIST_TIMEOUT);
    match client.call(&TenantListRequest { serializable: true, permitted_only }).await {
        Err(error) if error.code() == Some(Code::Unimplemented) => Ok(Vec::new()),
        result => Ok(result?.tenants),
    }
}

/// Warns after a snapshot if the cluster has limits that no operator would set again.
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

/// Finds a mistyped prefix, with which the quota would limit nothing.
pub(super) fn of_permissions(tenant: &Tenant, permissions: &[Permission]) -> Option<String> {
    let (prefix, end) = (&tenant.prefix[..], prefix_end(&tenant.prefix));
    let is_inside = |range: &Permission| {
        let range_end = &range.range_end[..];
        range.key.starts_with(prefix)
            && (range_end.is_empty() || range_end.starts_with(prefix) || range_end == end.as_slice())
    };
    let outside = permissions.iter().find(|&range| range.perm_type() != Type::Read && !is_inside(range))?;
    Some(format!(
        "role {:?} may write outside the prefix {}, through its permission for {}, and the quota does not limit \
         those keys; correct --prefix or the permission",
        tenant.name,
        text::quote(prefix),
        text::quote(&outside.key[..])
    ))
}

pub(super) fn of_change(
    previous: Option<&Tenant>,
    tenant: &Tenant,
    usage: Option<TenantUsage>,
) -> Vec<String> {
    let (mut warnings, name) = (Vec::from_iter(previous.and_then(if_managed)), &tenant.name);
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
