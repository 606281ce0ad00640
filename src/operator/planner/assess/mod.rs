//! Decides what a cluster's data is. It gives each volume the role that the planner's rules use.
//!
//! [`assess`] answers three questions about an [`Observed`], and changes nothing in it:
//!
//! | Question | Answer |
//! |---|---|
//! | What is this volume to the cluster? | [`Assessment::role`] |
//! | Where do the members get their data? | [`Assessment::origin`] |
//! | Which of `auth`, `tls` and `networkPolicy` apply? | [`Assessment::protections`] |
//!
//! For example, a restore in place has stopped db-0 to db-2 and created db-3 to db-5. The old volumes then have the role
//! [`VolumeRole::Replaced`], the new ones [`VolumeRole::Initial`], and the origin is [`Origin::InPlace`].
//!
//! The roles are relative to one cluster ID and epoch, which `identity` chooses. Two further questions concern all volumes
//! together: `previous` decides whether those of an earlier resource are adopted, and `copy` whether they are copies.

mod confirmation;
mod copy;
mod identity;
mod medium;
mod origin;
pub(crate) mod previous;
mod protections;
mod recorded;
mod reservation;
#[cfg(test)]
mod tests;
mod volumes;

use std::cell::OnceCell;

use kvorum_core::recovery::Epoch;
use kvorum_core::types::ClusterId;

pub use self::origin::Origin;
pub(crate) use self::protections::is_set;
pub use self::protections::{Protections, default_section};
pub use self::volumes::{AssessedVolume, VolumeRole};
use crate::observed::Observed;

/// What the data of one observation is. It borrows the observation, so no answer can be outdated.
#[derive(Clone)]
pub struct Assessment<'a> {
    observed: &'a Observed,
    identity: OnceCell<(Option<ClusterId>, Epoch)>,
}

pub fn assess(observed: &Observed) -> Assessment<'_> {
    Assessment { observed, identity: OnceCell::new() }
}

impl Assessment<'_> {
    fn identity(&self) -> &(Option<ClusterId>, Epoch) {
        self.identity.get_or_init(|| (self.observed.cluster_id(), self.observed.epoch()))
    }
}
