//! The operator's decisions, as pure functions without I/O, clocks or randomness.
//!
//! [`validate()`] checks the spec, [`plan()`] picks at most one [`Step`] from the [`Observed`] state, and
//! [`report`] derives the status and events.

pub mod names;
mod condition;
#[doc(hidden)]
pub mod pod_status;
#[doc(hidden)]
pub mod helper;
mod job;
pub mod settings;
pub mod observed;
mod feature;
pub mod timing;

mod overrides;
#[doc(hidden)]
pub mod limits;
mod resize;
#[doc(hidden)]
pub mod tls;
pub mod validate;
pub mod refusal;

#[doc(hidden)]
pub mod advice;
pub mod reason;
pub mod step;
pub mod arguments;
#[doc(hidden)]
pub mod auth;
#[doc(hidden)]
pub mod connection;
#[doc(hidden)]
pub mod tenants;
pub mod plan;
#[doc(hidden)]
pub mod import;
#[doc(hidden)]
pub mod in_place;
mod placement;
#[doc(hidden)]
pub mod space;
pub mod report;
#[doc(hidden)]
pub mod backup;
#[cfg(test)]
mod fixtures;

pub use names::{Addressing, MemberName};
pub use observed::{
    Answer, Disk, DiskMark, DiskState, Growth, Identity, Node, Observed, Process, ProcessState, Registry,
};
pub use plan::{plan, surroundings};
pub use reason::{Reason, WaitingOn};
pub use report::Report;
pub use settings::Settings;
pub use step::{Launch, Plan, Step, Surroundings};
pub use validate::{Invalid, Validated, validate};

/// The explorations spend most of their time allocating.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
