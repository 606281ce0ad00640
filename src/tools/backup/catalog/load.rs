//! Reads a catalog from a store. An unreadable document is recorded as damaged or withheld, and hides nothing else.

use std::collections::BTreeMap;
use std::pin::pin;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use kvorum_core::transfer::{FailureReason as Reason, check_name};

use super::withheld::{Subject, Withheld, is_withheld};
use super::{Backup, Catalog, Chain, Orphan, Unreadable, infer};
use crate::error::Result;
use crate::format::entry::{Entry, SUCCESSION, Verb};
use crate::format::layout::{self, AuthVersion, ChainHeader, DOCUMENT_BYTES_MAX, Manifest, SegmentName};
use crate::format::role::{Declaration, Role};
use crate::format::rules::{RULES, RulesName};
use crate::format::segment::Stored;
use crate::store::{Object, Store};

const CONCURRENT_READS: usize = 16;

/// The last two segments can be heartbeats, which the archiver keeps replacing.
const LAST_SEGMENTS_TRIED: usize = 3;

impl Chain {
    /// Returns the segment that has them if the store withholds it.
    pub(crate) async fn read_leaderships(&mut self, store: &Store) -> Option<Withheld> {
        let mut names = self.segments.clone();
        names.sort_unstable_by_key(|name| (name.last, name.time));
        for name in names.into_iter().rev().take(LAST_SEGMENTS_TRIED) {
            let Some(bytes) = store.get(&name.path(&self.id)).await.transpose() else { continue };
            match bytes.and_then(|bytes| Stored::decode(&self.id, name, &bytes)) {
                Ok(stored) => {
                    self.leaderships = stored.witness().leaderships;
                    break;
                }
                Err(error) if is_withheld(&error) => {
                    return Some(Withheld {
                        subject: Subject::Segment { chain: self.id.clone(), name },
                        error,
                    });
                }
                Err(error) => self.damage = Some(error),
            }
        }
        None
    }
}

impl Catalog {
    /// Also reads the end of each chain that can have leadership IDs.
    pub(crate) async fn load_with_leaderships(store: &Store) -> Result<Catalog> {
        let mut catalog = Catalog::load(store).await?;
        for chain in catalog.chains.iter_mut().filter(|chain| !chain.header.timeline.epoch.is_empty()) {
            catalog.withheld.extend(chain.read_leaderships(store).await);
        }
        Ok(catalog)
    }

    /// Reads only the backups, and infers no histories.
    pub(crate) async fn load_only_backups(store: &Store) -> Result<Catalog> {
        let mut catalog = Catalog::default();
        catalog.load_backups(store).await?;
        Ok(catalog)
    }

    /// Fails only if a listing does.
    pub(crate) async fn load(store: &Store) -> Result<Catalog> {
        let mut catalog = Catalog::load_only_backups(store).await?;
        catalog.load_chains(store).await?;
        // These follow the backups and segments, because a writer stores the rules before either.
        catalog.load_rules(store).await?;
        catalog.load_entries(store).await?;
        // This comes last, because retention stores the assignments before it deletes anything.
        catalog.load_assignments(store).await?;
        infer::assign_histories(&mut catalog);
        Ok(catalog)
    }

    pub(crate) async fn load_rules(&mut self, store: &Store) -> Result<()> {
        let objects: Vec<Object> = store.list(RULES).try_collect().await?;
        let named =
            objects.iter().filter_map(|object| Some((RulesName::parse(&object.path)?, object.modified)));
        self.rules = named.collect();
        Ok(())
    }

    async fn load_entries(&mut self, store: &Store) -> Result<()> {
        let objects: Vec<Object> = store.list(SUCCESSION).try_collect().await?;
        self.entries =
            objects.iter().filter_map(|object| Entry::parse(object.path.split_once('/')?.1)).collect();
        Ok(())
    }

    async fn load_backups(&mut self, store: &Store) -> Result<()> {
        let mut directories = BTreeMap::<String, BTreeMap<String, Object>>::new();
        let mut objects = pin!(store.list(layout::BACKUPS));
        while let Some(object) = objects.try_next().await? {
            if let Some((name, file)) = split_path(&object.path) {
                directories.entry(name.to_owned()).or_default().insert(file.to_owned(), object);
            }
        }
        let reads = stream::iter(directories).map(|(name, mut files)| async move {
            let document = match files.remove(layout::MANIFEST_FILE) {
                Some(object) => read_document(store, &object).await.map(|bytes| (bytes, object.modified)),
                None => None,
            };
            (name, files, document)
        });
        let mut reads = pin!(reads.buffered(CONCURRENT_READS));
        while let Some((name, mut files, document)) = reads.next().await {
            match document
                .map(|(bytes, time)| (bytes.and_then(|bytes| Manifest::decode(&name, &bytes)), time))
            {
                Some((Ok(manifest), modified)) => {
                    let size = files.remove(&manifest.snapshot).map(|snapshot| snapshot.size);
                    self.backups.push(Backup {
                        intact: size == Some(manifest.info.size_bytes),
                        manifest,
                        modified,
                    });
                }
                Some((Err(error), modified)) => {
                    // Each attempt has its own snapshot, and an encrypted one must not go unnoticed.
                    let snapshots = files.into_iter().filter(|(file, _)| layout::is_snapshot(file));
                    let snapshot = snapshots
                        .max_by_key(|(file, object)| (layout::is_encrypted_file(file), object.modified));
                    let time = snapshot.as_ref().map_or(modified, |(_, object)| object.modified);
                    self.add_unreadable(Unreadable {
                        name,
                        time,
                        snapshot: snapshot.map(|(file, _)| file),
                        error,
                    });
                    continue;
                }
                None => {}
            }
            self.unreferenced.extend(files.into_values().map(|file| (file.path, file.modified)));
        }
        self.backups.sort_by_key(Backup::time);
        Ok(())
    }

