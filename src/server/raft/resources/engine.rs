//! The storage engine for async code. Work that reads or writes the disk never runs on the Raft thread.

use std::io;
use std::ops::Deref;
use std::sync::Arc;

use kvorum_state::engine::Engine;

use crate::host::Host;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct AsyncEngine {
    engine: Arc<Engine>,
    pub host: Host,
}

impl AsyncEngine {
    pub(crate) fn new(engine: Engine, host: Host) -> Self {
        Self { engine: Arc::new(engine), host }
    }

    /// Starts blocking work on another thread, whether or not the result is polled.
    pub(crate) fn run<T, F>(&self, work: F) -> impl Future<Output = io::Result<T>> + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce(&Engine) -> io::Result<T> + Send + 'static,
    {
        let engine = Arc::clone(&self.engine);
        let task = self.host.spawn_blocking(move || work(&engine));
        async { task.await? }
    }

    /// Returns the error for a failed read or write of a value.
    pub(crate) fn fault(&self) -> io::Error {
        io::Error::other(self.engine.segments().fault().unwrap_or("cannot read a stored value"))
    }
}

impl Deref for AsyncEngine {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.engine
    }
}
