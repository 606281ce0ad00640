//! The disk space that tenants share. Does no I/O.
//!
//! Every voter stores every write and can raise the alarm, so the fullest data volume counts. Each member measures its
//! *ceiling*, which is the store's size in use at which its volume would be full, and reports it with its fitness.
//! Unlike the free space, a ceiling changes little with the writes that follow the measurement.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_core::types::MemberId;
use kvorum_state::tenant::FreeDisk;
use tokio::time::Instant;

/// How long the ceiling of a silent voter counts, so that a tenant cannot outgrow a member during its restart.
const REPORT_LIFETIME: Duration = Duration::from_secs(600);

/// This member's last measurement.
#[derive(Clone, Copy, Default)]
pub(super) struct OwnDisk {
    /// `None` if the data volume has no known size, or the WAL's volume is fuller.
    pub ceiling: Option<u64>,
    /// As [`FreeDisk::stored_percent`].
    pub stored_percent: u64,
    pub is_full: bool,
    /// Other programs are filling the volume, so this member would step aside and not raise the alarm.
    pub blames_neighbours: bool,
}

#[derive(Default)]
pub(super) struct SharedDisk {
    pub own: OwnDisk,
    /// The lowest ceiling of the other voters.
    pub peer_ceiling: Option<u64>,
}

impl SharedDisk {
    /// Returns the free space of the fullest volume, given the store's size in use.
    pub(super) fn free(&self, in_use: u64) -> Option<FreeDisk> {
        let ceiling = self.own.ceiling.into_iter().chain(self.peer_ceiling).min()?;
        let free =
            FreeDisk { bytes: ceiling.saturating_sub(in_use), stored_percent: self.own.stored_percent };
        // A member with a full volume raises the alarm or steps aside, and a tenant's error must not hide that.
        (!self.own.is_full).then_some(free)
    }

    /// Returns the ceiling that the other members must respect.
    pub(super) fn reported_ceiling(&self) -> Option<u64> {
        self.own.ceiling.filter(|_| !self.own.is_full && !self.own.blames_neighbours)
    }
}

/// The last report of each other voter, and its time.
#[derive(Default)]
pub(super) struct PeerCeilings(BTreeMap<MemberId, (Option<u64>, Instant)>);

impl PeerCeilings {
    /// Records new reports, and returns the lowest ceiling that still counts.
    pub(super) fn update(
        &mut self,
        voters: &[MemberId],
        reports: impl IntoIterator<Item = (MemberId, Option<u64>)>,
        now: Instant,
    ) -> Option<u64> {
        self.0.extend(reports.into_iter().map(|(id, ceiling)| (id, (ceiling, now))));
        self.0.retain(|id, (_, at)| voters.contains(id) && now < *at + REPORT_LIFETIME);
        self.0.values().filter_map(|(ceiling, _)| *ceiling).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fullest_volume_counts_and_a_member_reports_only_its_own() {
        let free_and_reported = |own: OwnDisk, peer_ceiling: Option<u64>| {
            let disk = SharedDisk { own, peer_ceiling };
            (disk.free(10).map(|free| free.bytes), disk.reported_ceiling())
        };
        let own = OwnDisk { ceiling: Some(100), ..OwnDisk::default() };
        assert_eq!(free_and_reported(own, Some(40)), (Some(30), Some(100)));
        assert_eq!(free_and_reported(own, Some(400)), (Some(90), Some(100)));
        assert_eq!(free_and_reported(OwnDisk::default(), Some(40)), (Some(30), None));
        assert_eq!(free_and_reported(OwnDisk { is_full: true, ..own }, Some(40)), (None, None));
        assert_eq!(free_and_reported(OwnDisk { blames_neighbours: true, ..own }, None), (Some(90), None));
    }

    #[test]
    fn a_ceiling_counts_until_it_is_withdrawn_or_expires_or_its_voter_leaves() {
        let (mut peers, now) = (PeerCeilings::default(), Instant::now());
        let [a, b, c] = [1, 2, 3].map(MemberId);
        assert_eq!(peers.update(&[a, b, c], [(a, Some(10)), (b, Some(20)), (c, Some(30))], now), Some(10));
        assert_eq!(peers.update(&[a, b, c], [(a, None)], now), Some(20));
        assert_eq!(peers.update(&[a, c], [(a, None)], now), Some(30));
        assert_eq!(peers.update(&[a, c], [(a, None)], now + REPORT_LIFETIME), None);
    }
}
