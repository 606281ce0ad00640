//! Fills a segment's gaps from the table in which a cluster records when it wrote each revision.
//!
//! ```text
//! archiver   not_before |------------------ 8, 9 ------------------| received
//! cluster                    [ 8 ]                  [ 9 ]
//! ```
//!
//! A row must be exact to [`TIME_RESOLUTION`], and the members' clocks must agree with the archiver's. Otherwise the gap
//! stays, and a restore to a time in it is refused.

use std::time::Duration;

use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_proto::kvorumpb::{RevisionTimes, TimelineResponse};
use tokio::time::{sleep, timeout};

use crate::format::ancestry::{Ancestry, Leaderships, ancestry};
use crate::format::segment::{Record, Segment, TIME_RESOLUTION};
use crate::format::witness::Witness;
use crate::member::{PROBE_DELAY, read_timeline};

/// The segment may be the only copy of its revisions, so it must not wait long.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// A delayed response looks like a clock that is behind.
const READ_ATTEMPTS: u32 = 3;
const CLOCK_SKEW_MILLIS_MAX: u64 = 250;
const RESOLUTION_MICROS: i64 = TIME_RESOLUTION.as_micros() as i64;

pub(super) async fn fill_gaps(client: &Client, witness: &Witness, segment: &mut Segment) {
    let (Some(archived), Some(gap)) = (&witness.leaderships, segment.gaps().pop()) else { return };
    if let Ok(Some(table)) = timeout(READ_TIMEOUT, read_if_clocks_agree(client)).await
        && ancestry(Some(&Leaderships::of(&table)), Some(archived), gap.end_revision) == Ancestry::Yes
    {
        narrow(&mut segment.records, &table.times);
    }
}

async fn read_if_clocks_agree(client: &Client) -> Option<TimelineResponse> {
    for _ in 0..READ_ATTEMPTS {
        let table = read_timeline(client).await.ok()?;
        if clocks_agree(&table, Timestamp::now()) {
            return Some(table);
        }
        sleep(PROBE_DELAY).await;
    }
    None
}

fn clocks_agree(table: &TimelineResponse, now: Timestamp) -> bool {
    let own_skew = table.now_unix_millis.abs_diff(now.as_millisecond());
    u64::try_from(table.clock_skew_millis)
        .is_ok_and(|skew| own_skew.saturating_add(skew) <= CLOCK_SKEW_MILLIS_MAX)
}

/// Narrows the times of the records that are in a gap. A row that contradicts a later row or the archiver shows that a
/// clock was wrong at the time, and then nothing changes.
fn narrow(records: &mut [Record], rows: &[RevisionTimes]) {
    let rows = rows_from(rows, records.first().map_or(0, |record| record.revision));
    let is_contradicted = |record: &Record| bounds(record, rows).is_some_and(|(start, end)| start > end);
    if !rows.is_sorted_by_key(|row| row.earliest_unix_millis) || records.iter().any(is_contradicted) {
        return;
    }
    for record in records.iter_mut().filter(|record| record.received - record.not_before > RESOLUTION_MICROS)
    {
        if let Some(bounds) = bounds(record, rows) {
            (record.not_before, record.received) = bounds;
        }
    }
    // Revisions are written in order, so each one also bounds its neighbours.
    for index in 1..records.len() {
        records[index].not_before = records[index].not_before.max(records[index - 1].not_before);
    }
    for index in (1..records.len()).rev() {
        records[index - 1].received = records[index - 1].received.min(records[index].received);
    }
}

fn rows_from(rows: &[RevisionTimes], revision: i64) -> &[RevisionTimes] {
    &rows[rows.partition_point(|row| row.revisions.unwrap_or_default().last < revision)..]
}

/// Returns the period in microseconds that both the record and its row allow, unless the row is missing or merged.
fn bounds(record: &Record, rows: &[RevisionTimes]) -> Option<(i64, i64)> {
    let row = rows_from(rows, record.revision).first()?;
    let earliest = row.earliest_unix_millis.checked_mul(1000)?;
    let latest = row.latest_unix_millis.checked_mul(1000)?;
    let is_exact =
        row.revisions?.first <= record.revision && latest.checked_sub(earliest)? <= RESOLUTION_MICROS;
    is_exact.then_some((record.not_before.max(earliest), record.received.min(latest)))
}

#[cfg(test)]
mod tests {
    use kvorum_proto::kvorumpb::RevisionRange;

    use super::*;

    /// The archiver knows that revisions 2 to 4 were written between second 10 and second 60. A row is a revision with
    /// its first and last second.
    fn narrowed(rows: &[(i64, i64, i64)]) -> [(i64, i64); 3] {
        let mut records = [2, 3, 4].map(|revision| Record {
            revision,
            not_before: 10_000_000,
            received: 60_000_000,
            events: Vec::new(),
        });
        let rows = rows.iter().map(|&(revision, earliest, latest)| RevisionTimes {
            revisions: Some(RevisionRange { first: revision, last: revision }),
            earliest_unix_millis: earliest * 1000,
            latest_unix_millis: latest * 1000,
        });
        narrow(&mut records, &Vec::from_iter(rows));
        records.map(|record| (record.not_before / 1_000_000, record.received / 1_000_000))
    }

    #[test]
    fn exact_rows_fill_a_gap() {
        assert_eq!(narrowed(&[(2, 20, 21), (3, 30, 31), (4, 60, 61)]), [(20, 21), (30, 31), (60, 60)]);
    }

    #[test]
    fn a_merged_or_missing_row_leaves_the_gap_between_its_neighbours() {
        let expected = [(20, 21), (20, 41), (40, 41)];
        assert_eq!(narrowed(&[(2, 20, 21), (3, 30, 35), (4, 40, 41)]), expected);
        assert_eq!(narrowed(&[(2, 20, 21), (4, 40, 41)]), expected);
    }

    #[test]
    fn a_clock_that_was_wrong_leaves_the_whole_gap() {
        for rows in [[(2, 5, 6), (3, 30, 31)], [(2, 20, 21), (3, 70, 71)], [(2, 20, 21), (9, 15, 16)]] {
            assert_eq!(narrowed(&rows), [(10, 60); 3], "{rows:?}");
        }
    }

    #[test]
    fn every_clock_must_be_known_to_agree() {
        let agree = |(now_unix_millis, clock_skew_millis)| {
            let table = TimelineResponse { now_unix_millis, clock_skew_millis, ..Default::default() };
            clocks_agree(&table, Timestamp::from_second(10).unwrap())
        };
        assert!(agree((9900, 100)));
        assert_eq!([(9000, 0), (11_000, 0), (10_000, 300), (10_000, -1)].map(agree), [false; 4]);
    }
}
