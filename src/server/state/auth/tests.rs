//! Tests of the auth store and the policy, through encoded log entries.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::{LeaseId, LogIndex, Revision, Term};
use kvorum_proto::authpb::{self, permission::Type};
use kvorum_proto::etcdserverpb as pb;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::AuthCommand::*;
use super::AuthError::*;
use super::key_set::KeySet;
use super::{AuthCommand, AuthError, AuthStore, Identity, ROOT};
use crate::apply::{Applier, Command, Envelope, Policy, ProposalId, Rejection};
use crate::lease::LeaseCommand;
use crate::mvcc::{Compare, CompareResult, CompareTarget, DeleteOp, KeyRange, Op, PutOp, TxnOp};

struct Fixture(Applier);

impl Fixture {
    fn new() -> Fixture {
        let mut fixture = Fixture(Applier::new());
        fixture.apply(Command::RaiseFeatureLevel(FeatureLevel(1))).unwrap();
        fixture
    }

    /// The user `app` may read and write `a*`, and write `w`. Lease 1 holds the key `secret`.
    fn enabled() -> Fixture {
        let mut fixture = Fixture::new();
        fixture.apply(Command::Lease(LeaseCommand::Grant { id: LeaseId(1), ttl: 60 })).unwrap();
        fixture.apply(Command::Put(put("secret", 1))).unwrap();
        for command in [
            AddUser(user(ROOT)),
            grant_role(ROOT, ROOT),
            AddUser(user("app")),
            AddRole("app".into()),
            grant_role("app", "app"),
            grant(Type::Readwrite, "a", "b"),
            grant(Type::Write, "w", ""),
            SetEnabled(true),
        ] {
            fixture.change(command).unwrap();
        }
        fixture
    }

    fn apply(&mut self, command: Command) -> Result<(), AuthError> {
        let envelope = Envelope { id: ProposalId::default(), command };
        assert_eq!(Envelope::decode(envelope.encode()).unwrap(), envelope);
        let index = LogIndex(self.0.state().applied().0.0 + 1);
        match self.0.apply(index, Term(1), envelope, &|| true).outcome {
            Ok(_) => Ok(()),
            Err(Rejection::Auth(error)) => Err(error),
            Err(other) => panic!("{other}"),
        }
    }

    fn revision(&self) -> u64 {
        self.0.state().auth().revision()
    }

    fn sign(&self, user: &str, command: Command) -> Command {
        let identity = Identity { user: user.into(), revision: self.revision() };
        Command::AsUser { identity, command: Box::new(command) }
    }

    fn apply_as(&mut self, user: &str, command: Command) -> Result<(), AuthError> {
        self.apply(self.sign(user, command))
    }

    fn change(&mut self, command: AuthCommand) -> Result<(), AuthError> {
        self.apply_as(ROOT, Command::Auth(Box::new(command)))
    }

    fn log_in(&mut self, revision: u64) -> Result<(), AuthError> {
        self.log_in_with("digest", revision)
    }

    fn log_in_with(&mut self, digest: &'static str, revision: u64) -> Result<(), AuthError> {
        let login = super::Login { user: "app".into(), revision, token_digest: digest.into(), issued_at: 1 };
        self.apply(Command::Auth(Box::new(Login(login))))
    }

    fn install_snapshot_of(&mut self, source: &Fixture) {
        let mut bytes = Vec::new();
        source.0.checkpoint().write_to(&mut bytes).unwrap();
        self.0.restore(&mut &bytes[..]).unwrap();
    }
}

fn user(name: &'static str) -> authpb::User {
    authpb::User { name: name.into(), password: "hash".into(), ..Default::default() }
}

fn grant_role(user: &str, role: &str) -> AuthCommand {
    GrantRole(pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() })
}

fn revoke_role(user: &str, role: &str) -> AuthCommand {
    RevokeRole(pb::AuthUserRevokeRoleRequest { name: user.into(), role: role.into() })
}

fn grant(kind: impl Into<i32>, key: &str, end: &'static str) -> AuthCommand {
    let perm =
        authpb::Permission { perm_type: kind.into(), key: key.to_owned().into(), range_end: end.into() };
    GrantPermission(pb::AuthRoleGrantPermissionRequest { name: "app".into(), perm: Some(perm) })
}

fn revoke(key: &'static str, end: &'static str) -> AuthCommand {
    RevokePermission(pb::AuthRoleRevokePermissionRequest {
        role: "app".into(),
        key: key.into(),
        range_end: end.into(),
    })
}

