//! The Auth service: manages users and roles, and issues tokens.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use kvorum_proto::{authpb, etcdserverpb as pb};
use kvorum_state::apply::Command;
use kvorum_state::auth::{AuthCommand, AuthError, AuthStore, command_name};
use prost::Message;
use tonic::{Response, Status};

use super::consensus::Consensus;
use super::forward::Forwarder;
use crate::rpc::limits::reads::Reads;
use crate::rpc::pipeline::access::{Access, Caller};
use crate::rpc::pipeline::dispatch::Call;
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::status::{self, auth_status};

/// A shorter password is accepted, as in etcd, but causes a warning.
const RECOMMENDED_PASSWORD_LENGTH: usize = 8;

pub(super) struct Auth {
    pub(super) access: Access,
    pub(super) headers: Headers,
    pub(super) consensus: Consensus,
    pub(super) reads: Arc<Reads>,
    pub(super) forwarder: Arc<Forwarder>,
}

impl Auth {
    pub(super) async fn auth_enable(
        self: Arc<Self>,
        call: Call<pb::AuthEnableRequest>,
    ) -> Result<pb::AuthEnableResponse, Status> {
        let header = self.change(&call.caller, AuthCommand::SetEnabled(true)).await?;
        Ok(pb::AuthEnableResponse { header })
    }

    pub(super) async fn auth_disable(
        self: Arc<Self>,
        call: Call<pb::AuthDisableRequest>,
    ) -> Result<pb::AuthDisableResponse, Status> {
        if self.headers.state.auth_enforcement().is_required() {
            return Err(status::auth_required());
        }
        let header = self.change(&call.caller, AuthCommand::SetEnabled(false)).await?;
        Ok(pb::AuthDisableResponse { header })
    }

    pub(super) async fn auth_status(
        self: Arc<Self>,
        _: Call<pb::AuthStatusRequest>,
    ) -> Result<pb::AuthStatusResponse, Status> {
        let store = self.read().await?;
        Ok(pb::AuthStatusResponse {
            header: self.headers.now(),
            enabled: store.is_enabled(),
            auth_revision: store.revision(),
        })
    }

    pub(super) async fn authenticate(
        self: Arc<Self>,
        call: Call<pb::AuthenticateRequest>,
    ) -> Result<pb::AuthenticateResponse, Status> {
        self.consensus.read_index().await?;
        let token = self.access.log_in(&call.message.name, call.message.password.clone()).await?;
        self.forwarder.confirm_login(&call.message).await?;
        Ok(pb::AuthenticateResponse { header: self.headers.now(), token })
    }

    pub(super) async fn user_add(
        self: Arc<Self>,
        call: Call<pb::AuthUserAddRequest>,
    ) -> Result<pb::AuthUserAddResponse, Status> {
        let pb::AuthUserAddRequest { name, password, options, .. } = call.message;
        let password = match options {
            Some(options) if options.no_password => Bytes::new(),
            _ => self.hash_password(password).await?,
        };
        let user = authpb::User { name: name.into(), password, options, roles: Vec::new() };
        let header = self.change(&call.caller, AuthCommand::AddUser(user)).await?;
        Ok(pb::AuthUserAddResponse { header })
    }

    pub(super) async fn user_get(
        self: Arc<Self>,
        call: Call<pb::AuthUserGetRequest>,
    ) -> Result<Response<pb::AuthUserGetResponse>, Status> {
        self.list(move |store, header| {
            let roles = store.roles_of(&call.message.name).map_err(auth_status)?.to_vec();
            Ok(pb::AuthUserGetResponse { header, roles })
        })
        .await
    }

    pub(super) async fn user_list(
        self: Arc<Self>,
        _: Call<pb::AuthUserListRequest>,
    ) -> Result<Response<pb::AuthUserListResponse>, Status> {
        self.list(|store, header| Ok(pb::AuthUserListResponse { header, users: store.user_names() })).await
    }

    pub(super) async fn user_delete(
        self: Arc<Self>,
        call: Call<pb::AuthUserDeleteRequest>,
    ) -> Result<pb::AuthUserDeleteResponse, Status> {
        let header = self.change(&call.caller, AuthCommand::DeleteUser(call.message.name)).await?;
        Ok(pb::AuthUserDeleteResponse { header })
    }

    pub(super) async fn user_change_password(
        self: Arc<Self>,
        call: Call<pb::AuthUserChangePasswordRequest>,
    ) -> Result<pb::AuthUserChangePasswordResponse, Status> {
        let pb::AuthUserChangePasswordRequest { name, password, hashed_password } = call.message;
        let password = if password.is_empty() {
            // etcd returns this error for a hash that is not base64.
            BASE64.decode(hashed_password).map_err(|_| auth_status(AuthError::NoPasswordUser))?.into()
        } else {
            self.hash_password(password).await?
        };
        let user = authpb::User { name: name.into(), password, ..Default::default() };
        let header = self.change(&call.caller, AuthCommand::ChangePassword(user)).await?;
        Ok(pb::AuthUserChangePasswordResponse { header })
    }

