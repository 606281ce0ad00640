//! Control requests over connections that the caller's own runtime drives.
//!
//! A follower may sync on the Raft thread, so a hung disk can block that thread and all its links. These still work.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BytesMut;
use kvorum_core::types::MemberId;
use parking_lot::Mutex;

use super::dial::{Connection, Dialer};
use super::message::{Link, Reply, Request};
use super::peer::Peer;

pub(crate) struct DirectLinks {
    dialer: Arc<Dialer>,
    idle: Mutex<BTreeMap<MemberId, Connection>>,
}

impl DirectLinks {
    pub(crate) fn new(dialer: Arc<Dialer>) -> Self {
        Self { dialer, idle: Mutex::default() }
    }

    /// The caller sets the timeout. A request that fails or is cancelled closes its connection.
    pub(crate) async fn request(&self, peer: &Peer, request: Request) -> Option<Reply> {
        let idle = self.idle.lock().remove(&peer.id);
        let mut link = match idle {
            Some(link) => link,
            None => Box::pin(self.dialer.dial(peer, Link::Control)).await.ok()?,
        };
        let mut out = BytesMut::new();
        request.put(0, &mut out);
        link.writer.send(&mut out).await.ok()?;
        let reply = Reply::get(link.reader.next().await.ok()?).ok()?;
        self.idle.lock().insert(peer.id, link);
        Some(reply)
    }

    pub(crate) fn is_open(&self, peer: MemberId) -> bool {
        self.idle.lock().contains_key(&peer)
    }

    pub(crate) fn close(&self) {
        self.idle.lock().clear();
    }
}
