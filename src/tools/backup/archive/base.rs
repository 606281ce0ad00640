//! Takes a full backup whenever the end of the chain has no base: in a new chain, or after objects were lost. For etcd
//! and below feature level 5, it also takes one after the access rules or the tenant limits have changed.
//! A new recipient gets one too, so that its private key alone restores the latest point.
//!
//! A new chain belongs to the history of its first base. The same check finds where the window starts after
//! retention has run.

use std::time::{Duration, Instant};

use kvorum_core::transfer::{BackupInfo, FailureReason as Reason, Gap, Window};
use tokio::time::{sleep, timeout};

use super::auth::AuthWatch;
use super::capture::ChainEnd;
use super::status::{Activity, ArchiveEvent};
use super::{Archiver, RETRY_DELAY, fail_if_refused};
use crate::catalog::{Backup, Catalog, Chain, Span};
use crate::error::Result;
use crate::format::layout::{AuthVersion, ChainHeader};
use crate::format::segment::Stored;
use crate::format::tenants::Table;
use crate::history::{Histories, enter};
use crate::member::{Member, read_tenant_limits};
use crate::progress::silent;
use crate::save::{Format, SaveOptions, save};
use crate::segments;

const FLUSHES_PER_CHECK: u32 = 12;
/// A long listing is repeated less often.
const IDLE_TIME_PER_LISTING_TIME: u32 = 100;
const DELAY_MAX: Duration = Duration::from_mins(10);

/// Snapshots load the cluster, so repeated ones back off.
#[derive(Default)]
struct Backoff {
    last_save: Option<Instant>,
    delay: Duration,
}

impl Backoff {
    async fn wait(&mut self) {
        match self.last_save.map(|time| time.elapsed()).filter(|elapsed| *elapsed < 2 * DELAY_MAX) {
            Some(elapsed) => {
                sleep(self.delay.saturating_sub(elapsed)).await;
                self.delay = (self.delay * 2).clamp(RETRY_DELAY, DELAY_MAX);
            }
            None => self.delay = RETRY_DELAY,
        }
    }
}

/// A base of the chain's end. A better one is greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Base {
    /// Each of the archiver's recipients can read it, and the segments after it.
    is_readable: bool,
    rules: AuthVersion,
    /// The newest base has other tenant limits than the cluster.
    lacks_limits: bool,
}

/// A base that this process took, and what the cluster reported before it. A member that forwards to etcd can report
/// other rules than its snapshots have, which must not cause one backup after another.
struct OwnBase {
    name: String,
    rules: Option<AuthVersion>,
}

/// Outlives a chain, so that chains that keep ending do not load the cluster with snapshots.
pub(super) struct Bases<'a> {
    archiver: &'a Archiver,
    /// These are separate, so that frequent changes of users never delay a base that is missing.
    missing: Backoff,
    outdated: Backoff,
    /// Auth was enabled at the last attempt to save.
    was_enabled: bool,
    last_base: Option<OwnBase>,
}

impl<'a> Bases<'a> {
    pub(super) fn new(archiver: &'a Archiver) -> Self {
        let (missing, outdated) = Default::default();
        Self { archiver, missing, outdated, was_enabled: false, last_base: None }
    }

