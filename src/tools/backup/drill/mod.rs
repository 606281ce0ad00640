//! A restore drill: proves that the store's latest point restores to the keys that the cluster had.
//!
//! It finds the latest `point` of the live cluster's history, reads the cluster's digest at that revision, restores
//! the point into a `throwaway` member with the cluster's `limits`, and compares that member's digest. It then reads
//! the `window` of older segments, which the restore did not need. A drill that cannot do all of this fails. It never
//! writes to the cluster, and to the store only which keys it has decrypted with.

mod limits;
mod point;
mod throwaway;
mod window;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_core::transfer::{Accepted, DrillResult, FailureReason as Reason, KeyDigest, RestoreResult, Risk};
use serde::Serialize;
use tokio::time::sleep;

use limits::Limits;
pub use point::Freshness;
use point::Point;
use throwaway::Throwaway;

use crate::catalog::Catalog;
use crate::encryption::Identities;
use crate::error::Result;
use crate::format::key_digest::Hasher;
use crate::format::layout::key_id;
use crate::legacy::audit;
use crate::member::Member;
use crate::progress::Progress;
use crate::restore::{Bump, Planned, RestoreOptions, RestoreSource, is_tenant_warning, restore_plan};
use crate::store::{Store, StoreConfig};
use crate::{digest, drilled_keys};

/// Retention and compaction can each remove what a drill is reading.
const ATTEMPTS: usize = 3;
const POLL_INTERVAL_MIN: Duration = Duration::from_secs(1);
const POLLS_MAX: u32 = 30;

pub struct DrillOptions {
    pub store: StoreConfig,
    pub schedule: Option<String>,
    pub freshness: Freshness,
    /// Also reads the segments that only earlier points need.
    pub check_archive: bool,
    /// The `kvorum` program.
    pub server_binary: PathBuf,
    pub scratch_dir: PathBuf,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Drilled {
    #[serde(flatten)]
    pub result: DrillResult,
    /// The base backup was encrypted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub decrypted: bool,
    /// The IDs of the base's recipients whose private keys the drill had.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub decrypted_with: Vec<String>,
    #[serde(skip)]
    pub warnings: Vec<String>,
}

pub async fn drill(cluster: &Client, options: &DrillOptions, progress: &Progress) -> Result<Drilled> {
    let drill = Drill { cluster, store: options.store.open()?, options, progress };
    for _ in 1..ATTEMPTS {
        let located = drill.wait_for_point().await?;
        match drill.check(&located).await {
            Err(error) if drill.lost_race(&located, error.reason).await => {}
            result => return result,
        }
    }
    drill.check(&drill.wait_for_point().await?).await
}

struct Drill<'a> {
    cluster: &'a Client,
    store: Store,
    options: &'a DrillOptions,
    progress: &'a Progress,
}

/// A point, with the states of the store and the cluster from which it was chosen.
struct Located {
    catalog: Catalog,
    listing_time: Duration,
    member: Member,
    point: Point,
}

/// The restore into the throwaway member.
struct Restored {
    result: RestoreResult,
    digest: KeyDigest,
    /// The time until the member served the keys.
    elapsed: Duration,
    /// The refusal that a real restore would have given.
    question: Option<String>,
}

