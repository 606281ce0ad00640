//! Lists and verifies backups. Neither needs a cluster or write access.

use std::path::Path;

use jiff::Timestamp;
use kvorum_core::transfer::{Accepted, AccessNote, BackupInfo, Doubt, Gap, HistorySummary, OpenRole, Window};
use serde::Serialize;

use crate::catalog::Catalog;
use crate::catalog::withheld::{Summary, Withheld};
use crate::error::Result;
use crate::format::role::Role;
use crate::history::{Histories, History};
use crate::legacy::audit;
use crate::progress::Progress;
use crate::restore::plan::Plan;
use crate::restore::withheld::Purpose;
use crate::restore::{Planned, Preview, Selection, preview, served};
use crate::scanner::check_backup;
use crate::store::Store;
use crate::succession::Question;
use crate::{drilled_keys, plaintext, segments};

/// Limits the warning about withheld objects, so that it does not displace the histories.
const WITHHELD_NAMES_MAX: usize = 8;

/// The operator reads only the last 4 kB of its JSON, so the histories and the warnings must stay at the end.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Listing {
    /// Oldest first.
    pub backups: Vec<ListedBackup>,
    pub windows: Vec<ListedWindow>,
    /// The objects that the store did not serve, by the names that `backup delete` takes. The other lists lack them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub withheld: Vec<String>,
    /// Oldest first.
    pub histories: Vec<ListedHistory>,
    /// The objects that cannot be used, the backups from a wrong clock, keys that no drill has used, and plaintext
    /// archives in an encrypted store.
    pub warnings: Vec<String>,
    /// An object was withheld by a transient error, so the next listing may show more.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub transient_failure: bool,
    /// Writers refuse to store plaintext.
    pub requires_encryption: bool,
    /// The store requires encryption or has encrypted objects, listed or not.
    #[serde(skip)]
    pub expects_encryption: bool,
}

