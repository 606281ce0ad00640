//! The replicated table of users and roles.
//!
//! The auth revision starts at 1, and each successful change adds 1. As in etcd, it does not change if auth is
//! enabled, if auth is disabled again, or if a user is granted a role again.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kvorum_proto::authpb::{self, Permission, permission};
use kvorum_proto::command::auth_change::AuthCommand;
use kvorum_proto::command::{AuthImage, Login};

use super::error::{AuthError, ensure};
use super::key_set::KeySet;
use super::shared_map::SharedMap;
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
    users: SharedMap<Arc<User>>,
    /// The permissions of each role, sorted by key.
    roles: SharedMap<Arc<Vec<Permission>>>,
    /// The names of each role's users, so that a change to a role visits only them. A held role need not exist.
    holders: SharedMap<SharedMap<()>>,
    memory_bytes: usize,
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
        let mut store = AuthStore {
            enabled: image.enabled,
            revision: image.revision.max(FIRST_REVISION),
            users: SharedMap::default(),
            roles: SharedMap::default(),
            holders: SharedMap::default(),
            memory_bytes: 0,
        };
        for mut role in image.roles {
            role.key_permission.sort_by(|a, b| a.key.cmp(&b.key));
            store.set_role(&role.name, role.key_permission);
        }
        for mut user in image.users {
            user.roles.sort();
            user.roles.dedup();
            store.set_user(user);
        }
        let users = store.users.clone();
        for (name, user) in users.iter() {
            user.record.roles.iter().for_each(|role| store.add_holder(role, name.clone()));
        }
        store
    }

    /// Returns the contents, with users and roles sorted by name.
    pub fn export(&self) -> AuthImage {
        let roles = self.roles.iter();
        AuthImage {
            enabled: self.enabled,
            revision: self.revision,
            users: self.users.iter().map(|(_, user)| user.record.clone()).collect(),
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
        !self.enabled && self.revision == FIRST_REVISION && self.users.is_empty() && self.roles.is_empty()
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
        self.memory_bytes
    }

    /// Returns whether `command` edits more users than `count`.
    pub(crate) fn edits_more_users_than(&self, command: &AuthCommand, count: usize) -> bool {
        let role = match command {
            AuthCommand::DeleteRole(name) => name,
            AuthCommand::GrantPermission(grant) => &grant.name,
            AuthCommand::RevokePermission(revoke) => &revoke.role,
            _ => return false,
        };
        self.holders.get(role.as_bytes()).is_some_and(|holders| holders.iter().nth(count).is_some())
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
        self.set_user(record);
        Ok(())
    }

    fn delete_user(&mut self, name: &str) -> Result<(), AuthError> {
        ensure(!self.enabled || name != ROOT, AuthError::InvalidManagement)?;
        let user = self.users.remove(name.as_bytes()).ok_or(AuthError::UserNotFound)?;
        self.memory_bytes -= user_bytes(&user.record);
        user.record.roles.iter().for_each(|role| self.remove_holder(role, name));
        Ok(())
    }

    fn change_password(&mut self, change: &authpb::User) -> Result<(), AuthError> {
        if !self.users.get(&change.name).ok_or(AuthError::UserNotFound)?.has_password() {
            return Ok(());
        }
        self.edit_user(&change.name, |user| user.password = copy(&change.password))
    }

    fn grant_role(self: &Arc<Self>, name: &str, role: &str) -> Result<Arc<AuthStore>, AuthError> {
        let user = self.user(name).ok_or(AuthError::UserNotFound)?;
        ensure(role == ROOT || self.roles.contains_key(role.as_bytes()), AuthError::RoleNotFound)?;
        let Err(index) = user.find_role(role) else { return Ok(self.clone()) };
        self.next_revision(|store| {
            store.add_holder(role, user.record.name.clone());
            store.edit_user(name.as_bytes(), |user| user.roles.insert(index, role.to_owned()))
        })
    }

    fn revoke_role(&mut self, name: &str, role: &str) -> Result<(), AuthError> {
        ensure(!self.enabled || (name, role) != (ROOT, ROOT), AuthError::InvalidManagement)?;
        ensure(self.user(name).ok_or(AuthError::UserNotFound)?.has_role(role), AuthError::RoleNotGranted)?;
        self.remove_holder(role, name);
        self.edit_user(name.as_bytes(), |user| user.roles.retain(|held| held != role))
    }

    fn add_role(&mut self, name: &str) -> Result<(), AuthError> {
        ensure(!name.is_empty(), AuthError::RoleEmpty)?;
        ensure(!self.roles.contains_key(name.as_bytes()), AuthError::RoleExists)?;
        self.set_role(name.as_bytes(), Vec::new());
        Ok(())
    }

    fn delete_role(&mut self, name: &str) -> Result<(), AuthError> {
        ensure(!self.enabled || name != ROOT, AuthError::InvalidManagement)?;
        let permissions = self.roles.remove(name.as_bytes()).ok_or(AuthError::RoleNotFound)?;
        self.memory_bytes -= role_bytes(name.as_bytes(), &permissions);
        let holders = self.holders.remove(name.as_bytes()).unwrap_or_default();
        for (holder, ()) in holders.iter() {
            self.edit_user(holder, |user| user.roles.retain(|role| role != name))?;
        }
        Ok(())
    }

    fn grant_permission(&mut self, role: &str, new: &Permission) -> Result<(), AuthError> {
        ensure(!new.key.is_empty() && key_range(new).contains(&new.key), AuthError::InvalidManagement)?;
        let mut permissions = self.roles.get(role.as_bytes()).ok_or(AuthError::RoleNotFound)?.to_vec();
        // As in etcd, only the first permission with this key can be replaced.
        match permissions.iter_mut().find(|old| old.key == new.key) {
            Some(old) if old.range_end == new.range_end => old.perm_type = new.perm_type,
            _ => permissions.insert(
                permissions.partition_point(|old| old.key <= new.key),
                Permission { perm_type: new.perm_type, key: copy(&new.key), range_end: copy(&new.range_end) },
            ),
        }
        self.replace_permissions(role, permissions)
    }

    fn revoke_permission(&mut self, role: &str, key: &[u8], range_end: &[u8]) -> Result<(), AuthError> {
        let mut permissions = self.roles.get(role.as_bytes()).ok_or(AuthError::RoleNotFound)?.to_vec();
        let before = permissions.len();
        permissions.retain(|old| old.key != key || old.range_end != range_end);
        ensure(permissions.len() < before, AuthError::PermissionNotGranted)?;
        self.replace_permissions(role, permissions)
    }

    /// Also discards the merged permissions of the role's users.
    fn replace_permissions(&mut self, role: &str, permissions: Vec<Permission>) -> Result<(), AuthError> {
        self.set_role(role.as_bytes(), permissions);
        let holders = self.holders.get(role.as_bytes()).cloned().unwrap_or_default();
        for (holder, ()) in holders.iter() {
            self.edit_user(holder, |_| {})?;
        }
        Ok(())
    }

    /// Replaces a user with a changed copy, which has no merged permissions yet.
    fn edit_user(&mut self, name: &[u8], change: impl FnOnce(&mut authpb::User)) -> Result<(), AuthError> {
        let mut record = self.users.get(name).ok_or(AuthError::UserNotFound)?.record.clone();
        change(&mut record);
        self.set_user(record);
        Ok(())
    }

    fn set_user(&mut self, record: authpb::User) {
        self.memory_bytes += user_bytes(&record);
        let name = record.name.clone();
        if let Some(old) = self.users.insert(name, Arc::new(User { record, keys: Default::default() })) {
            self.memory_bytes -= user_bytes(&old.record);
        }
    }

    fn set_role(&mut self, name: &[u8], permissions: Vec<Permission>) {
        self.memory_bytes += role_bytes(name, &permissions);
        if let Some(old) = self.roles.insert(copy(name), Arc::new(permissions)) {
            self.memory_bytes -= role_bytes(name, &old);
        }
    }

    fn add_holder(&mut self, role: &str, user: Bytes) {
        let mut holders = self.holders.get(role.as_bytes()).cloned().unwrap_or_default();
        holders.insert(user, ());
        self.holders.insert(copy(role.as_bytes()), holders);
    }

    fn remove_holder(&mut self, role: &str, user: &str) {
        let mut holders = self.holders.remove(role.as_bytes()).unwrap_or_default();
        holders.remove(user.as_bytes());
        if !holders.is_empty() {
            self.holders.insert(copy(role.as_bytes()), holders);
        }
    }
}

fn item_bytes(text_bytes: usize) -> usize {
    ITEM_BYTES + TEXT_COPIES * text_bytes
}

fn user_bytes(authpb::User { name, password, roles, .. }: &authpb::User) -> usize {
    roles.iter().map(String::len).chain([name.len() + password.len()]).map(item_bytes).sum()
}

fn role_bytes(name: &[u8], permissions: &[Permission]) -> usize {
    let ranges = permissions.iter().map(|range| range.key.len() + range.range_end.len());
    ranges.chain([name.len()]).map(item_bytes).sum()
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

fn names<T: Clone>(entries: &SharedMap<T>) -> Vec<String> {
    entries.iter().map(|(name, _)| String::from_utf8_lossy(name).into_owned()).collect()
}

/// Copies a field, so that the store does not keep the buffer of a log entry alive.
fn copy(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
