//! A bucket prefix or a directory. Paths are relative to it, and errors have a reason and no credentials.

mod config;

use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use kvorum_core::transfer::{FailureReason as Reason, StoreUrl, TransferError};
use object_store::path::Path;
use object_store::{Error, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode};

pub use config::StoreConfig;

use crate::Result;

pub struct Store {
    pub(crate) url: StoreUrl,
    objects: Arc<dyn ObjectStore>,
    /// Some services repeat a request's headers in their errors.
    secrets: Vec<String>,
}

pub(crate) struct Object {
    pub path: String,
    pub size: u64,
    pub modified: Timestamp,
}

impl Store {
    pub(crate) fn list(&self, directory: &'static str) -> impl Stream<Item = Result<Object>> {
        let objects = self.objects.list(Some(&Path::from(directory)));
        objects.map_err(move |error| self.error("list", directory, &error)).map_ok(|object| Object {
            path: object.location.into(),
            size: object.size,
            modified: Timestamp::from_second(object.last_modified.timestamp()).unwrap_or_default(),
        })
    }

    /// Reads a small object, if it exists.
    pub(crate) async fn get(&self, path: &str) -> Result<Option<Bytes>> {
        let read = async { self.objects.get(&Path::parse(path)?).await?.bytes().await };
        match read.await.map_err(|error| self.error("read", path, &error)) {
            Err(error) if error.reason == Reason::BackupNotFound => Ok(None),
            result => result.map(Some),
        }
    }

    /// Returns the size and the contents of a large object.
    pub(crate) async fn stream(&self, path: &str) -> Result<(u64, impl Stream<Item = Result<Bytes>>)> {
        let failed = move |error| self.error("read", path, &error);
        let object = async { self.objects.get(&Path::parse(path)?).await }.await.map_err(failed)?;
        let contents = match object.payload {
            // The library reads files in 8 kB chunks, which is slow.
            object_store::GetResultPayload::File(file, _) => crate::pipe::read_file(file)
                .map_err(|error| Error::Generic { store: "file", source: error.into() })
                .boxed(),
            object_store::GetResultPayload::Stream(stream) => stream,
        };
        Ok((object.meta.size, contents.map_err(failed)))
    }

    /// Writes an object atomically and durably.
    pub(crate) async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        let result = self.objects.put(&Path::from(path), bytes.into()).await;
        result.map(drop).map_err(|error| self.error("write", path, &error))
    }

    /// Writes an object unless it exists, and returns what the store holds afterwards.
    pub(crate) async fn put_if_absent(&self, path: &str, bytes: Bytes) -> Result<Bytes> {
        // Some services have no conditional writes, and some file systems no hard links. The read below decides.
        let _ = self.objects.put_opts(&Path::from(path), bytes.clone().into(), PutMode::Create.into()).await;
        match self.get(path).await? {
            Some(stored) => Ok(stored),
            None => self.put(path, bytes.clone()).await.map(|()| bytes),
        }
    }

    pub(crate) async fn start_upload(&self, path: &str) -> Result<Box<dyn MultipartUpload>> {
        self.objects.put_multipart(&Path::from(path)).await.map_err(|error| self.error("write", path, &error))
    }

    /// Deletes objects in any order. A missing object is not an error.
    pub(crate) async fn delete(&self, paths: impl IntoIterator<Item = String>) -> Result<()> {
        let paths: Vec<_> = paths.into_iter().map(Path::from).collect();
        let mut results = self.objects.delete_stream(stream::iter(paths).map(Ok).boxed());
        while let Some(result) = results.next().await {
            match result {
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(self.error("delete", "objects", &error)),
            }
        }
        Ok(())
    }

    pub(crate) fn error(&self, action: &str, path: &str, error: &Error) -> TransferError {
        let cause = describe(error, &self.secrets);
        // The library keeps the HTTP status of a failed list or upload only in its message.
        let mentions = |texts: &[&str]| texts.iter().any(|text| cause.contains(text));
        let (reason, advice) = if mentions(&["NoSuchBucket", "ContainerNotFound"]) {
            (Reason::StoreNotFound, "create the bucket or correct the URL")
        } else if mentions(&["401 Unauthorized", "403 Forbidden", "AccessDenied", "Permission denied"]) {
            (Reason::StoreAccessDenied, "check the credentials and their permissions")
        } else if action == "read" && matches!(error, Error::NotFound { .. }) {
            (Reason::BackupNotFound, "it does not exist")
        } else {
            (Reason::StoreUnavailable, "check the store and its endpoint")
        };
        reason.error(format!("cannot {action} {path} in {}; {advice}: {cause}", self.url))
    }
}

/// Formats an error with its root cause and without the secrets.
fn describe(error: &(dyn std::error::Error + 'static), secrets: &[String]) -> String {
    let mut text = error.to_string();
    let root = std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error).to_string();
    if !text.contains(&root) {
        text = format!("{text}: {root}");
    }
    // The rest of an XML error may echo the signed request, with a session token that is not in `secrets`.
    if let Some((head, body)) = text.split_once("<?xml").or_else(|| text.split_once("<Error")) {
        let element = |tag: &str| body.split_once(tag)?.1.split('<').next();
        let parts: Vec<&str> = ["<Code>", "<Message>"].into_iter().filter_map(element).collect();
        text = format!("{head}{}", parts.join(": "));
    }
    secrets.iter().fold(text, |text, secret| text.replace(secret, "<redacted>"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_error_keeps_only_the_code_and_message_of_the_response() {
        let error = std::io::Error::other(
            "403: <Error><Code>ExpiredToken</Code><Message>Bad key1</Message><Token-0>abc</Token-0></Error>",
        );
        assert_eq!(super::describe(&error, &["key1".into()]), "403: ExpiredToken: Bad <redacted>");
    }
}
