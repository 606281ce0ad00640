//! The name servers that are down. All resolvers of a process share this list.
//!
//! A timeout alone proves nothing, because a healthy server may drop AAAA queries, or wait for another server. A server
//! counts as down only if it sends no response at all for the length of a probe, and only until its next response.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

/// How long a failed probe counts.
const OUTAGE_LIFETIME: Duration = Duration::from_secs(30);

static SERVERS: Mutex<BTreeMap<SocketAddr, Server>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Server {
    probed_until: Option<Instant>,
    down_until: Option<Instant>,
    /// Whether any response has arrived since the last probe began.
    has_responded: bool,
}

pub(super) fn is_down(address: SocketAddr) -> bool {
    SERVERS.lock().get(&address).is_some_and(|server| server.down_until > Some(Instant::now()))
}

/// Ends the server's outage, and keeps a running probe from beginning one.
pub(super) fn record_response(address: SocketAddr) {
    if let Some(server) = SERVERS.lock().get_mut(&address) {
        server.down_until = None;
        server.has_responded = true;
    }
}

/// Marks the server as down unless it responds within `limit`. The probe outlives its caller, so that a caller
/// with a short deadline succeeds on a later attempt. Only one probe of a server runs at a time.
pub(super) fn probe(address: SocketAddr, limit: Duration, response: impl Future + Send + 'static) {
    let mut servers = SERVERS.lock();
    let server = servers.entry(address).or_default();
    if server.probed_until > Some(Instant::now()) {
        return;
    }
    server.probed_until = Some(Instant::now() + limit);
    server.has_responded = false;
    tokio::spawn(async move {
        let has_timed_out = timeout(limit, response).await.is_err();
        let mut servers = SERVERS.lock();
        let server = servers.entry(address).or_default();
        let is_silent = has_timed_out && !server.has_responded;
        server.probed_until = None;
        server.down_until = is_silent.then(|| Instant::now() + OUTAGE_LIFETIME);
    });
}
