//! Who belongs to the cluster, and which feature level the members share.

pub(crate) mod bootstrap;
pub(crate) mod change;
pub(crate) mod feature_level;
pub(crate) mod promotion;
