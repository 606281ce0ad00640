//! Feature gates: the names that `--feature-gates` knows, and its notation.

use std::collections::BTreeMap;

use kvorum_core::number;

/// One gate of etcd 3.7.
#[derive(Clone, Copy, Debug)]
pub struct Gate {
    pub name: &'static str,
    /// ALPHA or BETA, as `etcd_server_feature_enabled` shows it.
    pub stage: &'static str,
    pub default: bool,
    /// What turning it away from its default does, or would do, were it not without effect.
    pub does: &'static str,
    /// Whether it has that effect here.
    pub has_effect: bool,
}

/// Every gate, in alphabetical order.
pub const GATES: &[Gate] = &[
    effective("AllAlpha", "ALPHA", false, "enable all implemented ALPHA gates"),
    gate("AllBeta", "BETA", false, "enable all BETA gates"),
    effective(
        "CompactHashCheck",
        "ALPHA",
        false,
        "compare the members' data after each compaction and raise the CORRUPT alarm on a mismatch",
    ),
    gate("FastLeaseKeepAlive", "BETA", true, "renew leases without waiting for the applied index"),
    effective(
        "InitialCorruptCheck",
        "ALPHA",
        false,
        "compare this member's data with its peers' before serving, and exit on a mismatch",
    ),
    effective(
        "LeaseCheckpoint",
        "ALPHA",
        false,
        "replicate the remaining TTL of leases, which Kvorum always does",
    ),
    effective(
        "LeaseCheckpointPersist",
        "ALPHA",
        false,
        "persist the remaining TTL of leases, which Kvorum always does",
    ),
    gate("PriorityRequest", "ALPHA", false, "prioritize lease revocations when the server is overloaded"),
    effective(
        "SetMemberLocalAddr",
        "ALPHA",
        false,
        "dial peers from the address of --initial-advertise-peer-urls",
    ),
    gate("StopGRPCServiceOnDefrag", "ALPHA", false, "report not serving while the store is defragmented"),
    gate("TxnModeWriteWithSharedBuffer", "BETA", true, "share the read buffer of write transactions"),
];

const fn gate(name: &'static str, stage: &'static str, default: bool, would: &'static str) -> Gate {
    Gate { name, stage, default, does: would, has_effect: false }
}

const fn effective(name: &'static str, stage: &'static str, default: bool, does: &'static str) -> Gate {
    Gate { name, stage, default, does, has_effect: true }
}

/// Reads `Name=bool,...`; the error is etcd's text.
pub(super) fn parse(text: &str) -> Result<BTreeMap<String, bool>, String> {
    let mut set = BTreeMap::new();
    for item in text.split(',').filter(|item| !item.is_empty()) {
        let Some((name, value)) = item.split_once('=') else {
            return Err(format!("missing bool value for {}", item.trim()));
        };
        let (name, value) = (name.trim(), value.trim());
        let Some(value) = number::bool(value) else {
            let cause = format!("strconv.ParseBool: parsing {value:?}: invalid syntax");
            return Err(format!("invalid value of {name}={value}, err: {cause}"));
        };
        if !GATES.iter().any(|gate| gate.name == name) {
            return Err(format!("unrecognized feature gate: {name}"));
        }
        set.insert(name.to_owned(), value);
    }
    Ok(set)
}
