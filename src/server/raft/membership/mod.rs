//! The cluster's members and its feature level.
//!
//! The leader decides one change at a time. Adding, promoting or removing a member and raising the feature level all
//! hold the same lock from their check to their append.

pub(crate) mod bootstrap;
pub(crate) mod change;
pub(crate) mod feature_level;
pub(crate) mod message;
pub(crate) mod moving;
pub(crate) mod promotion;
