//! The past in a backup store. A [`Store`] answers each [`Request`] with a stream of items and then one reply.
//!
//! `local` reads the store itself. `remote` sends the requests over a byte stream to a process that has the store's
//! credentials and runs [`serve`].

mod frame;
mod local;
mod remote;

use std::collections::BTreeSet;

use jiff::Timestamp;
use kvorum_backup::past::KeyRange;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_proto::mvccpb::KeyValue;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

pub use local::LocalStore;
use remote::RemoteStore;
pub use remote::{Connect, Connection, serve};

use crate::{Result, Version};

const QUEUED_ITEMS: usize = 8;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Request {
    /// Lists the store again, and replies with an `Inventory`.
    Inventory,
    /// Sends the versions of some of the last writes, of any keys.
    Newest { history: String },
    /// Replies with the revision.
    RevisionAt { history: String, time: Timestamp },
    /// Replies with the history and the revision of a backup.
    Backup { name: String },
    /// Replies with a map from revisions to `Received`.
    Times { history: String, revisions: BTreeSet<i64> },
    /// Sends the pairs that existed at the revision.
    State { history: String, range: KeyRange, revision: i64 },
    /// Sends versions, and replies with a list of `Searched`.
    Changes { history: String, range: KeyRange, first: i64, last: i64 },
}

#[derive(Debug, PartialEq)]
pub(crate) enum Item {
    Pair(KeyValue),
    Version(Version),
}

/// Nothing is opened or connected before the first request.
pub struct Store(Backend);

enum Backend {
    Local(Box<LocalStore>),
    Remote(RemoteStore),
}

impl Store {
    pub fn local(store: LocalStore) -> Self {
        Self(Backend::Local(Box::new(store)))
    }

    pub fn remote(connect: Connect) -> Self {
        Self(Backend::Remote(RemoteStore::Unused(connect)))
    }

    pub(crate) fn is_remote(&self) -> bool {
        matches!(self.0, Backend::Remote(_))
    }

    /// After an error, the items that `visit` has received are incomplete.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &mut self,
        request: Request,
        mut visit: impl FnMut(Item) -> Result<()>,
    ) -> Result<T> {
        let reply = match &mut self.0 {
            Backend::Local(store) => {
                connect(async |items| store.answer(request, items).await, async |item| visit(item)).await?
            }
            Backend::Remote(store) => store.ask(&request, visit).await?,
        };
        serde_json::from_value(reply).map_err(|error| {
            Reason::UnsupportedVersion.error(format!("cannot understand the store's reply: {error}"))
        })
    }
}

/// Runs a producer and its consumer, with a bounded queue between them.
async fn connect<T, R>(
    produce: impl AsyncFnOnce(mpsc::Sender<T>) -> Result<R>,
    mut consume: impl AsyncFnMut(T) -> Result<()>,
) -> Result<R> {
    let (sender, mut queue) = mpsc::channel(QUEUED_ITEMS);
    // The queue outlives a failed consumer, so that its error is the one returned.
    let drain = async {
        while let Some(item) = queue.recv().await {
            consume(item).await?;
        }
        Ok(())
    };
    tokio::try_join!(drain, produce(sender)).map(|((), result)| result)
}
