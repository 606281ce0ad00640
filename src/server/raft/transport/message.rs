//! The messages of the peer protocol and their encoding. Members of the previous release must still understand them.
//!
//! On the control link, the frame ID matches a response to its request. On the append link, responses keep the order of
//! the requests, and a request with the ID [`NO_RESPONSE`] gets none.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kvorum_core::feature::{FeatureLevel, MemberLevels, PeerTooOld};
use kvorum_core::recovery::Epoch;
use kvorum_core::types::MemberId;
use kvorum_state::timeline;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use prost::Message;

use super::address::Process;
use super::fitness_message::PeerFitness;
use super::frame::{Frame, put_frame};
use super::lease_message::{LeaseReply, LeaseRequest};
use crate::codec::{self, get_u8, get_u32, get_u64, invalid_data};
use crate::node::lineage::Directories;
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// The first bytes of every connection between members. No HTTP request starts with them.
pub const PREFACE: &[u8] = b"KVORUM1\n";

/// The frame ID of a commit notice that the follower must not respond to.
pub(crate) const NO_RESPONSE: u64 = 1;

/// The addressee of a repair link whose dialer knows only a URL.
pub(crate) const ANY_MEMBER: MemberId = MemberId(0);

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// A leader's entries to one follower.
    Append = 1,
    /// Small messages that must never queue behind large ones: heartbeats, votes, reads and membership changes.
    Control = 2,
    /// One checkpoint.
    Snapshot = 3,
    /// A follower's proposals to the leader.
    Forward = 4,
    /// Records or files that a member lacks (see [`super::repair_message`]).
    Repair = 5,
    /// A request for a new incarnation (see [`super::move_message`]).
    Move = 6,
}

/// The first frame on every connection, after the preface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub cluster: u64,
    pub from: MemberId,
    pub to: MemberId,
    pub link: Link,
    /// The sender's epoch, which each quorum-loss recovery changes.
    pub epoch: Epoch,
    pub levels: MemberLevels,
    /// The URLs that the sender advertises.
    pub peer_urls: Vec<String>,
    pub directories: Directories,
    pub process: Process,
    /// Empty below feature level 4. It then takes no bytes.
    pub claims: Claims,
}

/// What a dialer states about its directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Claims {
    pub incarnation: u64,
    pub basis: Basis,
    pub leaderships: Vec<timeline::Leadership>,
}

/// Why a dialer may count where it runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Basis {
    /// It started at a URL in its member list.
    #[default]
    Listed = 0,
    Admitted = 1,
    /// It advertises another URL, but a probe of the registered one has found it.
    Found = 2,
}

/// The response to [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Greeting {
    pub welcome: Welcome,
    pub levels: MemberLevels,
    pub directories: Directories,
    /// As [`Process::id`].
    pub process_id: u64,
    /// 0 takes no bytes.
    pub incarnation: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Welcome {
    Accepted = 0,
    OtherCluster = 1,
    OtherMember = 2,
    /// The dialer has been removed from the cluster, permanently.
    Removed = 3,
    /// A quorum-loss recovery has put the two members in different epochs.
    OtherEpoch = 4,
    /// One member does not support the feature level of the other's data, or the dialer's release is too old.
    Incompatible = 5,
    /// The two members come from different restores of one snapshot.
    OtherRestore = 6,
    /// The dialer is not at its registered address.
    Unregistered = 7,
    /// Another process runs as the dialer, at its registered address.
    Copy = 8,
    /// The dialer counts only with a new incarnation. This and the next response need feature level 4.
    NeedsIncarnation = 9,
    /// The two members have committed different entries at one index.
    Diverged = 10,
}

/// A leader and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub leader: MemberId,
    pub term: u64,
}

#[derive(Debug)]
pub(crate) enum Request {
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(VoteRequest<TypeConfig>),
    PreVote(VoteRequest<TypeConfig>),
    Transfer(TransferLeaderRequest<TypeConfig>),
    /// Asks for the read index. The sender's latest vote is for the receiver, in this term.
    ReadIndex(u64),
    /// Asks whether the receiver's latest vote is for the sender, in this term.
    ConfirmLeader(u64),
    /// A membership change, as JSON (see [`crate::membership::message`]).
    Change(Bytes),
    /// Asks whether the receiver's link to this leader is broken too.
    LeaderLost(Leadership),
    Lease(LeaseRequest),
    /// Asks which members the receiver can reach.
    Reachable,
    /// Asks whether the receiver's storage is fit to lead.
    Fitness,
    Ping,
    /// A request of this kind, from a later release.
    Unknown(u8),
}

