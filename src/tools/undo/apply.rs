//! Applies a plan in bounded transactions at a bounded rate.
//!
//! Every write is guarded by the key's revision in the plan. So a transaction can be sent again if its outcome is
//! unknown, and so can a whole plan. A key that fails its guard is done if it has the desired value, and is otherwise
//! a conflict. If the plan creates keys, a watch runs beside the writes; see `creations`.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use kvorum_client::{Error, ErrorKind};
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_proto::etcdserverpb as pb;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;
use pb::response_op::Response;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::cluster::{Cluster, RETRY_DELAY, RETRY_TIME};
use crate::creations::{Creation, Creations};
use crate::projection::UnknownLimit;
use crate::{Drift, Kind, Plan, Result, Space, State, Undo, Version, Write, space};

/// A third of etcd's default limit. A larger value is sent alone.
const TRANSACTION_BYTES: u64 = 512 << 10;
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After a slow check of the space, such as with an endpoint that is down, the undo writes this many times as long.
const WRITE_TIME_FACTOR: u32 = 10;

#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Absent for no limit.
    pub keys_per_second: Option<u64>,
    /// It is lowered if the server has a lower limit.
    pub keys_per_transaction: usize,
}

/// What has become of a plan's writes so far.
#[derive(Debug, Default)]
pub struct Report {
    pub written: usize,
    /// These keys were as desired already, usually because of an earlier run.
    pub already_done: usize,
    /// The keys that changed after the plan was made.
    pub conflicts: Vec<Bytes>,
    /// The conflicts that were found only after the undo had created their keys, and that it has deleted again.
    pub taken_back: Vec<Bytes>,
    /// The keys whose guarded write exceeds the request limit.
    pub too_large: Vec<Bytes>,
    /// How many keys of the destination changed after the plan was made, but have no write in it.
    pub changed_outside_plan: usize,
}

impl Report {
    pub fn handled(&self) -> usize {
        self.written + self.already_done + self.conflicts.len() + self.too_large.len()
    }

    fn add_changed(&mut self, write: &Write, current: Option<&Version>) {
        if write.is_done(current) {
            self.already_done += 1;
        } else {
            self.conflicts.push(write.key.clone());
        }
    }
}

/// Keeps `report` current, so the future can be dropped. One more transaction may have been applied then.
pub async fn apply(
    undo: &mut Undo,
    plan: &Plan,
    mut drift: Drift,
    pace: Pace,
    report: &mut Report,
    progress: impl Fn(u64, u64),
) -> Result<()> {
    let mut queue = VecDeque::new();
    for write in &plan.writes {
        match drift.changes.remove(&write.key) {
            // An interrupted run may have overwritten that deletion.
            Some(_) if write.kind() == Kind::Created && drift.deleted.contains(&write.key) => {
                report.conflicts.push(write.key.clone());
            }
            Some(change) => report.add_changed(write, Some(&change)),
            None => queue.push_back(write),
        }
    }
    queue.make_contiguous().sort_by_key(|write| write.order);
    report.changed_outside_plan = drift.changes.len();
    let per_second = pace.keys_per_second.and_then(|rate| usize::try_from(rate).ok());
    let (range, cluster) =
        (undo.destination.range(), &undo.other_cluster.as_ref().unwrap_or(&undo.source).cluster);
    let creates_keys = queue.iter().any(|write| write.kind() == Kind::Created);
    let (deletion_sender, deletions) = mpsc::unbounded_channel();
    let (revision_sender, watched) = watch::channel(drift.last_revision);
    let observe = |version: Version| {
        revision_sender.send_replace(version.revision);
        if version.kind() == Kind::Deleted && plan.creates(&version.key) {
            let _ = deletion_sender.send(version);
        }
    };
    let mut writer = Writer {
        cluster,
        creations: Creations::default(),
        deletions,
        watched,
        values: &plan.desired,
        queue,
        frees_first: false,
        keys_max: pace.keys_per_transaction.min(per_second.unwrap_or(usize::MAX)).max(1),
        bytes_max: TRANSACTION_BYTES,
        next_space_check: undo.checks_space.then(|| Instant::now() + SPACE_CHECK_INTERVAL),
    };
    if cluster.space_baseline.frees_first() {
        writer.free_first();
    }
    let progress = |report: &Report, next: Option<&Bytes>| {
        if let Some(file) = &undo.rescue_file {
            let open = report.too_large.iter().chain(next).min();
            file.record_progress(
                plan.writes.partition_point(|write| open.is_none_or(|key| write.key < *key)),
            );
        }
        progress(report.handled() as u64, plan.writes.len() as u64);
    };
    tokio::select! {
        biased;
        error = cluster.follow(&range, drift.last_revision, observe), if creates_keys => {
            Err(error.reason.error(format!(
                "the watch for conflicts failed, so the keys created after revision {} are not checked: {error}",
                *revision_sender.borrow()
            )))
        }
        result = writer.run(pace, report, progress) => result,
    }
}

