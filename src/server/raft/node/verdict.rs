//! This member's current [`Verdict`]. Each part sets the causes that it detects.

use kvorum_core::verdict::{Cause, Verdict};
use tokio::sync::watch;

/// Clones share the verdict.
#[derive(Clone, Default)]
pub struct VerdictCell(watch::Sender<Verdict>);

impl VerdictCell {
    pub fn get(&self) -> Verdict {
        *self.0.borrow()
    }

    /// Adds or removes a cause.
    pub fn set(&self, cause: Cause, applies: bool) {
        self.update(|verdict| verdict.with(cause, applies));
    }

    /// Changes several causes at once, and returns whether any has changed.
    pub(crate) fn update(&self, change: impl FnOnce(Verdict) -> Verdict) -> bool {
        self.0.send_if_modified(|verdict| std::mem::replace(verdict, change(*verdict)) != *verdict)
    }

    pub async fn wait_for(&self, condition: impl Fn(Verdict) -> bool) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.0.subscribe().wait_for(|verdict| condition(*verdict)).await;
    }
}
