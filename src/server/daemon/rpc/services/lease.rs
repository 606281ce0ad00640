//! The Lease service. `kvorum_state::lease` describes when a lease expires.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt, TryStreamExt, future};
use kvorum_core::clock::WallClock;
use kvorum_core::space::price::LEASE_ADMISSION_BYTES;
use kvorum_core::types::{LeaseId, MemberId};
use kvorum_proto::etcdserverpb as pb;
use kvorum_state::apply::{Command, Outcome};
use kvorum_state::lease::LeaseCommand;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Response, Status};

use super::consensus::{Consensus, wrong_outcome};
use super::quota::Quota;
use super::tenant_quota::Write;
use crate::rpc::limits::Limits;
use crate::rpc::limits::reads::Reads;
use crate::rpc::pipeline::dispatch::{Call, MessageError, RequestStream};
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::status;

/// The renewals that a stream may always have in flight. Further ones share a budget with the other streams.
const OWN_RENEWALS: usize = 8;
/// The renewals that one stream may have in flight. Beyond this, flow control slows the client.
const PIPELINED_RENEWALS_MAX: usize = 4096;
/// The memory of a listed key or lease, built and encoded, beside the key itself.
const LISTED_BYTES: usize = 40;

pub(super) struct Lease {
    headers: Headers,
    consensus: Consensus,
    quota: Quota,
    reads: Arc<Reads>,
    shared_renewals: Arc<Semaphore>,
    ttl_min: i64,
    next_sequence: AtomicU64,
}

impl Lease {
    pub(super) fn new(
        headers: Headers,
        consensus: Consensus,
        quota: Quota,
        reads: Arc<Reads>,
        limits: &Limits,
    ) -> Self {
        // Starting from the time avoids the IDs that this member generated before a restart.
        let next_sequence = AtomicU64::new(WallClock::system().micros().unsigned_abs());
        let shared_renewals = Arc::new(Semaphore::new(limits.renewals_max().min(Semaphore::MAX_PERMITS)));
        Lease {
            headers,
            consensus,
            quota,
            reads,
            shared_renewals,
            ttl_min: minimum_ttl(limits.election),
            next_sequence,
        }
    }

    pub(super) async fn lease_grant(
        self: Arc<Self>,
        call: Call<pb::LeaseGrantRequest>,
    ) -> Result<pb::LeaseGrantResponse, Status> {
        let _reserved =
            self.quota.admit(Some(Write::LeaseGrant(&call.caller)), LEASE_ADMISSION_BYTES).await?;
        let id = if call.message.id == 0 { self.unused_id() } else { LeaseId(call.message.id) };
        let grant = LeaseCommand::Grant { id, ttl: call.message.ttl.max(self.ttl_min) };
        match self.consensus.propose(&call.caller, Command::Lease(grant)).await? {
            Outcome::LeaseGranted { id, ttl, revision } => Ok(pb::LeaseGrantResponse {
                header: self.headers.at(revision),
                id: id.0,
                ttl,
                error: String::new(),
            }),
            _ => Err(wrong_outcome("lease grant")),
        }
    }

    pub(super) async fn lease_revoke(
        self: Arc<Self>,
        call: Call<pb::LeaseRevokeRequest>,
    ) -> Result<pb::LeaseRevokeResponse, Status> {
        let revoke = LeaseCommand::Revoke(LeaseId(call.message.id));
        match self.consensus.propose(&call.caller, Command::Lease(revoke)).await? {
            Outcome::LeaseRevoked { revision, .. } => {
                Ok(pb::LeaseRevokeResponse { header: self.headers.at(revision) })
            }
            _ => Err(wrong_outcome("lease revoke")),
        }
    }

    /// Renews leases concurrently and responds in request order. A missing lease has TTL 0.
    pub(super) fn lease_keep_alive(
        self: Arc<Self>,
        call: Call<RequestStream<pb::LeaseKeepAliveRequest>>,
    ) -> impl Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> {
        let requests =
            call.message.map_err(|(MessageError::Denied(status) | MessageError::Unreadable(status))| status);
        let (own, shared) = (Arc::new(Semaphore::new(OWN_RENEWALS)), Arc::clone(&self.shared_renewals));
        let admitted =
            requests.then(move |request| admit_renewal(&own, &shared).map(|permit| (request, permit)));
        let renewals = admitted.map(move |(request, permit)| {
            let response = match request {
                Ok(request) => self.renew(request.id).left_future(),
                Err(status) => future::err(status).right_future(),
            };
            response.map(|response| (response, permit))
        });
        renewals.buffered(PIPELINED_RENEWALS_MAX).map(|(response, _permit)| response)
    }

