//! Relays a watch stream to the source, and continues it on this member after the promotion.
//!
//! The relay knows each watcher's next revision. If the connection to the source breaks, or the cluster is promoted, it
//! creates the watchers again under the same IDs and hides the responses to that. The client sees one stream without a
//! gap. Progress requests keep the next revision of an idle watcher ahead of compactions.
//!
//! All forwarded calls share the flow-control window of one connection per member of the source, so a stream that is
//! not read would stop them all. A relay therefore reads in a task of its own. If its client falls behind, it closes the
//! stream at the source, and creates the watchers again once the client has caught up.
//!
//! The source sees only this member's credentials, so the relay itself cancels a watcher whose user has lost its range.
//! If the loss is at the source and not imported yet, the relay waits for the follower.
//!
//! A local watch gets the source's events through the follower. If that stops, the stream ends, and its client opens
//! one that is relayed.

use std::collections::{BTreeMap, VecDeque};
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use kvorum_client::WatchStream;
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb as pb;
use kvorum_state::auth::{Readable, Registration};
use kvorum_state::mvcc::KeyRange;
use kvorum_state::standby::{ClientAccess, Effect, Route};
use kvorum_state::watch::Refused;
use pb::watch_request::RequestUnion;
use prost::Message;
use tokio::sync::mpsc;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

use super::backlog::{Backlog, Queued};
use super::{RETRY_INTERVAL, Routed, to_status};
use crate::rpc::pipeline::dispatch::{Call, MessageError, RequestStream, ResponseStream, interruptible};
use crate::rpc::pipeline::encoding::Outgoing;
use crate::rpc::services::watch::{Watch, WatchItem, denial_reason};
use crate::rpc::wire::parse;
use crate::rpc::wire::refusals::RefusalCause;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// How long a promoted member waits for the source's last progress response.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(250);
/// While the source has not read this many requests, flow control slows the client.
const UNSENT_REQUESTS_MAX: usize = 1024;
/// The watch ID of a response that concerns no watcher, or all of them.
const NO_WATCHER: i64 = -1;
/// The refusals of a watcher that concern this member's token, not the client.
const TOKEN_ERRORS: [&str; 3] = ["invalid auth token", "revision of auth store is old", "user name is empty"];

impl Routed<Watch> {
    pub(in crate::rpc::services) fn watch(
        self: Arc<Self>,
        call: Call<RequestStream<pb::WatchRequest>>,
    ) -> impl Stream<Item = WatchItem> {
        match self.forwarding_route() {
            None if self.is_final() => self.local.clone().watch(call).left_stream(),
            None => self.end_if_stalled(self.local.clone().watch(call)).right_stream(),
            Some(_) => Relay::start(self, call).right_stream(),
        }
    }

    pub(in crate::rpc::services) fn watch_one(
        self: Arc<Self>,
        call: Call<pb::WatchCreateRequest>,
    ) -> impl Stream<Item = WatchItem> {
        match self.forwarding_route() {
            None if self.is_final() => self.local.watch_one(call).left_stream(),
            None => self.end_if_stalled(self.local.watch_one(call)).right_stream(),
            Some(_) => {
                let call = call
                    .map(|create| stream::iter([Ok(request(RequestUnion::CreateRequest(create)))]).boxed());
                Relay::start(self, call).right_stream()
            }
        }
    }

    /// Returns whether this cluster is the primary for good.
    fn is_final(&self) -> bool {
        !self.forwarder.is_active() && self.forwarder.state().client_access() == ClientAccess::Full
    }

    fn end_if_stalled(
        self: &Arc<Self>,
        responses: impl Stream<Item = WatchItem> + Send + 'static,
    ) -> ResponseStream<Outgoing<pb::WatchResponse>> {
        let service = self.clone();
        interruptible(responses, async move {
            let mut stalls = service.forwarder.stalls.subscribe();
            // It cannot fail, because `service` holds the sender.
            let _ = stalls.wait_for(|is_stalled| *is_stalled && service.forwarding_route().is_some()).await;
            RefusalCause::ForwardingInterrupted
                .status("kvorum: this cluster's copy of the source has stopped; open a new watch")
        })
    }

