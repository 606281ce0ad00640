//! Leases through the applier, with the leader's clock as an argument.

use std::time::Duration;

use bytes::Bytes;
use kvorum_core::feature::FeatureLevel;
use kvorum_core::membership::{Alarm, AlarmKind};
use kvorum_core::types::{LeaseId, LogIndex, MemberId, Term};

use super::{LeaseCommand, Lessor, TTL_MAX};
use crate::apply::{Applied, Applier, Command, Envelope, ProposalId, Rejection};
use crate::mvcc::{DeleteOp, KeyRange, PutOp};

const ID: LeaseId = LeaseId(7);
const SECOND: Duration = Duration::from_secs(1);

fn put(key: &str, lease: LeaseId) -> PutOp {
    let (key, value) = (key.to_owned().into(), Bytes::new());
    PutOp { key, value, lease, prev_kv: false, ignore_value: false, ignore_lease: false }
}

struct Fixture {
    applier: Applier,
    term: Term,
}

impl Fixture {
    /// Starts with lease [`ID`], which has a TTL of 10 s.
    fn new() -> Self {
        let mut fixture = Self { applier: Applier::new(), term: Term(1) };
        fixture.apply(Command::RaiseFeatureLevel(FeatureLevel(1)));
        fixture.lease(LeaseCommand::Grant { id: ID, ttl: 10 }).outcome.unwrap();
        fixture
    }

    fn apply(&mut self, command: Command) -> Applied {
        let envelope = Envelope { id: ProposalId::default(), command };
        assert_eq!(Envelope::decode(envelope.encode()).unwrap(), envelope);
        let index = LogIndex(self.applier.state().applied().0.0 + 1);
        self.applier.apply(index, self.term, envelope, &|| true)
    }

    fn lease(&mut self, command: LeaseCommand) -> Applied {
        self.apply(Command::Lease(command))
    }

    fn put(&mut self, key: &str, lease: LeaseId) {
        self.apply(Command::Put(put(key, lease))).outcome.unwrap();
    }

    fn tick(&mut self, seconds: u32) {
        self.lease(LeaseCommand::Tick { term: self.term, elapsed: seconds * SECOND });
    }

    /// Starts the next term on a member that has restored a checkpoint.
    fn elect(&mut self) -> Lessor {
        let mut checkpoint = Vec::new();
        self.applier.checkpoint().write_to(&mut checkpoint).unwrap();
        let before = self.applier.state().leases().clone();
        self.applier = Applier::new();
        self.applier.restore(&mut &checkpoint[..]).unwrap();
        assert_eq!(*self.applier.state().leases(), before);
        self.term.0 += 1;
        Lessor::new(self.term, &before, SECOND)
    }

    fn has_lease(&self) -> bool {
        self.applier.state().leases().get(ID).is_some()
    }
}

#[test]
fn revoke_deletes_the_attached_keys_in_order_at_one_revision() {
    let mut fixture = Fixture::new();
    fixture.lease(LeaseCommand::Grant { id: LeaseId(-8), ttl: 10 });
    for key in ["z", "moved", "detached", "recreated", "a"] {
        fixture.put(key, ID);
    }
    fixture.put("moved", LeaseId(-8));
    fixture.put("detached", LeaseId(0));
    fixture
        .apply(Command::DeleteRange(DeleteOp { range: KeyRange::One("recreated".into()), prev_kv: false }));
    fixture.put("recreated", LeaseId(0));
    fixture.apply(Command::Put(PutOp { ignore_lease: true, ..put("a", LeaseId(0)) }));
    fixture.elect();
    let applied = fixture.lease(LeaseCommand::Revoke(ID));
    let deleted: Vec<_> =
        applied.events.into_iter().map(|event| (event.kv.key, event.kv.mod_revision)).collect();
    assert_eq!(deleted, ["a", "z"].map(|key| (Bytes::from(key), applied.revision)));
    assert_eq!(fixture.lease(LeaseCommand::Revoke(ID)).outcome, Err(Rejection::LeaseNotFound));
}