fn put(key: &str, lease: i64) -> PutOp {
    crate::apply::codec::put_from_proto(pb::PutRequest {
        key: key.to_owned().into(),
        lease,
        ..Default::default()
    })
}

#[test]
fn changes_have_etcds_revisions_and_errors() {
    let mut fixture = Fixture::new();
    for (command, expected) in [
        (SetEnabled(false), Ok(1)),
        (SetEnabled(true), Err(RootUserNotFound)),
        (AddUser(user("")), Err(UserEmpty)),
        (AddUser(user(ROOT)), Ok(2)),
        (AddUser(user(ROOT)), Err(UserExists)),
        (SetEnabled(true), Err(RootRoleNotGranted)),
        (grant_role("app", "app"), Err(UserNotFound)),
        (grant_role(ROOT, "app"), Err(RoleNotFound)),
        (grant_role(ROOT, ROOT), Ok(3)),
        (grant_role(ROOT, ROOT), Ok(3)),
        (SetEnabled(true), Ok(3)),
        (DeleteUser(ROOT.into()), Err(InvalidManagement)),
        (DeleteRole(ROOT.into()), Err(InvalidManagement)),
        (revoke_role(ROOT, ROOT), Err(InvalidManagement)),
        (GrantPermission(Default::default()), Err(PermissionNotGiven)),
        (grant(Type::Read, "", "\0"), Err(InvalidManagement)),
        (grant(Type::Read, "a", "a"), Err(InvalidManagement)),
        (grant(Type::Read, "a", "\0"), Err(RoleNotFound)),
        (AddRole(String::new()), Err(RoleEmpty)),
        (AddRole("app".into()), Ok(4)),
        (AddRole("app".into()), Err(RoleExists)),
        (grant(Type::Read, "a", "b"), Ok(5)),
        (grant(Type::Read, "a", "b"), Ok(6)),
        (revoke("a", ""), Err(PermissionNotGranted)),
        (revoke("a", "b"), Ok(7)),
        (grant_role(ROOT, "app"), Ok(8)),
        (DeleteRole("app".into()), Ok(9)),
        (revoke_role(ROOT, "app"), Err(RoleNotGranted)),
        (ChangePassword(user("app")), Err(UserNotFound)),
        (ChangePassword(user(ROOT)), Ok(10)),
        (SetEnabled(false), Ok(11)),
        (DeleteUser(ROOT.into()), Ok(12)),
    ] {
        assert_eq!(fixture.change(command.clone()).map(|()| fixture.revision()), expected, "{command:?}");
        let store = fixture.0.state().auth();
        assert_eq!(store.memory_bytes(), AuthStore::import(store.export()).memory_bytes(), "{command:?}");
    }
    assert_eq!(fixture.0.state().auth().memory_bytes(), 0);
}

#[test]
fn a_change_to_a_role_edits_exactly_its_users() {
    let mut fixture = Fixture::enabled();
    let names = ["app", "second", "revoked", "recreated", "other"];
    for name in names.into_iter().skip(1) {
        fixture.change(AddUser(user(name))).unwrap();
    }
    for command in [
        grant_role("second", "app"),
        grant_role("revoked", "app"),
        revoke_role("revoked", "app"),
        grant_role("recreated", "app"),
        DeleteUser("recreated".into()),
        AddUser(user("recreated")),
    ] {
        fixture.change(command).unwrap();
    }
    let applied = fixture.0.state().auth();
    let imported = std::sync::Arc::new(AuthStore::import(applied.export()));
    for old in [applied, imported] {
        for command in [grant(Type::Read, "x", ""), revoke("w", ""), DeleteRole("app".into())] {
            let new = old.apply(&command).unwrap();
            let is_edited = |name: &str| !std::ptr::eq(old.user(name).unwrap(), new.user(name).unwrap());
            assert_eq!(names.map(is_edited), [true, true, false, false, false], "{command:?}");
            assert_eq!([1, 2].map(|count| old.edits_more_users_than(&command, count)), [true, false]);
        }
        assert!(!old.edits_more_users_than(&AddUser(user("new")), 0));
    }
}

#[test]
fn auth_entries_need_feature_level_1() {
    assert_eq!(Command::Auth(Box::new(SetEnabled(true))).feature_level(), FeatureLevel(1));
    let signed = Fixture::new().sign(ROOT, Command::Put(put("a", 0)));
    assert_eq!(signed.feature_level(), FeatureLevel(1));
    assert!(signed.may_put());
}

