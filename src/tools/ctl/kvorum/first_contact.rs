//! Waits for the network of a new Pod.
//!
//! A network plugin may admit a Pod's address seconds after the Pod has started. The next attempt would be another
//! Pod with the same delay, so a command with `--result-file` waits instead of failing.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvorum_client::Client;
use tokio::time::{sleep, timeout};

use crate::base::globals::Globals;
use crate::base::session::Session;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// Each node admits the Pod separately. An endpoint that takes this much longer than the first is probably down.
const SPREAD: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Waits until `source`, and `--endpoints` if `needs_target`, accept connections. After the timeout, the command reports
/// its own error.
pub(crate) async fn wait(session: &Session, source: &[String], needs_target: bool) {
    let Some(globals) = session.connection.get() else { return };
    let target = if needs_target { globals.endpoints.as_slice() } else { &[] };
    let limit = if session.flags.changed("dial-timeout") { globals.timeouts.dial } else { TIMEOUT };
    let _ = timeout(limit, async {
        tokio::join!(until_reachable(globals, source), until_reachable(globals, target))
    })
    .await;
}

async fn until_reachable(globals: &Globals, endpoints: &[String]) {
    // Only TCP is tried, so that a wrong certificate is reported at once.
    let plain = endpoints
        .iter()
        .map(|endpoint| endpoint.replacen("https:", "http:", 1).replacen("unixs:", "unix:", 1));
    let Ok(client) = Client::connect_by(globals.names.clone(), plain, globals.timeouts) else { return };
    let connect = |client: Client| async move {
        while client.dial_http2().await.is_err() {
            sleep(RETRY_INTERVAL).await;
        }
    };
    let mut pending: FuturesUnordered<_> = client.each().map(connect).collect();
    pending.next().await;
    let _ = timeout(SPREAD, pending.count()).await;
}
