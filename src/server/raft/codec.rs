//! The encoding of votes, log positions and entries, on disk and between members. Integers are little endian.
//!
//! ```text
//! position   term u64, index u64
//! vote       term u64, member u64, committed u8; in the WAL, a position may follow as the vote floor,
//!            or else an optional position, incarnation u64 and pending ID u64, which are never 16 bytes
//! payload    kind u8: 0 blank | 1 proposal, then the envelope | 2 membership, then JSON
//!                     | 3 feature level change, then the envelope | 4 proposal, then the packed envelope
//! ```
//! Memberships are rare and small, so they use JSON. Everything else is decoded without a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::num::NonZeroU64;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kvorum_core::feature::FeatureLevel;
use kvorum_core::membership::Member;
use kvorum_core::types::MemberId;
use kvorum_state::apply::{Command, Envelope, Incarnation, ProposalId, State};
use kvorum_state::mvcc::{Op, TxnOp};
use kvorum_state::standby::{Request, Step};
use kvorum_storage::UnsupportedVersion;
use kvorum_storage::compression::{self, Unpacked};
use serde::{Deserialize, Serialize};

use crate::types::{
    CommittedLeaderId, LogId, Membership, Payload, Proposal, RaftTerm, StoredMembership, Vote,
};

const BLANK: u8 = 0;
const PROPOSAL: u8 = 1;
const MEMBERSHIP: u8 = 2;
/// A kind of its own, so that the log store finds it without decoding, and 0.1 rejects it before storing it.
const RAISE_LEVEL: u8 = 3;
/// A proposal whose values its proposer has compressed. Peers, the WAL and the segments take those frames as they are.
const PACKED: u8 = 4;

/// The level from which proposals may be packed.
pub(crate) const PACKED_LEVEL: FeatureLevel = FeatureLevel(3);

/// A sync writes whole pages, so compressing less than one would only delay the response.
const COMPRESSED_ENTRY_BYTES_MIN: usize = 4096;
/// Shorter values of a transaction stay plain.
const COMPRESSED_VALUE_BYTES_MIN: usize = 1024;

/// The largest envelope, regardless of flags. WAL records and frames are limited to 1 GiB, and an entry that cannot be
/// read back would stop every member permanently.
pub(crate) const ENVELOPE_BYTES_MAX: usize = 512 << 20;

pub(crate) fn position(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(RaftTerm(term)), index)
}

pub(crate) fn put_position(to: &mut impl BufMut, position: &LogId) {
    to.put_u64_le(position.leader_id.term.0);
    to.put_u64_le(position.index);
}

pub(crate) fn get_position(from: &mut impl Buf) -> io::Result<LogId> {
    Ok(position(get_u64(from)?, get_u64(from)?))
}

pub(crate) fn put_optional_position(to: &mut impl BufMut, position: Option<&LogId>) {
    to.put_u8(u8::from(position.is_some()));
    if let Some(position) = position {
        put_position(to, position);
    }
}

pub(crate) fn get_optional_position(from: &mut impl Buf) -> io::Result<Option<LogId>> {
    if get_u8(from)? == 0 { Ok(None) } else { get_position(from).map(Some) }
}

pub(crate) fn put_vote(to: &mut impl BufMut, vote: &Vote) {
    to.put_u64_le(vote.leader_id.term.0);
    to.put_u64_le(vote.leader_id.voted_for.0);
    to.put_u8(u8::from(vote.committed));
}

pub(crate) fn get_vote(from: &mut impl Buf) -> io::Result<Vote> {
    let (term, member) = (RaftTerm(get_u64(from)?), MemberId(get_u64(from)?));
    Ok(if get_u8(from)? == 0 { Vote::new(term, member) } else { Vote::new_committed(term, member) })
}

pub(crate) fn position_bytes(position: &LogId) -> Bytes {
    let mut bytes = BytesMut::with_capacity(16);
    put_position(&mut bytes, position);
    bytes.freeze()
}

