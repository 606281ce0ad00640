//! Role-based access control with etcd's rules.
//!
//! A user holds roles, and a role holds read or write permissions on key ranges. [`AuthStore`] is the replicated
//! table of both. `apply::Policy` evaluates a request against it, once in the RPC layer and, for writes, again at apply.
//! [`Sessions`] holds the simple tokens that this member accepts, and [`Readers`] its streams that depend on a permission.

mod active_users;
mod enforcement;
mod error;
mod key_set;
mod readers;
mod sessions;
mod shared_map;
mod store;

pub use active_users::ActiveUsers;
pub use enforcement::Enforcement;
pub use error::AuthError;
pub(crate) use error::ensure;
pub(crate) use key_set::KeySet;
pub use kvorum_proto::command::auth_change::AuthCommand;
pub use kvorum_proto::command::{AuthImage, Identity, Login};
pub use readers::{Readable, Readers, Registration};
pub use sessions::{Session, Sessions};
pub(crate) use store::User;
pub use store::{AuthStore, Mode, ROOT};

/// Returns the command's name in etcd's metrics.
pub fn command_name(command: &AuthCommand) -> &'static str {
    match command {
        AuthCommand::SetEnabled(true) => "AuthEnable",
        AuthCommand::SetEnabled(false) => "AuthDisable",
        AuthCommand::AddUser(_) => "AuthUserAdd",
        AuthCommand::DeleteUser(_) => "AuthUserDelete",
        AuthCommand::ChangePassword(_) => "AuthUserChangePassword",
        AuthCommand::GrantRole(_) => "AuthUserGrantRole",
        AuthCommand::RevokeRole(_) => "AuthUserRevokeRole",
        AuthCommand::AddRole(_) => "AuthRoleAdd",
        AuthCommand::DeleteRole(_) => "AuthRoleDelete",
        AuthCommand::GrantPermission(_) => "AuthRoleGrantPermission",
        AuthCommand::RevokePermission(_) => "AuthRoleRevokePermission",
        AuthCommand::Login(_) => "Authenticate",
    }
}

#[cfg(test)]
mod tests;