    pub(super) fn renew(
        &self,
        id: i64,
    ) -> impl Future<Output = Result<pb::LeaseKeepAliveResponse, Status>> + use<> {
        // The header comes first, so that a successful response never has a revision after the lease's revocation.
        let header = self.headers.now();
        self.consensus.handle.renew_lease(LeaseId(id)).map(move |ttl| {
            Ok(pb::LeaseKeepAliveResponse { header, id, ttl: ttl.map_err(status::of_raft)?.unwrap_or(0) })
        })
    }

    /// Returns the time left on the leader's timer. A missing lease has TTL -1.
    pub(super) async fn lease_time_to_live(
        self: Arc<Self>,
        call: Call<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let id = LeaseId(call.message.id);
        let time = self.consensus.handle.lease_time_to_live(id).await.map_err(status::of_raft)?;
        let (this, lists_keys) = (self.clone(), call.message.keys);
        let keys = move |headers: &Headers| match lists_keys {
            true => headers.state.leases().get(id).map(|lease| lease.keys()),
            false => Some(Arc::default()),
        };
        if lists_keys && time.is_some() {
            self.consensus.read_index().await?;
        }
        // The set is not held while the call waits, because a write to the lease would have to copy it.
        let bytes =
            keys(&self.headers).map_or(0, |keys| keys.iter().map(|key| LISTED_BYTES + key.len()).sum());
        let build = move || {
            let (ttl, granted_ttl, keys) = match time.zip(keys(&this.headers)) {
                Some((time, keys)) => (time.remaining, time.granted, keys.iter().cloned().collect()),
                None => (-1, 0, Vec::new()),
            };
            Ok(pb::LeaseTimeToLiveResponse { header: this.headers.now(), id: id.0, ttl, granted_ttl, keys })
        };
        self.reads.in_line(call.caller.line()).list(bytes, build).await
    }

    /// Lists the leases that this member has applied. As in etcd, this needs no leader.
    pub(super) async fn lease_leases(
        self: Arc<Self>,
        call: Call<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let bytes = self.headers.state.leases().len() * LISTED_BYTES;
        let headers = self.headers.clone();
        let build = move || {
            let leases = headers.state.leases().iter().map(|(id, _)| pb::LeaseStatus { id: id.0 }).collect();
            Ok(pb::LeaseLeasesResponse { header: headers.now(), leases })
        };
        self.reads.in_line(call.caller.line()).list(bytes, build).await
    }

    fn unused_id(&self) -> LeaseId {
        loop {
            let id = generated_id(self.headers.me, self.next_sequence.fetch_add(1, Ordering::Relaxed));
            if self.headers.state.leases().get(id).is_none() {
                return id;
            }
        }
    }
}

/// Never waits for `shared`, because stalled streams may hold all of it.
fn admit_renewal(
    own: &Arc<Semaphore>,
    shared: &Arc<Semaphore>,
) -> impl Future<Output = Option<OwnedSemaphorePermit>> + use<> {
    match Arc::clone(own).try_acquire_owned().or_else(|_| Arc::clone(shared).try_acquire_owned()) {
        Ok(permit) => future::ready(Some(permit)).left_future(),
        Err(_) => Arc::clone(own).acquire_owned().map(Result::ok).right_future(),
    }
}

/// Returns a positive ID of 16 hex digits. Each member counts from its own ID, which is a hash.
fn generated_id(member: MemberId, sequence: u64) -> LeaseId {
    const HIGH_BIT: u64 = 1 << 62;
    LeaseId((HIGH_BIT + member.0.wrapping_add(sequence) % HIGH_BIT).cast_signed())
}

/// Returns 1.5 election timeouts, rounded up to seconds, as in etcd.
fn minimum_ttl(election: Duration) -> i64 {
    (election * 3 / 2).as_secs_f64().ceil() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minimum_ttl_outlasts_an_election() {
        assert_eq!([100, 1000, 2000, 5000].map(Duration::from_millis).map(minimum_ttl), [1, 2, 3, 8]);
    }

    #[test]
    fn generated_ids_are_positive_and_distinct() {
        for member in [0, 1 << 63, u64::MAX].map(MemberId) {
            let [first, second] = [0, 1].map(|sequence| generated_id(member, sequence).0);
            assert!(first > 0 && second > 0 && first != second, "{member}");
        }
    }

    #[test]
    fn a_runaway_stream_leaves_another_its_own_renewals() {
        let shared = Arc::new(Semaphore::new(20));
        let streams = [OWN_RENEWALS; 2].map(Semaphore::new).map(Arc::new);
        let admitted = streams.map(|own| {
            Vec::from_iter(std::iter::from_fn(|| admit_renewal(&own, &shared).now_or_never().flatten()))
        });
        assert_eq!(admitted.map(|permits| permits.len()), [28, 8]);
    }
}
