//! The replicated state machine: commands in, outcomes and events out.
//! Pure: no clock, no randomness, the same on every member.

mod command;
pub mod codec;
mod outcome;
mod policy;
mod applier;
mod checkpoint;
mod image;

pub use applier::{Applied, Applier};
pub(crate) use checkpoint::Restored;
pub use checkpoint::{Checkpoint, RestoreError};
pub use command::{Command, Envelope};
pub use image::{Image, ImageBuilder, Packing};
pub use outcome::{Outcome, Rejection};
pub use policy::Policy;

pub use crate::decode::DecodeError;
pub use crate::levels::COMPRESSION_FEATURE_LEVEL;
pub use crate::replicated::{
    AlarmCause, History, INCARNATION_FEATURE_LEVEL, Incarnation, ProposalId, State, WINDOW as PROPOSAL_WINDOW,
};

#[cfg(test)]
mod tests;
