//! Maps between times and revisions with the table that a cluster keeps from feature level 4.
//!
//! A row says that its revisions were written between two times, usually a second apart. A time between two rows is
//! exact. A time inside a row means the revision before that row, so the result never includes a later write:
//!
//! ```text
//!  rows        [ 5 to 7 ]         [ 8 to 9 ]
//!  revision  4   4, rounded   7     7, rounded   9
//! ```

use jiff::Timestamp;
use kvorum_proto::kvorumpb::{RevisionTimes, TimelineResponse};

use crate::{Received, Revisions};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub revisions: Revisions,
    pub earliest: Timestamp,
    pub latest: Timestamp,
}

pub(crate) struct Times {
    rows: Vec<Row>,
    promotion: Option<Row>,
    last_revision: i64,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    Exact(i64),
    /// Any number of the row's revisions may have existed.
    Within(Row),
    /// The text says why.
    Unknown(String),
}

impl Times {
    pub(crate) fn new(timeline: &TimelineResponse) -> Self {
        let read = |row: &RevisionTimes| {
            Some(Row {
                revisions: row.revisions.map(|range| Revisions { first: range.first, last: range.last })?,
                earliest: Timestamp::from_millisecond(row.earliest_unix_millis).ok()?,
                latest: Timestamp::from_millisecond(row.latest_unix_millis).ok()?,
            })
        };
        let mut rows = Vec::from_iter(timeline.times.iter().filter_map(read));
        // A new leader begins a row before the second of the last one has passed.
        for index in 1..rows.len() {
            let (next, row) = (rows[index].earliest, &mut rows[index - 1]);
            if (row.earliest..row.latest).contains(&next) && row.latest.duration_since(next).as_secs() < 1 {
                row.latest = next;
            }
        }
        Self {
            rows,
            promotion: timeline.promotion.as_ref().and_then(read),
            last_revision: timeline.header.unwrap_or_default().revision,
        }
    }

    pub(crate) fn time_of(&self, revision: i64) -> Option<Received> {
        let row = self.rows.get(self.rows.partition_point(|row| row.revisions.last < revision))?;
        (row.revisions.first <= revision)
            .then_some(Received { time: row.latest, not_before: Some(row.earliest) })
    }

    pub(crate) fn look_up(&self, time: Timestamp) -> Lookup {
        let (past, later) = self.rows.split_at(self.rows.iter().take_while(|row| row.latest <= time).count());
        if let Some(again) = later.iter().skip(1).find(|row| row.earliest <= time) {
            return Lookup::Unknown(format!(
                "the leader's clock was set back, so it can mean revision {} or {}",
                later[0].revisions.first - 1,
                again.revisions.last
            ));
        }
        let last = later.first().map_or(self.last_revision, |next| next.revisions.first - 1);
        let promotion =
            self.promotion.as_ref().filter(|row| row.latest <= time && row.revisions.last == last);
        match (past.last().or(promotion), later.first()) {
            (None, None) => Lookup::Unknown("the cluster has not recorded the time of any write yet".into()),
            (None, Some(first)) => Lookup::Unknown(format!(
                "the earliest time that the cluster knows is {} (revision {})",
                first.latest, first.revisions.last
            )),
            (_, Some(row)) if row.earliest < time => Lookup::Within(*row),
            (Some(row), _) if row.revisions.last == last => Lookup::Exact(last),
            (Some(row), _) => Lookup::Unknown(format!(
                "the cluster has no time for {}",
                Revisions::between(row.revisions.last, last)
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_proto::kvorumpb::RevisionRange;

    use super::*;

    /// A row is its first and last revision, and its start in milliseconds. The cluster is at revision 9.
    fn look_up(rows: &[(i64, i64, i64)], millis: i64) -> String {
        let times = Vec::from_iter(rows.iter().map(|&(first, last, start)| RevisionTimes {
            revisions: Some(RevisionRange { first, last }),
            earliest_unix_millis: start,
            latest_unix_millis: start + 1000,
        }));
        let times =
            Times { last_revision: 9, ..Times::new(&TimelineResponse { times, ..Default::default() }) };
        match times.look_up(Timestamp::from_millisecond(millis).unwrap()) {
            Lookup::Exact(revision) => revision.to_string(),
            Lookup::Within(row) => format!("{}+", row.revisions.first - 1),
            Lookup::Unknown(cause) => cause,
        }
    }

    #[test]
    fn a_time_never_means_a_later_write() {
        let rows = [(2, 4, 0), (5, 7, 5000), (8, 9, 5500)];
        let found = [1000, 5000, 5001, 5500, 6499, 6500].map(|time| look_up(&rows, time));
        assert_eq!(found, ["4", "4", "4+", "7", "7+", "9"]);
        assert!(look_up(&rows, 999).contains("1970-01-01T00:00:01Z (revision 4)"));
    }

    #[test]
    fn missing_rows_and_repeated_times_are_unknown() {
        assert!(look_up(&[], 0).contains("any write"));
        assert!(look_up(&[(2, 4, 0)], 2000).contains("revisions 5 to 9"));
        assert!(look_up(&[(2, 4, 0), (8, 9, 5000)], 2000).contains("revisions 5 to 7"));
        let set_back = [(2, 4, 0), (5, 7, 9000), (8, 9, 3000)];
        assert!(look_up(&set_back, 5000).contains("revision 4 or 9"));
        assert_eq!([2000, 10_000].map(|time| look_up(&set_back, time)), ["4", "9"]);
    }
}
