//! Commands in the Raft log. A decoded command must survive a round trip and apply without a panic.

use kvorum_core::membership::Member;
use kvorum_core::types::{LogIndex, MemberId, Term};
use kvorum_proto::command::auth_change::AuthCommand;
use kvorum_proto::command::envelope::Command;
use kvorum_proto::{authpb, command as log, etcdserverpb as pb};
use kvorum_state::apply::{Applier, Envelope};
use pb::request_op::Request;
use prost::Message;

pub fn run(input: &[u8]) -> bool {
    let Ok(envelope) = Envelope::decode(input.to_vec().into()) else { return false };
    let encoded = envelope.encode();
    assert_eq!(Envelope::decode(encoded.clone()).expect("an encoded command decodes").encode(), encoded);
    // Neither the RPC layer nor the leader accepts such a command.
    let has_empty_key = envelope.command.puts_empty_key();
    let mut applier = sample_state();
    apply(&mut applier, envelope);
    if !has_empty_key {
        crate::checkpoint::assert_restorable(&applier.checkpoint());
    }
    true
}

pub fn seeds() -> Vec<Vec<u8>> {
    let commands = [
        Command::LeaseRevoke(7),
        Command::LeaseExpiry(log::LeaseExpiry { term: 1, id: 7, granted_at: 3 }),
        Command::LeaseRenewal(log::LeaseRenewal { term: 1, ids: vec![7, 8] }),
        Command::Alarm(pb::AlarmRequest { action: 1, member_id: 1, alarm: 1 }),
        Command::Publish(pb::Member { id: 1, name: "a".into(), ..Default::default() }),
        Command::BumpRevision(1000),
        auth(AuthCommand::SetEnabled(true)),
    ];
    let identity = log::Identity { user: "root".into(), revision: 5 };
    let mut seeds: Vec<_> =
        history().into_iter().chain(commands).map(|command| encode(100, command, None)).collect();
    seeds.push(encode(100, Command::Put(put("a", 0)), Some(identity)));
    seeds
}

/// Returns a state with key history, a compaction, a lease, a user and a role.
pub(crate) fn sample_state() -> Applier {
    let mut applier = Applier::new();
    let member = Member { id: MemberId(1), peer_urls: vec!["http://a:2380".into()], ..Member::default() };
    applier.apply_membership(LogIndex(1), Term(1), vec![member]);
    history().into_iter().for_each(|command| execute(&mut applier, command));
    applier
}

/// Applies a command that must succeed.
pub(crate) fn execute(applier: &mut Applier, command: Command) {
    let (LogIndex(sequence), _) = applier.state().applied();
    let envelope = Envelope::decode(encode(sequence, command, None).into()).expect("a valid command");
    assert!(apply(applier, envelope), "sample command {sequence} was rejected");
}

pub(crate) fn put(key: &str, lease: i64) -> pb::PutRequest {
    pb::PutRequest { key: key.to_owned().into(), value: "value".into(), lease, ..Default::default() }
}

fn apply(applier: &mut Applier, envelope: Envelope) -> bool {
    let (LogIndex(applied), term) = applier.state().applied();
    applier.apply(LogIndex(applied + 1), term, envelope, &|| true).outcome.is_ok()
}

fn history() -> Vec<Command> {
    let root = || "root".to_owned();
    let perm = Some(authpb::Permission { perm_type: 2, key: "a".into(), range_end: "c".into() });
    vec![
        Command::RaiseFeatureLevel(2),
        Command::AssignHistory(0x0123_4567_89ab_cdef),
        Command::Stamp(kvorum_proto::command::Stamp { leadership: 7, ..Default::default() }),
        Command::Incarnation(kvorum_proto::command::Incarnation {
            member: 1,
            number: 1,
            id: 7,
            ..Default::default()
        }),
        Command::LeaseGrant(pb::LeaseGrantRequest { id: 7, ttl: 60 }),
        Command::Put(put("a", 0)),
        Command::Put(put("b", 7)),
        Command::Txn(transaction().encode_to_vec().into()),
        Command::DeleteRange(pb::DeleteRangeRequest {
            key: "a".into(),
            range_end: "b".into(),
            prev_kv: true,
        }),
        Command::Compact(pb::CompactionRequest { revision: 3, physical: true }),
        Command::LeaseTick(log::LeaseTick { term: 1, elapsed_millis: 500 }),
        auth(AuthCommand::AddUser(authpb::User { name: "root".into(), ..Default::default() })),
        auth(AuthCommand::AddRole(root())),
        auth(AuthCommand::GrantRole(pb::AuthUserGrantRoleRequest { user: root(), role: root() })),
        auth(AuthCommand::GrantPermission(pb::AuthRoleGrantPermissionRequest { name: root(), perm })),
    ]
}

fn transaction() -> pb::TxnRequest {
    let op = |request| pb::RequestOp { request: Some(request) };
    let range = pb::RangeRequest {
        key: "a".into(),
        range_end: "z".into(),
        limit: 1,
        sort_order: 2,
        ..Default::default()
    };
    let nested = pb::TxnRequest { success: vec![op(Request::RequestPut(put("c", 0)))], ..Default::default() };
    let target_union = Some(pb::compare::TargetUnion::Version(1));
    pb::TxnRequest {
        compare: vec![pb::Compare { key: "b".into(), target_union, ..Default::default() }],
        success: vec![op(Request::RequestRange(range)), op(Request::RequestTxn(nested))],
        failure: vec![op(Request::RequestPut(put("d", 7)))],
    }
}

fn auth(command: AuthCommand) -> Command {
    Command::Auth(log::AuthChange { auth_command: Some(command) })
}

fn encode(sequence: u64, command: Command, identity: Option<log::Identity>) -> Vec<u8> {
    log::Envelope { origin: 1, sequence, command: Some(command), identity }.encode_to_vec()
}
