//! The Backup service, which streams packed backups, and gives an archiver the state that has no revisions.

use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use kvorum_core::feature::FeatureLevel;
use kvorum_proto::etcdserverpb::SnapshotResponse;
use kvorum_proto::kvorumpb as pb;
use kvorum_raft::Error;
use kvorum_state::auth::{AuthImage, AuthStore};
use prost::Message;
use tonic::Status;

use super::consensus::Consensus;
use super::snapshot::Snapshots;
use crate::rpc::pipeline::dispatch::{Call, ResponseStream};
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::status;

pub(super) struct Backup {
    pub(super) headers: Headers,
    pub(super) consensus: Consensus,
    pub(super) snapshots: Snapshots,
}

impl Backup {
    fn require_level(&self, what: &'static str) -> Result<(), Status> {
        let (needed, current) = (FeatureLevel::RULES, self.headers.state.feature_level());
        if current < needed {
            return Err(status::of_raft(Error::FeatureLevelTooLow { what, needed, current }));
        }
        Ok(())
    }

    /// A cluster that can still roll back must not store what the earlier release cannot restore.
    pub(super) async fn pack(
        self: Arc<Self>,
        _: Call<pb::PackRequest>,
    ) -> Result<ResponseStream<SnapshotResponse>, Status> {
        self.require_level("Pack")?;
        self.snapshots.pack()
    }

    pub(super) async fn rules(
        self: Arc<Self>,
        call: Call<pb::RulesRequest>,
    ) -> Result<pb::RulesResponse, Status> {
        self.consensus.read_index().await?;
        self.require_level("Rules")?;
        let state = &self.headers.state;
        // This comes first, so that the rules include every change up to it.
        let (applied, _) = state.applied();
        let auth = state.auth();
        let tenants: Vec<_> = state.tenants().iter().map(|tenant| tenant.settings()).collect();
        let version = version_of(&auth, &tenants);
        let rules = (version != call.message.known_version).then(|| {
            let AuthImage { enabled, revision, users, roles } = auth.export();
            pb::Rules {
                auth: Some(pb::Auth { enabled, revision, users, roles }),
                tenants,
                applied_index: applied.0,
            }
        });
        let incarnation = state.history().map_or(0, |history| history.id.get());
        Ok(pb::RulesResponse { header: self.headers.now(), version, rules, incarnation })
    }
}

/// Every change of a user or a role raises the auth revision, so an idle archiver's request copies none of them.
fn version_of(auth: &AuthStore, tenants: &[pb::Tenant]) -> Bytes {
    let mut digest = Context::new(&SHA256);
    digest.update(&auth.revision().to_le_bytes());
    digest.update(&[u8::from(auth.is_enabled())]);
    for tenant in tenants {
        digest.update(&tenant.encode_length_delimited_to_vec());
    }
    Bytes::copy_from_slice(digest.finish().as_ref())
}
