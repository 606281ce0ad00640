//! A bucket prefix or a directory. Paths are relative to it, and errors have a reason and no credentials.

mod backend;
mod config;
mod directory;
mod download;
mod error;
mod fstab;
mod http;
mod listing;
mod mount;
mod retry;
mod staged;
mod upload;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, Provider, StoreUrl, TransferError};
use object_store::path::Path;
use object_store::{Error, MultipartUpload, ObjectStoreExt, PutMode};

use backend::Backend;
pub use config::StoreConfig;
use directory::local_error;
use mount::Root;

use crate::encryption::Keys;
use crate::error::Result;

type Items<T> = BoxStream<'static, Result<T, Error>>;

#[derive(Clone)]
pub struct Store {
    pub(crate) url: StoreUrl,
    /// The methods of the store transfer bytes as they are. The readers and writers of each format apply these keys.
    pub(crate) keys: Keys,
    backend: Arc<Backend>,
    /// The location of a directory store.
    root: Option<Root>,
    /// This command has created the directory.
    is_new: bool,
    lists_in_order: bool,
    uses_workload_identity: bool,
    /// Some services repeat a request's headers in their errors.
    secrets: Vec<String>,
}

/// A listed object. A directory store reports no size and no time for the `.zst` files of the archive.
pub(crate) struct Object {
    pub path: String,
    pub size: u64,
    pub modified: Timestamp,
}

impl From<object_store::ObjectMeta> for Object {
    fn from(object: object_store::ObjectMeta) -> Self {
        let modified = Timestamp::from_second(object.last_modified.timestamp()).unwrap_or_default();
        Object { path: object.location.into(), size: object.size, modified }
    }
}

impl Store {
    /// Returns what to tell the user if the store's directory was missing or held no backups. Its share may only be unmounted.
    pub fn describe_creation(&self) -> Option<String> {
        self.is_new.then(|| {
            format!("created the new store {}; if it should exist, check the URL and its mount", self.url)
        })
    }

    /// Limits a call of the library's file store. A bucket's client has its own timeouts.
    async fn limit<T>(&self, call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let Some(root) = &self.root else { return call.await };
        match mount::limit(root.timeout, call).await.map_err(local_error)? {
            Err(missing @ Error::NotFound { .. }) => {
                root.run(Root::check).await.map_err(local_error).and(Err(missing))
            }
            result => result,
        }
    }

