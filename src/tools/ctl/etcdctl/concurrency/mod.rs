//! The queue behind `lock` and `elect`, compatible with etcd's `concurrency` package and the Lock service.
//!
//! Each contender writes `NAME/LEASE_ID` under its own lease. The key with the lowest create revision owns the name,
//! and every other contender watches the key just ahead of its own. The queue runs in the client because the Lock and
//! Election services delete a waiting key when its connection breaks. Here, a contender keeps its place in a failover.

pub(crate) mod elect;
pub(crate) mod lock;

use std::time::Duration;

use bytes::Bytes;
use kvorum_client::{Client, ErrorKind, KeepAlive};
use kvorum_core::types::LeaseId;
use kvorum_proto::etcdserverpb as pb;
use pb::range_request::{SortOrder, SortTarget};

use crate::base::fail::Failure;
use crate::base::interrupt::Interrupt;
use crate::base::stderr::{log_line, say};
use crate::etcdctl::events::{Events, revision};
use crate::etcdctl::kv;

/// The session TTL of etcd's client, in seconds.
const DEFAULT_TTL: i64 = 60;

/// A place in the queue, and the lease that holds it.
struct Contender {
    client: Client,
    prefix: Vec<u8>,
    key: Bytes,
    lease: i64,
    renewals: KeepAlive,
    interrupt: Interrupt,
    /// The error if the lease is lost.
    expired: Failure,
}

impl Contender {
    async fn new(client: Client, name: &[u8], ttl: i64, expired: &str) -> Result<Contender, Failure> {
        let ttl = if ttl > 0 { ttl } else { DEFAULT_TTL };
        let lease = client.call(&pb::LeaseGrantRequest { ttl, id: 0 }).await?.id;
        let prefix = queue_prefix(name);
        Ok(Contender {
            key: [&prefix[..], format!("{lease:x}").as_bytes()].concat().into(),
            prefix,
            lease,
            renewals: client.keep_alive(LeaseId(lease)),
            interrupt: Interrupt::catch()?,
            expired: Failure::failed(expired),
            client,
        })
    }

    /// Joins the queue and waits for its turn. Returns a read of the key, made while it owns the name.
    async fn acquire(&mut self, value: Bytes) -> Result<pb::RangeResponse, Failure> {
        // The lease limits how long an outage may last.
        let client = self.client.clone().with_call_timeout(Duration::MAX);
        let put = pb::PutRequest { key: self.key.clone(), value, lease: self.lease, ..Default::default() };
        let wait = async {
            let created = revision(client.put(&put).await?.header);
            wait_for_predecessors(&client, &self.prefix, created).await?;
            let owned =
                client.range(&pb::RangeRequest { key: self.key.clone(), ..Default::default() }).await?;
            if owned.kvs.is_empty() { Err(self.expired.clone()) } else { Ok(owned) }
        };
        tokio::select! {
            result = self.interrupt.cancels(wait) => result,
            () = wait_for_expiry(&mut self.renewals) => Err(self.expired.clone()),
        }
    }

    /// Holds the name until a signal arrives. Fails if the lease is lost first.
    async fn hold(&mut self) -> Result<(), Failure> {
        tokio::select! {
            () = self.interrupt.wait() => Ok(()),
            () = wait_for_expiry(&mut self.renewals) => Err(self.expired.clone()),
        }
    }

    /// Leaves the queue by revoking the lease, and returns `outcome` if that is an error.
    async fn release(self, outcome: Result<(), Failure>) -> Result<(), Failure> {
        // Another contender may own the name by now, so exit without waiting for the cluster.
        if outcome.as_ref() == Err(&self.expired) {
            return outcome;
        }
        match self.client.call(&pb::LeaseRevokeRequest { id: self.lease }).await {
            Err(error) if error.kind() != ErrorKind::LeaseNotFound => outcome.and(Err(error.into())),
            _ => outcome,
        }
    }
}

fn queue_prefix(name: &[u8]) -> Vec<u8> {
    [name, b"/"].concat()
}

/// Returns a request for the oldest (ascending) or newest (descending) key in a queue.
fn queue_end(prefix: &[u8], order: SortOrder) -> pb::RangeRequest {
    pb::RangeRequest {
        sort_target: SortTarget::Create.into(),
        sort_order: order.into(),
        ..kv::prefix_request(prefix, 1)
    }
}

/// Waits until no key in the queue was created before revision `created`.
async fn wait_for_predecessors(client: &Client, prefix: &[u8], created: i64) -> Result<(), Failure> {
    let request =
        pb::RangeRequest { max_create_revision: created - 1, ..queue_end(prefix, SortOrder::Descend) };
    loop {
        let mut response = client.range(&request).await?;
        let Some(predecessor) = response.kvs.pop() else { return Ok(()) };
        // Read the queue again after any change or a compaction.
        Events::after(client, (predecessor.key, Bytes::new()), revision(response.header)).next().await?;
    }
}

async fn wait_for_expiry(renewals: &mut KeepAlive) {
    while let Some(renewal) = renewals.next().await {
        if let Err(error) = renewal {
            say(&log_line("warn", "cannot renew lease", &[("error", &error.to_string())]));
        }
    }
}
