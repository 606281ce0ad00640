//! Requests to the members: [`probe`] reads their state, and [`change`] changes the membership.

mod change;
mod clients;
mod discovery;
mod probe;
mod state;

pub(crate) use self::change::PlanChanged;
pub use self::change::is_refusal;
pub use self::clients::Members;
