//! The operations that a simulated client repeats.

use bytes::Bytes;
use kvorum_proto::etcdserverpb as pb;
use pb::compare::{CompareTarget, TargetUnion};
use pb::request_op::Request;
use pb::watch_request::RequestUnion;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::grpc::{Connection, Duplex, Method, frame};

/// The key and value sizes of a simulated Kubernetes object.
pub const OBJECT_KEY_BYTES: usize = 48;
pub const OBJECT_BYTES: usize = 1024;

/// Long enough that no lease expires during a run.
const LEASE_TTL_SECONDS: i64 = 24 * 3600;

#[derive(Clone, Debug)]
pub enum Operation {
    Put {
        key_size: usize,
        value_size: usize,
        key_space: usize,
        sequential: bool,
    },
    Range {
        key: Bytes,
        range_end: Bytes,
        serializable: bool,
        limit: i64,
        keys_only: bool,
        count_only: bool,
    },
    /// Reads a random one of the keys that `Put` wrote, with linearizable consistency.
    Get {
        key_size: usize,
        key_space: usize,
    },
    /// Grants leases with IDs from 1.
    Grant,
    /// Renews a random one of the granted leases on the client's stream.
    KeepAlive {
        leases: usize,
    },
    /// Reads the next page of a list, at the revision of its first page.
    ListPage {
        objects: usize,
        page_size: usize,
    },
    /// Replaces the client's object if its revision is unchanged, as kube-apiserver does.
    Update,
    /// Puts a key and waits until every watcher has the event. Each connection has one watch stream.
    Notify {
        watchers_per_stream: usize,
    },
}

/// Returns a value that does not compress, so that compression flatters no server.
fn random_value(random: &mut SmallRng, size: usize) -> Bytes {
    let mut value = vec![0; size];
    random.fill(&mut value[..]);
    value.into()
}

/// One client's state between operations.
pub(super) struct Worker {
    operation: Operation,
    method: Method,
    streams: Vec<Duplex>,
    random: SmallRng,
    /// The key that only this client writes.
    own_key: Bytes,
    /// The value to write, or the encoded request if it never changes.
    payload: Bytes,
    revision: i64,
    list_offset: usize,
}

impl Worker {
    /// Prepares client number `id` and opens its streams.
    pub(super) async fn new(
        operation: &Operation,
        id: usize,
        connections: &[Connection],
    ) -> Result<Worker, String> {
        let connection = &connections[id % connections.len()];
        let mut random = SmallRng::seed_from_u64(id as u64);
        let mut value = |size| random_value(&mut random, size);
        let (method, payload) = match operation.clone() {
            Operation::Put { value_size, .. } => ("KV/Put", value(value_size)),
            Operation::Range { key, range_end, serializable, limit, keys_only, count_only } => {
                let range = pb::RangeRequest { key, range_end, limit, ..Default::default() };
                ("KV/Range", frame(&pb::RangeRequest { serializable, keys_only, count_only, ..range }))
            }
            Operation::Grant => ("Lease/LeaseGrant", Bytes::new()),
            Operation::KeepAlive { .. } => ("Lease/LeaseKeepAlive", Bytes::new()),
            Operation::Get { .. } | Operation::ListPage { .. } => ("KV/Range", Bytes::new()),
            Operation::Update => ("KV/Txn", value(OBJECT_BYTES)),
            Operation::Notify { .. } => ("KV/Put", value(OBJECT_BYTES)),
        };
        let mut worker = Worker {
            operation: operation.clone(),
            method: connection.method(method)?,
            streams: Vec::new(),
            random,
            own_key: format!("/registry/pods/bench/pod-{id}").into(),
            payload,
            revision: 0,
            list_offset: 0,
        };
        match *operation {
            Operation::KeepAlive { .. } => {
                let mut stream =
                    connection.method(method)?.stream(&pb::LeaseKeepAliveRequest { id: 1 }).await?;
                expect_renewal(&mut stream).await?;
                worker.streams.push(stream);
            }
            Operation::Update | Operation::Notify { .. } => {
                let response: pb::PutResponse =
                    connection.method("KV/Put")?.call_and_decode(&worker.own_put()).await?;
                worker.revision = revision(response.header);
            }
            _ => {}
        }
        if let Operation::Notify { watchers_per_stream } = *operation {
            for connection in connections {
                worker.watch(connection, watchers_per_stream).await?;
            }
        }
        Ok(worker)
    }

