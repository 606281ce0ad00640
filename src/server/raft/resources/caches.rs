//! Frees the cached values and WAL entries that have been unused for ten minutes, so that a quiet member stays small.

use std::collections::VecDeque;
use std::time::Duration;

use kvorum_storage::wal::Wal;
use tokio::time::sleep_until;

use super::engine::AsyncEngine;

const PERIOD: Duration = Duration::from_secs(30);
const UNUSED_PERIODS: u32 = 20;

/// Ages both caches until the member stops.
pub(crate) async fn age_caches(engine: AsyncEngine, wal: Wal) {
    // The WAL's last index at the end of each recent period, oldest first.
    let mut ends = VecDeque::new();
    loop {
        sleep_until(engine.host.next_tick(PERIOD)).await;
        ends.push_back(wal.bounds().1);
        if ends.len() > UNUSED_PERIODS as usize
            && let Some(last) = ends.pop_front().flatten()
        {
            wal.uncache_through(last);
        }
        engine.segments().age_cache(UNUSED_PERIODS);
    }
}
