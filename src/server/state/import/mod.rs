//! The data of an import: what checkpoints store of it, and the steps that the log carries.
//!
//! `standby` applies the steps, and exports the public types.

mod record;
mod refusal;
mod route;
mod step;
mod switch;
mod upload;

pub use kvorum_core::transfer::switch::SwitchMode as Mode;
pub use kvorum_proto::kvorumpb::step::Request;
pub(crate) use record::KeyHash;
pub use record::{Adopted, Build, BuildId, ClientAccess, Import, Phase, Seal};
pub use refusal::Refusal;
pub use route::{Destination, Effect, Route};
pub use step::Step;
pub(crate) use step::feature_level;
pub(crate) use switch::{Claim, Report};
pub use switch::{SourceAuth, Switch};
pub(crate) use upload::{UPLOAD_BYTES_MAX, Upload};
