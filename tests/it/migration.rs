//! `kvorumctl migrate` with real etcd as the source.

pub(crate) mod apiserver;
mod access;
mod check;
mod decisions;
mod emergency;
pub(crate) mod fixture;
mod follow;
mod forwarding;
mod large_reads;
mod left_behind;
mod promote;
mod source_load;
mod source_members;
mod switch;
mod tenants;
mod unknown;
mod way_back;
