//! Tenants: a role, a key prefix and a quota.
//!
//! The limits are replicated (`table`), but each member derives the usage itself (`mvcc::counters`). History is trimmed
//! in the background, so the usage differs between members, and applying an entry must never read it. A member checks a
//! write before it proposes it instead: `charge` computes what the write adds, and `limits` decides.

mod charge;
mod limits;
mod table;
#[cfg(test)]
pub(crate) mod tests;

pub use charge::{Charges, Precision};
pub use kvorum_core::space::allowance::{Free, FreeDisk, Limit, SharedHistory, Usage};
pub use kvorum_core::space::price::Charge;
pub use limits::Exceeded;
pub use table::{Refusal, Settings, Tenant, Tenants};
