//! Passes client requests to the source of a migration, and holds them while the primary changes.
//!
//! The dispatcher has authorized each request against the source's imported users and roles, so the member calls the
//! source as root. `kvorum_state::standby::Switch` describes the modes and why this is safe. A cluster without a
//! switch in progress has no [`Route`], and its requests go straight to the local handlers.

mod backlog;
mod kv;
mod lease;
mod ledger;
mod memory;
mod pages;
mod rules;
mod source;
mod supervisor;
mod throttle;
mod watch;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use kvorum_client::Client;
use kvorum_core::reason::{REASON_HEADER, ReasonCode};
use kvorum_core::space::memory::Part;
use kvorum_proto::{etcdserverpb as pb, kvorumpb};
use kvorum_state::apply::State;
use kvorum_state::standby::{ClientAccess, Destination, Effect, Mode, Refusal, Route};
use prost::Message;
use tokio::sync::watch::Sender;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Response, Status};

use self::ledger::{LeaseLedger, Ledger};
use self::memory::ReadMemory;
use self::source::Source;
pub(crate) use self::source::SourceConnector;
use self::throttle::Throttle;
use super::consensus::Consensus;
use crate::rpc::limits::Limits;
use crate::rpc::limits::reads::{RESPONSE_STALL_TIMEOUT, ResponseBudget};
use crate::rpc::pipeline::access::Caller;
use crate::rpc::pipeline::encoding::offload_if_large;
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::refusals::{RefusalCause, after_effect};
use crate::rpc::wire::status;

/// A held request is tried again after this time, unless the mode changes earlier.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A service whose requests may belong to the source.
pub(super) struct Routed<H> {
    pub(super) local: Arc<H>,
    pub(super) forwarder: Arc<Forwarder>,
}

pub(crate) struct Forwarder {
    headers: Headers,
    consensus: Consensus,
    source: Source,
    ledger: Ledger,
    throttle: Throttle,
    /// Notified when the mode changes.
    changes: Sender<()>,
    /// Whether the follower has stopped feeding this cluster's local watchers.
    stalls: Sender<bool>,
    leases: LeaseLedger,
    /// Each watch stream at the source holds a clone.
    watch_streams: Arc<()>,
    /// The sum of the relays' backlogs.
    backlog_bytes: Arc<AtomicUsize>,
    /// The memory for the responses to reads.
    read_budget: ResponseBudget,
    quota_bytes: Option<u64>,
}

enum Attempt<A> {
    Done(Result<A, Status>),
    /// The request had no effect. The client gets this error if that lasts too long.
    Retry(Status),
}

/// A response of the source.
trait SourceResponse: Message + Default + 'static {
    fn header_mut(&mut self) -> &mut Option<pb::ResponseHeader>;

    /// Returns whether the request has created the revision in the header.
    fn has_written(&self) -> bool;
}

impl Forwarder {
    /// Must be called within the runtime that serves requests.
    pub(super) fn start(
        headers: Headers,
        consensus: Consensus,
        connector: Option<SourceConnector>,
        limits: &Limits,
        draining: CancellationToken,
    ) -> Arc<Forwarder> {
        let forwarder = Arc::new(Forwarder {
            source: Source::new(connector, headers.state.clone(), limits.memory_bytes),
            headers,
            consensus,
            ledger: Ledger::new(),
            throttle: Throttle::default(),
            changes: Sender::default(),
            stalls: Sender::default(),
            leases: LeaseLedger::default(),
            watch_streams: Arc::default(),
            backlog_bytes: Arc::default(),
            read_budget: ResponseBudget::new(
                limits.memory().budget(Part::SourceResponse),
                RESPONSE_STALL_TIMEOUT,
            ),
            quota_bytes: limits.quota_bytes.try_into().ok(),
        });
        tokio::spawn(supervisor::run(Arc::downgrade(&forwarder), draining));
        forwarder
    }

    /// Returns whether requests must go through [`Self::route`].
    pub(super) fn is_active(&self) -> bool {
        self.state().route().is_some()
    }