    fn limit_each<T: Send + 'static>(&self, items: Items<T>) -> Items<T> {
        let Some(root) = &self.root else { return items };
        mount::limit_each(root.timeout, items).map(|item| item.map_err(local_error)?).boxed()
    }

    /// Lists the objects below a directory, in any order.
    pub(crate) fn list(&self, directory: &'static str) -> impl Stream<Item = Result<Object>> {
        let objects = match &self.root {
            Some(root) => directory::list(root, directory).map_err(local_error).boxed(),
            None => {
                let (objects, prefix) = (self.backend.objects(), Path::from(directory));
                let objects = match self.lists_in_order {
                    true => listing::list(objects, prefix).boxed(),
                    false => objects.list(Some(&prefix)),
                };
                objects.map_ok(Object::from).boxed()
            }
        };
        objects.map_err(move |error| self.error("list", directory, &error))
    }

    /// Reads a small object, if it exists.
    pub(crate) async fn get(&self, path: &str) -> Result<Option<Bytes>> {
        let read = async {
            let objects = self.backend.objects();
            if self.root.is_some() {
                return objects.get(&Path::parse(path)?).await?.bytes().await;
            }
            let (_, chunks) = download::open(objects, path).await?;
            Ok(chunks.try_collect::<Vec<_>>().await?.concat().into())
        };
        match self.limit(read).await.map_err(|error| self.error("read", path, &error)) {
            Err(error) if error.reason == Reason::BackupNotFound => Ok(None),
            result => result.map(Some),
        }
    }

    /// Returns a large object with its contents.
    pub(crate) async fn stream(&self, path: &str) -> Result<(Object, impl Stream<Item = Result<Bytes>>)> {
        let failed = move |error| self.error("read", path, &error);
        let (meta, chunks) =
            self.limit(download::open(self.backend.objects(), path)).await.map_err(failed)?;
        Ok((meta.into(), self.limit_each(chunks).map_err(failed)))
    }

    /// Writes an object atomically and durably.
    pub(crate) async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        self.put_or_keep(path, bytes.clone(), |stored| *stored == bytes).await
    }

    /// Like [`Store::put`], but also succeeds if the write fails and the bucket holds an equivalent object.
    ///
    /// A request can succeed although its response is lost, and a write-once bucket then refuses the repeated one.
    /// Each service has its own error for that, so the object decides. A file that exists may not be durable.
    pub(crate) async fn put_or_keep(
        &self,
        path: &str,
        bytes: Bytes,
        is_equivalent: impl FnOnce(&Bytes) -> bool,
    ) -> Result<()> {
        let Err(error) = self.write(path, bytes, PutMode::Overwrite).await else { return Ok(()) };
        if self.root.is_none()
            && let Ok(Some(stored)) = self.get(path).await
            && is_equivalent(&stored)
        {
            return Ok(());
        }
        Err(self.error("write", path, &error))
    }

    /// Writes an object unless it exists, and returns what the store holds afterwards. The bytes must be unique to
    /// this write, because it removes such a file if it fails.
    pub(crate) async fn put_if_absent(&self, path: &str, bytes: Bytes) -> Result<Bytes> {
        // Some services have no conditional writes, and some file systems no hard links. The read below decides.
        let written = self.write(path, bytes.clone(), PutMode::Create).await;
        let stored = match self.get(path).await {
            Ok(stored) => stored,
            Err(_) if written.is_ok() => return Ok(bytes),
            Err(error) => return Err(error),
        };
        let written = match stored {
            Some(stored) if self.root.is_none() || stored != bytes => return Ok(stored),
            Some(_) => written.map_err(|error| self.error("write", path, &error)),
            None => self.put(path, bytes.clone()).await,
        };
        // A file gets its name before its directory is synced. If that fails, a power cut can still remove it.
        if written.is_err()
            && self.root.is_some()
            && self.get(path).await.is_ok_and(|stored| stored.as_ref() == Some(&bytes))
        {
            let _ = self.delete([path.to_owned()]).await;
        }
        written.map(|()| bytes)
    }

    async fn write(&self, path: &str, bytes: Bytes, mode: PutMode) -> Result<(), Error> {
        let location = Path::from(path);
        if let Some(root) = &self.root {
            let put = move |root: &Root| staged::put(root, &root.path.join(location.as_ref()), &bytes, &mode);
            return root.run(put).await.map_err(local_error);
        }
        loop {
            let (may_add_checksums, objects) = (self.may_add_checksums(), self.backend.objects());
            match objects.put_opts(&location, bytes.clone().into(), mode.clone().into()).await {
                Err(error) if may_add_checksums && error::demands_checksum(&error) => {
                    self.backend.enable(|quirks| quirks.checksums = true)?
                }
                result => return result.map(drop),
            }
        }
    }

    /// Starts an upload in parts. No object and no other upload may have this path.
    pub(crate) async fn start_upload(&self, path: &str) -> Result<Box<dyn MultipartUpload>> {
        self.open_upload(Path::from(path)).await.map_err(|error| self.error("write", path, &error))
    }

    async fn open_upload(&self, path: Path) -> Result<Box<dyn MultipartUpload>, Error> {
        if let Some(root) = &self.root {
            let start = move |root: &Root| staged::Upload::start(root, &root.path.join(path.as_ref()));
            return Ok(Box::new(root.run(start).await.map_err(local_error)?));
        }
        if self.may_add_checksums() {
            match upload::probe(&*self.backend.objects(), &path).await {
                Err(error) if error::demands_checksum(&error) => {
                    self.backend.enable(|quirks| quirks.checksums = true)?
                }
                result => result?,
            }
        }
        let objects = self.backend.objects();
        let inner = objects.put_multipart(&path).await?;
        Ok(Box::new(upload::Upload { inner, objects, path }))
    }

    fn may_add_checksums(&self) -> bool {
        self.url.provider == Provider::S3 && !self.backend.quirks().checksums
    }

    /// Deletes objects in any order. A missing object is not an error.
    pub(crate) async fn delete(&self, paths: impl IntoIterator<Item = String>) -> Result<()> {
        let paths: Vec<_> = paths.into_iter().map(Path::from).collect();
        self.delete_paths(paths).await.map_err(|error| self.error("delete", "objects", &error))
    }

    async fn delete_paths(&self, paths: Vec<Path>) -> Result<(), Error> {
        let delete =
            |paths: Vec<Path>| self.backend.objects().delete_stream(stream::iter(paths).map(Ok).boxed());
        if self.url.provider == Provider::S3 && !self.backend.quirks().single_deletes {
            match delete(paths.clone()).map_ok(drop).try_collect().await {
                Err(error) if error::may_lack_bulk_delete(&error) => {
                    self.backend.enable(|quirks| quirks.single_deletes = true)?
                }
                result => return result,
            }
        }
        let mut results = self.limit_each(delete(paths));
        while let Some(result) = results.next().await {
            match result {
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Removes what killed uploads left in a directory store, if it has not changed for `older_than`. A bucket needs
    /// a lifecycle rule instead.
    pub(crate) async fn remove_stale_uploads(&self, older_than: Duration) -> Result<()> {
        let Some(root) = &self.root else { return Ok(()) };
        let result =
            root.iterate(directory::remove_stale_uploads(&root.path, older_than)).try_collect().await;
        result.map_err(|error| self.error("delete", "unfinished uploads", &local_error(error)))
    }

    pub(crate) fn error(&self, action: &str, path: &str, error: &Error) -> TransferError {
        let (reason, advice) = match self.uses_workload_identity {
            true => error::classify_with_identity(action, error),
            false => error::classify(action, error),
        };
        let advice = match reason {
            Reason::StoreAccessDenied if self.root.is_some() => {
                "run this as the owner of the store, or give all its files to this user with `chown -R`"
            }
            Reason::StoreUnavailable if self.root.is_some() => {
                "check the directory, and that its share is mounted and answers"
            }
            _ => advice,
        };
        let cause = error::describe(error, &self.secrets);
        reason.error(format!("cannot {action} {path} in {}; {advice}: {cause}", self.url))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::fs;
    use std::time::Duration;

    use tempfile::TempDir;

    use super::Store;
    use super::config::tests::config;

    pub(crate) fn store_with(files: &[&str]) -> (TempDir, Store) {
        store_with_timeout(files, Duration::from_mins(5))
    }

    pub(super) fn store_with_timeout(files: &[&str], timeout: Duration) -> (TempDir, Store) {
        let root = TempDir::new().unwrap();
        for file in files.iter().map(|file| root.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "data").unwrap();
        }
        let mut config = config(&format!("file://{}", root.path().display()), &[]);
        (config.endpoint, config.timeout) = (None, timeout);
        (root, config.open().unwrap())
    }
}
