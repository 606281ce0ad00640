//! The replicated state machine: commands in, outcomes and events out.
//! Pure: no clock, no randomness, the same on every member.

mod alarms;
mod command;
pub mod codec;
mod outcome;
mod applier;
mod proposals;
mod state;
mod checkpoint;
mod history;
mod image;
mod incarnations;

pub use alarms::AlarmCause;
pub use applier::{Applied, Applier};
pub(crate) use checkpoint::Restored;
pub use checkpoint::{Checkpoint, RestoreError};
pub use command::{Command, DecodeError, Envelope, ProposalId};
pub use history::History;
pub use image::{Image, ImageBuilder};
pub use incarnations::{INCARNATION_FEATURE_LEVEL, Incarnation};
pub use outcome::{Outcome, Rejection};
pub use proposals::WINDOW as PROPOSAL_WINDOW;
pub use state::COMPRESSION_FEATURE_LEVEL;
pub use state::State;

#[cfg(test)]
mod tests;
