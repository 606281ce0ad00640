//! Undoes the deletion of a Kubernetes namespace.
//!
//! Kubernetes first *marks* an object with a `deletionTimestamp`, and deletes it later. A marked object that returns is
//! deleted again, and a marked namespace takes its objects with it. So `moment` finds the last revision before the mark,
//! and `select` chooses the objects of that revision that can safely return. `key` and `object` read what kube-apiserver
//! stores.

mod collector;
mod key;
mod moment;
mod object;
mod select;

pub use key::ObjectKey;
pub(crate) use key::namespace_key;
pub(crate) use moment::{before_deletion, before_mark, check_not_terminating, warn_of_earlier_deletion};
pub(crate) use object::Object;
pub(crate) use select::{SERVICES, select};
