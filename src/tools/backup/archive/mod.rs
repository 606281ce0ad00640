//! Continuous archiving for point-in-time recovery.
//!
//! A *chain* is a directory of segments with consecutive revisions of one timeline. Three loops run for it:
//! `capture` turns a watch into segments, `upload` stores them, and `base` takes a full backup if there is none.
//!
//! Archivers need no lock. A segment is immutable, its name states its revisions, and a revision has the same events
//! in every segment. So a second archiver only adds overlapping segments, which a restore skips.

mod base;
mod capture;
pub(crate) mod segment;
mod status;
mod upload;

use std::time::Duration;

use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_core::transfer::FailureReason as Reason;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use capture::{Capture, Tip};
use segment::Segment;
use status::Activity;
pub use status::{ArchiveEvent, Monitor};

use crate::catalog::{Catalog, Chain};
use crate::layout::{self, ChainHeader};
use crate::member::Member;
use crate::{Result, Store};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a stopping archiver tries to upload what it has received.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Archiver {
    pub client: Client,
    pub store: Store,
    pub schedule: String,
    pub flush_interval: Duration,
    pub monitor: Monitor,
}

impl Archiver {
    /// Archives until `stop` completes, and retries every error. Fails only if the final upload does.
    pub async fn run(&self, stop: impl Future<Output = ()>) -> Result<()> {
        let stopping = CancellationToken::new();
        let deadline = async {
            stop.await;
            stopping.cancel();
            sleep(SHUTDOWN_TIMEOUT).await;
        };
        tokio::select! {
            () = self.write_chains(&stopping) => Ok(()),
            () = deadline => Err(Reason::StoreUnavailable
                .error("stopped before the last changes were uploaded; start the archiver again to resume")),
        }
    }

    async fn write_chains(&self, stopping: &CancellationToken) {
        let mut may_resume = true;
        while let Some(opened) = stopping.run_until_cancelled(self.open_chain(may_resume)).await {
            if let Some((chain, tip)) = self.monitor.record(Activity::Capture, opened) {
                self.monitor.start_chain(&chain.id, tip.revision);
                let Some(cause) = self.write_chain(&chain, tip, stopping).await else { return };
                self.monitor.log(ArchiveEvent::ChainEnded { chain: &chain.id, cause: &cause });
                may_resume = false;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Returns why the chain cannot continue, or `None` if the archiver is stopping.
    async fn write_chain(&self, chain: &Chain, tip: Tip, stopping: &CancellationToken) -> Option<String> {
        let (queue, segments) = upload::queue();
        let capture = Capture::new(self, &chain.header.timeline, tip, queue).run(stopping);
        tokio::select! {
            (cause, ()) = futures::future::join(capture, upload::run(self, &chain.id, segments)) => cause,
            never = base::maintain(self, chain) => match never {},
        }
    }

    async fn open_chain(&self, may_resume: bool) -> Result<(Chain, Tip)> {
        let Member { timeline, position, .. } = Member::choose(&self.client).await?;
        if may_resume {
            let catalog = Catalog::load(&self.store).await?.restrict_to(Some(&self.schedule));
            self.monitor.set_window(catalog.windows().pop().map(|(_, window)| window));
            let newest = catalog.chains.into_iter().max_by_key(Chain::end_time);
            if let Some(chain) = newest.filter(|chain| chain.header.timeline == timeline)
                && let Some(tip) = self.read_tip(&chain).await?
            {
                return Ok((Chain { segments: Vec::new(), ..chain }, tip));
            }
        }
        let header = ChainHeader { schedule: self.schedule.clone(), timeline, start_time: Timestamp::now() };
        let tip = Tip { revision: position.revision, time: header.start_time, digest: Vec::new() };
        let chain = Chain { id: layout::generate_name(), header, segments: Vec::new() };
        self.write_header(&chain).await?;
        Ok((chain, tip))
    }

    /// Returns `None` if the chain has no revision that could be compared with the cluster's history.
    async fn read_tip(&self, chain: &Chain) -> Result<Option<Tip>> {
        let Some(name) = chain.last_segment() else { return Ok(None) };
        let bytes = self.store.get(&name.path(&chain.id)).await?.unwrap_or_default();
        let digest = Segment::decompress(&chain.id, name, &bytes).unwrap_or_default().last_digest;
        Ok((!digest.is_empty()).then(|| Tip { revision: name.last, time: chain.end_time(), digest }))
    }

    async fn write_header(&self, chain: &Chain) -> Result<()> {
        self.store.put(&ChainHeader::path(&chain.id), layout::encode(&chain.header)).await
    }
}
