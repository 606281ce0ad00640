//! The parts of `undo` that are particular to `--kubernetes-namespace`.

use std::collections::BTreeMap;

use kvorum_undo::{ObjectKey, Plan};

use super::output::{self, Output};
use crate::base::fail::Failure;
use crate::base::text;

const NAME_BYTES_MAX: usize = 63;

pub(super) fn check_name(name: &str) -> Result<(), Failure> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(Failure::bad_args(format!(
        "--kubernetes-namespace={}: use the name of one namespace, such as shop",
        text::quote(name.as_bytes())
    )))
}

/// Returns how many objects of each resource the plan creates, and how many it leaves out.
pub(super) fn count_by_resource<'a>(prefix: &[u8], plan: &'a Plan) -> BTreeMap<&'a str, [usize; 2]> {
    let mut counts = BTreeMap::<_, [usize; 2]>::new();
    let keys =
        plan.writes.iter().map(|write| (&write.key, 0)).chain(plan.skipped.iter().map(|skip| (&skip.key, 1)));
    for (key, column) in keys {
        counts.entry(ObjectKey::parse(prefix, key).map_or("", |key| key.resource)).or_default()[column] += 1;
    }
    counts
}

pub(super) fn print_counts(out: &mut Output, prefix: &[u8], plan: &Plan) -> Result<(), Failure> {
    out.line("  CREATE     SKIP  KIND")?;
    for (resource, [created, skipped]) in count_by_resource(prefix, plan) {
        let kind = match resource {
            "services/specs" => "services",
            "services/endpoints" => "endpoints",
            "controllers" => "replicationcontrollers",
            "ingress" => "ingresses",
            other => other,
        };
        out.line(format!("{created:>8} {skipped:>8}  {}", output::key(kind.as_bytes())))?;
    }
    out.line("")
}
