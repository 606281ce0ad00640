//! Admits a process that its registered address does not reach, from feature level 4.
//!
//! [`crate::transport::placement`] decides which process needs an admission. It has three steps:
//!
//! 1. The process opens no link. It stores a random ID, and asks the leader for its next *incarnation* number.
//! 2. The leader appends the incarnation. A member with that entry in its log refuses lower numbers, on open links too.
//! 3. The entry commits, so a quorum without this member has it. The process stores the number, and opens its links.
//!
//! **Why no write is lost.** That quorum holds every earlier committed entry, so it does not matter what the new
//! directory lacks. Every later leader needs a vote from that quorum, so its log has the entry, and it has counted no
//! vote of the old directory. It does not matter what that one lacks either.
//!
//! **Stale DNS.** A recreated Pod has its registered name, but a cache may lead that name to the old address. So a process
//! with a name asks the leader at each start, without waiting. If the leader reaches it only at the source address of
//! its request, the incarnation records that address, and every member dials it beside the name. The record is
//! replicated because a peer that restarts next may have no working name at all. Without a quorum, only DNS or an
//! [address hint](kvorum_core::hints) helps.
//!
//! If the leader fails before such an entry is known to be committed, the next one may need the vote of that process. So
//! the entry bars it only once applied. Until then, no member dials the recorded address, and the process counts only as it
//! would without the entry: if its name leads to it. An older copy that is reached by name is a rolled-back volume.

use std::io;
use std::net::IpAddr;
use std::num::NonZeroU64;
use std::sync::Arc;

use bytes::BytesMut;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvorum_core::host_url::HostUrl;
use kvorum_state::apply::{Command, INCARNATION_FEATURE_LEVEL, Incarnation};
use tokio::time::{sleep, timeout};

use super::feature_level::LevelNegotiation;
use crate::codec::{self, Home, OwnIncarnation};
use crate::log::RaftExt;
use crate::log::store::VoteStore;
use crate::pending::reads::Reads;
use crate::transport::address::{self, Location};
use crate::transport::dial::{Connection, Dialer};
use crate::transport::frame::{FrameReader, FrameWriter};
use crate::transport::message::{Basis, Hello, Link, Request};
use crate::transport::move_message::{MoveReply, MoveRequest};
use crate::transport::peer::Peer;
use crate::transport::placement::{self, Event, Origin, Placement, Wait};
use crate::transport::twin;

const HAS_TWIN: &str = "the leader is connected to another process that runs as this member";
const IS_SUPERSEDED: &str =
    "the member has run from another directory since, so start that one, or replace the member if it is lost";

pub(crate) struct Moves {
    pub dialer: Arc<Dialer>,
    pub votes: VoteStore,
    pub reads: Arc<Reads>,
    pub negotiation: Arc<LevelNegotiation>,
}

impl Moves {
    /// Decides whether this process must wait, before any link opens. The returned task runs until the member stops.
    pub(crate) fn start(self: Arc<Self>) -> impl Future<Output = ()> {
        let Dialer { identity, state, incarnations, .. } = &*self.dialer;
        if state.members().voters().map(|voter| voter.id).eq([identity.me]) {
            // A recovery has dropped the number. The vote for this member's next term stores it again.
            let number = incarnations.required(state, identity.me, None);
            incarnations.set_own(OwnIncarnation { number, ..OwnIncarnation::default() });
        } else if identity.levels.get().stored >= INCARNATION_FEATURE_LEVEL {
            let origin = Origin {
                home: incarnations.own().home,
                here: address::home_at(&identity.peer_urls),
                is_away: self.dialer.is_away(),
                can_be_admitted: self.admitting_quorum().is_some(),
            };
            self.dialer.change_placement(|_| Placement::at_start(origin));
        }
        self.run()
    }

    /// Returns the size of a quorum, if there are that many other voters.
    fn admitting_quorum(&self) -> Option<usize> {
        let members = self.dialer.state.members();
        let others = members.voters().filter(|voter| voter.id != self.dialer.identity.me).count();
        Some(members.voters().count() / 2 + 1).filter(|quorum| others >= *quorum)
    }

