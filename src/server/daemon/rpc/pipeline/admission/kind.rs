//! The kinds of request, which decide the checks that apply before and after the handler.

/// How the dispatcher treats a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::rpc) enum Kind {
    /// Has an effect, so its response stands even if the caller has lost its permissions since.
    Action,
    /// Is authorized again after the handler, against auth state at least as new as the data that it returns.
    Read,
    /// A read whose stream ends by itself, so a drain waits for it.
    ChunkedRead,
    /// A stream of lease renewals. It needs no local disk, so it outlasts a stall.
    Renewal,
    /// A read that a learner may serve.
    LocalRead,
    /// A local read that describes the member, which serves it even before it has caught up.
    Diagnosis,
    /// A local read of all data, which a member that has data but no leader serves even before it has caught up.
    Snapshot,
}

impl Kind {
    pub(super) fn allows_learner(self) -> bool {
        matches!(self, Kind::LocalRead | Kind::Diagnosis | Kind::Snapshot)
    }
}
