//! Compares the hashes of the members' histories, to find a member whose state differs although its log agrees.
//!
//! Logs that differ are another case. Raft finds those by their terms and leadership IDs, and the minority then keeps its
//! data, because it holds writes that the majority has lost. Here the majority is right.
//!
//! | Flag | If a member differs |
//! |---|---|
//! | `--corrupt-check-time`, or the gate `CompactHashCheck` | The leader raises the CORRUPT alarm, as in etcd |
//! | `--kvorum-corruption-check-time` | The leader asks that member to check itself, and it withdraws |
//!
//! **Invariants.** A member withdraws only after two rounds of its own. Each begins with a read index, which a member
//! whose leadership IDs conflict with the leader's cannot get. So its intact data is never marked as corrupt.

mod verdict;
mod routes;

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use kvorum_client::{Agreement, Client, Compared, Names, Timeouts};
use kvorum_core::clock::Clock;
use kvorum_core::membership::{Alarm, AlarmKind, Member};
use kvorum_core::read_time::read_time;
use kvorum_core::types::{ClusterId, LogIndex, MemberId, Revision};
use kvorum_raft::{self as raft, Handle};
use kvorum_state::apply::{Command, State};
use kvorum_telemetry::metrics::Metrics;
use parking_lot::Mutex;
use tokio::sync::Notify;
use verdict::{Data, HashRequest, Report, Verdict, describe, judge};

pub(super) use routes::peer as peer_routes;

/// The time allowed for a hash, besides that for reading the data.
const HASH_TIMEOUT: Duration = Duration::from_secs(60);

/// A lagging member gets two election timeouts to apply the entries in question, and at least this long.
const CATCH_UP_MIN: Duration = Duration::from_secs(2);
/// How often a lagging member checks its progress.
const CATCH_UP_POLL: Duration = Duration::from_millis(10);

/// A new leader compares this soon at the latest, so that what its predecessor had found is known again.
const FIRST_AFTER: Duration = Duration::from_secs(30);

/// A round is repeated if lag or a compaction keeps a member from reporting.
const ROUNDS_MAX: usize = 3;

/// A member's part in the comparison. Cheap to clone.
#[derive(Clone)]
pub(super) struct Checker {
    pub(super) me: MemberId,
    pub(super) cluster: ClusterId,
    pub(super) raft: Handle,
    pub(super) state: State,
    pub(super) names: Names,
    pub(super) tls: kvorum_tls::Connector,
    pub(super) election: Duration,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) metrics: Metrics,
    pub(super) notes: Arc<Findings>,
}

/// What a member remembers of it while it runs.
#[derive(Default)]
pub(super) struct Findings {
    /// The last comparison that this member made as the leader.
    compared: Mutex<Option<Compared>>,
    /// Notified when the leader has found this member's data to differ.
    look: Notify,
}

/// Why this member must stop: its data differs from the majority's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Withdrawal(pub(super) String);

/// All members' answers to one question.
struct Round {
    request: HashRequest,
    reports: Vec<Report>,
}

impl Round {
    fn verdict(&self) -> Verdict {
        judge(&self.reports)
    }

    fn is_complete(&self) -> bool {
        self.reports.iter().all(|report| report.data.is_some())
    }

    fn describe(&self) -> String {
        describe(self.request, &self.reports)
    }
}

impl Checker {
    fn client(&self, peer_urls: &[String]) -> Option<Client> {
        Client::connect_to_peer(self.names.clone(), self.tls.clone(), peer_urls, self.timeouts()).ok()
    }

    /// Returns the result of the last comparison, if this member leads.
    pub(super) fn compared(&self) -> Option<Compared> {
        if self.raft.status().is_leader() { self.notes.compared.lock().clone() } else { None }
    }

    fn request_check(&self) {
        self.notes.look.notify_one();
    }

