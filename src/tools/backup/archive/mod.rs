//! Continuous archiving for point-in-time recovery.
//!
//! A *chain* is a directory of segments with consecutive revisions of one history. Three loops run for it:
//! `capture` turns a watch into segments, `upload` stores them, and `base` takes a full backup if there is none.
//! `auth` follows the users, roles and tenant limits.
//!
//! Archivers need no lock. A segment is immutable, its name states its revisions, and a revision has the same events
//! in every segment. So a second archiver only adds overlapping segments. Their times differ, and `restore::time`
//! combines them.

mod auth;
mod base;
mod capture;
mod cluster_times;
mod continuity;
mod heads;
mod status;
mod tail;
mod upload;

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_core::transfer::{Accepted, FailureReason as Reason};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use auth::AuthWatch;
use base::Bases;
use capture::{Capture, ChainEnd, Tip, TipDigest};
use status::Activity;
pub use status::{ArchiveEvent, Monitor};

use crate::catalog::withheld::{Subject, Withheld};
use crate::catalog::{Catalog, Chain};
use crate::error::Result;
use crate::format::layout::{self, ChainHeader, Encryption};
use crate::format::segment::{self, Stored, TIME_RESOLUTION};
use crate::format::witness::Witness;
use crate::history::Histories;
use crate::history::identify::Source;
use crate::member::Member;
use crate::save::Format;
use crate::store::Store;
use crate::succession::Place;
use crate::{plaintext, segments};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a stopping archiver tries to upload what it has received.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Archiver {
    pub client: Client,
    pub store: Store,
    pub schedule: String,
    pub flush_interval: Duration,
    pub format: Format,
    pub accepted: Accepted,
    pub place: Option<Place>,
    pub scratch_dir: PathBuf,
    pub monitor: Monitor,
}

impl Archiver {
    /// Archives until `stop` completes, and retries every error. Fails only if the final upload does, or if it refuses
    /// to store plaintext.
    pub async fn run(&self, stop: impl Future<Output = ()>) -> Result<()> {
        let stopping = CancellationToken::new();
        let deadline = async {
            stop.await;
            stopping.cancel();
            sleep(SHUTDOWN_TIMEOUT).await;
        };
        tokio::select! {
            result = self.write_chains(&stopping) => result,
            () = deadline => Err(Reason::StoreUnavailable
                .error("stopped before the last changes were uploaded; start the archiver again to resume")),
        }
    }

    async fn write_chains(&self, stopping: &CancellationToken) -> Result<()> {
        let (mut ended, mut bases) = (None, Bases::new(self));
        while let Some(opened) = stopping.run_until_cancelled(self.open_chain(ended.as_ref())).await {
            if let Some((chain, tip, member)) =
                self.monitor.record(Activity::Capture, fail_if_refused(opened)?)
            {
                self.monitor.start_chain(&chain.id, tip.revision);
                let (id, (queue, segments)) = (chain.id.clone(), upload::queue());
                let auth = AuthWatch::new(&chain);
                let capture = Capture::new(self, &member, tip, queue, &auth).run(member, stopping);
                ended = tokio::select! {
                    (end, ()) = futures::future::join(capture, upload::run(self, &id, &auth, segments)) => end,
                    end = bases.maintain(chain, &auth) => Some(end?),
                };
                let Some(ChainEnd { cause, .. }) = &ended else { return Ok(()) };
                self.monitor.log(ArchiveEvent::ChainEnded { chain: &id, cause });
            }
            sleep(RETRY_DELAY).await;
        }
        Ok(())
    }

    /// Resumes a chain in the store if the process has not ended one, and otherwise starts a new chain.
    async fn open_chain(&self, ended: Option<&ChainEnd>) -> Result<(Chain, Tip, Member)> {
        // The store is read first, so a chain that is ahead of the cluster is not the cluster's.
        let catalog = if ended.is_none() {
            Catalog::load_with_leaderships(&self.store).await?
        } else {
            Catalog::default()
        };
        plaintext::check_writer(&self.store).await?;
        self.check_plaintext(&catalog)?;
        let asked_at = Timestamp::now();
        let member = Member::choose(&self.client).await?;
        let start_time = Timestamp::now();
        let witness = Witness::read(&self.client, member.leaderships.clone()).await;
        let mut clock_set_back_from = ended.and_then(|end| end.clock_set_back_from);
        let encryption = self.store.keys.encrypts().then_some(Encryption::Age);
        let packed = self.format.packs(&member);
        if let Some(chain) = resumable_chain(&catalog, &self.schedule, &self.source(&member)) {
            self.monitor.set_window(base::newest_window(&catalog, chain), false);
            if chain.end_time().duration_since(start_time) > TIME_RESOLUTION {
                clock_set_back_from = Some(chain.end_time());
            } else if chain.header.encryption == encryption
                && (chain.header.packed || !packed)
                && let Some(tip) = self.read_tip(chain).await?
            {
                match tip.witness.confirm(self, &member, witness.clone(), tip.revision, tip.time).await? {
                    Ok(witness) => {
                        return Ok((
                            Chain::new(chain.id.clone(), chain.header.clone()),
                            Tip { witness, ..tip },
                            member,
                        ));
                    }
                    Err(cause) => {
                        self.monitor.log(ArchiveEvent::ChainEnded { chain: &chain.id, cause: &cause })
                    }
                }
            }
        }
        let header = ChainHeader {
            schedule: self.schedule.clone(),
            timeline: member.timeline.clone(),
            start_time,
            history: String::new(),
            awaits_base: true,
            clock_set_back_from,
            encryption,
            packed,
        };
        let revision = member.position.revision;
        let tip = Tip {
            revision,
            time: start_time,
            digest: TipDigest::Plain(Vec::new()),
            witness,
            complete_until: asked_at,
        };
        let chain = Chain::new(layout::generate_name(), header);
        self.write_header(&chain).await?;
        Ok((chain, tip, member))
    }

