//! Small pieces of this member's own state that several parts use.

pub(crate) mod levels;
