//! The Timeline service, which tells tools which leadership wrote each revision, and when.

use std::sync::Arc;

use kvorum_core::clock::WallClock;
use kvorum_core::types::Revision;
use kvorum_proto::kvorumpb as pb;
use kvorum_raft::Error;
use kvorum_state::timeline;
use tonic::Status;

use super::consensus::Consensus;
use crate::rpc::pipeline::dispatch::Call;
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::status;

pub(super) struct Timeline {
    pub(super) headers: Headers,
    pub(super) consensus: Consensus,
}

impl Timeline {
    pub(super) async fn hold(
        self: Arc<Self>,
        call: Call<pb::HoldRequest>,
    ) -> Result<pb::HoldResponse, Status> {
        let pb::HoldRequest { reader, revision } = call.message;
        if revision < 1 {
            return Err(Status::invalid_argument(format!("revision is {revision}; use 1 or more")));
        }
        self.consensus.handle.hold_history(reader, Revision(revision));
        Ok(pb::HoldResponse { header: self.headers.now() })
    }

    pub(super) async fn get(
        self: Arc<Self>,
        _: Call<pb::TimelineRequest>,
    ) -> Result<pb::TimelineResponse, Status> {
        self.consensus.read_index().await?;
        let state = &self.headers.state;
        let (needed, current) = (timeline::Timeline::FEATURE_LEVEL, state.feature_level());
        if current < needed {
            return Err(status::of_raft(Error::FeatureLevelTooLow { what: "Timeline", needed, current }));
        }
        let (revision, (applied, _), timeline) =
            (state.store().revision(), state.applied(), state.timeline());
        Ok(pb::TimelineResponse {
            header: self.headers.at(revision),
            leaderships: timeline.leaderships(applied, revision),
            times: timeline.times(revision),
            promotion: timeline.promotion,
            now_unix_millis: WallClock::system().micros() / 1000,
            clock_skew_millis: self.clock_skew_millis().unwrap_or(-1),
        })
    }

    fn clock_skew_millis(&self) -> Option<i64> {
        self.consensus.handle.peers().iter().try_fold(0, |largest: i64, peer| {
            Some(largest.max(i64::try_from(peer.last_clock?.at_least().as_millis()).ok()?))
        })
    }
}