    /// Compares every `period` while this member leads, and when the leader asks for it. Returns if this member
    /// must withdraw.
    pub(super) async fn guard(&self, period: Duration) -> Withdrawal {
        let mut led = false;
        loop {
            let pause = if led { period } else { period.min(FIRST_AFTER) };
            let is_requested = tokio::select! {
                () = self.clock.sleep(pause) => false,
                () = self.notes.look.notified() => true,
            };
            led = self.raft.status().is_leader();
            if !(led || is_requested) {
                continue;
            }
            let Some(round) = self.compare().await else { continue };
            let Verdict::Differ(differing) = round.verdict() else { continue };
            if differing.contains(&self.me) {
                if let Some(withdrawal) = self.confirm().await {
                    return withdrawal;
                }
            } else if led {
                self.request_checks(&differing).await;
            }
        }
    }

    /// Runs the second round.
    async fn confirm(&self) -> Option<Withdrawal> {
        let round = self.compare().await?;
        let Verdict::Differ(differing) = round.verdict() else { return None };
        differing.contains(&self.me).then(|| {
            Withdrawal(format!(
                "this member's data differs from the majority's: {}. Remove the member and add it again \
                 with empty directories",
                round.describe()
            ))
        })
    }

    /// Raises etcd's alarm for the members that differ, every `period` while this member leads.
    pub(super) async fn alarm_every(&self, period: Duration) {
        loop {
            self.clock.sleep(period).await;
            if self.raft.status().is_leader() {
                self.alarm().await;
            }
        }
    }

    /// The same after history was compacted, looked for every `period`.
    pub(super) async fn alarm_after_compactions(&self, period: Duration) {
        let mut checked = self.state.store().compacted_revision();
        loop {
            self.clock.sleep(period).await;
            let compacted = self.state.store().compacted_revision();
            if compacted != checked && self.raft.status().is_leader() {
                self.alarm().await;
                checked = compacted;
            }
        }
    }

    /// Two rounds must agree. Without a majority, the alarm names no member, as in etcd.
    async fn alarm(&self) {
        let Some(first) = self.compare().await else { return };
        if matches!(first.verdict(), Verdict::Agree | Verdict::Unknown) {
            tracing::info!(found = first.describe(), "finished peer corruption check");
            return;
        }
        let Some(second) = self.compare().await else { return };
        let differing = match (first.verdict(), second.verdict()) {
            (Verdict::Differ(before), Verdict::Differ(now)) => {
                now.into_iter().filter(|member| before.contains(member)).collect()
            }
            (_, Verdict::NoMajority) => vec![MemberId(0)],
            (_, _) => Vec::new(),
        };
        for member in differing {
            let raised = Command::RaiseAlarm(Alarm { member, kind: AlarmKind::Corrupt });
            if let Err(error) = self.raft.propose(raised).await {
                tracing::warn!(%error, %member, "failed to raise the CORRUPT alarm");
            }
        }
    }

    /// Before anything is served: why this member must not, in etcd's words.
    pub(super) async fn initial(&self) -> Result<(), String> {
        tracing::info!(local_member_id = %self.me, "starting initial corruption check");
        let request =
            HashRequest { revision: self.state.store().revision(), applied: self.state.applied().0 };
        let round = self.ask_all(request).await;
        let differs = match round.verdict() {
            Verdict::Differ(differing) => differing.contains(&self.me),
            Verdict::NoMajority => true,
            Verdict::Agree | Verdict::Unknown => false,
        };
        if differs {
            tracing::warn!(found = round.describe(), "found different hash values from remote peer");
            return Err(format!("{} found data inconsistency with peers", self.me));
        }
        tracing::info!(local_member_id = %self.me, "initial corruption checking passed; no corruption");
        Ok(())
    }

    /// Returns the first conclusive round or else the last, or `None` without a leader.
    async fn compare(&self) -> Option<Round> {
        let mut last = None;
        for _ in 0..ROUNDS_MAX {
            let round = self.round().await.ok()?;
            let over = round.is_complete() || matches!(round.verdict(), Verdict::Differ(_));
            last = Some(round);
            if over {
                break;
            }
        }
        let round = last?;
        self.note(&round);
        Some(round)
    }

    async fn round(&self) -> Result<Round, raft::Error> {
        let store = self.state.store();
        loop {
            let (started_at, revision) = (self.state.applied().0, store.revision());
            // The revision is committed, so the read index covers its entry.
            self.raft.read_index().await?;
            let request = HashRequest { revision, applied: self.state.applied().0 };
            // If an import has begun meanwhile, the revision may belong to the discarded history.
            if store.import_session() <= started_at.0 {
                return Ok(self.ask_all(request).await);
            }
        }
    }