struct Writer<'a> {
    cluster: &'a Cluster,
    creations: Creations,
    /// The deletions of keys that the plan creates, up to the revision `watched`.
    deletions: mpsc::UnboundedReceiver<Version>,
    watched: watch::Receiver<i64>,
    values: &'a State,
    queue: VecDeque<&'a Write>,
    /// The writes that free space are at the front of the queue. Otherwise it is in the plan's order.
    frees_first: bool,
    keys_max: usize,
    bytes_max: u64,
    /// Absent if the user has turned the check off.
    next_space_check: Option<Instant>,
}

impl<'a> Writer<'a> {
    async fn run(
        &mut self,
        pace: Pace,
        report: &mut Report,
        progress: impl Fn(&Report, Option<&Bytes>),
    ) -> Result<()> {
        let (mut next_start, mut fits) = (Instant::now(), Ok(()));
        while !self.queue.is_empty() {
            sleep_until(next_start).await;
            fits = self.check_space().await;
            if fits.is_err() {
                break;
            }
            self.check_deletions(report).await?;
            let (deleted, batch): (Vec<_>, Vec<_>) =
                self.next_batch().into_iter().partition(|write| self.creations.is_deleted(&write.key));
            report.conflicts.extend(deleted.iter().map(|write| write.key.clone()));
            let pause = pace.keys_per_second.map_or(0.0, |rate| batch.len() as f64 / rate as f64);
            next_start = Instant::now() + Duration::from_secs_f64(pause);
            if !batch.is_empty() {
                self.send(batch, report).await?;
            }
            let unsorted = self.queue.iter().take_while(|write| write.order > 0);
            let open =
                self.queue.front().into_iter().chain(self.queue.get(self.count_freeing())).chain(unsorted);
            progress(report, open.map(|write| &write.key).min());
        }
        // The last creation is an event too, so the watch reaches it without a progress notification.
        let last = self.creations.last_revision;
        self.watched.wait_for(|revision| *revision >= last).await.expect("the sender outlives the writer");
        self.check_deletions(report).await.and(fits)
    }

    /// Fails if other clients have taken the space that the remaining writes need. They may use the spare part that the
    /// first check left them.
    async fn check_space(&mut self) -> Result<()> {
        let start = Instant::now();
        if self.next_space_check.is_none_or(|due| start < due) {
            return Ok(());
        }
        let mut remaining = Vec::from(self.queue.clone());
        remaining.sort_by_key(|write| &write.key);
        let limits =
            space::recheck(&self.cluster.client, &self.cluster.space_baseline, &remaining)
                .await.map_err(|UnknownLimit { member, limit }| {
 Reason::ClusterUnavailable.error(format!(
                        "cannot check the {limit} of member {member:x}, because it has stopped responding. Start that \
                         member before the next run"
 ))})?;
        self.next_space_check =
            Some(Instant::now() + SPACE_CHECK_INTERVAL.max(start.elapsed() * WRITE_TIME_FACTOR));
        if limits.iter().any(|space| space.frees_first) {
            self.free_first();
        }
        match limits.into_iter().find(|space| space.needed > space.free) {
            Some(Space { limit, member: Some(id), .. }) => Err(Reason::ClusterUnavailable.error(format!(
                "the remaining keys no longer fit the {limit} of member {id}. If that member is down, start it before \
                 the next run. Do not compact yet: that run shows how to free space safely"
            ))),
            Some(space) => Err(Reason::ClusterUnavailable.error(format!(
                "the remaining keys no longer fit the {}. Do not compact yet: the next run shows how to free space safely",
                space.limit
            ))),
            None => Ok(()),
        }
    }

    /// Reports the creations that have overwritten a client's deletion, and takes the undo's own back.
    async fn check_deletions(&mut self, report: &mut Report) -> Result<()> {
        while let Ok(Version { key, revision, .. }) = self.deletions.try_recv() {
            let Some(creation) = self.creations.add_deletion(&key, revision) else { continue };
            report.conflicts.push(key.clone());
            if !creation.is_own {
                report.already_done -= 1;
                continue;
            }
            report.written -= 1;
            let deletion = Write {
                key,
                expected_revision: creation.revision,
                expected_digest: Vec::new(),
                expected_size: 0,
                desired: None,
                order: 0,
            };
            let request = transaction(&[&deletion], self.values)?;
            if retry(async || self.cluster.client.txn(&request).await).await.map_err(write_error)?.succeeded {
                report.taken_back.push(deletion.key);
            }
        }
        Ok(())
    }

    fn free_first(&mut self) {
        self.frees_first = true;
        self.queue.make_contiguous().sort_by_key(|write| write.freed_bytes() == 0);
    }

    fn count_freeing(&self) -> usize {
        self.queue.partition_point(|write| self.frees_first && write.freed_bytes() > 0)
    }