    /// Returns `None` if the chain has no revision that could be compared with the cluster's history.
    async fn read_tip(&self, chain: &Chain) -> Result<Option<Tip>> {
        let own_key = self.store.keys.encryptor().map(|encryptor| encryptor.digest_key.id());
        let (name, stored) = match segments::read_last(&self.store, &chain.id, &chain.segments).await {
            Err(error) if error.reason.is_transient() => return Err(error),
            Err(_) | Ok(None) => return Ok(None),
            Ok(Some(last)) => last,
        };
        let witness = stored.witness();
        let (digest, complete_until) = match stored {
            Stored::Plain(segment) => (TipDigest::Plain(segment.last_digest), segment.complete_until),
            Stored::Encrypted(envelope)
                if !envelope.last_digest.is_empty() && own_key == Some(&envelope.digest_key) =>
            {
                (TipDigest::Keyed(envelope.last_digest), envelope.complete_until)
            }
            Stored::Encrypted(envelope) => (TipDigest::Plain(Vec::new()), envelope.complete_until),
        };
        if !witness.covers(name.last) && matches!(&digest, TipDigest::Plain(digest) if digest.is_empty()) {
            return Ok(None);
        }
        let complete_until =
            if complete_until > 0 { segment::from_micros(complete_until) } else { name.time };
        Ok(Some(Tip { revision: name.last, time: chain.end_time(), digest, witness, complete_until }))
    }

    /// A refusal ends the archiver, so a transient error of another schedule's backup is retried instead.
    fn check_plaintext(&self, catalog: &Catalog) -> Result<()> {
        let check = |catalog: &Catalog| {
            plaintext::check_newest(&self.store, catalog, Some(&self.schedule), &self.accepted)
        };
        let Err(refusal) = check(catalog) else { return Ok(()) };
        let is_passing = |object: &Withheld| {
            object.is_transient()
                && matches!(&object.subject, Subject::Manifest(entry) if !entry.may_be_of(&self.schedule))
        };
        let mut lasting = catalog.clone();
        lasting.withheld.retain(|object| !is_passing(object));
        check(&lasting)?;
        catalog.require_served("it is unknown whether plaintext may be stored", is_passing).and(Err(refusal))
    }

    fn source<'a>(&'a self, member: &'a Member) -> Source<'a> {
        Source { place: self.place.as_ref(), ..member.as_source() }
    }

    async fn write_header(&self, chain: &Chain) -> Result<()> {
        self.store.put(&ChainHeader::path(&chain.id), layout::encode(&chain.header)).await
    }

    /// Records the history of a chain that has a base. A write-once bucket keeps the first header, and gets a marker.
    async fn write_history(&self, chain: &Chain) -> Result<()> {
        if self.write_header(chain).await.is_ok() {
            return Ok(());
        }
        self.store.put(&layout::history_marker_path(&chain.id, &chain.header.history), Bytes::new()).await
    }
}

/// Separates a refusal, which only the user can answer, from the errors that a retry may end.
fn fail_if_refused<T>(result: Result<T>) -> Result<Result<T>> {
    match result {
        Err(error) if error.reason == Reason::ConfirmationRequired => Err(error),
        result => Ok(result),
    }
}

/// Returns the chain that the cluster most likely continues. Its [`Witness`] decides.
fn resumable_chain<'a>(catalog: &'a Catalog, schedule: &str, source: &Source<'_>) -> Option<&'a Chain> {
    let histories = Histories::of(catalog);
    let candidates = catalog.chains.iter().filter(|chain| {
        chain.header.schedule == schedule
            && chain.header.timeline.may_equal(source.timeline)
            && histories.get(&chain.header.history).is_some_and(|history| source.may_own(history))
    });
    candidates.max_by_key(|chain| (chain.last_revision(), chain.header.start_time))
}
