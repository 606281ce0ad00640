//! Answers requests from a store that this process can read.

use std::path::PathBuf;

use kvorum_backup::past::Reader;
use kvorum_backup::{Progress, Selection, StoreConfig};
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_proto::mvccpb::KeyValue;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::mpsc::Sender;

use super::{Item, Request, connect};
use crate::{Result, State, Version};

pub struct LocalStore {
    config: StoreConfig,
    scope: Selection,
    scratch: PathBuf,
    progress: Progress,
    reader: Option<Reader>,
}

impl LocalStore {
    pub fn new(config: StoreConfig, scope: Selection, scratch: PathBuf, progress: Progress) -> Self {
        Self { config, scope, scratch, progress, reader: None }
    }

    pub(super) async fn answer(&mut self, request: Request, items: Sender<Item>) -> Result<Value> {
        if matches!(request, Request::Inventory) {
            self.reader = None;
        }
        let reader = match &mut self.reader {
            Some(reader) => reader,
            none => {
                let (scope, scratch, progress) =
                    (self.scope.clone(), self.scratch.clone(), self.progress.clone());
                none.insert(Reader::open(self.config.open()?, scope, scratch, progress).await?)
            }
        };
        let send = async |item| {
            items.send(item).await.map_err(|_| Reason::Interrupted.error("the reply is no longer needed"))
        };
        match request {
            Request::Inventory => reply(reader.inventory()),
            Request::Newest { history } => {
                for pair in reader.read_newest(&history).await? {
                    send(Item::Version(Version::of(&pair))).await?;
                }
                reply(())
            }
            Request::RevisionAt { history, time } => reply(reader.revision_at(&history, time).await?),
            Request::Backup { name } => reply(reader.locate_backup(&name)?),
            Request::Times { history, revisions } => reply(reader.read_times(&history, &revisions).await?),
            Request::State { history, range, revision } => {
                let mut state = State::new(revision, Some(&self.scratch));
                let read = async |records| reader.read_state(&history, &range, revision, records).await;
                connect(read, async |pair: KeyValue| state.add(&pair)).await?;
                for version in state.versions() {
                    send(Item::Pair(state.pair(version)?)).await?;
                }
                reply(())
            }
            Request::Changes { history, range, first, last } => {
                let read = async |records| reader.read_changes(&history, &range, first..=last, records).await;
                reply(
                    connect(read, async |pair: KeyValue| send(Item::Version(Version::of(&pair))).await)
                        .await?,
                )
            }
        }
    }
}

fn reply(value: impl Serialize) -> Result<Value> {
    Ok(serde_json::to_value(value).expect("replies are plain data"))
}
