//! The Cluster service: who belongs to the cluster, and its changes.
//!
//! Ours beside etcd's: a member list says in the response header `kvorum-membership` at which position of the
//! log it last changed, and a request may name that position in `kvorum-if-membership`: it is refused when the
//! membership has moved since. With `--kvorum-managed-membership`, a change requires the operator credential, or
//! the `kvorum-manager` header if the member has no service credentials.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use http::{HeaderMap, HeaderName};
use kvorum_bootstrap::ids;
use kvorum_core::membership::{Change, Member, Refusal};
use kvorum_core::types::{IF_MEMBERSHIP_HEADER, LogIndex, MANAGER_HEADER, MEMBERSHIP_HEADER, MemberId};
use kvorum_proto::etcdserverpb as pb;
use kvorum_raft::{Condition, Handle};
use kvorum_state::apply::{Command, Outcome};
use tonic::{Response, Status};

use crate::rpc::pipeline::dispatch::Call;
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::{parse, responses, status};

const IF_MEMBERSHIP: HeaderName = HeaderName::from_static(IF_MEMBERSHIP_HEADER);
const MANAGER: HeaderName = HeaderName::from_static(MANAGER_HEADER);

pub(super) struct Cluster {
    pub(super) headers: Headers,
    pub(super) handle: Handle,
    /// Refuse changes that could cost the quorum (`--strict-reconfig-check`).
    pub(super) strict: bool,
    pub(super) learners_max: usize,
    /// Refuse changes by anybody but the manager of the membership (`--kvorum-managed-membership`).
    pub(super) managed: bool,
}

impl Cluster {
    pub(super) async fn member_add(
        self: Arc<Self>,
        call: Call<pb::MemberAddRequest>,
    ) -> Result<pb::MemberAddResponse, Status> {
        let peer_urls = parse::peer_urls(&call.message.peer_ur_ls).map_err(status::of_invalid)?;
        let member = Member {
            id: ids::added_member_id(&peer_urls, unix_seconds()),
            peer_urls: peer_urls.iter().map(ToString::to_string).collect(),
            is_learner: call.message.is_learner,
            ..Member::default()
        };
        let members = self.change(&call, Change::Add(member.clone())).await?;
        Ok(pb::MemberAddResponse {
            header: self.headers.without_revision(),
            member: Some(responses::member(member)),
            members,
        })
    }

    pub(super) async fn member_remove(
        self: Arc<Self>,
        call: Call<pb::MemberRemoveRequest>,
    ) -> Result<pb::MemberRemoveResponse, Status> {
        let members = self.change(&call, Change::Remove(MemberId(call.message.id))).await?;
        Ok(pb::MemberRemoveResponse { header: self.headers.without_revision(), members })
    }

    pub(super) async fn member_promote(
        self: Arc<Self>,
        call: Call<pb::MemberPromoteRequest>,
    ) -> Result<pb::MemberPromoteResponse, Status> {
        let learner = MemberId(call.message.id);
        self.by_manager(&call)?;
        if self.strict {
            self.handle.admit_voter(learner).await.map_err(status::of_raft)?;
        }
        let members = self.change(&call, Change::Promote(learner)).await?;
        Ok(pb::MemberPromoteResponse { header: self.headers.without_revision(), members })
    }

    /// New peer URLs, unchecked as in etcd. They are ordinary replicated state, no change of membership: the
    /// condition is looked at here, before the proposal.
    pub(super) async fn member_update(
        self: Arc<Self>,
        call: Call<pb::MemberUpdateRequest>,
    ) -> Result<pb::MemberUpdateResponse, Status> {
        self.by_manager(&call)?;
        if let Some(seen) = condition(&call.headers)? {
            self.handle.read_index().await.map_err(status::of_raft)?;
            let now = self.headers.state.members().changed_at();
            if now != seen {
                return Err(status::of_refusal(Refusal::Moved { seen: seen.0, now: now.0 }));
            }
        }
        let (member, peer_urls) = (MemberId(call.message.id), call.message.peer_ur_ls);
        let proposed = self.handle.propose(Command::UpdateMember { member, peer_urls }).await;
        let members = match proposed.map_err(status::of_raft)?.outcome {
            Outcome::Members(members) => responses::members(members),
            _ => responses::members(self.headers.state.members().to_vec()),
        };
        Ok(pb::MemberUpdateResponse { header: self.headers.without_revision(), members })
    }

    pub(super) async fn member_list(
        self: Arc<Self>,
        call: Call<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        if call.message.linearizable {
            self.handle.read_index().await.map_err(status::of_raft)?;
        }
        // The index and the list come from one read. A newer index would let a stale condition pass.
        let members = self.headers.state.members();
        let header = self.headers.without_revision();
        let message = pb::MemberListResponse { header, members: responses::members(members.to_vec()) };
        let mut response = Response::new(message);
        response.metadata_mut().insert(MEMBERSHIP_HEADER, members.changed_at().0.into());
        Ok(response)
    }

    async fn change<Q: Sync>(&self, call: &Call<Q>, change: Change) -> Result<Vec<pb::Member>, Status> {
        let by_manager = self.by_manager(call)?;
        let expected = condition(&call.headers)?.map(|index| index.0);
        let condition =
            Condition { expected, strict: self.strict, max_learners: self.learners_max, by_manager };
        let members = self.handle.change(change, condition).await.map_err(status::of_raft)?;
        Ok(responses::members(members))
    }

    /// Returns whether the caller is the operator. Fails for any other caller if the membership is managed.
    pub(super) fn by_manager<Q>(&self, call: &Call<Q>) -> Result<bool, Status> {
        let has_header = call.headers.get(MANAGER).is_some_and(|name| !name.is_empty());
        let by_manager = call.caller.is_operator().unwrap_or(has_header);
        match self.managed && !by_manager {
            true => Err(status::of_refusal(Refusal::Managed)),
            false => Ok(by_manager),
        }
    }
}

fn condition(headers: &HeaderMap) -> Result<Option<LogIndex>, Status> {
    let Some(value) = headers.get(IF_MEMBERSHIP) else { return Ok(None) };
    let index = value.to_str().ok().and_then(|text| text.parse().ok());
    index.map(|index| Some(LogIndex(index))).ok_or_else(|| {
        let got = String::from_utf8_lossy(value.as_bytes()).into_owned();
        Status::invalid_argument(format!(
            "invalid {IF_MEMBERSHIP_HEADER} {got:?}: use the {MEMBERSHIP_HEADER} value from a MemberList \
             response"
        ))
    })
}

/// Makes the identity of an added member its own, even if its URLs were used before: etcd's way.
fn unix_seconds() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_secs() as i64)
}