impl Drill<'_> {
    /// Gives a running archiver time to store the revision that the cluster has now.
    async fn wait_for_point(&self) -> Result<Located> {
        let DrillOptions { schedule, freshness, scratch_dir, .. } = self.options;
        let (started, wait) = (Instant::now(), freshness.wait());
        let start_revision = Member::choose(self.cluster).await?.position.revision;
        loop {
            // The store is read first, so a history that is ahead of the cluster is not the cluster's.
            let listing_started = Instant::now();
            let catalog = audit::load_catalog(&self.store, scratch_dir).await?;
            let listing_time = listing_started.elapsed();
            let member = Member::choose(self.cluster).await?;
            let point = point::latest(&catalog, schedule.as_deref(), &member.as_source())
                .and_then(|point| freshness.check(&point, start_revision, Timestamp::now()).map(|()| point));
            match point {
                Ok(point) => return Ok(Located { catalog, listing_time, member, point }),
                Err(error) if started.elapsed() < wait && point::may_appear(&catalog, error.reason) => {
                    sleep((wait / POLLS_MAX).max(listing_time).max(POLL_INTERVAL_MIN)).await;
                }
                Err(error) => return Err(catalog.explain(error)),
            }
        }
    }

    async fn check(&self, located: &Located) -> Result<Drilled> {
        let Located { catalog, member, point, .. } = located;
        let identities = &self.store.keys.identities;
        point.plan.base.check_decryptable(identities)?;
        // This comes first, because the cluster may compact the revision during a long restore.
        let (expected, recorded) = reference(member, point, identities).await?;
        let Restored { result: restored, digest: actual, elapsed, question } =
            self.restore(located, recorded).await?;
        compare(point, &expected, &restored, &actual)?;
        let mut segments = point.plan.segments.len();
        if self.options.check_archive {
            segments += window::check(&self.store, catalog, point, self.progress).await?;
        }
        let result = DrillResult {
            history: restored.history,
            backup: restored.source,
            revision: point.plan.revision,
            time: point.time,
            cluster_revision: member.position.revision,
            digest: actual,
            recorded_reference: recorded,
            segments: segments as u64,
            restore_milliseconds: (located.listing_time + elapsed).as_millis() as u64,
            question: point
                .question
                .clone()
                .into_iter()
                .chain(question)
                .reduce(|first, next| first + ". Also, " + &next),
        };
        let mut drilled = self.record_keys(result, &point.plan.base.recipients).await;
        drilled.warnings.extend_from_slice(&point.warnings);
        drilled.warnings.extend(restored.warnings.into_iter().filter(|text| is_tenant_warning(text)));
        Ok(drilled)
    }

    /// A drill needs only read access, so a store that refuses the record does not fail it.
    async fn record_keys(&self, result: DrillResult, recipients: &[String]) -> Drilled {
        let used = self.store.keys.identities.matching(recipients);
        let decrypted_with: Vec<_> = used.into_iter().map(|recipient| key_id(recipient)).collect();
        let refusal = drilled_keys::record(&self.store, &decrypted_with).await.err();
        let warnings = refusal.map(|error| {
            format!("the drill could not record its key, so `backup save` may keep warning: {error}")
        });
        Drilled {
            result,
            decrypted: !decrypted_with.is_empty(),
            decrypted_with,
            warnings: Vec::from_iter(warnings),
        }
    }

    /// The digest is of the kind that the manifest has if the reference `is_recorded`.
    async fn restore(&self, located: &Located, is_recorded: bool) -> Result<Restored> {
        let DrillOptions { store, server_binary, scratch_dir, .. } = self.options;
        let Located { catalog, member, point, .. } = located;
        let source = RestoreSource::Backups { store: store.clone(), selection: point.selection.clone() };
        let mut options = RestoreOptions {
            is_repeatable: false,
            replaced_cluster_id: None,
            source,
            role: None,
            accepted: Accepted::default(),
            bump: Bump::default(),
            above_revision: 0,
            above_time: None,
            is_operator: false,
            scratch_dir: scratch_dir.clone(),
        };
        let planned = Planned { store: &self.store, catalog, selection: &point.selection, plan: &point.plan };
        let limits = Limits::read(&member.client).await?;
        let started = Instant::now();
        let work = async |client: &Client| {
            let mut question = None;
            let restored = match restore_plan(client, &options, planned, self.progress).await {
                // The member serves no client, so the drill takes every risk and reports the refusal.
                Err(refusal) if refusal.reason == Reason::ConfirmationRequired => {
                    question = Some(refusal.message);
                    options.accepted = Accepted::from_iter(Risk::OF_RESTORE);
                    restore_plan(client, &options, planned, self.progress).await?
                }
                result => result?,
            };
            let elapsed = started.elapsed();
            // Leases have started to expire, so later revisions may lack keys.
            let hasher = if is_recorded { Hasher::of(&point.plan.base) } else { Hasher::ordered() };
            let digest = digest::read(client, restored.revision, hasher).await?;
            let digest =
                digest.ok_or_else(|| Reason::ClusterUnavailable.error("it compacted its revision"))?;
            Ok(Restored { result: restored, digest, elapsed, question })
        };
        Throwaway::start(server_binary, scratch_dir, limits).await?.run(work).await
    }

    /// Returns whether a compaction or the retention may have caused a failure, so that a new point would do better.
    async fn lost_race(&self, located: &Located, reason: Reason) -> bool {
        match reason {
            Reason::ReferenceUnavailable => !located.point.plan.chain.is_empty(),
            // Retention deletes manifests before snapshots and segments.
            Reason::BackupCorrupt | Reason::BackupNotFound => {
                Catalog::load(&self.store).await.is_ok_and(|now| {
                    let is_gone = |name: &str| {
                        now.backup(name).is_err_and(|error| error.reason == Reason::BackupNotFound)
                    };
                    located.catalog.backups.iter().any(|backup| is_gone(&backup.info().name))
                })
            }
            _ => false,
        }
    }
}

/// Returns the cluster's digest at the point's revision, and whether it was recorded with the backup.
async fn reference(member: &Member, point: &Point, identities: &Identities) -> Result<(KeyDigest, bool)> {
    if let Some(cause) = member.find_corruption().await? {
        return Err(Reason::ReferenceUnavailable
            .error(format!("cannot compare with the cluster because {cause}; repair the cluster")));
    }
    if let Some(digest) = digest::read(&member.client, point.plan.revision, Hasher::ordered()).await? {
        return Ok((digest, false));
    }
    let recorded = point.recorded_digest(&member.timeline, identities)?.ok_or_else(|| {
        Reason::ReferenceUnavailable.error(format!(
            "cannot compare revision {}: the cluster has compacted it, and no backup recorded its digest; take a \
             backup and run the drill again",
            point.plan.revision
        ))
    })?;
    Ok((recorded, true))
}

fn compare(point: &Point, expected: &KeyDigest, restored: &RestoreResult, actual: &KeyDigest) -> Result<()> {
    let (name, revision) = (&point.plan.base.info.name, point.plan.revision);
    // Kvorum 0.2 recorded only bounds for the revision of etcd's snapshots.
    if restored.restored_revision != revision {
        return Err(Reason::ReferenceUnavailable.error(format!(
            "backup {name} has revision {} instead of {revision}; take a backup and run the drill again",
            restored.restored_revision
        )));
    }
    if actual == expected {
        return Ok(());
    }
    Err(Reason::DigestMismatch.error(format!(
        "revision {revision}, restored from backup {name} and {} archive segments, has {} keys with digest {:.16}, \
         but the cluster had {} keys with digest {:.16}; keep the store as it is and take a new backup",
        point.plan.segments.len(),
        actual.keys,
        actual.sha256,
        expected.keys,
        expected.sha256
    )))
}
