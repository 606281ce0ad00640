//! Looks for clients that use the source directly: by their writes, their lease renewals and their open streams.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{join_all, try_join};
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use kvorum_client::{Client, describe_switch};
use kvorum_core::transfer::TransferError;
use kvorum_core::transfer::check::{Finding, Hazard, Report};
use kvorum_proto::etcdserverpb::LeaseTimeToLiveRequest;
use kvorum_proto::kvorumpb::{InspectRequest, InspectResponse, MemberFacts, Phase, StandbyStatus};
use kvorum_transfer::feed::{Feed, Position, Update};
use tokio::time::{Instant, sleep, timeout};

use super::holders::{self, Forwarded, Holder, Sample};
use super::metrics;
use crate::direct::{self, Write};
use crate::forward::{inspect_members, no_lists};
use crate::rules::Key;
use crate::source::{self, failure};
use crate::state::SwitchState;
use crate::{Migration, leases, mirror};

const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// A stream that has just ended, or a response on its way to a member, is gone after this many samples.
const SAMPLES: usize = 4;
/// The median of this many commits stands for the source's commit time.
const COMMIT_SAMPLES: usize = 9;
/// The shortest window if the follower has seen a direct write within this time.
const WINDOW_AFTER_WRITE: Duration = Duration::from_secs(5);
/// A lease that has run out is revoked within this many milliseconds.
const EXPIRY_MILLIS: i64 = 3000;
const NAMED_LEASES: usize = 3;

pub(crate) struct Clients {
    pub(crate) report: Report,
    /// The leases that were checked, unless the members cannot tell which they forward.
    pub(crate) leases: Option<BTreeSet<i64>>,
}

/// The streams at the source that belong neither to the target nor to its follower.
#[derive(Clone, Copy)]
struct Streams {
    watches: u64,
    keep_alives: u64,
}

