//! The root of a directory store, which may be on a share that is unmounted or stops answering.
//!
//! A system call on such a share cannot be canceled. So each one runs on a thread that its caller abandons after
//! `--store-timeout`, as it would a request to a bucket.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use futures::{Stream, StreamExt, TryStreamExt, stream};
use kvorum_transfer::load::blocking;

pub(super) const BATCH: usize = 4096;

#[derive(Clone, Debug)]
pub(super) struct Root {
    pub path: PathBuf,
    pub timeout: Duration,
    /// The mount point at or above it when the store was opened, unless that is `/`.
    mount_point: Option<PathBuf>,
}

impl Root {
    /// Returns `None` if the path is no directory. It blocks for at most `timeout`.
    pub(super) fn open(path: PathBuf, timeout: Duration) -> io::Result<Option<Root>> {
        wait_for(timeout, move || {
            let real = fs::canonicalize(&path).unwrap_or_default();
            let mount_point =
                real.ancestors().find(|above| is_mount_point(above).unwrap_or(false)).map(Path::to_owned);
            Ok(path.is_dir().then_some(Root { path, timeout, mount_point }))
        })
    }

    /// Fails if the store is gone, so that it neither looks empty nor is created again on the disk below. It blocks.
    pub(super) fn check(&self) -> io::Result<()> {
        match fs::metadata(&self.path)
            .and_then(|_| self.mount_point.as_deref().map_or(Ok(true), is_mount_point))
        {
            Ok(true) => Ok(()),
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Err(io::Error::other("its directory is gone or no longer mounted")),
        }
    }

    /// Runs file operations on another thread.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Root) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let root = self.clone();
        limit(self.timeout, blocking(move || work(&root))).await?
    }

    /// Runs an iterator of file operations. The timeout applies to each batch, which ends early if the share is slow.
    pub(super) fn iterate<T: Send + 'static, I: Iterator<Item = io::Result<T>> + Send + 'static>(
        &self,
        items: I,
    ) -> impl Stream<Item = io::Result<T>> + use<T, I> {
        let batches = stream::try_unfold((self.clone(), items), async |(root, mut items)| {
            let read = move |root: &Root| {
                let start = Instant::now();
                let mut batch = Vec::new();
                while batch.len() < BATCH && (batch.is_empty() || start.elapsed() < root.timeout / 4) {
                    let Some(item) = items.next() else { break };
                    batch.push(item);
                }
                root.check()?;
                Ok((!batch.is_empty()).then(|| (stream::iter(batch), (root.clone(), items))))
            };
            root.run(read).await
        });
        batches.try_flatten()
    }
}

fn is_mount_point(path: &Path) -> io::Result<bool> {
    Ok(fs::metadata(path)?.dev() != fs::metadata(path.join(".."))?.dev())
}

fn timed_out(timeout: Duration) -> io::Error {
    io::Error::new(ErrorKind::TimedOut, format!("the file system has not answered for {timeout:?}"))
}

pub(super) async fn limit<T>(timeout: Duration, work: impl Future<Output = T>) -> io::Result<T> {
    tokio::time::timeout(timeout, work).await.map_err(|_| timed_out(timeout))
}

/// Ends with an error if the next item takes longer than `timeout`.
pub(super) fn limit_each<T>(
    timeout: Duration,
    items: impl Stream<Item = T> + Unpin,
) -> impl Stream<Item = io::Result<T>> {
    stream::try_unfold(items, move |mut items| async move {
        Ok(limit(timeout, items.next()).await?.map(|item| (item, items)))
    })
}

/// Like [`Root::run`], for a caller that cannot await.
pub(super) fn wait_for<T: Send + 'static>(
    timeout: Duration,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = mpsc::channel();
    thread::Builder::new().spawn(move || drop(sender.send(work())))?;
    result.recv_timeout(timeout).map_err(|_| timed_out(timeout))?
}
