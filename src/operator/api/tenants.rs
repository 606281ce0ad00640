//! `spec.tenants`: space quotas for the roles of a shared cluster.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Space quotas by role. A tenant is a role, a key prefix and a quota.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[x_kube(validation = Rule::new("!has(self.roles) || self.roles.all(role, self.roles.exists_one(other, other.name == role.name))")
    .message(Message::Expression("'spec.tenants.roles lists %s more than once: merge the entries'.format([self.roles.filter(role, !self.roles.exists_one(other, other.name == role.name))[0].name])".into())))]
pub struct TenantsSpec {
    /// Makes a tenant of each unlisted role whose only write permission is one prefix, such as the roles that
    /// Kamaji creates. Disabled by default. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<TenantDefaults>,

    /// Roles with limits of their own. They take nothing from `defaults`. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    pub roles: Vec<TenantRole>,
}

/// The limits of each adopted role.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = size_rule("defaults", "quota"))]
#[x_kube(validation = size_rule("defaults", "historyQuota"))]
#[x_kube(validation = history_rule("defaults"))]
pub struct TenantDefaults {
    /// Limit for the current keys and values of each tenant, such as `400Mi`. If unset, tenants are only measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    pub quota: Option<String>,

    /// Additional space for each tenant's earlier values and tombstones. Defaults to `quota`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    pub history_quota: Option<String>,
}

/// The limits of one role.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = size_rule("roles[]", "quota"))]
#[x_kube(validation = size_rule("roles[]", "historyQuota"))]
#[x_kube(validation = history_rule("roles[]"))]
#[x_kube(validation = Rule::new("self.name != 'root'")
    .message("spec.tenants.roles lists root, which cannot be a tenant: use a role with access to one prefix"))]
pub struct TenantRole {
    /// Name of the role. It need not be in `spec.auth.roles`.
    #[schemars(length(min = 1, max = 128))]
    pub name: String,

    /// Prefix of the keys that count against the quota. Defaults to the only prefix that the role may write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub prefix: Option<String>,

    /// Limit for the current keys and values, such as `2Gi`. If unset, the tenant is only measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    pub quota: Option<String>,

    /// Additional space for earlier values and tombstones. Defaults to `quota`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    pub history_quota: Option<String>,
}

/// Accepts only sizes that the server accepts too. A number without a unit is almost always a mistake.
fn size_rule(parent: &str, field: &str) -> kube::core::Rule {
    let pattern = "^([1-9][0-9]{0,5}([.][0-9]{1,3})?|0[.][1-9][0-9]{0,2})([kMGT]|[KMGT]i)$";
    let message = format!(
        "'spec.tenants.{parent}.{field} is %s: must be a size above zero with a unit up to Ti, such as 400Mi'\
         .format([self.{field}])"
    );
    kube::core::Rule::new(format!("!has(self.{field}) || self.{field}.matches('{pattern}')"))
        .message(kube::core::Message::Expression(message))
}

fn history_rule(parent: &str) -> kube::core::Rule {
    let message = format!("spec.tenants.{parent} has a historyQuota but no quota: set quota too");
    kube::core::Rule::new("has(self.quota) || !has(self.historyQuota)").message(message.as_str())
}
