//! A standby is a cluster that imports another store's history through its Raft log.
//!
//! ```text
//! empty --Begin--> Loading --Follow--> Following --Promote--> Promoted
//!                  (Load)              (Replay, Compact)
//! ```
//!
//! Begin also leads back from Loading and Following, under a new session. Every [`Step`] is a log entry and the
//! [`Import`] is in every checkpoint, so an import survives whatever other replicated state does. A step is validated
//! before it changes anything. No lease expires until promotion.
//!
//! From feature level 3, a [`Build`] takes the place of Load and Follow, and keeps the snapshot out of the log.
//!
//! [`Switch`] extends this with forwarding, a fence at the source, and a way back from Promoted to Following.
//! A [`Seal`] closes the copy of a protected source to strangers. `import` defines the data, and this module changes it.

mod adoption;
mod builder;
mod claim;
mod drift;
mod duties;
mod leases;
mod promotion;
mod retention;
mod seal;
mod steps;
mod switch;
#[cfg(test)]
mod tests;

pub(crate) use adoption::check as check_adoption;
pub use builder::FileBuilder;
pub use drift::{Drift, Verdict};
pub use duties::{CopyLag, Observation};
pub(crate) use retention::defer_compaction;
pub(crate) use steps::apply;

pub use crate::import::{
    Adopted, Build, BuildId, ClientAccess, Destination, Effect, Import, Mode, Phase, Refusal, Request, Route,
    Seal, SourceAuth, Step, Switch,
};
