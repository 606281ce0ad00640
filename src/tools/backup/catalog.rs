//! The contents of a store, and the recoverable windows that follow from them.
//!
//! There is no index to keep consistent: the catalog is built from a listing and the JSON documents.

use std::collections::BTreeMap;
use std::pin::pin;

use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use kvorum_core::transfer::{BackupInfo, FailureReason as Reason, TransferError, Window, check_name};

use crate::layout::{self, ChainHeader, Manifest, SegmentName};
use crate::store::Object;
use crate::{Result, Store};

const CONCURRENT_READS: usize = 16;
/// A larger object is not one of our documents.
const DOCUMENT_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    /// Oldest first.
    pub backups: Vec<Backup>,
    pub chains: Vec<Chain>,
    pub unreadable: Vec<Unreadable>,
    /// The objects in backup directories that no manifest refers to, with their modification times.
    pub unreferenced: Vec<(String, Timestamp)>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Backup {
    pub manifest: Manifest,
    /// The snapshot exists and has the recorded size.
    pub intact: bool,
}

impl Backup {
    pub(crate) fn info(&self) -> &BackupInfo {
        &self.manifest.info
    }

    pub(crate) fn belongs_to(&self, schedule: &str) -> bool {
        self.info().schedule.as_deref() == Some(schedule)
    }
}

/// A backup or chain whose document is damaged or from a newer release.
#[derive(Clone, Debug)]
pub(crate) struct Unreadable {
    pub name: String,
    pub time: Timestamp,
    pub error: TransferError,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Chain {
    pub id: String,
    pub header: ChainHeader,
    /// Sorted. The segments of concurrent archivers overlap.
    pub segments: Vec<SegmentName>,
}

impl Chain {
    pub(crate) fn end_time(&self) -> Timestamp {
        self.segments.iter().map(|segment| segment.time).max().unwrap_or(self.header.start_time)
    }

    pub(crate) fn last_segment(&self) -> Option<SegmentName> {
        self.segments.iter().copied().max_by_key(|segment| (segment.last, segment.time))
    }

    /// Returns the runs of consecutive revisions. There are several only if segments were lost.
    pub(crate) fn spans(&self) -> Vec<Span<'_>> {
        let mut spans: Vec<Span<'_>> = Vec::new();
        for &SegmentName { after, last, time } in &self.segments {
            match spans.last_mut().filter(|span| after <= span.last) {
                Some(span) => (span.last, span.end_time) = (span.last.max(last), span.end_time.max(time)),
                None => spans.push(Span { chain: self, after, last, end_time: time }),
            }
        }
        spans
    }
}

/// The revisions `after + 1` to `last` of a chain, all of which are in the store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span<'a> {
    pub chain: &'a Chain,
    pub after: i64,
    pub last: i64,
    pub end_time: Timestamp,
}

impl Span<'_> {
    /// Compares times too, because a cluster that is recreated with the same flags has the same ID and epoch.
    pub(crate) fn shares_history(&self, backup: &BackupInfo) -> bool {
        let ChainHeader { timeline, start_time, .. } = &self.chain.header;
        (&backup.cluster_id, &backup.epoch) == (&timeline.cluster_id, &timeline.epoch)
            && (*start_time..=self.end_time).contains(&backup.time)
    }

    /// Returns what can be restored by replaying this span onto `base`.
    pub(crate) fn window_from(&self, base: &Backup) -> Option<Window> {
        let info = base.info();
        let is_within = self.after <= base.manifest.min_revision && info.revision <= self.last;
        (base.intact && is_within && self.shares_history(info)).then_some(Window {
            start_revision: info.revision,
            start_time: info.time,
            end_revision: self.last,
            end_time: self.end_time,
        })
    }
}

impl Catalog {
    pub(crate) async fn load(store: &Store) -> Result<Catalog> {
        let mut catalog = Self::load_backups(store).await?;
        catalog.load_chains(store).await?;
        Ok(catalog)
    }

    /// Skips the archive, whose listing can be long.
    pub(crate) async fn load_backups(store: &Store) -> Result<Catalog> {
        let mut directories = BTreeMap::<String, BTreeMap<String, Object>>::new();
        let mut objects = pin!(store.list(layout::BACKUPS));
        while let Some(object) = objects.try_next().await? {
            if let Some((name, file)) = split_path(&object.path) {
                directories.entry(name.to_owned()).or_default().insert(file.to_owned(), object);
            }
        }
        let reads = stream::iter(directories).map(|(name, mut files)| async move {
            read_document(store, files.remove(layout::MANIFEST_FILE))
                .await
                .map(|document| (name, files, document))
        });
        let (mut catalog, mut reads) = (Catalog::default(), pin!(reads.buffered(CONCURRENT_READS)));
        while let Some((name, mut files, document)) = reads.try_next().await? {
            match document.map(|(bytes, time)| (Manifest::decode(&name, &bytes), time)) {
                Some((Ok(manifest), _)) => {
                    let size = files.remove(&manifest.snapshot).map(|snapshot| snapshot.size);
                    catalog.backups.push(Backup { intact: size == Some(manifest.info.size_bytes), manifest });
                }
                Some((Err(error), time)) => {
                    catalog.unreadable.push(Unreadable { name, time, error });
                    continue;
                }
                None => {}
            }
            catalog.unreferenced.extend(files.into_values().map(|file| (file.path, file.modified)));
        }
        catalog.backups.sort_by_key(|backup| backup.info().time);
        Ok(catalog)
    }