#[derive(Debug)]
pub(crate) enum Reply {
    Append(AppendResult<TypeConfig>),
    Vote(VoteResponse<TypeConfig>),
    /// Whether the target has accepted the transfer.
    Transfer(bool),
    ConfirmLeader(bool),
    Lease(LeaseReply),
    /// A client index, or `None` if the responder cannot confirm that it leads.
    ReadIndex(Option<u64>),
    Change(Bytes),
    /// Whether the responder has lost the leader too, and its last log ID.
    LeaderLost {
        is_lost: bool,
        last: Option<LogId>,
    },
    Reachable(Vec<MemberId>),
    Fitness(PeerFitness),
    /// The responder's wall clock, in microseconds since 1970.
    Pong(i64),
    /// The vote of the receiver of a snapshot, after it was installed.
    Snapshot(Vote),
    /// The responder is stopping.
    Stopped,
    /// The peer does not know the request.
    Unsupported,
}

pub(super) mod kind {
    pub(crate) const HELLO: u8 = 1;
    pub(crate) const WELCOME: u8 = 2;
    pub(crate) const APPEND: u8 = 10;
    pub(crate) const VOTE: u8 = 11;
    pub(crate) const PRE_VOTE: u8 = 12;
    pub(crate) const TRANSFER: u8 = 13;
    pub(crate) const READ_INDEX: u8 = 14;
    pub(crate) const CHANGE: u8 = 15;
    pub(crate) const PING: u8 = 16;
    pub(crate) const SNAPSHOT: u8 = 17;
    pub(crate) const STOPPED: u8 = 18;
    pub(crate) const LEADER_LOST: u8 = 19;
    pub(crate) const CONFIRM_LEADER: u8 = 22;
    pub(crate) const UNSUPPORTED: u8 = 23;
    pub(crate) const LEASE: u8 = 24;
    pub(crate) const REACHABLE: u8 = 25;
    pub(crate) const FITNESS: u8 = 26;
    pub(crate) const REPAIR: u8 = 27;
    pub(crate) const RECORDS: u8 = 28;
    pub(crate) const MOVE: u8 = 29;
    pub(crate) const PROPOSE: u8 = 20;
    pub(crate) const REFUSED: u8 = 21;
    pub(crate) const SNAPSHOT_HEAD: u8 = 30;
    pub(crate) const SNAPSHOT_PIECE: u8 = 31;
    pub(crate) const SNAPSHOT_END: u8 = 32;
    pub(crate) const TRANSFER_PART: u8 = 33;
}

impl Frame {
    pub(crate) fn is_ping(&self) -> bool {
        self.kind == kind::PING
    }
}

pub(super) fn unexpected<T>(frame: &Frame, wanted: &str) -> io::Result<T> {
    Err(invalid_data(format!("expected {wanted}, received a message of kind {}", frame.kind)))
}

impl Hello {
    pub(super) fn is_probe(&self) -> bool {
        self.process.is_probe
    }

    /// Returns whether the link can affect a quorum.
    pub(super) fn counts(&self) -> bool {
        !self.is_probe() && !matches!(self.link, Link::Move | Link::Repair)
    }

    pub(crate) fn put(&self, to: &mut BytesMut) {
        put_frame(to, kind::HELLO, 0, |body| {
            body.put_u64_le(self.cluster);
            body.put_u64_le(self.from.0);
            body.put_u64_le(self.to.0);
            body.put_u8(self.link as u8);
            codec::put_bytes(body, self.epoch.to_string().as_bytes());
            put_levels(body, self.levels);
            codec::put_bytes(body, self.peer_urls.join(",").as_bytes());
            put_directories(body, &self.directories);
            put_process(body, &self.process);
            if self.claims != Claims::default() {
                put_claims(body, &self.claims);
            }
        });
    }