/// Encodes a WAL vote record with a vote floor. Readers of the vote alone ignore the floor.
pub(crate) fn vote_record(vote: &Vote, floor: Option<LogId>, own: OwnIncarnation) -> Bytes {
    let mut bytes = BytesMut::from(vote_bytes(vote));
    if own == OwnIncarnation::default() {
        floor.inspect(|floor| put_position(&mut bytes, floor));
    } else {
        put_optional_position(&mut bytes, floor.as_ref());
        bytes.put_u64_le(own.number);
        bytes.put_u64_le(own.pending.map_or(0, NonZeroU64::get));
        // Kvorum 0.5 ignores these bytes, and drops them with its next vote.
        match own.home {
            Home::Registered => {}
            Home::Nowhere => bytes.put_u64_le(u64::MAX),
            Home::At(checksum) => bytes.put_u64_le(checksum.into()),
        }
    }
    bytes.freeze()
}

pub(crate) fn get_vote_record(mut record: Bytes) -> io::Result<(Vote, Option<LogId>, OwnIncarnation)> {
    let vote = get_vote(&mut record)?;
    if record.len() <= 16 {
        let floor = record.has_remaining().then(|| get_position(&mut record)).transpose()?;
        return Ok((vote, floor, OwnIncarnation::default()));
    }
    let (floor, number) = (get_optional_position(&mut record)?, get_u64(&mut record)?);
    let pending = NonZeroU64::new(get_u64(&mut record)?);
    let home = match record.is_empty() {
        true => Home::Registered,
        false => u32::try_from(get_u64(&mut record)?).map_or(Home::Nowhere, Home::At),
    };
    Ok((vote, floor, OwnIncarnation { number, pending, home }))
}

/// A data directory's incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OwnIncarnation {
    pub number: u64,
    /// The ID of a request for the next number, which may have been committed.
    pub pending: Option<NonZeroU64>,
    pub home: Home,
}

/// Where a data directory counts without a new admission.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Home {
    #[default]
    Registered,
    /// At the URLs with this checksum.
    At(u32),
    Nowhere,
}

pub(crate) fn vote_bytes(vote: &Vote) -> Bytes {
    let mut bytes = BytesMut::with_capacity(17);
    put_vote(&mut bytes, vote);
    bytes.freeze()
}

/// Encodes a plain proposal. Also returns the encoded envelope, which is a slice of it.
pub(crate) fn encode_proposal(envelope: &Envelope) -> (Proposal, Bytes) {
    let bytes = envelope.encode_after(&[PROPOSAL]);
    let encoded = bytes.slice(1..);
    (Proposal(bytes), encoded)
}

/// Prefixes any bytes with the kind of a plain proposal.
#[cfg(test)]
pub(crate) fn proposal(envelope: &[u8]) -> Proposal {
    Proposal([&[PROPOSAL], envelope].concat().into())
}

/// Whether a proposer compresses the values of its proposals. Every member applies both forms, so the choice may rest
/// on an outdated membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Packing {
    Plain,
    Packed,
}

impl Packing {
    /// A sole member does not pack. It has no peer traffic to save, and its segments store most updates as deltas, which
    /// have no use for the proposer's frame. Its WAL compresses the values more cheaply.
    pub(crate) fn choose(state: &State) -> Self {
        if state.feature_level() >= PACKED_LEVEL && state.members().iter().count() > 1 {
            Self::Packed
        } else {
            Self::Plain
        }
    }
}

/// Compresses the large values of an encoded envelope, and also returns the result of [`unpack`]. Returns `None` if no value
/// shrinks. It needs [`PACKED_LEVEL`].
pub(crate) fn pack(envelope: &Bytes) -> Option<(Proposal, Unpacked)> {
    let packed = compression::pack(envelope, large_values(envelope).iter().map(|value| &value[..]))?;
    let proposal = Proposal([&[PACKED], &packed[..]].concat().into());
    // A bad frame would reach every member.
    let unpacked = unpack(&proposal).ok().filter(|unpacked| unpacked.data() == envelope)?;
    Some((proposal, unpacked))
}

pub(crate) fn is_packed(payload: &[u8]) -> bool {
    payload.first() == Some(&PACKED)
}

/// Returns the encoded envelope of a proposal.
pub(crate) fn unpack(proposal: &Proposal) -> io::Result<Unpacked> {
    let rest = proposal.0.slice(1..);
    match is_packed(&proposal.0) {
        true => Unpacked::new(&rest).ok_or_else(|| invalid_data("cannot decompress a log entry".into())),
        false => Ok(Unpacked::plain(rest)),
    }
}

pub(crate) fn decode_envelope(proposal: &Proposal) -> io::Result<Envelope> {
    decode_unpacked(&unpack(proposal)?)
}

