//! Keeps plaintext out of a store that is meant to be encrypted.
//!
//! Each writer has its own flags, so one of them can lack the recipients. That writer refuses to follow an encrypted
//! backup, unless the user accepts that. It always refuses if the owner has marked the store with the empty object
//! [`REQUIRE_ENCRYPTION`].
//!
//! A listing is enough for both: it shows the mark, and the name of an encrypted snapshot ends with `.age`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::TryStreamExt;
use jiff::{SignedDuration, Timestamp};
use kvorum_core::transfer::{Accepted, FailureReason as Reason, Risk};
use serde::Serialize;

use crate::catalog::withheld::is_withheld;
use crate::catalog::{Backup, Catalog, Chain, Unreadable};
use crate::error::Result;
use crate::format::layout::{POLICY, REQUIRE_ENCRYPTION};
use crate::store::Store;

/// Twice the longest flush interval. A chain that is silent for longer has no archiver.
const ARCHIVER_SILENCE: SignedDuration = SignedDuration::from_hours(2);

/// The result of `backup require-encryption`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct EncryptionPolicy {
    pub requires_encryption: bool,
    pub plaintext_backups: usize,
    pub plaintext_chains: usize,
}

/// Sets or removes the store's mark, and counts the plaintext that it already has.
pub async fn require_encryption(store: &Store, requires_encryption: bool) -> Result<EncryptionPolicy> {
    let catalog = Catalog::load(store).await?;
    match requires_encryption {
        true => store.put(REQUIRE_ENCRYPTION, Bytes::new()).await?,
        false => store.delete([REQUIRE_ENCRYPTION.to_owned()]).await?,
    }
    Ok(EncryptionPolicy {
        requires_encryption,
        plaintext_backups: catalog.backups.iter().filter(|backup| !backup.manifest.is_encrypted()).count()
            + catalog.unread_backups().filter(|entry| !entry.is_encrypted()).count(),
        plaintext_chains: chains(&catalog).filter(|chain| chain.header.encryption.is_none()).count(),
    })
}

pub(crate) async fn is_refused(store: &Store) -> Result<bool> {
    let error = match store.get(REQUIRE_ENCRYPTION).await {
        Err(error) if is_withheld(&error) && !error.reason.is_transient() => error,
        mark => return Ok(mark?.is_some()),
    };
    match store.list(POLICY).try_any(|object| std::future::ready(object.path == REQUIRE_ENCRYPTION)).await {
        // S3 denies the read of a missing object to a client that may not list, so such a client learns nothing.
        Err(unlisted) if [unlisted.reason, error.reason] == [Reason::StoreAccessDenied; 2] => Ok(false),
        is_listed => is_listed,
    }
}

/// Fails if this writer would add plaintext to a store that refuses it.
pub(crate) async fn check_writer(store: &Store) -> Result<()> {
    if store.keys.encrypts() || !is_refused(store).await? {
        return Ok(());
    }
    Err(Reason::InvalidArgument.error(format!(
        "{} requires encryption, but this command would store plaintext; add --encrypt-to, or set \
         spec.store.encryption on Kubernetes. To allow plaintext, run `kvorumctl backup require-encryption --off`",
        store.url
    )))
}

