//! The HTTP requests between members, and the routes that serve them.

pub(crate) mod client;
pub(crate) mod routes;
pub(crate) mod wire;
