//! Reads and changes users and roles through the Auth service.

use kvorum_api::{AuthMethod, AuthUser, KeyAccess};
use kvorum_client::{Client, Error, ErrorKind};
use kvorum_planner::auth::{Change, KeyRange, Login, MANAGED_ROLE, Store, StoredUser, declared_users};
use kvorum_proto::authpb::{Permission, UserAddOptions, permission};
use kvorum_proto::etcdserverpb as pb;

use super::secrets::{Passwords, generate};
use super::{Version, logins};

/// If `is_checked`, the logins are known to give the declared results at this version.
pub(super) async fn read(client: &Client, version: &Version, is_checked: bool) -> Result<Store, Error> {
    let users = client.call(&pb::AuthUserListRequest {}).await?.users;
    let roles = client.call(&pb::AuthRoleListRequest {}).await?.roles;
    let mut store = Store {
        enabled: version.enabled,
        users: users.into_iter().map(|name| (name, StoredUser::default())).collect(),
        roles: roles.into_iter().map(|name| (name, Vec::new())).collect(),
    };
    let declared = version.spec.iter().flat_map(|spec| &spec.roles).map(|role| role.name.as_str());
    for role in declared.chain([MANAGED_ROLE]).collect::<Vec<_>>() {
        if let Some(permissions) = store.roles.get_mut(role) {
            let response = client.call(&pb::AuthRoleGetRequest { role: role.to_owned() }).await?;
            permissions.extend(response.perm.into_iter().filter_map(decode_permission));
        }
    }
    let Some(spec) = &version.spec else { return Ok(store) };
    for user in declared_users(spec) {
        if let Some(stored) = store.users.get_mut(&user.name) {
            stored
                .roles
                .extend(client.call(&pb::AuthUserGetRequest { name: user.name.clone() }).await?.roles);
            stored.login =
                if is_checked { logins::declared(&user) } else { try_login(client, &user, version).await? };
        }
    }
    Ok(store)
}

/// Checks a password without setting it, which would revoke the user's tokens.
async fn try_login(client: &Client, user: &AuthUser, version: &Version) -> Result<Login, Error> {
    let password = match (user.authentication, version.passwords.get(&user.name)) {
        (AuthMethod::Password, None) => return Ok(Login::Skipped),
        _ if !version.enabled => return Ok(Login::Disabled),
        (_, password) => password.cloned().unwrap_or_default(),
    };
    match client.call(&pb::AuthenticateRequest { name: user.name.clone(), password }).await {
        Ok(_) => Ok(Login::Succeeded),
        Err(error) if error.kind() == ErrorKind::WrongPassword => Ok(Login::WrongPassword),
        Err(error) if error.kind() == ErrorKind::PasswordlessUser => Ok(Login::Passwordless),
        Err(error) => Err(error),
    }
}

pub(super) async fn apply(client: &Client, change: Change, passwords: &Passwords) -> Result<(), Error> {
    // A missing Secret must not leave the cluster open, so its user is created with a password that is discarded.
    let password = |user: &str| passwords.get(user).cloned().unwrap_or_else(generate);
    match change {
        Change::AddRole { role } => client.call(&pb::AuthRoleAddRequest { name: role }).await.map(drop),
        Change::DeleteRole { role } => client.call(&pb::AuthRoleDeleteRequest { role }).await.map(drop),
        Change::GrantPermission { role, range, access } => {
            let perm = Some(encode_permission(range, access));
            client.call(&pb::AuthRoleGrantPermissionRequest { name: role, perm }).await.map(drop)
        }
        Change::RevokePermission { role, range } => {
            let (key, range_end) = (range.key.into(), range.end.into());
            client.call(&pb::AuthRoleRevokePermissionRequest { role, key, range_end }).await.map(drop)
        }
        Change::AddUser { user, method } => {
            let options = Some(UserAddOptions { no_password: method == AuthMethod::Certificate });
            let request = pb::AuthUserAddRequest {
                password: password(&user),
                name: user,
                options,
                ..Default::default()
            };
            client.call(&request).await.map(drop)
        }
        Change::DeleteUser { user } => client.call(&pb::AuthUserDeleteRequest { name: user }).await.map(drop),
        Change::SetPassword { user } => {
            let request = pb::AuthUserChangePasswordRequest {
                password: password(&user),
                name: user,
                ..Default::default()
            };
            client.call(&request).await.map(drop)
        }
        Change::GrantRole { user, role } => {
            client.call(&pb::AuthUserGrantRoleRequest { user, role }).await.map(drop)
        }
        Change::RevokeRole { user, role } => {
            client.call(&pb::AuthUserRevokeRoleRequest { name: user, role }).await.map(drop)
        }
        Change::Enable => client.call(&pb::AuthEnableRequest {}).await.map(drop),
        Change::Disable => client.call(&pb::AuthDisableRequest {}).await.map(drop),
    }
}

fn encode_permission(range: KeyRange, access: KeyAccess) -> Permission {
    let kind = match access {
        KeyAccess::Read => permission::Type::Read,
        KeyAccess::Write => permission::Type::Write,
        KeyAccess::ReadWrite => permission::Type::Readwrite,
    };
    Permission { perm_type: kind.into(), key: range.key.into(), range_end: range.end.into() }
}

/// Returns `None` for an unknown type, which allows nothing.
fn decode_permission(permission: Permission) -> Option<(KeyRange, KeyAccess)> {
    let access = match permission::Type::try_from(permission.perm_type).ok()? {
        permission::Type::Read => KeyAccess::Read,
        permission::Type::Write => KeyAccess::Write,
        permission::Type::Readwrite => KeyAccess::ReadWrite,
    };
    // The keys are copied, because they would otherwise keep the whole response buffer in the cache.
    Some((KeyRange { key: permission.key.to_vec(), end: permission.range_end.to_vec() }, access))
}
