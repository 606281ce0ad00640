//! What is known about one call. The meter and the dispatcher share it through a request extension.

use std::any::Any;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use kvorum_telemetry::metrics::CallContext;
use serde_json::Value;
use tonic::{Code, Request, Response, Status};

use super::describe::{Describe, KeyUse, Keys, Outcome};
use super::{LOGIN, Observers, Origin, Principal, printable};

/// The keys of a call that `top` counts: both branches of a transaction with the default `--max-txn-ops`.
pub(super) const KEYS_MAX: usize = 256;

/// Its parts are set as the call proceeds, so a call that is refused early lacks the later ones.
#[derive(Default)]
pub(in crate::rpc) struct Trace {
    pub(super) origin: Origin,
    /// The audit log is on, and the method can write or administer.
    may_be_audited: bool,
    /// `top` was counting when the call began.
    is_sampled: bool,
    /// The call has reached its handler.
    is_authorized: AtomicBool,
    pub(super) request: OnceLock<Described>,
    pub(super) principal: OnceLock<Principal>,
    pub(super) outcome: OnceLock<Outcome>,
    received_messages: AtomicU64,
    received_bytes: AtomicU64,
}

pub(super) struct Described {
    pub(super) keys: Keys,
    pub(super) arguments: Value,
    is_audited: bool,
}

impl Trace {
    pub(in crate::rpc) fn new(origin: Origin, observers: &Observers, is_audited_method: bool) -> Trace {
        Trace {
            origin,
            may_be_audited: is_audited_method && observers.audit.is_some(),
            is_sampled: observers.activity.is_counting(),
            ..Trace::default()
        }
    }

    pub(in crate::rpc) fn identified(origin: Origin, principal: Principal) -> Trace {
        Trace { origin, principal: principal.into(), ..Trace::default() }
    }

    pub(in crate::rpc) fn origin(&self) -> &Origin {
        &self.origin
    }

    pub(in crate::rpc) fn of<Q>(request: &Request<Q>) -> Arc<Trace> {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// Copies only the first key, for the slow-request log, unless the audit log or `top` needs more.
    pub(in crate::rpc) fn describe(&self, request: &impl Describe, is_user: impl FnOnce(&str) -> bool) {
        let is_audited = self.may_be_audited && request.is_audited();
        let limit = if self.is_sampled { KEYS_MAX } else { 1 };
        let keys =
            if is_audited { Keys::with_all_writes(request, limit) } else { Keys::first(request, limit) };
        let arguments = if is_audited { request.arguments() } else { Value::Null };
        let _ = self.request.set(Described { keys, arguments, is_audited });
        if let Some(name) = request.login_name() {
            self.identify(Principal::new(if is_user(name) { name } else { "" }, LOGIN));
        }
    }

    /// Only the first call has an effect.
    pub(in crate::rpc) fn identify(&self, principal: Principal) {
        let _ = self.principal.set(principal);
    }

    pub(in crate::rpc) fn mark_authorized(&self) {
        self.is_authorized.store(true, Ordering::Relaxed);
    }

    /// Returns whether a call that ended with `code` may have changed something.
    pub(super) fn may_have_effect(&self, code: Code) -> bool {
        match code {
            Code::Ok => true,
            Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated => false,
            _ => {
                self.is_authorized.load(Ordering::Relaxed)
                    && !self.principal.get().is_some_and(Principal::is_login)
            }
        }
    }

    /// Returns whether a unary call that has failed without a wait for Raft spent its time in admission. A write of keys
    /// also waits for quotas and for its share in its handler.
    pub(in crate::rpc) fn fails_in_admission(&self) -> bool {
        !self.is_authorized.load(Ordering::Relaxed) || self.keys().first().is_some_and(KeyUse::is_write)
    }

    /// Returns whether the caller has shown a verified certificate, a token or a service credential.
    pub(super) fn is_identified(&self) -> bool {
        self.origin.certificate.is_some()
            || self
                .principal
                .get()
                .is_some_and(|principal| !principal.user.is_empty() && !principal.is_login())
    }

    pub(in crate::rpc) fn conclude<A: Any>(&self, result: &Result<Response<A>, Status>) {
        match result {
            // A large response has its own body, and its message is a placeholder.
            Ok(response) if self.is_audited() => {
                let outcome = response.extensions().get::<Outcome>().cloned();
                let _ = self.outcome.set(outcome.unwrap_or_else(|| Outcome::of(response.get_ref())));
            }
            Ok(_) => {}
            Err(status) => self.fail(status),
        }
    }

    pub(in crate::rpc) fn fail(&self, status: &Status) {
        if self.is_audited() {
            let _ = self.outcome.set(Outcome::of_error(status.message()));
        }
    }

    pub(in crate::rpc) fn is_audited(&self) -> bool {
        self.request.get().map_or(self.may_be_audited, |request| request.is_audited)
    }

    pub(in crate::rpc) fn count_received(&self, messages: u64, bytes: u64) {
        self.received_messages.fetch_add(messages, Ordering::Relaxed);
        self.received_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns the messages and bytes that were received since the last call.
    pub(in crate::rpc) fn take_received(&self) -> (u64, u64) {
        (self.received_messages.swap(0, Ordering::Relaxed), self.received_bytes.swap(0, Ordering::Relaxed))
    }

    /// Returns whether the call names a key, other than those that health checks and archivers read for the revision.
    pub(in crate::rpc) fn uses_data(&self) -> bool {
        self.keys().first().is_some_and(|first| {
            !first.span.range_end.is_empty() || !matches!(&first.span.key[..], b"health" | b"\0")
        })
    }

    pub(super) fn keys(&self) -> &[KeyUse] {
        self.request.get().map(|request| request.keys.uses.as_slice()).unwrap_or_default()
    }

    /// Returns the fields for the slow-request log.
    pub(in crate::rpc) fn context(&self) -> CallContext {
        let span = self.keys().first().map(|first| &first.span);
        CallContext {
            remote: Some(self.origin.remote()),
            user: self.principal.get().and_then(Principal::printable_user),
            key: span.map(|span| printable(&span.key)),
            range_end: span.filter(|span| !span.range_end.is_empty()).map(|span| printable(&span.range_end)),
        }
    }
}
