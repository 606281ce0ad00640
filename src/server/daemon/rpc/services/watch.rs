//! The Watch service: carries a client's stream of watches.
//!
//! A reader task takes requests as they come, whether or not the client takes its answers, up to the bound
//! that [`Requests::poll_ready`] sets; the answers are pulled by the connection.
//!
//! A watcher is canceled once its user may no longer read its range. The stream's other watchers continue.
//!
//! If an event's value is damaged on this member, the stream pauses before it until the value is repaired.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use kvorum_core::clock::{Clock, Sleep};
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb as pb;
use kvorum_state::auth::Registration;
use kvorum_state::mvcc::{self, Entry};
use kvorum_state::watch::{
    self, CatchUp, CaughtUp, CloseReason, Hub, Message, Next, PlannedEvent, PlannedEvents, Refused, Requests,
    Resume, WatchId,
};
use prometheus::IntCounter;
use rand::Rng;
use tokio::task::AbortHandle;
use tonic::Status;

use crate::rpc::limits::memory::StreamWatchers;
use crate::rpc::limits::reads::{
    FRAME_BYTES, Frames, LazyMessage, Pause, Plan, REREAD_INTERVAL, Reads, Reservation, SMALL_BYTES,
    event_len, in_task,
};
use crate::rpc::limits::scheduler::{Lane, poll_slice};
use crate::rpc::limits::shares::{Budget, Line};
use crate::rpc::pipeline::access::Caller;
use crate::rpc::pipeline::admission::Kind;
use crate::rpc::pipeline::admission::gate::{self, MemberGate};
use crate::rpc::pipeline::dispatch::{Call, MessageError, RequestStream};
use crate::rpc::pipeline::encoding::Outgoing;
use crate::rpc::wire::header::Headers;
use crate::rpc::wire::refusals::RefusalCause;
use crate::rpc::wire::{parse, responses, status};

/// The shortest interval between two progress messages of a watcher.
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

pub(super) type WatchItem = Result<Outgoing<pb::WatchResponse>, Status>;
/// Yields the frames to send, the number of events in them, and how the watcher continues.
type LongSearch = BoxFuture<'static, Result<(Frames, (usize, Resume)), Status>>;

pub(super) struct Watch {
    pub(super) headers: Headers,
    pub(super) hub: Hub,
    pub(super) gate: Arc<MemberGate>,
    pub(super) lane: Arc<Lane>,
    pub(super) reads: Arc<Reads>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) progress_interval: Duration,
    /// Largest message of a client, and of a fragment to it.
    pub(super) message_bytes_max: usize,
    /// The memory that all watchers may take.
    pub(super) watchers: Arc<Budget>,
    pub(super) sent_events: IntCounter,
}

impl Watch {
    pub(super) fn watch(self: Arc<Self>, call: Call<RequestStream<pb::WatchRequest>>) -> Responses {
        let mut responses = self.open(&call.caller, gate::requires_leader(&call.headers));
        let flow = call.caller.share.flow.clone();
        let watchers = StreamWatchers::new(self.watchers.clone(), call.caller.share.account.clone());
        let reader =
            read(call.message, responses.requests.clone(), watchers, responses.refusal.clone(), call.caller);
        responses.reader = Some(tokio::spawn(self.lane.join(flow).run(reader)).abort_handle());
        responses
    }

    /// Opens a stream with a single watcher, which the budget for calls has admitted.
    pub(super) fn watch_one(self: &Arc<Self>, call: Call<pb::WatchCreateRequest>) -> Responses {
        let responses = self.open(&call.caller, gate::requires_leader(&call.headers));
        create_watcher(&responses.requests, &call.caller, call.message, |_| Some(()));
        responses
    }

    fn open(self: &Arc<Self>, caller: &Caller, requires_leader: bool) -> Responses {
        let stream = self.hub.stream();
        let requests = stream.requests();
        let registration =
            caller.on_read_loss(move |readable| requests.revoke(|range| readable.covers(range)));
        let ticks = Ticks::new(self.clock.clone(), self.progress_interval);
        Responses {
            watch: self.clone(),
            line: caller.line(),
            reader: None,
            refusal: Arc::default(),
            _registration: registration,
            requests: stream.requests(),
            stream,
            search: None,
            ticks,
            pause: self.pause(requires_leader),
            ended: false,
        }
    }

    /// The dispatcher cannot interrupt a stream within a message, so the pause does that.
    fn pause(&self, requires_leader: bool) -> Pause {
        let (gate, clock) = (self.gate.clone(), self.clock.clone());
        Arc::new(move || {
            let (interrupt, elapsed) =
                (gate.interrupt(Kind::Read, requires_leader), clock.sleep(REREAD_INTERVAL));
            Box::pin(async move {
                tokio::select! {
                    status = interrupt => Err(status),
                    () = elapsed => Ok(()),
                }
            })
        })
    }