/// Fails if this writer would add plaintext after an encrypted backup. That is the newest of its schedule, or for a manual
/// backup the newest in the store. A first plaintext backup is refused if any schedule's newest is encrypted.
pub(crate) fn check_newest(
    store: &Store,
    catalog: &Catalog,
    schedule: Option<&str>,
    accepted: &Accepted,
) -> Result<()> {
    if store.keys.encrypts() {
        return Ok(());
    }
    let of_schedule = |name: &str| Some((find_newest(catalog, Some(name))?, format!("of schedule {name}")));
    let candidates = match schedule.and_then(of_schedule) {
        Some(own) => vec![own],
        None => {
            let is_first =
                schedule.is_some() || catalog.backups.iter().all(|backup| backup.info().schedule.is_some());
            let schedules = catalog.backups.iter().filter_map(|backup| backup.info().schedule.as_deref());
            let others =
                BTreeSet::from_iter(schedules.filter(|_| is_first)).into_iter().filter_map(of_schedule);
            let newest = find_newest(catalog, None).map(|newest| (newest, "in the store".to_owned()));
            newest.into_iter().chain(others).collect()
        }
    };
    let cause = candidates.into_iter().find_map(|(newest, scope)| match newest {
        Newest::Read(backup) if backup.manifest.is_encrypted() => {
            Some(format!("backup {}, the newest {scope}, is encrypted", backup.info().name))
        }
        Newest::Unread(entry) if entry.is_encrypted() => Some(format!(
            "backup {} is encrypted, and may be the newest {scope} ({:.350})",
            entry.name, entry.error.message
        )),
        Newest::Read(_) | Newest::Unread(_) => None,
    });
    let Some(cause) = cause else { return Ok(()) };
    accepted
        .require(Risk::Plaintext, format!("refusing to store plaintext, because {cause}; add --encrypt-to"))
}

enum Newest<'a> {
    Read(&'a Backup),
    Unread(&'a Unreadable),
}

/// An encrypted backup whose manifest cannot be read counts for every schedule, and wins if the order is unknown.
fn find_newest<'a>(catalog: &'a Catalog, schedule: Option<&str>) -> Option<Newest<'a>> {
    let own = catalog.backups.iter().filter(|backup| schedule.is_none_or(|name| backup.belongs_to(name)));
    let read = own.max_by_key(|backup| backup.time());
    let may_be_newest = |entry: &&Unreadable| match entry.is_encrypted() {
        true => read.is_none_or(|read| entry.may_follow(read.time())),
        false => {
            entry.snapshot.is_some()
                && schedule.is_none_or(|name| entry.may_be_of(name))
                && read.is_none_or(|read| entry.time > read.time())
        }
    };
    let unread = catalog.unread_backups().filter(may_be_newest);
    unread
        .max_by_key(|entry| (entry.time, entry.is_encrypted()))
        .map(Newest::Unread)
        .or(read.map(Newest::Read))
}

/// Returns a warning for each schedule whose archiver may still be writing plaintext.
pub(crate) fn warn_of_archivers(catalog: &Catalog, now: Timestamp) -> Vec<String> {
    let mut recent: Vec<_> =
        chains(catalog).filter(|chain| now.duration_since(chain.end_time()) < ARCHIVER_SILENCE).collect();
    recent.sort_by_cached_key(|chain| chain.end_time());
    let is_replaced = |plain: &Chain| {
        let later = |other: &&&Chain| {
            other.header.schedule == plain.header.schedule && other.header.start_time >= plain.end_time()
        };
        recent.iter().filter(later).any(|other| other.header.encryption.is_some())
    };
    let plain = recent.iter().filter(|chain| chain.header.encryption.is_none() && !is_replaced(chain));
    let last_writes: BTreeMap<_, _> = plain.map(|chain| (&chain.header.schedule, chain.end_time())).collect();
    let warn = |(schedule, time): (&String, Timestamp)| {
        format!(
            "the archive of schedule {schedule:?} is not encrypted, and was last written at {time:.0}; restart its \
             archiver with --encrypt-to now, because it stores plaintext until it finds an encrypted backup, and then exits"
        )
    };
    last_writes.into_iter().map(warn).collect()
}

pub(crate) fn has_ciphertext(catalog: &Catalog) -> bool {
    catalog.backups.iter().any(|backup| backup.manifest.is_encrypted())
        || catalog.unread_backups().any(Unreadable::is_encrypted)
        || chains(catalog).any(|chain| chain.header.encryption.is_some())
}

/// Returns the chains whose header is known, with or without a base.
fn chains(catalog: &Catalog) -> impl Iterator<Item = &Chain> {
    let baseless = catalog.orphans.iter().filter(|orphan| orphan.error.is_none());
    catalog.chains.iter().chain(baseless.map(|orphan| &orphan.chain))
}
