//! Decisions about service credentials and `spec.auth`.
//!
//! Members get the operator's credential before auth is enabled, and keep it until auth is disabled, so the operator
//! is never locked out. [`MANAGED_ROLE`] and `status.auth` list the users and roles that the operator manages. Both are
//! written before those are created, and [`diff()`] deletes no others. Tokens and passwords never enter this crate.
//!
//! The credentials Secret also tells members to refuse clients while auth is disabled; see [`is_required`].

mod diff;
mod status;
#[cfg(test)]
mod tests;

use kvorum_api::{AuthMethod, AuthSpec, AuthUser, KvorumClusterSpec, PasswordSecretRef, Protection};
pub use kvorum_core::types::MANAGED_ROLE;

pub use self::diff::{Change, diff};
pub use self::status::obsolete_secrets;
pub(crate) use self::status::{condition, rejection_message, status};
use crate::assess::assess;
use crate::feature::{AUTH_LEVEL, cluster_level};
pub use crate::observed::auth::{AuthView, KeyRange, Login, Store, StoredUser};
use crate::observed::{Member, Observed};
use crate::protection::is_disabling_auth;

/// The name of the built-in user and of its role.
pub const ROOT: &str = "root";

/// The key of the operator's token in the credentials Secret.
pub const OPERATOR_KEY: &str = "operator";
/// The key of the read-only token.
pub const BACKUP_KEY: &str = "backup";
/// The key of the tokens' hashes. Members mount only this key.
pub const HASHES_KEY: &str = "hashes";

/// Gives a member the path of the hashes. Kvorum 0.1 ignores the variable, but would exit on the flag.
pub const CREDENTIALS_VARIABLE: &str = "KVORUM_SERVICE_CREDENTIALS_FILE";

pub fn credentials_secret_name(cluster: &str) -> String {
    format!("{cluster}-credentials")
}

pub fn root_secret_name(cluster: &str) -> String {
    format!("{cluster}-root")
}

pub fn user_secret_name(cluster: &str, user: &str) -> String {
    format!("{cluster}-user-{user}")
}

/// Returns the users that need a client certificate.
pub fn certificate_users(spec: &KvorumClusterSpec) -> impl Iterator<Item = &str> {
    let users = spec.auth.iter().flat_map(|auth| &auth.users);
    users.filter(|user| user.authentication == AuthMethod::Certificate).map(|user| user.name.as_str())
}

/// Returns root, followed by the users of the spec.
pub fn declared_users(spec: &AuthSpec) -> impl Iterator<Item = AuthUser> {
    std::iter::once(root_user(spec)).chain(spec.users.iter().cloned())
}

fn root_user(spec: &AuthSpec) -> AuthUser {
    AuthUser {
        name: ROOT.to_owned(),
        roles: vec![ROOT.to_owned()],
        authentication: AuthMethod::Password,
        password_secret_ref: spec.root_password_secret_ref.clone(),
    }
}

/// Returns the location of a user's given or generated password.
pub fn password_ref(cluster: &str, user: &AuthUser) -> PasswordSecretRef {
    user.password_secret_ref.clone().unwrap_or_else(|| {
        PasswordSecretRef::new(match user.name.as_str() {
            ROOT => root_secret_name(cluster),
            name => user_secret_name(cluster, name),
        })
    })
}

/// Returns whether the credentials Secret must exist. It outlives the spec fields while any member uses it.
pub fn uses_credentials(observed: &Observed) -> bool {
    spec_needs_credentials(observed)
        || has_imported_data(observed)
        || is_managed(observed)
        || any_member_has_credentials(observed)
}

/// Returns whether members must run with service credentials. The rolling update that adds them waits for the
/// Secret, because a Pod cannot start without it.
pub(crate) fn members_need_credentials(observed: &Observed) -> bool {
    let awaits_secret = observed.auth.credential_error.is_some()
        && observed.has_pods()
        && !any_member_has_credentials(observed);
    observed.memory().auth.is_some()
        || is_disabling_auth(observed)
        || is_omitted(observed)
        || has_imported_data(observed)
        || spec_needs_credentials(observed) && !awaits_secret
}

/// Returns whether the cluster has auth, TLS or a source. Each needs the service credentials.
fn spec_needs_credentials(observed: &Observed) -> bool {
    let assessment = assess(observed);
    observed.spec.auth.is_some() || assessment.protections().has_tls() || assessment.origin().imports_data()
}

/// Such data may have auth enabled, although the spec names neither auth nor a source.
fn has_imported_data(observed: &Observed) -> bool {
    observed.was_restored_in_place() || observed.import_with_removed_source().is_some()
}

fn any_member_has_credentials(observed: &Observed) -> bool {
    observed.pods().any(|(_, pod)| pod.settings.has_credentials())
}

/// Returns whether the cluster has auth, and the spec neither sets nor disables it. Users, roles and tenants then stay
/// as they are.
pub fn is_omitted(observed: &Observed) -> bool {
    assess(observed).omits(Protection::Auth)
}

/// Returns whether `spec.auth` is set or omitted, or its removal is unfinished.
pub fn is_managed(observed: &Observed) -> bool {
    observed.spec.auth.is_some()
        || observed.memory().auth.is_some()
        || observed.members.values().any(Member::requires_auth)
        || is_disabling_auth(observed)
        || is_omitted(observed)
}

