//! The operator's decisions, as pure functions without I/O, clocks or randomness.
//!
//! [`validate()`] checks the spec, [`assess`] decides what the data is, and [`EffectiveSpec`] derives the part of the spec
//! that applies now. [`plan()`] picks at most one [`Step`] from the [`Observed`] state, and [`report`] derives the status
//! and events.

pub mod names;
mod condition;
pub mod reported;
pub mod pod_status;
pub mod helper;
mod job;
pub mod settings;
pub mod observed;
pub mod assess;
mod feature;
mod old_members;
pub mod timing;

mod overrides;
pub mod limits;
mod resize;
pub mod tls;
pub mod protection;
pub mod validate;
pub mod effective;
pub mod refusal;
pub mod rewrites;

pub mod advice;
pub mod hold;
pub mod reason;
pub mod step;
pub mod disruption;
pub mod arguments;
pub mod auth;
pub mod connection;
pub mod tenants;
pub mod plan;
pub mod import;
pub mod in_place;
mod placement;
pub mod space;
pub mod report;
pub mod backup;
#[cfg(test)]
mod fixtures;

pub use effective::EffectiveSpec;
pub use names::{Addressing, MemberName};
pub use observed::{
    Growth, Identity, MemberPod, Node, Observed, PodState, Registry, Response, Volume, VolumeAnnotations,
    VolumeState,
};
pub use plan::{owned_resources, plan};
pub use reason::{Reason, WaitingOn};
pub use report::Report;
pub use settings::Settings;
pub use step::{OwnedResources, Plan, StartOptions, Step};
pub use validate::{Invalid, validate};

/// The explorations spend most of their time allocating.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