    async fn load_chains(&mut self, store: &Store) -> Result<()> {
        let mut directories = BTreeMap::<String, (Option<Object>, Vec<SegmentName>)>::new();
        let mut objects = pin!(store.list(layout::ARCHIVE));
        while let Some(object) = objects.try_next().await? {
            let Some((id, file)) = split_path(&object.path) else { continue };
            let (header, segments) = directories.entry(id.to_owned()).or_default();
            segments.extend(SegmentName::parse(file));
            if file == layout::CHAIN_FILE {
                *header = Some(object);
            }
        }
        for (id, (header, mut segments)) in directories {
            let Some((bytes, modified)) = read_document(store, header).await? else { continue };
            segments.sort_unstable();
            match layout::decode(&ChainHeader::path(&id), &bytes) {
                Ok(header) => self.chains.push(Chain { id, header, segments }),
                Err(error) => {
                    let time = segments.last().map_or(modified, |segment| segment.time);
                    self.unreadable.push(Unreadable { name: id, time, error });
                }
            }
        }
        Ok(())
    }

    /// Drops the manual backups, and the backups and chains of other schedules.
    pub(crate) fn restrict_to(mut self, schedule: Option<&str>) -> Catalog {
        if let Some(schedule) = schedule {
            self.backups.retain(|backup| backup.belongs_to(schedule));
            self.chains.retain(|chain| chain.header.schedule == schedule);
        }
        self
    }

    /// Returns the spans of all chains. The one that ends last comes last.
    pub(crate) fn spans(&self) -> Vec<Span<'_>> {
        let mut spans: Vec<_> = self.chains.iter().flat_map(Chain::spans).collect();
        spans.sort_by_key(|span| span.end_time);
        spans
    }

    /// Returns the base backups of a span, oldest first. Only those of its schedule count, because retention
    /// keeps segments for no others.
    pub(crate) fn bases<'a>(
        &'a self,
        span: Span<'a>,
    ) -> impl DoubleEndedIterator<Item = (&'a Backup, Window)> {
        let own = self.backups.iter().filter(move |backup| backup.belongs_to(&span.chain.header.schedule));
        own.filter_map(move |backup| Some((backup, span.window_from(backup)?)))
    }

    pub(crate) fn windows(&self) -> Vec<(&Chain, Window)> {
        self.spans().into_iter().filter_map(|span| Some((span.chain, self.bases(span).next()?.1))).collect()
    }

    pub(crate) fn highest_revision(&self) -> i64 {
        let archived = self.chains.iter().filter_map(Chain::last_segment).map(|segment| segment.last);
        self.backups.iter().map(|backup| backup.info().revision).chain(archived).max().unwrap_or(0)
    }

    /// Returns the named backup, or else the newest.
    pub(crate) fn backup(&self, name: Option<&str>) -> Result<&Backup> {
        let found = self.backups.iter().rfind(|backup| name.is_none_or(|name| backup.info().name == name));
        let Some(name) = name else {
            self.check_readable_after(found.map_or(Timestamp::MIN, |backup| backup.info().time))?;
            let message = "the store has no backups; check its URL and the schedule";
            return found.ok_or_else(|| Reason::BackupNotFound.error(message));
        };
        found.ok_or_else(|| match self.unreadable.iter().find(|entry| entry.name == name) {
            Some(entry) => entry.error.clone(),
            None => Reason::BackupNotFound
                .error(format!("the store has no backup {name:?}; `kvorumctl backup list` shows the names")),
        })
    }

    /// Keeps a request for the latest data from silently falling back to older data.
    pub(crate) fn check_readable_after(&self, time: Timestamp) -> Result<()> {
        // Modification times have whole seconds.
        match self.unreadable.iter().find(|entry| entry.time.as_second() >= time.as_second()) {
            Some(Unreadable { error, .. }) => Err(error
                .reason
                .error(format!("{error}. It may be the newest data; name a backup to skip it"))),
            None => Ok(()),
        }
    }
}

/// Returns the last two parts of `TOP/DIRECTORY/FILE`.
fn split_path(path: &str) -> Option<(&str, &str)> {
    let (directory, file) = path.split_once('/')?.1.split_once('/')?;
    check_name(directory).and(check_name(file)).is_ok().then_some((directory, file))
}

async fn read_document(store: &Store, object: Option<Object>) -> Result<Option<(bytes::Bytes, Timestamp)>> {
    let Some(object) = object.filter(|object| object.size <= DOCUMENT_BYTES_MAX) else { return Ok(None) };
    Ok(store.get(&object.path).await?.map(|bytes| (bytes, object.modified)))
}