    /// Returns the response to a message, or the status that ends the stream.
    fn respond(&self, message: Message) -> WatchItem {
        Ok(Outgoing::Message(match message {
            Message::Created { id, revision } => {
                pb::WatchResponse { created: true, ..self.response(id, revision) }
            }
            Message::Refused { reason, revision } => pb::WatchResponse {
                created: true,
                canceled: true,
                cancel_reason: reason.to_string(),
                ..self.response(WatchId::NONE, revision)
            },
            Message::Canceled { id, revision } => {
                pb::WatchResponse { canceled: true, ..self.response(id, revision) }
            }
            Message::Revoked { id, revision } => pb::WatchResponse {
                canceled: true,
                cancel_reason: Refused::PermissionDenied.to_string(),
                ..self.response(id, revision)
            },
            Message::Compacted { id, compacted } => pb::WatchResponse {
                canceled: true,
                compact_revision: compacted.0,
                ..self.response(id, Revision(0))
            },
            Message::Progress { id, revision } => self.response(id, revision),
            // Events that are large enough for fragments take the path through `plan`.
            Message::Events { id, revision, events, .. } => {
                self.sent_events.inc_by(events.len() as u64);
                let events =
                    events.into_iter().map(|told| responses::event(told.event, told.prev_kv)).collect();
                pb::WatchResponse { events, ..self.response(id, revision) }
            }
            Message::Closed(reason) => {
                return Err(match reason {
                    CloseReason::NoLeader => status::no_leader(),
                    CloseReason::Stopped => status::stopped(),
                    CloseReason::Unreadable => Status::internal("grpc: error unmarshalling request"),
                    CloseReason::Storage => status::of_store(mvcc::Error::Storage),
                    CloseReason::MemoryLimit => status::stream_message_too_large(),
                    CloseReason::ImportRestarted => {
                        status::import_restarted(RefusalCause::ImportRestartedInStream)
                    }
                });
            }
        }))
    }

    /// Returns the response to a short search, if it has events.
    fn respond_planned(&self, line: Line, planned: PlannedEvents, pause: &Pause) -> Option<WatchItem> {
        planned.events.first()?;
        if planned.events.iter().map(event_len).try_fold(FRAME_BYTES, usize::checked_sub).is_some()
            && let Ok(events) =
                PlannedEvent::load(&planned.events, |entries| Entry::load_cached(entries).ok_or(()))
        {
            let PlannedEvents { id, revision, fragment, .. } = planned;
            return Some(self.respond(Message::Events { id, revision, events, fragment }));
        }
        Some(
            self.plan(planned, pause).map(|(messages, events)| {
                self.respond_encoded(self.reads.in_line(line).send(messages), events)
            }),
        )
    }

    fn respond_encoded(&self, frames: Frames, events: usize) -> Outgoing<pb::WatchResponse> {
        self.sent_events.inc_by(events as u64);
        Outgoing::Encoded(frames)
    }

    /// Returns the messages for the events, and the number of events.
    fn plan(
        &self,
        PlannedEvents { id, revision, events, fragment }: PlannedEvents,
        pause: &Pause,
    ) -> Result<Plan<usize>, Status> {
        let (count, bytes_max) = (events.len(), if fragment { self.message_bytes_max } else { usize::MAX });
        Ok((LazyMessage::events(self.response(id, revision), events, bytes_max, pause)?, count))
    }

    fn start_long_search(self: Arc<Self>, line: Line, catch_up: CatchUp, pause: Pause) -> LongSearch {
        let search = self.reads.in_line(line).search_and_send(Reservation::default(), move || {
            let CaughtUp { planned, resume } = catch_up.plan(self.headers.state.store());
            self.plan(planned, &pause).map(|(messages, events)| (messages, (events, resume)))
        });
        in_task(search).boxed()
    }

    fn response(&self, id: WatchId, revision: Revision) -> pb::WatchResponse {
        pb::WatchResponse { header: self.headers.at(revision), watch_id: id.0, ..Default::default() }
    }
}

/// Returns the reason for a watch that the access check denied. etcd's client signs in again on the first three.
pub(super) fn denial_reason(status: &Status) -> Refused {
    [Refused::InvalidAuthToken, Refused::OldAuthRevision, Refused::UserEmpty]
        .into_iter()
        .find(|reason| reason.to_string().ends_with(status.message()))
        .unwrap_or(Refused::PermissionDenied)
}

/// Creates an authorized watcher if `reserve` grants its bytes.
fn create_watcher<R: Send + 'static>(
    requests: &Requests,
    caller: &Caller,
    request: pb::WatchCreateRequest,
    reserve: impl FnOnce(usize) -> Option<R>,
) {
    let create = parse::watch_create(request);
    let range = create.range.clone();
    requests.create_within(create, |bytes| {
        if !caller.may_still_read(&range) {
            return Err(Refused::PermissionDenied);
        }
        reserve(bytes).ok_or(Refused::MemoryLimit)
    });
}

