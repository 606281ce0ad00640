//! Decides what a starting member does, from its identity files and `--initial-cluster-state`. Does no I/O.

use kvorum_core::membership::Member;
use kvorum_core::types::MemberId;

use super::first_start::ClusterState;
use super::identity::{Document, Identity, Owner, Plan, Stage};

/// What to do first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StartAction {
    /// This member belongs to a cluster; the flags are ignored.
    Start(Identity),
    /// Create a cluster, resuming an earlier attempt if it had the same plan.
    Bootstrap,
    /// Resume an interrupted bootstrap despite `existing`, because the peers may have just completed it.
    Finish { me: MemberId, plan: Plan },
    /// Join, going on where an earlier start left off, or from an empty disk (None).
    Join(Option<Document>),
    /// Start for the first time after a snapshot restore; the flags are ignored.
    Restore { document: Document, members: Vec<Member> },
    /// Do not start: files are missing or belong to different members.
    Quarantine(String),
}

/// Chooses the action. The flags are ignored if the member has started before.
pub(super) fn choose_action(
    document: Option<&Document>,
    owner: Option<&Owner>,
    state: ClusterState,
) -> StartAction {
    match (document, owner) {
        (None, Some(owner)) => StartAction::Quarantine(format!(
            "the WAL belongs to member {}, but identity.json is missing, so the data directory was lost. \
             Remove the member and add it again with empty directories",
            owner.member
        )),
        (Some(document), owner) => match document.identity() {
            Some(identity) => match owner {
                Some(owner) if *owner == document.owner() => match &document.withdrawn {
                    Some(reason) => StartAction::Quarantine(reason.clone()),
                    None => StartAction::Start(identity),
                },
                Some(owner) => StartAction::Quarantine(format!(
                    "the data directory belongs to member {}, but the WAL belongs to member {}; check \
                     --data-dir and --wal-dir",
                    document.me, owner.member
                )),
                None => StartAction::Quarantine(format!(
                    "member {} has started before, but its WAL is missing. If the WAL is in another \
                     directory, set --wal-dir. Otherwise remove the member and add it again with empty \
                     directories",
                    document.me
                )),
            },
            None => resume(document, owner, state),
        },
        (None, None) => match state {
            ClusterState::New => StartAction::Bootstrap,
            ClusterState::Existing => StartAction::Join(None),
        },
    }
}

/// Nothing has started on this disk.
fn resume(document: &Document, owner: Option<&Owner>, state: ClusterState) -> StartAction {
    match (&document.stage, state) {
        (Stage::Restored { .. }, _) if owner.is_some_and(|owner| *owner != document.owner()) => {
            let reason = "the data directory was restored from a snapshot, but the WAL is from before the restore; \
                          use an empty --wal-dir";
            StartAction::Quarantine(reason.to_owned())
        }
        (Stage::Restored { members }, _) => {
            StartAction::Restore { document: document.clone(), members: members.clone() }
        }
        (Stage::Discovering { .. } | Stage::Founding { .. }, ClusterState::New) => StartAction::Bootstrap,
        // Nobody has met this disk, so no cluster was formed with it.
        (Stage::Discovering { .. }, ClusterState::Existing) => StartAction::Join(None),
        (Stage::Founding { plan }, ClusterState::Existing) => {
            StartAction::Finish { me: document.me, plan: plan.clone() }
        }
        // The cluster listed this member; that does not depend on the flags.
        (Stage::Joining | Stage::Member { .. }, _) => StartAction::Join(Some(document.clone())),
    }
}

#[cfg(test)]
mod tests {
    use super::super::identity::Nonce;
    use super::super::initial_cluster::InitialCluster;
    use super::*;
    use kvorum_core::recovery::Epoch;
    use kvorum_core::types::ClusterId;

    fn plan(token: &str) -> Plan {
        Plan::new(&InitialCluster::parse("a=http://h:1,b=http://h:2").expect("right"), token)
    }

    fn founding(token: &str) -> Document {
        let plan = plan(token);
        let me = plan.members[0].id;
        Document::founding(plan, me, "a".to_owned(), Nonce(1))
    }

    #[test]
    fn an_empty_disk_does_what_the_flags_say() {
        assert_eq!(choose_action(None, None, ClusterState::New), StartAction::Bootstrap);
        assert_eq!(choose_action(None, None, ClusterState::Existing), StartAction::Join(None));
    }

    #[test]
    fn a_member_starts_whatever_the_flags_say() {
        let member = founding("t").settled(None);
        for state in [ClusterState::New, ClusterState::Existing] {
            let begun = choose_action(Some(&member), Some(&member.owner()), state);
            assert!(matches!(begun, StartAction::Start(_)), "{begun:?}");
        }
    }

    #[test]
    fn data_that_were_found_to_differ_are_never_served_again() {
        let reason = "this member's data differs".to_owned();
        let member = Document { withdrawn: Some(reason.clone()), ..founding("t").settled(None) };
        for state in [ClusterState::New, ClusterState::Existing] {
            assert_eq!(
                choose_action(Some(&member), Some(&member.owner()), state),
                StartAction::Quarantine(reason.clone())
            );
        }
    }

    #[test]
    fn founding_goes_on_whatever_the_flags_say_once_others_can_have_met_this_disk() {
        let same = founding("t");
        let discovering = Document::discovering("u".to_owned(), MemberId(2), "a".to_owned(), Nonce(3));
        for begun in [&same, &discovering] {
            assert_eq!(choose_action(Some(begun), None, ClusterState::New), StartAction::Bootstrap);
        }
        assert_eq!(choose_action(Some(&discovering), None, ClusterState::Existing), StartAction::Join(None));
        let finish = StartAction::Finish { me: same.me, plan: plan("t") };
        assert_eq!(choose_action(Some(&same), None, ClusterState::Existing), finish);
        // It crashed after it made the log its own and before it belonged to the cluster.
        let begun = choose_action(Some(&same), Some(&same.owner()), ClusterState::New);
        assert_eq!(begun, StartAction::Bootstrap);
    }

    #[test]
    fn joining_goes_on() {
        let joining =
            Document::joining(ClusterId(1), Epoch::default(), MemberId(2), "a".to_owned(), Nonce(3));
        for state in [ClusterState::New, ClusterState::Existing] {
            assert_eq!(choose_action(Some(&joining), None, state), StartAction::Join(Some(joining.clone())));
        }
    }

    #[test]
    fn parts_of_a_disk_are_no_disk() {
        let member = founding("t").settled(None);
        let other = Owner { member: MemberId(9), nonce: Nonce(9) };
        let restored = Document { stage: Stage::Restored { members: Vec::new() }, ..member.clone() };
        for (document, owner, part) in [
            (Some(&restored), Some(&other), "the WAL is from before the restore"),
            (None, Some(&other), "the data directory was lost"),
            (Some(&member), None, "its WAL is missing"),
            (Some(&member), Some(&other), "but the WAL belongs to member 9"),
        ] {
            match choose_action(document, owner, ClusterState::New) {
                StartAction::Quarantine(reason) => assert!(reason.contains(part), "{reason}"),
                begun => panic!("{part}: {begun:?}"),
            }
        }
    }
}
