//! The replicated table of users and roles.
//!
//! The auth revision starts at 1, and each successful change adds 1. As in etcd, it does not change if auth is
//! enabled, if auth is disabled again, or if a user is granted a role again.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kvorum_proto::authpb::{self, Permission, permission};
use kvorum_proto::command::auth_change::AuthCommand;
use kvorum_proto::command::{AuthImage, Login};

use super::error::{AuthError, ensure};
use super::key_set::KeySet;
use crate::mvcc::KeyRange;

const FIRST_REVISION: u64 = 1;
/// Estimated memory of a user, a role, a grant or a permission, beside its text.
const ITEM_BYTES: usize = 128;
/// A checkpoint or a snapshot copies the text twice.
const TEXT_COPIES: usize = 3;

/// One version of the users and roles. A change makes a new version that shares the unchanged entries.
#[derive(Clone, Debug)]
pub struct AuthStore {
    enabled: bool,
    revision: u64,
    users: BTreeMap<Bytes, Arc<User>>,
    /// The permissions of each role, sorted by key.
    roles: BTreeMap<Bytes, Arc<Vec<Permission>>>,
    memory_bytes: OnceLock<usize>,
}

/// The name of the role that may do everything, and of the user that must hold it while auth is enabled.
pub const ROOT: &str = "root";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Read,
    Write,
}

#[derive(Clone, Debug)]
pub(crate) struct User {
    /// Its roles are sorted.
    record: authpb::User,
    /// The permitted keys for each [`Mode`], merged from the user's roles on first use.
    keys: [OnceLock<KeySet>; 2],
}

impl User {
    fn new(record: authpb::User) -> Arc<User> {
        Arc::new(User { record, keys: Default::default() })
    }

    /// Returns the record for modification and discards the merged permissions.
    fn edit(user: &mut Arc<User>) -> &mut authpb::User {
        *user = User::new(user.record.clone());
        &mut Arc::make_mut(user).record
    }

    fn find_role(&self, role: &str) -> Result<usize, usize> {
        self.record.roles.binary_search_by(|held| held.as_str().cmp(role))
    }

    pub(crate) fn has_role(&self, role: &str) -> bool {
        self.find_role(role).is_ok()
    }

    fn has_password(&self) -> bool {
        !self.record.options.is_some_and(|options| options.no_password)
    }
}

impl Default for AuthStore {
    fn default() -> Self {
        AuthStore::import(AuthImage::default())
    }
}

impl AuthStore {
    /// Builds the store from a checkpoint or an etcd snapshot.
    pub fn import(image: AuthImage) -> AuthStore {
        let users = image.users.into_iter().map(|mut user| {
            user.roles.sort();
            user.roles.dedup();
            (user.name.clone(), User::new(user))
        });
        let roles = image.roles.into_iter().map(|mut role| {
            role.key_permission.sort_by(|a, b| a.key.cmp(&b.key));
            (role.name, Arc::new(role.key_permission))
        });
        AuthStore {
            enabled: image.enabled,
            revision: image.revision.max(FIRST_REVISION),
            users: users.collect(),
            roles: roles.collect(),
            memory_bytes: OnceLock::new(),
        }
    }

    /// Returns the contents, with users and roles sorted by name.
    pub fn export(&self) -> AuthImage {
        let roles = self.roles.iter();
        AuthImage {
            enabled: self.enabled,
            revision: self.revision,
            users: self.users.values().map(|user| user.record.clone()).collect(),
            roles: roles
                .map(|(name, permissions)| authpb::Role {
                    name: name.clone(),
                    key_permission: permissions.to_vec(),
                })
                .collect(),
        }
    }

    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns whether the store has never been changed. This is always true at feature level 0.
    pub fn is_unused(&self) -> bool {
        !self.enabled && self.revision == FIRST_REVISION && self.entry_count() == 0
    }

    pub fn user_names(&self) -> Vec<String> {
        names(&self.users)
    }

    pub fn role_names(&self) -> Vec<String> {
        names(&self.roles)
    }

    pub fn roles_of(&self, user: &str) -> Result<&[String], AuthError> {
        Ok(&self.user(user).ok_or(AuthError::UserNotFound)?.record.roles)
    }

    /// Returns a role's permissions. The root role always reports access to all keys.
    pub fn permissions_of(&self, role: &str) -> Result<Vec<Permission>, AuthError> {
        let permissions = self.roles.get(role.as_bytes()).ok_or(AuthError::RoleNotFound)?;
        if role != ROOT {
            return Ok(permissions.to_vec());
        }
        let perm_type = permission::Type::Readwrite.into();
        Ok(vec![Permission { perm_type, key: Bytes::new(), range_end: Bytes::from_static(b"\0") }])
    }

