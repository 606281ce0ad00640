//! Lists the versions of keys.

use std::collections::BTreeMap;

use crate::{Coverage, Keys, Past, Point, Received, Result, Revisions, Version};

pub struct Listing {
    /// Oldest first. It includes versions from the gaps if a compaction has kept them.
    pub versions: Vec<Version>,
    /// By revision.
    pub times: BTreeMap<i64, Received>,
    pub coverage: Coverage,
    /// Older versions were dropped because of the limit.
    pub is_truncated: bool,
}

/// Lists the newest `limit` versions from `from` on, or from the beginning.
pub async fn list(past: &mut Past, keys: &Keys, from: Option<Point>, limit: usize) -> Result<Listing> {
    let after = match from {
        Some(point @ Point::Revision(_)) => past.resolve(point).await? - 1,
        Some(point) => past.resolve(point).await?,
        None => 0,
    };
    let requested = Revisions::between(after, past.last_revision().await?);
    let (mut versions, mut is_truncated) = (BTreeMap::new(), false);
    let mut add = |version: Version| {
        versions.insert((version.revision, version.key.clone()), version);
        if versions.len() > limit {
            versions.pop_first();
            is_truncated = true;
        }
    };
    let mut coverage = past.search_cluster(keys, requested, &mut add).await?;
    past.search_store(keys, &mut coverage, &mut add).await.map_err(|error| {
        error.reason.error(format!("{error}. To list only what the cluster has, add --cluster-only"))
    })?;
    if !coverage.gaps().is_empty() && !past.is_foreign().await? {
        let add_survivor = |pair: &_| {
            let version = Version::of(pair);
            if (requested.first..=requested.last).contains(&version.revision) {
                add(version);
            }
            Ok(())
        };
        let compacted = past.cluster.first_readable(1).await?;
        past.cluster.read(&keys.range(), compacted, add_survivor).await?;
    }
    let times = past.times(versions.keys().map(|(revision, _)| *revision).collect()).await;
    Ok(Listing { versions: versions.into_values().collect(), times, coverage, is_truncated })
}
