//! Authentication and authorization of client requests.
//!
//! [`Access::authenticate`] turns the credentials of a request into a [`Caller`]. [`Access::authorize`] checks a
//! request against its rule in `rules.rs`. A request type without a rule cannot be dispatched, so access is denied
//! by default. [`Caller::sign`] attaches the user to a write, which every member checks again at apply.
//!
//! While auth is disabled, every client is served, unless the service credentials file requires auth. Then only
//! service credentials are, which lets the operator import data and create the users before any client gets in.
//! A sealed standby also serves only those whom its seal admits.

mod account;
mod caller;
mod http_routes;
mod jwt;
mod jwt_keys;
mod login;
mod options;
mod removed_users;
mod rules;
mod simple_token;
mod subscription;
mod workers;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::header::AUTHORIZATION;
use http::{Extensions, HeaderMap, HeaderName};
use kvorum_client::{CredentialCheck, CredentialHashes, ImportKey};
use kvorum_core::clock::Clock;
use kvorum_raft::Handle;
use kvorum_state::apply::State;
use kvorum_tls::PeerIdentity;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;

pub(in crate::rpc) use self::caller::Caller;
use self::caller::{Credentials, Proof};
use self::jwt::Jwt;
pub use self::options::AuthOptions;
use self::options::TokenKind;
use self::removed_users::is_removed;
use self::rules::Freshness;
pub(in crate::rpc) use self::rules::Guarded;
pub(in crate::rpc) use self::subscription::Subscription;
use self::workers::Workers;
use super::observe::Origin;
use crate::rpc::limits::shares::Accounts;
use crate::rpc::wire::status;

static TOKEN: HeaderName = HeaderName::from_static("token");

/// Marks a call from a gRPC gateway. The gateway's certificate does not identify its client (CVE-2018-16886).
static GATEWAY_ACCEPT: HeaderName = HeaderName::from_static("grpcgateway-accept");

/// How long a member tries to catch up with the leader before it denies a request.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// How often tokens are expired and the requirement of auth is reloaded.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

/// Access control for one member.
#[derive(Clone)]
pub struct Access {
    inner: Arc<AccessState>,
}

struct AccessState {
    options: AuthOptions,
    handle: Handle,
    state: State,
    clock: Arc<dyn Clock>,
    started: Instant,
    accounts: Accounts,
    /// Follows [`kvorum_state::auth::Enforcement::generation`].
    generations: watch::Sender<u64>,
    /// Whether the service credentials file lists users. Otherwise requests need not lock it.
    lists_users: AtomicBool,
    // The queues are separate so that a flood of logins delays only other logins.
    logins: Workers,
    new_passwords: Workers,
    signatures: Workers,
}

impl Access {
    /// Must be called within the runtime that serves requests.
    pub fn new(options: AuthOptions, handle: Handle, state: State, clock: Arc<dyn Clock>) -> Access {
        let half_of_cpus =
            std::thread::available_parallelism().map_or(1, |cpus| (cpus.get() / 2).clamp(1, 8));
        let inner = Arc::new(AccessState {
            options,
            handle,
            accounts: Accounts::new(state.clone()),
            state,
            started: clock.now(),
            generations: watch::Sender::new(0),
            lists_users: AtomicBool::new(false),
            clock: clock.clone(),
            logins: Workers::new(half_of_cpus),
            new_passwords: Workers::new(1),
            signatures: Workers::new(1),
        });
        inner.reload_requirement();
        tokio::spawn(maintain(Arc::downgrade(&inner), clock));
        Access { inner }
    }

    /// Identifies the sender of a request. A service credential takes precedence over a token, and a token over a
    /// certificate, even if it is invalid.
    pub(in crate::rpc) async fn authenticate(&self, headers: &HeaderMap, extensions: &Extensions) -> Caller {
        let service = self.inner.options.service_credentials.as_ref().map(|hashes| hashes.check(headers));
        let credentials = match service {
            Some(CredentialCheck::Accepted(role)) => Credentials::Service(role),
            Some(CredentialCheck::Rejected) => Credentials::InvalidService,
            Some(CredentialCheck::Missing) | None => self.user_credentials(headers, extensions).await,
        };
        let has_certificate = extensions.get().is_some_and(Origin::has_certificate);
        let proof = Proof { import_key: ImportKey::hash_in(headers), has_certificate };
        Caller::new(
            self.inner.state.clone(),
            credentials,
            proof,
            service.is_some(),
            self.user_list().cloned(),
            self.share(headers, extensions),
        )
    }

    /// Returns the service credentials file if it lists the declared users.
    fn user_list(&self) -> Option<&CredentialHashes> {
        self.inner
            .options
            .service_credentials
            .as_ref()
            .filter(|_| self.inner.lists_users.load(Ordering::Relaxed))
    }

    async fn user_credentials(&self, headers: &HeaderMap, extensions: &Extensions) -> Credentials {
        match token_in(headers) {
            Some(token) => {
                let credentials = match &self.inner.options.tokens {
                    TokenKind::Simple => self.find_session(token).await,
                    TokenKind::Jwt(jwt) => self.verify_jwt(jwt, token).await,
                    TokenKind::Disabled => None,
                };
                credentials.unwrap_or(Credentials::InvalidToken)
            }
            None => self
                .certificate_user(headers, extensions)
                .cloned()
                .map_or(Credentials::None, Credentials::Certificate),
        }
    }

