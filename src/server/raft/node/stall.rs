//! The one definition of "has stalled", for readiness, admission and handover. Does no I/O.
//!
//! A member's *position* is the last entry that it has both synced and applied. It is *stuck* if that has stood still
//! for the stall timeout while another voter was ahead, or while it led and waited for its WAL. A stuck leader hands
//! over. A member has *stalled* if the voters that are ahead are a quorum.
//!
//! **Invariants.** Each verdict rests on the latest reports, so a member without such peers keeps its clients. The most
//! advanced voter never stalls. A verdict never withholds a vote or prevents a campaign.

use std::time::Duration;

use tokio::time::Instant;

/// Decides whether a member stands still behind a reference, such as the position that a quorum has reached.
#[derive(Default)]
pub(crate) struct Standstill {
    /// The member's position, and since when the reference has been ahead of it.
    behind: Option<(u64, Instant)>,
    /// After a verdict: a recent reference that the member must reach, and its time.
    target: Option<(u64, Instant)>,
}

impl Standstill {
    /// `reference` is `None` if too few voters have responded.
    pub(crate) fn observe(
        &mut self,
        now: Instant,
        own: u64,
        reference: Option<u64>,
        limit: Duration,
    ) -> bool {
        self.behind.take_if(|(position, _)| *position != own);
        self.target.take_if(|(target, _)| own >= *target);
        let Some(reference) = reference.filter(|reference| *reference > own) else { return false };
        let behind = *self.behind.get_or_insert((own, now));
        if now - self.target.unwrap_or(behind).1 >= limit {
            self.target = Some((reference, now));
        }
        self.target.is_some()
    }
}

/// Returns the highest position that `count` of the reports have reached.
pub(crate) fn reached_by(count: usize, mut reports: Vec<u64>) -> Option<u64> {
    reports.sort_unstable();
    reports.into_iter().rev().nth(count - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes one step per second: the member's position and the other voters' reports. `S` marks a stall.
    fn verdicts(steps: &[(u64, &[u64])]) -> String {
        let (start, mut standstill) = (Instant::now(), Standstill::default());
        let observe = |(second, (own, reports)): (u64, &(u64, &[u64]))| {
            let now = start + Duration::from_secs(second);
            if standstill.observe(now, *own, reached_by(2, reports.to_vec()), Duration::from_secs(2)) {
                'S'
            } else {
                '.'
            }
        };
        (0..).zip(steps).map(observe).collect()
    }

    #[test]
    fn a_stall_needs_a_quorum_that_is_ahead_now() {
        assert_eq!(verdicts(&[(5, &[6, 7][..]); 4]), "..SS");
        for reports in [&[5, 5][..], &[5, 9], &[9], &[]] {
            assert_eq!(verdicts(&[(5, reports); 4]), "....");
        }
        assert_eq!(verdicts(&[(5, &[6, 6]), (5, &[6, 6]), (5, &[6, 6]), (5, &[6]), (5, &[6, 6])]), "..S.S");
    }

    #[test]
    fn slow_progress_is_no_stall() {
        assert_eq!(
            verdicts(&[(1, &[9, 9]), (1, &[9, 9]), (2, &[9, 9]), (2, &[9, 9]), (3, &[9, 9])]),
            "....."
        );
        assert_eq!(
            verdicts(&[(5, &[5, 5]), (5, &[5, 5]), (5, &[5, 5]), (5, &[6, 6]), (6, &[6, 6])]),
            "....."
        );
    }

    #[test]
    fn a_stall_ends_only_near_the_quorum() {
        assert_eq!(
            verdicts(&[(1, &[5, 5]), (1, &[6, 6]), (1, &[7, 7]), (2, &[8, 8]), (7, &[9, 9])]),
            "..SS."
        );
    }
}