    fn forwarding_route(&self) -> Option<Route> {
        self.forwarder.state().route().filter(|route| route.mode.is_forwarding())
    }
}

struct Relay {
    service: Arc<Routed<Watch>>,
    call: Call<RequestStream<pb::WatchRequest>>,
    /// The client sends no more requests. Its watchers continue.
    is_half_closed: bool,
    watchers: Watchers,
    upstream: Option<WatchStream>,
    /// Counts `upstream` in the member's facts.
    counted: Option<Arc<()>>,
    /// Since when the source has not accepted the watchers.
    failing_since: Option<Instant>,
    next_progress: Instant,
    /// What the user may still read, after each loss of a permission.
    losses: mpsc::UnboundedReceiver<Readable>,
    _registration: Option<Registration>,
}

impl Relay {
    fn start(
        service: Arc<Routed<Watch>>,
        call: Call<RequestStream<pb::WatchRequest>>,
    ) -> ResponseStream<Outgoing<pb::WatchResponse>> {
        let (report_loss, losses) = mpsc::unbounded_channel();
        let relay = Box::new(Relay {
            service,
            losses,
            _registration: call.caller.on_read_loss(move |readable| drop(report_loss.send(readable.clone()))),
            call: call.map(|requests| requests.fuse().boxed()),
            is_half_closed: false,
            watchers: Watchers::default(),
            upstream: None,
            counted: None,
            failing_since: None,
            next_progress: Instant::now() + PROGRESS_INTERVAL,
        });
        let (sender, mut queue) = mpsc::unbounded_channel();
        let task = AbortOnDropHandle::new(tokio::spawn(relay.run(sender)));
        let queued = stream::poll_fn(move |context| queue.poll_recv(context));
        let rest = stream::once(task).flat_map(|ended| {
            match ended.unwrap_or_else(|_| {
                Err(RefusalCause::ForwardingInterrupted.status("kvorum: the relay of this watch has stopped"))
            }) {
                Ok(relay) => relay.continue_locally(),
                Err(status) => stream::iter([Err(status)]).boxed(),
            }
        });
        queued.map(|(response, _)| Ok(Outgoing::Message(response))).chain(rest).boxed()
    }

    /// Queues the source's responses until the stream can continue on this member.
    async fn run(
        mut self: Box<Self>,
        queue: mpsc::UnboundedSender<(pb::WatchResponse, Queued)>,
    ) -> Result<Box<Self>, Status> {
        let backlog = Backlog::new(self.service.forwarder.backlog_bytes.clone());
        while let Some(response) = self.next().await? {
            if backlog.is_full() {
                // The client's connection runs on this thread, and may only lack its turn.
                yield_now().await;
            }
            let (is_slow, queued) = (backlog.is_full(), backlog.add(response.encoded_len()));
            // The task is aborted when the receiver is dropped.
            let _ = queue.send((response, queued));
            if is_slow {
                (self.upstream, self.counted) = (None, None);
                backlog.until_empty().await;
            }
        }
        Ok(self)
    }

    /// Returns the next response, or `None` once this member has the watchers' next events.
    async fn next(&mut self) -> Result<Option<pb::WatchResponse>, Status> {
        let forwarder = self.service.forwarder.clone();
        loop {
            self.revoke_lost();
            self.counted = self.upstream.as_ref().map(|_| forwarder.watch_streams.clone());
            if let Some(response) = self.watchers.output.pop_front() {
                let revision = Revision(response.header.map_or(0, |header| header.revision));
                return Ok(Some(pb::WatchResponse { header: forwarder.headers.at(revision), ..response }));
            }
            let Some(route) = self.service.forwarding_route() else {
                forwarder.require_promoted()?;
                let Some(upstream) = self.upstream.take() else { return Ok(None) };
                self.drain(upstream).await;
                continue;
            };
            if self.upstream.is_none() && !self.watchers.is_empty() {
                tokio::select! {
                    connected = self.connect(route) => connected?,
                    () = forwarder.until_mode_changes(route) => {}
                }
                continue;
            }
            // The source responds to creations in order and names no request, so only one is in flight.
            let takes_requests = !self.is_half_closed
                && self.watchers.creating.is_none()
                && self
                    .upstream
                    .as_ref()
                    .is_none_or(|upstream| upstream.unsent_requests() < UNSENT_REQUESTS_MAX);
            tokio::select! {
                response = receive(&mut self.upstream) => self.accept(response),
                request = self.call.message.next(), if takes_requests => self.handle(route, request).await?,
                () = forwarder.until_mode_changes(route) => {}
                Some(readable) = self.losses.recv() => self.revoke(&readable),
                () = sleep_until(self.next_progress) => {
                    self.next_progress = Instant::now() + PROGRESS_INTERVAL;
                    if forwarder.source.check_stream(route, &self.call.caller).is_err() {
                        self.upstream = None;
                    }
                    if let Some(upstream) = &self.upstream {
                        self.watchers.expect_progress();
                        upstream.progress();
                    }
                }
            }
        }
    }

