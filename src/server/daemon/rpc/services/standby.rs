//! The Standby service, which imports data for restore and migration.

use std::sync::Arc;

use kvorum_core::reason::ReasonCode;
use kvorum_core::types::LeaseId;
use kvorum_proto::{etcdserverpb, kvorumpb as pb};
use kvorum_raft::{Error, ImportBuilder, ImportQueue};
use kvorum_state::apply::{Command, Outcome, Rejection};
use kvorum_state::auth::AuthImage;
use kvorum_state::lease::Lease;
use kvorum_state::standby::{ClientAccess, Import, Phase, Refusal, Request, Seal, Step};
use tonic::Status;

use super::consensus::{Consensus, wrong_outcome};
use super::forward::Forwarder;
use crate::rpc::limits::reads::Reads;
use crate::rpc::pipeline::access::{Caller, Guarded};
use crate::rpc::pipeline::dispatch::Call;
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::refusals::RefusalCause;
use crate::rpc::wire::{parse, responses, status};

const SCAN_KEYS: i64 = 10_000;
const SCAN_BYTES: usize = 1 << 20;

pub(super) struct Standby {
    pub(super) headers: Headers,
    pub(super) consensus: Consensus,
    pub(super) queue: ImportQueue,
    pub(super) builder: ImportBuilder,
    pub(super) forwarder: Arc<Forwarder>,
    pub(super) reads: Arc<Reads>,
    pub(super) quota_bytes: Option<u64>,
    /// The facts that do not change while the member runs.
    pub(super) settings: pb::MemberFacts,
}

/// Defines the access rule and the handler of each request that is a log entry.
macro_rules! steps {
    ($($handler:ident($message:ident) -> $variant:ident { $($rule:item)* })*) => {$(
        impl Guarded for pb::$message {
            fn needs_operator(&self) -> bool {
                true
            }

            $($rule)*
        }

        impl Standby {
            pub(super) async fn $handler(
                self: Arc<Self>,
                call: Call<pb::$message>,
            ) -> Result<pb::StandbyStatus, Status> {
                self.propose(&call.caller, Step(Request::$variant(call.message))).await
            }
        }
    )*};
}

steps! {
    begin(BeginRequest) -> Begin {
        /// Discarding an idle copy reveals nothing, and is the way out after the source's credentials have changed.
        fn passes_seal(&self, is_idle: bool) -> bool {
            is_idle
        }
    }
    load(LoadRequest) -> Load {}
    follow(FollowRequest) -> Follow {}
    replay(ReplayRequest) -> Replay {}
    compact(CompactRequest) -> Compact {}
    promote(PromoteRequest) -> Promote {}
    stage(StageRequest) -> Stage {}
    switch(SwitchRequest) -> Switch {}
    seal(SealRequest) -> Seal {}
    prepare(PrepareRequest) -> Prepare {}
}

impl Guarded for pb::BuildRequest {
    fn needs_operator(&self) -> bool {
        true
    }
}

impl Guarded for pb::AdoptRequest {
    fn needs_operator(&self) -> bool {
        true
    }
}

impl Guarded for pb::InspectRequest {
    fn needs_operator(&self) -> bool {
        true
    }
}

impl Guarded for pb::ScanRequest {
    fn needs_operator(&self) -> bool {
        true
    }
}

impl Guarded for pb::StatusRequest {
    fn is_public(&self) -> bool {
        true
    }
}

impl Standby {
    pub(super) async fn status(
        self: Arc<Self>,
        _: Call<pb::StatusRequest>,
    ) -> Result<pb::StandbyStatus, Status> {
        self.consensus.read_index().await?;
        let is_waiting = self.headers.state.client_access() == ClientAccess::Waiting;
        Ok(match self.headers.state.import() {
            Some(import) => self.describe(import),
            None => {
                let phase = if is_waiting { pb::Phase::Waiting } else { pb::Phase::None };
                pb::StandbyStatus { phase: phase.into(), ..self.describe(Import::default()) }
            }
        })
    }

    pub(super) async fn build(
        self: Arc<Self>,
        call: Call<pb::BuildRequest>,
    ) -> Result<pb::StandbyStatus, Status> {
        self.builder.push(call.message).await.map_err(|error| to_status(error, false))?;
        Ok(self.describe(self.headers.state.import().unwrap_or_default()))
    }

    pub(super) async fn adopt(
        self: Arc<Self>,
        call: Call<pb::AdoptRequest>,
    ) -> Result<pb::StandbyStatus, Status> {
        let finished = self.builder.finish(call.message).await;
        let import = self.headers.state.import().unwrap_or_default();
        match finished {
            Ok(Some(adoption)) => self.propose(&call.caller, Step(Request::Adopt(adoption))).await,
            Err(error) if !import.has_adopted(call.message.build) => Err(to_status(error, false)),
            _ => Ok(self.describe(import)),
        }
    }

    pub(super) async fn inspect(
        self: Arc<Self>,
        call: Call<pb::InspectRequest>,
    ) -> Result<pb::InspectResponse, Status> {
        self.consensus.read_index().await?;
        if call.message.check_source {
            self.forwarder.check_source().await?;
        }
        let state = &self.headers.state;
        let facts =
            pb::MemberFacts { requires_auth: state.auth_enforcement().is_required(), ..self.settings };
        let mut response = self.forwarder.inspect(&call.message, facts).await;
        if call.message.list_leases {
            let describe = |(LeaseId(id), lease): (LeaseId, &Lease)| pb::GrantedLease {
                id,
                ttl: lease.ttl,
                index: lease.granted_at.0,
            };
            response.leases = state.leases().iter().map(describe).collect();
        }
        Ok(response)
    }

