//! The quota, disk space and index memory that tenants share. Does no I/O.
//!
//! Every voter stores every write and can raise the alarm, so the lowest of each limit counts. Each member measures its
//! *ceilings*, which are the sizes at which it would raise the alarm, and reports them with its fitness.
//! Unlike the free space, a ceiling changes little with the writes that follow the measurement.
//!
//! A voter that is down would raise the alarm on its return, so its quota and memory limit count until it is removed.
//! The other members include them in their own reports meanwhile, because a member forgets them when it restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_core::space::Limit;
use kvorum_core::types::MemberId;
use kvorum_state::tenant::{Free, FreeDisk};
use tokio::time::Instant;

use crate::transport::message::Ceilings;

/// How long the disk of a silent voter counts. A member that runs out of space while it catches up raises no alarm.
const DISK_LIFETIME: Duration = Duration::from_secs(600);

/// This member's last measurement.
#[derive(Clone, Copy, Default)]
pub(super) struct OwnLimits {
    pub ceilings: Ceilings,
    /// By how much compression reduces the store's size in use.
    pub saved_bytes: u64,
    pub is_disk_full: bool,
    /// Other programs are filling the volume, so this member would step aside and not raise the alarm.
    pub blames_neighbours: bool,
}

#[derive(Clone, Copy)]
enum Report {
    /// The voter has been asked since this time, and has not responded.
    Awaited(Instant),
    Received(Ceilings, Instant),
    /// The voter has not responded since this report.
    Silent(Ceilings, Instant),
    /// The voter is taken to be down, so writes do not wait for it.
    Missing,
}

#[derive(Default)]
pub(super) struct SharedLimits {
    /// `None` until the first measurement.
    pub own: Option<OwnLimits>,
    peers: BTreeMap<MemberId, Report>,
}

impl SharedLimits {
    /// Returns what is left of each limit on the voter that has the least of it.
    pub(super) fn free(&self, in_use: u64, index_bytes: impl FnOnce() -> u64) -> Free {
        let own = self.own.unwrap_or_default();
        let lowest = |limit: fn(Ceilings) -> Option<u64>| {
            self.peer_ceilings().chain([own.ceilings]).filter_map(limit).min()
        };
        // A member with a full volume raises the alarm or steps aside, and a tenant's error must not hide that.
        let disk = lowest(|ceilings| ceilings.disk).filter(|_| !own.is_disk_full);
        Free {
            quota_bytes: lowest(|ceilings| ceilings.quota).map(|quota| quota.saturating_sub(in_use)),
            memory_bytes: lowest(|ceilings| ceilings.memory)
                .map(|memory| memory.saturating_sub(index_bytes())),
            disk: disk.map(|ceiling| FreeDisk {
                bytes: ceiling.saturating_sub(in_use),
                stored_bytes: in_use.saturating_sub(own.saved_bytes),
            }),
        }
    }

    /// Returns the ceilings that the other members must respect, or `None` before the first measurement.
    pub(super) fn reported_ceilings(&self) -> Option<Ceilings> {
        let own = self.own?;
        let disk = own.ceilings.disk.filter(|_| !own.is_disk_full && !own.blames_neighbours);
        let lowest = |limit: fn(Ceilings) -> Option<u64>| {
            let silent = self.peers.values().filter_map(|report| match report {
                Report::Silent(ceilings, _) => limit(*ceilings),
                Report::Awaited(_) | Report::Received(..) | Report::Missing => None,
            });
            silent.chain(limit(own.ceilings)).min()
        };
        Some(Ceilings {
            disk,
            quota: lowest(|ceilings| ceilings.quota),
            memory: lowest(|ceilings| ceilings.memory),
        })
    }

    pub(super) fn peer_ceilings(&self) -> impl Iterator<Item = Ceilings> {
        self.peers.values().filter_map(|report| match report {
            Report::Received(ceilings, _) | Report::Silent(ceilings, _) => Some(*ceilings),
            Report::Awaited(_) | Report::Missing => None,
        })
    }

    /// Returns whether this member has measured itself, and each of `peers` has reported or is taken to be down.
    pub(super) fn knows(&self, mut peers: impl Iterator<Item = MemberId>) -> bool {
        self.own.is_some() && peers.all(|id| !matches!(self.peers.get(&id), None | Some(Report::Awaited(_))))
    }

    /// Records the response of each other voter, and forgets all other members. A first report is awaited for `timeout`.
    pub(super) fn record(
        &mut self,
        responses: impl IntoIterator<Item = (MemberId, Option<Ceilings>)>,
        asked_at: Instant,
        now: Instant,
        timeout: Duration,
    ) {
        let reports = responses.into_iter().map(|(id, response)| {
            let report = match (response, self.peers.get(&id).copied().unwrap_or(Report::Awaited(asked_at))) {
                (Some(ceilings), _) => Report::Received(ceilings, now),
                (None, Report::Awaited(since)) if now - since >= timeout => Report::Missing,
                (None, Report::Received(ceilings, at) | Report::Silent(ceilings, at)) => {
                    let disk = ceilings.disk.filter(|_| now - at < DISK_LIFETIME);
                    Report::Silent(Ceilings { disk, ..ceilings }, at)
                }
                (None, report) => report,
            };
            (id, report)
        });
        self.peers = reports.collect();
    }

    pub(super) fn forget_peers(&mut self) {
        self.peers.clear();
    }
}