    fn add_unreadable(&mut self, entry: Unreadable) {
        if is_withheld(&entry.error) {
            self.withhold(Withheld { error: entry.error.clone(), subject: Subject::Manifest(entry.into()) });
        } else {
            self.unreadable.push(entry);
        }
    }

    async fn load_chains(&mut self, store: &Store) -> Result<()> {
        let mut directories = BTreeMap::<String, (Option<Object>, Chain)>::new();
        let mut objects = pin!(store.list(layout::ARCHIVE));
        while let Some(object) = objects.try_next().await? {
            let Some((id, file)) = split_path(&object.path) else { continue };
            if !directories.contains_key(id) {
                directories.insert(id.to_owned(), (None, Chain::new(id.to_owned(), ChainHeader::default())));
            }
            let Some((header, chain)) = directories.get_mut(id) else { continue };
            chain.segments.extend(SegmentName::parse(file));
            chain.gaps.extend(layout::parse_gap(file));
            chain.auth.extend(AuthVersion::parse(file));
            if file == layout::CHAIN_FILE {
                *header = Some(object);
            } else if layout::parse_history_marker(file).is_some() {
                chain.history_marker = Some(object.path);
            }
        }
        let reads = stream::iter(directories.into_values()).map(|(header, chain)| async move {
            (async { read_document(store, &header?).await }.await, chain)
        });
        let mut reads = pin!(reads.buffered(CONCURRENT_READS));
        while let Some((document, chain)) = reads.next().await {
            self.add_chain(chain, document);
        }
        Ok(())
    }

    fn add_chain(&mut self, mut chain: Chain, document: Option<Result<Bytes>>) {
        let path = ChainHeader::path(&chain.id);
        chain.segments.sort_unstable();
        chain.gaps.sort_unstable();
        chain.auth.sort_unstable();
        let header = match document {
            Some(bytes) => bytes.and_then(|bytes| layout::decode::<ChainHeader>(&path, &bytes)),
            None if chain.segments.is_empty() => return,
            None => Err(Reason::BackupCorrupt
                .error(format!("{path} is missing, so the history of the chain's segments is unknown"))),
        };
        let marked = chain.history_marker.as_deref().and_then(layout::parse_history_marker);
        let header = header.map(|header| match marked.filter(|_| header.awaits_base) {
            Some(history) => ChainHeader { history: history.to_owned(), awaits_base: false, ..header },
            None => header,
        });
        match header {
            Ok(header) if header.awaits_base => match self.find_first_base(&chain) {
                Some(base) => {
                    let header =
                        ChainHeader { history: base.info().history.clone(), awaits_base: false, ..header };
                    self.chains.push(Chain { header, has_history_of_base: true, ..chain });
                }
                None => self.orphans.push(Orphan { chain: Chain { header, ..chain }, error: None }),
            },
            Ok(header) => self.chains.push(Chain { header, ..chain }),
            Err(error) if is_withheld(&error) => {
                self.withhold(Withheld { subject: Subject::Header(chain.into()), error });
            }
            Err(error) => self.orphans.push(Orphan { chain, error: Some(error) }),
        }
    }

    /// Returns the chain's first base, if the capture has followed the cluster from before that snapshot until after it.
    fn find_first_base(&self, chain: &Chain) -> Option<&Backup> {
        self.backups.iter().rfind(|base| {
            let info = base.info();
            base.manifest.first_base_of.as_ref() == Some(&chain.id)
                && base.is_good()
                && !info.history.is_empty()
                && chain
                    .segments
                    .iter()
                    .any(|segment| segment.last >= info.revision && segment.time >= info.time)
        })
    }

    /// Without one of these documents, the histories that it assigns are inferred again.
    async fn load_assignments(&mut self, store: &Store) -> Result<()> {
        let objects: Vec<Object> = store.list(layout::HISTORIES).try_collect().await?;
        for object in objects {
            let Some(bytes) = read_document(store, &object).await else { continue };
            if let Some(history) = Declaration::history_of(&object.path) {
                match bytes.and_then(|bytes| layout::decode::<Declaration>(&object.path, &bytes)) {
                    Err(error) if is_withheld(&error) => {
                        let subject = Subject::Declaration { history: history.to_owned() };
                        self.withhold(Withheld { subject, error });
                    }
                    Err(_)
                        if self
                            .entries
                            .iter()
                            .any(|entry| entry.verb == Verb::Adopts && entry.history == history) => {}
                    // Without its entries, a damaged one counts as a copy, which prunes nothing else.
                    read => {
                        self.roles.insert(history.to_owned(), read.map_or(Role::Copy, |read| read.role));
                    }
                }
                continue;
            }
            let read = bytes.and_then(|bytes| layout::decode(&object.path, &bytes));
            if let Some(assignments) = self.classify(Subject::Assignments { path: object.path.clone() }, read)
            {
                self.assignments.insert(object.path, assignments);
            }
        }
        Ok(())
    }
}

/// Returns the last two parts of `TOP/DIRECTORY/FILE`.
fn split_path(path: &str) -> Option<(&str, &str)> {
    let (directory, file) = path.split_once('/')?.1.split_once('/')?;
    check_name(directory).and(check_name(file)).is_ok().then_some((directory, file))
}

/// Returns `None` if the object was deleted after the listing.
async fn read_document(store: &Store, object: &Object) -> Option<Result<Bytes>> {
    if object.size > DOCUMENT_BYTES_MAX {
        let message = format!("{} is not valid: it has {} bytes", object.path, object.size);
        return Some(Err(Reason::BackupCorrupt.error(message)));
    }
    store.get(&object.path).await.transpose()
}