#[derive(Debug, Serialize)]
pub struct ListedBackup {
    #[serde(flatten)]
    pub info: BackupInfo,
    /// The snapshot exists and has the recorded size.
    pub intact: bool,
    pub encrypted: bool,
    /// The public keys that it is encrypted to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ListedWindow {
    pub chain: String,
    pub schedule: String,
    #[serde(flatten)]
    pub window: Window,
    pub history: String,
    pub gaps: Vec<Gap>,
    /// The segments and every base backup are encrypted.
    pub encrypted: bool,
    pub segments_encrypted: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ListedHistory {
    #[serde(flatten)]
    pub summary: HistorySummary,
    pub cluster_id: String,
    pub epoch: String,
    /// The IDs of the histories in the store that this one has replaced.
    pub continues: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// The history that is production's if this one is a copy. Set while no role decides that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub may_be_copy_of: Option<String>,
    #[serde(skip)]
    pub open_role: Option<OpenRole>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Verification {
    pub backup: BackupInfo,
    pub segments: usize,
    /// The last revision that was verified.
    pub revision: i64,
    /// When that revision was archived or backed up.
    pub time: Timestamp,
    /// A restore with a bump fits into a `--quota-backend-bytes` of this size. Unknown without decrypting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store_bytes: Option<u64>,
    /// A restore needs a private key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub encrypted: bool,
    /// No private key was given, so nothing was decrypted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ciphertext_only: bool,
    /// Set if only one of the backup and the archive is encrypted. It names the other: `backup` or `archive`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plaintext: Option<&'static str>,
    /// How the restored access rules would differ from those of the point.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessNote>,
    /// Why the restore would refuse, until `--accept` names a risk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub question: Option<String>,
    /// The warnings that the restore would give about the data.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Only the schedule and the history of `selection` apply.
pub async fn list(store: &Store, selection: &Selection, scratch: &Path) -> Result<Listing> {
    let catalog = audit::load_catalog(store, scratch).await?;
    let mut listing = listing(&catalog, selection);
    if let Some(newest) = listing.backups.iter().rfind(|backup| !backup.recipients.is_empty()) {
        let manifest = &catalog.backup(&newest.info.name)?.manifest;
        listing.warnings.extend(drilled_keys::warn_if_undrilled(store, manifest).await);
    }
    listing.requires_encryption = plaintext::is_refused(store).await?;
    listing.expects_encryption |= listing.requires_encryption;
    if listing.expects_encryption {
        listing.warnings.extend(plaintext::warn_of_archivers(&catalog, Timestamp::now()));
    }
    Ok(listing)
}

fn listing(catalog: &Catalog, selection: &Selection) -> Listing {
    let all = Histories::of(catalog);
    let selected = all.iter().filter(|history| selection.history.as_ref().is_none_or(|id| id == history.id));
    let mut selected: Vec<_> =
        selected.filter_map(|history| history.of_schedule(selection.schedule.as_deref())).collect();
    selected.sort_by_cached_key(|history| history.summary().time);

    let mut backups: Vec<_> = selected.iter().flat_map(|history| &history.backups).collect();
    backups.sort_by_key(|backup| backup.time());
    let describe = |history: &History<'_>| {
        let succession = all.succession();
        // A cluster that was replaced or set aside has a question only while it still saves.
        let is_open = |open: &Question<'_>| {
            (open.doubt != Doubt::Replaced || !succession.has_ended(history.id, open.other))
                && !(open.doubt == Doubt::Schedule && succession.acknowledges(open.other, history.id))
        };
        let open_role =
            succession.question(history.id).filter(is_open).map(|open| all.describe((history.id, open)));
        let role = all.get(history.id).and_then(|whole| all.role(whole));
        ListedHistory {
            summary: history.summary(),
            cluster_id: history.timeline().cluster_id,
            epoch: history.timeline().epoch,
            role: match succession.ids().any(|other| succession.is_copy_of(history.id, other)) {
                true => Some(Role::Copy),
                false => role.filter(|_| open_role.is_none()),
            },
            continues: succession
                .ids()
                .filter(|old| succession.has_ended(old, history.id))
                .map(str::to_owned)
                .collect(),
            may_be_copy_of: open_role.as_ref().map(|role| role.original.clone()),
            open_role,
        }
    };
    let baseless =
        catalog.orphans.iter().filter(|orphan| orphan.error.is_none() && orphan.chain.last_revision() > 1);
    let damaged_segments =
        selected.iter().flat_map(|history| &history.chains).flat_map(|chain| &chain.damage);
    let future =
        backups.iter().filter(|backup| backup.info().time.duration_since(backup.time()).as_mins() > 0);
    Listing {
        requires_encryption: false,
        expects_encryption: plaintext::has_ciphertext(catalog),
        windows: selected.iter().flat_map(windows).collect(),
        histories: selected.iter().map(describe).collect(),
        withheld: catalog.withheld.iter().map(Withheld::name).collect(),
        transient_failure: catalog.withheld.iter().any(Withheld::is_transient),
        warnings: (warn_of_withheld(catalog).into_iter())
            .chain(catalog.errors().chain(damaged_segments).map(ToString::to_string))
            .chain(baseless.map(|orphan| format!("chain {} has no base backup", orphan.chain.id)))
            .chain(future.map(|backup| {
                format!(
                    "backup {} has a later time than the store recorded; check the clocks",
                    backup.info().name
                )
            }))
            .collect(),
        backups: (backups.iter())
            .map(|backup| ListedBackup {
                info: backup.info().clone(),
                intact: backup.intact,
                encrypted: backup.manifest.is_encrypted(),
                recipients: backup.manifest.recipients.clone(),
            })
            .collect(),
    }
}

fn warn_of_withheld(catalog: &Catalog) -> Option<String> {
    let found = Summary::of(&catalog.withheld)?;
    let names = Vec::from_iter(catalog.withheld.iter().take(WITHHELD_NAMES_MAX).map(Withheld::name));
    let rest = if names.len() < catalog.withheld.len() { ", and others that `-w json` lists" } else { "" };
    let (clause, names) = (found.describe(), names.join(", "));
    let names = if clause.ends_with(&names) { String::new() } else { format!(" ({names:.400}{rest})") };
    Some(format!("the list may be incomplete, because {clause}{names}: {:.700}", found.first.error.message))
}

fn windows(history: &History<'_>) -> Vec<ListedWindow> {
    let windows = history.spans().into_iter().filter_map(|span| {
        let (window, gaps) = history.window(span)?;
        let (chain, schedule) = (span.chain.id.clone(), span.chain.header.schedule.clone());
        let segments_encrypted = span.chain.header.encryption.is_some();
        let encrypted =
            segments_encrypted && history.bases(span).all(|(base, _)| base.manifest.is_encrypted());
        Some(ListedWindow {
            chain,
            schedule,
            window,
            history: history.id.to_owned(),
            gaps,
            encrypted,
            segments_encrypted,
        })
    });
    windows.collect()
}

/// Reads and checks everything that a restore with the same arguments would read. Without a private key, it checks
/// encrypted objects only against their hashes.
pub async fn verify(
    store: &Store,
    selection: &Selection,
    accepted: &Accepted,
    scratch: &Path,
    progress: &Progress,
) -> Result<Verification> {
    let catalog = &mut audit::load_catalog(store, scratch).await?;
    let plan = served::prepare(store, catalog, selection, Purpose::Restore).await?;
    // This fails in place of a question, because the point that it would verify may be the wrong one.
    accepted.require_all(Planned { store, catalog, selection, plan: &plan }.assess_withheld()?)?;
    let chain = catalog.chain(&plan.chain).filter(|_| !plan.segments.is_empty());
    let plaintext = match (plan.base.is_encrypted(), chain.map(|chain| chain.header.encryption.is_some())) {
        (true, Some(false)) => Some("archive"),
        (false, Some(true)) => Some("backup"),
        _ => None,
    };
    let encrypted = plan.base.is_encrypted() || plaintext.is_some();
    let mut verified = if encrypted && store.keys.identities.is_empty() {
        verify_ciphertext(store, plan, scratch, progress).await?
    } else {
        verify_contents(Planned { store, catalog, selection, plan: &plan }, accepted, scratch, progress)
            .await?
    };
    let warn = |part| {
        format!("the {part} is not encrypted, so anyone who can read the store can read its keys and values")
    };
    verified.warnings.extend(plaintext.map(warn));
    Ok(Verification { encrypted, plaintext, ..verified })
}

async fn verify_contents(
    planned: Planned<'_>,
    accepted: &Accepted,
    scratch: &Path,
    progress: &Progress,
) -> Result<Verification> {
    let Preview { revision, time, store_bytes, access, question, warnings } =
        preview(planned, accepted, scratch, progress).await?;
    Ok(Verification {
        backup: planned.plan.base.info.clone(),
        segments: planned.plan.segments.len(),
        revision,
        time,
        store_bytes: Some(store_bytes),
        encrypted: false,
        ciphertext_only: false,
        plaintext: None,
        access,
        question,
        warnings,
    })
}

async fn verify_ciphertext(
    store: &Store,
    plan: Plan,
    scratch: &Path,
    progress: &Progress,
) -> Result<Verification> {
    check_backup(store, &plan.base, scratch, progress).await?;
    segments::check_stored(store, &plan.chain, &plan.segments, progress).await?;
    let warning = "nothing was decrypted. The encrypted objects match their hashes, but a restore also needs a \
                   private key; set --identity-file to check it";
    Ok(Verification {
        time: plan.segments.last().map_or(plan.base.info.time, |segment| segment.time),
        backup: plan.base.info,
        segments: plan.segments.len(),
        revision: plan.revision,
        store_bytes: None,
        encrypted: true,
        ciphertext_only: true,
        plaintext: None,
        access: None,
        question: None,
        warnings: vec![warning.to_owned()],
    })
}