    pub(crate) fn get(mut frame: Frame) -> io::Result<Self> {
        if frame.kind != kind::HELLO {
            return unexpected(&frame, "a hello");
        }
        let body = &mut frame.body;
        let (cluster, from, to) = (get_u64(body)?, MemberId(get_u64(body)?), MemberId(get_u64(body)?));
        let link = match get_u8(body)? {
            1 => Link::Append,
            2 => Link::Control,
            3 => Link::Snapshot,
            4 => Link::Forward,
            5 => Link::Repair,
            6 => Link::Move,
            other => return Err(invalid_data(format!("link {other} is unknown; links 1 to 6 are known"))),
        };
        let epoch = get_epoch(body)?;
        let levels = get_levels(body)?;
        check_release(levels)?;
        let peer_urls = get_urls(body)?;
        let directories = get_directories(body)?;
        let process = get_process(body)?;
        let claims = if body.is_empty() { Claims::default() } else { get_claims(body)? };
        Ok(Self { cluster, from, to, link, epoch, levels, peer_urls, directories, process, claims })
    }
}

fn get_epoch(body: &mut Bytes) -> io::Result<Epoch> {
    let text = codec::get_bytes(body)?;
    String::from_utf8_lossy(&text).parse().map_err(io::Error::other)
}

fn put_levels(body: &mut BytesMut, levels: MemberLevels) {
    for level in [levels.stored, levels.allowed, levels.supported] {
        body.put_u32_le(level.0);
    }
}

/// The handshake of Kvorum 0.1 ends before the levels, which [`check_release`] then refuses.
fn get_levels(body: &mut Bytes) -> io::Result<MemberLevels> {
    if body.is_empty() {
        return Ok(MemberLevels::default());
    }
    let mut level = || get_u32(body).map(FeatureLevel);
    Ok(MemberLevels { stored: level()?, allowed: level()?, supported: level()? })
}

/// Ends the handshake of an old release, whose remaining fields differ. [`find_too_old`] recognizes the error.
fn check_release(levels: MemberLevels) -> io::Result<()> {
    levels.check_release().map_err(|old| io::Error::new(io::ErrorKind::Unsupported, old))
}

/// Returns the peer's release if that is why a handshake has failed.
pub(crate) fn find_too_old(error: &io::Error) -> Option<PeerTooOld> {
    error.get_ref()?.downcast_ref().copied()
}

fn get_urls(body: &mut Bytes) -> io::Result<Vec<String>> {
    const URLS_MAX: usize = 8;
    let urls = codec::get_bytes(body)?;
    Ok(String::from_utf8_lossy(&urls).split_terminator(',').take(URLS_MAX).map(str::to_owned).collect())
}

fn put_process(body: &mut BytesMut, process: &Process) {
    body.put_u64_le(process.id);
    body.put_u64_le(process.list_index);
    body.put_slice(&[process.is_away, process.is_strict, process.is_probe].map(u8::from));
}

fn get_process(body: &mut Bytes) -> io::Result<Process> {
    let (id, list_index) = (get_u64(body)?, get_u64(body)?);
    let mut flag = || get_u8(body).map(|byte| byte != 0);
    Ok(Process { id, list_index, is_away: flag()?, is_strict: flag()?, is_probe: flag()? })
}

fn put_claims(body: &mut BytesMut, claims: &Claims) {
    body.put_u64_le(claims.incarnation);
    body.put_u8(claims.basis as u8);
    body.put_u32_le(claims.leaderships.len() as u32);
    let fields =
        claims.leaderships.iter().flat_map(|row| [row.id, row.term, row.first_index, row.last_index]);
    fields.for_each(|field| body.put_u64_le(field));
}

