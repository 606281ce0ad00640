//! The quota, disk space and index memory that tenants share. Does no I/O.
//!
//! Every voter stores every write and can raise the alarm, so the lowest of each limit counts. Each member measures its
//! *ceilings*, which are the sizes at which it would raise the alarm, and reports them with its fitness.
//! Unlike the free space, a ceiling changes little with the writes that follow the measurement.
//!
//! A voter that is down would raise the alarm on its return, so its quota and memory limit count until it is removed.
//! The other members include them in their own reports meanwhile, because a member forgets them when it restarts.

use std::time::Duration;

use kvorum_core::space::Limit;
use kvorum_state::tenant::{Free, FreeDisk};

use crate::transport::fitness_message::Ceilings;
use crate::transport::reports::Report;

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

impl Ceilings {
    fn lowest(self, other: Self) -> Self {
        let lower = |a: Option<u64>, b: Option<u64>| a.into_iter().chain(b).min();
        Self {
            disk: lower(self.disk, other.disk),
            quota: lower(self.quota, other.quota),
            memory: lower(self.memory, other.memory),
        }
    }
}

/// Returns the lowest of each ceiling in the reports of the other voters.
pub(super) fn lowest<'a>(reports: impl Iterator<Item = &'a Report>) -> Ceilings {
    let ceilings = reports.filter_map(|report| {
        let (ceilings, reported_at) = report.ceilings?;
        Some(Ceilings { disk: ceilings.disk.filter(|_| report.at - reported_at < DISK_LIFETIME), ..ceilings })
    });
    ceilings.fold(Ceilings::default(), Ceilings::lowest)
}

impl OwnLimits {
    /// Returns what is left of each limit on the voter that has the least of it.
    pub(super) fn free(&self, peers: Ceilings, in_use: u64, index_bytes: impl FnOnce() -> u64) -> Free {
        let lowest = self.ceilings.lowest(peers);
        // A member with a full volume raises the alarm or steps aside, and a tenant's error must not hide that.
        let disk = lowest.disk.filter(|_| !self.is_disk_full);
        Free {
            quota_bytes: lowest.quota.map(|quota| quota.saturating_sub(in_use)),
            memory_bytes: lowest.memory.map(|memory| memory.saturating_sub(index_bytes())),
            memory_limit_bytes: lowest.memory,
            history: None,
            disk: disk.map(|ceiling| FreeDisk {
                bytes: ceiling.saturating_sub(in_use),
                stored_bytes: in_use.saturating_sub(self.saved_bytes),
            }),
        }
    }

    /// Returns the ceilings that the other members must respect.
    pub(super) fn reported<'a>(&self, reports: impl Iterator<Item = &'a Report>) -> Ceilings {
        let disk = self.ceilings.disk.filter(|_| !self.is_disk_full && !self.blames_neighbours);
        Ceilings {
            disk,
            ..self.ceilings.lowest(lowest(reports.filter(|report| !report.has_current_ceilings())))
        }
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
    use kvorum_core::types::MemberId;
    use tokio::time::Instant;

    use super::*;
    use crate::transport::fitness_message::PeerFitness;
    use crate::transport::reports::Reports;

    const TIMEOUT: Duration = Duration::from_secs(1);

    fn ceilings(disk: Option<u64>, quota: Option<u64>, memory: Option<u64>) -> Ceilings {
        Ceilings { disk, quota, memory }
    }

    #[test]
    fn the_lowest_of_each_limit_counts_and_a_member_reports_only_its_own() {
        let free_and_reported = |own: OwnLimits, peer: Ceilings| {
            let free = own.free(peer, 10, || 1);
            let left = ceilings(free.disk.map(|disk| disk.bytes), free.quota_bytes, free.memory_bytes);
            (left, own.reported(std::iter::empty()))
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
    }

    #[test]
    fn the_settings_of_a_silent_voter_are_passed_on_until_it_responds_but_its_disk_expires() {
        let mut reports = Reports::default();
        let start = Instant::now();
        let small = Some(ceilings(Some(1), Some(2), Some(3)));
        let mut record = |ceilings, after: Duration| {
            let response = PeerFitness { ceilings, ..PeerFitness::STARTING };
            reports.record(MemberId(1), Some(response), start + after, start + after);
            let known = || reports.get(MemberId(1)).into_iter();
            assert_eq!(lowest(known()).quota, Some(2));
            (lowest(known()).disk.is_some(), OwnLimits::default().reported(known()))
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
