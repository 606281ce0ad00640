//! What every member does in the background during a switch, so that none of it depends on the follower's process.
//! `kvorum_state::standby::Observation` and its neighbors make the decisions.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Weak;
use std::time::Duration;

use kvorum_client::Client;
use kvorum_core::membership::AlarmKind;
use kvorum_core::types::LeaseId;
use kvorum_proto::kvorumpb::switch_request::Action;
use kvorum_proto::{etcdserverpb as pb, kvorumpb};
use kvorum_state::apply::Command;
use kvorum_state::auth::{Identity, ROOT};
use kvorum_state::standby::{CopyLag, Import, Mode, Observation, Request, Route, Step};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{Forwarder, RETRY_INTERVAL, throttle};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A held write waits at most this much longer than its handover.
const MODE_INTERVAL: Duration = Duration::from_millis(10);
/// Well below etcd's shortest TTL.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(250);
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Beyond this part of the quota, history is not kept for the way back.
const RETENTION_PERCENT: u64 = 80;

pub(super) async fn run(forwarder: Weak<Forwarder>, draining: CancellationToken) {
    while let Some(forwarder) = forwarder.upgrade().filter(|_| !draining.is_cancelled()) {
        if needs_supervision(&forwarder) {
            tokio::select! {
                () = publish_changes(&forwarder) => {}
                () = draining.cancelled() => {}
                never = abort_overdue(&forwarder) => match never {},
                never = watch_source(&forwarder) => match never {},
                never = throttle::adjust(&forwarder) => match never {},
                never = renew_leases(&forwarder) => match never {},
            }
            forwarder.source.disconnect().await;
        }
        // A whole switch may have passed between two looks.
        forwarder.changes.send_replace(());
        drop(forwarder);
        sleep(CHECK_INTERVAL).await;
    }
}

fn needs_supervision(forwarder: &Forwarder) -> bool {
    let has_duties = |import: Import| {
        import.mode() == Mode::Fencing || import.watches_source() && forwarder.source.is_configured()
    };
    forwarder.is_active() || forwarder.state().import().is_some_and(has_duties)
}

/// Wakes held requests and watch streams, until the switch has ended.
async fn publish_changes(forwarder: &Forwarder) {
    let mut published = None;
    while needs_supervision(forwarder) {
        let epoch = forwarder.state().route().map(|route| route.epoch);
        if std::mem::replace(&mut published, epoch) != epoch {
            forwarder.changes.send_replace(());
        }
        sleep(if epoch.is_some() { MODE_INTERVAL } else { RETRY_INTERVAL }).await;
    }
    forwarder.changes.send_replace(());
}

async fn abort_overdue(forwarder: &Forwarder) -> Infallible {
    let (mut attempt, mut since) = (None, Instant::now());
    loop {
        sleep(RETRY_INTERVAL).await;
        let import = forwarder.state().import().unwrap_or_default();
        let (session, epoch) = (import.session, import.epoch());
        if attempt.replace((session, epoch)) != Some((session, epoch)) {
            since = Instant::now();
        }
        if let Some(abort) = import.abort_if_overdue(since.elapsed()) {
            propose(forwarder, epoch, abort).await;
        }
    }
}

/// It fails if another member was first. Otherwise the caller's next round repeats it.
pub(super) async fn propose(forwarder: &Forwarder, epoch: u64, action: Action) {
    let session = forwarder.state().import().map_or(0, |import| import.session);
    let request = kvorumpb::SwitchRequest { session, epoch, action: Some(action), follower: 0 };
    let command = Box::new(Command::Standby(Box::new(Step(Request::Switch(request)))));
    let identity = Identity { user: ROOT.to_owned(), revision: u64::MAX };
    let _ = forwarder.consensus.handle.propose(Command::AsUser { identity, command }).await;
}

