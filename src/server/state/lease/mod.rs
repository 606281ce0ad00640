//! Leases. The [`LeaseTable`] is replicated; deadlines exist only in the leader's [`Lessor`].
//!
//! A lease never expires before its TTL has passed since the client sent its last acknowledged renewal:
//!
//! - The leader acknowledges a renewal only after a quorum has confirmed its term. Any later leader starts its
//!   timers after that.
//! - An expiry names the term and the grant that it was decided for, and has no effect on any other.
//!
//! A new leader does not restart the TTLs, which would let repeated elections keep a dead client's lease alive:
//!
//! - The leader commits *ticks* with the time that it has observed. They add to the *idle time* of every lease
//!   that has not been renewed in this term.
//! - The first renewal of a lease in each term goes through the log and clears the idle time. Later renewals in
//!   that term only move the deadline in memory.
//! - A new leader gives each lease its TTL plus one election timeout, minus its idle time.
//!
//! For example, a client renews a 10 s lease in term 4 and dies. Terms 5 and 6 commit ticks of 4 s each. With an
//! election timeout of 1 s, the leader of term 7 expires the lease after 3 s. Time without a leader never counts,
//! and no member reads another's clock. A leader that regains its quorum in the same term restarts its timers like a
//! new one.

mod command;
mod lessor;
mod table;
#[cfg(test)]
mod tests;

pub use command::{LeaseCommand, TTL_MAX};
pub use lessor::{Lessor, Timer};
pub use table::{Lease, LeaseTable};
