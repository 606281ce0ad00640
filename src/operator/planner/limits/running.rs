//! The limits that the members run with, and how much of them is in use.
//!
//! Only voters that respond count, so a raise that leaves a Pod unschedulable can be reverted. If none responds, as
//! in hibernation, `status.storage` and `status.memory` stand in for them.

use kvorum_api::MemoryStatus;
use kvorum_core::space::Limit;
use kvorum_core::space::memory::index_limit;

use super::setting::{Kind, MEMORY_FIELD, Setting, UNLIMITED};
use crate::feature::cluster_level;
use crate::observed::Observed;
use crate::settings::Settings;

/// One member's limit. For memory, both sizes are those of the key index.
pub(super) struct Reading<'a> {
    pub(super) allowed: u64,
    pub(super) used: Option<u64>,
    pub(super) source: Source<'a>,
}

/// What has given a member its limit.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Pod(&'a Settings),
    /// The Pod is gone. Contains the value that it had, if any.
    Status(Option<u64>),
}

pub(super) fn readings(observed: &Observed, kind: Kind) -> Vec<Reading<'_>> {
    let reported = reported(observed, kind);
    if !reported.is_empty() {
        return reported;
    }
    recorded(observed, kind).map_or_else(|| unmeasured(observed, kind), |reading| vec![reading])
}

/// Returns the bytes in use on the fullest voter, if they are known.
pub(crate) fn used(observed: &Observed, kind: Kind) -> Option<u64> {
    readings(observed, kind).iter().filter_map(|reading| reading.used).max()
}

/// Returns the size at which a member with a limit of `bytes` raises the NOSPACE alarm.
pub(super) fn allowed(observed: &Observed, kind: Kind, bytes: u64) -> u64 {
    match kind {
        Kind::Quota => bytes,
        Kind::Memory => index_limit(bytes, has_values_on_disk(observed)),
    }
}

pub(crate) fn has_values_on_disk(observed: &Observed) -> bool {
    !cluster_level(observed).is_some_and(|level| level.is_base())
}

/// The local platform has neither PVCs nor containers, so it ignores `spec.pod.resources`.
pub(super) fn has_effect(observed: &Observed, setting: &Setting) -> bool {
    setting.field != MEMORY_FIELD || observed.declared_storage.is_some()
}

fn configured(observed: &Observed, kind: Kind, settings: &Settings) -> Option<u64> {
    kind.read(&settings.limits()).filter(|setting| has_effect(observed, setting)).map(|setting| setting.bytes)
}

fn reported(observed: &Observed, kind: Kind) -> Vec<Reading<'_>> {
    let voters = observed.running().filter(|(_, member)| !member.learner);
    let readings = voters.filter_map(|(name, member)| {
        let (allowed, used) = match kind {
            Kind::Quota if member.quota_bytes == 0 => return None,
            Kind::Quota => {
                (member.quota_bytes.try_into().unwrap_or(UNLIMITED), member.used_bytes.unsigned_abs())
            }
            Kind::Memory => {
                let limits = &observed.member(name).space()?.limits;
                let usage = limits.iter().find(|usage| usage.limit == Limit::Memory)?;
                (usage.limit_bytes, usage.used_bytes)
            }
        };
        Some(Reading { allowed, used: Some(used), source: Source::Pod(&observed.pod(name)?.settings) })
    });
    readings.collect()
}

fn recorded(observed: &Observed, kind: Kind) -> Option<Reading<'_>> {
    let memory = observed.memory();
    let (allowed, used, value) = match kind {
        Kind::Quota => {
            memory.storage.map(|last| (last.quota_bytes, last.used_bytes, Some(last.quota_bytes)))?
        }
        Kind::Memory => {
            memory.memory.map(|last| (last.index_limit_bytes, last.index_bytes, last.limit_bytes))?
        }
    };
    let value = value.map(i64::unsigned_abs);
    // A silent Pod must not look outdated only because it spells the same limit differently.
    let mut pods = observed.pods().map(|(_, pod)| &pod.settings);
    let pod =
        pods.find(|settings| configured(observed, kind, settings).is_none_or(|bytes| Some(bytes) == value));
    Some(Reading {
        allowed: allowed.unsigned_abs(),
        used: Some(used.unsigned_abs()),
        source: pod.map_or(Source::Status(value), Source::Pod),
    })
}

/// Returns the memory limits of the voters that respond, but whose `/kvorum/state` could not be read.
fn unmeasured(observed: &Observed, kind: Kind) -> Vec<Reading<'_>> {
    if kind == Kind::Quota || observed.members.values().any(|member| member.space().is_some()) {
        return Vec::new();
    }
    let voters = observed.running().filter(|(_, member)| !member.learner);
    let readings = voters.filter_map(|(name, _)| observed.pod(name)).map(|pod| {
        let bytes = configured(observed, kind, &pod.settings).unwrap_or(UNLIMITED);
        Reading { allowed: allowed(observed, kind, bytes), used: None, source: Source::Pod(&pod.settings) }
    });
    readings.collect()
}

/// Returns the largest key index and the lowest memory limit that the voters report.
pub(crate) fn reported_memory(observed: &Observed) -> Option<MemoryStatus> {
    let readings = reported(observed, Kind::Memory);
    let lowest = readings.iter().min_by_key(|reading| reading.allowed)?;
    let Source::Pod(settings) = lowest.source else { return None };
    Some(MemoryStatus {
        index_bytes: readings.iter().filter_map(|reading| reading.used).max()?.try_into().ok()?,
        index_limit_bytes: lowest.allowed.try_into().ok()?,
        limit_bytes: configured(observed, Kind::Memory, settings).and_then(|bytes| bytes.try_into().ok()),
    })
}