pub(crate) fn decode_unpacked(envelope: &Unpacked) -> io::Result<Envelope> {
    Envelope::decode(envelope.data().clone()).map_err(|error| match error.is_newer {
        true => UnsupportedVersion(error.to_string()).into(),
        false => invalid_data(error.to_string()),
    })
}

/// Decodes what a follower forwarded. Only the leader creates entries of the other kinds.
pub(crate) fn forwarded_envelope(bytes: &Bytes) -> io::Result<(Envelope, Unpacked)> {
    match bytes.first() {
        Some(&(PROPOSAL | PACKED)) => {
            let unpacked = unpack(&Proposal(bytes.clone()))?;
            Ok((decode_unpacked(&unpacked)?, unpacked))
        }
        _ => Err(invalid_data("the entry is not a proposal".into())),
    }
}

/// Encodes the entry that raises the cluster feature level.
pub(crate) fn raise_level(level: FeatureLevel) -> Proposal {
    let envelope = Envelope { id: ProposalId::default(), command: Command::RaiseFeatureLevel(level) };
    Proposal([&[RAISE_LEVEL], &envelope.encode()[..]].concat().into())
}

/// Encodes a command that the leader appends on its own.
pub(crate) fn leader_proposal(command: Command) -> Proposal {
    encode_proposal(&Envelope { id: ProposalId::default(), command }).0
}

/// Returns the incarnation in a [`leader_proposal`], without decoding any other entry.
pub(crate) fn incarnation_in(payload: &Payload) -> Option<Incarnation> {
    /// Such an envelope begins with the key of its command's field.
    const PREFIX: [u8; 3] = [PROPOSAL, 0xc2, 0x01];
    let Payload::Normal(proposal) = payload else { return None };
    match proposal.0.starts_with(&PREFIX).then(|| decode_envelope(proposal))?.ok()?.command {
        Command::Incarnate(incarnation) => Some(incarnation),
        _ => None,
    }
}

/// Returns the new level if `payload` came from [`raise_level`].
pub(crate) fn raised_level(payload: &Payload) -> io::Result<Option<FeatureLevel>> {
    match payload {
        Payload::Normal(proposal) if proposal.0.first() == Some(&RAISE_LEVEL) => {
            Ok(Some(decode_envelope(proposal)?.command.feature_level()))
        }
        _ => Ok(None),
    }
}

/// Returns the values in an encoded payload that the WAL compresses, as slices of it. A packed proposal has none.
pub(crate) fn compressible_values(payload: &Bytes) -> Vec<Bytes> {
    match payload.first() {
        Some(&PROPOSAL) if payload.len() >= COMPRESSED_ENTRY_BYTES_MIN => large_values(&payload.slice(1..)),
        _ => Vec::new(),
    }
}

/// Returns the values in an encoded envelope that are worth compressing, as slices of it.
fn large_values(envelope: &Bytes) -> Vec<Bytes> {
    let mut values = Vec::new();
    if envelope.len() >= COMPRESSED_VALUE_BYTES_MIN
        && let Ok(envelope) = Envelope::decode(envelope.clone())
    {
        match envelope.command.without_identity() {
            Command::Put(op) => values.push(op.value.clone()),
            Command::Txn(op) => collect_values(op, &mut values),
            Command::Standby(step) => {
                if let Step(Request::Replay(replay)) = &**step {
                    values
                        .extend(replay.events.iter().flat_map(|event| &event.kv).map(|kv| kv.value.clone()));
                }
            }
            _ => {}
        }
    }
    values.retain(|value| value.len() >= COMPRESSED_VALUE_BYTES_MIN);
    values
}

fn collect_values(txn: &TxnOp, values: &mut Vec<Bytes>) {
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Put(op) => values.push(op.value.clone()),
            Op::Txn(op) => collect_values(op, values),
            Op::Range(_) | Op::Delete(_) => {}
        }
    }
}

pub(crate) fn payload_bytes(payload: &Payload) -> Bytes {
    match payload {
        Payload::Blank => Bytes::from_static(&[BLANK]),
        Payload::Normal(proposal) => proposal.0.clone(),
        Payload::Membership(membership) => {
            let mut bytes = vec![MEMBERSHIP];
            bytes.extend_from_slice(&membership_json(membership));
            bytes.into()
        }
    }
}