    /// Fails unless this member could forward requests.
    pub(super) async fn check_source(&self) -> Result<(), Status> {
        self.source.check_endpoints().await
    }

    pub(super) async fn inspect(
        &self,
        request: &kvorumpb::InspectRequest,
        facts: kvorumpb::MemberFacts,
    ) -> kvorumpb::InspectResponse {
        // `migrate forward` ends with this call, and the member should be ready by then.
        if self.is_active() && self.source.is_unchecked() {
            self.source.look().await;
        }
        let (generation, revisions) = self.ledger.list_after(request.after_revision);
        let watch_streams = Arc::strong_count(&self.watch_streams) as u64 - 1;
        kvorumpb::InspectResponse {
            header: self.headers.now(),
            voters: self.state().members().voters().map(|voter| voter.id.0).collect(),
            revisions,
            generation,
            facts: Some(kvorumpb::MemberFacts {
                watch_streams,
                renewals: self.leases.renewals(),
                has_forwarded_compaction: self.ledger.has_compaction(),
                ..facts
            }),
            leases: Vec::new(),
            forwarded_leases: if request.list_forwarded_leases { self.leases.list() } else { Vec::new() },
        }
    }

    /// Returns why this member cannot serve clients although its own cluster works.
    pub(crate) fn check_readiness(&self) -> Result<(), String> {
        if self.state().is_abandoned() {
            return Err(Refusal::abandoned().to_string());
        }
        match self.state().route() {
            Some(route) if route.mode == Mode::Forwarding => self
                .source
                .check_health(route)
                .map_err(|cause| format!("cannot forward to the source: {cause}")),
            _ => Ok(()),
        }
    }

    /// Refuses a password that the source has replaced since its users were copied.
    pub(super) async fn confirm_login(&self, login: &pb::AuthenticateRequest) -> Result<(), Status> {
        match self.state().route().filter(|route| route.mode.is_forwarding()) {
            Some(route) => self.source.confirm_login(route, login).await,
            None => Ok(()),
        }
    }

    fn state(&self) -> &State {
        &self.headers.state
    }

    /// Runs a unary request at the cluster that is the primary.
    async fn route<A, L, S>(
        &self,
        effect: Effect,
        caller: &Caller,
        local: impl Fn() -> L,
        forward: impl Fn(Arc<Client>) -> S,
    ) -> Result<Response<A>, Status>
    where
        A: SourceResponse,
        L: Future<Output = Result<Response<A>, Status>>,
        S: Future<Output = Result<A, Status>>,
    {
        let forward = &forward;
        let at_source = |route, client: Arc<Client>| async move {
            if effect == Effect::Write {
                return match self.write(route, forward(client)).await {
                    Attempt::Done(result) => {
                        Attempt::Done(result.and_then(|done| offload_if_large(done, None)))
                    }
                    Attempt::Retry(cause) => Attempt::Retry(cause),
                };
            }
            let memory = ReadMemory::new(self.read_budget.clone(), caller.line());
            let client = Arc::new(memory.meter(&client));
            let read = async {
                let (response, reservation) = memory.read(0, || forward(client.clone())).await?;
                offload_if_large(self.adopt(response)?, Some(reservation))
            };
            self.read(route, read).await
        };
        self.route_with(effect, caller, local, at_source).await
    }

    /// Runs a request at the cluster that is the primary. It runs again only after an attempt without effect.
    async fn route_with<T, L, S>(
        &self,
        effect: Effect,
        caller: &Caller,
        local: impl Fn() -> L,
        at_source: impl Fn(Route, Arc<Client>) -> S,
    ) -> Result<T, Status>
    where
        L: Future<Output = Result<T, Status>>,
        S: Future<Output = Attempt<T>>,
    {
        if effect == Effect::Write
            && let Some(route) = self.state().route()
            && let Some(delay) = self.throttle.delay(route.mode)
        {
            let _ = timeout(delay, self.until_mode_changes(route)).await;
        }
        let started = Instant::now();
        loop {
            let Some(route) = self.state().route() else {
                self.require_promoted()?;
                return local().await;
            };
            let cause = match route.destination(effect) {
                Destination::Held => held(),
                Destination::Source => match self.run_at_source(route, effect, caller, &at_source).await {
                    Attempt::Done(result) => return result,
                    Attempt::Retry(cause) => cause,
                },
                Destination::Local if self.source.may_have_taken_over() => {
                    unavailable("an emergency return may have made the source the primary")
                }
                Destination::Local => match local().await {
                    result if self.is_local_result_valid(effect, result.as_ref().err()) => return result,
                    _ => held(),
                },
            };
            if started.elapsed() > self.hold_limit() {
                return Err(cause);
            }
            let _ = timeout(RETRY_INTERVAL, self.until_mode_changes(route)).await;
        }
    }

