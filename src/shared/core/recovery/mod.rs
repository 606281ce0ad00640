//! What server, `kvorumctl` and operator share of the way back after a lost majority: who may be
//! the source, what is said of the loss, and the token that lets one disk begin anew. Pure.
//!
//! ```text
//! positions of the disks that are left ──> a plan: source, verdict, what is given up
//! plan ──> one Token for the source's disk ──> the server does it once, in a new Epoch
//! ```

mod epoch;
mod plan;
mod position;
mod token;
mod verdict;

pub use epoch::{Epoch, PlanId, PlanIdError};
pub use plan::{BUMP, Diverging, Known, Plan, Recorded, Refusal, Survivor, plan, quorum};
pub use position::{CHECKSUM_OK, CHECKSUM_UNCHECKED, Config, Position};
pub use token::{BUMP_MAX, LogId, Token, TokenError};
pub use verdict::{Doubt, Verdict};