    pub(super) async fn user_grant_role(
        self: Arc<Self>,
        call: Call<pb::AuthUserGrantRoleRequest>,
    ) -> Result<pb::AuthUserGrantRoleResponse, Status> {
        let header = self.change(&call.caller, AuthCommand::GrantRole(call.message)).await?;
        Ok(pb::AuthUserGrantRoleResponse { header })
    }

    pub(super) async fn user_revoke_role(
        self: Arc<Self>,
        call: Call<pb::AuthUserRevokeRoleRequest>,
    ) -> Result<pb::AuthUserRevokeRoleResponse, Status> {
        let header = self.change(&call.caller, AuthCommand::RevokeRole(call.message)).await?;
        Ok(pb::AuthUserRevokeRoleResponse { header })
    }

    pub(super) async fn role_add(
        self: Arc<Self>,
        call: Call<pb::AuthRoleAddRequest>,
    ) -> Result<pb::AuthRoleAddResponse, Status> {
        let header = self.change(&call.caller, AuthCommand::AddRole(call.message.name)).await?;
        Ok(pb::AuthRoleAddResponse { header })
    }

    pub(super) async fn role_get(
        self: Arc<Self>,
        call: Call<pb::AuthRoleGetRequest>,
    ) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
        self.list(move |store, header| {
            let perm = store.permissions_of(&call.message.role).map_err(auth_status)?;
            Ok(pb::AuthRoleGetResponse { header, perm })
        })
        .await
    }

    pub(super) async fn role_list(
        self: Arc<Self>,
        _: Call<pb::AuthRoleListRequest>,
    ) -> Result<Response<pb::AuthRoleListResponse>, Status> {
        self.list(|store, header| Ok(pb::AuthRoleListResponse { header, roles: store.role_names() })).await
    }

    /// Builds a response from the current auth state, within the response budget.
    async fn list<A: Message + Default + 'static>(
        &self,
        build: impl FnOnce(&AuthStore, Option<pb::ResponseHeader>) -> Result<A, Status> + Send + 'static,
    ) -> Result<Response<A>, Status> {
        let (store, headers) = (self.read().await?, self.headers.clone());
        self.reads.list(store.memory_bytes(), move || build(&store, headers.now())).await
    }

    pub(super) async fn role_delete(
        self: Arc<Self>,
        call: Call<pb::AuthRoleDeleteRequest>,
    ) -> Result<pb::AuthRoleDeleteResponse, Status> {
        let header = self.change(&call.caller, AuthCommand::DeleteRole(call.message.role)).await?;
        Ok(pb::AuthRoleDeleteResponse { header })
    }

    pub(super) async fn role_grant_permission(
        self: Arc<Self>,
        call: Call<pb::AuthRoleGrantPermissionRequest>,
    ) -> Result<pb::AuthRoleGrantPermissionResponse, Status> {
        let header = self.change(&call.caller, AuthCommand::GrantPermission(call.message)).await?;
        Ok(pb::AuthRoleGrantPermissionResponse { header })
    }

    pub(super) async fn role_revoke_permission(
        self: Arc<Self>,
        call: Call<pb::AuthRoleRevokePermissionRequest>,
    ) -> Result<pb::AuthRoleRevokePermissionResponse, Status> {
        let header = self.change(&call.caller, AuthCommand::RevokePermission(call.message)).await?;
        Ok(pb::AuthRoleRevokePermissionResponse { header })
    }

    /// Reads the store linearizably.
    async fn read(&self) -> Result<Arc<AuthStore>, Status> {
        self.consensus.read_index().await?;
        Ok(self.headers.state.auth())
    }

    /// Applies a change and logs who made it.
    async fn change(
        &self,
        caller: &Caller,
        command: AuthCommand,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        let requested_by = caller.user();
        self.consensus.propose(caller, Command::Auth(Box::new(command.clone()))).await?;
        let (user_name, role_name) = affected_user_and_role(&command);
        let operation = command_name(&command);
        tracing::info!(operation, user_name, role_name, requested_by, "changed the auth store");
        Ok(self.headers.now())
    }

    async fn hash_password(&self, password: String) -> Result<Bytes, Status> {
        if password.len() < RECOMMENDED_PASSWORD_LENGTH {
            tracing::warn!("a new password is shorter than {RECOMMENDED_PASSWORD_LENGTH} characters");
        }
        self.access.hash_password(password).await
    }
}

fn affected_user_and_role(command: &AuthCommand) -> (Option<&str>, Option<&str>) {
    match command {
        AuthCommand::SetEnabled(_) | AuthCommand::Login(_) => (None, None),
        AuthCommand::AddUser(user) | AuthCommand::ChangePassword(user) => {
            (str::from_utf8(&user.name).ok(), None)
        }
        AuthCommand::DeleteUser(user) => (Some(user), None),
        AuthCommand::GrantRole(grant) => (Some(&grant.user), Some(&grant.role)),
        AuthCommand::RevokeRole(revoke) => (Some(&revoke.name), Some(&revoke.role)),
        AuthCommand::AddRole(role) | AuthCommand::DeleteRole(role) => (None, Some(role)),
        AuthCommand::GrantPermission(grant) => (None, Some(&grant.name)),
        AuthCommand::RevokePermission(revoke) => (None, Some(&revoke.role)),
    }
}