    /// Returns only if the cluster turns out to have left the chain's history, or with a refusal.
    pub(super) async fn maintain(&mut self, mut chain: Chain, auth: &AuthWatch) -> Result<ChainEnd> {
        let Archiver { monitor, flush_interval, .. } = self.archiver;
        // The first upload shows that the store works and that the cluster continues this chain.
        monitor.wait_for_upload(0, chain.header.start_time).await;
        let (mut has_waited, mut last_listing) = (false, Duration::ZERO);
        let may_pack = self.archiver.format == Format::Auto && !chain.header.packed;
        let needs_packed_chain = || may_pack && auth.copied().is_some();
        loop {
            if needs_packed_chain() {
                return Ok("the cluster now gives packed backups, which need a new chain".to_owned().into());
            }
            let limits = if auth.copied().is_some() { None } else { self.read_limits(&chain).await };
            let started = Instant::now();
            let base = match fail_if_refused(self.find_base(&chain, limits).await)? {
                Ok(base) => base,
                Err(error) => {
                    monitor.set_error(Activity::Base, Some(error));
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            };
            let may_save = std::mem::take(&mut has_waited);
            match base {
                None => self.missing.wait().await,
                Some(Base { is_readable: true, rules, lacks_limits })
                    if auth.get() <= auth.copied().max(Some(rules))
                        && (!lacks_limits || auth.copied().is_some()) =>
                {
                    monitor.set_error(Activity::Base, None);
                    // One slow listing may only mean that this process was paused.
                    let usual = std::mem::replace(&mut last_listing, started.elapsed()).min(last_listing);
                    let idle = (usual * IDLE_TIME_PER_LISTING_TIME).min(DELAY_MAX);
                    let idle = idle.max(*flush_interval * FLUSHES_PER_CHECK);
                    let _ = timeout(
                        idle,
                        auth.wait_for(|current| {
                            Some(current) > auth.copied().max(Some(rules)) || needs_packed_chain()
                        }),
                    )
                    .await;
                    continue;
                }
                Some(_) if may_save => {}
                // The store is then read again, because another process may have saved a backup meanwhile.
                Some(Base { rules, .. }) => {
                    // Enabling auth does not wait, because until the next base a restore would publish the keys.
                    let is_open = !rules.enabled && !self.was_enabled;
                    tokio::select! {
                        () = self.outdated.wait() => {}
                        () = auth.wait_for(|current| current.enabled), if is_open => {}
                    }
                    auth.settle().await;
                    has_waited = true;
                    continue;
                }
            }
            let rules = auth.get();
            self.was_enabled = rules.is_some_and(|rules| rules.enabled);
            let saved = fail_if_refused(self.save(&chain, base.is_some()).await)?;
            let Some(backup) = monitor.record(Activity::Base, saved) else {
                continue;
            };
            monitor.log(ArchiveEvent::BaseSaved(&backup));
            self.last_base = Some(OwnBase { name: backup.name.clone(), rules });
            // The capture has followed one cluster from before the snapshot until after it.
            monitor.wait_for_upload(backup.revision, backup.time).await;
            if chain.header.awaits_base {
                (chain.header.history, chain.header.awaits_base) = (backup.history, false);
                auth.set_history(&chain.header.history);
                while monitor.record(Activity::Base, auth.store_rules(self.archiver).await).is_none() {
                    sleep(RETRY_DELAY).await;
                }
                monitor.record(Activity::Base, self.archiver.write_history(&chain).await);
            } else if backup.history != chain.header.history {
                return Ok(format!("backup {} belongs to another history", backup.name).into());
            }
        }
    }

    /// Returns `None` if there is nothing to compare, or the cluster does not list its tenants.
    async fn read_limits(&self, chain: &Chain) -> Option<Table> {
        if chain.header.awaits_base || chain.header.timeline.epoch.is_empty() {
            return None;
        }
        read_tenant_limits(&self.archiver.client).await
    }

    /// Returns the best base of the chain's end, if it has any. Also updates the status.
    async fn find_base(&self, chain: &Chain, limits: Option<Table>) -> Result<Option<Base>> {
        let Archiver { store, monitor, .. } = self.archiver;
        if chain.header.awaits_base {
            return Ok(None);
        }
        let mut catalog = Catalog::load(store).await?;
        self.archiver.check_plaintext(&catalog)?;
        if catalog.chain(&chain.id).is_none_or(|stored| stored.has_history_of_base) {
            // An expiry rule deletes the header first, and retention deletes a chain during a long outage.
            self.archiver.write_history(chain).await?;
            catalog = Catalog::load(store).await?;
        }
        for own in catalog
            .chains
            .iter_mut()
            .filter(|own| own.id == chain.id && !own.header.timeline.epoch.is_empty())
        {
            if let Some(withheld) = own.read_leaderships(store).await {
                return Err(withheld.error);
            }
        }
        catalog.require_served("the archive's base is unknown", |object| object.name() == chain.id)?;
        self.record_survival(&mut catalog, &chain.header.history).await;
        let stored = catalog.chain(&chain.id).ok_or_else(|| {
            let path = ChainHeader::path(&chain.id);
            Reason::StoreUnavailable.error(format!("cannot read {path} after writing it; check the store"))
        })?;
        let histories = Histories::of(&catalog);
        monitor.set_history(&stored.header.history, histories.unrelated_to(&stored.header.history));
        let history = histories.get(&stored.header.history);
        let end = history.zip(stored.spans().pop());
        let open = end.and_then(|(history, span)| history.window(span));
        let has_base = open.is_some();
        monitor.set_window(open.or_else(|| newest_window(&catalog, stored)), has_base);
        let Some((history, span)) = end else { return Ok(None) };
        // The new base then starts another history, which ends the chain.
        if history.backups.iter().any(|backup| stored.contradicts(backup)) {
            return Ok(None);
        }
        let newest =
            history.bases(span).map(|(base, _)| base).max_by_key(|base| (base.info().revision, base.time()));
        let lacks_limits =
            limits.zip(newest).is_some_and(|(limits, base)| !limits.matches(&base.manifest, &store.keys));
        let describe =
            |base| Base { is_readable: self.is_readable(base), rules: self.rules_of(base), lacks_limits };
        let Some(backup) = history.bases(span).map(|(base, _)| base).max_by_key(|&base| describe(base))
        else {
            return Ok(None);
        };
        let best = describe(backup);
        Ok(Some(Base { is_readable: best.is_readable && self.is_replayable(span, backup).await?, ..best }))
    }

    /// Records that the cluster still serves, if another has taken over from it. The next check repeats a failed attempt.
    async fn record_survival(&self, catalog: &mut Catalog, id: &str) {
        let histories = Histories::of(catalog);
        let entries = enter::find_outlived(&histories, id);
        if !entries.is_empty()
            && let Ok(member) = Member::choose(&self.archiver.client).await
            && histories.get(id).is_some_and(|history| self.archiver.source(&member).may_own(history))
            && matches!(member.find_corruption().await, Ok(None))
        {
            let _ = enter::store_entries(&self.archiver.store, catalog, id, entries).await;
        }
    }

    /// A backup can have the new recipients before the segments do, if its writer was changed before the archiver.
    async fn is_replayable(&self, span: Span<'_>, base: &Backup) -> Result<bool> {
        let store = &self.archiver.store;
        let next = span.segments_between(base.manifest.min_revision, span.last).first().copied();
        let Some((own, name)) = store.keys.encryptor().zip(next) else { return Ok(true) };
        match segments::read_stored(store, &span.chain.id, name).await {
            Ok(Stored::Encrypted(envelope)) => {
                Ok(own.recipients.names().all(|name| envelope.is_encrypted_to(name)))
            }
            Ok(Stored::Plain(_)) => Ok(true),
            Err(error) if error.reason.is_transient() => Err(error),
            Err(_) => Ok(false),
        }
    }

    fn is_readable(&self, Backup { manifest, .. }: &Backup) -> bool {
        let own = self.archiver.store.keys.encryptor().filter(|_| manifest.is_encrypted());
        own.is_none_or(|own| own.recipients.names().all(|name| manifest.recipients.contains(name)))
    }

    /// A base of Kvorum 0.3 states no rules, so it is current only if they have never changed.
    fn rules_of(&self, base: &Backup) -> AuthVersion {
        base.manifest.auth.max(self.find_own(base).and_then(|own| own.rules)).unwrap_or(AuthVersion::INITIAL)
    }

    fn find_own(&self, base: &Backup) -> Option<&OwnBase> {
        self.last_base.as_ref().filter(|own| own.name == base.info().name)
    }

    async fn save(&mut self, chain: &Chain, for_auth_change: bool) -> Result<BackupInfo> {
        let Archiver { client, store, schedule, accepted, place, scratch_dir, .. } = self.archiver;
        let backoff = if for_auth_change { &mut self.outdated } else { &mut self.missing };
        // A cluster that cannot give a base costs no snapshot, so it need not wait long.
        let member = Member::choose(client).await;
        let corruption = async { member?.find_corruption().await }.await.and_then(refuse_suspect);
        if corruption.is_err() {
            backoff.delay = RETRY_DELAY.max(backoff.delay / 2);
            sleep(RETRY_DELAY).await;
        }
        corruption?;
        let options = SaveOptions {
            schedule: Some(schedule.clone()),
            format: if chain.header.packed { self.archiver.format } else { Format::Etcd },
            for_auth_change,
            first_base_of: chain.header.awaits_base.then(|| chain.id.clone()),
            accepted: accepted.clone(),
            place: place.clone(),
            scratch_dir: scratch_dir.clone(),
            ..Default::default()
        };
        backoff.last_save = Some(Instant::now());
        let result = save(client, store, options, &silent()).await;
        backoff.last_save = Some(Instant::now());
        let saved = result?;
        saved.warnings.iter().for_each(|warning| self.archiver.monitor.log(ArchiveEvent::Warning(warning)));
        let backup = saved.result.backup;
        refuse_suspect(backup.suspect.clone())?;
        if backup.history.is_empty() {
            return Err(
                Reason::StoreAccessDenied.error("cannot list the store; grant the permission to list")
            );
        }
        Ok(backup)
    }
}

fn refuse_suspect(suspect: Option<String>) -> Result<()> {
    suspect.map_or(Ok(()), |cause| {
        Err(Reason::BackupSuspect
            .error(format!("cannot take a base backup because {cause}; repair the cluster")))
    })
}

/// Returns the last window of the chain's history and schedule.
pub(super) fn newest_window(catalog: &Catalog, chain: &Chain) -> Option<(Window, Vec<Gap>)> {
    let history =
        Histories::of(catalog).get(&chain.header.history)?.of_schedule(Some(&chain.header.schedule))?;
    history.spans().into_iter().rev().find_map(|span| history.window(span))
}
