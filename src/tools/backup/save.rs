//! Saves a backup: uploads a snapshot, checks it as a restore would, reads it back, and then writes its manifest.
//!
//! The store is read before the cluster. So if a history in the store is ahead of the cluster, the cluster has gone
//! back, and retention sees no backup that is newer than the one that it protects.
//!
//! The plain snapshot is checked during the upload, and the stored object is then compared with what was sent. So a
//! save needs no private key.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_core::transfer::{Accepted, BackupInfo, FailureReason as Reason, PruneResult, SaveResult};
use kvorum_proto::kvorumpb::Rules;
use kvorum_transfer::ScratchFile;
use serde::Serialize;

use crate::catalog::withheld::is_withheld;
use crate::catalog::{Backup, Catalog, infer};
use crate::download;
use crate::error::Result;
use crate::format::layout::{self, Encryption, Manifest, Samples};
use crate::format::role::Role;
use crate::format::samples::Sampler;
use crate::format::tenants::Table;
use crate::format::{key_digest, tenants};
use crate::history::identify::{Identity, Source};
use crate::history::{Histories, enter, evidence};
use crate::member::{Member, read_tenant_limits};
use crate::pipe::{Reader, pipe};
use crate::progress::{Progress, silent};
use crate::retention::{ACTIVE_CHAIN_AGE, Pruning, Retention, Scope};
use crate::scanner::{Checked, Received, check_backup};
use crate::store::Store;
use crate::succession::Place;
use crate::upload::{discard_snapshot, open_snapshot, upload_snapshot};
use crate::{drilled_keys, plaintext, rules};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// A packed backup from feature level 5, and otherwise etcd's format.
    #[default]
    Auto,
    Etcd,
}

impl Format {
    pub(crate) fn packs(self, member: &Member) -> bool {
        self == Self::Auto && member.has_rules
    }
}

#[derive(Clone, Debug, Default)]
pub struct SaveOptions {
    pub format: Format,
    /// Generated from the time by default.
    pub name: Option<String>,
    pub schedule: Option<String>,
    /// Makes the save idempotent: an existing backup with the same name and ID is the result.
    pub request_id: Option<String>,
    /// Verifies and returns the existing backup of this name, and takes none.
    pub adopt: bool,
    /// The backup is an archive's base for new access rules, tenant limits or recipients. It displaces no scheduled backup.
    pub for_auth_change: bool,
    /// The chain that is waiting for this backup.
    pub first_base_of: Option<String>,
    pub retention: Option<Retention>,
    pub accepted: Accepted,
    /// Set if an operator runs the cluster.
    pub place: Option<Place>,
    /// The IDs of the histories that the user expects beside this cluster's.
    pub acknowledged: BTreeSet<String>,
    /// A role, and the token of the open role that it answers.
    pub answer: Option<(Role, String)>,
    pub scratch_dir: PathBuf,
    /// Gets the warnings that must come before the upload.
    pub warn: Option<fn(&[String])>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Saved {
    #[serde(flatten)]
    pub result: SaveResult,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub encrypted: bool,
    /// The backup started a history because the samples in the store have another digest key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub digest_key_changed: bool,
    /// The store shows no drill with any of the backup's keys.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub undrilled: bool,
    /// These could overflow a termination message.
    #[serde(skip)]
    pub warnings: Vec<String>,
}

pub async fn save(
    client: &Client,
    store: &Store,
    options: SaveOptions,
    progress: &Progress,
) -> Result<Saved> {
    let name = options.name.clone().unwrap_or_else(layout::generate_name);
    let request_id = options.request_id.clone().unwrap_or_else(layout::generate_name);
    let save = Save { client, store, options, progress, name, request_id };
    if save.options.adopt {
        return save.adopt().await;
    }
    plaintext::check_writer(store).await?;
    let mut catalog = match Catalog::load_with_leaderships(store).await {
        Ok(catalog) => catalog,
        // The backup then names no history, and readers infer one.
        Err(error) if error.reason == Reason::StoreAccessDenied => {
            match Catalog::load_only_backups(store).await {
                Err(error) if error.reason == Reason::StoreAccessDenied => {}
                backups => save.check_plaintext(&backups?)?,
            }
            let manifest = save.save_once(None).await?;
            let prune_error = save.options.retention.is_some().then_some(error);
            return Ok(save.report(&manifest, SaveResult { prune_error, ..Default::default() }).await);
        }
        Err(error) => return Err(error),
    };
    save.check_plaintext(&catalog)?;
    let mut made_space = PruneResult::default();
    let manifest = match save.save_once(Some(&mut catalog)).await {
        Err(error) if error.reason == Reason::StoreFull => {
            made_space = save.make_space(catalog.clone()).await.ok_or(error)?;
            catalog = Catalog::load_with_leaderships(store).await?;
            save.save_once(Some(&mut catalog)).await?
        }
        result => result?,
    };
    if catalog.backup(&manifest.info.name).is_err() {
        catalog.backups.push(Backup { manifest: manifest.clone(), intact: true, modified: Timestamp::now() });
    }
    let unrecorded = save.record_succession(&mut catalog, &manifest.info.history).await.err();
    let mut result = save.finish(catalog, &manifest).await;
    if let Some(pruned) = &mut result.pruned {
        pruned.deleted_backups += made_space.deleted_backups;
        pruned.deleted_segments += made_space.deleted_segments;
    }
    let mut saved = save.report(&manifest, result).await;
    saved.warnings.extend(
        unrecorded.map(|error| {
            format!("the cluster's role was not recorded, so the next save tries again: {error}")
        }),
    );
    Ok(saved)
}

struct Save<'a> {
    client: &'a Client,
    store: &'a Store,
    options: SaveOptions,
    progress: &'a Progress,
    name: String,
    request_id: String,
}