    pub(super) async fn export_auth(
        self: Arc<Self>,
        _: Call<pb::ExportAuthRequest>,
    ) -> Result<pb::Auth, Status> {
        self.consensus.read_index().await?;
        let AuthImage { enabled, revision, users, roles } = self.headers.state.auth().export();
        Ok(pb::Auth { enabled, revision, users, roles })
    }

    pub(super) async fn scan(
        self: Arc<Self>,
        call: Call<pb::ScanRequest>,
    ) -> Result<pb::ScanResponse, Status> {
        let session = call.message.session;
        let check = || {
            Import::for_session(self.headers.state.import(), session)
                .and_then(|import| import.require_phase(Phase::Following))
                .map_err(|refusal| status::of_standby(&refusal))
        };
        self.consensus.read_index().await?;
        check()?;
        let this = self.clone();
        let page = self.reads.load(move || this.read_page(&call.message)).await;
        check().and(page)
    }

    fn read_page(&self, request: &pb::ScanRequest) -> Result<pb::ScanResponse, Status> {
        let range = etcdserverpb::RangeRequest {
            key: [&request.after[..], b"\0"].concat().into(),
            range_end: "\0".into(),
            revision: request.revision,
            limit: SCAN_KEYS,
            ..Default::default()
        };
        let op = parse::range(range).map_err(status::of_invalid)?;
        let mut page = self.headers.state.store().plan_range_piece(&op).map_err(status::of_store)?;
        let (found, mut bytes) = (page.entries.len(), 0);
        page.entries.retain(|entry| {
            let fits = bytes < SCAN_BYTES;
            bytes += entry.stored_len();
            fits
        });
        Ok(pb::ScanResponse {
            header: self.headers.at(page.revision),
            kvs: page.load().map_err(status::of_store)?.kvs.into_iter().map(responses::key_value).collect(),
            more: page.more || page.entries.len() < found,
        })
    }

    async fn propose(&self, caller: &Caller, step: Step) -> Result<pb::StandbyStatus, Status> {
        if self.check_space(&step).is_err() {
            // A restart of the import or a compaction may be about to free the space.
            self.consensus.read_index().await?;
            let store = self.headers.state.store().clone();
            let _ = tokio::task::spawn_blocking(move || store.finish_compaction()).await;
            self.check_space(&step)?;
        }
        let is_load = step.load_range().is_some();
        let proposed = self.queue.propose(caller.sign(Command::Standby(Box::new(step)))).await;
        match proposed.map_err(|error| to_status(error, is_load))?.outcome {
            Outcome::Standby { import, .. } => Ok(self.describe(*import)),
            _ => Err(wrong_outcome("standby")),
        }
    }

    /// Raises no alarm, so the import can continue as soon as the limit is raised.
    fn check_space(&self, step: &Step) -> Result<(), Status> {
        let bytes = match &step.0 {
            Request::Stage(part) if !self.queue.can_stage(part.size) => {
                return Err(no_space(format!(
                    "a step of {} bytes needs more memory; raise the memory limit",
                    part.size
                )));
            }
            Request::Stage(part) => part.size,
            request if step.may_put() => request.encoded_len() as u64,
            _ => return Ok(()),
        };
        let used = self.headers.state.store().size_in_use_in_bytes();
        match self.quota_bytes {
            Some(quota) if used.saturating_add(bytes) > quota => Err(no_space(format!(
                "{used} bytes are in use and {bytes} more would exceed the quota of {quota}; \
                 raise --quota-backend-bytes or compact the source"
            ))),
            _ => Ok(()),
        }
    }

    fn describe(&self, import: Import) -> pb::StandbyStatus {
        let phase = match import.phase {
            Phase::Loading => pb::Phase::Loading,
            Phase::Following => pb::Phase::Following,
            Phase::Promoted => pb::Phase::Promoted,
        };
        pb::StandbyStatus {
            header: self.headers.now(),
            phase: phase.into(),
            session: import.session,
            source: import.source,
            revision: import.revision.0,
            compact_revision: self.headers.state.store().compacted_revision().0.max(0),
            loaded_records: import.loaded_records,
            allow_reads: import.allow_reads,
            max_request_bytes: self.settings.max_message_bytes,
            missing_leases: import.missing_leases,
            feature_level: Some(self.headers.state.feature_level().0),
            build: import.build.map(|build| pb::BuildStatus {
                id: build.id,
                beat: build.beat,
                records: self.builder.records(build.id),
            }),
            adopted_build: import.adopted.map_or(0, |adopted| adopted.build),
            accepts_frames: true,
            seal: import.seal.map_or(pb::SealKind::None, Seal::kind).into(),
            switch: import.switch.map(|switch| switch.describe(&self.headers.state.auth())),
        }
    }
}

fn no_space(cause: impl std::fmt::Display) -> Status {
    status::of_standby(&Refusal::new(
        ReasonCode::StandbyNoSpace,
        format!("the imported data does not fit: {cause}"),
    ))
}

/// Returns Unavailable for every error that a retry can fix.
fn to_status(error: Error, is_load: bool) -> Status {
    match error {
        Error::Rejected(Rejection::Standby(refusal))
            if is_load && refusal.reason == ReasonCode::StandbyOutOfOrder =>
        {
            RefusalCause::LoadOutOfOrder.etcdserver(refusal)
        }
        Error::TooManyRequests => RefusalCause::ImportBacklog.etcdserver(error),
        Error::Rejected(Rejection::NoSpace) => no_space(
            "a member has raised the NOSPACE alarm; expand its volume or memory limit, then disarm the alarm or \
             restart the import",
        ),
        Error::MemoryExceeded { .. } => no_space(error),
        error => status::of_raft(error),
    }
}
