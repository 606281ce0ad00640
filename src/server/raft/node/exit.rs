//! The reasons why a member must stop serving: removal, a fault, a diverged log or a running twin. Once set, a
//! reason is never cleared or replaced.

use kvorum_core::types::MemberId;
use tokio::sync::{SetOnce, watch};

use crate::error::Fault;

pub(crate) struct ExitSignals {
    me: MemberId,
    removed: watch::Sender<bool>,
    fault: watch::Sender<Option<Fault>>,
    /// Why this member's committed log differs from the leader's.
    pub diverged: SetOnce<String>,
    /// How this process found out that its data directory is a copy.
    pub copied: SetOnce<String>,
}

impl ExitSignals {
    pub(crate) fn new(me: MemberId) -> Self {
        Self {
            me,
            removed: watch::Sender::new(false),
            fault: watch::Sender::new(None),
            diverged: SetOnce::new(),
            copied: SetOnce::new(),
        }
    }

    /// Records that this member has been removed from the cluster.
    pub(crate) fn set_removed(&self) {
        if !self.removed.send_replace(true) {
            tracing::warn!(member = %self.me, "this member has been removed from the cluster");
        }
    }

    pub(crate) async fn wait_for_removal(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.removed.subscribe().wait_for(|removed| *removed).await;
    }

    /// Records that another process runs as this member at its registered address.
    pub(crate) fn set_copied(&self, evidence: &str) {
        let reason = format!(
            "this data directory is a copy of member {}: {evidence}. Keep it while its cluster has no quorum, \
             because `kvorumctl recover plan` can use it. Otherwise you can discard it, or make it an independent \
             cluster with kvorumctl recover apply or --force-new-cluster",
            self.me
        );
        if self.copied.set(reason.clone()).is_ok() {
            tracing::error!(reason, "leaving the cluster to the original member");
        }
    }

    /// Records that the leader's log differs from this member's committed log, at a client index.
    pub(crate) fn set_diverged(&self, index: u64) {
        let _ = self.diverged.set(format!(
            "the leader's log conflicts with committed entry {index} of this member, so a majority has lost \
             acknowledged writes; keep this data directory, which may hold their only copy"
        ));
    }

    /// Records a fault, unless there is one already.
    pub(crate) fn fail(&self, reason: String) {
        self.fault.send_if_modified(|fault| {
            let is_first = fault.is_none();
            if is_first {
                tracing::error!(reason, "consensus stopped by a fault");
                *fault = Some(Fault(reason));
            }
            is_first
        });
    }

    pub(crate) async fn wait_for_fault(&self) -> Fault {
        let mut fault = self.fault.subscribe();
        match fault.wait_for(Option::is_some).await.map(|fault| fault.clone()) {
            Ok(Some(fault)) => fault,
            _ => std::future::pending().await,
        }
    }
}
