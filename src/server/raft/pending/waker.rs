//! One wake-up for many, where the callers' thread and the Raft thread meet.
//!
//! To wake a task of another thread's runtime costs a system call. So answers to many go over together,
//! to a task beside the callers that hands them out there; and readers ring the Raft thread once all that
//! are ready at the moment have joined.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::host::Host;
use crate::shared::Shared;

type Delivery = Box<dyn FnOnce() + Send>;

/// The Raft thread's end; cheap to clone. The default one hands out where it is called.
#[derive(Clone, Default)]
pub(crate) struct Courier(Option<mpsc::UnboundedSender<Delivery>>);

impl Courier {
    /// Returns a courier to the callers' runtime.
    pub(crate) fn to(callers: &Host) -> Self {
        let (send, mut deliveries) = mpsc::unbounded_channel::<Delivery>();
        // Ends with the last sender.
        callers.spawn(async move {
            while let Some(hand_out) = deliveries.recv().await {
                hand_out();
            }
        });
        Self(Some(send))
    }

    /// Runs `hand_out`, which wakes `count` callers.
    pub(crate) fn carry(&self, count: usize, hand_out: impl FnOnce() + Send + 'static) {
        match &self.0 {
            Some(courier) if count > 1 => {
                // Fails when the callers' runtime has ended, and they with it.
                let _ = courier.send(Box::new(hand_out));
            }
            _ => hand_out(),
        }
    }
}

/// Rings the Raft thread for the readers who joined, from the callers' runtime if there is one.
pub(crate) fn ring_for_readers(shared: &Arc<Shared>, callers: Option<&Host>) {
    let ringing = Arc::clone(shared);
    callers.unwrap_or(&shared.host).spawn(async move {
        tokio::select! {
            () = ringing.stop.cancelled() => {}
            () = ringing.reads.gather() => {}
        }
    });
}
