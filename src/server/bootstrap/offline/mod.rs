//! Access to the data directory of a stopped member, for `kvorumctl`.

pub(crate) mod directory;
pub(crate) mod stopped;