impl Save<'_> {
    fn check_plaintext(&self, catalog: &Catalog) -> Result<()> {
        let SaveOptions { schedule, accepted, warn, .. } = &self.options;
        if self.store.keys.encrypts()
            && let Some(warn) = warn
        {
            warn(&plaintext::warn_of_archivers(catalog, Timestamp::now()));
        }
        // A repeated request stores nothing.
        if catalog.backup(&self.name).is_ok() {
            return Ok(());
        }
        plaintext::check_newest(self.store, catalog, schedule.as_deref(), accepted)
    }

    async fn adopt(&self) -> Result<Saved> {
        let catalog = Catalog::load(self.store).await?;
        let manifest = &catalog.backup(&self.name)?.manifest;
        self.verify(manifest).await?;
        self.check_recipients(manifest)?;
        Ok(self.report(manifest, SaveResult { adopted: true, ..Default::default() }).await)
    }

    async fn report(&self, manifest: &Manifest, result: SaveResult) -> Saved {
        let undrilled = drilled_keys::warn_if_undrilled(self.store, manifest).await;
        let key_changed = manifest.digest_key_changed.then(|| {
            format!(
                "backup {} starts a new history, because the store's encrypted backups were written with another \
                 digest key. It replaces the old history. Give all writers of the cluster the same --digest-key-file",
                self.name
            )
        });
        let no_limits = tenants::are_unknown(manifest).then(|| {
            format!(
                "backup {} holds no tenant limits, because they were not listed or are too large; if the cluster has \
                 tenants, keep the output of `kvorumctl tenant list --commands`",
                self.name
            )
        });
        Saved {
            result: SaveResult { backup: manifest.info.clone(), ..result },
            encrypted: manifest.is_encrypted(),
            digest_key_changed: key_changed.is_some(),
            undrilled: undrilled.is_some(),
            warnings: key_changed.into_iter().chain(undrilled).chain(no_limits).collect(),
        }
    }

    async fn verify(&self, manifest: &Manifest) -> Result<()> {
        check_backup(self.store, manifest, &self.options.scratch_dir, self.progress).await
    }

    /// Returns the stored manifest of this request.
    async fn save_once(&self, catalog: Option<&mut Catalog>) -> Result<Manifest> {
        let (store, name, path) = (self.store, &self.name, Manifest::path(&self.name));
        // Some stores deny a read of a missing object, so the listing decides if there is one.
        let existing = match catalog.as_deref().map(|catalog| catalog.backup(name)) {
            Some(Ok(backup)) => Some(Ok(backup.manifest.clone())),
            Some(Err(error)) if is_withheld(&error) => return Err(error),
            Some(Err(error)) => (error.reason != Reason::BackupNotFound).then_some(Err(error)),
            None => match store.get(&path).await {
                // Without a listing, the conditional write of the manifest decides.
                Err(error) if error.reason == Reason::StoreAccessDenied => None,
                stored => stored?.map(|bytes| Manifest::decode(name, &bytes)),
            },
        };
        let is_repeated = existing.is_some();
        let stored = match existing {
            Some(stored) => stored,
            None => self.write_backup(catalog).await.map(|bytes| Manifest::decode(name, &bytes))?,
        };
        let manifest =
            stored.ok().filter(|stored| stored.request_id == self.request_id).ok_or_else(|| {
                Reason::BackupExists
                    .error(format!("backup {name} already exists in {}; choose another name", store.url))
            })?;
        self.check_recipients(&manifest)?;
        if is_repeated {
            self.verify(&manifest).await?;
        }
        Ok(manifest)
    }

    fn check_recipients(&self, existing: &Manifest) -> Result<()> {
        if self.store.keys.encryptor().is_none_or(|own| own.recipients.names().eq(&existing.recipients)) {
            return Ok(());
        }
        Err(Reason::BackupExists.error(format!(
            "backup {} already exists in {}, but is not encrypted to these keys; choose another name",
            self.name, self.store.url
        )))
    }

    /// Returns the manifest that the store has afterwards, which is another if a concurrent save came first.
    async fn write_backup(&self, mut catalog: Option<&mut Catalog>) -> Result<bytes::Bytes> {
        let member = Member::choose(self.client).await?;
        if member.is_etcd() {
            // An unusable directory then costs the cluster no snapshot.
            ScratchFile::create(&self.options.scratch_dir)?;
        }
        let mut manifest = self.new_manifest(&member, self.packs(&member, catalog.as_deref())).await?;
        let source = self.source(&member);
        // Corrupt records would start a new history, so the incarnation decides alone.
        let is_comparable = manifest.info.suspect.is_none() || manifest.incarnation.is_empty();
        let samples = match catalog.as_deref_mut() {
            Some(catalog) if is_comparable => {
                evidence::read_samples(self.store, catalog, &source, &self.options.scratch_dir).await
            }
            _ => BTreeMap::new(),
        };
        let (rules, limits) = read_settings(&member).await;
        let check = self.new_check(&manifest, &samples);
        let sent = upload_snapshot(&member, self.store, &mut manifest, check, self.progress).await?;
        let checked = self.verify_upload(sent.checked, sent.crc, &mut manifest).await;
        let Checked { scan, mut key_digest, .. } = match checked
            .and_then(|found| check_caught_up(found.scan.revision, source.revision).map(|()| found))
        {
            Ok(checked) => checked,
            Err(error) => {
                discard_snapshot(self.store, &manifest).await;
                return Err(error);
            }
        };
        if let Some(catalog) = catalog.as_deref() {
            let Identity { history, continues, distinct_from, digest_key_changed } =
                source.identify(catalog, &Histories::of(catalog), &scan, &samples, Timestamp::now());
            (manifest.info.history, manifest.continues, manifest.distinct_from) =
                (history, continues, distinct_from);
            manifest.digest_key_changed = digest_key_changed;
        }
        (manifest.min_revision, manifest.info.revision) = (scan.revision, scan.revision);
        (manifest.samples, manifest.auth) = (Some(scan.samples), Some(scan.auth));
        manifest.for_auth_change = self.options.for_auth_change;
        manifest.first_base_of.clone_from(&self.options.first_base_of);
        if let Some(Place { owner, site }) = self.options.place.clone() {
            (manifest.owner, manifest.site) = (Some(owner), site);
        }
        manifest.jumps.clone_from(&member.jumps);
        manifest.revisions_lowered = member.is_lowered;
        manifest.saved_by = Some(env!("CARGO_PKG_VERSION").to_owned());
        manifest.leaderships = manifest.leaderships.map(|table| table.up_to(scan.revision));
        (manifest.role, manifest.away_at) = (member.role, member.away_at.clone());
        if let Some(catalog) = catalog.as_deref() {
            enter::enter_backup(catalog, &mut manifest, &source, &self.options.acknowledged);
            // Without this object, a restore takes the rules from the snapshot and the manifest.
            if let Some(rules) = rules.filter(|_| manifest.info.suspect.is_none()) {
                manifest.has_rules =
                    rules::write(self.store, catalog, &manifest.info.history, &rules).await.is_ok();
            }
        }
        if let Some(pending) = sent.digest {
            key_digest = pending.finish(scan.revision).await;
        }
        if let Some(key_digest) = key_digest {
            key_digest::record(&mut manifest, key_digest, &self.store.keys);
        }
        if let Some(limits) = limits {
            limits.record(&mut manifest, &self.store.keys);
        }
        let encoded = layout::encode(&manifest);
        let stored = self.store.put_if_absent(&Manifest::path(&self.name), encoded.clone()).await;
        // After another error the manifest may exist, so the snapshot stays.
        if stored.as_ref().map_or_else(|error| error.reason == Reason::StoreFull, |stored| *stored != encoded)
        {
            discard_snapshot(self.store, &manifest).await;
        }
        stored
    }

    fn source<'a>(&'a self, member: &'a Member) -> Source<'a> {
        Source { place: self.options.place.as_ref(), ..member.as_source() }
    }

    /// Stores the entries that the new manifest has, and the user's answer if its question is still open.
    async fn record_succession(&self, catalog: &mut Catalog, id: &str) -> Result<()> {
        enter::store_entries(self.store, catalog, id, Vec::new()).await?;
        let Some((role, token)) = &self.options.answer else { return Ok(()) };
        let open = Histories::of(catalog).unrelated_to(id).open_role;
        match open.filter(|open| open.token == *token) {
            Some(open) => enter::declare_in(self.store, catalog, &open.history, *role).await.map(drop),
            None => Ok(()),
        }
    }

    /// Kvorum 0.7 would prune the segments after a base that it cannot see. So a schedule keeps etcd's format while its
    /// archiver writes a chain that 0.7 can read.
    fn packs(&self, member: &Member, catalog: Option<&Catalog>) -> bool {
        let chains = catalog.into_iter().flat_map(Catalog::all_chains);
        let own = chains.filter(|chain| Some(&chain.header.schedule) == self.options.schedule.as_ref());
        let has_old_archiver = own.max_by_key(|chain| chain.header.start_time).is_some_and(|chain| {
            !chain.header.packed
                && chain.header.timeline.may_equal(&member.timeline)
                && chain.end_time() > Timestamp::now() - ACTIVE_CHAIN_AGE
        });
        let may_pack = self.options.format.packs(member);
        if may_pack
            && has_old_archiver
            && let Some(warn) = self.options.warn
        {
            warn(&["this backup has etcd's format, because the schedule's archive has had that in the last two hours; for \
                    packed backups, run its archiver with kvorumctl 0.8 and without --format"
                .to_owned()]);
        }
        may_pack && !has_old_archiver
    }

    fn new_check(
        &self,
        manifest: &Manifest,
        expected: &BTreeMap<String, Samples>,
    ) -> impl FnOnce(Reader) -> Result<Received> + use<> {
        let sampler = Sampler::new(expected.values(), &self.store.keys);
        let (path, is_packed, scratch) =
            (manifest.snapshot_path(), manifest.packed, self.options.scratch_dir.clone());
        move |input| Received::read(&path, is_packed, input, sampler, &scratch)
    }

    /// Checks the plain snapshot and the stored object, and records what it found.
    async fn verify_upload(
        &self,
        received: Received,
        sent_crc: u32,
        manifest: &mut Manifest,
    ) -> Result<Checked> {
        let (path, silent) = (manifest.snapshot_path(), silent());
        let (checked, (sha256, crc)) = tokio::try_join!(
            received.finish(&path, &silent),
            download::hash_stored(self.store, manifest, self.progress)
        )?;
        if crc != sent_crc {
            return Err(download::damaged(&path, "the store returned other bytes than were uploaded"));
        }
        manifest.info.snapshot_bytes = checked.plain_bytes;
        manifest.info.sha256 = sha256.or_else(|| checked.checksum.clone()).unwrap_or_default();
        Ok(checked)
    }

    async fn new_manifest(&self, member: &Member, packed: bool) -> Result<Manifest> {
        let (timeline, schedule) = (member.timeline.clone(), self.options.schedule.clone());
        let snapshot = layout::generate_snapshot_file(schedule.as_deref(), &timeline, packed);
        let info = BackupInfo {
            name: self.name.clone(),
            schedule,
            cluster_id: timeline.cluster_id,
            epoch: timeline.epoch,
            suspect: member.find_corruption().await?,
            ..Default::default()
        };
        let request_id = self.request_id.clone();
        let mut manifest = Manifest {
            info,
            snapshot,
            request_id,
            packed,
            incarnation: timeline.incarnation,
            ..Default::default()
        };
        if let Some(encryptor) = self.store.keys.encryptor() {
            manifest.snapshot = layout::encrypted_file(&manifest.snapshot);
            manifest.encryption = Some(Encryption::Age);
            manifest.recipients = encryptor.recipients.names().cloned().collect();
        }
        Ok(manifest)
    }

    /// Applies the retention before the backup. Returns whether another attempt makes sense.
    async fn make_space(&self, mut catalog: Catalog) -> Option<PruneResult> {
        let retention = self.options.retention.as_ref()?;
        let history = self.identify_locally(&mut catalog).await.ok()??;
        let pruned = self.pruning(retention).run(catalog, Scope { history: &history, saved: None }).await;
        Some(pruned.ok()?.result)
    }

    /// Finds the cluster's history from a snapshot that is not uploaded. Returns `None` if it must not prune.
    async fn identify_locally(&self, catalog: &mut Catalog) -> Result<Option<String>> {
        let (member, scratch) = (Member::choose(self.client).await?, &self.options.scratch_dir);
        let source = self.source(&member);
        let mut manifest = self.new_manifest(&member, self.options.format.packs(&member)).await?;
        let samples = evidence::read_samples(self.store, catalog, &source, scratch).await;
        let (_, snapshot) = open_snapshot(&member, &mut manifest, silent()).await?;
        let received = pipe(snapshot, self.new_check(&manifest, &samples)).await?;
        let scan = received.finish(&self.name, self.progress).await?.scan;
        let identity = source.identify(catalog, &Histories::of(catalog), &scan, &samples, Timestamp::now());
        let may_prune = check_own_history(catalog, &identity.history, member.away_at.as_deref()).is_ok();
        Ok((manifest.info.suspect.is_none() && may_prune).then_some(identity.history))
    }

    async fn finish(&self, catalog: Catalog, manifest: &Manifest) -> SaveResult {
        let backup = manifest.info.clone();
        let refusal = check_own_history(&catalog, &backup.history, manifest.away_at.as_deref()).err();
        // The report advises deleting the other histories, and a withheld document may show that they are related.
        let unrelated = Histories::of(&catalog).unrelated_to(&backup.history);
        let is_known = catalog.withheld_documents().is_none_or(|found| !found.first.is_transient());
        let unrelated = is_known.then_some(unrelated);
        let (mut pruned, mut prune_error) = (None, None);
        match self.options.retention.as_ref().filter(|_| backup.suspect.is_none()) {
            Some(_) if refusal.is_some() => prune_error = refusal,
            Some(retention) => {
                let scope = Scope { history: &backup.history, saved: Some(&backup.name) };
                match self.pruning(retention).run(catalog, scope).await {
                    Ok(outcome) => pruned = Some(outcome.result),
                    Err(error) => prune_error = Some(error),
                }
            }
            // Until something is deleted, the same histories are inferred again.
            None => drop(infer::persist(self.store, &catalog).await),
        }
        SaveResult { backup, pruned, prune_error, unrelated, adopted: false }
    }

    fn pruning<'a>(&'a self, retention: &'a Retention) -> Pruning<'a> {
        Pruning { store: self.store, retention, scratch: &self.options.scratch_dir, dry_run: false }
    }
}