    /// Performs one operation. `number` counts the operations of all clients.
    pub(super) async fn perform(&mut self, number: usize) -> Result<(), String> {
        let request = match self.operation {
            Operation::Put { key_size, key_space, sequential, .. } => {
                let index =
                    if sequential { number % key_space } else { self.random.random_range(0..key_space) };
                frame(&pb::PutRequest {
                    key: key(index, key_size),
                    value: random_value(&mut self.random, self.payload.len()),
                    ..Default::default()
                })
            }
            Operation::Range { .. } => self.payload.clone(),
            Operation::Get { key_size, key_space } => {
                let key = key(self.random.random_range(0..key_space), key_size);
                frame(&pb::RangeRequest { key, ..Default::default() })
            }
            Operation::Grant => {
                frame(&pb::LeaseGrantRequest { id: number as i64 + 1, ttl: LEASE_TTL_SECONDS })
            }
            Operation::KeepAlive { leases } => {
                let id = self.random.random_range(1..=leases as i64);
                self.streams[0].send(&pb::LeaseKeepAliveRequest { id });
                return expect_renewal(&mut self.streams[0]).await;
            }
            Operation::ListPage { objects, page_size } => return self.list_page(objects, page_size).await,
            Operation::Update => return self.update().await,
            Operation::Notify { watchers_per_stream } => return self.notify(watchers_per_stream).await,
        };
        self.method.call(request).await.map(drop)
    }

    async fn list_page(&mut self, objects: usize, page_size: usize) -> Result<(), String> {
        let offset = self.list_offset;
        self.list_offset = if offset + page_size < objects { offset + page_size } else { 0 };
        let request = pb::RangeRequest {
            key: key(offset, OBJECT_KEY_BYTES),
            range_end: key(objects, OBJECT_KEY_BYTES),
            limit: page_size as i64,
            ..Default::default()
        };
        if offset > 0 {
            return self
                .method
                .call(frame(&pb::RangeRequest { revision: self.revision, ..request }))
                .await
                .map(drop);
        }
        let page: pb::RangeResponse = self.method.call_and_decode(&request).await?;
        self.revision = revision(page.header);
        ensure(page.kvs.len() == page_size && page.count == objects as i64, "the list is incomplete")
    }

    async fn update(&mut self) -> Result<(), String> {
        let only = |request| vec![pb::RequestOp { request: Some(request) }];
        let key = self.own_key.clone();
        let request = pb::TxnRequest {
            compare: vec![pb::Compare {
                key: key.clone(),
                target: CompareTarget::Mod.into(),
                target_union: Some(TargetUnion::ModRevision(self.revision)),
                ..Default::default()
            }],
            success: only(Request::RequestPut(self.own_put())),
            failure: only(Request::RequestRange(pb::RangeRequest { key, ..Default::default() })),
        };
        let response: pb::TxnResponse = self.method.call_and_decode(&request).await?;
        self.revision = revision(response.header);
        ensure(response.succeeded, "an update conflicted although its key has one writer")
    }

    async fn watch(&mut self, connection: &Connection, watchers: usize) -> Result<(), String> {
        let (key, start_revision) = (self.own_key.clone(), self.revision + 1);
        let create = pb::WatchCreateRequest { key, start_revision, ..Default::default() };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut stream = connection.method("Watch/Watch")?.stream(&request).await?;
        (1..watchers).for_each(|_| stream.send(&request));
        for _ in 0..watchers {
            let response: pb::WatchResponse = stream.receive().await?;
            ensure(response.created && !response.canceled, "the server refused a watcher")?;
        }
        self.streams.push(stream);
        Ok(())
    }

    async fn notify(&mut self, watchers_per_stream: usize) -> Result<(), String> {
        let request = frame(&self.own_put());
        self.method.call(request).await?;
        for stream in &mut self.streams {
            for _ in 0..watchers_per_stream {
                let response: pb::WatchResponse = stream.receive().await?;
                ensure(response.events.len() == 1, "a watcher did not get exactly one event")?;
            }
        }
        Ok(())
    }

    fn own_put(&mut self) -> pb::PutRequest {
        self.payload = random_value(&mut self.random, self.payload.len());
        pb::PutRequest { key: self.own_key.clone(), value: self.payload.clone(), ..Default::default() }
    }
}

async fn expect_renewal(stream: &mut Duplex) -> Result<(), String> {
    let response: pb::LeaseKeepAliveResponse = stream.receive().await?;
    ensure(response.ttl > 0, "a lease has expired")
}

fn ensure(condition: bool, error: &str) -> Result<(), String> {
    if condition { Ok(()) } else { Err(error.to_owned()) }
}

fn revision(header: Option<pb::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Returns a key that ends in `number` in big-endian order, so that keys sort numerically.
fn key(number: usize, size: usize) -> Bytes {
    let digits = (number as u64).to_be_bytes();
    let mut key = vec![b'k'; size];
    let count = size.min(digits.len());
    key[size - count..].copy_from_slice(&digits[digits.len() - count..]);
    key.into()
}

#[cfg(test)]
mod tests {
    use super::key;

    #[test]
    fn keys_carry_their_number_at_the_end() {
        assert_eq!(&key(258, 10)[..], b"kk\0\0\0\0\0\0\x01\x02");
        assert_eq!(&key(258, 1)[..], b"\x02");
    }
}
