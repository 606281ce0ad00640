//! Serves the repair link: records by their revision, the whole applied state, or the files of a build. Any member does,
//! leader or not.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kvorum_core::types::Revision;
use kvorum_state::apply::State;
use kvorum_state::engine::Sender;
use kvorum_state::mvcc::RecordId;
use tokio::time::timeout;

use crate::codec::{self, invalid_data};
use crate::host::Host;
use crate::log::{Raft, current_state};
use crate::timing::Timing;
use crate::transfer::Transfers;
use crate::transport::frame::{FrameReader, FrameWriter};
use crate::transport::part_link::PartLink;
use crate::transport::repair_message::{Record, RecordsReply, RepairRequest};

/// A request is for one chunk, which is far below both limits.
const RECORDS_MAX: usize = 1 << 16;
const REPLY_BYTES_MAX: usize = 8 << 20;

pub(crate) struct RepairSource {
    pub timing: Timing,
    pub raft: Raft,
    pub state: State,
    pub transfers: Arc<Transfers>,
    pub host: Host,
}

impl RepairSource {
    pub(crate) async fn serve(&self, mut reader: FrameReader, mut writer: FrameWriter) -> io::Result<()> {
        loop {
            let request = RepairRequest::get(reader.next_unless_silent(self.timing.store_timeout()).await?)?;
            if request.whole_state {
                return self.send_state(self.transfers.link(reader, writer), request.applied_min).await;
            }
            if let Some(build) = request.build {
                return self.transfers.send_build(self.transfers.link(reader, writer), build).await;
            }
            if request.offers_build {
                return self.transfers.accept(self.transfers.link(reader, writer), false).await.map(drop);
            }
            let (state, mut out) = (self.state.clone(), BytesMut::new());
            self.host.spawn_blocking(move || read_records(&state, &request)).await??.put(&mut out);
            timeout(self.timing.store_timeout(), writer.send(&mut out)).await??;
        }
    }

    async fn send_state(&self, link: PartLink, applied_min: u64) -> io::Result<()> {
        if self.state.applied().0.0 < applied_min {
            return Err(io::Error::other(format!("this member has not applied entry {applied_min}")));
        }
        let mut current = timeout(self.timing.link_timeout(), current_state(&self.raft)).await??;
        let (Some(state), Some(last)) = (current.frozen.take(), current.last) else {
            return Err(io::Error::other("this member has applied no entry"));
        };
        let meta = codec::checkpoint_meta(&last, &current.membership);
        tracing::info!(index = last.index + 1, "sending the state to a member that lacks data");
        let sender = self.host.spawn_blocking(move || Sender::of_state(&state, meta.into(), Bytes::new()));
        self.transfers.send(link, sender.await??).await.map(drop)
    }
}

/// Returns the history ID and the import session, which together tell whose revisions these are.
pub(super) fn history_of(state: &State) -> (u64, u64) {
    (state.history().map_or(0, |history| history.id.get()), state.store().import_session())
}

fn read_records(state: &State, request: &RepairRequest) -> io::Result<RecordsReply> {
    let ids: Vec<RecordId> =
        request.records.iter().map(|record| (Revision(record.revision), record.subrevision)).collect();
    if ids.len() > RECORDS_MAX || !ids.is_sorted() {
        return Err(invalid_data(format!("a request must list at most {RECORDS_MAX} records, in order")));
    }
    let (store, (history, session)) = (state.store(), history_of(state));
    // Either member may not have applied the entry that assigns the ID.
    let is_other_history = history != request.history && history != 0 && request.history != 0;
    if is_other_history || session != request.import_session {
        return Ok(RecordsReply { records: Vec::new(), has_moved_on: session > request.import_session });
    }
    let found = store.read_records(&ids, REPLY_BYTES_MAX);
    let compacted = store.compacted_revision();
    let has_moved_on =
        !found.is_incomplete && ids.iter().any(|id| id.0 < compacted && !found.records.contains_key(id));
    let record =
        |((revision, subrevision), body): (RecordId, _)| Record { revision: revision.0, subrevision, body };
    Ok(RecordsReply { records: found.records.into_iter().map(record).collect(), has_moved_on })
}