fn get_claims(body: &mut Bytes) -> io::Result<Claims> {
    const COUNT_MAX: usize = timeline::LEADERSHIPS_MAX + 1;
    let incarnation = get_u64(body)?;
    let basis = match get_u8(body)? {
        0 => Basis::Listed,
        1 => Basis::Admitted,
        _ => Basis::Found,
    };
    let count = get_u32(body)? as usize;
    if count > COUNT_MAX {
        return Err(invalid_data(format!(
            "the handshake lists {count} leaderships; the limit is {COUNT_MAX}"
        )));
    }
    let mut next = || get_u64(body);
    let row = |_| {
        Ok(timeline::Leadership {
            id: next()?,
            term: next()?,
            first_index: next()?,
            last_index: next()?,
            revisions: None,
        })
    };
    Ok(Claims { incarnation, basis, leaderships: (0..count).map(row).collect::<io::Result<_>>()? })
}

fn put_directories(body: &mut BytesMut, directories: &Directories) {
    body.put_u32_le(directories.len() as u32);
    for (member, id) in directories {
        body.put_u64_le(member.0);
        body.put_u64_le(*id);
    }
}

fn get_directories(body: &mut Bytes) -> io::Result<Directories> {
    const DIRECTORIES_MAX: u32 = 256;
    match get_u32(body)? {
        count @ 0..=DIRECTORIES_MAX => {
            (0..count).map(|_| Ok((MemberId(get_u64(body)?), get_u64(body)?))).collect()
        }
        count => Err(invalid_data(format!(
            "the handshake lists {count} directories; the limit is {DIRECTORIES_MAX}"
        ))),
    }
}

impl Greeting {
    pub(crate) fn put(&self, to: &mut BytesMut) {
        put_frame(to, kind::WELCOME, 0, |body| {
            body.put_u8(self.welcome as u8);
            put_levels(body, self.levels);
            put_directories(body, &self.directories);
            body.put_u64_le(self.process_id);
            if self.incarnation > 0 {
                body.put_u64_le(self.incarnation);
            }
        });
    }

    pub(crate) fn get(mut frame: Frame) -> io::Result<Self> {
        if frame.kind != kind::WELCOME {
            return unexpected(&frame, "a handshake response");
        }
        let body = &mut frame.body;
        let welcome = match get_u8(body)? {
            0 => Welcome::Accepted,
            1 => Welcome::OtherCluster,
            2 => Welcome::OtherMember,
            3 => Welcome::Removed,
            4 => Welcome::OtherEpoch,
            5 => Welcome::Incompatible,
            6 => Welcome::OtherRestore,
            7 => Welcome::Unregistered,
            8 => Welcome::Copy,
            9 => Welcome::NeedsIncarnation,
            10 => Welcome::Diverged,
            other => return Err(invalid_data(format!("unknown handshake response {other}"))),
        };
        let levels = get_levels(body)?;
        // A stale address can lead to a stranger, whose release says nothing about the peer.
        if !matches!(welcome, Welcome::OtherCluster | Welcome::OtherMember) {
            check_release(levels)?;
        }
        let directories = get_directories(body)?;
        let process_id = get_u64(body)?;
        let incarnation = if body.is_empty() { 0 } else { get_u64(body)? };
        Ok(Self { welcome, levels, directories, process_id, incarnation })
    }
}

impl Request {
    pub(crate) fn put(&self, id: u64, to: &mut BytesMut) {
        match self {
            Self::Append(request) => put_frame(to, kind::APPEND, id, |body| put_append(body, request)),
            Self::Vote(request) => put_frame(to, kind::VOTE, id, |body| put_vote_request(body, request)),
            Self::PreVote(request) => {
                put_frame(to, kind::PRE_VOTE, id, |body| put_vote_request(body, request))
            }
            Self::Transfer(request) => put_frame(to, kind::TRANSFER, id, |body| {
                codec::put_vote(body, request.from_leader());
                body.put_u64_le(request.to_node_id().0);
                codec::put_optional_position(body, request.last_log_id());
            }),
            Self::ReadIndex(term) => put_frame(to, kind::READ_INDEX, id, |body| body.put_u64_le(*term)),
            Self::ConfirmLeader(term) => {
                put_frame(to, kind::CONFIRM_LEADER, id, |body| body.put_u64_le(*term))
            }
            Self::Change(change) => put_frame(to, kind::CHANGE, id, |body| body.put_slice(change)),
            Self::LeaderLost(lost) => put_frame(to, kind::LEADER_LOST, id, |body| {
                body.put_u64_le(lost.leader.0);
                body.put_u64_le(lost.term);
            }),
            Self::Lease(request) => {
                put_frame(to, kind::LEASE, id, |body| body.put_slice(&request.encode_to_vec()))
            }
            Self::Reachable => put_frame(to, kind::REACHABLE, id, |_| {}),
            Self::Fitness => put_frame(to, kind::FITNESS, id, |_| {}),
            Self::Ping => put_frame(to, kind::PING, id, |_| {}),
            Self::Unknown(kind) => put_frame(to, *kind, id, |_| {}),
        }
    }

