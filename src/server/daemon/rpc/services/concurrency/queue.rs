//! Joins the queue of a lock or an election, waits to reach its head, and leaves it if the call fails.

use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::mvccpb::KeyValue;
use kvorum_raft::Error;
use kvorum_state::apply::Command;
use tokio::sync::oneshot;
use tonic::{Code, Status};

use super::requests;
use super::session::Session;
use crate::rpc::pipeline::admission::Kind;
use crate::rpc::wire::{parse, status};

/// The TTL of the lease that a contender gets if it names none, as in etcd.
const DEFAULT_TTL: i64 = 60;
const WITHDRAW_RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Contender {
    pub(super) session: Session,
    pub(super) name: Bytes,
    pub(super) lease: i64,
    pub(super) value: Bytes,
    /// The error text if the contender's key is deleted while it waits.
    pub(super) lost_key_error: &'static str,
}

/// A contender's key at the head of the queue.
pub(super) struct Ownership {
    pub(super) header: Option<pb::ResponseHeader>,
    pub(super) key: KeyValue,
}

/// A contender's key when it joined the queue.
struct QueuedKey {
    header: Option<pb::ResponseHeader>,
    key: KeyValue,
    is_first: bool,
}

impl Contender {
    /// Waits until the contender is the owner. If the future fails or is dropped, the key is withdrawn.
    pub(super) async fn acquire(self) -> Result<Ownership, Status> {
        let (sender, receiver) = oneshot::channel();
        // A separate task outlives a cancelled call, and so learns whether the key was written.
        tokio::spawn(self.run(sender));
        receiver.await.unwrap_or_else(|_| Err(status::stopped()))
    }

    async fn run(self, mut client: oneshot::Sender<Result<Ownership, Status>>) {
        let QueuedKey { header, key, is_first } = match self.enqueue().await {
            Ok(entry) => entry,
            Err(status) => return drop(client.send(Err(status))),
        };
        let acquired = match is_first {
            true => Ok(header),
            false => tokio::select! {
                acquired = self.wait_for_turn(&key) => acquired,
                status = self.session.backend.dispatcher.admission.gate.interrupt(Kind::Read, false) => Err(status),
                () = client.closed() => return self.withdraw(&key).await,
            },
        };
        if acquired.is_err() && self.session.backend.dispatcher.admission.gate.is_leaving() {
            // The member waits only for calls in progress before it stops, so respond last.
            return self.withdraw(&key).await;
        }
        let (has_failed, was_owner) = (acquired.is_err(), is_first && key.version > 1);
        let is_cancelled =
            client.send(acquired.map(|header| Ownership { header, key: key.clone() })).is_err();
        if has_failed || (is_cancelled && !was_owner) {
            self.withdraw(&key).await;
        }
    }

    async fn enqueue(&self) -> Result<QueuedKey, Status> {
        let lease = lease_or_default(&self.session, self.lease).await?;
        let response = self.session.txn(requests::enqueue(&self.name, lease, self.value.clone())).await?;
        let [Some(key), Some(owner)] = requests::first_keys(response.responses) else {
            return Err(Status::unknown(self.lost_key_error));
        };
        Ok(QueuedKey { header: response.header, is_first: owner.create_revision == key.create_revision, key })
    }

    /// Returns the header of a read at which `key` is the owner.
    ///
    /// Local reads are enough while waiting: this member has applied the key, and no predecessor can appear later.
    async fn wait_for_turn(&self, key: &KeyValue) -> Result<Option<pb::ResponseHeader>, Status> {
        let session = &self.session;
        loop {
            let read = session.txn(requests::get_with_predecessor(&self.name, key)).await?;
            let [current, predecessor] = requests::first_keys(read.responses);
            self.check_present(key, current.as_ref())?;
            let Some(predecessor) = predecessor else { break };
            let mut ahead = session.watch_after(read.header, requests::watch_key(predecessor.key)).await?;
            let mut own = session.watch_after(read.header, requests::watch_key(key.key.clone())).await?;
            // An event and a compaction both lead to a new read.
            tokio::select! {
                event = ahead.try_next() => event?,
                event = own.try_next() => event?,
            };
        }
        let read = session.range(requests::get(key.key.clone())).await?;
        self.check_present(key, read.kvs.first())?;
        Ok(read.header)
    }

    /// Fails if the key was deleted, even if it has been created again at the end of the queue.
    fn check_present(&self, key: &KeyValue, current: Option<&KeyValue>) -> Result<(), Status> {
        match current {
            Some(current) if current.create_revision == key.create_revision => Ok(()),
            _ => Err(Status::unknown(self.lost_key_error)),
        }
    }

    /// Deletes the key, even if the caller's token has expired. Retries until the cluster is available.
    async fn withdraw(&self, key: &KeyValue) {
        let backend = &self.session.backend;
        // The key may be at the source of a migration.
        while backend.kv.forwarder.is_active() && !backend.draining.is_cancelled() {
            let session = Session::new(backend, self.session.caller.without_expiry());
            match Box::pin(session.txn(requests::withdraw(key))).await {
                Ok(_) => return,
                Err(error) if error.code() == Code::Unavailable => {}
                Err(_) => break,
            }
            backend.clock.sleep(WITHDRAW_RETRY_INTERVAL).await;
        }
        let txn = parse::txn(requests::withdraw(key), 1).expect("a contender's key is not empty");
        let command = self.session.caller.without_expiry().sign(Command::Txn(txn));
        while let Err(error) = backend.headers.handle.propose(command.clone()).await {
            if backend.draining.is_cancelled()
                || matches!(error, Error::Stopped | Error::Rejected(_) | Error::TooLarge)
            {
                let lease = format!("{:016x}", key.lease);
                tracing::warn!(%error, lease, "failed to delete a waiter's key; it stays until its lease ends");
                return;
            }
            backend.clock.sleep(WITHDRAW_RETRY_INTERVAL).await;
        }
    }
}

/// Returns `lease`, or a new lease if it is 0, so that a contender's key always has one.
pub(super) async fn lease_or_default(session: &Session, lease: i64) -> Result<i64, Status> {
    if lease == 0 { session.grant(DEFAULT_TTL).await } else { Ok(lease) }
}
