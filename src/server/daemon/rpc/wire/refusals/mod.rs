//! The refusals and closes that etcd does not have, and what clients get for each.
//!
//! etcd's clients treat most codes as final. For example, the Go client closes a watch for good after
//! `ResourceExhausted`, and resumes it after `Unavailable`. A call site therefore never chooses a code. It names a cause
//! from `table.rs`, and the cause's [`Outlook`] decides the code:
//!
//! ```text
//! Err(RefusalCause::TooManySnapshots.status("this member is already sending 4 snapshots"))
//! ```
//!
//! The table defines the enums, so a cause without a row does not exist. The crate's `clippy.toml` denies the
//! constructors of [`Status`] that would bypass it. `status` has etcd's own errors. The manual's table is generated
//! from this one, and `tests/it/daemon/refusals.rs` checks each row against etcd's Go client and a JSON client.

mod table;

use std::error::Error;
use std::time::Duration;
use std::{fmt, io};

use http::{HeaderMap, HeaderValue, Response};
use kvorum_core::reason::{REASON_HEADER, ReasonCode};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

pub use self::table::{CloseCause, RefusalCause};
use super::codes::http_status;

/// etcd's Go client repeats a write only after this text, which says that the call had no effect.
const GO_RETRY_TEXT: &str = "there is no connection available";
/// The time that the Go client needs between two attempts, with a margin.
const GO_RETRY_TIME: Duration = Duration::from_millis(200);
/// A younger connection is not asked to reconnect, so that refused clients cause no storm of handshakes.
const RECONNECT_AGE_MIN: Duration = Duration::from_secs(5);

/// Whether the cause of a refusal passes or lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// The request had no effect, and may succeed soon or at another member. Even a write may be repeated.
    Passes,
    /// Like `Passes`, and the client is asked to reconnect, so that a load balancer can choose another member.
    Overload,
    /// The cause passes, but the request may have had an effect.
    Interrupts,
    /// The cause passes, and etcd has an error for its kind. Clients know that error, so it keeps etcd's code.
    PassesAsInEtcd(Code),
    /// Every member refuses the request until the operator or an administrator acts. Clients keep their watches and
    /// leases, and a write returns the explanation.
    Pending,
    /// The same request would fail again.
    Lasts(Code),
}

impl Outlook {
    pub fn code(self) -> Code {
        match self {
            Self::Passes | Self::Overload | Self::Interrupts | Self::Pending => Code::Unavailable,
            Self::PassesAsInEtcd(code) | Self::Lasts(code) => code,
        }
    }

    fn invites_retry(self) -> bool {
        matches!(self, Self::Passes | Self::Overload)
    }
}

/// How a connection or a response is closed. Every cause of a close passes, unless the client repeats its fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Closing {
    /// The connection ends before the member has read a request.
    BeforeRequest,
    /// The requests in flight finish, and the next ones need a new connection.
    Graceful,
    /// The connection ends with its requests in flight, which may have had an effect.
    Abrupt,
}

impl RefusalCause {
    /// Returns the error for this cause. `text` says what happened and what to do.
    #[expect(clippy::disallowed_methods, reason = "the code comes from the table")]
    pub fn status(self, text: impl Into<String>) -> Status {
        let mut status = Status::new(self.outlook().code(), text);
        // The source stays in this process.
        status.set_source(std::sync::Arc::new(self));
        match self.reason() {
            Some(reason) => with_reason(status, reason),
            None => status,
        }
    }

    /// Like [`Self::status`], with the prefix of etcd's texts.
    pub(in crate::rpc) fn etcdserver(self, text: impl fmt::Display) -> Status {
        self.status(format!("etcdserver: {text}"))
    }

    /// Returns the cause of an error that this process has made.
    pub(in crate::rpc) fn of(status: &Status) -> Option<Self> {
        std::iter::successors(status.source(), |&error| error.source())
            .find_map(|error| error.downcast_ref().copied())
    }
}

impl CloseCause {
    /// Returns the error that ends the connection.
    pub(crate) fn error(self) -> io::Error {
        io::Error::new(io::ErrorKind::ConnectionAborted, self)
    }
}

pub(in crate::rpc) fn with_reason(mut status: Status, reason: ReasonCode) -> Status {
    if let Ok(name) = reason.to_string().parse() {
        status.metadata_mut().insert(REASON_HEADER, name);
    }
    status
}

/// Converts the error of a later step of a call, whose earlier steps may have had an effect.
pub(in crate::rpc) fn after_effect(status: Status) -> Status {
    match RefusalCause::of(&status) {
        Some(cause) if cause.outlook().invites_retry() => RefusalCause::Unfinished.status(status.message()),
        _ => status,
    }
}

/// Returns whether a request comes from etcd's Go client.
pub fn is_go_client(headers: &HeaderMap) -> bool {
    headers.contains_key("client-api-version")
}

/// Makes etcd's Go client repeat a write, if `response` refuses it for a passing cause and it had no effect.
///
/// That replaces the explanation. It is therefore kept if another attempt could not finish before the `deadline`.
pub fn invite_go_retry<B>(response: &mut Response<B>, started: Instant, deadline: Option<Instant>) {
    let cause = response.extensions().get().and_then(RefusalCause::of);
    let has_time = |deadline: Instant| Instant::now() + started.elapsed() + GO_RETRY_TIME < deadline;
    if cause.is_some_and(|cause| cause.outlook().invites_retry()) && deadline.is_none_or(has_time) {
        response.headers_mut().insert(Status::GRPC_MESSAGE, HeaderValue::from_static(GO_RETRY_TEXT));
    }
}

