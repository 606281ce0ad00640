//! `spec.auth` and `status.auth`: users, roles and their Secrets.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Authentication and role-based access control.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.users) || self.users.all(user, self.users.exists_one(other, other.name == user.name))")
    .message(Message::Expression("'spec.auth.users lists %s more than once: merge the entries'.format([self.users.filter(user, !self.users.exists_one(other, other.name == user.name))[0].name])".into())))]
#[x_kube(validation = Rule::new("!has(self.roles) || self.roles.all(role, self.roles.exists_one(other, other.name == role.name))")
    .message(Message::Expression("'spec.auth.roles lists %s more than once: merge the entries'.format([self.roles.filter(role, !self.roles.exists_one(other, other.name == role.name))[0].name])".into())))]
#[x_kube(validation = Rule::new("!has(self.users) || self.users.all(user, !has(user.roles) || user.roles.all(name, name == 'root' || has(self.roles) && self.roles.exists(role, role.name == name)))")
    .message(Message::Expression("'spec.auth.users refers to the unknown role %s: add it to spec.auth.roles'.format([self.users.map(user, has(user.roles), user.roles.filter(name, name != 'root' && !(has(self.roles) && self.roles.exists(role, role.name == name)))).filter(names, names.size() > 0)[0][0]])".into())))]
pub struct AuthSpec {
    /// Secret with the password of the `root` user. Defaults to a generated password in the Secret
    /// `NAME-root`. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root_password_secret_ref: Option<PasswordSecretRef>,

    /// Users that the operator manages. Removing an entry deletes the user. Users that were never listed
    /// are left alone. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub users: Vec<AuthUser>,

    /// Roles that the operator manages. Removing an entry deletes the role. Roles that were never listed
    /// are left alone. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub roles: Vec<AuthRole>,
}

/// A password in a Secret of the cluster's namespace.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[x_kube(validation = Rule::new("self.name.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')")
    .message(Message::Expression("'spec.auth refers to the Secret %s: a Secret name consists of lowercase letters, digits, dashes and dots'.format([self.name])".into())))]
pub struct PasswordSecretRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,

    /// Key of the password, which must be 1 to 72 bytes of UTF-8. Defaults to `password`.
    #[serde(default = "default_password_key")]
    #[schemars(length(min = 1, max = 253), transform = without_default)]
    pub key: String,
}

impl PasswordSecretRef {
    /// Refers to the default key of the Secret `name`.
    pub fn new(name: String) -> Self {
        Self { name, key: default_password_key() }
    }
}

/// Argo CD compares a list as a whole, so a default that the API server adds to an item is a permanent difference.
fn without_default(schema: &mut schemars::Schema) {
    schema.remove("default");
}

fn default_password_key() -> String {
    "password".to_owned()
}

/// A user.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.name != 'root'")
    .message("spec.auth.users lists root, which always exists: remove it, and use spec.auth.rootPasswordSecretRef to set its password"))]
#[x_kube(validation = Rule::new("has(self.passwordSecretRef) || self.name.matches('^[a-z0-9]+((-+|[.])[a-z0-9]+)*$') && !self.name.endsWith('-tls')")
    .message(Message::Expression("'spec.auth.users lists %s, which becomes part of a Secret name: use lowercase letters, digits, dashes and dots without the suffix -tls, or set passwordSecretRef'.format([self.name])".into())))]
#[x_kube(validation = Rule::new("!has(self.authentication) || self.authentication == 'Password' || !has(self.passwordSecretRef)")
    .message(Message::Expression("'spec.auth.users gives the Certificate user %s a passwordSecretRef: remove it, or set authentication to Password'.format([self.name])".into())))]
pub struct AuthUser {
    /// Name of the user. Unless `passwordSecretRef` is set, it may contain only lowercase letters, digits,
    /// dashes and dots, and must not end in `-tls`.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,

    /// All roles of the user: names from `spec.auth.roles`, or `root` for full access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 63)))]
    pub roles: Vec<String>,

    /// `Password` (default), or `Certificate` for a user without a password, who is identified by the common
    /// name of a client certificate. The certificate is issued into the Secret `NAME-user-USER-tls`, unless
    /// `spec.tls.secrets` is set.
    #[serde(default)]
    #[schemars(transform = without_default)]
    pub authentication: AuthMethod,

    /// Secret with the password. Defaults to a generated password in the Secret `NAME-user-USER`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_secret_ref: Option<PasswordSecretRef>,
}

/// How a user authenticates.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuthMethod {
    #[default]
    Password,
    Certificate,
}

/// A named set of permissions.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[x_kube(validation = Rule::new("self.name != 'root'")
    .message("spec.auth.roles lists root, which is built in and has full access: remove it or use another name"))]
pub struct AuthRole {
    /// Name of the role.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,

    /// All permissions of the role.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub permissions: Vec<AuthPermission>,
}

/// Access to a prefix, a key or a key range.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.key) != has(self.prefix)")
    .message("spec.auth.roles has a permission with both key and prefix, or neither: set exactly one"))]
#[x_kube(validation = Rule::new("!has(self.rangeEnd) || has(self.key) && self.key < self.rangeEnd")
    .message(Message::Expression("'spec.auth.roles has a permission with rangeEnd %s: set a key that sorts before it'.format([self.rangeEnd])".into())))]
pub struct AuthPermission {
    /// `Read`, `Write` or `ReadWrite`.
    pub access: KeyAccess,

    /// Covers all keys with this prefix. The empty string covers every key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub prefix: Option<String>,

    /// Covers this key, or starts a range if `rangeEnd` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub key: Option<String>,

    /// Exclusive end of the range that starts at `key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub range_end: Option<String>,
}

/// What a permission allows.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAccess {
    Read,
    Write,
    ReadWrite,
}

/// The part of the auth store that the operator manages.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct AuthStatus {
    /// Whether the cluster enforced authentication when it was last checked.
    pub enabled: bool,

    /// Location of the root password.
    pub root_password_secret_ref: PasswordSecretRef,

    /// Managed users. A user that is removed from the spec stays listed until it is deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024))]
    pub users: Vec<AuthUserStatus>,

    /// Managed roles. A role that is removed from the spec stays listed until it is deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024), inner(length(max = 63)))]
    pub roles: Vec<String>,

    /// Keyed digest of the auth revision and passwords with which every login was last checked. It saves a restarted
    /// operator from checking them again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub login_digest: Option<String>,
}

/// A managed user.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct AuthUserStatus {
    /// Name of the user.
    #[schemars(length(max = 63))]
    pub name: String,

    /// Secret with the user's password or certificate. Unset if you issue the certificate yourself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub secret_name: Option<String>,
}