    fn revoke_lost(&mut self) {
        while let Ok(readable) = self.losses.try_recv() {
            self.revoke(&readable);
        }
    }

    fn revoke(&mut self, readable: &Readable) {
        if self.watchers.revoke(readable, self.service.forwarder.headers.now()) {
            // The other watchers continue on a new stream, so no late response for a revoked one can arrive.
            self.upstream = None;
        }
    }

    async fn connect(&mut self, route: Route) -> Result<(), Status> {
        let forwarder = self.service.forwarder.clone();
        if self.failing_since.is_some() {
            sleep(RETRY_INTERVAL).await;
        }
        let failing_since = *self.failing_since.get_or_insert_with(Instant::now);
        let mut requests = self.watchers.resume().into_iter();
        let Some(RequestUnion::CreateRequest(first)) = requests.next() else { return Ok(()) };
        let caller = self.call.caller.clone();
        let opened = async {
            forwarder.source.check_stream(route, &caller)?;
            forwarder
                .source
                .for_client(route, Effect::Read, &caller)
                .await?
                .watch(first)
                .await
                .map_err(to_status)
        };
        match opened.await {
            Ok(upstream) => {
                requests.for_each(|request| send(&upstream, request));
                self.upstream = Some(upstream);
            }
            Err(cause)
                if cause.code() == Code::Unauthenticated
                    || failing_since.elapsed() > forwarder.hold_limit() =>
            {
                return Err(RefusalCause::ForwardingInterrupted.status(cause.message()));
            }
            Err(_) => {}
        }
        Ok(())
    }

    fn accept(&mut self, response: Option<pb::WatchResponse>) {
        let source = &self.service.forwarder.source;
        let is_usable = |response: &pb::WatchResponse| {
            source.check_cluster_id(response.header.map_or(0, |header| header.cluster_id)).is_ok()
                && !TOKEN_ERRORS.iter().any(|error| response.cancel_reason.ends_with(error))
        };
        match response.filter(is_usable) {
            Some(response) => {
                self.failing_since = None;
                self.watchers.accept(response);
            }
            None => self.upstream = None,
        }
    }

