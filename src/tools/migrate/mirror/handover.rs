//! The follower's part of a return: it gives the source the target's leases, and makes it the primary.
//!
//! The leases are renewed at the source before writes are held, because members repeat every later renewal there. So the
//! pause covers only the leases that were granted in between.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use kvorum_client::ErrorKind;
use kvorum_core::transfer::switch::SwitchMode as Mode;
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::kvorumpb::switch_request::Action;
use kvorum_proto::kvorumpb::{Drain, Empty, GrantedLease, InspectRequest, StandbyStatus};
use kvorum_transfer::feed::ZERO;
use kvorum_transfer::load::has_guards;

use super::{Break, Mirror, at_source, at_target, foreign_write};
use crate::forward::no_lists;
use crate::history::{self, Comparison};
use crate::leases::{self, Ttls};
use crate::state::SwitchState;
use crate::{fence, source};

const YIELD_TIMEOUT_MILLIS: u64 = 5000;

/// The source's leases, as of the last renewal.
#[derive(Default)]
pub(super) struct Prepared {
    /// `None` until the source was asked.
    listed: Option<BTreeSet<i64>>,
    renewed: BTreeMap<i64, GrantedLease>,
}

impl Mirror<'_> {
    async fn target_leases(&self, standby: &StandbyStatus) -> Result<BTreeMap<i64, GrantedLease>, Break> {
        let target = &self.migration.target;
        let leases = if has_guards(standby) {
            target.call(&InspectRequest { list_leases: true, ..no_lists() }).await.map_err(at_target)?.leases
        } else {
            let ttls = leases::read(target, &Ttls::new()).await.map_err(at_target)?;
            ttls.into_iter().map(|(id, ttl)| GrantedLease { id, ttl, index: 0 }).collect()
        };
        Ok(leases.into_iter().map(|lease| (lease.id, lease)).collect())
    }

    /// Gives each lease that is new since `prepared` its full TTL at the source. Returns why that is impossible.
    pub(super) async fn renew_leases(
        &self,
        standby: &StandbyStatus,
        prepared: &mut Prepared,
    ) -> Result<Option<String>, Break> {
        if prepared.listed.is_none() {
            prepared.listed = Some(source::leases(&self.member).await?);
        }
        let wanted = self.target_leases(standby).await?;
        let new: Vec<_> =
            wanted.values().filter(|lease| prepared.renewed.get(&lease.id) != Some(lease)).collect();
        let found = leases::renew(&self.member, new.iter().map(|lease| lease.id).collect())
            .await
            .map_err(at_source)?;
        let missing = new.iter().filter(|lease| !found.contains_key(&lease.id));
        let grants: Vec<_> = missing.map(|lease| self.grant(lease.id, lease.ttl)).collect();
        stream::iter(grants).buffer_unordered(leases::IN_FLIGHT).try_collect::<()>().await?;
        let shorter = new.iter().find_map(|lease| {
            Some((lease.id, lease.ttl, *found.get(&lease.id).filter(|ttl| **ttl < lease.ttl)?))
        });
        prepared.listed.get_or_insert_default().extend(new.iter().map(|lease| lease.id));
        prepared.renewed = wanted;
        Ok(shorter.map(|(id, ttl, found)| {
            format!(
                "lease {id:016x} has a TTL of {found} s at the source instead of {ttl} s, because its ID was reused; \
                 return after it has ended"
            )
        }))
    }

    /// Makes the source the primary. Writes must be held, and both clusters must be at `revision`.
    pub(super) async fn step_back(
        &mut self,
        standby: &StandbyStatus,
        revision: i64,
        mut prepared: Prepared,
    ) -> Result<StandbyStatus, Break> {
        self.end_doubt(standby, revision).await?;
        let problem = self.renew_leases(standby, &mut prepared).await?;
        let ended = prepared.listed.iter().flatten().filter(|id| !prepared.renewed.contains_key(id));
        self.revoke_empty(ended.copied().collect()).await?;
        let (unchanged, alarm) =
            tokio::join!(self.check_unchanged(standby, revision), fence::any_alarm(&self.member));
        unchanged?;
        let action = alarm?.or(problem).map_or(Action::StepBack(revision), Action::Abort);
        Ok(self.import.change_mode(standby.epoch(), action).await?)
    }

    /// Makes the source refuse every late request, and gives it the target's compaction.
    pub(super) async fn end_doubt(&mut self, standby: &StandbyStatus, revision: i64) -> Result<(), Break> {
        let deferred = standby.switch().map_or(0, |switch| switch.deferred_compaction);
        let oldest = standby.compact_revision.max(deferred).max(self.doubt.compaction(revision).unwrap_or(0));
        self.compact(oldest, revision).await
    }

    /// Returns to a source that clients have written to while the target was down, if it has all of the target's writes.
    /// Locking it would stop those clients, and lose their writes.
    pub(super) async fn yield_to_source(&mut self, standby: &StandbyStatus, ahead: i64) -> Result<(), Break> {
        let revision = standby.current_revision();
        let puts = pb::RangeRequest {
            key: ZERO,
            range_end: ZERO,
            min_mod_revision: revision + 1,
            keys_only: true,
            limit: 1,
            ..Default::default()
        };
        // Leases that have expired there only delete.
        let has_puts = !self.member.range(&puts).await.map_err(at_source)?.kvs.is_empty();
        if !has_puts
            || standby.switch().is_some_and(|switch| switch.auth_changed)
            || history::compare(&self.member, &self.migration.target, None, revision).await?
                != Comparison::Equal
        {
            return Err(foreign_write(ahead));
        }
        self.doubt.raise(revision);
        let mut standby = standby.clone();
        let drain = Drain { timeout_millis: YIELD_TIMEOUT_MILLIS, discard_auth_changes: false };
        for (mode, action) in
            [(Mode::Mirroring, Action::Drain(drain)), (Mode::Draining, Action::Hold(Empty {}))]
        {
            if standby.mode() == mode {
                standby = self.import.change_mode(standby.epoch(), action).await?;
            }
        }
        if standby.mode() == Mode::Holding && standby.current_revision() == revision {
            self.end_doubt(&standby, revision).await?;
            let ids = self.target_leases(&standby).await?.into_keys().collect();
            leases::renew(&self.member, ids).await.map_err(at_source)?;
            self.import.change_mode(standby.epoch(), Action::StepBack(revision)).await?;
        }
        Ok(())
    }

    /// Revokes the leases that have no keys, which adds no revision.
    pub(super) async fn revoke_empty(&self, ids: Vec<i64>) -> Result<(), Break> {
        let member = &self.member;
        let revoke = |id| async move {
            let lease = member.call(&pb::LeaseTimeToLiveRequest { id, keys: true }).await?;
            if lease.granted_ttl <= 0 || !lease.keys.is_empty() {
                return Ok(());
            }
            match member.call(&pb::LeaseRevokeRequest { id }).await {
                Err(error) if error.kind() != ErrorKind::LeaseNotFound => Err(error),
                _ => Ok(()),
            }
        };
        stream::iter(ids)
            .map(revoke)
            .buffer_unordered(leases::IN_FLIGHT)
            .try_collect()
            .await
            .map_err(at_source)
    }
}