/// Handles requests until the client closes its side of the stream. Its watchers continue after that.
async fn read(
    mut messages: RequestStream<pb::WatchRequest>,
    requests: Requests,
    watchers: StreamWatchers,
    refusal: Arc<OnceLock<Status>>,
    caller: Caller,
) {
    use pb::watch_request::RequestUnion;
    loop {
        std::future::poll_fn(|context| requests.poll_ready(context)).await;
        let request: pb::WatchRequest = match messages.next().await {
            Some(Ok(request)) => request,
            None => return,
            Some(Err(MessageError::Denied(status))) => {
                requests.refuse(denial_reason(&status));
                continue;
            }
            Some(Err(MessageError::Unreadable(error))) if RefusalCause::of(&error).is_some() => {
                refusal.get_or_init(|| error);
                return requests.close(CloseReason::MemoryLimit);
            }
            Some(Err(MessageError::Unreadable(error))) => {
                tracing::debug!(%error, "failed to read from watch stream");
                return requests.close(CloseReason::Unreadable);
            }
        };
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                create_watcher(&requests, &caller, create, |bytes| {
                    watchers.reserve(bytes).unwrap_or_else(|status| {
                        refusal.get_or_init(|| status);
                        None
                    })
                });
                if refusal.get().is_some() {
                    return;
                }
            }
            Some(RequestUnion::CancelRequest(cancel)) => requests.cancel(WatchId(cancel.watch_id)),
            Some(RequestUnion::ProgressRequest(_)) => requests.progress(),
            None => tracing::debug!("ignored empty watch request"),
        }
    }
}

/// The progress interval of one stream: a random tenth longer than asked, so that streams which were opened
/// together do not tick together.
struct Ticks {
    clock: Arc<dyn Clock>,
    interval: Duration,
    next: Sleep,
}

impl Ticks {
    fn new(clock: Arc<dyn Clock>, interval: Duration) -> Self {
        let interval = interval.max(PROGRESS_INTERVAL_MIN);
        let interval = interval + rand::rng().random_range(Duration::ZERO..interval / 10);
        let next = clock.sleep(interval);
        Ticks { clock, interval, next }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let due = self.next.as_mut().poll(context);
        if due.is_ready() {
            self.next = self.clock.sleep(self.interval);
        }
        due
    }
}

/// The responses of one stream. Dropping it cancels the watchers.
pub(super) struct Responses {
    watch: Arc<Watch>,
    line: Line,
    reader: Option<AbortHandle>,
    /// Set by the reader if the memory limit ends the stream.
    refusal: Arc<OnceLock<Status>>,
    _registration: Option<Registration>,
    requests: Requests,
    stream: watch::Stream,
    /// The stream's other messages wait for it, which keeps them in order.
    search: Option<LongSearch>,
    ticks: Ticks,
    pause: Pause,
    ended: bool,
}

impl Drop for Responses {
    fn drop(&mut self) {
        if let Some(reader) = &self.reader {
            reader.abort();
        }
    }
}

impl Stream for Responses {
    type Item = WatchItem;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<WatchItem>> {
        while !self.ended {
            if let Some(item) = ready!(self.poll_step(context)) {
                self.ended = item.is_err();
                return Poll::Ready(Some(item));
            }
            // Thousands of watchers may catch up without anything to send.
            ready!(poll_slice(context));
        }
        Poll::Ready(None)
    }
}

impl Responses {
    /// Returns `None` after a step that has nothing to send.
    fn poll_step(&mut self, context: &mut Context<'_>) -> Poll<Option<WatchItem>> {
        if let Some(search) = &mut self.search {
            let result = ready!(search.poll_unpin(context));
            self.search = None;
            let (frames, (events, resume)) = result?;
            if !self.stream.may_send(&resume) {
                return Poll::Ready(None);
            }
            return Poll::Ready(match self.stream.resume(resume) {
                Some(failure) => Some(self.watch.respond(failure)),
                None => (events > 0).then(|| Ok(self.watch.respond_encoded(frames, events))),
            });
        }
        while self.ticks.poll(context).is_ready() {
            self.requests.tick();
        }
        Poll::Ready(match ready!(self.stream.poll_unloaded(context)) {
            Next::Nothing => None,
            Next::Message(message) => Some(self.respond(message)),
            Next::CatchUp(catch_up) => self.catch_up(catch_up),
        })
    }

    fn respond(&self, message: Message) -> WatchItem {
        match (&message, self.refusal.get()) {
            (
                Message::Refused { reason: Refused::MemoryLimit, .. }
                | Message::Closed(CloseReason::MemoryLimit),
                Some(refusal),
            ) => Err(refusal.clone()),
            _ => self.watch.respond(message),
        }
    }

    fn catch_up(&mut self, catch_up: CatchUp) -> Option<WatchItem> {
        let store = self.watch.headers.state.store();
        let done = catch_up.is_short(store).then(|| catch_up.plan(store));
        let Some(done) = done.filter(|done| size_of_val(&done.planned.events[..]) <= SMALL_BYTES) else {
            self.search = Some(self.watch.clone().start_long_search(self.line, catch_up, self.pause.clone()));
            return None;
        };
        if !self.stream.may_send(&done.resume) {
            return None;
        }
        match self.stream.resume(done.resume) {
            Some(failure) => Some(self.watch.respond(failure)),
            None => self.watch.respond_planned(self.line, done.planned, &self.pause),
        }
    }
}