    /// Fails if forwarding was stopped after the request was admitted.
    fn require_promoted(&self) -> Result<(), Status> {
        match self.state().client_access() {
            ClientAccess::Full => Ok(()),
            ClientAccess::Abandoned => Err(status::abandoned()),
            _ => Err(RefusalCause::StandbyNotServing.etcdserver(Refusal::not_promoted())),
        }
    }

    /// The state machine refuses a write that comes too late. A read has waited for a read index, so this member
    /// knows by now if the source had taken over before it began.
    fn is_local_result_valid(&self, effect: Effect, error: Option<&Status>) -> bool {
        match effect {
            Effect::Write => !error.is_some_and(|error| has_reason(error, ReasonCode::Standby)),
            _ => self.state().route().is_none_or(|now| now.destination(effect) == Destination::Local),
        }
    }

    async fn run_at_source<T, S: Future<Output = Attempt<T>>>(
        &self,
        route: Route,
        effect: Effect,
        caller: &Caller,
        at_source: impl Fn(Route, Arc<Client>) -> S,
    ) -> Attempt<T> {
        // A member that is cut off may have missed the promotion, and must not write to an unlocked source.
        if self.consensus.handle.status().leader.is_none() {
            return Attempt::Retry(status::no_leader());
        }
        let client = tokio::select! {
            biased;
            client = self.source.for_client(route, effect, caller) => client,
            () = self.until_mode_changes(route) => Err(held()),
        };
        match client {
            Ok(client) => at_source(route, client).await,
            Err(cause) if cause.code() == Code::Unauthenticated || self.source.is_unusable() => {
                Attempt::Done(Err(cause))
            }
            Err(cause) => Attempt::Retry(cause),
        }
    }

    async fn read<T>(&self, route: Route, read: impl Future<Output = Result<T, Status>>) -> Attempt<T> {
        let both = futures::future::join(self.consensus.read_index(), read);
        let (confirmed, result) = tokio::select! {
            biased;
            both = both => both,
            // A locked etcd never responds to the renewal of a lease that it cannot revoke.
            () = self.until_mode_changes(route) => return Attempt::Retry(held()),
        };
        if self.state().route().is_none_or(|now| now.handovers != route.handovers) {
            return Attempt::Retry(held());
        }
        match confirmed.and(result) {
            Err(error) if has_reason(&error, ReasonCode::ForwardingUnavailable) => Attempt::Retry(error),
            result => Attempt::Done(result),
        }
    }

    async fn write<A: SourceResponse>(
        &self,
        route: Route,
        write: impl Future<Output = Result<A, Status>>,
    ) -> Attempt<A> {
        let entry = self.ledger.open();
        let mut result = write.await.and_then(|response| self.adopt(response));
        let header = result.as_mut().ok().and_then(|response| *response.header_mut());
        let revision = header.map_or(0, |header| header.revision);
        match &result {
            Err(error) if is_outcome_unknown(error) => return Attempt::Done(result),
            Ok(response) if response.has_written() => entry.close(Some(revision)),
            _ => entry.close(None),
        }
        if let Err(error) = &result
            && has_reason(error, ReasonCode::ForwardingUnavailable)
        {
            return Attempt::Retry(error.clone());
        }
        if let Err(error) = self.consensus.read_index().await {
            return Attempt::Done(Err(after_effect(error)));
        }
        if result.as_ref().is_err_and(|error| error.code() == Code::DataLoss) {
            return match supervisor::is_source_corrupt(self, route).await {
                true => Attempt::Done(result),
                false => Attempt::Retry(held()),
            };
        }
        if self.state().import().is_some_and(|import| import.includes_forwarded_write(route, revision)) {
            return Attempt::Done(result);
        }
        Attempt::Done(Err(RefusalCause::ForwardingInterrupted.status(
            "kvorum: the source stopped being the primary during this write, which may or may not be applied",
        )))
    }

