//! Finds copies of a data directory by probing the member's registered address (see [`super::placement`]).
//!
//! The process that responds there is the member. Any other process with its ID is a copy, and leaves for good. Both
//! sides look, because either may be unable to reach the address:
//!
//! - A process probes its own registered address before it opens a link, and again until it finds itself there.
//! - A member that admits a dialer from another address probes the dialer's registered one, for as long as they are
//!   connected. If another process responds, it closes the links and tells the dialer in the next handshake.
//!
//! A verdict always rests on a probe that began while the suspect was running. An old connection is no evidence: the
//! member may have died there and restarted elsewhere since. A process with a superseded incarnation is no twin.
//!
//! Probes ignore address hints. A verdict is permanent, and a hint stays stale for as long as the operator is down. A
//! probe would also tell a copy at the hinted address that it is the member.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::join_all;
use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Members;
use tokio::time::{sleep, sleep_until, timeout};

use super::address;
use super::dial::{Dialer, Probed};
use super::peer::Peer;
use super::placement::Event;

/// The pauses between the probes of a process that advertises its registered address, in election timeouts.
const PAUSES: [u32; 4] = [1, 4, 16, 64];

/// Probes this member's registered address until the member stops, or has found its twin.
pub(crate) async fn watch_own_address(dialer: Arc<Dialer>) {
    let (identity, timing) = (&dialer.identity, dialer.timing);
    let (mut confirmed, mut failures) = (Vec::new(), 0);
    loop {
        let members = dialer.state.members();
        if !dialer.own_address_checked.is_cancelled() || members.iter().count() == 1 {
            let _ = timeout(timing.dial_timeout(), find_by_name(&dialer, &members)).await;
        }
        // The copy of a sole member reaches no other process. Unrelated sole members also often share their IDs.
        let own = members.get(identity.me).filter(|_| members.iter().count() > 1);
        let Some(urls) = own.map(|own| &own.peer_urls).filter(|urls| **urls != confirmed) else {
            dialer.own_address_checked.cancel();
            sleep_until(dialer.host.next_tick(2 * timing.election)).await;
            continue;
        };
        let is_away = address::is_away(&members, identity.me, &identity.peer_urls);
        let (probe, incarnation) = (dialer.probe(identity.me, urls), dialer.incarnations.own());
        // A restarted Pod's own name may not resolve yet, which must not delay its return.
        let wait = if is_away { timing.dial_timeout() } else { 2 * timing.heartbeat };
        let found = tokio::select! {
            biased;
            found = probe => found,
            never = async {
                sleep(wait).await;
                dialer.own_address_checked.cancel();
                std::future::pending().await
            } => never,
        };
        // Only the peers can tell whether a pending request has been committed.
        let may_have_superseded =
            || dialer.incarnations.own().pending.is_some() || dialer.incarnations.own() != incarnation;
        let is_itself = found.as_ref().is_some_and(|found| found.process_id == identity.process_id);
        dialer.observe(Event::ProbedItself(is_itself));
        match found {
            _ if is_itself => (confirmed, failures) = (urls.clone(), 0),
            Some(twin)
                if !(may_have_superseded()
                    || is_away && (twin.lists_dialer || is_listed_by_others(&dialer, &members).await)) =>
            {
                return dialer.exit.set_copied(&format!("the member is running at {}", twin.url));
            }
            _ => {
                dialer.own_address_checked.cancel();
                let pause = PAUSES[failures.min(PAUSES.len() - 1)] * timing.election;
                sleep(if is_away { timing.ping_interval() } else { pause }).await;
                failures += 1;
            }
        }
    }
}

/// Looks for this process at a registered URL that resolves to one of its advertised addresses. It tries again until
/// the peer port is served.
async fn find_by_name(dialer: &Dialer, members: &Members) {
    let Dialer { identity, timing, .. } = dialer;
    let Some(own) = members.get(identity.me) else { return };
    if !dialer.is_away() || dialer.placement.borrow().has_found_itself {
        return;
    }
    let advertised = resolve(dialer, &identity.peer_urls).await;
    if resolve(dialer, &own.peer_urls).await.iter().any(|address| advertised.contains(address)) {
        let found = loop {
            match dialer.probe(identity.me, &own.peer_urls).await {
                Some(found) => break found,
                None => sleep(timing.heartbeat / 4).await,
            }
        };
        dialer.observe(Event::ProbedItself(found.process_id == identity.process_id));
    }
}

async fn resolve(dialer: &Dialer, urls: &[String]) -> Vec<SocketAddr> {
    let mut addresses = Vec::new();
    for url in urls {
        if let Some(url) = HostUrl::parse(url).ok().filter(|url| !url.scheme().is_unix()) {
            addresses
                .extend(dialer.names.addresses(&url, dialer.timing.dns_timeout()).await.unwrap_or_default());
        }
    }
    addresses
}

/// Returns whether another member has a newer list, with this process's address. A directory that was moved before
/// `member update` does not know of the update, and the process at its old address is then the copy.
pub(crate) async fn is_listed_by_others(dialer: &Dialer, members: &Members) -> bool {
    let others = members.iter().filter(|member| member.id != dialer.identity.me);
    let mut probes = Vec::new();
    for member in others {
        probes.push(timeout(dialer.timing.election, dialer.probe(member.id, &member.peer_urls)));
    }
    join_all(probes).await.into_iter().flatten().flatten().any(|other| other.lists_dialer)
}

/// Probes the registered address of `peer` once. Returns whether the process `id` is there, if any responds.
pub(crate) async fn check_peer(dialer: &Dialer, peer: &Peer, id: u64) -> Option<bool> {
    let urls = dialer.registered_urls(peer);
    let Probed { url, process_id: found, .. } =
        timeout(dialer.timing.dial_timeout(), dialer.probe(peer.id, &urls)).await.ok()??;
    if found != id && peer.record_copy(id) {
        tracing::warn!(peer = %peer.id, %url, "refusing a copy of a member that is running at its registered address");
    }
    Some(found == id)
}

/// Resolves when the process `id`, which dialed from another address, turns out to be a copy of `peer`.
pub(super) async fn watch_peer(dialer: &Dialer, peer: &Peer, id: u64, advertised: &[String]) {
    while !address::shares_address(&dialer.registered_urls(peer), advertised) {
        match check_peer(dialer, peer, id).await {
            Some(false) => return,
            Some(true) => break,
            None => sleep(dialer.timing.ping_interval()).await,
        }
    }
    std::future::pending().await
}
