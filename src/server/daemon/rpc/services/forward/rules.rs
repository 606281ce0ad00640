//! Reads the source's users and roles while they differ from the copy. `kvorum_state::standby::Drift` judges them.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};
use kvorum_client::{Client, Code, Error};
use kvorum_core::transfer::switch::latest_return_record;
use kvorum_proto::{authpb, etcdserverpb as pb};
use kvorum_state::auth::{AuthImage, AuthStore};
use kvorum_state::standby::{Drift, Effect, Verdict};
use parking_lot::Mutex;

use crate::rpc::pipeline::access::Caller;

const CONCURRENT_READS: usize = 16;

/// Whether auth is enabled, and its revision.
pub(super) type AuthVersion = (bool, u64);

pub(super) struct Rules {
    /// The versions of the source and of the copy that were compared.
    pub(super) versions: [AuthVersion; 2],
    pub(super) return_record: Option<u64>,
    drift: Drift,
    /// The users whose password in the copy still works at the source.
    confirmed: Mutex<BTreeSet<String>>,
}

pub(super) fn version_of(store: &AuthStore) -> AuthVersion {
    (store.is_enabled(), store.revision())
}

impl Rules {
    /// `version` must have been read first. If the source changes meanwhile, the next check reads it again.
    pub(super) async fn read(
        source: &Client,
        version @ (enabled, revision): AuthVersion,
        copy: &AuthStore,
        copied_at: Option<u64>,
    ) -> Result<Rules, Error> {
        let role_names = source.call(&pb::AuthRoleListRequest {}).await?.roles;
        let return_record = latest_return_record(&role_names);
        let mut image = AuthImage { enabled, revision, ..Default::default() };
        if enabled && copy.is_enabled() {
            let user_names = source.call(&pb::AuthUserListRequest {}).await?.users;
            image.users = read_all(user_names, |name| read_user(source, name)).await?;
            image.roles = read_all(role_names, |name| read_role(source, name)).await?;
        }
        let drift = Drift::between(&copy.export(), copied_at, &image);
        Ok(Rules { versions: [version, version_of(copy)], return_record, drift, confirmed: Mutex::default() })
    }

    pub(super) fn judge(&self, caller: &Caller, effect: Effect) -> Verdict {
        if caller.has_service_role() {
            return Verdict::Serve;
        }
        // A renewal reveals nothing, and a lease must not end because of another user's password.
        let needs_password = caller.has_token() && effect != Effect::Renewal && self.doubts(caller.user());
        self.drift.judge(caller.user(), needs_password)
    }

    /// Returns whether the user's password may have changed at the source.
    pub(super) fn doubts(&self, user: &str) -> bool {
        self.drift.may_have_new_passwords && !self.confirmed.lock().contains(user)
    }

    pub(super) fn confirm(&self, user: &str) {
        self.confirmed.lock().insert(user.to_owned());
    }
}

async fn read_user(source: &Client, name: String) -> Result<authpb::User, Error> {
    let roles = source.call(&pb::AuthUserGetRequest { name: name.clone() }).await?.roles;
    Ok(authpb::User { name: name.into(), roles, ..Default::default() })
}

async fn read_role(source: &Client, name: String) -> Result<authpb::Role, Error> {
    let key_permission = source.call(&pb::AuthRoleGetRequest { role: name.clone() }).await?.perm;
    Ok(authpb::Role { name: name.into(), key_permission })
}

/// Skips what has been deleted since it was listed.
async fn read_all<T, F: Future<Output = Result<T, Error>>>(
    names: Vec<String>,
    read: impl FnMut(String) -> F,
) -> Result<Vec<T>, Error> {
    let exists = |result: &Result<T, Error>| {
        std::future::ready(
            !result.as_ref().is_err_and(|error| error.code() == Some(Code::FailedPrecondition)),
        )
    };
    stream::iter(names).map(read).buffered(CONCURRENT_READS).filter(exists).try_collect().await
}