/// Returns the rules if the cluster reports them, and the tenant limits if it lists them.
async fn read_settings(member: &Member) -> (Option<Rules>, Option<Table>) {
    if member.has_rules
        && let Ok(response) = rules::ask(&member.client, bytes::Bytes::new()).await
        && rules::is_from(&response, &member.timeline)
        && let Some(rules) = response.rules
    {
        let limits = Table { tenants: rules.tenants.clone() };
        return (Some(rules), Some(limits));
    }
    (None, if member.leaderships.is_some() { read_tenant_limits(&member.client).await } else { None })
}

/// A member that is away from its registered URL may be a clone, so it prunes only a history that it began there.
fn check_own_history(catalog: &Catalog, history: &str, away_at: Option<&str>) -> Result<()> {
    let Some(urls) = away_at else { return Ok(()) };
    let mut backups = catalog.backups.iter().filter(|backup| backup.info().history == history);
    if backups.all(|backup| backup.manifest.away_at.as_deref() == away_at) {
        return Ok(());
    }
    Err(Reason::AmbiguousHistory.error(format!(
        "nothing was pruned, because the member runs at {urls} and not at its registered peer URL, so it may be a \
         clone. Give a clone its own store. If the member has moved, run `kvorumctl member update ID \
         --peer-urls={urls}` with the ID from `kvorumctl member list`; if not, set its --initial-advertise-peer-urls"
    )))
}

/// Behind a load balancer, the snapshot can come from another member than the linearizable read.
fn check_caught_up(snapshot_revision: i64, cluster_revision: i64) -> Result<()> {
    if snapshot_revision >= cluster_revision {
        return Ok(());
    }
    Err(Reason::ClusterUnavailable.error(format!(
        "the member sent a snapshot of revision {snapshot_revision}, but the cluster is at {cluster_revision}; retry \
         when it has caught up"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_from_a_member_that_is_behind_is_refused() {
        assert_eq!(check_caught_up(1, 900).unwrap_err().reason, Reason::ClusterUnavailable);
        assert_eq!((check_caught_up(900, 900), check_caught_up(901, 900)), (Ok(()), Ok(())));
    }
}
