//! `status.facts`. They come from the observation and the plan, and never from a condition, because a hold or a failed
//! observation rewrites the conditions.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::Facts;

use super::outcome::Outcome;
use super::{diagnosis, tls};
use crate::observed::Observed;
use crate::observed::membership::Membership;
use crate::reason::Reason;
use crate::step::Step;
use crate::{old_members, tenants};

pub(super) fn facts(observed: &Observed, membership: Option<&Membership<'_>>, outcome: Outcome<'_>) -> Facts {
    let last = observed.facts();
    let plan = outcome.plan();
    let reason = plan.map(|plan| &plan.reason);
    let since = |holds: bool, last: &Option<Time>| holds.then(|| last.clone().unwrap_or(Time(observed.now)));
    let old_members = old_members::guard(observed).map(|old| old.names).unwrap_or_default();
    Facts {
        serving: observed.serves_clients(),
        established_uid: match membership.is_some()
            || plan.is_some_and(|plan| matches!(plan.step, Step::Grant { .. }))
        {
            true => Some(observed.cluster.uid.clone()),
            false => last.established_uid.clone(),
        },
        idle_since: since(
            matches!(reason, Some(Reason::AsSpecified | Reason::PreferredZone { .. })),
            &last.idle_since,
        ),
        // An invalid spec has no plan, and starts no member.
        hibernated: plan
            .map_or(last.hibernated, |plan| plan.reason == Reason::Hibernated && plan.operation.is_none()),
        update_halted: matches!(reason, Some(Reason::Halted { .. })),
        start_failing: diagnosis::is_start_failing(observed, membership, outcome),
        refused_since: since(matches!(reason, Some(Reason::FoundingRefused { .. })), &last.refused_since),
        data_disputed: observed.data_are_disputed(),
        tls_enforced: tls::is_enforced(observed),
        tenants_managed: tenants::has_work(observed),
        tenants_inherited: tenants::has_inherited(observed),
        old_members: old_members.iter().map(ToString::to_string).collect(),
    }
}