    pub(crate) fn get(mut frame: Frame) -> io::Result<Self> {
        let body = &mut frame.body;
        Ok(match frame.kind {
            kind::APPEND => Self::Append(get_append(body)?),
            kind::VOTE => Self::Vote(get_vote_request(body)?),
            kind::PRE_VOTE => Self::PreVote(get_vote_request(body)?),
            kind::TRANSFER => {
                let (from, to) = (codec::get_vote(body)?, MemberId(get_u64(body)?));
                Self::Transfer(TransferLeaderRequest::new(from, to, codec::get_optional_position(body)?))
            }
            kind::READ_INDEX => Self::ReadIndex(get_u64(body)?),
            kind::CONFIRM_LEADER => Self::ConfirmLeader(get_u64(body)?),
            kind::CHANGE => Self::Change(frame.body),
            kind::LEADER_LOST => {
                Self::LeaderLost(Leadership { leader: MemberId(get_u64(body)?), term: get_u64(body)? })
            }
            kind::LEASE => Self::Lease(LeaseRequest::decode(body)?),
            kind::REACHABLE => Self::Reachable,
            kind::FITNESS => Self::Fitness,
            kind::PING => Self::Ping,
            other => Self::Unknown(other),
        })
    }
}

impl Reply {
    pub(crate) fn put(&self, id: u64, to: &mut BytesMut) {
        match self {
            Self::Append(result) => put_frame(to, kind::APPEND, id, |body| put_append_result(body, result)),
            Self::Vote(response) => put_frame(to, kind::VOTE, id, |body| {
                codec::put_vote(body, &response.vote);
                body.put_u8(u8::from(response.vote_granted));
                codec::put_optional_position(body, response.last_log_id.as_ref());
            }),
            Self::Transfer(taken) => put_frame(to, kind::TRANSFER, id, |body| body.put_u8(u8::from(*taken))),
            Self::ReadIndex(index) => put_frame(to, kind::READ_INDEX, id, |body| {
                body.put_u8(u8::from(index.is_some()));
                body.put_u64_le(index.unwrap_or(0));
            }),
            Self::ConfirmLeader(is_confirmed) => {
                put_frame(to, kind::CONFIRM_LEADER, id, |body| body.put_u8(u8::from(*is_confirmed)))
            }
            Self::Change(outcome) => put_frame(to, kind::CHANGE, id, |body| body.put_slice(outcome)),
            Self::LeaderLost { is_lost, last } => put_frame(to, kind::LEADER_LOST, id, |body| {
                body.put_u8(u8::from(*is_lost));
                codec::put_optional_position(body, last.as_ref());
            }),
            Self::Lease(reply) => {
                put_frame(to, kind::LEASE, id, |body| body.put_slice(&reply.encode_to_vec()))
            }
            Self::Reachable(members) => put_frame(to, kind::REACHABLE, id, |body| {
                members.iter().for_each(|member| body.put_u64_le(member.0));
            }),
            Self::Fitness(fitness) => put_frame(to, kind::FITNESS, id, |body| fitness.put(body)),
            Self::Pong(clock) => put_frame(to, kind::PING, id, |body| body.put_i64_le(*clock)),
            Self::Snapshot(vote) => put_frame(to, kind::SNAPSHOT, id, |body| codec::put_vote(body, vote)),
            Self::Stopped => put_frame(to, kind::STOPPED, id, |_| {}),
            Self::Unsupported => put_frame(to, kind::UNSUPPORTED, id, |_| {}),
        }
    }

