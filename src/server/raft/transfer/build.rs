//! Moves the files of a build: from the builder to a peer, or to a member that lacks them when an entry adopts them.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_core::types::{LogIndex, MemberId};
use kvorum_state::engine::Received;
use kvorum_state::standby::BuildId;

use super::{Transfers, report};
use crate::transport::message::Link;
use crate::transport::part_link::PartLink;
use crate::transport::peer::Peer;
use crate::transport::repair_message::RepairRequest;

/// Names the member in an error, because all members usually have the same paths.
pub(crate) fn of_member(id: MemberId, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("member {id}: {error}"))
}

impl Transfers {
    pub(crate) fn connected_peers(&self) -> Vec<Arc<Peer>> {
        let connected = self.peers.states().into_iter().filter(|state| state.active_since.is_some());
        connected.filter_map(|state| self.peers.get(state.id)).collect()
    }

    async fn request(&self, peer: &Peer, request: &RepairRequest) -> io::Result<PartLink> {
        let connection = self.dialer.dial(peer, Link::Repair).await?;
        PartLink::request(&self.dialer.host, self.dialer.timing, connection, request).await
    }

    /// Returns when the peer has synced and pinned the files.
    pub(crate) async fn push_build(&self, peer: &Peer, build: BuildId) -> io::Result<()> {
        let request = RepairRequest { offers_build: true, ..RepairRequest::default() };
        self.send_build(self.request(peer, &request).await?, build).await
    }

    pub(crate) async fn send_build(&self, link: PartLink, build: BuildId) -> io::Result<()> {
        let sender =
            self.engine.run(move |engine| engine.send_build(&build).ok_or(io::ErrorKind::NotFound.into()));
        self.send(link, sender.await?).await.map(drop)
    }

    /// Receives a state, or else a build, and reports the result to the sender.
    pub(crate) async fn accept(
        &self,
        mut link: PartLink,
        of_state: bool,
    ) -> io::Result<Option<Box<Received>>> {
        let offer = link.receive_offer(of_state).await?;
        let result = self.receive(&mut link, offer).await;
        report(link, &result, Bytes::new()).await;
        result
    }

    /// Fetches the files that the entry at `index` adopts, and returns `None`. A peer releases them after its next
    /// checkpoint, so if none has them, it returns the state of a peer that has applied that entry.
    pub(crate) async fn fetch_build(
        &self,
        build: &BuildId,
        index: LogIndex,
    ) -> io::Result<Option<Box<Received>>> {
        let files = RepairRequest { build: Some(build.clone()), ..RepairRequest::default() };
        let state = RepairRequest { whole_state: true, applied_min: index.0, ..RepairRequest::default() };
        let mut error = io::Error::new(io::ErrorKind::NotConnected, "no peer is connected");
        for request in [files, state] {
            for peer in self.connected_peers() {
                match async { self.accept(self.request(&peer, &request).await?, request.whole_state).await }
                    .await
                {
                    Ok(received) => return Ok(received),
                    Err(cause) => error = of_member(peer.id, &cause),
                }
            }
        }
        Err(error)
    }
}
