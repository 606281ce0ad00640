//! Builds the files of an import on this member, and sends them to its peers. `kvorum_state::standby` has the protocol.
//!
//! A build in progress is only in this member's memory. If it is lost, the importer starts another.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Once, OnceLock};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvorum_core::reason::ReasonCode;
use kvorum_core::types::MemberId;
use kvorum_proto::kvorumpb as pb;
use kvorum_state::engine::is_disk_full;
use kvorum_state::standby::{Build, BuildId, FileBuilder, Phase, Refusal};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::error::Error;
use crate::handle::{Handle, Parts};
use crate::import_queue::STAGED_COPIES;
use crate::node::tasks::Tasks;
use crate::transfer::build::of_member;

/// The files are offered this many times to a peer that a quorum needs.
const SEND_ATTEMPTS: usize = 5;

/// Cheap to clone.
#[derive(Clone)]
pub struct ImportBuilder {
    handle: Handle,
    current: Arc<Mutex<Option<Arc<Job>>>>,
}

struct Job {
    id: u64,
    parts: Arc<Parts>,
    /// They stop when the build has ended.
    tasks: Tasks,
    /// `None` after the last record, or after an error.
    builder: Mutex<Option<FileBuilder>>,
    /// The bytes and the records so far.
    progress: watch::Sender<(u64, u64)>,
    finishing: Once,
    adoption: watch::Sender<Option<pb::Adoption>>,
    failure: OnceLock<Error>,
}

fn refuse(reason: ReasonCode, message: String) -> Error {
    rejected(Refusal::new(reason, message))
}

fn rejected(refusal: Refusal) -> Error {
    Error::Rejected(refusal.into())
}

fn no_space(cause: impl std::fmt::Display) -> Error {
    refuse(ReasonCode::StandbyNoSpace, format!("the imported data does not fit: {cause}"))
}

fn lost(cause: impl std::fmt::Display) -> Error {
    refuse(ReasonCode::StandbyOutOfOrder, format!("this member cannot continue the build: {cause}"))
}

fn failed(error: io::Error) -> Error {
    if is_disk_full(&error) { no_space(error) } else { lost(error) }
}

impl ImportBuilder {
    pub fn new(handle: Handle) -> Self {
        Self { handle, current: Arc::default() }
    }

    /// Returns how many records of a build this member has taken.
    pub fn records(&self, id: u64) -> u64 {
        self.job(id).map_or(0, |job| job.progress.borrow().1)
    }

    /// Takes the next part of the records. Concurrent calls are put in order.
    pub async fn push(&self, request: pb::BuildRequest) -> Result<(), Error> {
        let (parts, build) = (&self.handle.parts, self.require(request.build).await?);
        if request.offset == 0 && request.data.is_empty() {
            parts.admission.require_progress()?;
            self.start(build);
        }
        let job = self.job(build.id)?;
        // If the previous part never comes, the builder refuses this one.
        let (mut progress, offset) = (job.progress.subscribe(), request.offset);
        let _ = timeout(parts.timing.election, progress.wait_for(|(bytes, _)| *bytes >= offset)).await;
        // An alarm that the old copy has caused must not keep a smaller one from replacing it.
        if parts.state.import().is_some_and(|import| import.phase == Phase::Loading) {
            parts.admission.limiter.admit_put().await?;
        }
        parts.tasks.host.spawn_blocking(move || job.push(&request)).await.map_err(|_| Error::Stopped)?
    }

    /// Ends the records, and returns the step to propose once a quorum has the files. Until then it returns `None` after
    /// a while, and should be called again.
    pub async fn finish(&self, request: pb::AdoptRequest) -> Result<Option<pb::Adoption>, Error> {
        let job = self.job(self.require(request.build).await?.id)?;
        let mut adoption = job.adoption.subscribe();
        job.finishing.call_once(|| job.tasks.spawn(Arc::clone(&job).finish(request)));
        let is_done = |adoption: &Option<_>| adoption.is_some() || job.failure.get().is_some();
        let _ = timeout(job.parts.timing.link_timeout(), adoption.wait_for(is_done)).await;
        job.check()?;
        Ok(job.adoption.borrow().clone())
    }

    async fn require(&self, id: u64) -> Result<Build, Error> {
        let find = || self.handle.parts.state.import().unwrap_or_default().require_build(id);
        if find().is_err() {
            // It may have been prepared through another member.
            self.handle.read_index().await?;
        }
        find().map_err(rejected)
    }

    fn job(&self, id: u64) -> Result<Arc<Job>, Error> {
        let job = self.current.lock().clone().filter(|job| job.id == id);
        job.ok_or_else(|| lost("another member is the builder, or this one has restarted"))
    }

    fn start(&self, build: Build) {
        let (mut current, parts) = (self.current.lock(), &self.handle.parts);
        if current.as_ref().is_some_and(|job| job.id >= build.id) {
            return;
        }
        let job = Arc::new(Job {
            id: build.id,
            parts: Arc::clone(parts),
            tasks: parts.tasks.child(),
            builder: Mutex::new(Some(FileBuilder::new(build))),
            progress: watch::Sender::default(),
            finishing: Once::new(),
            adoption: watch::Sender::default(),
            failure: OnceLock::new(),
        });
        *current = Some(Arc::clone(&job));
        let current = Arc::clone(&self.current);
        parts.tasks.spawn(async move {
            let Parts { state, timing, tasks, .. } = &*Arc::clone(&job.parts);
            while state.import().is_some_and(|import| import.require_build(job.id).is_ok()) {
                sleep(timing.heartbeat).await;
            }
            job.tasks.stop.cancel();
            current.lock().take_if(|current| current.id == job.id);
            tasks.host.spawn_blocking(move || job.discard(job.builder.lock().take()));
        });
    }
}

