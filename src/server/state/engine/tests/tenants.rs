//! Compares the tenants' counters with a scan after every step of seeded histories.

use std::collections::BTreeMap;

use kvorum_core::tenant::FEATURE_LEVEL;
use kvorum_core::types::{LeaseId, Revision, Term};
use kvorum_proto::authpb;
use kvorum_proto::etcdserverpb::AuthUserGrantRoleRequest;
use kvorum_storage::segments::ScrubCursor;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::member::files;
use super::transfer::Node;
use super::workload::{apply, put, version};
use crate::apply::{Command, Outcome, State};
use crate::auth::{AuthCommand, Identity};
use crate::lease::LeaseCommand;
use crate::mvcc::{DeleteOp, KeyRange, Op, PutOp, Records, TxnOp};
use crate::standby::Request;
use crate::tenant::tests::{assert_counters_match, settings};

/// Each is a user and a role.
const NAMES: [&str; 3] = ["a", "b", "root"];

/// Every write exceeds this quota, which applying must ignore.
fn set(name: &str, prefix: &str) -> Command {
    Command::SetTenant(Box::new(settings(name, prefix, Some(1))))
}

fn start() -> Node {
    let mut node = Node::with(1, 0..3);
    node.run(Command::RaiseFeatureLevel(FEATURE_LEVEL));
    node.run(set("a", "key/1"));
    let auth = NAMES.map(|name| {
        [
            AuthCommand::AddUser(authpb::User { name: name.into(), ..Default::default() }),
            AuthCommand::AddRole(name.into()),
            AuthCommand::GrantRole(AuthUserGrantRoleRequest { user: name.into(), role: name.into() }),
        ]
    });
    for command in auth.into_iter().flatten().chain([AuthCommand::SetEnabled(true)]) {
        node.run(Command::Auth(Box::new(command)));
    }
    node
}

fn random_op(random: &mut StdRng, state: &State) -> Op {
    let key = [1, 1, 2, random.random_range(0..35), random.random_range(10..30)][random.random_range(0..5)];
    let lease = Some(LeaseId(random.random_range(1..8))).filter(|id| state.leases().get(*id).is_some());
    let write = PutOp {
        lease: lease.unwrap_or_default(),
        ..put(key, version(key, 0, random.random_range(0..4) * 70))
    };
    match random.random_range(0..20) {
        0 => Op::Delete(DeleteOp { range: KeyRange::Span(write.key, put(key + 3, "").key), prev_kv: false }),
        1..4 => Op::Delete(DeleteOp { range: KeyRange::One(write.key), prev_kv: false }),
        4 => Op::Put(PutOp { ignore_value: true, ..put(key, "") }),
        _ => Op::Put(write),
    }
}

/// Returns a command, which may be rejected, and its user.
fn random_command(random: &mut StdRng, state: &State) -> (Command, &'static str) {
    let (id, name) = (LeaseId(random.random_range(1..5)), NAMES[random.random_range(0..3)]);
    let granted_at = state.leases().get(id).map(|lease| lease.granted_at).unwrap_or_default();
    let command = match random.random_range(0..40) {
        0 => Command::RemoveTenant(name.into()),
        1..5 => set(name, ["key/", "key/1", "key/2", "key/3"][random.random_range(0..4)]),
        5..9 => return (Command::Lease(LeaseCommand::Grant { id, ttl: 60 }), name),
        9 => Command::Lease(LeaseCommand::Revoke(id)),
        10 | 11 => Command::Lease(LeaseCommand::Expire { term: Term(1), id, granted_at }),
        12 | 13 => {
            Command::Compact { revision: Revision(state.store().revision().0 - id.0), physical: false }
        }
        kind => Command::Txn(TxnOp {
            success: (0..=kind % 4).map(|_| random_op(random, state)).collect(),
            ..TxnOp::default()
        }),
    };
    (command, "root")
}