    pub(crate) fn get(mut frame: Frame) -> io::Result<Self> {
        let body = &mut frame.body;
        Ok(match frame.kind {
            kind::APPEND => Self::Append(get_append_result(body)?),
            kind::VOTE => {
                let (vote, granted) = (codec::get_vote(body)?, get_u8(body)? != 0);
                Self::Vote(VoteResponse::new(vote, codec::get_optional_position(body)?, granted))
            }
            kind::TRANSFER => Self::Transfer(get_u8(body)? != 0),
            kind::READ_INDEX => {
                let known = get_u8(body)? != 0;
                Self::ReadIndex(Some(get_u64(body)?).filter(|_| known))
            }
            kind::CONFIRM_LEADER => Self::ConfirmLeader(get_u8(body)? != 0),
            kind::CHANGE => Self::Change(frame.body),
            kind::LEADER_LOST => {
                Self::LeaderLost { is_lost: get_u8(body)? != 0, last: codec::get_optional_position(body)? }
            }
            kind::LEASE => Self::Lease(LeaseReply::decode(body)?),
            kind::REACHABLE => {
                let members = (0..body.len().div_ceil(8)).map(|_| get_u64(body).map(MemberId));
                Self::Reachable(members.collect::<io::Result<_>>()?)
            }
            kind::FITNESS => Self::Fitness(PeerFitness::get(body)?),
            kind::PING => Self::Pong(get_u64(body)?.cast_signed()),
            kind::SNAPSHOT => Self::Snapshot(codec::get_vote(body)?),
            kind::STOPPED => Self::Stopped,
            kind::UNSUPPORTED => Self::Unsupported,
            _ => return unexpected(&frame, "a response"),
        })
    }
}

fn put_vote_request(body: &mut BytesMut, request: &VoteRequest<TypeConfig>) {
    codec::put_vote(body, &request.vote);
    codec::put_optional_position(body, request.last_log_id.as_ref());
    body.put_u8(u8::from(request.leadership_transfer_from.is_some()));
}

fn get_vote_request(body: &mut Bytes) -> io::Result<VoteRequest<TypeConfig>> {
    let mut request = VoteRequest::new(codec::get_vote(body)?, codec::get_optional_position(body)?);
    // The message does not name the leader that hands over. The voter puts its own vote here.
    request.leadership_transfer_from = (get_u8(body)? != 0).then_some(request.vote);
    Ok(request)
}

/// Entries follow each other in the log, so only terms and payloads are sent.
fn put_append(body: &mut BytesMut, request: &AppendEntriesRequest<TypeConfig>) {
    codec::put_vote(body, &request.vote);
    codec::put_optional_position(body, request.prev_log_id.as_ref());
    codec::put_optional_position(body, request.leader_commit.as_ref());
    body.put_u32_le(u32::try_from(request.entries.len()).expect("entries of one append are a few thousand"));
    for entry in &request.entries {
        body.put_u64_le(entry.log_id.leader_id.term.0);
        codec::put_bytes(body, &codec::payload_bytes(&entry.payload));
    }
}

