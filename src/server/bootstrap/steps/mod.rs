//! The ways into a cluster. Each step stores its progress, so the next start resumes it after a crash.

pub(crate) mod convert;
pub(crate) mod create;
pub(crate) mod join;
pub(crate) mod recover;
pub(crate) mod restore;
