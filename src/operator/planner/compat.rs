//! Released names that Kvorum no longer uses.

use crate::observed::import::JobKind;

impl JobKind {
    #[deprecated(since = "0.3.0", note = "it lacks the newer kinds; use `JobKind::all`")]
    pub const ALL: [Self; 3] = [Self::Restore, Self::Follow, Self::Promote];
}