    /// Gives a response this member's identity.
    fn adopt<A: SourceResponse>(&self, mut response: A) -> Result<A, Status> {
        let header = response.header_mut();
        let pb::ResponseHeader { cluster_id, revision, .. } = header.unwrap_or_default();
        self.source
            .check_cluster_id(cluster_id)
            .map_err(|cause| RefusalCause::ForwardingInterrupted.status(cause))?;
        *header = self.headers.at(kvorum_core::types::Revision(revision));
        Ok(response)
    }

    /// A request outlasts the longest attempt to switch.
    fn hold_limit(&self) -> Duration {
        let switch = self.state().import().and_then(|import| import.switch);
        self.consensus.handle.request_timeout() + switch.map_or(Duration::ZERO, |switch| switch.timeout())
    }

    async fn until_mode_changes(&self, route: Route) {
        let has_changed = |(): &()| self.state().route().is_none_or(|now| now.epoch != route.epoch);
        // It cannot fail, because `self` holds the sender.
        let _ = self.changes.subscribe().wait_for(has_changed).await;
    }
}

fn held() -> Status {
    unavailable("the switch between the clusters has not completed; see `kvorumctl migrate status`")
}

/// The error of a request that had no effect.
fn unavailable(text: &str) -> Status {
    RefusalCause::ForwardingUnavailable.etcdserver(text)
}

fn has_reason(status: &Status, reason: ReasonCode) -> bool {
    let name = status.metadata().get(REASON_HEADER).and_then(|name| name.to_str().ok());
    name.is_some_and(|name| ReasonCode::from_name(name) == reason)
}

fn is_outcome_unknown(error: &Status) -> bool {
    use Code::*;
    matches!(error.code(), Unavailable | DeadlineExceeded | Cancelled | Unknown | Internal)
        && !has_reason(error, ReasonCode::ForwardingUnavailable)
}

/// Returns the source's own error, or the reason why it has not responded.
#[expect(clippy::disallowed_methods, reason = "the source decides the code")]
fn to_status(error: kvorum_client::Error) -> Status {
    match error {
        kvorum_client::Error::Answered { code, text, .. } => Status::new(code, text),
        error if error.is_unsent() => unavailable(&format!("cannot reach the source: {error}")),
        _ => RefusalCause::ForwardingInterrupted.etcdserver("request timed out"),
    }
}

macro_rules! source_responses {
    ($($message:ident: $has_written:expr;)*) => {$(
        impl SourceResponse for pb::$message {
            fn header_mut(&mut self) -> &mut Option<pb::ResponseHeader> {
                &mut self.header
            }

            fn has_written(&self) -> bool {
                let has_written: fn(&Self) -> bool = $has_written;
                has_written(self)
            }
        }
    )*};
}

source_responses! {
    RangeResponse: |_| false;
    PutResponse: |_| true;
    DeleteRangeResponse: |response| response.deleted > 0;
    TxnResponse: has_txn_written;
    CompactionResponse: |_| false;
    LeaseGrantResponse: |_| false;
    LeaseRevokeResponse: |_| false;
    LeaseKeepAliveResponse: |_| false;
    LeaseTimeToLiveResponse: |_| false;
    LeaseLeasesResponse: |_| false;
}

fn has_txn_written(txn: &pb::TxnResponse) -> bool {
    use pb::response_op::Response::*;
    txn.responses.iter().filter_map(|op| op.response.as_ref()).any(|response| match response {
        ResponseRange(_) => false,
        ResponsePut(_) => true,
        ResponseDeleteRange(response) => response.deleted > 0,
        ResponseTxn(response) => has_txn_written(response),
    })
}
