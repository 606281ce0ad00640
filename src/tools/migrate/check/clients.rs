//! Looks for clients that use the source directly: by their writes, their lease renewals and their open streams.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{join_all, try_join};
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use kvorum_client::{Client, describe_switch};
use kvorum_core::transfer::TransferError;
use kvorum_core::transfer::check::{Hazard, Report, Verdict};
use kvorum_proto::etcdserverpb::LeaseTimeToLiveRequest;
use kvorum_proto::kvorumpb::{
    InspectRequest, InspectResponse, MemberFacts, Phase, StandbyStatus, StatusRequest,
};
use kvorum_transfer::feed::{Feed, Position, Update};
use tokio::time::{Instant, sleep, timeout};

use super::findings::MISSING_VOTER;
use super::holders::{self, Forwarded, Holder, Sample};
use super::survey::NO_SETTINGS;
use super::{members, metrics};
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
/// A running follower renews its claim within this time.
const BEAT_TIMEOUT: Duration = Duration::from_secs(4);
const NAMED_KEYS: usize = 5;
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
        let streams = self.count_streams(member, standby).await;
        let keep_alives = streams.clone().map(|streams| streams.keep_alives);
        let ((rate, writes), mut clients) = try_join(
            self.find_writers(member, window),
            self.find_lease_holders(member, keep_alives, standby.mode().is_forwarding()),
        )
        .await?;
        let watches = match streams {
            Ok(Streams { watches: 0, .. }) => Verdict::Passed,
            Ok(Streams { watches, .. }) => Verdict::Failed(format!(
                "the source serves {watches} watch streams of other clients, which would get neither events nor an \
                 error after the switch; restart those clients with the target's endpoints; stop an archiver, and \
                 start it at the target after the switch"
            )),
            Err(cause) => {
                Verdict::Unknown(format!("cannot count the watches at the source, because {cause}"))
            }
        };
        let checks =
            [(Hazard::WriteRate, rate), (Hazard::DirectWrites, writes), (Hazard::DirectWatches, watches)];
        let findings = &mut clients.report.findings;
        findings.extend(checks.into_iter().filter_map(|(hazard, verdict)| verdict.into_finding(hazard)));
        findings.sort_by_key(|finding| finding.hazard);
        Ok(clients)
    }

    /// Returns whether a follower watches the source. One that has just died must not hide a client's watch.
    async fn has_follower(&self, standby: &StandbyStatus) -> bool {
        let renewal = async {
            while standby.claim().is_some()
                && !self.target.call(&StatusRequest {}).await.is_ok_and(|now| now.claim() != standby.claim())
            {
                sleep(SAMPLE_INTERVAL).await;
            }
        };
        standby.phase() == Phase::Following && timeout(BEAT_TIMEOUT, renewal).await.is_ok()
    }

    /// Fails with the cause and the fix unless every member of both clusters reports its streams.
    async fn count_streams(&self, member: &Client, standby: &StandbyStatus) -> Result<Streams, String> {
        let list = members::list(member).await.ok_or("the source has not returned its member list")?;
        let facts = async || {
            let members = inspect(&self.target, no_lists()).await;
            direct::generations(&members).ok_or(MISSING_VOTER)?;
            let by_id = members.iter().map(|member| Some((member.header?.member_id, member.facts?)));
            by_id.collect::<Option<BTreeMap<_, _>>>().ok_or(NO_SETTINGS)
        };
        let sum = |facts: &BTreeMap<u64, MemberFacts>, count: fn(&MemberFacts) -> u64| {
            facts.values().map(count).sum::<u64>()
        };
        let sources: Vec<_> = self.source.clone().with_call_timeout(MEMBER_TIMEOUT).each().collect();
        let (mut before, mut fewest) = (facts().await?, Streams { watches: u64::MAX, keep_alives: u64::MAX });
        for _ in 0..SAMPLES {
            let pages = join_all(sources.iter().map(metrics::read)).await.into_iter().flatten();
            let counts: BTreeMap<_, _> = pages
                .filter_map(|page| {
                    Some((page.member_id()?, (page.watch_streams()?, page.keep_alive_streams())))
                })
                .collect();
            if let Some(names) = members::name_missing(&list, |id| counts.contains_key(&id)) {
                return Err(format!(
                    "no source endpoint serves /metrics of {names}; list every member in --source-endpoints; if etcd \
                     has --listen-client-http-urls, check its connections yourself"
                ));
            }
            let watches: u64 = counts.values().map(|(watches, _)| watches).sum();
            let keep_alives: u64 = counts.values().map(|(_, keep_alives)| keep_alives).sum();
            let after = facts().await?;
            let own_watches = sum(&after, |facts| facts.watch_streams);
            let own_renewals =
                sum(&after, |facts| facts.renewals).saturating_sub(sum(&before, |facts| facts.renewals));
            fewest.watches = fewest.watches.min(watches.saturating_sub(own_watches));
            fewest.keep_alives = fewest.keep_alives.min(keep_alives.saturating_sub(own_renewals));
            if fewest.watches <= u64::from(standby.phase() == Phase::Following) && fewest.keep_alives == 0 {
                break;
            }
            before = after;
            sleep(SAMPLE_INTERVAL).await;
        }
        if fewest.watches > 0 && self.has_follower(standby).await {
            fewest.watches -= 1;
        }
        Ok(fewest)
    }

    /// Returns the verdicts on the write rate and on direct writes.
    async fn find_writers(
        &self,
        member: &Client,
        window: Duration,
    ) -> Result<(Verdict, Verdict), TransferError> {
        let generations = direct::generations(&inspect(&self.target, no_lists()).await);
        let (first, started) = (source::head(member).await?, Instant::now());
        sleep(window).await;
        let (last, elapsed) = (source::head(member).await?, started.elapsed());
        let rate = judge_rate(member, last.revision - first.revision, elapsed).await?;

        let mut unclaimed: BTreeSet<_> = (first.revision + 1..=last.revision).collect();
        let mut is_certain = generations.is_some();
        for _ in 0..SAMPLES {
            if unclaimed.is_empty() {
                return Ok((rate, Verdict::Passed));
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
        let Some(writes) = writes else {
            let gap = format!(
                "the target has not forwarded {} of the source's last revisions, and they are compacted or cannot be \
                 read; look for a client that still writes to the source",
                unclaimed.len()
            );
            return Ok((rate, Verdict::Unknown(gap)));
        };
        let keys = name_keys(&writes);
        let verdict = match direct::last_of_a_client(member, writes).await.map(|write| Key(write.key)) {
            None => Verdict::Passed,
            Some(key) if is_certain => Verdict::Failed(format!(
                "a client has written key {key} at the source directly, and its writes would fail after the switch; \
                 move it to the target"
            )),
            Some(_) if generations.is_none() => Verdict::Unknown(format!(
                "{MISSING_VOTER}; these keys may have been written at the source directly: {keys}"
            )),
            Some(_) => Verdict::Unknown(format!(
                "a member has lost the response to a forwarded write, so direct writes cannot be told apart; make \
                 sure that all writers of these keys use the target: {keys}"
            )),
        };
        Ok((rate, verdict))
    }

    /// `keep_alives` is the number of keep-alive streams of other clients, or why it is unknown.
    async fn find_lease_holders(
        &self,
        member: &Client,
        keep_alives: Result<u64, String>,
        forwards: bool,
    ) -> Result<Clients, TransferError> {
        let (mut report, ids) = (Report::default(), source::leases(member).await?);
        let has_streams = matches!(keep_alives, Ok(1..));
        let holders = match forwards {
            true => self.judge_leases(member, &ids, keep_alives == Ok(0)).await?,
            false => Ok(ids.iter().map(|id| (*id, Holder::Unknown)).collect()),
        };
        let unknown = |cause: &str| {
            Verdict::Unknown(format!("cannot see who renews the source's leases, because {cause}"))
        };
        let holders = match holders {
            Ok(holders) => holders,
            Err(cause) => {
                report.findings.extend(unknown(cause).into_finding(Hazard::DirectLeases));
                return Ok(Clients { report, leases: None });
            }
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
            const UNSEEN: &str = "clients that renew a lease with a long TTL without an open keep-alive stream, unless it holds a lock";
            report.unseen.push(UNSEEN.to_owned());
            report.findings.extend(
                keep_alives.err().and_then(|cause| unknown(&cause).into_finding(Hazard::DirectLeases)),
            );
        }
        Ok(Clients { report, leases: Some(ids) })
    }

    /// Samples the leases until none is pending or one is renewed directly. The inner error says why that is unknown.
    async fn judge_leases(
        &self,
        member: &Client,
        ids: &BTreeSet<i64>,
        trusts_grants: bool,
    ) -> Result<Result<BTreeMap<i64, Holder>, &'static str>, TransferError> {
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
            let has_direct = verdicts.values().any(|holder| *holder == Holder::Direct);
            if has_direct && direct::generations(&members).is_none() {
                return Ok(Err(MISSING_VOTER));
            }
            if pending.is_empty() || has_direct || time > holders::WAIT + EXPIRY_MILLIS {
                return Ok(Ok(verdicts));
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

async fn judge_rate(member: &Client, revisions: i64, elapsed: Duration) -> Result<Verdict, TransferError> {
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
    Ok(Verdict::of((rate > capacity).then(|| {
        format!(
            "the source creates {rate:.0} revisions a second, but the way back may carry only {capacity:.0}, so it \
             could fall behind; switch at a quieter time, and run the follower near the source"
        )
    })))
}

/// Lists the most written keys first. A single key could be that of a lost response, and hide a direct writer.
fn name_keys(writes: &[Write]) -> String {
    let mut counts = BTreeMap::<_, usize>::new();
    for write in writes {
        *counts.entry(write.key.clone()).or_default() += 1;
    }
    let (total, mut counts) = (counts.len(), Vec::from_iter(counts));
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let mut names: Vec<_> =
        counts.into_iter().take(NAMED_KEYS).map(|(key, count)| format!("{} ({count}x)", Key(key))).collect();
    names.extend((total > NAMED_KEYS).then(|| format!("and {} more", total - NAMED_KEYS)));
    names.join(", ")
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