    fn next_batch(&mut self) -> Vec<&'a Write> {
        let mut bytes = 0;
        // A transaction gets no credit for what it frees itself.
        let keys_max = match self.count_freeing() {
            0 => self.keys_max,
            freeing => freeing.min(self.keys_max),
        };
        let fitting = self.queue.iter().take(keys_max).take_while(|write| {
            bytes += request_bytes(write);
            bytes <= self.bytes_max
        });
        let count = fitting.count().max(1);
        self.queue.drain(..count).collect()
    }

    /// Returns the writes that must be tried again to the queue.
    async fn send(&mut self, batch: Vec<&'a Write>, report: &mut Report) -> Result<()> {
        let request = transaction(&batch, self.values)?;
        let again = match retry(async || self.cluster.client.txn(&request).await).await {
            Ok(response) if response.succeeded => {
                report.written += batch.len();
                let revision = response.header.unwrap_or_default().revision;
                for write in batch.iter().filter(|write| write.kind() == Kind::Created) {
                    self.creations.add(write.key.clone(), Creation { revision, is_own: true });
                }
                Vec::new()
            }
            Ok(response) => self.sort_out(batch, &response, report).await?,
            Err(error) if batch.len() > 1 && error.kind() == ErrorKind::TooManyOperations => {
                self.keys_max = batch.len() / 2;
                batch
            }
            Err(error) if batch.len() > 1 && error.kind() == ErrorKind::TooLarge => {
                self.bytes_max = batch.iter().map(|write| request_bytes(write)).sum::<u64>() / 2;
                batch
            }
            Err(error) if error.kind() == ErrorKind::TooLarge => {
                report.too_large.push(batch[0].key.clone());
                Vec::new()
            }
            Err(error) => return Err(write_error(error)),
        };
        again.into_iter().rev().for_each(|write| self.queue.push_front(write));
        Ok(())
    }

    /// Reports the writes whose guards failed, and returns the others.
    async fn sort_out(
        &mut self,
        batch: Vec<&'a Write>,
        response: &pb::TxnResponse,
        report: &mut Report,
    ) -> Result<Vec<&'a Write>> {
        let revision_of = |index: usize| match &response.responses.get(index)?.response {
            Some(Response::ResponseRange(range)) => {
                Some(range.kvs.first().map_or(0, |pair| pair.mod_revision))
            }
            _ => None,
        };
        let (count, mut unchanged) = (batch.len(), Vec::new());
        for (index, write) in batch.into_iter().enumerate() {
            if revision_of(index) == Some(write.expected_revision) {
                unchanged.push(write);
            } else {
                let current =
                    retry(async || self.cluster.get(&write.key, 0).await).await.map_err(write_error)?;
                report.add_changed(write, current.as_ref());
                if write.kind() == Kind::Created
                    && write.is_done(current.as_ref())
                    && let Some(Version { key, revision, .. }) = current
                {
                    self.creations.add(key, Creation { revision, is_own: false });
                }
            }
        }
        if unchanged.len() == count {
            return Err(Reason::ClusterUnavailable
                .error("a transaction failed although none of its keys had changed"));
        }
        Ok(unchanged)
    }
}

/// The key appears in the comparison and in both branches.
fn request_bytes(write: &Write) -> u64 {
    3 * write.key.len() as u64 + write.desired.as_ref().map_or(0, |version| version.size) + 48
}

/// The transaction is not nested, because etcd does not count nested puts against its space quota.
fn transaction(batch: &[&Write], values: &State) -> Result<pb::TxnRequest> {
    let mut request = pb::TxnRequest::default();
    for Write { key, expected_revision, desired, .. } in batch {
        request.compare.push(pb::Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::ModRevision(*expected_revision)),
            ..Default::default()
        });
        let write = match desired {
            Some(version) => Request::RequestPut(pb::PutRequest {
                key: key.clone(),
                value: values.value(version)?,
                ..Default::default()
            }),
            None => {
                Request::RequestDeleteRange(pb::DeleteRangeRequest { key: key.clone(), ..Default::default() })
            }
        };
        request.success.push(pb::RequestOp { request: Some(write) });
        // A single write needs no read to show which guard failed, and may need the space.
        if batch.len() > 1 {
            let read = pb::RangeRequest { key: key.clone(), keys_only: true, ..Default::default() };
            request.failure.push(pb::RequestOp { request: Some(Request::RequestRange(read)) });
        }
    }
    Ok(request)
}

async fn retry<T>(call: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    let start = Instant::now();
    loop {
        match call().await {
            Err(error) if error.may_retry_read() && start.elapsed() < RETRY_TIME => sleep(RETRY_DELAY).await,
            result => return result,
        }
    }
}

fn write_error(error: Error) -> TransferError {
    if error.is_denied() {
        return Reason::ClusterAccessDenied
            .error(format!("cannot write the keys: {error}; use a user who may read and write all of them"));
    }
    Reason::ClusterUnavailable.error(format!("cannot write to the cluster: {error}"))
}