impl Job {
    fn check(&self) -> Result<(), Error> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    /// It blocks.
    fn push(&self, request: &pb::BuildRequest) -> Result<(), Error> {
        let mut guard = self.builder.lock();
        self.check()?;
        let builder = guard.as_mut().ok_or_else(|| lost("its records have ended"))?;
        let result = match builder.push(request) {
            Err(refusal) if refusal.reason == ReasonCode::StandbyOutOfOrder => return Err(rejected(refusal)),
            Err(refusal) => Err(rejected(refusal)),
            Ok(()) => self.store(builder),
        };
        self.progress.send_replace((builder.received_bytes, builder.records));
        result.inspect_err(|error| {
            self.failure.get_or_init(|| error.clone());
            self.discard(guard.take());
        })
    }

    fn store(&self, builder: &FileBuilder) -> Result<(), Error> {
        let (limiter, store) = (&self.parts.admission.limiter, builder.store());
        let bytes = store.size_in_use_in_bytes();
        if let Some(quota) = limiter.capacity.resources.quota_bytes.filter(|quota| bytes > *quota) {
            return Err(no_space(format!(
                "its first {bytes} bytes exceed the quota of {quota}; raise --quota-backend-bytes or compact the source"
            )));
        }
        limiter
            .index_memory()
            .admit_replacement(store.index_bytes() + STAGED_COPIES * builder.partial_bytes())?;
        builder.spill(limiter.engine.segments()).map_err(|error| self.failed_here(&error))
    }

    fn failed_here(&self, error: &io::Error) -> Error {
        failed(of_member(self.parts.transfers.dialer.identity.me, error))
    }

    /// Deletes the files of an unfinished builder. It blocks.
    fn discard(&self, builder: Option<FileBuilder>) {
        let segments = self.parts.transfers.engine.segments();
        if builder.map(drop).is_some()
            && let Err(error) = segments.seal().and_then(|()| segments.remove_unused())
        {
            tracing::warn!(%error, "cannot delete the files of a build");
        }
    }

    async fn finish(self: Arc<Self>, request: pb::AdoptRequest) {
        let job = Arc::clone(&self);
        let adoption = async {
            let build = self
                .tasks
                .host
                .spawn_blocking(move || job.pin(&request))
                .await
                .map_err(|_| Error::Stopped)??;
            let holders = self.distribute(&build).await.map_err(failed)?.into_iter().map(|id| id.0).collect();
            Ok(pb::Adoption { request: Some(request), digest: build.digest, holders })
        };
        let adoption = adoption.await.map_err(|error| self.failure.set(error));
        self.adoption.send_replace(adoption.ok());
    }

    /// It blocks.
    fn pin(&self, request: &pb::AdoptRequest) -> Result<BuildId, Error> {
        let builder = self.builder.lock().take().ok_or_else(|| lost("it has ended"))?;
        let (engine, blocks) = (&self.parts.transfers.engine, builder.finish(request).map_err(rejected)?);
        builder
            .spill(engine.segments())
            .and_then(|()| engine.pin_build(self.id, blocks))
            .map_err(|error| self.failed_here(&error))
    }

    /// Returns the members that have synced the files. Once they are a quorum, the others get as much time again.
    async fn distribute(&self, build: &BuildId) -> io::Result<BTreeSet<MemberId>> {
        let Parts { transfers, state, timing, .. } = &*self.parts;
        let (mut holders, started) = (BTreeSet::from([transfers.dialer.identity.me]), Instant::now());
        let is_quorum = |holders: &BTreeSet<MemberId>| Build::is_on_quorum(state, |id| holders.contains(&id));
        let mut error = io::Error::new(io::ErrorKind::NotConnected, "it does not reach a quorum");
        for _ in 0..SEND_ATTEMPTS {
            let peers = transfers.connected_peers().into_iter().filter(|peer| !holders.contains(&peer.id));
            let mut sends: FuturesUnordered<_> = peers
                .map(|peer| async move { (peer.id, transfers.push_build(&peer, build.clone()).await) })
                .collect();
            let mut deadline = None;
            loop {
                let sent = match is_quorum(&holders) {
                    true => {
                        let grace = started.elapsed() + timing.election;
                        timeout_at(*deadline.get_or_insert(Instant::now() + grace), sends.next())
                            .await
                            .unwrap_or(None)
                    }
                    false => sends.next().await,
                };
                match sent {
                    Some((peer, Ok(()))) => _ = holders.insert(peer),
                    Some((peer, Err(cause))) => {
                        tracing::warn!(%peer, error = %cause, "cannot send the files of an import");
                        error = of_member(peer, &cause);
                    }
                    None if deadline.is_some() => return Ok(holders),
                    None => break,
                }
            }
            sleep(timing.election).await;
        }
        Err(error)
    }
}
