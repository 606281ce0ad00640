//! `status.auth` and the AuthReady condition.

use kvorum_api::ConditionReason::{
    AuthEnforced, AuthFailed, AuthPending, AuthWithoutTLS, CredentialRejected, PasswordUnavailable,
    SharedCertificateIsUser, StaleView,
};
use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_api::{AuthMethod, AuthStatus, AuthUser, AuthUserStatus, ConditionType};

use super::{
    Login, ROOT, Store, blocker, credentials_secret_name, declared_users, diff, is_managed, may_sync,
    password_ref, root_user, spec_needs_credentials, user_secret_name,
};
use crate::assess::assess;
use crate::condition::{Conditions, Verdict};
use crate::observed::{Member, Observed};

/// The schema's limit on the users and on the roles in `status.auth`.
const ENTRIES_MAX: usize = 1024;

/// More would not fit in a message.
const NAMES_MAX: usize = 10;

/// Returns `status.auth`. A user or role becomes managed in the first reconcile that may create it.
pub(crate) fn status(observed: &Observed) -> Option<AuthStatus> {
    let previous = observed.memory().auth;
    let store = observed.auth.store.as_ref();
    let Some(enabled) = observed.auth.enabled else { return previous.cloned() };
    let Some(spec) = observed.spec.auth.as_ref().filter(|_| may_sync(observed)) else {
        let is_removed =
            observed.spec.auth.is_none() && store.is_some_and(|store| diff(None, previous, store).is_empty());
        return previous.filter(|_| !is_removed).map(|previous| AuthStatus { enabled, ..previous.clone() });
    };
    let describe = |user: &AuthUser| AuthUserStatus {
        name: user.name.clone(),
        secret_name: secret_name(observed, user),
    };
    let removed_users = previous.into_iter().flat_map(|previous| &previous.users).filter(|old| {
        spec.users.iter().all(|user| user.name != old.name)
            && store.is_none_or(|store| store.users.contains_key(&old.name))
    });
    let removed_roles = previous.into_iter().flat_map(|previous| &previous.roles).filter(|old| {
        spec.roles.iter().all(|role| role.name != **old)
            && store.is_none_or(|store| store.roles.contains_key(*old))
    });
    Some(AuthStatus {
        enabled,
        root_password_secret_ref: password_ref(&observed.cluster.name, &root_user(spec)),
        users: spec.users.iter().map(describe).chain(removed_users.cloned()).take(ENTRIES_MAX).collect(),
        roles: spec
            .roles
            .iter()
            .map(|role| &role.name)
            .chain(removed_roles)
            .take(ENTRIES_MAX)
            .cloned()
            .collect(),
        login_digest: observed.auth.login_digest.clone().or_else(|| previous?.login_digest.clone()),
    })
}

fn secret_name(observed: &Observed, user: &AuthUser) -> Option<String> {
    let cluster = &observed.cluster.name;
    let is_issued = assess(observed).protections().tls().is_some_and(|tls| tls.secrets.is_none());
    match user.authentication {
        AuthMethod::Password => Some(password_ref(cluster, user).name),
        AuthMethod::Certificate => {
            is_issued.then(|| format!("{}-tls", user_secret_name(cluster, &user.name)))
        }
    }
}

/// Returns the generated Secrets that the spec no longer uses. Removing all of `spec.auth` keeps them, because
/// applications may still mount them.
pub fn obsolete_secrets(observed: &Observed) -> Vec<String> {
    let (Some(spec), Some(managed)) = (&observed.spec.auth, observed.memory().auth) else {
        return Vec::new();
    };
    let in_use: Vec<_> = declared_users(spec).filter_map(|user| secret_name(observed, &user)).collect();
    let generated = managed.users.iter().filter_map(|user| {
        let name = user.secret_name.as_ref()?;
        let suffix = name.strip_prefix(&user_secret_name(&observed.cluster.name, &user.name))?;
        matches!(suffix, "" | "-tls").then_some(name)
    });
    generated.filter(|name| !in_use.contains(name)).cloned().collect()
}

/// Returns `None` if the operator does not manage auth and has no problem with its credential.
pub(crate) fn condition(observed: &Observed) -> Option<Verdict> {
    let view = &observed.auth;
    if let Some(error) = &view.credential_error {
        return Some(Verdict::new(False, AuthFailed, error.clone()));
    }
    if observed.members.values().any(Member::denies_operator) {
        return Some(Verdict::new(False, CredentialRejected, rejection_message(observed)));
    }
    if !is_managed(observed) {
        return None;
    }
    if !view.password_errors.is_empty() {
        return Some(Verdict::new(False, PasswordUnavailable, view.password_errors.join("; ")));
    }
    Some(match (blocker(observed), &view.sync_error) {
        (Some(blocker), _) => Verdict::new(
            False,
            AuthPending,
            format!("spec.auth is waiting for {blocker}{}", exposure(observed)),
        ),
        (None, Some(error)) => Verdict::new(False, AuthFailed, error.clone()),
        (None, None) => progress(observed),
    })
}