    async fn ask_all(&self, request: HashRequest) -> Round {
        let members = self.state.members().to_vec();
        let reports = join_all(members.iter().map(|member| self.ask(member, request))).await;
        Round { request, reports }
    }

    async fn ask(&self, member: &Member, request: HashRequest) -> Report {
        let data = match member.id == self.me {
            true => self.own(request).await,
            false => self.peer_data(member, request).await,
        };
        let name = if member.name.is_empty() { member.id.to_string() } else { member.name.clone() };
        Report { member: member.id, name, is_voter: !member.is_learner, data }
    }

    fn timeouts(&self) -> Timeouts {
        let dial = self.raft.request_timeout();
        Timeouts {
            dial,
            call: 2 * dial + HASH_TIMEOUT + read_time(self.state.store().size_in_use_in_bytes()),
        }
    }

    async fn peer_data(&self, member: &Member, request: HashRequest) -> Option<Data> {
        let client = self.client(&member.peer_urls)?;
        let answer = client.http_get(&routes::path(request)).await.ok()?;
        if answer.is_success() { serde_json::from_slice(&answer.body).ok()? } else { None }
    }

    /// What this member holds.
    async fn own(&self, request: HashRequest) -> Option<Data> {
        let applied = self.applied_soon(request.applied).await;
        let session = self.state.comparable_session(request.applied)?;
        let store = self.state.store().clone();
        let hash = run_hash(move || store.hash_anew(request.revision)).await.ok()?;
        match hash {
            _ if self.state.store().import_session() != session => None,
            Ok((hash, _)) => Some(Data::Hash { hash: hash.hash, compacted: hash.compact_revision }),
            Err(kvorum_state::mvcc::Error::FutureRevision) if applied >= request.applied => Some(Data::Short),
            Err(_) => None,
        }
    }

    /// The position applied, once it is `wanted` or that takes too long.
    async fn applied_soon(&self, wanted: LogIndex) -> LogIndex {
        let begun = self.clock.now();
        loop {
            let (applied, _) = self.state.applied();
            if applied >= wanted || self.clock.now() - begun > CATCH_UP_MIN.max(2 * self.election) {
                return applied;
            }
            self.clock.sleep(CATCH_UP_POLL).await;
        }
    }

    async fn request_checks(&self, differing: &[MemberId]) {
        let members = self.state.members();
        let requests = differing.iter().filter_map(|id| members.get(*id)).map(|member| async move {
            let client = self.client(&member.peer_urls)?;
            client.http_post(routes::CHECK_PATH).await.ok()
        });
        join_all(requests).await;
    }

    /// Publishes a round in the log, the metrics and the status.
    fn note(&self, round: &Round) {
        let verdict = round.verdict();
        let own = &self.metrics.own;
        own.comparisons.inc();
        let differing = match &verdict {
            Verdict::Differ(differing) => differing.len() as i64,
            // At least one of them is wrong.
            Verdict::NoMajority => 1,
            Verdict::Agree | Verdict::Unknown => 0,
        };
        own.differing.set(differing);
        let agreement = match verdict {
            Verdict::Agree => Agreement::Agree,
            Verdict::Differ(_) => Agreement::Differ,
            Verdict::NoMajority => Agreement::NoMajority,
            // The previous result stands.
            Verdict::Unknown => return,
        };
        let detail = if agreement == Agreement::Agree { String::new() } else { round.describe() };
        if !detail.is_empty() {
            tracing::error!(found = detail, "found a data hash mismatch between members");
        }
        let Revision(revision) = round.request.revision;
        *self.notes.compared.lock() = Some(Compared { agreement, revision, detail });
    }
}

/// Hashes the whole store. Any caller on the peer port can ask for that, so only two hashes run at a time.
async fn run_hash<T: Send + 'static>(
    hash: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    static HASHES: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(2);
    let permit = HASHES.acquire().await;
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        hash()
    })
    .await
}
