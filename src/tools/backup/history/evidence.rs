//! Reads the samples with which a new snapshot is compared.

use std::collections::BTreeMap;
use std::path::Path;

use kvorum_core::transfer::TransferError;

use super::identify::{Candidate, Source};
use super::{Histories, History};
use crate::catalog::withheld::Subject;
use crate::catalog::{Backup, Catalog};
use crate::format::layout::{Sample, Samples};
use crate::format::samples::sample_segment;
use crate::format::segment::Stored;
use crate::progress::silent;
use crate::scanner::scan_backup;
use crate::segments;
use crate::store::Store;

/// More than one, because a segment may have only deletes.
const SEGMENTS_SAMPLED: usize = 3;

/// Returns the samples of each candidate by history ID: those of its newest backup and of the end of its archive.
/// Records the objects that the store withholds.
pub(crate) async fn read_samples(
    store: &Store,
    catalog: &mut Catalog,
    source: &Source<'_>,
    scratch: &Path,
) -> BTreeMap<String, Samples> {
    let histories = Histories::of(catalog);
    let candidates = source.candidates(&histories);
    let mut own =
        candidates.iter().filter(|candidate| candidate.is_same).filter_map(|candidate| candidate.backup);
    // Backups of Kvorum 0.2 must be downloaded, which is needed only until the cluster has one with samples.
    let may_download = !own.any(|backup| backup.manifest.samples.is_some());
    let mut found = BTreeMap::new();
    let mut failures = Vec::new();
    for Candidate { history, backup, is_same, .. } in
        candidates.into_iter().filter(|candidate| !candidate.is_proven)
    {
        let mut samples = match backup {
            Some(Backup { manifest, .. }) if manifest.samples.is_none() && may_download => {
                let scan = scan_backup(store, manifest, None, scratch, &silent()).await;
                let subject = Subject::Snapshot { backup: manifest.info.name.clone() };
                scan.map_err(|error| failures.push((subject, error))).unwrap_or_default().samples
            }
            backup => backup.and_then(|backup| backup.manifest.samples.clone()).unwrap_or_default(),
        };
        if is_same {
            samples.records.extend(sample_archive(store, history, &mut failures).await);
        }
        found.insert(history.id.to_owned(), samples);
    }
    for (subject, error) in failures {
        catalog.classify::<()>(subject, Err(error));
    }
    found
}

async fn sample_archive(
    store: &Store,
    history: &History<'_>,
    failures: &mut Vec<(Subject, TransferError)>,
) -> Vec<Sample> {
    let Some(span) = history.spans().pop() else { return Vec::new() };
    let mut samples = Vec::new();
    for name in span.segments().iter().rev().filter(|name| !name.is_heartbeat()).take(SEGMENTS_SAMPLED) {
        match segments::read_stored(store, &span.chain.id, *name).await {
            Ok(Stored::Plain(segment)) => samples.extend(sample_segment(&segment, None)),
            Ok(Stored::Encrypted(envelope)) => samples.extend(envelope.samples),
            Err(error) => {
                failures.push((Subject::Segment { chain: span.chain.id.clone(), name: *name }, error))
            }
        }
    }
    samples
}