    fn certificate_user<'a>(&self, headers: &HeaderMap, extensions: &'a Extensions) -> Option<&'a Arc<str>> {
        if !self.inner.options.client_cert_auth || headers.contains_key(&GATEWAY_ACCEPT) {
            return None;
        }
        extensions.get::<PeerIdentity>().map(|peer| &peer.common_name).filter(|name| !name.is_empty())
    }

    /// Checks that the caller may make the request. Before it denies one, the member catches up with the leader,
    /// because the permission may have just been granted through another member.
    pub(in crate::rpc) async fn authorize(
        &self,
        caller: &Caller,
        request: &impl Guarded,
    ) -> Result<(), Status> {
        let freshness = request.freshness();
        // The operator's permissions do not depend on the auth store.
        if freshness != Freshness::Local && caller.is_operator() != Some(true) {
            Box::pin(self.refresh(freshness)).await?;
            return caller.check(request);
        }
        let result = caller.check(request);
        if result.is_ok() || caller.is_service() {
            return result;
        }
        Box::pin(self.catch_up()).await;
        caller.check(request)
    }

    /// Refuses a client's stream as a whole while auth is pending. Clients retry that, but not a canceled watch.
    pub(in crate::rpc) async fn admit_stream(&self, caller: &Caller) -> Result<(), Status> {
        if caller.is_service() || !self.is_pending() {
            return Ok(());
        }
        Box::pin(self.catch_up()).await;
        if self.is_pending() { Err(status::auth_pending()) } else { Ok(()) }
    }

    /// Returns whether auth is required but not enabled.
    fn is_pending(&self) -> bool {
        self.inner.state.auth_enforcement().is_required() && !self.inner.state.auth().is_enabled()
    }

    /// Applies the changes to the auth store that this member has missed.
    async fn refresh(&self, freshness: Freshness) -> Result<(), Status> {
        let handle = &self.inner.handle;
        if freshness == Freshness::Current {
            return handle.read_index().await.map_err(status::of_raft);
        }
        if handle.status().leader.is_some() {
            self.catch_up().await;
        }
        Ok(())
    }

    async fn find_session(&self, token: &str) -> Option<Credentials> {
        let AccessState { state, clock, started, options, .. } = &*self.inner;
        let (digest, index) = simple_token::parse(token)?;
        if index > state.applied().0 {
            Box::pin(self.catch_up()).await;
        }
        let session = state.sessions().get(digest.as_ref())?;
        // Replaying the log must not revive a token that may have expired before this member started.
        let max_age = options.token_ttl.saturating_add(clock.now() - *started);
        (!session.is_replayed_after(max_age, unix_time())).then_some(Credentials::Session(session))
    }

    async fn verify_jwt(&self, jwt: &Arc<Jwt>, token: &str) -> Option<Credentials> {
        if let Some(claims) = jwt.cached(token) {
            return Some(Credentials::Jwt(claims));
        }
        let jwt = jwt.clone();
        let owned = token.to_owned();
        let verified = Box::pin(self.inner.signatures.run(token, move || jwt.verify(&owned))).await.ok()?;
        verified.inspect_err(|reason| tracing::debug!(reason, "rejected a JWT")).ok().map(Credentials::Jwt)
    }

    /// Waits briefly for committed entries to be applied. If that fails, the local state decides.
    async fn catch_up(&self) {
        tokio::select! {
            _ = self.inner.handle.read_index() => {}
            () = self.inner.clock.sleep(CATCH_UP_TIMEOUT) => {}
        }
    }
}

impl AccessState {
    fn reload_requirement(&self) {
        let enforcement = self.state.auth_enforcement();
        let file = self.options.service_credentials.as_ref();
        self.lists_users.store(file.is_some_and(CredentialHashes::lists_users), Ordering::Relaxed);
        let is_required = file.is_some_and(CredentialHashes::requires_auth);
        enforcement.set_required(is_required, || self.state.auth().is_enabled());
        let generation = enforcement.generation();
        self.generations.send_if_modified(|known| std::mem::replace(known, generation) != generation);
    }

    fn end_streams_of_removed_users(&self) {
        let store = self.state.auth();
        if store.is_enabled() && self.lists_users.load(Ordering::Relaxed) {
            let file = self.options.service_credentials.as_ref();
            self.state.auth_enforcement().readers.shut_out(|user| is_removed(file, &store, user));
        }
    }
}

async fn maintain(access: Weak<AccessState>, clock: Arc<dyn Clock>) {
    loop {
        clock.sleep(MAINTENANCE_INTERVAL).await;
        let Some(access) = access.upgrade() else { return };
        access.state.sessions().expire(clock.now().into_std(), access.options.token_ttl);
        access.reload_requirement();
        access.end_streams_of_removed_users();
        access.accounts.refresh();
        access.state.auth_enforcement().active_users.tick();
    }
}

fn token_in(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(&TOKEN).or_else(|| headers.get(AUTHORIZATION))?.to_str().unwrap_or_default();
    Some(value.strip_prefix("Bearer ").unwrap_or(value))
}

fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
