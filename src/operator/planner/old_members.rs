//! The guard for running members of Kvorum 0.1 to 0.4, which later members refuse as peers from 0.7.
//!
//! **While such an old member runs, every Pod gets that member's image, whatever `spec.image` says.** The guard holds
//! any other image back, because an image's release is unknown until it runs. All other work goes on with the old
//! image: restarts, other edits, scaling, replacement and recovery. Once all members have stopped, no old member
//! runs, so they all start with `spec.image`. That is why hibernation upgrades the cluster.
//!
//! | Observation | Result |
//! |---|---|
//! | A member reports a supported level below 4 | It is old |
//! | A member reports no level | It stays old if the last status lists it and its Pod still exists |
//! | No member reports a level, and none is listed | Unknown. No rolling update to another image starts |
//! | A member of 0.7 or later is healthy, and no old one | The guard ends, because its quorum may have writes that the old members lack |
//!
//! Both kinds can still meet, for example if a Pod is recreated before any old member has responded. The members
//! that are [`cut_off`] then restart with the image of the others. The level cannot have risen while an old member was
//! in the cluster, so both images read the data.

use kvorum_api::PendingChange;
use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::Release;

use crate::feature::required_level;
use crate::names::{Addressing, MemberName};
use crate::observed::{MemberPod, Observed};

/// A member that supports only lower levels is old.
const SUPPORTED_LEVEL_MIN: FeatureLevel = FeatureLevel(4);

/// The first release that refuses old members.
const FIRST_REFUSING_RELEASE: Release = Release { major: 0, minor: 7 };

pub(crate) const FIELD: &str = "spec.image";

/// The members that keep a cluster at its image.
pub(crate) struct OldMembers<'a> {
    /// The `spec.image` that they were started with. `None` stands for `status.image`.
    pub(crate) image: Option<String>,
    pub(crate) names: Vec<&'a MemberName>,
}

/// Returns the old members while the guard holds.
pub(crate) fn guard(observed: &Observed) -> Option<OldMembers<'_>> {
    let pods = || observed.pods().filter(|(_, pod)| may_run(pod));
    let old = pods().filter(|(name, _)| is_old(observed, name).unwrap_or_else(|| is_listed(observed, name)));
    // An update between two old releases may finish.
    let image = old.map(|(_, pod)| pod.settings.image()).min_by_key(|image| *image != observed.spec.image)?;
    let healthy = || observed.running().filter(|(_, member)| member.healthy).map(|(name, _)| name);
    let has_new_quorum = healthy().any(|name| refuses_old(observed, name))
        && !healthy().any(|name| is_old(observed, name) == Some(true));
    if has_new_quorum || required_level(observed) >= SUPPORTED_LEVEL_MIN {
        return None;
    }
    // A Pod with the same image is listed before it responds, so that it is remembered.
    let members =
        pods().filter(|(name, pod)| is_old(observed, name).unwrap_or(pod.settings.image() == image));
    Some(OldMembers { names: members.map(|(name, _)| name).collect(), image })
}

/// Returns whether the members may be old although the guard does not hold.
pub(crate) fn is_unknown(observed: &Observed) -> bool {
    observed.running().all(|(_, member)| member.levels.is_none())
        && required_level(observed) < SUPPORTED_LEVEL_MIN
}

/// Returns the members that cannot join the others, because one side refuses the other.
pub(crate) fn cut_off(observed: &Observed) -> impl Iterator<Item = &MemberName> {
    let unhealthy = observed.running().filter(|(_, member)| !member.healthy).map(|(name, _)| name);
    unhealthy.filter(|name| match is_old(observed, name) {
        Some(true) => guard(observed).is_none(),
        _ => refuses_old(observed, name) && guard(observed).is_some(),
    })
}

pub(crate) fn is_old_release(release: Release) -> bool {
    FeatureLevel::supported_by(release) < SUPPORTED_LEVEL_MIN
}

impl OldMembers<'_> {
    /// Returns the entry of `status.pendingChanges`.
    pub(crate) fn pending_change(&self, observed: &Observed) -> PendingChange {
        let wanted = self
            .requested_image(observed)
            .cloned()
            .unwrap_or_else(|| format!("an image of Kvorum {}", Release::own()));
        PendingChange {
            field: FIELD.to_owned(),
            wanted: format!("{wanted:?}"),
            members: self.names.iter().map(ToString::to_string).collect(),
            because: Some(self.describe(observed)),
        }
    }

    /// Returns the problem and the steps of the upgrade. It has commands only if they can run as they are.
    pub(crate) fn describe(&self, observed: &Observed) -> String {
        let release = Release::own();
        let name = &observed.cluster.name;
        let kubectl = format!("kubectl -n {}", observed.cluster.namespace);
        let hibernate = |is_on| {
            format!(r#"{kubectl} patch kvc {name} --type=merge -p '{{"spec":{{"hibernate":{is_on}}}}}'"#)
        };
        let steps = match (&observed.addressing, self.requested_image(observed)) {
            // The local platform has one program, and ignores `spec.image`.
            (Addressing::Loopback { .. }, _) => {
                format!(
                    "stop kvorum-operator with Ctrl-C, and start it again with the server of Kvorum {release}"
                )
            }
            (Addressing::Service { .. }, None) => {
                format!("set spec.image to an image of Kvorum {release}, hibernate the cluster and wake it")
            }
            (Addressing::Service { .. }, Some(_)) => format!(
                "hibernate the cluster and wake it: {} && \
                 {kubectl} wait kvc/{name} --for=jsonpath='{{.status.phase}}'=Hibernated --timeout=10m && {}",
                hibernate(true),
                hibernate(false)
            ),
        };
        format!(
            "members run Kvorum 0.4 or older, which cannot run beside Kvorum {release}, so they keep their image until \
             all of them stop, for whatever reason; you cannot undo that upgrade, so first take a backup or copy the \
             volumes; to upgrade with a short outage, {steps}"
        )
    }

    fn requested_image<'a>(&self, observed: &'a Observed) -> Option<&'a String> {
        observed.spec.image.as_ref().filter(|image| Some(*image) != self.image.as_ref())
    }
}

fn may_run(pod: &MemberPod) -> bool {
    !pod.state.is_stopping() && !pod.state.is_terminated()
}

/// Returns `None` if the member has not reported its levels. A member that is too old even for the cluster's level
/// does not count: it comes from a rollback that `halt` refuses.
fn is_old(observed: &Observed, name: &MemberName) -> Option<bool> {
    let supported = observed.member(name).running()?.levels?.supported;
    Some(supported < SUPPORTED_LEVEL_MIN && supported >= required_level(observed))
}

fn refuses_old(observed: &Observed, name: &MemberName) -> bool {
    observed.member(name).release().is_some_and(|release| release >= FIRST_REFUSING_RELEASE)
}

fn is_listed(observed: &Observed, name: &MemberName) -> bool {
    observed.facts().old_members.contains(&name.to_string())
}