/// Destroys a segment, and returns the number of records that `peer` had to supply.
fn damage_and_repair(node: &Node, peer: &Node) -> usize {
    // The peer may already have trimmed what a compaction has discarded.
    node.applier.state().store().finish_compaction();
    node.save().unwrap();
    let Some((path, _)) = files(&node.fs, ".segment").pop() else { return 0 };
    node.fs.truncate(&path, 0);
    let (mut cursor, mut fetched) = (ScrubCursor::default(), 0);
    while node.engine.scrub_segments(&mut cursor, 10_000).is_some() {}
    for chunk in node.engine.damaged_segments().into_iter().flat_map(|segment| segment.steps.concat()) {
        let missing = node.engine.repair_chunk(chunk, &Records::new()).unwrap();
        let records = peer.applier.state().store().read_records(&missing, usize::MAX).records;
        assert_eq!(node.engine.repair_chunk(chunk, &records).unwrap(), []);
        fetched += missing.len();
    }
    node.save().unwrap();
    node.engine.remove_damaged().unwrap();
    fetched
}

#[test]
fn counters_equal_a_scan_and_never_decide_an_entry() {
    let (mut compared, mut repaired, mut leases) = (0, 0, 0);
    for seed in 0..10 {
        let random = &mut StdRng::seed_from_u64(seed);
        let ([mut leader, mut member], mut owners) = ([start(), start()], BTreeMap::new());
        for step in 0..240 {
            let state = leader.applier.state();
            let (command, user) = random_command(random, &state);
            let identity = Identity { user: user.into(), revision: u64::MAX };
            let command = Command::AsUser { identity, command: Box::new(command) };
            let before = state.tenants();
            let outcome = apply(&mut leader.applier, command.clone());
            match outcome {
                Ok(Outcome::LeaseGranted { id, .. }) => {
                    owners.extend(before.get(user).map(|tenant| (id, tenant.id)))
                }
                Ok(Outcome::LeaseRevoked { id, .. }) => drop(owners.remove(&id)),
                Ok(_) => {}
                Err(_) => assert_eq!(state.tenants(), before),
            }
            match step % 80 {
                0..70 => assert_eq!(apply(&mut member.applier, command), outcome, "seed {seed}"),
                79 => drop(member.catch_up(&leader, None)),
                _ => {}
            }
            if step % 80 == 40 {
                repaired += damage_and_repair(&member, &leader);
            }
            for node in [&mut leader, &mut member] {
                match random.random_range(0..40) {
                    0 => *node = node.save().map(|()| node.after_power_loss()).unwrap(),
                    1 => node.engine.segments().seal().map(|()| node.reclaim()).unwrap(),
                    steps => (0..steps % 8).for_each(|_| _ = node.applier.state().store().trim_once()),
                }
                compared += assert_counters_match(&node.applier.state());
            }
            for tenant in state.tenants().iter() {
                let expected = owners.values().filter(|owner| **owner == tenant.id).count() as u64;
                assert_eq!(leader.applier.state().tenant_usage(tenant).leases, expected, "seed {seed}");
                leases += expected;
            }
        }
        // The member has just counted anew, so this also checks the memory that the leader has added up.
        let [running, recounted] = [leader, member].map(|node| {
            let state = node.applier.state();
            while state.store().trim_once() {}
            Vec::from_iter(state.tenants().iter().map(|tenant| (tenant.clone(), state.tenant_usage(tenant))))
        });
        assert_eq!(running, recounted, "seed {seed}");
    }
    assert!(compared > 2000 && repaired > 50 && leases > 200, "{compared} {repaired} {leases}");
}

#[test]
fn adopted_files_are_counted_and_keep_the_limits() {
    let mut node = Node::standby();
    node.run(Command::RaiseFeatureLevel(FEATURE_LEVEL));
    node.run(set("a", "key/1"));
    let state = node.applier.state();
    while state.store().trim_once() {}
    node.step(Request::Adopt(node.build(&Node::with(2, 0..15)).1)).unwrap();
    while state.store().trim_once() {}
    assert_eq!(assert_counters_match(&state), 1);
}
