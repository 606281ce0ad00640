//! What each peer has reported of its storage and its limits, and how old that is. Does no I/O.
//!
//! Alarms, tenants' shares, promotions, early compaction and `/kvorum/state?peers` all read this table. A peer is asked
//! only while one of them needs it, so an idle cluster sends nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_core::types::MemberId;
use tokio::time::Instant;

use super::fitness_message::{Ceilings, PeerFitness};

/// A peer that has not been asked for this long may have done anything meanwhile.
const PAUSE_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub(crate) struct Report {
    /// The response to the last request, and when that request ended.
    pub response: Option<PeerFitness>,
    pub at: Instant,
    /// The last ceilings that the peer has reported, and when.
    pub ceilings: Option<(Ceilings, Instant)>,
    /// Since when the peer has been asked without a pause.
    asked_since: Instant,
    silent_since: Instant,
}

impl Report {
    pub(crate) fn has_current_ceilings(&self) -> bool {
        self.response.is_some_and(|response| response.ceilings.is_some())
    }
}

#[derive(Default)]
pub(crate) struct Reports(BTreeMap<MemberId, Report>);

impl Reports {
    pub(crate) fn get(&self, id: MemberId) -> Option<&Report> {
        self.0.get(&id)
    }

    pub(crate) fn record(
        &mut self,
        id: MemberId,
        response: Option<PeerFitness>,
        asked_at: Instant,
        now: Instant,
    ) {
        let earlier = self.get(id);
        let recent = earlier.filter(|earlier| asked_at - earlier.at < PAUSE_MAX);
        let ceilings = response.and_then(|response| Some((response.ceilings?, now)));
        let report = Report {
            response,
            at: now,
            ceilings: ceilings.or(earlier.and_then(|earlier| earlier.ceilings)),
            asked_since: recent.map_or(asked_at, |recent| recent.asked_since),
            silent_since: recent
                .filter(|recent| recent.response.is_none())
                .map_or(now, |recent| recent.silent_since),
        };
        self.0.insert(id, report);
    }

    /// Returns for how long a peer has been asked without a response.
    pub(crate) fn silence(&self, id: MemberId) -> Duration {
        let silent = self.get(id).filter(|report| report.response.is_none());
        silent.map_or(Duration::ZERO, |report| report.at - report.silent_since)
    }

    /// Returns whether a peer's ceilings are still to come. It is taken to be down once it has been asked for `timeout`.
    pub(crate) fn is_awaited(&self, id: MemberId, timeout: Duration, now: Instant) -> bool {
        let recent = self.get(id).filter(|report| now - report.at < PAUSE_MAX + timeout);
        recent.is_none_or(|report| report.ceilings.is_none() && report.at - report.asked_since < timeout)
    }

    pub(super) fn retain(&mut self, is_member: impl Fn(&MemberId) -> bool) {
        self.0.retain(|id, _| is_member(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_counts_only_while_the_peer_is_asked() {
        let mut reports = Reports::default();
        let start = Instant::now();
        let id = MemberId(1);
        let mut ask = |second: u64, responds: bool| {
            let now = start + Duration::from_secs(second);
            let response = PeerFitness { ceilings: Some(Ceilings::default()), ..PeerFitness::STARTING };
            reports.record(id, responds.then_some(response), now, now);
            (reports.silence(id).as_secs(), reports.is_awaited(id, Duration::from_secs(1), now))
        };
        assert_eq!([ask(0, false), ask(1, false), ask(100, false)], [(0, true), (1, false), (0, true)]);
        assert_eq!([ask(101, true), ask(102, false), ask(110, false)], [(0, false), (0, false), (8, false)]);
    }
}
