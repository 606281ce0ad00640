//! Moves stored records to another member, which fetches only those that it lacks. Nothing here uses the network.
//!
//! ```text
//! sender                                      receiver
//! Offer: the state without its records  -->
//!                                       <--   Probe: the spans of the blocks that it could reuse
//! Proofs: its own records in each span  -->
//!                                       <--   Want: the spans that have matched
//! Blocks and Records, then End          -->
//! ```
//!
//! Members cut their blocks in different places, so they compare by revision. Suppose that the receiver has a block with
//! revisions 5 to 8, and the sender has compacted 6. The proof lists 5, 7 and 8 with a digest of their heads. If the
//! receiver gets the same digest, it keeps its block and marks 6 as dead. A transfer resumes in the same way, even from
//! another sender: the blocks that have arrived are probed like any others.
//!
//! A segment that the receiver mostly lacks travels unchanged, as `Blocks`. From any other, the sender picks `Records`.
//!
//! A head has only the CRC of its value. The caller must therefore offer for reuse only blocks of the same history.

mod message;
mod receive;
mod send;

pub use message::{Done, Offer, Origin, Part};
pub(crate) use receive::{Candidates, Inbox};
pub use send::Sender;