    async fn handle(
        &mut self,
        route: Route,
        request: Option<Result<pb::WatchRequest, MessageError>>,
    ) -> Result<(), Status> {
        let forwarder = self.service.forwarder.clone();
        match request {
            None => self.is_half_closed = true,
            Some(Err(MessageError::Unreadable(status))) => return Err(status),
            Some(Err(MessageError::Denied(status))) => {
                self.watchers.output.push_back(refusal(forwarder.headers.now(), denial_reason(&status)));
            }
            Some(Ok(pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }))
                if !self.call.caller.may_still_read(&range_of(&create)) =>
            {
                self.watchers.output.push_back(refusal(forwarder.headers.now(), Refused::PermissionDenied));
            }
            Some(Ok(pb::WatchRequest { request_union: None })) => {}
            Some(Ok(pb::WatchRequest { request_union: Some(request) })) => {
                self.watchers.record(&request);
                // The permissions that admitted a new watcher may be outdated.
                if self.watchers.creating.is_some()
                    && forwarder.source.for_client(route, Effect::Read, &self.call.caller).await.is_err()
                {
                    self.upstream = None;
                }
                if let Some(upstream) = &self.upstream {
                    send(upstream, request);
                }
            }
        }
        Ok(())
    }

    /// Reads the source's responses up to the promoted revision.
    async fn drain(&mut self, mut upstream: WatchStream) {
        let promoted = self.service.forwarder.state().import().map_or(0, |import| import.revision.0);
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        self.watchers.expect_progress();
        upstream.progress();
        while let Ok(Some(Ok(response))) = timeout_at(deadline, upstream.next()).await {
            let revision = response.header.map_or(0, |header| header.revision);
            // This member creates the remaining watchers, and has the later events.
            if response.created || revision > promoted {
                return;
            }
            let is_last = response.watch_id == NO_WATCHER && revision == promoted;
            self.watchers.accept(response);
            if is_last {
                return;
            }
        }
    }

    fn continue_locally(mut self: Box<Self>) -> ResponseStream<Outgoing<pb::WatchResponse>> {
        // A slow client gets here long after the relay has stopped.
        self.revoke_lost();
        let Relay { service, call, mut watchers, .. } = *self;
        let requests: Vec<_> = watchers.resume().into_iter().map(|union| Ok(request(union))).collect();
        let responses =
            service.local.clone().watch(call.map(|rest| stream::iter(requests).chain(rest).boxed()));
        let mut resuming = watchers.resuming;
        let hide_creations = move |item: WatchItem| match item {
            Ok(Outgoing::Message(response)) if response.created => match resuming.pop_front() {
                Some(id) => cancel_if_refused(id, response).map(|response| Ok(Outgoing::Message(response))),
                None => Some(Ok(Outgoing::Message(response))),
            },
            item => Some(item),
        };
        let revoked = stream::iter(watchers.output).map(|response| Ok(Outgoing::Message(response)));
        service.end_if_stalled(revoked.chain(responses.map(hide_creations).filter_map(ready)))
    }
}

/// Returns `None` if the stream has ended.
async fn receive(upstream: &mut Option<WatchStream>) -> Option<pb::WatchResponse> {
    match upstream {
        Some(upstream) => upstream.next().await?.ok(),
        None => pending().await,
    }
}

fn send(upstream: &WatchStream, request: RequestUnion) {
    match request {
        RequestUnion::CreateRequest(create) => upstream.create(create),
        RequestUnion::CancelRequest(cancel) => upstream.cancel(cancel.watch_id),
        RequestUnion::ProgressRequest(_) => upstream.progress(),
    }
}

fn request(union: RequestUnion) -> pb::WatchRequest {
    pb::WatchRequest { request_union: Some(union) }
}

fn range_of(request: &pb::WatchCreateRequest) -> KeyRange {
    parse::watch_create(request.clone()).range
}

/// Returns the response to a creation that is refused.
fn refusal(header: Option<pb::ResponseHeader>, reason: Refused) -> pb::WatchResponse {
    pb::WatchResponse {
        header,
        watch_id: NO_WATCHER,
        created: true,
        canceled: true,
        cancel_reason: reason.to_string(),
        ..Default::default()
    }
}

/// Returns what the client must learn of the response to a watcher's second creation.
fn cancel_if_refused(watch_id: i64, response: pb::WatchResponse) -> Option<pb::WatchResponse> {
    response.canceled.then_some(pb::WatchResponse { watch_id, created: false, ..response })
}

/// The watchers of one stream, as its client knows them.
#[derive(Default)]
struct Watchers {
    active: BTreeMap<i64, Watcher>,
    /// The client's request that has no response yet.
    creating: Option<pb::WatchCreateRequest>,
    /// The watchers whose second creation has no response yet.
    resuming: VecDeque<i64>,
    /// A client must get all fragments of a revision or none.
    fragments: Vec<pb::WatchResponse>,
    /// How many progress responses the client may still get. One may be to the relay's own request.
    wanted_progress: u8,
    output: VecDeque<pb::WatchResponse>,
}

struct Watcher {
    /// Its start revision is the next one that the client needs.
    request: pb::WatchCreateRequest,
    is_cancelled: bool,
    /// It is older than the relay's last progress request, so a progress response applies to it.
    is_covered: bool,
}