/// Says what anonymous clients get while `spec.auth` waits.
fn exposure(observed: &Observed) -> &'static str {
    if observed.spec.auth.is_none() || observed.auth.enabled != Some(false) {
        return "";
    }
    match observed.running().all(|(name, _)| observed.member(name).requires_auth()) {
        true => "; until then, members refuse all clients",
        false => "; until then, anonymous clients are not refused",
    }
}

fn progress(observed: &Observed) -> Verdict {
    let pending = |work: &str| {
        let until = if assess(observed).is_paused() { " until spec.paused is false" } else { "" };
        Verdict::new(False, AuthPending, format!("waiting to {work}{until}"))
    };
    let Some(spec) = &observed.spec.auth else { return pending("disable authentication") };
    if let Some(store) = &observed.auth.store {
        let changes = diff(Some(spec), observed.memory().auth, store);
        return changes
            .first()
            .map_or_else(|| enforced(observed, store), |change| pending(&change.to_string()));
    }
    // An operator restart or a leader election does not disable auth, so the last result stands.
    let previous = Conditions(&observed.last_status.conditions).if_true(ConditionType::AuthReady);
    let previous = previous.filter(|condition| condition.observed_generation == observed.generation);
    match (observed.auth.enabled, previous) {
        (Some(false), _) => pending("enable authentication"),
        (_, Some(previous)) => previous.into(),
        (Some(true), None) => pending("update users and roles"),
        (None, None) => Verdict::new(Unknown, StaleView, "the auth status could not be read from a leader"),
    }
}

fn enforced(observed: &Observed, store: &Store) -> Verdict {
    let note = match store.users.get(ROOT).map(|root| root.login) {
        Some(Login::Passwordless) => "; root was created without a password, so its Secret has no effect",
        _ => "",
    };
    let note = format!("{note}{}", unmanaged_users(observed, store));
    let has_certificate_logins =
        assess(observed).protections().tls().is_some_and(|tls| tls.require_client_certificate);
    let shared_name = observed.tls.client_common_name.as_ref().filter(|_| has_certificate_logins);
    if let Some(user) = shared_name.filter(|name| store.users.contains_key(*name)) {
        let message = format!(
            "every application can act as the user {user} without a password, because that is the common name \
             of the shared client certificate; move its clients to a user with another name and delete it{note}"
        );
        return Verdict::new(True, SharedCertificateIsUser, message);
    }
    if assess(observed).protections().default_tls == Some(kvorum_api::DefaultTls::Peers) {
        let after_loss = match observed.is_from_subchart {
            true => "",
            false => {
                "; a new cluster from this manifest would require mutual TLS, so to keep http, set \
                 tls: {allowPlaintextClients: true, requireClientCertificate: false}"
            }
        };
        let message = format!(
            "authentication is enforced; clients connect without TLS unless you set spec.tls{after_loss}{note}"
        );
        return Verdict::new(True, AuthEnforced, message);
    }
    if assess(observed).protections().has_tls() {
        return Verdict::new(True, AuthEnforced, format!("authentication is enforced{note}"));
    }
    let message = format!(
        "authentication is enforced, but credentials travel in clear text and the peer port accepts any \
         connection; set spec.tls{note}"
    );
    Verdict::new(True, AuthWithoutTLS, message)
}

/// Names the users that the operator leaves alone. A restore may have brought them back.
fn unmanaged_users(observed: &Observed, store: &Store) -> String {
    let declared: Vec<_> = observed.spec.auth.iter().flat_map(declared_users).map(|user| user.name).collect();
    let others: Vec<_> = store.users.keys().filter(|name| !declared.contains(name)).collect();
    let names: Vec<_> =
        others.iter().take(NAMES_MAX).map(|name| format!("{:.64}", format!("{name:?}"))).collect();
    match others.len() {
        0 => String::new(),
        count if count > NAMES_MAX => {
            format!("; {count} users are not in spec.auth, such as {}", names.join(", "))
        }
        _ => format!("; these users are not in spec.auth: {}", names.join(", ")),
    }
}

/// Explains why members deny the operator's requests, and how to fix it.
pub(crate) fn rejection_message(observed: &Observed) -> String {
    let rejecting = observed.names_of(Member::denies_operator);
    let members = rejecting.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let mut pods = rejecting.iter().filter_map(|name| observed.pod(name));
    if pods.all(|pod| pod.settings.has_credentials()) {
        let secret = credentials_secret_name(&observed.cluster.name);
        return format!(
            "the operator's credential is rejected by {members} until Secret {secret} is reloaded; if this \
             lasts more than two minutes, restart these members one at a time"
        );
    }
    let first = if spec_needs_credentials(observed) {
        ""
    } else {
        "set spec.auth, remove auth from spec.disable if it is listed, and "
    };
    format!(
        "authentication is enabled, but the operator has no credential for {members}; {first}restart these \
         members one at a time; to open the data to any client instead, run `etcdctl auth disable` as root"
    )
}
