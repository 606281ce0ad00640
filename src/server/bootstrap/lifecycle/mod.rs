//! The lifecycle of a member's process, as a state machine. The server and the simulator both run it.
//!
//! ```text
//! Identifying -> Opening -> CatchingUp -> Serving -> Draining -> Closing -> Exited
//!                   |                        |-----> Removed  -> Closing
//!                   |                        '-----> Marking  -> Withdrawing -> Refused -> Exited
//!                   |-> WaitingForSpace -> Opening
//!                   '-> Fetching [-> Damaged] -> Opening
//! ```
//!
//! `phase` has the transitions, and does no I/O. `driver` does the work of one [`Phase`] until an event ends it. A
//! [`Process`] supplies the machine: its files, its ports and its signals.

mod catch_up;
mod driver;
mod exit;
mod phase;
mod process;

pub use self::driver::run;
pub use self::exit::{Ended, Error};
pub use self::phase::{Holds, Phase};
pub use self::process::{Options, Process, Started};