    /// Returns what the user can do, if this process is waiting for a quorum.
    pub(crate) fn advice(&self) -> Option<String> {
        let Dialer { identity, state, placement, .. } = &*self.dialer;
        let Placement { wait, has_found_itself, .. } = *placement.borrow();
        let wait = wait?;
        let registered = state.members().get(identity.me)?.peer_urls.join(",");
        let update = format!("`member update {} --peer-urls={}`", identity.me, identity.peer_urls.join(","));
        let cause = match wait {
            Wait::Away if has_found_itself => {
                format!("no other member has reached this one at {registered} yet")
            }
            Wait::Away => format!("this member is not at its registered peer URL {registered}"),
            Wait::LeftHome => "this data directory was last admitted at another peer URL".to_owned(),
            Wait::Outdated => {
                "this member has run at another address since this data directory was used".to_owned()
            }
        };
        let step = match (wait, self.admitting_quorum()) {
            (Wait::Away, _) if has_found_itself => {
                "Start the others, and check that they resolve that name".to_owned()
            }
            (Wait::Away, Some(quorum)) => {
                format!(
                    "Either start it at that URL, or make sure that {quorum} other voters run, and then run {update}"
                )
            }
            (Wait::Away, None) => format!("Start it at that URL, run {update}, and then move it"),
            (Wait::LeftHome, Some(quorum)) => {
                format!("Start it at its previous URL until {quorum} other voters serve, and then move it")
            }
            (_, Some(quorum)) => format!("Make sure that {quorum} other voters serve"),
            (_, None) => "There are too few voters for that, so start its latest data directory".to_owned(),
        };
        Some(format!(
            "{cause}, so a quorum without it must admit it. {step}. If that is impossible, keep every data directory, \
             stop all members and run `kvorumctl recover plan`"
        ))
    }

    async fn run(self: Arc<Self>) {
        let Dialer { placement, timing, host, .. } = &*self.dialer;
        let id = NonZeroU64::new(host.random()).unwrap_or(NonZeroU64::MIN);
        let may_have_stale_name = placement.borrow().is_unreached
            && !self.dialer.is_away()
            && address::named_url(&self.dialer.identity.peer_urls).is_some();
        self.dialer.own_address_checked.cancelled().await;
        if may_have_stale_name {
            self.until_reached(id).await;
        }
        let mut attempts = 0_u64;
        loop {
            self.until_admission_is_needed(id).await;
            if self.dialer.exit.copied.initialized() {
                return;
            }
            let number = self.dialer.incarnations.own().number;
            if self.attempt(id).await && self.dialer.incarnations.own().number > number {
                continue;
            }
            if let Some(reason) = self.advice().filter(|_| attempts % 120 == 2) {
                tracing::warn!(reason, "waiting to be admitted at a new address");
            }
            attempts += 1;
            sleep(timing.ping_interval()).await;
        }
    }

    /// Meanwhile, stores the home of an admitted directory: once it has applied its admission, and again once a
    /// `member update` has registered its URL.
    async fn until_admission_is_needed(&self, id: NonZeroU64) {
        let Dialer { placement, incarnations, identity, timing, state, .. } = &*self.dialer;
        let is_needed = |own: &Placement| own.wait.is_some() || own.is_refused;
        let is_admitted = |own: &Placement| own.basis == Basis::Admitted && !is_needed(own);
        let here = address::home_at(&identity.peer_urls);
        while is_admitted(&placement.borrow()) {
            let own = incarnations.own();
            let home = placement::home_of_admitted(here, self.dialer.is_away());
            if own.home == Home::Registered && home == Home::Registered {
                break;
            }
            let is_applied = state
                .incarnation(identity.me)
                .is_some_and(|last| last.id == id.get() && last.number == own.number);
            if (is_applied || own.home == here)
                && let Err(error) = self.store(OwnIncarnation { home, ..own }).await
            {
                tracing::warn!(%error, "cannot store a new incarnation");
            }
            sleep(timing.heartbeat).await;
        }
        // This cannot fail, because the dialer holds the sender.
        let _ = placement.subscribe().wait_for(is_needed).await;
    }

    /// Asks until this process leads or must wait, or the leader reaches it.
    async fn until_reached(&self, id: NonZeroU64) {
        let Dialer { timing, exit, placement, .. } = &*self.dialer;
        let mut pause = timing.heartbeat;
        let must_wait = || placement.borrow().wait.is_some() || exit.copied.initialized();
        while !self.negotiation.status.get().is_leader() && !must_wait() && !self.attempt(id).await {
            sleep(pause).await;
            pause = (2 * pause).min(timing.ping_interval());
        }
    }