pub(crate) fn is_membership(payload: &[u8]) -> bool {
    payload.first() == Some(&MEMBERSHIP)
}

pub(crate) fn payload(bytes: Bytes) -> io::Result<Payload> {
    match bytes.first() {
        Some(&BLANK) => Ok(Payload::Blank),
        Some(&(PROPOSAL | RAISE_LEVEL | PACKED)) => Ok(Payload::Normal(Proposal(bytes))),
        Some(&MEMBERSHIP) => Ok(Payload::Membership(membership_from_json(&bytes[1..])?)),
        Some(other) => Err(UnsupportedVersion(format!("log entry has the unknown kind {other}")).into()),
        None => Err(invalid_data("log entry is empty".into())),
    }
}

/// The voters of each configuration, and all members. Only a joint configuration has several, and Kvorum writes none.
#[derive(Serialize, Deserialize)]
struct MembershipDocument {
    voters: Vec<BTreeSet<MemberId>>,
    members: Vec<Member>,
}

fn membership_json(membership: &Membership) -> Vec<u8> {
    let document = MembershipDocument {
        voters: membership.get_joint_config().clone(),
        members: membership
            .nodes()
            .map(|(_, member)| member)
            .filter(|member| **member != Member::default())
            .cloned()
            .collect(),
    };
    serde_json::to_vec(&document).expect("a membership has only strings, numbers and lists")
}

fn membership_from_json(bytes: &[u8]) -> io::Result<Membership> {
    let (mut json, mut unknown) = (serde_json::Deserializer::from_slice(bytes), None);
    let document: MembershipDocument =
        serde_ignored::deserialize(&mut json, |field| unknown = Some(field.to_string()))?;
    if let Some(field) = unknown {
        return Err(UnsupportedVersion(format!("the membership has the unknown field {field}")).into());
    }
    // openraft allows a voter without attributes, and such a voter has no record.
    let mut members: BTreeMap<_, _> =
        document.voters.iter().flatten().map(|id| (*id, Member::default())).collect();
    members.extend(document.members.into_iter().map(|member| (member.id, member)));
    Membership::new(document.voters, members).map_err(|error| invalid_data(error.to_string()))
}

/// Encodes a checkpoint's metadata: the last applied position and the membership at that position.
pub(crate) fn checkpoint_meta(last: &LogId, membership: &StoredMembership) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_position(&mut bytes, last);
    put_optional_position(&mut bytes, membership.log_id().as_ref());
    bytes.extend_from_slice(&membership_json(membership.membership()));
    bytes
}

pub(crate) fn get_checkpoint_meta(mut bytes: Bytes) -> io::Result<(LogId, StoredMembership)> {
    let last = get_position(&mut bytes)?;
    let membership_position = get_optional_position(&mut bytes)?;
    Ok((last, StoredMembership::new(membership_position, membership_from_json(&bytes)?)))
}

pub(crate) fn get_u8(from: &mut impl Buf) -> io::Result<u8> {
    from.try_get_u8().map_err(truncated)
}

pub(crate) fn get_u32(from: &mut impl Buf) -> io::Result<u32> {
    from.try_get_u32_le().map_err(truncated)
}

pub(crate) fn get_u64(from: &mut impl Buf) -> io::Result<u64> {
    from.try_get_u64_le().map_err(truncated)
}

/// Reads length-prefixed bytes without copying them.
pub(crate) fn get_bytes(from: &mut Bytes) -> io::Result<Bytes> {
    let length = get_u32(from)? as usize;
    if from.len() < length {
        return Err(invalid_data(format!("expected {length} bytes, found {}", from.len())));
    }
    Ok(from.split_to(length))
}

pub(crate) fn put_bytes(to: &mut impl BufMut, bytes: &[u8]) {
    to.put_u32_le(u32::try_from(bytes.len()).expect("no frame or entry comes near 4 GiB"));
    to.put_slice(bytes);
}

