//! Admits a process that its registered address does not reach, from feature level 4.
//!
//! Such a process may be a moved member or a copy. Either way, only one of its directories may count from now on:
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
use kvorum_core::flags::HostUrl;
use kvorum_state::apply::{Command, INCARNATION_FEATURE_LEVEL, Incarnation};
use tokio::time::{sleep, timeout};

use super::feature_level::LevelNegotiation;
use crate::codec::{self, OwnIncarnation};
use crate::log::RaftExt;
use crate::log::store::VoteStore;
use crate::pending::reads::Reads;
use crate::transport::address::{self, Location, Placement};
use crate::transport::dial::{Connection, Dialer};
use crate::transport::frame::{FrameReader, FrameWriter};
use crate::transport::message::{Hello, Link, Request};
use crate::transport::move_message::{MoveReply, MoveRequest};
use crate::transport::peer::Peer;
use crate::transport::twin;

pub(crate) struct Moves {
    pub dialer: Arc<Dialer>,
    pub votes: VoteStore,
    pub reads: Arc<Reads>,
    pub negotiation: Arc<LevelNegotiation>,
}

impl Moves {
    /// Decides whether this process must wait, before any link opens. The returned task runs until the member stops.
    pub(crate) fn start(self: Arc<Self>) -> impl Future<Output = ()> {
        let Dialer { identity, state, placement, incarnations, .. } = &*self.dialer;
        if state.members().voters().map(|voter| voter.id).eq([identity.me]) {
            // A recovery has dropped the number. The vote for this member's next term stores it again.
            incarnations.set_own(OwnIncarnation {
                number: incarnations.required(state, identity.me, None),
                pending: None,
            });
        } else if identity.levels.get().stored >= INCARNATION_FEATURE_LEVEL {
            placement.send_replace(Placement {
                is_waiting: self.dialer.is_away(),
                is_unreached: true,
                ..Placement::default()
            });
        }
        self.run()
    }

    /// Returns what the user can do, if this process is waiting for a quorum.
    pub(crate) fn advice(&self) -> Option<String> {
        let Dialer { identity, state, placement, .. } = &*self.dialer;
        let members = state.members();
        let registered =
            members.get(identity.me).filter(|_| placement.borrow().is_waiting)?.peer_urls.join(",");
        let (me, urls, quorum) =
            (identity.me, identity.peer_urls.join(","), members.voters().count() / 2 + 1);
        let update = format!("`member update {me} --peer-urls={urls}`");
        let step = match members.voters().filter(|voter| voter.id != me).count() >= quorum {
            true => format!("Make sure that {quorum} other voters run, and then run {update}"),
            false => format!("Start it at that URL, run {update}, and then move it"),
        };
        Some(format!(
            "this member is not at its registered peer URL {registered}, so a quorum without it must admit it. {step}. \
             If that is impossible, stop all members and run `kvorumctl recover plan`"
        ))
    }

    async fn run(self: Arc<Self>) {
        let Dialer { placement, timing, host, .. } = &*self.dialer;
        let (id, mut attempts) = (NonZeroU64::new(host.random()).unwrap_or(NonZeroU64::MIN), 0_u64);
        let may_have_stale_name = placement.borrow().is_unreached
            && !self.dialer.is_away()
            && address::named_url(&self.dialer.identity.peer_urls).is_some();
        self.dialer.own_address_checked.cancelled().await;
        if may_have_stale_name {
            self.until_reached(id).await;
        }
        while placement.subscribe().wait_for(|own| own.is_waiting || own.is_refused).await.is_ok()
            && !self.dialer.exit.copied.initialized()
        {
            match self.attempt(id).await {
                Ok(true) => {
                    _ = placement.send_replace(Placement { is_confirmed: true, ..Placement::default() })
                }
                Ok(false) => placement.send_modify(|own| own.is_refused = false),
                Err(error) => tracing::warn!(%error, "cannot store a new incarnation"),
            }
            if let Some(reason) = self.advice().filter(|_| attempts % 120 == 2) {
                tracing::warn!(reason, "waiting to be admitted at a new address");
            }
            attempts += 1;
            sleep(timing.ping_interval()).await;
        }
    }

