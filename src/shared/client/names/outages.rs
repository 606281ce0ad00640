//! The name servers that are down. All resolvers of a process share this list.
//!
//! A timeout alone proves nothing, because a healthy server may drop AAAA queries, or wait for another server. A server
//! is down only if it also ignores a probe that it can answer by itself.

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
}

pub(super) fn is_down(address: SocketAddr) -> bool {
    SERVERS.lock().get(&address).is_some_and(|server| server.down_until > Some(Instant::now()))
}

/// Marks the server as down unless `response` arrives within `limit`. The probe outlives its caller, so that a caller
/// with a short deadline succeeds on a later attempt. Only one probe of a server runs at a time.
pub(super) fn probe(address: SocketAddr, limit: Duration, response: impl Future + Send + 'static) {
    let mut servers = SERVERS.lock();
    let server = servers.entry(address).or_default();
    if server.probed_until > Some(Instant::now()) {
        return;
    }
    server.probed_until = Some(Instant::now() + limit);
    tokio::spawn(async move {
        let is_silent = timeout(limit, response).await.is_err();
        let down_until = is_silent.then(|| Instant::now() + OUTAGE_LIFETIME);
        SERVERS.lock().insert(address, Server { probed_until: None, down_until });
    });
}