async fn inspect(target: &Client, request: InspectRequest) -> Vec<InspectResponse> {
    inspect_members(&target.clone().with_call_timeout(MEMBER_TIMEOUT), request)
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// Returns one of `ids` that no member has granted or renewed.
pub(crate) async fn find_direct_grant(target: &Client, mut ids: BTreeSet<i64>) -> Option<i64> {
    ids.first()?;
    for member in inspect(target, InspectRequest { list_forwarded_leases: true, ..no_lists() }).await {
        for lease in &member.forwarded_leases {
            ids.remove(&lease.id);
        }
    }
    ids.pop_first()
}

impl Migration {
    pub(crate) async fn find_clients(
        &self,
        member: &Client,
        standby: &StandbyStatus,
        mut window: Duration,
    ) -> Result<Clients, TransferError> {
        let switch =
            standby.switch().map(|switch| describe_switch(switch, Timestamp::now())).unwrap_or_default();
        let quiet = switch.seconds_without_direct_writes.filter(|_| switch.last_direct_revision.is_some());
        if quiet.is_some_and(|seconds| seconds < WINDOW_AFTER_WRITE.as_secs()) {
            window = window.max(WINDOW_AFTER_WRITE);
        }
        let has_follower = standby.phase() == Phase::Following && switch.has_follower != Some(false);
        let streams = self.count_streams(has_follower).await;
        let forwards = standby.mode().is_forwarding();
        let (mut report, (of_leases, leases)) = try_join(
            self.find_writers(member, window),
            self.find_lease_holders(member, streams.map(|streams| streams.keep_alives), forwards),
        )
        .await?;
        report.findings.extend(of_leases.findings);
        report.unseen.extend(of_leases.unseen);
        match streams {
            Some(Streams { watches: 0, .. }) => {}
            Some(Streams { watches, .. }) => report.findings.push(Hazard::DirectWatches.finding(format!(
                "the source serves {watches} watch streams of other clients, which would get neither events nor an \
                 error after the switch; restart those clients with the target's endpoints"
            ))),
            None => report.unseen.push("clients that only watch, because a member's metrics or facts are missing".into()),
        }
        Ok(Clients { report, leases })
    }

    async fn count_streams(&self, has_follower: bool) -> Option<Streams> {
        let facts = async || {
            let members = inspect(&self.target, no_lists()).await;
            direct::generations(&members)?;
            let by_id = members.iter().map(|member| Some((member.header?.member_id, member.facts?)));
            by_id.collect::<Option<BTreeMap<_, _>>>()
        };
        let sum = |facts: &BTreeMap<u64, MemberFacts>, count: fn(&MemberFacts) -> u64| {
            facts.values().map(count).sum::<u64>()
        };
        let sources: Vec<_> = self.source.clone().with_call_timeout(MEMBER_TIMEOUT).each().collect();
        let (mut before, mut fewest) = (facts().await?, Streams { watches: u64::MAX, keep_alives: u64::MAX });
        for _ in 0..SAMPLES {
            let mut pages: Vec<_> =
                join_all(sources.iter().map(metrics::read)).await.into_iter().flatten().collect();
            pages.sort_by(|a, b| a.member().cmp(&b.member()));
            pages.dedup_by(|a, b| a.member().is_some() && a.member() == b.member());
            let watches = pages.iter().filter_map(metrics::Page::watch_streams).reduce(|a, b| a + b)?;
            let keep_alives: u64 = pages.iter().map(metrics::Page::keep_alive_streams).sum();
            let after = facts().await?;
            let own_watches = sum(&after, |facts| facts.watch_streams) + u64::from(has_follower);
            let own_renewals =
                sum(&after, |facts| facts.renewals).saturating_sub(sum(&before, |facts| facts.renewals));
            fewest.watches = fewest.watches.min(watches.saturating_sub(own_watches));
            fewest.keep_alives = fewest.keep_alives.min(keep_alives.saturating_sub(own_renewals));
            if fewest.watches + fewest.keep_alives == 0 {
                break;
            }
            before = after;
            sleep(SAMPLE_INTERVAL).await;
        }
        Some(fewest)
    }

    async fn find_writers(&self, member: &Client, window: Duration) -> Result<Report, TransferError> {
        let generations = direct::generations(&inspect(&self.target, no_lists()).await);
        let (first, started) = (source::head(member).await?, Instant::now());
        sleep(window).await;
        let (last, elapsed) = (source::head(member).await?, started.elapsed());
        let mut report = Report::default();
        report.findings.extend(judge_rate(member, last.revision - first.revision, elapsed).await?);

        let mut unclaimed: BTreeSet<_> = (first.revision + 1..=last.revision).collect();
        let mut is_certain = generations.is_some();
        for _ in 0..SAMPLES {
            if unclaimed.is_empty() {
                return Ok(report);
            }
            sleep(SAMPLE_INTERVAL).await;
            let members =
                inspect(&self.target, InspectRequest { after_revision: first.revision, ..no_lists() }).await;
            for revision in members.iter().flat_map(|member| &member.revisions) {
                unclaimed.remove(revision);
            }
            is_certain &= direct::generations(&members) == generations;
        }
        let writes = timeout(MEMBER_TIMEOUT * 5, read_writes(member, first, &unclaimed)).await.ok().flatten();
        match writes.filter(|_| is_certain) {
            Some(writes) => report.findings.extend(direct::last_of_a_client(member, writes).await.map(|write| {
                Hazard::DirectWrites.finding(format!(
                    "a client has written key {} at the source directly, and its writes would fail after the switch; \
                     move it to the target",
                    Key(write.key)
                ))
            })),
            None => report.unseen.push("direct writes, because a member of the target is down or has lost a response".into()),
        }
        Ok(report)
    }

    /// `keep_alives` is the number of keep-alive streams of other clients.
    async fn find_lease_holders(
        &self,
        member: &Client,
        keep_alives: Option<u64>,
        forwards: bool,
    ) -> Result<(Report, Option<BTreeSet<i64>>), TransferError> {
        let (mut report, ids) = (Report::default(), source::leases(member).await?);
        let has_streams = keep_alives.is_some_and(|count| count > 0);
        let holders = match forwards {
            true => self.judge_leases(member, &ids, !has_streams).await?,
            false => Some(ids.iter().map(|id| (*id, Holder::Unknown)).collect()),
        };
        let Some(holders) = holders else {
            report
                .unseen
                .push("clients that only renew leases, because the target runs Kvorum 0.3".to_owned());
            return Ok((report, None));
        };
        let having = |meant| {
            holders.iter().filter(|(_, holder)| **holder == meant).map(|(id, _)| *id).collect::<Vec<_>>()
        };
        let suspects = [
            (having(Holder::Direct), "a client renews leases at the source directly"),
            (having(Holder::Pending), "it is not clear yet who renews some leases of the source"),
            (
                if has_streams { having(Holder::Unknown) } else { Vec::new() },
                "a client has a keep-alive stream at the source",
            ),
            (
                having(Holder::SilentLock),
                "the holder of a lock has not renewed its lease through the target yet",
            ),
        ];
        if let Some((ids, cause)) = suspects.iter().find(|(ids, _)| !ids.is_empty()) {
            report.findings.push(Hazard::DirectLeases.finding(format!(
                "{cause}, so two clients could hold one lock after the switch; restart the holder of {} with the \
                 target's endpoints, and list every member in --endpoints",
                name_leases(member, ids).await
            )));
        } else if !having(Holder::Unknown).is_empty() {
            report.unseen.push(
                "clients that renew a lease with a long TTL without an open keep-alive stream, unless it holds a lock".to_owned(),
            );
        }
        Ok((report, Some(ids)))
    }

    /// Samples the leases until none is pending or one is renewed directly. Returns `None` if a member is too old.
    async fn judge_leases(
        &self,
        member: &Client,
        ids: &BTreeSet<i64>,
        trusts_grants: bool,
    ) -> Result<Option<BTreeMap<i64, Holder>>, TransferError> {
        let (member, started) = (&member.clone().with_message_limits(usize::MAX, usize::MAX), Instant::now());
        let now = || started.elapsed().as_millis() as i64;
        let (mut verdicts, mut baselines) = (BTreeMap::new(), BTreeMap::<i64, Sample>::new());
        let mut pending: Vec<_> = ids.iter().copied().collect();
        loop {
            let sample = |id| async move {
                let sent = now();
                let lease = member.call(&LeaseTimeToLiveRequest { id, keys: true }).await?;
                let term = lease.header.map_or(0, |header| header.raft_term);
                Ok((
                    id,
                    (lease.granted_ttl > 0)
                        .then(|| Sample::new(lease.granted_ttl, lease.ttl, term, sent, now())),
                    holders::has_lock(id, &lease.keys),
                ))
            };
            let samples = stream::iter(pending).map(sample).buffer_unordered(leases::IN_FLIGHT);
            let samples: Vec<_> = samples.try_collect().await.map_err(failure)?;
            let members =
                inspect(&self.target, InspectRequest { list_forwarded_leases: true, ..no_lists() }).await;
            if members.iter().any(|member| member.facts.is_none()) {
                return Ok(None);
            }
            let (mut forwarded, time) = (BTreeMap::new(), now());
            for lease in members.iter().flat_map(|member| &member.forwarded_leases) {
                let last = Forwarded { at: time - lease.age_millis as i64, is_renewed: lease.is_renewed };
                forwarded.entry(lease.id).and_modify(|known| *known = last.max(*known)).or_insert(last);
            }
            for (id, sample, has_lock) in samples {
                let holder = sample.map_or(Holder::Idle, |last| {
                    let first = *baselines
                        .entry(id)
                        .and_modify(|first| *first = first.baseline(last))
                        .or_insert(last);
                    holders::judge(first, last, forwarded.get(&id).copied(), trusts_grants, time)
                });
                verdicts.insert(id, if has_lock { holder.of_lock() } else { holder });
            }
            pending = verdicts
                .iter()
                .filter(|(_, holder)| **holder == Holder::Pending)
                .map(|(id, _)| *id)
                .collect();
            let is_decided = pending.is_empty() || verdicts.values().any(|holder| *holder == Holder::Direct);
            if is_decided || time > holders::WAIT + EXPIRY_MILLIS {
                return Ok(Some(verdicts));
            }
            sleep(2 * SAMPLE_INTERVAL).await;
        }
    }
}

/// Returns `None` if the revisions are compacted.
async fn read_writes(member: &Client, after: Position, revisions: &BTreeSet<i64>) -> Option<Vec<Write>> {
    let mut writes = Vec::new();
    let Some(first) = revisions.first() else { return Some(writes) };
    let mut feed = Feed::after(member, Position { revision: first - 1, ..after });
    while writes.len() < revisions.len() {
        if let Update::Changes { changes, .. } = feed.next().await.ok()? {
            writes
                .extend(changes.iter().filter(|change| revisions.contains(&change.revision)).map(Write::of));
        }
    }
    Some(writes)
}

async fn judge_rate(
    member: &Client,
    revisions: i64,
    elapsed: Duration,
) -> Result<Option<Finding>, TransferError> {
    // AuthStatus goes through the source's log, as a write does.
    let mut times = [Duration::ZERO; COMMIT_SAMPLES];
    for time in &mut times {
        let sent = Instant::now();
        source::auth_status(member).await?;
        *time = sent.elapsed();
    }
    times.sort();
    let commit_time = times[COMMIT_SAMPLES / 2];
    let (rate, capacity) = (revisions as f64 / elapsed.as_secs_f64(), mirror::estimate_capacity(commit_time));
    Ok((rate > capacity).then(|| {
        Hazard::WriteRate.finding(format!(
            "the source creates {rate:.0} revisions a second, but the way back may carry only {capacity:.0}, so it \
             could fall behind; switch at a quieter time, and run the follower near the source"
        ))
    }))
}

async fn name_leases(member: &Client, ids: &[i64]) -> String {
    let mut names = Vec::new();
    for &id in ids.iter().take(NAMED_LEASES) {
        let keys = member.call(&LeaseTimeToLiveRequest { id, keys: true }).await.map(|lease| lease.keys);
        let key = keys.unwrap_or_default().into_iter().min().map(|key| format!(" (key {})", Key(key)));
        names.push(format!("lease {id:016x}{}", key.unwrap_or_default()));
    }
    names.extend((ids.len() > NAMED_LEASES).then(|| format!("and {} more", ids.len() - NAMED_LEASES)));
    names.join(", ")
}
