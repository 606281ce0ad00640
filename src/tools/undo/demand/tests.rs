//! Applies random plans to the server's own store, and compares its charges with the estimate.

use kvorum_core::tenant::FEATURE_LEVEL;
use kvorum_core::types::{LeaseId, LogIndex, Term};
use kvorum_proto::kvorumpb::{Tenant, TenantUsage};
use kvorum_state::apply::{Applier, Command, Envelope};
use kvorum_state::mvcc::{DeleteOp, KeyRange, Op, PutOp, TxnOp};
use kvorum_state::tenant::{Charges, Precision};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::*;
use crate::Version;

fn run(applier: &mut Applier, command: Command) {
    let index = LogIndex(applier.state().applied().0.0 + 1);
    applier.apply(index, Term(1), Envelope { id: Default::default(), command }, &|| false).outcome.unwrap();
}

fn operation(write: &Write, size: Option<u64>) -> Op {
    let key = write.key.clone();
    match size.map(|size| vec![0; size as usize].into()) {
        Some(value) => Op::Put(PutOp {
            key,
            value,
            lease: LeaseId(0),
            prev_kv: false,
            ignore_value: false,
            ignore_lease: false,
        }),
        None => Op::Delete(DeleteOp { range: KeyRange::One(key), prev_kv: false }),
    }
}

fn random_plan(random: &mut StdRng) -> Vec<Write> {
    let size_max = [3, 100, 4000][random.random_range(0..3)];
    let count = random.random_range(20..400);
    let write = |number| {
        let exists = random.random_ratio(2, 3);
        let desired = Version { size: random.random_range(0..size_max), ..Version::default() };
        Write {
            key: format!("a/{number:03}").into(),
            order: 0,
            expected_revision: exists.into(),
            expected_digest: Vec::new(),
            expected_size: if exists { random.random_range(0..size_max) } else { 0 },
            desired: (!exists || random.random()).then_some(desired),
        }
    };
    (0..count).map(write).collect()
}

#[test]
fn undo_never_estimates_less_than_the_server_charges() {
    for seed in 0..60 {
        let plan = random_plan(&mut StdRng::seed_from_u64(seed));
        let writes = Vec::from_iter(&plan);
        let mut applier = Applier::new();
        let state = applier.state();
        run(&mut applier, Command::RaiseFeatureLevel(FEATURE_LEVEL));
        let existing = plan.iter().filter(|write| write.kind() != Kind::Created);
        let success = existing.map(|write| operation(write, Some(write.expected_size))).collect();
        run(&mut applier, Command::Txn(TxnOp { success, ..TxnOp::default() }));
        let measure = || state.store().prefix_sizes(b"a/", 1, 1).total;

        // A quota of one byte makes the plan free space first, and a large one keeps the order of the keys.
        let quota_bytes = Some([1, 1 << 40][seed as usize % 2]);
        let tenant = Tenant { name: "a".into(), prefix: "a/".into(), quota_bytes, ..Tenant::default() };
        run(&mut applier, Command::SetTenant(Box::new(tenant.clone())));
        let usage = Some(TenantUsage { live_bytes: measure().live_bytes, ..TenantUsage::default() });
        let status = TenantStatus { tenant: Some(tenant), usage, ..TenantStatus::default() };
        let [quota, history] = of_tenant(&status, &writes, Free::default()).unwrap()[..] else {
            panic!("two limits")
        };
        let size_max = state.store().size_in_use_in_bytes() + Demand::of(&writes).needed(Limit::Disk, None);

        let mut memory_bytes = 0;
        let (first, second): (Vec<&Write>, _) =
            writes.iter().partition(|write| quota.frees_first && write.freed_bytes() > 0);
        for batch in first.chunks(128).chain(second.chunks(128)) {
            let success = batch
                .iter()
                .map(|write| operation(write, write.desired.as_ref().map(|desired| desired.size)));
            let txn = TxnOp { success: success.collect(), ..TxnOp::default() };
            for (_, charge) in Charges::of_txn(&state.tenants(), state.store(), &txn, Precision::Exact).0 {
                let used = measure();
                assert!(
                    charge.live_bytes == 0 || used.live_bytes + charge.live_bytes <= quota.total,
                    "seed {seed}"
                );
                assert!(used.live_bytes + used.history_bytes + charge.bytes <= history.total, "seed {seed}");
                memory_bytes += charge.memory_bytes;
            }
            run(&mut applier, Command::Txn(txn));
        }
        assert!(state.store().size_in_use_in_bytes() <= size_max, "seed {seed}");
        assert!((1..=Demand::of(&writes).needed(Limit::Memory, None)).contains(&memory_bytes), "seed {seed}");
    }
}
