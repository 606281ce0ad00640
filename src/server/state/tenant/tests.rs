//! The table and the decisions. `engine::tests::tenants` has the counters.

use std::sync::Arc;

use kvorum_core::tenant::TENANTS_MAX;
use kvorum_core::types::{LeaseId, LogIndex, Term};

use super::*;
use crate::apply::{Applier, Command, Envelope, State};
use crate::mvcc::{Op, PutOp, TxnOp};

pub(crate) fn settings(name: &str, prefix: &str, quota_bytes: Option<u64>) -> Settings {
    Settings { name: name.into(), prefix: prefix.to_owned().into(), quota_bytes, ..Settings::default() }
}

/// Compares each finished counter with a scan, and returns how many of them are not empty.
pub(crate) fn assert_counters_match(state: &State) -> usize {
    let check = |tenant: &&Arc<Tenant>| {
        let (usage, scan) =
            (state.tenant_usage(tenant), state.store().prefix_sizes(&tenant.prefix, 1, 1).total);
        let (counted, scanned) = (
            [usage.keys, usage.live_bytes, usage.history_bytes],
            [scan.keys, scan.live_bytes, scan.history_bytes],
        );
        if usage.is_complete {
            assert_eq!(counted, scanned, "{tenant:?}");
        }
        assert!(counted.iter().zip(scanned).all(|(counted, scanned)| *counted <= scanned), "{tenant:?}");
        usage.is_complete && usage.keys > 0
    };
    state.tenants().iter().filter(check).count()
}

fn table(all: impl IntoIterator<Item = Settings>) -> Tenants {
    (1..).zip(all).fold(Tenants::default(), |table, (index, one)| table.with(one, LogIndex(index)).unwrap())
}

#[test]
fn bad_settings_and_one_tenant_too_many_are_refused() {
    let full =
        table((0..TENANTS_MAX).map(|number| settings(&format!("t{number}"), &format!("/{number}/"), None)));
    for (settings, expected) in [
        (settings("t1", "/2/x", None), "prefix \"/2/x\" overlaps prefix \"/2/\" of tenant \"t2\""),
        (settings("t1", "/", None), "overlaps"),
        (settings("t1", "", None), "prefix has 0 bytes"),
        (settings("t1", &"x".repeat(513), None), "prefix has 513 bytes"),
        (settings("t1", "/1/", Some(0)), "quota is 0 bytes"),
        (settings("t1", "/1/", Some(u64::MAX)), "use 1 byte to 1 EiB"),
        (Settings { history_quota_bytes: Some(1), ..settings("t1", "/1/", None) }, "without a quota"),
        (settings("", "x", None), "name has 0 bytes"),
        (settings("a\n", "x", None), "control character"),
        (settings("root", "x", None), "cannot be limited"),
        (settings("new", "x", None), "already has 1000 tenants"),
    ] {
        let error = full.with(settings, LogIndex(5000)).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    let changed = full.with(settings("t1", "/1/x", Some(1)), LogIndex(5000)).unwrap();
    assert_eq!(changed.of_key(b"/1/xy").unwrap().id, full.get("t1").unwrap().id);
    assert_eq!(changed.of_key(b"/1/y"), None);
}

#[test]
fn a_full_tenant_keeps_its_small_overwrites_up_to_110_percent() {
    let tenants = table([settings("a", "a", Some(100_000)), settings("measured", "m", None)]);
    let put = |value_len, previous_len| Charge::of_put(10, value_len, previous_len);
    // A new key, a large growth, a marked Pod, a renewed Lease and a lease grant.
    let writes =
        [put(1, None), put(1035, Some(10)), put(5015, Some(5000)), put(500, Some(500)), Charge::of_lease()];
    let (roomy, quota, memory) = (
        Free::default(),
        |bytes| Free { quota_bytes: Some(bytes), ..Free::default() },
        |bytes| Free { memory_bytes: Some(bytes), ..Free::default() },
    );
    let disk = |bytes, stored_bytes| Free { disk: Some(FreeDisk { bytes, stored_bytes }), ..roomy };
    for (live_bytes, history_bytes, free, limit, refused) in [
        (90_000, 90_000, roomy, Limit::Quota, "....."),
        (100_000, 0, roomy, Limit::Quota, "xx..."),
        (110_000, 0, roomy, Limit::Quota, "xxx.."),
        (300_000, 0, roomy, Limit::Quota, "xxxx."),
        (10_000, 190_000, roomy, Limit::History, "x.x.."),
        (10_000, 210_000, roomy, Limit::History, "xxxx."),
        (40_000, 40_000, quota(20_000), Limit::ClusterQuota, "x.x.."),
        (40_000, 48_000, quota(12_000), Limit::ClusterQuota, "xxxx."),
        (0, 0, quota(12_000), Limit::ClusterQuota, "....."),
        (40_000, 40_000, disk(20_000, 100_000), Limit::ClusterDisk, "x.x.."),
        (40_000, 48_000, disk(12_000, 100_000), Limit::ClusterDisk, "xxxx."),
        (40_000, 40_000, disk(20_000, 20_000), Limit::ClusterDisk, "....."),
        (0, 0, memory(20_000), Limit::ClusterMemory, "x.x.x"),
        (0, 0, memory(10_000), Limit::ClusterMemory, "xxxxx"),
    ] {
        let usage = Usage { live_bytes, history_bytes, memory_bytes: 80_000, ..Usage::default() };
        for (write, mark) in writes.iter().zip(refused.chars()) {
            let check = |name| tenants.get(name).unwrap().check(&usage, free, &Charge::default(), write);
            let expected = (mark == 'x').then_some(limit);
            assert_eq!(check("a").err().map(|error| error.limit), expected, "{usage:?} {free:?} {write:?}");
            assert_eq!(check("measured"), Ok(()));
        }
    }
}

#[test]
fn a_transaction_costs_each_tenant_its_more_expensive_branch_with_copied_values() {
    let tenants = table(["a", "b"].map(|name| settings(name, name, Some(1))));
    let put = |key: &'static str, len, ignore_value| {
        let (key, value) = (key.into(), vec![0; len].into());
        PutOp { key, value, lease: LeaseId(0), prev_kv: false, ignore_value, ignore_lease: false }
    };
    let mut applier = Applier::new();
    let envelope = Envelope { id: Default::default(), command: Command::Put(put("b", 7000, false)) };
    applier.apply(LogIndex(1), Term(1), envelope, &|| false).outcome.unwrap();
    let nested = Op::Txn(TxnOp { failure: vec![Op::Put(put("a2", 2000, false))], ..TxnOp::default() });
    let txn = TxnOp {
        success: vec![Op::Put(put("a1", 1000, false)), nested, Op::Put(put("other", 9000, false))],
        failure: vec![Op::Put(put("a1", 2000, false)), Op::Put(put("b", 0, true))],
        ..TxnOp::default()
    };
    for precision in [Precision::UpperBound, Precision::Exact] {
        let Charges(charges) = Charges::of_txn(&tenants, applier.state().store(), &txn, precision);
        let kilobytes = charges.iter().map(|(_, charge)| (charge.live_bytes / 1000, charge.bytes / 1000));
        assert_eq!(Vec::from_iter(kilobytes), [(3, 3), (0, 7)]);
    }
}
