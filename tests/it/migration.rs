//! `kvorumctl migrate` with real etcd as the source.

pub(crate) mod apiserver;
mod access;
mod check;
mod emergency;
pub(crate) mod fixture;
mod follow;
mod forwarding;
mod promote;
mod source_load;
mod source_members;
mod switch;
mod way_back;