async fn watch_source(forwarder: &Forwarder) -> Infallible {
    let (state, mut lag) = (forwarder.state(), CopyLag::default());
    loop {
        if state.import().is_some_and(|import| import.watches_source()) {
            let check = forwarder.source.look().await;
            let seen = Observation {
                source_revision: check.as_ref().map(|check| check.revision),
                return_record: check.as_ref().and_then(|check| check.return_record()),
                compacted_revision: state.store().compacted_revision().0,
                is_short_of_space: is_short_of_space(forwarder),
            };
            let import = state.import().unwrap_or_default();
            if let Some(action) = import.react(seen) {
                if seen.is_short_of_space {
                    tracing::warn!("space is short, so the history for the way back is no longer kept");
                }
                propose(forwarder, import.epoch(), action).await;
            }
            if import.mode() != Mode::Forwarding {
                lag = CopyLag::default();
            }
            forwarder.stalls.send_replace(lag.has_stalled(state.store().revision(), seen.source_revision));
            if let Some(check) = check {
                check_alarms(forwarder, &Client::clone(&check.client).with_call_timeout(RENEWAL_TIMEOUT))
                    .await;
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

fn is_short_of_space(forwarder: &Forwarder) -> bool {
    let state = forwarder.state();
    let used = state.store().size_in_use_in_bytes();
    forwarder.quota_bytes.is_some_and(|quota| used > quota / 100 * RETENTION_PERCENT)
        || state.alarms().iter().any(|alarm| alarm.kind == AlarmKind::NoSpace)
}

/// A request to raise a fence can arrive after the fence was released.
async fn check_alarms(forwarder: &Forwarder, client: &Client) {
    let import = forwarder.state().import().unwrap_or_default();
    if !(import.mode() == Mode::Forwarding || import.mode().is_mirroring() || import.is_abandoned()) {
        return;
    }
    // Status lists the alarms without a Raft proposal.
    let has_alarm = |status: pb::StatusResponse| status.errors.iter().any(|error| error.contains("CORRUPT"));
    let is_corrupt = client.status().await.is_ok_and(has_alarm) && disarm_released(forwarder, client).await;
    forwarder.source.note_corruption(is_corrupt.then(|| import.epoch()));
}

/// A lease that expired at the source would add a revision there, and so end the way back.
async fn renew_leases(forwarder: &Forwarder) -> Infallible {
    let mut due = HashMap::new();
    let mut was_former_primary = false;
    loop {
        // Without a leader, this member may have missed that the source is the primary again.
        let is_former_primary = forwarder.consensus.handle.status().leader.is_some()
            && forwarder.state().route().is_some_and(Route::keeps_source_leases);
        // The command has just renewed them all, and writes are still held during the first interval.
        let is_due = std::mem::replace(&mut was_former_primary, is_former_primary) && is_former_primary;
        match forwarder.source.client().filter(|_| is_due) {
            Some(client) => {
                renew_due(&Client::clone(&client).with_call_timeout(RENEWAL_TIMEOUT), &mut due).await
            }
            None => due.clear(),
        }
        sleep(RENEWAL_INTERVAL).await;
    }
}

/// Renews each lease three times per TTL. `due` has the time of its next renewal.
async fn renew_due(client: &Client, due: &mut HashMap<i64, Instant>) {
    let Ok(list) = client.call(&pb::LeaseLeasesRequest {}).await else { return };
    let now = Instant::now();
    *due = list.leases.iter().map(|lease| (lease.id, due.get(&lease.id).copied().unwrap_or(now))).collect();
    let ids: Vec<_> = due.iter().filter(|(_, at)| **at <= now).map(|(id, _)| LeaseId(*id)).collect();
    for renewed in client.keep_alive_each(&ids).await.0 {
        due.insert(renewed.id, now + Duration::from_secs(renewed.ttl.max(0).unsigned_abs()) / 3);
    }
}

/// Explains why the source refused a write as corrupt. Returns false if a fence did that, and disarms the released ones.
/// The caller must have waited for a read index since the refusal.
pub(super) async fn is_source_corrupt(forwarder: &Forwarder, route: Route) -> bool {
    let is_unchanged = || forwarder.state().route().is_some_and(|now| now.epoch == route.epoch);
    let Some(client) = forwarder.source.client().filter(|_| is_unchanged()) else { return false };
    // The list may have the fence of an attempt that has just begun.
    disarm_released(forwarder, &client).await
        && forwarder.consensus.read_index().await.is_ok()
        && is_unchanged()
}

/// Returns whether the source has another CORRUPT alarm.
async fn disarm_released(forwarder: &Forwarder, client: &Client) -> bool {
    let Ok(list) = client.alarms().await else { return false };
    let switch = forwarder.state().import().and_then(|import| import.switch).unwrap_or_default();
    let mut is_corrupt = false;
    for alarm in list.alarms.iter().filter(|alarm| alarm.alarm() == pb::AlarmType::Corrupt) {
        if switch.released.contains(&alarm.member_id) {
            let _ = client.disarm(alarm).await;
        } else {
            is_corrupt = true;
        }
    }
    is_corrupt
}
