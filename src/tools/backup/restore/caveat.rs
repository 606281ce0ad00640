//! The warnings of a restore that completes, but may not give what the user expects.

use super::plan::{Plan, Target};
use super::{Selection, select};
use crate::catalog::Catalog;
use crate::history::Histories;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caveat {
    Lowered,
    High,
    Withheld,
    UnknownRules,
    Newer,
    /// Only Kvorum 0.4 records it.
    Copy,
    Unproven,
    Clock,
    Fenced,
    OldStore,
    UnknownLimits,
    UnreadableRules,
}

pub(crate) const SKIPPED_WITHHELD: &str = "objects that the store withholds were skipped, so it may have newer data, \
    or newer authentication, users or roles; check them before clients can connect. `kvorumctl backup list` names the objects";

/// Each with its code, which restored clusters store, and its text.
const ALL: &[(Caveat, &str, &str)] = &[
    (
        Caveat::Fenced,
        "fenced",
        "the snapshot was taken behind the fence of a switch, so it lacks later writes to the new cluster; if you need \
         them, restore a backup of that cluster instead",
    ),
    (
        Caveat::Lowered,
        "lowered",
        "revisions of more than 14 digits were lowered, so fencing tokens have fallen; restart every client, and reset \
         the revisions that other systems have stored. Then save a backup, so that later restores stay low",
    ),
    (Caveat::Withheld, "withheld", SKIPPED_WITHHELD),
    (
        Caveat::UnknownRules,
        "unknown-rules",
        "the store does not record whether authentication, users or roles changed after the newest readable backup, and \
         the restored data has those of that backup; check them before clients can connect",
    ),
    (
        Caveat::Newer,
        "newer",
        "the store has newer data of this cluster than the schedule's, such as a manual backup; to get it, restore that \
         backup by name. `kvorumctl backup list` and `kubectl get kvorumbackups` show it",
    ),
    (
        Caveat::Copy,
        "copy",
        "the latest point is from a cluster that took its data from another and shares no backup schedule with it, so \
         it may be a copy; if so, select the original with --history. `kvorumctl backup list` shows both",
    ),
    (
        Caveat::Unproven,
        "unproven",
        "the latest point was saved with another digest key than earlier backups, so it could not be compared with them; \
         if the cluster was rolled back at that time, select the earlier history with --history",
    ),
    (
        Caveat::Clock,
        "clock",
        "the data has a later time than this machine's clock, so the revision was raised further than usual; correct \
         the wrong clock, and pass --above-revision to the next restore if no backup is taken before it",
    ),
    (
        Caveat::High,
        "high",
        "the revision has more than 14 digits, which clients with lua-cjson, such as APISIX, round; if you have such \
         clients, restore again with --lower-revisions, or with spec.recovery.restore.lowerRevisions",
    ),
    (
        Caveat::OldStore,
        "old-store",
        "if Kvorum 0.4 has restored from this store before, that cluster's clients have seen higher revisions; \
         restart them and reset their fencing tokens, or restore into a new cluster with --above-revision=100000000000000",
    ),
    (
        Caveat::UnknownLimits,
        "unknown-limits",
        "tenant limits are unknown, because the backup does not record them; if the source had tenants, set them with \
         `kvorumctl tenant set` or in spec.tenants",
    ),
    (
        Caveat::UnreadableRules,
        "unreadable-rules",
        "tenant limits may be out of date, because the store's newest record of them is damaged, withheld or encrypted to \
         another key; check them with `kvorumctl tenant list`",
    ),
];

impl Caveat {
    pub(super) fn code(self) -> String {
        ALL.iter().filter(|(caveat, ..)| *caveat == self).map(|(_, code, _)| *code).collect()
    }
}

/// Returns the texts for these codes, the most important first.
pub(super) fn describe(codes: &[String]) -> Vec<String> {
    let found = ALL.iter().filter(|(_, code, _)| codes.iter().any(|other| other == code));
    let relatives = codes.iter().filter_map(|code| super::relatives::describe(code));
    let mut texts = found.map(|(.., text)| (*text).to_owned());
    texts.next().into_iter().chain(relatives).chain(texts).collect()
}

pub(crate) fn find(catalog: &Catalog, selection: &Selection, plan: &Plan) -> Vec<Caveat> {
    let histories = Histories::of(catalog);
    let Some(history) = histories.get(&plan.base.info.history) else { return Vec::new() };
    let is_unrecorded =
        !plan.segments.is_empty() && catalog.chain(&plan.chain).is_some_and(|chain| chain.auth.is_empty());
    let rules =
        (is_unrecorded || select::may_have_unreadable_end(catalog, history)).then_some(Caveat::UnknownRules);
    let newer = skips_newer(&histories, selection, plan).then_some(Caveat::Newer);
    // A history beside a schedule only pins what the schedule selects, as the operator does after a verification.
    let is_latest = matches!(selection, Selection { backup: None, target: Target::Latest, .. })
        && (selection.history.is_none() || selection.schedule.is_some());
    let is_unproven = is_latest && history.backups.iter().any(|backup| backup.manifest.digest_key_changed);
    [rules, newer, is_unproven.then_some(Caveat::Unproven)].into_iter().flatten().collect()
}

/// A schedule selects no manual backup, because one is often taken between a mistake and its restore.
fn skips_newer(histories: &Histories<'_>, selection: &Selection, plan: &Plan) -> bool {
    let Selection { backup: None, schedule: Some(_), target: Target::Latest, .. } = selection else {
        return false;
    };
    plan.seen_revision > plan.revision || !histories.succession().is_last(&plan.base.info.history)
}