impl Watcher {
    fn advance_past(&mut self, revision: i64) {
        self.request.start_revision = self.request.start_revision.max(revision + 1);
    }
}

impl Watchers {
    fn is_empty(&self) -> bool {
        self.active.is_empty() && self.creating.is_none()
    }

    fn expect_progress(&mut self) {
        self.active.values_mut().for_each(|watcher| watcher.is_covered = true);
    }

    fn record(&mut self, request: &RequestUnion) {
        match request {
            RequestUnion::CreateRequest(create) => self.creating = Some(create.clone()),
            RequestUnion::CancelRequest(cancel) => {
                self.active.entry(cancel.watch_id).and_modify(|watcher| watcher.is_cancelled = true);
            }
            RequestUnion::ProgressRequest(_) => self.wanted_progress = 2,
        }
    }

    /// Cancels the watchers whose range is not readable. Returns whether there were any.
    fn revoke(&mut self, readable: &Readable, header: Option<pb::ResponseHeader>) -> bool {
        let is_lost = |request: &pb::WatchCreateRequest| !readable.covers(&range_of(request));
        let denial = refusal(header, Refused::PermissionDenied);
        let lost = self.active.iter().filter(|(_, watcher)| is_lost(&watcher.request));
        let lost: Vec<i64> = lost.map(|(id, _)| *id).collect();
        for &watch_id in &lost {
            self.active.remove(&watch_id);
            // These events may have been written after the loss.
            self.output.retain(|response| response.watch_id != watch_id || response.events.is_empty());
            self.output.push_back(pb::WatchResponse { watch_id, created: false, ..denial.clone() });
        }
        let is_refused = self.creating.take_if(|request| is_lost(request)).is_some();
        if is_refused {
            self.output.push_back(denial);
        }
        is_refused || !lost.is_empty()
    }

    /// Returns the requests that continue the watchers on a new stream.
    fn resume(&mut self) -> Vec<RequestUnion> {
        let mut ids: Vec<_> = self.active.keys().copied().collect();
        // ID 0 cannot be requested, but the first watcher of a stream gets it.
        ids.sort_by_key(|id| *id != 0);
        let creations = ids.iter().map(|id| self.active[id].request.clone()).chain(self.creating.clone());
        let mut requests: Vec<_> = creations.map(RequestUnion::CreateRequest).collect();
        let cancelled = ids.iter().copied().filter(|id| self.active[id].is_cancelled);
        requests.extend(
            cancelled.map(|watch_id| RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id })),
        );
        if self.wanted_progress == 2 {
            requests.push(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
        }
        self.fragments.clear();
        self.resuming = ids.into();
        requests
    }

    fn accept(&mut self, response: pb::WatchResponse) {
        let (id, revision) = (response.watch_id, response.header.map_or(0, |header| header.revision));
        if response.created {
            return self.accept_creation(response, revision);
        }
        if response.fragment {
            return self.fragments.push(response);
        }
        if response.canceled {
            self.active.remove(&id);
        } else if id == NO_WATCHER {
            let covered = self.active.values_mut().filter(|watcher| watcher.is_covered);
            covered.for_each(|watcher| watcher.advance_past(revision));
            let Some(left) = self.wanted_progress.checked_sub(1) else { return };
            self.wanted_progress = left;
        } else if let Some(watcher) = self.active.get_mut(&id) {
            let last = response.events.last().and_then(|event| event.kv.as_ref());
            watcher.advance_past(last.map_or(revision, |kv| kv.mod_revision));
        }
        self.output.extend(self.fragments.drain(..).chain([response]));
    }

    fn accept_creation(&mut self, response: pb::WatchResponse, revision: i64) {
        if let Some(id) = self.resuming.pop_front() {
            if let Some(response) = cancel_if_refused(id, response) {
                self.active.remove(&id);
                self.output.push_back(response);
            }
            return;
        }
        if let Some(mut request) = self.creating.take().filter(|_| !response.canceled) {
            request.watch_id = response.watch_id;
            if request.start_revision == 0 {
                request.start_revision = revision + 1;
            }
            self.active
                .insert(response.watch_id, Watcher { request, is_cancelled: false, is_covered: false });
        }
        self.output.push_back(response);
    }
}
