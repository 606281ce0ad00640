//! Released names that Kvorum no longer uses.

pub use crate::bootstrapper::Bootstrapper as Founding;
pub use crate::flags::BootstrapFlags as FirstStart;
pub use crate::offline::directory::OfflineDirectory as Offline;
pub use crate::status::local_member::ServerHooks as Running;
pub use crate::status::report::MemberStatus as Standing;
