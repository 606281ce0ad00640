//! Chooses the one follower that acts during a switch. The others wait, and take over when its beat stands still.
//!
//! A takeover is safe at any time. A follower confirms its claim before each batch of writes to the source, so an
//! earlier one has at most one batch left, and `has_changed_hands` tells its successor to guard against that batch.

use kvorum_proto::kvorumpb as pb;

use crate::import::{Claim, Refusal, Switch};

impl Switch {
    pub(super) fn claim(&mut self, pb::Claim { follower, beat, time }: pb::Claim) -> Result<(), Refusal> {
        let current = self.claim.unwrap_or_default();
        let is_takeover = follower != current.follower;
        if follower == 0 {
            return Err(Refusal::invalid("the follower of a claim is zero".to_owned()));
        }
        if is_takeover && beat != current.beat {
            return Err(Refusal::out_of_order("beat", beat, current.beat));
        }
        let has_changed_hands = current.has_changed_hands || is_takeover;
        self.claim = Some(Claim { follower, beat: current.beat + 1, time, has_changed_hands });
        Ok(())
    }

    /// Refuses the request of a follower that has lost its claim. Commands and older followers send 0.
    pub(super) fn check_follower(&self, follower: u64) -> Result<(), Refusal> {
        match self.claim {
            Some(claim) if follower != 0 && follower != claim.follower => {
                Err(Refusal::out_of_order("follower", follower, claim.follower))
            }
            _ => Ok(()),
        }
    }
}