#[test]
fn only_internal_commands_are_applied_without_an_identity() {
    let mut fixture = Fixture::enabled();
    for command in [
        Command::Put(put("secret", 0)),
        Command::Lease(LeaseCommand::Revoke(LeaseId(1))),
        Command::Auth(Box::new(SetEnabled(false))),
    ] {
        assert_eq!(fixture.apply(command.clone()), Err(UserEmpty));
        assert_eq!(fixture.apply_as("app", command), Err(PermissionDenied));
    }
    let compact = Command::Compact { revision: Revision(2), physical: false };
    assert_eq!(fixture.apply_as("app", compact.clone()), Err(PermissionDenied));
    assert_eq!(fixture.apply(compact), Ok(()));
}

#[test]
fn a_revocation_stops_writes_that_are_in_flight() {
    for revocation in [
        revoke("a", "b"),
        grant(Type::Read, "a", "b"),
        grant(7, "a", "b"),
        revoke_role("app", "app"),
        DeleteRole("app".into()),
        DeleteUser("app".into()),
    ] {
        let mut fixture = Fixture::enabled();
        let in_flight = fixture.sign("app", Command::Put(put("a", 0)));
        assert_eq!(fixture.apply(in_flight.clone()), Ok(()));
        fixture.change(revocation).unwrap();
        assert_eq!(fixture.apply(in_flight), Err(OldRevision));
        assert_eq!(fixture.apply_as("app", Command::Put(put("a", 0))), Err(PermissionDenied));
    }
}

#[test]
fn lease_checks_are_long_only_with_many_permissions() {
    let mut fixture = Fixture::enabled();
    let txn = Command::Txn(TxnOp { failure: vec![Op::Put(put("a", 1)); 8], ..Default::default() });
    let cost = |fixture: &Fixture, user| Policy::lease_check_cost(&fixture.0.state().auth(), user, &txn);
    assert_eq!((cost(&fixture, ROOT), cost(&fixture, "app")), (0, 16));
    let leased_put = fixture.sign("app", Command::Put(put("a", 1)));
    assert!(!fixture.0.is_long(&leased_put));
    for number in 0..1000 {
        fixture.change(grant(Type::Write, &format!("k{number}"), "")).unwrap();
    }
    assert!(fixture.0.is_long(&leased_put));
}

#[test]
fn a_checkpoint_keeps_users_and_drops_tokens() {
    let mut source = Fixture::enabled();
    source.change(ChangePassword(user("app"))).unwrap();
    let mut bytes = Vec::new();
    source.0.checkpoint().write_to(&mut bytes).unwrap();
    let mut target = Fixture::enabled();
    target.log_in(target.revision()).unwrap();
    let hash = |fixture: &Fixture| fixture.0.state().hash_leases_and_auth(7);
    assert_ne!(hash(&target), hash(&source));
    target.0.restore(&mut &bytes[..]).unwrap();
    assert_eq!(target.0.state().auth().export(), source.0.state().auth().export());
    assert_eq!(hash(&target), hash(&source));
    assert!(target.0.state().sessions().get(b"digest").is_none());
    target.apply_as("app", Command::Lease(LeaseCommand::Grant { id: LeaseId(2), ttl: 60 })).unwrap();
    assert_ne!(hash(&target), hash(&source));
    assert_eq!(hash(&Fixture::new()), 7);
}

#[test]
fn a_snapshot_that_skips_auth_changes_ends_all_streams_before_its_keys_are_visible() {
    let mut source = Fixture::enabled();
    let mut target = Fixture::enabled();
    let state = target.0.state();
    let opened_in = state.auth_enforcement().generation();
    source.apply_as(ROOT, Command::Put(put("a", 0))).unwrap();
    target.install_snapshot_of(&source);
    assert_eq!(state.auth_enforcement().generation(), opened_in, "only keys have changed");

    for command in [DeleteUser("app".into()), AddUser(user("app")), grant_role("app", "app")] {
        source.change(command).unwrap();
    }
    target.install_snapshot_of(&source);
    assert_eq!(state.auth_enforcement().generation(), opened_in + 1);

    // A reader that loses its keys shows the state in the middle of the install.
    let revision = state.store().revision();
    let (sender, seen) = std::sync::mpsc::channel();
    let reader = state.clone();
    let _registration = state.auth_enforcement().readers.register("app", move |_| {
        sender.send((reader.auth_enforcement().generation(), reader.store().revision())).unwrap();
    });
    source.change(DeleteUser("app".into())).unwrap();
    source.apply_as(ROOT, Command::Put(put("a", 0))).unwrap();
    target.install_snapshot_of(&source);
    assert_eq!(seen.try_recv(), Ok((opened_in + 2, revision)));
}