    /// Asks until this process leads, or the leader reaches it.
    async fn until_reached(&self, id: NonZeroU64) {
        let Dialer { timing, exit, .. } = &*self.dialer;
        let mut pause = timing.heartbeat;
        while !self.negotiation.status.get().is_leader() && !exit.copied.initialized() {
            match self.attempt(id).await {
                Ok(true) => return self.dialer.placement.send_modify(|own| own.is_refused = false),
                Ok(false) => {}
                Err(error) => tracing::warn!(%error, "cannot store a new incarnation"),
            }
            sleep(pause).await;
            pause = (2 * pause).min(timing.ping_interval());
        }
    }

    /// Returns whether this process counts now.
    async fn attempt(&self, id: NonZeroU64) -> io::Result<bool> {
        let dialer = &*self.dialer;
        if dialer.is_away()
            && twin::is_listed_by_others(dialer, &dialer.state.members()).await
            && dialer.placement.borrow().is_waiting
        {
            return Ok(true);
        }
        loop {
            let own = dialer.incarnations.own();
            let number = own.number + 1;
            match self.ask_peers(MoveRequest { number, id: own.pending }).await {
                MoveReply::Undecided => return Ok(false),
                MoveReply::Reached => return Ok(true),
                MoveReply::Possible => {
                    let levels = dialer.identity.levels.clone();
                    dialer.host.spawn_blocking(move || levels.raise(INCARNATION_FEATURE_LEVEL)).await??;
                    self.votes.save_incarnation(OwnIncarnation { pending: Some(id), ..own }).await?;
                }
                MoveReply::Committed => {
                    self.votes.save_incarnation(OwnIncarnation { number, pending: None }).await?;
                    tracing::info!(
                        incarnation = number,
                        "a quorum has admitted this data directory; older copies cannot return"
                    );
                    // The request of an earlier process may be in other copies too.
                    if own.pending == Some(id) {
                        return Ok(true);
                    }
                }
                MoveReply::Twin => {
                    dialer
                        .exit
                        .set_copied("the leader is connected to another process that runs as this member");
                    return Ok(false);
                }
                MoveReply::Superseded => {
                    dialer.exit.set_copied(
                        "the member has run from another directory since, so start that one, or replace the member if it is lost",
                    );
                    return Ok(false);
                }
            }
        }
    }

    async fn ask_peers(&self, request: MoveRequest) -> MoveReply {
        let peers = &self.negotiation.peers;
        let ask = |peer| timeout(self.dialer.timing.request_timeout(), self.ask(peer, request));
        let mut replies: FuturesUnordered<_> =
            peers.states().iter().filter_map(|state| peers.get(state.id)).map(ask).collect();
        while let Some(reply) = replies.next().await {
            match reply {
                Ok(Ok(reply)) if reply != MoveReply::Undecided => return reply,
                _ => {}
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
        MoveReply::get(reader.next().await?)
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
        self.decide(hello, source, request).await.unwrap_or(MoveReply::Undecided).put(&mut out);
        writer.send(&mut out).await
    }

    async fn decide(&self, hello: &Hello, source: Option<IpAddr>, request: MoveRequest) -> Option<MoveReply> {
        let LevelNegotiation { me, raft, status, state, peers, .. } = &*self.negotiation;
        let settled = || outcome(state.incarnation(hello.from)?, request);
        if let reply @ Some(_) = settled() {
            return reply;
        }
        let process = hello.process.map(|process| process.id);
        let peer = peers.get(hello.from)?;
        let is_away = hello.process?.is_away || address::is_dialer_away(&state.members(), hello);
        let name = address::named_url(&state.members().get(peer.id)?.peer_urls).filter(|_| !is_away);
        let location = name.as_ref().and(process.zip(source)).map(|(process, ip)| Location { process, ip });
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
        let Some(id) = request.id else { return settled().or(Some(MoveReply::Possible)) };
        let incarnation =
            Incarnation { member: hello.from.0, number: request.number, id: id.get(), ..Default::default() };
        let incarnation = location.map_or(incarnation, |location| location.add_to(incarnation));
        self.negotiation.append(status.term, codec::leader_proposal(Command::Incarnate(incarnation))).await;
        settled()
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

/// Returns `None` if the requested number is still free.
fn outcome(current: Incarnation, request: MoveRequest) -> Option<MoveReply> {
    match current.number == request.number && NonZeroU64::new(current.id) == request.id {
        true => Some(MoveReply::Committed),
        false => (current.number >= request.number).then_some(MoveReply::Superseded),
    }
}
