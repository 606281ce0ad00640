//! The decisions of a start, as pure functions: no I/O, clock or randomness. `steps` acts on them.

pub(crate) mod handshake;
pub(crate) mod recovery;
pub(crate) mod restore;
pub(crate) mod start_action;