    /// Returns the bcrypt hash that the user's password must match to log in.
    pub fn password_hash(&self, user: &str) -> Result<&Bytes, AuthError> {
        ensure(self.enabled, AuthError::NotEnabled)?;
        let user = self.user(user).ok_or(AuthError::AuthFailed)?;
        ensure(user.has_password(), AuthError::NoPasswordUser)?;
        Ok(&user.record.password)
    }

    /// Estimates the memory that the users and roles take.
    pub fn memory_bytes(&self) -> usize {
        *self.memory_bytes.get_or_init(|| {
            let users = self.users.values().flat_map(|user| {
                let authpb::User { name, password, roles, .. } = &user.record;
                roles.iter().map(String::len).chain([name.len() + password.len()])
            });
            let roles = self.roles.iter().flat_map(|(name, permissions)| {
                permissions.iter().map(|range| range.key.len() + range.range_end.len()).chain([name.len()])
            });
            users.chain(roles).map(|text_bytes| ITEM_BYTES + TEXT_COPIES * text_bytes).sum()
        })
    }

    pub(crate) fn entry_count(&self) -> usize {
        self.users.len() + self.roles.len()
    }

    pub(crate) fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name.as_bytes()).map(Arc::as_ref)
    }

    pub(crate) fn permitted_keys<'a>(&self, user: &'a User, mode: Mode) -> &'a KeySet {
        user.keys[mode as usize].get_or_init(|| {
            let roles = user.record.roles.iter().filter_map(|role| self.roles.get(role.as_bytes()));
            roles
                .flat_map(|permissions| permissions.iter())
                .filter(|permission| allows(permission, mode))
                .map(key_range)
                .collect()
        })
    }

    /// Returns the store after `command`.
    pub(crate) fn apply(self: &Arc<Self>, command: &AuthCommand) -> Result<Arc<AuthStore>, AuthError> {
        match command {
            AuthCommand::Login(login) => self.check_login(login).map(|()| self.clone()),
            AuthCommand::SetEnabled(enabled) if *enabled == self.enabled => Ok(self.clone()),
            AuthCommand::SetEnabled(true) => {
                let root = self.user(ROOT).ok_or(AuthError::RootUserNotFound)?;
                ensure(root.has_role(ROOT), AuthError::RootRoleNotGranted)?;
                Ok(Arc::new(AuthStore { enabled: true, ..AuthStore::clone(self) }))
            }
            AuthCommand::SetEnabled(false) => self.next_revision(|store| {
                store.enabled = false;
                Ok(())
            }),
            AuthCommand::AddUser(user) => self.next_revision(|store| store.add_user(user)),
            AuthCommand::DeleteUser(name) => self.next_revision(|store| store.delete_user(name)),
            AuthCommand::ChangePassword(user) => self.next_revision(|store| store.change_password(user)),
            AuthCommand::GrantRole(grant) => self.grant_role(&grant.user, &grant.role),
            AuthCommand::RevokeRole(revoke) => {
                self.next_revision(|store| store.revoke_role(&revoke.name, &revoke.role))
            }
            AuthCommand::AddRole(name) => self.next_revision(|store| store.add_role(name)),
            AuthCommand::DeleteRole(name) => self.next_revision(|store| store.delete_role(name)),
            AuthCommand::GrantPermission(grant) => {
                let permission = grant.perm.as_ref().ok_or(AuthError::PermissionNotGiven)?;
                self.next_revision(|store| store.grant_permission(&grant.name, permission))
            }
            AuthCommand::RevokePermission(revoke) => self
                .next_revision(|store| store.revoke_permission(&revoke.role, &revoke.key, &revoke.range_end)),
        }
    }

    fn next_revision(
        &self,
        change: impl FnOnce(&mut AuthStore) -> Result<(), AuthError>,
    ) -> Result<Arc<AuthStore>, AuthError> {
        let mut store = AuthStore { revision: self.revision.saturating_add(1), ..self.clone() };
        change(&mut store)?;
        store.memory_bytes.take();
        Ok(Arc::new(store))
    }

    /// Rejects a login if the password may have changed since it was verified.
    fn check_login(&self, login: &Login) -> Result<(), AuthError> {
        self.password_hash(&login.user)?;
        ensure(login.revision == self.revision, AuthError::OldRevision)
    }

    fn add_user(&mut self, user: &authpb::User) -> Result<(), AuthError> {
        ensure(!user.name.is_empty(), AuthError::UserEmpty)?;
        ensure(!self.users.contains_key(&user.name), AuthError::UserExists)?;
        let record = authpb::User {
            name: copy(&user.name),
            password: copy(&user.password),
            roles: Vec::new(),
            options: Some(user.options.unwrap_or_default()),
        };
        self.users.insert(record.name.clone(), User::new(record));
        Ok(())
    }

    fn delete_user(&mut self, name: &str) -> Result<(), AuthError> {
        ensure(!self.enabled || name != ROOT, AuthError::InvalidManagement)?;
        ensure(self.users.remove(name.as_bytes()).is_some(), AuthError::UserNotFound)
    }

    fn change_password(&mut self, change: &authpb::User) -> Result<(), AuthError> {
        let user = self.user_mut(&change.name)?;
        if user.has_password() {
            User::edit(user).password = copy(&change.password);
        }
        Ok(())
    }

    fn grant_role(self: &Arc<Self>, name: &str, role: &str) -> Result<Arc<AuthStore>, AuthError> {
        let user = self.user(name).ok_or(AuthError::UserNotFound)?;
        ensure(role == ROOT || self.roles.contains_key(role.as_bytes()), AuthError::RoleNotFound)?;
        let Err(index) = user.find_role(role) else { return Ok(self.clone()) };
        self.next_revision(|store| {
            User::edit(store.user_mut(name.as_bytes())?).roles.insert(index, role.to_owned());
            Ok(())
        })
    }

    fn revoke_role(&mut self, name: &str, role: &str) -> Result<(), AuthError> {
        ensure(!self.enabled || (name, role) != (ROOT, ROOT), AuthError::InvalidManagement)?;
        let user = self.user_mut(name.as_bytes())?;
        let index = user.find_role(role).map_err(|_| AuthError::RoleNotGranted)?;
        User::edit(user).roles.remove(index);
        Ok(())
    }

    fn add_role(&mut self, name: &str) -> Result<(), AuthError> {
        ensure(!name.is_empty(), AuthError::RoleEmpty)?;
        ensure(!self.roles.contains_key(name.as_bytes()), AuthError::RoleExists)?;
        self.roles.insert(copy(name.as_bytes()), Arc::default());
        Ok(())
    }

    fn delete_role(&mut self, name: &str) -> Result<(), AuthError> {
        ensure(!self.enabled || name != ROOT, AuthError::InvalidManagement)?;
        self.roles.remove(name.as_bytes()).ok_or(AuthError::RoleNotFound)?;
        for user in self.users.values_mut().filter(|user| user.has_role(name)) {
            User::edit(user).roles.retain(|role| role != name);
        }
        Ok(())
    }

    fn grant_permission(&mut self, role: &str, new: &Permission) -> Result<(), AuthError> {
        ensure(!new.key.is_empty() && key_range(new).contains(&new.key), AuthError::InvalidManagement)?;
        let permissions = self.edit_role(role)?;
        // As in etcd, only the first permission with this key can be replaced.
        match permissions.iter_mut().find(|old| old.key == new.key) {
            Some(old) if old.range_end == new.range_end => old.perm_type = new.perm_type,
            _ => permissions.insert(
                permissions.partition_point(|old| old.key <= new.key),
                Permission { perm_type: new.perm_type, key: copy(&new.key), range_end: copy(&new.range_end) },
            ),
        }
        Ok(())
    }

    fn revoke_permission(&mut self, role: &str, key: &[u8], range_end: &[u8]) -> Result<(), AuthError> {
        let permissions = self.edit_role(role)?;
        let before = permissions.len();
        permissions.retain(|old| old.key != key || old.range_end != range_end);
        ensure(permissions.len() < before, AuthError::PermissionNotGranted)
    }

    fn user_mut(&mut self, name: &[u8]) -> Result<&mut Arc<User>, AuthError> {
        self.users.get_mut(name).ok_or(AuthError::UserNotFound)
    }

    /// Returns a role's permissions for modification and discards the merged permissions of its users.
    fn edit_role(&mut self, role: &str) -> Result<&mut Vec<Permission>, AuthError> {
        let permissions = self.roles.get_mut(role.as_bytes()).ok_or(AuthError::RoleNotFound)?;
        for user in self.users.values_mut().filter(|user| user.has_role(role)) {
            User::edit(user);
        }
        Ok(Arc::make_mut(permissions))
    }
}

/// A permission of an unknown type allows nothing.
fn allows(permission: &Permission, mode: Mode) -> bool {
    use permission::Type::{self, Read, Readwrite, Write};
    matches!(
        (Type::try_from(permission.perm_type), mode),
        (Ok(Read | Readwrite), Mode::Read) | (Ok(Write | Readwrite), Mode::Write)
    )
}

fn key_range(permission: &Permission) -> KeyRange {
    KeyRange::of(permission.key.clone(), permission.range_end.clone())
}

fn names<T>(entries: &BTreeMap<Bytes, T>) -> Vec<String> {
    entries.keys().map(|name| String::from_utf8_lossy(name).into_owned()).collect()
}

/// Copies a field, so that the store does not keep the buffer of a log entry alive.
fn copy(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
