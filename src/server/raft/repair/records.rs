//! Fetches records from the peers. Each is asked in turn, so the members may be damaged in different places.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kvorum_core::types::Revision;
use kvorum_state::mvcc::{RecordId, Records};
use tokio::time::timeout;

use super::source::history_of;
use crate::transport::dial::{Connection, Dialer};
use crate::transport::message::Link;
use crate::transport::peer::Peer;
use crate::transport::peers::Peers;
use crate::transport::repair_message::{Record, RecordsReply, RepairRequest};

/// The connections of one attempt at a repair. A peer that fails is left out until the next attempt.
pub(super) struct RecordFetch<'a> {
    dialer: &'a Dialer,
    sources: Vec<Source>,
}

struct Source {
    peer: Arc<Peer>,
    connection: Option<Connection>,
    has_failed: bool,
}

#[derive(Default)]
pub(super) struct Fetched {
    pub records: Records,
    /// A peer has compacted a record that no peer could supply.
    pub is_gone: bool,
}

impl<'a> RecordFetch<'a> {
    pub(super) fn new(dialer: &'a Dialer, peers: &Peers) -> Self {
        let connected = peers.states().into_iter().filter(|state| state.active_since.is_some());
        let peers = connected.filter_map(|state| peers.get(state.id));
        let mut sources: Vec<_> =
            peers.map(|peer| Source { peer, connection: None, has_failed: false }).collect();
        // A peer whose data has diverged must not be the first for good.
        let first = dialer.host.random() as usize % sources.len().max(1);
        sources.rotate_left(first);
        Self { dialer, sources }
    }

    /// `wanted` is in ascending order.
    pub(super) async fn fetch(&mut self, mut wanted: Vec<RecordId>) -> Fetched {
        let mut fetched = Fetched::default();
        for source in self.sources.iter_mut().filter(|source| !source.has_failed) {
            match source.ask(self.dialer, &wanted).await {
                Ok(reply) => {
                    let entry =
                        |record: Record| ((Revision(record.revision), record.subrevision), record.body);
                    fetched.records.extend(reply.records.into_iter().map(entry));
                    fetched.is_gone |= reply.has_moved_on;
                }
                Err(error) => {
                    tracing::debug!(peer = %source.peer.id, %error, "cannot fetch records");
                    source.has_failed = true;
                }
            }
            wanted.retain(|id| !fetched.records.contains_key(id));
            if wanted.is_empty() {
                return Fetched { is_gone: false, ..fetched };
            }
        }
        fetched
    }
}

impl Source {
    async fn ask(&mut self, dialer: &Dialer, wanted: &[RecordId]) -> io::Result<RecordsReply> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => dialer.dial(&self.peer, Link::Repair).await?,
        };
        let Connection { reader, writer, .. } = self.connection.insert(connection);
        let record = |id: &RecordId| Record { revision: id.0.0, subrevision: id.1, body: Bytes::new() };
        let ((history, import_session), mut out) = (history_of(&dialer.state), BytesMut::new());
        let records = wanted.iter().map(record).collect();
        RepairRequest { history, import_session, records, ..RepairRequest::default() }.put(&mut out);
        let limit = dialer.timing.bulk_link_timeout();
        timeout(limit, writer.send(&mut out)).await??;
        RecordsReply::get(reader.next_unless_silent(limit).await?)
    }
}
