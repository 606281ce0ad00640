//! Finds the last revision before a deletion began.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_core::transfer::FailureReason as Reason;

use super::{Object, namespace_key};
use crate::{Keys, Kind, Past, Point, Result, Revisions, Version};

pub(super) fn one_key(name: &[u8]) -> Keys {
    Keys { name: name.to_vec(), is_prefix: false }
}

/// Kubernetes would delete whatever returns to a namespace that is terminating.
pub(crate) async fn check_not_terminating(past: &mut Past, prefix: &[u8], namespace: &str) -> Result<()> {
    let key = one_key(&namespace_key(prefix, namespace));
    let state = past.state(&key, Point::Now).await?;
    let Some(version) = state.get(&key.name) else { return Ok(()) };
    match Object::parse(&state.value(version)?) {
        Some(Object { is_marked: true, .. }) => {
            return Err(Reason::InvalidArgument.error(format!(
                "namespace {namespace} is still terminating, so Kubernetes would delete its objects again; nothing was \
                 written. Wait until it is gone. Without an archive, take a backup now, because a compaction ends the undo"
            )));
        }
        Some(_) => {}
        None => past.warn(format!(
            "namespace {namespace} exists, and is encrypted; check that it is not terminating"
        )),
    }
    Ok(())
}

/// Returns the last revision up to `last` at which a namespace that has since been deleted was not marked.
///
/// It searches the cluster, and then one backup after another, so that it downloads no more than it needs.
pub(crate) async fn before_deletion(
    past: &mut Past,
    prefix: &[u8],
    namespace: &str,
    last: i64,
) -> Result<i64> {
    let key = one_key(&namespace_key(prefix, namespace));
    let recreated =
        past.read_own(&key, last, false).await?.get(&key.name).map(|version| version.create_revision);
    let mut search =
        Search { key, versions: BTreeMap::new(), last: recreated.map_or(last, |created| created - 1) };
    if past.is_foreign().await? {
        search.last = past.last_revision().await?;
    }
    let compacted = past.cluster.first_readable(1).await?;
    let mut found = search.back_to(past, compacted).await?;
    if found.is_none() && past.has_store() {
        for first in past.backup_revisions().await?.into_iter().rev().chain([1]) {
            found = search.back_to(past, first).await?;
            if found.is_some() {
                break;
            }
        }
    }
    let Some((revision, is_readable)) = found else {
        let flag = if compacted > 1 && !past.has_store() {
            ". If its deletion has been compacted, set --store"
        } else {
            ""
        };
        return Err(Reason::TargetOutsideWindow.error(format!(
            "no deletion of the key \"{}\" was found; check the name, and that the prefix is the API server's \
             --etcd-prefix{flag}",
            search.key.name.escape_ascii()
        )));
    };
    if !is_readable {
        return Err(Reason::InvalidArgument.error(format!(
            "namespace {namespace} is encrypted, so the start of its deletion is unknown; set --to-time or --to-revision \
             to a point before it, which `history` shows"
        )));
    }
    if !search.versions.contains_key(&(revision + 1)) {
        past.warn(format!(
            "the start of the deletion is in no backup or archive, so the plan uses revision {revision}, and lacks later changes"
        ));
    }
    Ok(revision)
}

/// Warns if the cluster's history has the deletion of another namespace of that name before `revision`.
pub(crate) async fn warn_of_earlier_deletion(
    past: &mut Past,
    prefix: &[u8],
    namespace: &str,
    revision: i64,
) -> Result<()> {
    let name = Bytes::from(namespace_key(prefix, namespace));
    let (key, mut deleted) = (one_key(&name), None);
    let first = past.cluster.first_readable(1).await?;
    if first >= revision {
        return Ok(());
    }
    let mut visit = |version: Version| {
        deleted = deleted.max((version.kind() == Kind::Deleted).then_some(version.revision));
    };
    past.search_cluster(&key, Revisions::between(first, revision), &mut visit).await?;
    if let Some(deleted) = deleted {
        let before = before_mark(past, &name, deleted - 1).await;
        past.warn(format!(
            "namespace {namespace} was also deleted in revision {deleted}. For the objects that it had then, run the \
             command with --to-revision {before} too, and first if they should win"
        ));
    }
    Ok(())
}

/// The search for the last unmarked state of one key. The revisions after `last` have been tried.
struct Search {
    key: Keys,
    versions: BTreeMap<i64, Version>,
    last: i64,
}

impl Search {
    /// Also returns whether the value at that revision is readable.
    async fn back_to(&mut self, past: &mut Past, first: i64) -> Result<Option<(i64, bool)>> {
        if first > self.last {
            return Ok(None);
        }
        let revisions = Revisions::between(first, self.last);
        let mut add = |version: Version| drop(self.versions.insert(version.revision, version));
        let mut coverage = past.search_cluster(&self.key, revisions, &mut add).await?;
        past.fill_gaps(&self.key, &mut coverage, &mut add).await?;
        let before_changes = self.versions.keys().map(|revision| revision - 1);
        let ends = coverage.searched.iter().map(|part| part.last);
        let candidates = BTreeSet::from_iter(before_changes.chain(ends).chain([first]));
        for &revision in candidates.range(first..=self.last).rev() {
            let known = self.versions.range(..=revision).next_back();
            if known.is_some_and(|(_, version)| version.is_marked || version.kind() == Kind::Deleted) {
                continue;
            }
            let state = match past.state(&self.key, Point::Revision(revision)).await {
                Err(error) if error.reason == Reason::TargetOutsideWindow => continue,
                state => state?,
            };
            if let Some(version) = state.get(&self.key.name).filter(|version| !version.is_marked) {
                return Ok(Some((revision, Object::parse(&state.value(version)?).is_some())));
            }
        }
        self.last = first;
        Ok(None)
    }
}

/// Steps back from `revision` while the key is marked. A revision that cannot be read ends the search, and fails the undo.
pub(crate) async fn before_mark(past: &mut Past, key: &Bytes, mut revision: i64) -> i64 {
    while let Ok(state) = past.state(&one_key(key), Point::Revision(revision)).await
        && let Some(marked) = state.get(key).filter(|version| version.is_marked)
    {
        revision = marked.revision - 1;
    }
    revision
}