/// Returns the limit of a learner that the data has reached, with the used and the allowed bytes. A limit that this member
/// has reached too does not count, so that a full cluster can replace its members.
pub(super) fn find_outgrown(
    learner: Ceilings,
    own: Ceilings,
    in_use: u64,
    index_bytes: u64,
) -> Option<(Limit, u64, u64)> {
    let limits = [
        (Limit::Quota, in_use, learner.quota, own.quota),
        (Limit::Memory, index_bytes, learner.memory, own.memory),
    ];
    limits.into_iter().find_map(|(limit, used, allowed, own)| {
        let allowed = allowed.filter(|allowed| used >= *allowed && own.is_none_or(|own| used < own))?;
        Some((limit, used, allowed))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    fn ceilings(disk: Option<u64>, quota: Option<u64>, memory: Option<u64>) -> Ceilings {
        Ceilings { disk, quota, memory }
    }

    #[test]
    fn the_lowest_of_each_limit_counts_and_a_member_reports_only_its_own() {
        let free_and_reported = |own: OwnLimits, peer: Ceilings| {
            let (mut limits, now) =
                (SharedLimits { own: Some(own), ..SharedLimits::default() }, Instant::now());
            limits.record([(MemberId(1), Some(peer))], now, now, TIMEOUT);
            let free = limits.free(10, || 1);
            let left = ceilings(free.disk.map(|disk| disk.bytes), free.quota_bytes, free.memory_bytes);
            (left, limits.reported_ceilings().unwrap())
        };
        let own = OwnLimits { ceilings: ceilings(Some(100), Some(200), None), ..OwnLimits::default() };
        let (small, large) = (ceilings(Some(40), Some(50), Some(60)), ceilings(Some(400), None, None));
        let (own_left, no_disk) = (ceilings(Some(90), Some(190), None), ceilings(None, Some(200), None));
        assert_eq!(free_and_reported(own, small), (ceilings(Some(30), Some(40), Some(59)), own.ceilings));
        assert_eq!(free_and_reported(own, large), (own_left, own.ceilings));
        assert_eq!(
            free_and_reported(OwnLimits { is_disk_full: true, ..own }, small),
            (ceilings(None, Some(40), Some(59)), no_disk)
        );
        assert_eq!(
            free_and_reported(OwnLimits { blames_neighbours: true, ..own }, large),
            (own_left, no_disk)
        );
        assert_eq!(SharedLimits::default().reported_ceilings(), None);
    }

    #[test]
    fn a_report_is_awaited_and_then_counts_until_it_is_withdrawn_or_its_voter_leaves() {
        let mut limits = SharedLimits { own: Some(OwnLimits::default()), ..SharedLimits::default() };
        let ([a, b], start) = ([1, 2].map(MemberId), Instant::now());
        let quota = |bytes| Some(ceilings(None, bytes, None));
        let mut record = |responses: &[(MemberId, Option<Ceilings>)], after: Duration| {
            limits.record(responses.iter().copied(), start + after, start + after, TIMEOUT);
            (limits.knows([a, b].into_iter()), limits.free(0, || 0).quota_bytes)
        };
        assert_eq!(record(&[(a, quota(Some(10))), (b, None)], Duration::ZERO), (false, Some(10)));
        assert_eq!(record(&[(a, None), (b, None)], TIMEOUT), (true, Some(10)));
        assert_eq!(record(&[(a, quota(None)), (b, quota(Some(20)))], TIMEOUT), (true, Some(20)));
        assert_eq!(record(&[(a, quota(Some(30)))], TIMEOUT), (false, Some(30)));
        assert_eq!(record(&[(a, None), (b, quota(None))], TIMEOUT + DISK_LIFETIME), (true, Some(30)));
    }

    #[test]
    fn the_settings_of_a_silent_voter_are_passed_on_until_it_responds_but_its_disk_expires() {
        let mut limits = SharedLimits { own: Some(OwnLimits::default()), ..SharedLimits::default() };
        let (start, small) = (Instant::now(), Some(ceilings(Some(1), Some(2), Some(3))));
        let mut record = |response, after: Duration| {
            limits.record([(MemberId(1), response)], start + after, start + after, TIMEOUT);
            (limits.free(0, || 0).disk.is_some(), limits.reported_ceilings().unwrap())
        };
        let settings = ceilings(None, Some(2), Some(3));
        assert_eq!(record(small, Duration::ZERO), (true, Ceilings::default()));
        assert_eq!(record(None, TIMEOUT), (true, settings));
        assert_eq!(record(None, DISK_LIFETIME), (false, settings));
        assert_eq!(record(small, DISK_LIFETIME), (true, Ceilings::default()));
    }

    #[test]
    fn a_learner_is_outgrown_only_if_the_data_fits_this_member() {
        let (learner, own) = (ceilings(Some(0), Some(100), Some(10)), ceilings(None, Some(200), None));
        assert_eq!(find_outgrown(learner, own, 99, 9), None);
        assert_eq!(find_outgrown(learner, own, 100, 9), Some((Limit::Quota, 100, 100)));
        assert_eq!(find_outgrown(learner, own, 99, 11), Some((Limit::Memory, 11, 10)));
        assert_eq!(find_outgrown(learner, own, 200, 9), None);
        assert_eq!(find_outgrown(Ceilings::default(), own, 199, 99), None);
    }
}
