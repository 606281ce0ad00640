//! The Election service.

use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, TryStreamExt, stream};
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb as pb;
use kvorum_proto::mvccpb::event::EventType;
use kvorum_proto::mvccpb::{Event, KeyValue};
use kvorum_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use kvorum_state::auth::{AuthError, Registration};
use kvorum_state::mvcc::KeyRange;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::queue::{Contender, Ownership, lease_or_default};
use super::requests;
use super::session::{Backend, Session, to_outer_error};
use crate::rpc::pipeline::dispatch::{Call, ResponseStream};
use crate::rpc::wire::status::auth_status;

const NOT_LEADER: &str = "election: not leader";

pub(in crate::rpc::services) struct Election(pub(in crate::rpc::services) Arc<Backend>);

impl Election {
    /// Waits until the caller is the leader.
    pub(in crate::rpc::services) async fn campaign(
        self: Arc<Self>,
        call: Call<CampaignRequest>,
    ) -> Result<CampaignResponse, Status> {
        let CampaignRequest { name, lease, value } = call.message;
        let session = Session::new(&self.0, call.caller);
        let contender = Contender { session, name: name.clone(), lease, value, lost_key_error: NOT_LEADER };
        let Ownership { key, .. } = contender.acquire().await?;
        // etcd reports the revision at which the campaign began.
        let header = self.0.headers.at(Revision(key.mod_revision));
        let leader = LeaderKey { name, key: key.key, rev: key.create_revision, lease: key.lease };
        Ok(CampaignResponse { header, leader: Some(leader) })
    }

    /// Changes the leader's value without a new election.
    pub(in crate::rpc::services) async fn proclaim(
        self: Arc<Self>,
        call: Call<ProclaimRequest>,
    ) -> Result<ProclaimResponse, Status> {
        let mut leader = call.message.leader.ok_or_else(missing_leader)?;
        let session = Session::new(&self.0, call.caller);
        leader.lease = lease_or_default(&session, leader.lease).await?;
        let response = session.txn(requests::proclaim(leader, call.message.value)).await?;
        match response.succeeded {
            true => Ok(ProclaimResponse { header: response.header }),
            false => Err(Status::unknown(NOT_LEADER)),
        }
    }

    /// Gives up leadership. Succeeds if it is already lost.
    pub(in crate::rpc::services) async fn resign(
        self: Arc<Self>,
        call: Call<ResignRequest>,
    ) -> Result<ResignResponse, Status> {
        let leader = call.message.leader.ok_or_else(missing_leader)?;
        let response = Session::new(&self.0, call.caller).txn(requests::resign(leader)).await?;
        Ok(ResignResponse { header: response.header })
    }

    pub(in crate::rpc::services) async fn leader(
        self: Arc<Self>,
        call: Call<LeaderRequest>,
    ) -> Result<LeaderResponse, Status> {
        let mut read =
            Session::new(&self.0, call.caller).range(requests::get_owner(&call.message.name)).await?;
        let leader = read.kvs.pop().ok_or_else(|| Status::unknown("election: no leader"))?;
        Ok(LeaderResponse { header: read.header, kv: Some(leader) })
    }

    /// Streams the current leader's value, each value that it proclaims, and then the same for later leaders.
    /// The stream fails once the user may no longer read the election's keys.
    pub(in crate::rpc::services) async fn observe(
        self: Arc<Self>,
        call: Call<LeaderRequest>,
    ) -> Result<impl Stream<Item = Result<LeaderResponse, Status>>, Status> {
        let (session, name) = (Session::new(&self.0, call.caller), call.message.name);
        let request = requests::get_owner(&name);
        let keys = KeyRange::of(request.key.clone(), request.range_end.clone());
        let revoked = CancellationToken::new();
        let revoke = revoked.clone();
        let _registration = session.caller.on_read_loss(move |readable| {
            if !readable.covers(&keys) {
                revoke.cancel();
            }
        });
        let first_read = Some(session.range(request).await?);
        // Like a watch, the stream outlasts its token.
        let session = Session::new(&self.0, session.caller.without_expiry());
        let observer =
            Observer { session, name, first_read, last: None, changes: None, revoked, _registration };
        Ok(stream::try_unfold(observer, |mut observer| async move {
            Ok(Some((observer.next_while_permitted().await?, observer)))
        }))
    }
}

fn missing_leader() -> Status {
    Status::unknown(r#""leader" field must be provided"#)
}

struct Observer {
    session: Session,
    name: Bytes,
    /// Only the first read is linearizable. Later ones follow this member's store, as a watch does.
    first_read: Option<pb::RangeResponse>,
    /// The last value sent, which a read after a compaction may return again.
    last: Option<KeyValue>,
    /// The events of the leader's key.
    changes: Option<ResponseStream<Event>>,
    /// Cancelled when the user loses read access to the election's keys.
    revoked: CancellationToken,
    _registration: Option<Registration>,
}

impl Observer {
    async fn next_while_permitted(&mut self) -> Result<LeaderResponse, Status> {
        let revoked = self.revoked.clone();
        match revoked.run_until_cancelled(self.next()).await {
            // The value may have been written after the loss.
            Some(next) if !revoked.is_cancelled() => next,
            _ => Err(to_outer_error(auth_status(AuthError::PermissionDenied))),
        }
    }

    async fn next(&mut self) -> Result<LeaderResponse, Status> {
        loop {
            let next = match self.changes.take() {
                Some(mut changes) => {
                    self.next_put(&mut changes).await?.inspect(|_| self.changes = Some(changes))
                }
                None => self.find_leader().await?,
            };
            if let Some((header, leader)) = next
                && self.last.as_ref() != Some(&leader)
            {
                self.last = Some(leader.clone());
                return Ok(LeaderResponse { header, kv: Some(leader) });
            }
        }
    }

    /// Waits until there is a leader and starts to watch its key. Returns `None` after a compaction.
    async fn find_leader(&mut self) -> Result<Option<Proclamation>, Status> {
        let local = pb::RangeRequest { serializable: true, ..requests::get_owner(&self.name) };
        let mut read = match self.first_read.take() {
            Some(read) => read,
            None => self.session.range(local).await?,
        };
        let found = match read.kvs.pop() {
            Some(leader) => Some((read.header, leader)),
            None => {
                let mut events =
                    self.session.watch_after(read.header, requests::watch_contenders(&self.name)).await?;
                self.next_put(&mut events).await?
            }
        };
        if let Some((header, leader)) = &found {
            self.changes =
                Some(self.session.watch_after(*header, requests::watch_key(leader.key.clone())).await?);
        }
        Ok(found)
    }

    /// Waits for the next event. Returns `None` after a deletion or a compaction.
    async fn next_put(&mut self, events: &mut ResponseStream<Event>) -> Result<Option<Proclamation>, Status> {
        let put = events.try_next().await?.filter(|event| event.r#type() == EventType::Put);
        Ok(put
            .and_then(|put| put.kv)
            .map(|kv| (self.session.backend.headers.at(Revision(kv.mod_revision)), kv)))
    }
}

/// A leader's key, with the header of a revision at which it had this value.
type Proclamation = (Option<pb::ResponseHeader>, KeyValue);
