//! The write-ahead log: the only thing that is synced before a write is acknowledged.
//!
//! ```text
//! append() --> Index (memory: sees it at once) --> queue --> writer thread: drain, one write, one
//!                                                           fdatasync, then every `done` in order
//! append_here()  the same on the caller's thread, while the writer has nothing to do
//! open()   --> recovery: scan the segments, rebuild the Index, seal the torn tail
//! read()   --> Index: the payload is still in memory, or a span says where to find it
//! Look::pieces()  what a damaged log still holds; Wal::replace()  a whole one in its place
//! ```
//!
//! Segments are append-only files of fixed size, written into blocks that are there already (new
//! ones are filled with zeros ahead of use, purged ones are used again), because growing a file
//! costs up to twice a write into allocated blocks. Only a large batch grows its file, because
//! zeros would double its writes. The byte layout is in [`segment`].
//!
//! The log may compress an entry for its files. Every size that it reports or limits is that of the entries as given.
//!
//! What always holds: segments hold a contiguous run of entries; a segment is synced before the next
//! one is written; each begins with the newest vote, commit hint and purge point, so that older
//! segments can go. Indexes here are openraft's: the first entry is 0.

mod error;
mod files;
mod handle;
mod index;
mod look;
mod options;
mod queue;
mod record;
mod recovery;
mod replace;
mod salvage;
mod scrub;
mod segment;
mod span;
#[cfg(test)]
mod tests;
mod writer;

pub use self::error::Error;
pub(crate) use self::files::is_own_file;
pub use self::files::{exists, has_watermark};
pub use self::handle::Wal;
pub use self::index::Located;
pub use self::look::Look;
pub use self::options::{FindValues, OnSync, OnWrite, Options};
pub use self::queue::Batcher;
pub use self::record::{Entry, Record, Recovered};
pub use self::scrub::{Damage, ScrubCursor};
pub use self::segment::stored_bytes;