    /// Returns whether this process counts now.
    async fn attempt(&self, id: NonZeroU64) -> bool {
        let event = self.request(id).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot store a new incarnation");
            None
        });
        event.into_iter().chain([Event::Asked]).for_each(|event| self.dialer.observe(event));
        event.is_some()
    }

    /// Returns why this process counts, or `None` if it does not yet.
    async fn request(&self, id: NonZeroU64) -> io::Result<Option<Event>> {
        let dialer = &*self.dialer;
        if dialer.is_away()
            && twin::is_listed_by_others(dialer, &dialer.state.members()).await
            && dialer.placement.borrow().wait == Some(Wait::Away)
        {
            return Ok(Some(Event::Admitted));
        }
        let mut number = dialer.incarnations.own().number + 1;
        loop {
            let own = dialer.incarnations.own();
            // The leader admits a process at its registered URL only if that insists.
            let insists =
                own.pending.is_none() && dialer.placement.borrow().needs_quorum() && !dialer.is_away();
            let request = MoveRequest { number, id: own.pending };
            let reply = if insists { MoveReply::Possible } else { self.ask_peers(request).await };
            match reply {
                MoveReply::Undecided => return Ok(None),
                MoveReply::Reached => return Ok(Some(Event::Found)),
                MoveReply::Possible => self.store(OwnIncarnation { pending: Some(id), ..own }).await?,
                MoveReply::Committed => {
                    let home = placement::home_until_caught_up(own.home);
                    self.store(OwnIncarnation { number, pending: None, home }).await?;
                    // The request of an earlier process may be in other copies too.
                    if own.pending == Some(id) {
                        tracing::info!(
                            incarnation = number,
                            "a quorum has admitted this data directory; older copies cannot return"
                        );
                        return Ok(Some(Event::Admitted));
                    }
                    number += 1;
                }
                MoveReply::Outdated { current } => {
                    self.store(OwnIncarnation { home: Home::Nowhere, ..own }).await?;
                    number = current.saturating_add(1);
                }
                MoveReply::Twin | MoveReply::Superseded => {
                    dialer.exit.set_copied(if reply == MoveReply::Twin { HAS_TWIN } else { IS_SUPERSEDED });
                    return Ok(None);
                }
            }
        }
    }

    async fn store(&self, own: OwnIncarnation) -> io::Result<()> {
        let dialer = &*self.dialer;
        if own.home == Home::Nowhere {
            dialer.observe(Event::Outdated);
        }
        if own == dialer.incarnations.own() {
            return Ok(());
        }
        let levels = dialer.identity.levels.clone();
        dialer.host.spawn_blocking(move || levels.raise(INCARNATION_FEATURE_LEVEL)).await??;
        self.votes.save_incarnation(own).await
    }

    async fn ask_peers(&self, request: MoveRequest) -> MoveReply {
        let peers = &self.negotiation.peers;
        let ask = |peer| timeout(self.dialer.timing.request_timeout(), self.ask(peer, request));
        let mut replies: FuturesUnordered<_> =
            peers.states().iter().filter_map(|state| peers.get(state.id)).map(ask).collect();
        while let Some(reply) = replies.next().await {
            match reply {
                Err(_) | Ok(Err(_) | Ok(MoveReply::Undecided)) => {}
                Ok(Ok(reply)) => return reply,
            }
        }
        MoveReply::Undecided
    }

    async fn ask(&self, peer: Arc<Peer>, request: MoveRequest) -> io::Result<MoveReply> {
        let dialed = self.dialer.dial(&peer, Link::Move).await;
        let Connection { mut reader, mut writer, .. } =
            dialed.inspect_err(|error| peer.on_dial_failed(&self.dialer.name_of(&peer), error))?;
        let mut out = BytesMut::new();
        request.put(&mut out);
        writer.send(&mut out).await?;
        let (reply, numbers) = MoveReply::get(reader.next().await?)?;
        for (member, number) in numbers {
            self.dialer.incarnations.record_presented(member, number);
        }
        Ok(reply)
    }

    /// Serves a move link.
    pub(crate) async fn serve(
        &self,
        hello: &Hello,
        source: Option<IpAddr>,
        mut reader: FrameReader,
        mut writer: FrameWriter,
    ) -> io::Result<()> {
        let request = MoveRequest::get(reader.next_unless_silent(self.dialer.timing.link_timeout()).await?)?;
        let mut out = BytesMut::new();
        let reply = self.decide(hello, source, request).await.unwrap_or(MoveReply::Undecided);
        let state = &self.dialer.state;
        let others =
            Vec::from_iter(state.members().iter().map(|member| member.id).filter(|id| *id != hello.from));
        reply.put(
            others.into_iter().filter_map(|id| Some((id, state.incarnation(id)?.number))).collect(),
            &mut out,
        );
        writer.send(&mut out).await
    }

    async fn decide(&self, hello: &Hello, source: Option<IpAddr>, request: MoveRequest) -> Option<MoveReply> {
        let LevelNegotiation { me, raft, status, state, peers, .. } = &*self.negotiation;
        let settled = || placement::settle(state.incarnation(hello.from)?, request);
        if let reply @ Some(_) = settled() {
            return reply;
        }
        let process = hello.process.id;
        let peer = peers.get(hello.from)?;
        let is_away = hello.process.is_away || address::is_dialer_away(&state.members(), hello);
        let name = address::named_url(&state.members().get(peer.id)?.peer_urls).filter(|_| !is_away);
        let location = name.as_ref().and(source).map(|ip| Location { process, ip });
        if let Some((url, location)) = name.zip(location) {
            if let reply @ Some(_) = self.check_location(&peer, &url, location, request).await {
                return reply;
            }
        } else if request.id.is_none()
            // A copy learns of a running twin from its next handshake.
            && let Some(is_there) = twin::check_peer(&self.dialer, &peer, process).await
        {
            return is_there.then_some(MoveReply::Reached);
        }
        // An entry that cannot commit would bar the old directory without admitting the new one.
        let (voters, status) = (raft.voters(), status.get());
        let is_up =
            |id| id == *me || (id != hello.from && peers.get(id).is_some_and(|peer| peer.control.is_up()));
        if !status.is_leader()
            || state.feature_level() < INCARNATION_FEATURE_LEVEL
            || voters.iter().filter(|id| is_up(**id)).count() <= voters.len() / 2
        {
            return None;
        }
        self.reads.wait().await.ok()?;
        if request.number > hello.claims.incarnation.saturating_add(1) && self.has_running_twin(hello).await {
            return Some(MoveReply::Twin);
        }
        let Some(id) = request.id else { return settled().or(Some(MoveReply::Possible)) };
        let incarnation =
            Incarnation { member: hello.from.0, number: request.number, id: id.get(), ..Default::default() };
        let incarnation = location.map_or(incarnation, |location| location.add_to(incarnation));
        self.negotiation.append(status.term, codec::leader_proposal(Command::Incarnate(incarnation))).await;
        settled()
    }

    /// Returns whether the process that outdated the dialer still responds. The leader may have no link to it yet.
    async fn has_running_twin(&self, hello: &Hello) -> bool {
        let state = &self.dialer.state;
        let url = state.members().get(hello.from).and_then(|member| address::named_url(&member.peer_urls));
        match url.zip(state.incarnation(hello.from).and_then(Location::of)) {
            Some((url, location)) => self.dialer.is_at(hello.from, &url, location).await,
            None => false,
        }
    }

    /// Examines a dialer that has its registered name. Returns `None` if it needs an incarnation at `location`.
    async fn check_location(
        &self,
        peer: &Peer,
        url: &HostUrl,
        location: Location,
        request: MoveRequest,
    ) -> Option<MoveReply> {
        let (dialer, undecided) = (&*self.dialer, Some(MoveReply::Undecided));
        let limit = 2 * dialer.timing.heartbeat;
        if !self.negotiation.status.get().is_leader() {
            return undecided;
        }
        match peer.linked_process() {
            // A stored request is always completed, because an earlier leader may have appended it.
            Some(linked) if linked == location.process => request.id.is_none().then_some(MoveReply::Reached),
            // The link to a process that has died takes a moment to break, so only a new response proves a twin.
            Some(linked) => {
                let is_twin = self.reads.wait().await.is_ok()
                    && peer.control.request(Request::Ping, limit).await.is_ok()
                    && peer.linked_process() == Some(linked);
                if is_twin { Some(MoveReply::Twin) } else { undecided }
            }
            None if request.id.is_some() => None,
            None if dialer.names.hints.leads_to(url.host(), location.ip) => undecided,
            None => {
                let resolved = dialer.names.addresses(url, limit).await.unwrap_or_default();
                let is_found_by_name = resolved.iter().any(|address| address.ip() == location.ip)
                    || timeout(limit, peer.control.until(true)).await.is_ok();
                if is_found_by_name || !dialer.is_at(peer.id, url, location).await { undecided } else { None }
            }
        }
    }
}
