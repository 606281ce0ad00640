//! Logs why h2 has rejected a client's request.
//!
//! h2 resets a malformed stream without returning an error, and gives the reason only in a debug event. This module
//! selects those events and adds the client's address. `tests/it/daemon/authority.rs` fails if h2 rewords them.

use std::net::SocketAddr;

use tracing::Event;

use super::Fields;

pub(super) const TARGET: &str = "h2::";
const PREFIXES: [&str; 3] = ["malformed headers: ", "stream error ", "connection error "];

tokio::task_local! {
    static CLIENT: Option<SocketAddr>;
}

/// Runs a server's `connection`, and attributes its rejected requests to `client`, which is `None` on a Unix socket.
pub fn with_client<F: Future>(client: Option<SocketAddr>, connection: F) -> impl Future<Output = F::Output> {
    CLIENT.scope(client, connection)
}

/// Returns the log line for a debug event of h2, if the event reports a rejection.
pub(super) fn describe(event: &Event<'_>) -> Option<Fields> {
    // The event for each frame has more fields than a message, and is costly to format.
    if event.metadata().fields().len() > 1 {
        return None;
    }
    let client = CLIENT.try_with(|client| *client).ok()?;
    let mut original = Fields::default();
    event.record(&mut original);
    PREFIXES.iter().find(|prefix| original.message.starts_with(**prefix))?;
    // h2 quotes an invalid path or authority in parentheses, and either could contain a credential.
    let reason = original.message.split(" (").next()?.trim_end_matches(';');
    let client = client.map_or_else(|| "unix".to_owned(), |address| address.to_string());
    Some(Fields {
        message: "rejected a malformed HTTP/2 request".to_owned(),
        others: vec![("remote-addr".to_owned(), client.into()), ("reason".to_owned(), reason.into())],
    })
}
