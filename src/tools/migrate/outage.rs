//! Keeps the source's leases alive while the target has no quorum, and its members therefore do not renew them.
//!
//! A lease that expired at the source would add a revision there, and end the way back. But a follower cannot tell an
//! outage from being cut off while the clients return to the source, where its renewals would keep the locks of dead
//! clients. So it renews only leases that the source had while the target was the primary, and it stops:
//!
//! - after [`OUTAGE_LIMIT`];
//! - at the record of an emergency return;
//! - if the source's revision moves, which shows that one of the clusters serves clients.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use kvorum_client::Client;
use kvorum_core::transfer::TransferError;
use kvorum_core::types::LeaseId;
use kvorum_proto::kvorumpb::{StandbyStatus, StatusRequest};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::state::SwitchState;
use crate::{Migration, emergency, position, source, source_changed};

/// How long a follower renews the source's leases after the target's last response.
pub const OUTAGE_LIMIT: Duration = Duration::from_mins(10);
/// Well below etcd's shortest TTL.
const TICK: Duration = Duration::from_millis(250);
const SILENCE_MIN: Duration = Duration::from_millis(600);
const LIST_INTERVAL: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Covers the requests in flight when an outage begins, and the members' first renewals when it ends.
const GRACE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct LeaseKeeper {
    /// The target's last status and its time, if it had a way back.
    confirmed: Mutex<Option<(StandbyStatus, Instant)>>,
    /// When each lease was last known to be at the source.
    mirrored: Mutex<BTreeMap<i64, Instant>>,
}

#[derive(Default)]
struct Outage {
    /// The source's revision after the last mirrored write has had time to arrive.
    settled_revision: Option<i64>,
    next_renewals: BTreeMap<i64, Instant>,
}

impl LeaseKeeper {
    pub(crate) fn record_grant(&self, id: i64) {
        self.mirrored.lock().insert(id, Instant::now());
    }

    pub(crate) async fn run(&self, migration: &Migration) -> Infallible {
        let [source, target] = [&migration.source, &migration.target]
            .map(|client| client.clone().patient(false).with_call_timeout(CALL_TIMEOUT));
        tokio::select! {
            never = self.observe(&source, &target) => never,
            never = self.cover_outages(&source) => never,
        }
    }

    async fn observe(&self, source: &Client, target: &Client) -> Infallible {
        let mut next_list = Instant::now();
        loop {
            let has_way_back = self.confirmed.lock().is_some();
            sleep(if has_way_back { TICK } else { LIST_INTERVAL }).await;
            let mut listed = None;
            if has_way_back && Instant::now() >= next_list {
                listed = source::leases(source).await.ok();
                next_list = Instant::now() + LIST_INTERVAL;
            }
            // The status follows the list, so the list has no lease that a client was granted after a return.
            if let Ok(standby) = target.call(&StatusRequest {}).await {
                self.confirm(standby, listed);
            }
        }
    }

    /// `standby` must be read after `listed`.
    pub(crate) fn confirm(&self, standby: StandbyStatus, listed: Option<BTreeSet<i64>>) {
        let (now, has_way_back) = (Instant::now(), standby.mode().has_way_back());
        *self.confirmed.lock() = has_way_back.then_some((standby, now));
        if listed.is_some() || !has_way_back {
            let mut mirrored = self.mirrored.lock();
            mirrored.retain(|_, seen| now - *seen < GRACE);
            mirrored.extend(listed.into_iter().flatten().filter(|_| has_way_back).map(|id| (id, now)));
        }
    }

    async fn cover_outages(&self, source: &Client) -> Infallible {
        let (mut outage, mut renews_until) = (Outage::default(), Instant::now());
        loop {
            sleep(TICK).await;
            let Some((standby, confirmed_at)) = self.confirmed.lock().clone() else { continue };
            let (now, silence) = (Instant::now(), confirmed_at.elapsed());
            if silence >= SILENCE_MIN {
                renews_until = now + GRACE;
            }
            if now >= renews_until {
                outage = Outage::default();
            } else if silence >= OUTAGE_LIMIT
                || self.renew(source, &standby, silence, &mut outage).await == Ok(false)
            {
                self.confirmed.lock().take_if(|(_, at)| *at == confirmed_at);
            }
        }
    }

    /// Renews each lease several times per TTL. Returns false if the source may be the primary.
    async fn renew(
        &self,
        source: &Client,
        standby: &StandbyStatus,
        silence: Duration,
        outage: &mut Outage,
    ) -> Result<bool, TransferError> {
        let (member, head) = source::current_member(source).await?;
        position(standby).map_or(Ok(()), |position| position.check_precedes(head)).map_err(source_changed)?;
        outage.settled_revision =
            outage.settled_revision.or(Some(head.revision)).filter(|_| silence >= GRACE);
        if outage.settled_revision.is_some_and(|settled| settled != head.revision) {
            return Ok(false);
        }
        let now = Instant::now();
        let is_due = |id: &i64| outage.next_renewals.get(id).is_none_or(|at| *at <= now);
        let due: Vec<_> = self.mirrored.lock().keys().copied().filter(is_due).map(LeaseId).collect();
        if due.is_empty() {
            return Ok(true);
        }
        if emergency::find_record(&member, standby).await?.is_some() {
            return Ok(false);
        }
        for lease in member.keep_alive_each(&due).await.0 {
            // The grant of a missing lease may still be in flight.
            outage
                .next_renewals
                .insert(lease.id, now + Duration::from_secs(lease.ttl.max(3).unsigned_abs()) / 4);
        }
        Ok(true)
    }
}