#[test]
fn changing_credentials_revokes_tokens_and_pending_logins() {
    for (change, error) in [
        (ChangePassword(user("app")), OldRevision),
        (DeleteUser("app".into()), AuthFailed),
        (SetEnabled(false), NotEnabled),
    ] {
        let mut fixture = Fixture::enabled();
        fixture.log_in(fixture.revision()).unwrap();
        let session = fixture.0.state().sessions().get(b"digest").unwrap();
        fixture.change(ChangePassword(user(ROOT))).unwrap();
        assert!(session.touch());
        let verified_at = fixture.revision();
        fixture.change(change).unwrap();
        assert!(!session.touch());
        assert_eq!(fixture.log_in(verified_at), Err(error));
    }
}

#[test]
fn tokens_expire_when_idle() {
    let mut fixture = Fixture::enabled();
    fixture.log_in(fixture.revision()).unwrap();
    let (state, start) = (fixture.0.state(), Instant::now());
    let session_at = |seconds| {
        state.sessions().expire(start + Duration::from_secs(seconds), Duration::from_secs(10));
        state.sessions().get(b"digest")
    };
    let session = session_at(0).unwrap();
    assert!(session_at(9).is_some() && session.touch());
    assert!(session_at(10).is_some() && session_at(19).is_some());
    assert!(session_at(20).is_none() && !session.touch());
}

#[test]
fn only_a_replayed_login_depends_on_the_clocks() {
    let mut fixture = Fixture::enabled();
    let state = fixture.0.state();
    fixture.log_in_with("replayed", fixture.revision()).unwrap();
    state.sessions().end_replay();
    fixture.log_in_with("fresh", fixture.revision()).unwrap();
    let is_refused = |digest: &str, unix_seconds: u64| {
        let session = state.sessions().get(digest.as_bytes()).unwrap();
        session.is_replayed_after(Duration::from_secs(300), Duration::from_secs(unix_seconds))
    };
    assert_eq!([0, 301, 302].map(|now| is_refused("replayed", now)), [false, false, true]);
    assert_eq!([0, 302, u64::MAX].map(|now| is_refused("fresh", now)), [false; 3]);
}

#[test]
fn a_full_table_evicts_the_longest_idle_token() {
    let mut fixture = Fixture::enabled();
    let state = fixture.0.state();
    let sessions = state.sessions();
    // Three tokens fit.
    sessions.limit_memory(1000);
    let mut log_in = |digest: &'static str| {
        fixture.log_in_with(digest, fixture.revision()).unwrap();
        let known = ["a", "b", "c", "d", "e", "f", "g"].into_iter();
        String::from_iter(known.filter(|digest| sessions.get(digest.as_bytes()).is_some()))
    };
    let start = Instant::now();
    let tick = |seconds| sessions.expire(start + Duration::from_secs(seconds), Duration::from_secs(300));
    assert_eq!(["a", "b", "b", "c"].map(&mut log_in), ["a", "ab", "ab", "abc"]);
    let held_by_stream = sessions.get(b"b").unwrap();
    tick(0);
    assert!(sessions.get(b"a").unwrap().touch());
    tick(1);
    assert_eq!(log_in("d"), "acd");
    assert!(!held_by_stream.touch());
    assert!(sessions.get(b"c").unwrap().touch());
    assert_eq!(log_in("e"), "cde", "a use counts before the next tick");
    assert!([b"c", b"d", b"e"].into_iter().all(|digest| sessions.get(digest).unwrap().touch()));
    assert_eq!(log_in("f"), "cef", "a login succeeds although every token is in use");
    sessions.limit_memory(0);
    assert_eq!(log_in("g"), "g");
}

/// Scanning the keys for each put would take five billion steps.
#[test]
fn a_lease_can_grow_to_100_000_checked_keys() {
    let permitted: KeySet = [KeyRange::of("a".into(), "b".into())].into_iter().collect();
    let mut keys = BTreeSet::new();
    for number in 0..100_000 {
        keys.insert(Bytes::from(format!("a{number}")));
        assert!(permitted.covers_all(&keys));
    }
    keys.insert("b".into());
    assert!(!permitted.covers_all(&keys));
}

fn key() -> impl Strategy<Value = Bytes> {
    vec(0..3u8, 1..3).prop_map(Bytes::from)
}