/// Returns the response that sends any call of etcd's Go client to another connection.
pub(crate) fn retry_elsewhere<B: Default>() -> Response<B> {
    RefusalCause::OfferedConnection.status(GO_RETRY_TEXT).into_http()
}

/// Closes a connection gracefully after a refusal for [`Outlook::Overload`].
#[derive(Debug)]
pub(crate) struct Reconnect {
    opened: Instant,
    close: CancellationToken,
}

impl Reconnect {
    pub(crate) fn new(close: CancellationToken) -> Self {
        Self { opened: Instant::now(), close }
    }

    /// `status` holds the headers or trailers with which a call has failed.
    pub(in crate::rpc) fn ask_if_overloaded(&self, status: &HeaderMap) {
        let reason = status.get(REASON_HEADER).and_then(|name| name.to_str().ok());
        if reason.map(ReasonCode::from_name) == Some(ReasonCode::Overloaded)
            && self.opened.elapsed() >= RECONNECT_AGE_MIN
        {
            self.close.cancel();
        }
    }
}

/// Returns the manual's table.
pub fn markdown() -> String {
    let mut table = "| Cause | Outlook | gRPC | JSON |\n|---|---|---|---|\n".to_owned();
    for cause in RefusalCause::ALL {
        let outlook = match cause.outlook() {
            Outlook::Passes => "Passes",
            Outlook::Overload => "Passes, with a request to reconnect",
            Outlook::Interrupts => "Interrupts",
            Outlook::PassesAsInEtcd(_) => "Passes, with etcd's error",
            Outlook::Pending => "Pending",
            Outlook::Lasts(_) => "Lasts",
        };
        let code = cause.outlook().code();
        let reason = cause.reason().map(|reason| format!(", reason `{reason}`")).unwrap_or_default();
        let json = format!("{}, code {}", http_status(code).as_u16(), i32::from(code));
        table += &format!("| {cause} | {outlook} | `{code:?}`{reason} | {json} |\n");
    }
    for cause in CloseCause::ALL {
        let cells = match cause.closing() {
            Closing::BeforeRequest => "Passes | Cannot connect | Cannot connect",
            Closing::Graceful => "Passes | GOAWAY | Closed after the response",
            Closing::Abrupt => "Interrupts | Closed | Closed",
        };
        table += &format!("| {cause} | {cells} |\n");
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_overload_has_the_reason_that_closes_the_connection() {
        for cause in RefusalCause::ALL {
            let has_reason = cause.reason() == Some(ReasonCode::Overloaded);
            assert_eq!(has_reason, cause.outlook() == Outlook::Overload, "{cause:?}");
        }
    }

    #[test]
    fn a_connection_is_asked_to_reconnect_only_after_overload_and_when_it_is_old_enough() {
        for (cause, age, is_asked) in [
            (RefusalCause::TooManyStreams, RECONNECT_AGE_MIN, true),
            (RefusalCause::CatchingUp, RECONNECT_AGE_MIN, false),
            (RefusalCause::TooManyCalls, RECONNECT_AGE_MIN, false),
        ] {
            let reconnect = Reconnect { opened: Instant::now() - age, close: CancellationToken::new() };
            reconnect.ask_if_overloaded(cause.status("").into_http::<()>().headers());
            assert_eq!(reconnect.close.is_cancelled(), is_asked, "{cause:?}");
        }
        let opened = Instant::now() + Duration::from_hours(1);
        let young = Reconnect { opened, close: CancellationToken::new() };
        young.ask_if_overloaded(RefusalCause::TooManyStreams.status("").into_http::<()>().headers());
        assert!(!young.close.is_cancelled());
    }

    fn text_for_go_write(status: Status, time_left: Duration) -> String {
        let mut response = status.into_http::<()>();
        invite_go_retry(&mut response, Instant::now(), Some(Instant::now() + time_left));
        Status::from_header_map(response.headers()).unwrap().message().to_owned()
    }

    #[test]
    fn the_last_attempt_of_a_write_gets_the_explanation() {
        let stalled = || RefusalCause::Stalled.status("stalled");
        assert_eq!(text_for_go_write(stalled(), Duration::from_hours(1)), GO_RETRY_TEXT);
        assert_eq!(text_for_go_write(stalled(), GO_RETRY_TIME), "stalled");
    }

    #[test]
    fn no_client_is_invited_to_repeat_a_call_that_had_an_effect() {
        for cause in RefusalCause::ALL {
            let status = after_effect(cause.status("text"));
            assert_eq!(status.code(), cause.outlook().code());
            assert!(!cause.outlook().invites_retry() || status.metadata().is_empty(), "{cause:?}");
            assert_eq!(text_for_go_write(status, Duration::from_hours(1)), "text");
        }
    }

    #[test]
    fn the_cause_survives_the_decoder_of_a_request_stream() {
        let error = axum::Error::new(RefusalCause::StreamMessageTooLarge.status(""));
        let status = Status::from_error(error.into());
        assert_eq!(RefusalCause::of(&status), Some(RefusalCause::StreamMessageTooLarge));
    }
}
