//! The current incarnation of each member that has run away from its registered address.

use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::MemberId;

use super::cluster::Cluster;
use super::state::State;

pub use kvorum_proto::command::Incarnation;

pub const INCARNATION_FEATURE_LEVEL: FeatureLevel = FeatureLevel(4);

impl Cluster {
    /// Of two requests for one number, the first takes effect.
    pub(crate) fn incarnate(&mut self, incarnation: Incarnation) {
        let Incarnation { member, number, id, process, address_high, address_low } = incarnation;
        let is_newer = self.incarnations.get(&member).is_none_or(|[current, ..]| *current < number);
        if is_newer && self.feature_level >= INCARNATION_FEATURE_LEVEL {
            self.incarnations.insert(member, [number, id, process, address_high, address_low]);
        }
        self.incarnations.retain(|member, _| self.members.get(MemberId(*member)).is_some());
    }
}

impl State {
    /// Returns `None` for a member that has never moved.
    pub fn incarnation(&self, MemberId(member): MemberId) -> Option<Incarnation> {
        let [number, id, process, address_high, address_low] = *self.cluster().incarnations.get(&member)?;
        Some(Incarnation { member, number, id, process, address_high, address_low })
    }
}