fn range() -> impl Strategy<Value = KeyRange> {
    (key(), vec(0..3u8, 0..3)).prop_map(|(key, end)| KeyRange::of(key, end.into()))
}

proptest! {
    #[test]
    fn key_sets_agree_with_a_scan(ranges in vec(range(), 0..6), request in range(), keys in btree_set(key(), 0..4)) {
        let set: KeySet = ranges.iter().cloned().collect();
        let is_permitted = |key: &[u8]| ranges.iter().any(|range| range.contains(key));
        prop_assert_eq!(set.covers_all(&keys), keys.iter().all(|key| is_permitted(key)));
        let universe: BTreeSet<Vec<u8>> =
            (0..64u8).flat_map(|n| (1..4).map(move |length| [n / 16, n / 4 % 4, n % 4][..length].to_vec())).collect();
        let (KeyRange::One(start) | KeyRange::Span(start, _) | KeyRange::From(start)) = &request;
        let expected = is_permitted(start) && universe.iter().all(|key| !request.contains(key) || is_permitted(key));
        prop_assert_eq!(set.covers(&request), expected);
    }

    /// CVE-2026-33343 and CVE-2026-44283.
    #[test]
    fn nested_operations_are_checked_in_every_branch(branches in vec(any::<bool>(), 0..5), case in 0..8usize) {
        let delete = |key: &'static str, end: &'static str, prev_kv| {
            Op::Delete(DeleteOp { range: KeyRange::of(key.into(), end.into()), prev_kv })
        };
        let compare =
            Compare { range: KeyRange::One("w".into()), result: CompareResult::Equal, target: CompareTarget::Version(0) };
        let (op, is_allowed) = [
            (Op::Put(put("w", 0)), true),
            (delete("a", "b", true), true),
            (Op::Put(put("b", 0)), false),
            (Op::Put(put("a", 1)), false),
            (Op::Put(PutOp { prev_kv: true, ..put("w", 0) }), false),
            (delete("w", "", true), false),
            (delete("a", "\0", false), false),
            (Op::Txn(TxnOp { compares: vec![compare], ..Default::default() }), false),
        ][case].clone();
        let mut txn = TxnOp { success: vec![op], ..Default::default() };
        for is_success in branches {
            let inner = Op::Txn(std::mem::take(&mut txn));
            if is_success { txn.success.push(inner) } else { txn.failure.push(inner) }
        }
        let expected = if is_allowed { Ok(()) } else { Err(PermissionDenied) };
        prop_assert_eq!(Fixture::enabled().apply_as("app", Command::Txn(txn)), expected);
    }
}

#[test]
fn a_reader_is_notified_of_each_loss_of_read_access_and_of_nothing_else() {
    let mut fixture = Fixture::enabled();
    let (sender, losses) = std::sync::mpsc::channel();
    let keys = ["a1", "a7", "x"];
    let registration = fixture.0.state().auth_enforcement().readers.register("app", move |readable| {
        let is_kept = |key: &&'static str| readable.covers(&crate::mvcc::KeyRange::One((*key).into()));
        sender.send(keys.into_iter().filter(is_kept).collect::<Vec<_>>().join(" ")).unwrap();
    });
    for (command, remaining) in [
        (ChangePassword(user("app")), None),
        (AddUser(user("other")), None),
        (DeleteUser("other".into()), None),
        (revoke("w", ""), None),
        (grant(Type::Read, "a", "b"), None),
        (grant(Type::Read, "a", "a5"), None),
        (grant(Type::Read, "a5", "b"), None),
        (revoke("a", "b"), None),
        (revoke("a5", "b"), Some("a1")),
        (grant_role("app", ROOT), None),
        (grant(Type::Read, "x", ""), None),
        (revoke_role("app", ROOT), Some("a1 x")),
        (grant(Type::Write, "x", ""), Some("a1")),
        (DeleteRole("app".into()), Some("")),
        (DeleteUser("app".into()), Some("")),
        (AddUser(user("app")), None),
        (grant_role("app", ROOT), None),
        (SetEnabled(false), None),
        (revoke_role("app", ROOT), None),
        (SetEnabled(true), None),
    ] {
        fixture.change(command.clone()).unwrap();
        assert_eq!(losses.try_recv().ok().as_deref(), remaining, "{command:?}");
    }
    drop(registration);
    assert_eq!(losses.try_recv(), Err(std::sync::mpsc::TryRecvError::Disconnected));
}
