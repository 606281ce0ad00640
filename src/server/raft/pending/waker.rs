//! Wakes many callers with one cross-thread wake-up.
//!
//! Waking a task on another thread's runtime costs a system call. So a batch of responses goes to one task on the
//! callers' runtime, which completes them there.

use tokio::sync::mpsc;

use crate::host::Host;

type Batch = Box<dyn FnOnce() + Send>;

/// The Raft thread's end, which is cheap to clone. The default waker runs each batch on the calling thread.
#[derive(Clone, Default)]
pub(crate) struct BatchWaker(Option<mpsc::UnboundedSender<Batch>>);

impl BatchWaker {
    /// Returns a waker for the callers on this host's runtime.
    pub(crate) fn new(callers: &Host) -> Self {
        let (sender, mut batches) = mpsc::unbounded_channel::<Batch>();
        // The task ends when the last sender is dropped.
        callers.spawn(async move {
            while let Some(complete) = batches.recv().await {
                complete();
            }
        });
        Self(Some(sender))
    }

    /// Runs `complete`, which wakes `count` callers.
    pub(crate) fn wake(&self, count: usize, complete: impl FnOnce() + Send + 'static) {
        match &self.0 {
            Some(sender) if count > 1 => {
                // This fails only if the callers' runtime has shut down, and then no caller is left.
                let _ = sender.send(Box::new(complete));
            }
            _ => complete(),
        }
    }
}