/// Returns whether the status says that auth was turned off, although a restore may have enabled it again.
pub fn may_be_back_on(observed: &Observed) -> bool {
    observed.was_restored_in_place()
        && observed.memory().disabled_protections.iter().any(|disabled| disabled.name == "auth")
}

/// Returns whether members must refuse clients unless auth is enabled. `stored` is what the credentials Secret says, or
/// `None` if it does not exist.
///
/// `spec.auth` requires that at once, except in a cluster that is serving clients without auth. Clients cannot log in
/// before auth is enabled, so that cluster would be unavailable until every member has the operator's credential.
pub fn is_required(observed: &Observed, stored: Option<bool>) -> bool {
    if assess(observed).is_paused() {
        return stored == Some(true);
    }
    let was_required = stored.unwrap_or_else(|| any_member_has_credentials(observed));
    let is_enabled = observed.memory().auth.is_some_and(|auth| auth.enabled);
    if is_omitted(observed) {
        return stored != Some(false) || is_enabled;
    }
    let is_serving = observed.cluster_id().is_some() && observed.has_pods() && !observed.awaits_import();
    observed.spec.auth.is_some() && (was_required || is_enabled || !is_serving)
}

/// Returns the users of the spec, while members must refuse the others that the operator once created.
///
/// A restore, a recovery or an adoption can bring those back. The list is written before its members start, and stays
/// until the auth store is synced. It is absent otherwise, because a new user must wait for the kubelet to update it.
pub fn users_to_admit(observed: &Observed, was_listed: bool, is_synced: bool) -> Option<Vec<&str>> {
    // The users of a migration's source apply until it is finished.
    let is_migrating = assess(observed).origin().migration().is_some()
        && (observed.awaits_import() || observed.has_way_back());
    let declared = match (&observed.spec.auth, observed.memory().auth) {
        _ if is_migrating => return None,
        (Some(spec), _) => spec.users.iter().map(|user| user.name.as_str()).collect(),
        (None, Some(last)) if is_omitted(observed) => {
            last.users.iter().map(|user| user.name.as_str()).collect()
        }
        (None, _) => return None,
    };
    let may_rewind = observed.awaits_import()
        || !observed.previous_volumes().is_empty()
        || observed.memory().recovery.is_some_and(|recovery| recovery.plan.is_some());
    (may_rewind || was_listed && !is_synced).then_some(declared)
}

/// Returns whether members deny the operator's requests and no leader reports on their health.
pub(crate) fn is_locked_out(observed: &Observed) -> bool {
    observed.members.values().any(Member::denies_operator)
        && (observed.links.is_none() || observed.list().is_none())
}

/// Returns whether the operator may change the auth store now.
pub fn may_sync(observed: &Observed) -> bool {
    // Without `spec.auth`, a sync turns authentication off.
    let is_stated =
        observed.spec.auth.is_some() || assess(observed).protections().disabled.contains(&Protection::Auth);
    observed.auth.enabled.is_some_and(|is_enabled| is_stated || !is_enabled)
        && !is_omitted(observed)
        && !assess(observed).is_paused()
        && !observed.deleting
        && blocker(observed).is_none()
}

/// Returns whether turning auth on or off waits only for something that causes no watch event: the leader raising the
/// feature level, or a member reloading its credentials.
pub fn needs_polling(observed: &Observed) -> bool {
    let mut levels = observed.running().filter_map(|(_, member)| member.levels);
    let is_pending = match observed.spec.auth {
        Some(_) => observed.auth.enabled == Some(false),
        None => observed.members.values().any(Member::requires_auth),
    };
    is_pending
        && !is_omitted(observed)
        && observed.auth.credential_error.is_none()
        && !assess(observed).is_paused()
        && !observed.awaits_import()
        && !observed.has_way_back()
        && levels.all(|levels| levels.allowed >= AUTH_LEVEL)
}

/// Returns what must happen before `spec.auth` can be applied.
fn blocker(observed: &Observed) -> Option<String> {
    if observed.cluster_id().is_none() {
        return Some("the cluster to bootstrap".to_owned());
    }
    if observed.awaits_import() {
        return Some("the restore or migration to complete".to_owned());
    }
    // A return would discard changes to users and roles.
    if observed.has_way_back() {
        return Some(
            "the step Finish of the migration; the source's users and roles apply until then".to_owned(),
        );
    }
    if cluster_level(observed).unwrap_or_default() < AUTH_LEVEL {
        return Some(format!("feature level {AUTH_LEVEL}; see the FeatureLevelReady condition"));
    }
    if observed.spec.auth.is_none() {
        // A member that still requires auth would refuse all clients once it is disabled.
        let names: Vec<_> =
            observed.names_of(Member::requires_auth).iter().map(ToString::to_string).collect();
        return (!names.is_empty()).then(|| format!("{} to stop requiring authentication", names.join(", ")));
    }
    if observed.auth.enabled != Some(false) {
        return None;
    }
    let unprepared = observed.member_pods().filter(|(name, pod)| match observed.member(name).running() {
        Some(_) => !observed.member(name).state.value().is_some_and(|state| state.accepts_operator),
        None => !pod.settings.has_credentials() && !pod.state.is_stopping(),
    });
    let names: Vec<_> = unprepared.map(|(name, _)| name.to_string()).collect();
    (!names.is_empty()).then(|| format!("{} to load the operator's credential", names.join(", ")))
}