fn get_append(body: &mut Bytes) -> io::Result<AppendEntriesRequest<TypeConfig>> {
    let vote = codec::get_vote(body)?;
    let (prev_log_id, leader_commit) =
        (codec::get_optional_position(body)?, codec::get_optional_position(body)?);
    let count = get_u32(body)? as usize;
    if prev_log_id.is_some_and(|prev| prev.index > i64::MAX as u64) {
        return Err(invalid_data("the log index is out of range".into()));
    }
    let first = prev_log_id.map_or(0, |prev| prev.index + 1);
    let mut entries = Vec::with_capacity(count.min(body.len() / 12));
    for index in (first..).take(count) {
        let term = get_u64(body)?;
        let payload = codec::payload(codec::get_bytes(body)?)?;
        entries.push(Entry { log_id: codec::position(term, index), payload });
    }
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

const MATCHING: u8 = 0;
const CONFLICT: u8 = 1;
const HIGHER_VOTE: u8 = 2;

fn put_append_result(body: &mut BytesMut, result: &AppendResult<TypeConfig>) {
    match result {
        Ok(matching) => {
            body.put_u8(MATCHING);
            codec::put_optional_position(body, matching.as_ref());
        }
        Err(AppendError::Conflict { log_id: at, .. }) => {
            body.put_u8(CONFLICT);
            codec::put_position(body, at);
        }
        Err(AppendError::HigherVote(vote)) => {
            body.put_u8(HIGHER_VOTE);
            codec::put_vote(body, vote);
        }
    }
}

fn get_append_result(body: &mut Bytes) -> io::Result<AppendResult<TypeConfig>> {
    match get_u8(body)? {
        MATCHING => Ok(Ok(codec::get_optional_position(body)?)),
        CONFLICT => Ok(Err(AppendError::Conflict { log_id: codec::get_position(body)?, hint: None })),
        HIGHER_VOTE => Ok(Err(AppendError::HigherVote(codec::get_vote(body)?))),
        other => Err(invalid_data(format!("append result {other} is unknown; 0 to 2 are known"))),
    }
}

/// A follower's proposals, which only the leader of `term` may append.
pub(crate) struct Propose {
    pub term: u64,
    pub proposals: Vec<(u64, Bytes)>,
}

impl Propose {
    pub(crate) fn put<'a>(
        term: u64,
        proposals: impl ExactSizeIterator<Item = (u64, &'a Bytes)>,
        to: &mut BytesMut,
    ) {
        put_frame(to, kind::PROPOSE, term, |body| {
            body.put_u32_le(
                u32::try_from(proposals.len()).expect("proposals of one frame are a few thousand"),
            );
            for (sequence, proposal) in proposals {
                body.put_u64_le(sequence);
                codec::put_bytes(body, proposal);
            }
        });
    }

    pub(crate) fn get(mut frame: Frame) -> io::Result<Self> {
        if frame.kind != kind::PROPOSE {
            return unexpected(&frame, "proposals");
        }
        let body = &mut frame.body;
        let count = get_u32(body)? as usize;
        let mut proposals = Vec::with_capacity(count.min(body.len() / 12));
        for _ in 0..count {
            proposals.push((get_u64(body)?, codec::get_bytes(body)?));
        }
        Ok(Self { term: frame.id, proposals })
    }
}

/// Proposals that the leader has not appended and never will. An empty list is the response to a ping.
pub(crate) struct Refused {
    pub term: u64,
    pub sequences: Vec<u64>,
}

impl Refused {
    pub(crate) fn put(&self, to: &mut BytesMut) {
        put_frame(to, kind::REFUSED, self.term, |body| {
            self.sequences.iter().for_each(|sequence| body.put_u64_le(*sequence))
        });
    }

    pub(crate) fn get(mut frame: Frame) -> io::Result<Self> {
        if frame.kind != kind::REFUSED {
            return unexpected(&frame, "refused proposals");
        }
        let mut sequences = Vec::with_capacity(frame.body.len() / 8);
        while frame.body.has_remaining() {
            sequences.push(get_u64(&mut frame.body)?);
        }
        Ok(Self { term: frame.id, sequences })
    }
}

/// The frames of a snapshot transfer.
pub(crate) enum SnapshotPart {
    Head { vote: Vote, meta: Bytes },
    Piece(Bytes),
    End,
}

impl SnapshotPart {
    pub(crate) fn put(&self, to: &mut BytesMut) {
        match self {
            Self::Head { vote, meta } => put_frame(to, kind::SNAPSHOT_HEAD, 0, |body| {
                codec::put_vote(body, vote);
                body.put_slice(meta);
            }),
            Self::Piece(piece) => put_frame(to, kind::SNAPSHOT_PIECE, 0, |body| body.put_slice(piece)),
            Self::End => put_frame(to, kind::SNAPSHOT_END, 0, |_| {}),
        }
    }

    pub(crate) fn get(mut frame: Frame) -> io::Result<Self> {
        match frame.kind {
            kind::SNAPSHOT_HEAD => {
                Ok(Self::Head { vote: codec::get_vote(&mut frame.body)?, meta: frame.body })
            }
            kind::SNAPSHOT_PIECE => Ok(Self::Piece(frame.body)),
            kind::SNAPSHOT_END => Ok(Self::End),
            _ => unexpected(&frame, "part of a snapshot"),
        }
    }
}