pub(crate) fn invalid_data(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

fn truncated(error: bytes::TryGetError) -> io::Error {
    invalid_data(format!("truncated message: {error}"))
}

#[cfg(test)]
mod tests {
    use kvorum_core::types::LeaseId;
    use kvorum_state::mvcc::PutOp;
    use kvorum_storage::compression::pack;

    use super::*;

    fn member(id: u64) -> Member {
        Member { id: MemberId(id), name: format!("m{id}"), ..Member::default() }
    }

    #[test]
    fn every_kind_of_payload_comes_back() {
        let voters = BTreeSet::from([MemberId(1)]);
        let nodes = BTreeMap::from([(MemberId(1), member(1)), (MemberId(2), member(2))]);
        let membership = Membership::new(vec![voters], nodes).unwrap();
        for before in
            [Payload::Blank, Payload::Normal(proposal(b"envelope")), Payload::Membership(membership)]
        {
            let after = payload(payload_bytes(&before)).unwrap();
            assert_eq!(format!("{before:?}"), format!("{after:?}"));
        }
        assert_eq!(unpack(&proposal(b"envelope")).unwrap().data().as_ref(), b"envelope");
    }

    #[test]
    fn the_large_values_of_puts_and_transactions_are_compressed() {
        let put = |len| PutOp {
            key: "key".into(),
            value: vec![1; len].into(),
            lease: LeaseId(0),
            prev_kv: false,
            ignore_value: false,
            ignore_lease: false,
        };
        let txn = |success, failure| TxnOp { compares: Vec::new(), success, failure };
        let nested = Op::Txn(txn(vec![Op::Put(put(3000))], Vec::new()));
        let mixed = txn(vec![Op::Put(put(2000)), Op::Put(put(100))], vec![nested]);
        for (command, plain_bytes) in [
            (Command::Put(put(5000)), Some(0)),
            (Command::Txn(mixed), Some(100)),
            (Command::Put(put(2000)), None),
        ] {
            let envelope = Envelope { id: ProposalId::default(), command };
            let (Proposal(payload), encoded) = encode_proposal(&envelope);
            assert_eq!(encoded, envelope.encode());
            assert_eq!(payload, proposal(&encoded).0);
            let packed = pack(&payload, compressible_values(&payload).iter().map(|value| &value[..]));
            assert_eq!(packed.is_some(), plain_bytes.is_some());
            let (entry, unpacked) = super::pack(&payload.slice(1..)).unwrap();
            assert!(is_packed(&entry.0) && entry.0.len() < 400);
            assert_eq!(unpacked.data(), &payload[1..]);
            assert!(large_values(unpacked.data()).iter().all(|value| unpacked.frame_of(value).is_some()));
            assert!(packed.zip(plain_bytes).is_none_or(|(packed, bytes)| packed.len() < bytes + 200));
        }
    }

    #[test]
    fn damaged_payloads_are_errors_that_say_what_is_wrong() {
        for (bytes, says) in
            [(&b""[..], "empty"), (&b"\x09rest"[..], "unknown kind 9"), (&b"\x02{"[..], "EOF")]
        {
            let error = payload(Bytes::copy_from_slice(bytes)).unwrap_err().to_string();
            assert!(error.contains(says), "{error}");
        }
    }

    #[test]
    fn votes_and_positions_come_back() {
        for vote in [Vote::new(RaftTerm(7), MemberId(3)), Vote::new_committed(RaftTerm(8), MemberId(4))] {
            assert_eq!(get_vote(&mut vote_bytes(&vote)).unwrap(), vote);
        }
        assert_eq!(get_position(&mut position_bytes(&position(2, 9))).unwrap(), position(2, 9));
        assert!(get_position(&mut Bytes::from_static(b"short")).is_err());
    }

    #[test]
    fn incarnations_are_found_in_entries_and_vote_records() {
        let incarnation = Incarnation { member: 3, number: 2, id: 9, ..Default::default() };
        let find = |command| incarnation_in(&Payload::Normal(leader_proposal(command)));
        assert_eq!(
            [Command::Incarnate(incarnation), Command::BumpRevision { by: 1 }].map(find),
            [Some(incarnation), None]
        );
        let vote = Vote::new(RaftTerm(4), MemberId(1));
        for floor in [None, Some(position(3, 8))] {
            for (number, pending, home) in [
                (0, 0, Home::Registered),
                (0, 9, Home::Registered),
                (0, 0, Home::Nowhere),
                (2, 0, Home::At(7)),
            ] {
                let own = OwnIncarnation { number, pending: NonZeroU64::new(pending), home };
                assert_eq!(get_vote_record(vote_record(&vote, floor, own)).unwrap(), (vote, floor, own));
            }
        }
    }
}