#[test]
fn grants_and_revokes_respect_limits_and_alarms() {
    let mut fixture = Fixture::new();
    let grant = |id, ttl| LeaseCommand::Grant { id: LeaseId(id), ttl };
    let alarm = |kind| Command::RaiseAlarm(Alarm { member: MemberId(1), kind });
    assert_eq!(fixture.lease(grant(ID.0, 5)).outcome, Err(Rejection::LeaseExists));
    assert_eq!(fixture.lease(grant(1, TTL_MAX + 1)).outcome, Err(Rejection::LeaseTtlTooLarge));
    assert!(fixture.lease(grant(1, TTL_MAX)).outcome.is_ok());
    fixture.apply(alarm(AlarmKind::NoSpace));
    assert_eq!(fixture.lease(grant(2, 5)).outcome, Err(Rejection::NoSpace));
    assert!(fixture.lease(LeaseCommand::Revoke(LeaseId(1))).outcome.is_ok());
    fixture.apply(alarm(AlarmKind::Corrupt));
    assert_eq!(fixture.lease(LeaseCommand::Revoke(ID)).outcome, Err(Rejection::Corrupt));
}

#[test]
fn a_deposed_leaders_commands_have_no_effect() {
    let mut fixture = Fixture::new();
    fixture.tick(0);
    let mut deposed = fixture.elect();
    let expiry = deposed.expire(11 * SECOND, 10).remove(0);
    fixture.elect();
    fixture.lease(expiry);
    fixture.lease(LeaseCommand::Tick { term: deposed.term(), elapsed: 9 * SECOND });
    assert_eq!(fixture.elect().get(ID).unwrap().deadline, 11 * SECOND);
}

#[test]
fn an_expiry_spares_a_new_lease_with_the_same_id() {
    let mut fixture = Fixture::new();
    let expiry = fixture.elect().expire(11 * SECOND, 10).remove(0);
    fixture.lease(LeaseCommand::Revoke(ID));
    fixture.lease(LeaseCommand::Grant { id: ID, ttl: 10 });
    fixture.lease(expiry);
    assert!(fixture.has_lease());
}

#[test]
fn idle_time_adds_up_across_terms_until_a_renewal() {
    let mut fixture = Fixture::new();
    fixture.tick(60);
    for seconds in [11, 7, 3, 0] {
        assert_eq!(fixture.elect().get(ID).unwrap().deadline, seconds * SECOND);
        fixture.tick(4);
    }
    fixture.lease(LeaseCommand::Renew { term: fixture.term, ids: vec![ID] });
    fixture.tick(60);
    assert_eq!(fixture.elect().get(ID).unwrap().deadline, 11 * SECOND);
}

#[test]
fn a_renewal_counts_only_before_the_expiry_is_proposed() {
    let mut fixture = Fixture::new();
    let mut lessor = fixture.elect();
    assert!(!lessor.renew(ID, 5 * SECOND).unwrap().is_expiring);
    assert_eq!(lessor.expire(14 * SECOND, 10), []);
    let mut expiries = lessor.expire(15 * SECOND, 10);
    assert!(lessor.renew(ID, 16 * SECOND).unwrap().is_expiring);
    assert_eq!(lessor.expire(18 * SECOND, 10), expiries);
    fixture.lease(expiries.remove(0));
    lessor.update(ID, &fixture.applier.state().leases(), 18 * SECOND);
    assert!(!fixture.has_lease() && !lessor.is_due(Duration::MAX));
}

#[test]
fn a_large_revoke_is_applied_off_the_raft_thread() {
    let mut fixture = Fixture::new();
    let revoke = Command::Lease(LeaseCommand::Revoke(ID));
    assert!(!fixture.applier.is_long(&revoke));
    (0..1001).for_each(|key| fixture.put(&key.to_string(), ID));
    let expiry = Command::Lease(fixture.elect().expire(11 * SECOND, 10).remove(0));
    assert!(fixture.applier.is_long(&revoke) && fixture.applier.is_long(&expiry));
}

#[test]
fn an_outage_restarts_a_timer_unless_its_expiry_was_proposed() {
    let mut fixture = Fixture::new();
    let (mut running, mut expiring) = (fixture.elect(), fixture.elect());
    assert_eq!(expiring.expire(11 * SECOND, 10).len(), 1);
    for lessor in [&mut running, &mut expiring] {
        lessor.resume(&fixture.applier.state().leases(), 60 * SECOND, SECOND);
    }
    assert!(running.expire(70 * SECOND, 10).is_empty());
    assert_eq!(running.expire(71 * SECOND, 10).len(), 1);
    assert!(expiring.renew(ID, 60 * SECOND).unwrap().is_expiring);
}
