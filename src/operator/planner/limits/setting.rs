//! Reads and replaces the parts of a spec that set a limit: its own field, a flag and a variable.

use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kvorum_api::KvorumClusterSpec;
use kvorum_core::number;
use kvorum_core::space::DEFAULT_QUOTA_BYTES;

use super::fit::quantity;
use super::volume::files_in_memory;
use crate::overrides::{Split, split_arguments, split_variables};
use crate::validate::formats::quantity as parse_quantity;

pub(super) const QUOTA_FIELD: &str = "spec.storage.quota";
pub(super) const MEMORY_FIELD: &str = "spec.pod.resources.limits.memory";
const ARGUMENTS_FIELD: &str = "spec.pod.extraArgs";
const VARIABLES_FIELD: &str = "spec.pod.env";

/// The fields that can set a limit.
pub(crate) const FIELDS: [&str; 4] = [QUOTA_FIELD, MEMORY_FIELD, ARGUMENTS_FIELD, VARIABLES_FIELD];

pub(super) const UNLIMITED: u64 = u64::MAX;
const MEMORY: &str = "memory";

/// A limit that a member gets when it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Quota,
    Memory,
}

/// The value of a limit, and the field that sets it.
pub(super) struct Setting {
    pub(super) field: &'static str,
    /// The value as written, or `None` for a default.
    pub(super) text: Option<String>,
    pub(super) bytes: u64,
}

impl Setting {
    pub(super) fn is_flag(&self) -> bool {
        [ARGUMENTS_FIELD, VARIABLES_FIELD].contains(&self.field)
    }
}

impl Kind {
    pub(super) fn flag(self) -> &'static str {
        match self {
            Self::Quota => "quota-backend-bytes",
            Self::Memory => "kvorum-memory-limit-bytes",
        }
    }

    /// Returns `None` if `spec` does not set this limit.
    pub(super) fn read(self, spec: &KvorumClusterSpec) -> Option<Setting> {
        self.read_flag(spec).or_else(|| {
            let (field, text) = match self {
                Self::Quota => (QUOTA_FIELD, spec.storage.quota.clone()?),
                Self::Memory => (MEMORY_FIELD, Memory::of(spec).limit?.0),
            };
            // Kubernetes takes a limit of zero for none.
            let bytes = parse_quantity(&text).filter(|bytes| *bytes > 0.0)? as u64;
            let files = if self == Self::Memory { files_in_memory(spec) } else { 0 };
            Some(Setting { field, text: Some(text), bytes: bytes - files })
        })
    }

    /// A value that the operator cannot read, such as one from a ConfigMap, never counts as a lower quota.
    fn read_flag(self, spec: &KvorumClusterSpec) -> Option<Setting> {
        let (field, text) = match split_arguments(&spec.pod.extra_args, self.flag()).matching.pop() {
            Some(argument) => (ARGUMENTS_FIELD, argument.rsplit('=').next().map(str::to_owned)),
            None => (VARIABLES_FIELD, split_variables(&spec.pod.env, self.flag()).matching.pop()?.value),
        };
        let bytes = match (self, text.as_ref().and_then(|text| number::int(text).ok())) {
            (Self::Memory, None | Some(0)) => return None,
            (Self::Quota, None) => UNLIMITED,
            (Self::Quota, Some(0)) => DEFAULT_QUOTA_BYTES,
            (_, Some(bytes)) => bytes.try_into().unwrap_or(UNLIMITED),
        };
        Some(Setting { field, text, bytes })
    }

    /// Gives `spec` the limit of `running`. If they differ in nothing else, they are then equal, so no Pod restarts.
    pub(super) fn copy(self, running: &KvorumClusterSpec, spec: &mut KvorumClusterSpec) {
        copy_entries(&running.pod.extra_args, &mut spec.pod.extra_args, |all| {
            split_arguments(all, self.flag())
        });
        copy_entries(&running.pod.env, &mut spec.pod.env, |all| split_variables(all, self.flag()));
        match self {
            Self::Quota => spec.storage.quota.clone_from(&running.storage.quota),
            Self::Memory => copy_memory(running, spec),
        }
    }

    /// Replaces the value of the limit that `spec` sets. `None` removes it.
    pub(super) fn replace(self, spec: &mut KvorumClusterSpec, bytes: Option<u64>) {
        match self.read(spec) {
            None => {}
            Some(setting) if setting.is_flag() => {
                spec.pod.env = split_variables(&spec.pod.env, self.flag()).others;
                spec.pod.extra_args = split_arguments(&spec.pod.extra_args, self.flag()).others;
                spec.pod.extra_args.extend(bytes.map(|bytes| format!("--{}={bytes}", self.flag())));
            }
            Some(_) if self == Self::Quota => spec.storage.quota = bytes.map(quantity),
            Some(_) => {
                let bytes = bytes.map(|bytes| bytes.saturating_add(files_in_memory(spec)));
                let memory = Memory { limit: bytes.map(quantity).map(Quantity), ..Memory::of(spec) };
                spec.pod.resources = Some(memory.into_resources_of(spec));
            }
        }
    }
}

fn copy_entries<T: Clone + PartialEq>(running: &[T], desired: &mut Vec<T>, split: impl Fn(&[T]) -> Split<T>) {
    let old = split(running);
    let new = split(desired);
    if old.matching != new.matching {
        *desired =
            if old.others == new.others { running.to_vec() } else { [new.others, old.matching].concat() };
    }
}

/// A request that equals the limit waits with it, so that the Pod keeps its QoS class. Any other request applies,
/// because a lower one may be what lets the Pod be scheduled.
fn copy_memory(running: &KvorumClusterSpec, spec: &mut KvorumClusterSpec) {
    let old = Memory::of(running);
    let new = Memory::of(spec);
    if old.limit == new.limit {
        return;
    }
    let request = new.request.filter(|request| Some(request) != new.limit.as_ref()).or(old.request);
    let resources = Memory { limit: old.limit, request }.into_resources_of(spec);
    let is_unchanged = resources == Memory::of(running).into_resources_of(running);
    spec.pod.resources = if is_unchanged { running.pod.resources.clone() } else { Some(resources) };
}

/// The memory in `spec.pod.resources`.
struct Memory {
    limit: Option<Quantity>,
    request: Option<Quantity>,
}

impl Memory {
    fn of(spec: &KvorumClusterSpec) -> Self {
        let resources = spec.pod.resources.clone().unwrap_or_default();
        let [limit, request] = [resources.limits, resources.requests].map(|amounts| amounts?.remove(MEMORY));
        Self { limit, request }
    }

    /// Returns the resources of `spec` with this memory, and without empty maps.
    fn into_resources_of(self, spec: &KvorumClusterSpec) -> ResourceRequirements {
        let mut resources = spec.pod.resources.clone().unwrap_or_default();
        for (field, amount) in [(&mut resources.limits, self.limit), (&mut resources.requests, self.request)]
        {
            let mut amounts = field.take().unwrap_or_default();
            amounts.remove(MEMORY);
            amounts.extend(amount.map(|amount| (MEMORY.to_owned(), amount)));
            *field = Some(amounts).filter(|amounts| !amounts.is_empty());
        }
        resources
    }
}
