use kvorum_core::types::{LogIndex, MemberId};

use super::*;
use crate::effective::EffectiveSpec;
use crate::observed::{Response, RunningStatus};

/// Three members that serve and refuse changes by hand, as one pass after another sees them.
struct Story {
    observed: Observed,
    status: RecoveryStatus,
    step: Step,
    refused: bool,
}

impl Story {
    fn new() -> Story {
        let mut observed = crate::report::tests::look(&[]);
        for member in 1..=3_u32 {
            let guard = Guard { member: MemberId(member.into()), managed: true, synced: true };
            observed.state_mut(&observed.member_name(member - 1)).guard = Some(guard);
        }
        let mut story =
            Story { observed, status: RecoveryStatus::default(), step: Step::Nothing, refused: false };
        story.moved_to(7);
        story
    }

    /// A cluster of which everything is recorded.
    fn recorded() -> Story {
        let mut story = Story::new();
        story.reconcile();
        story.reconcile();
        story
    }

    fn lists(&mut self) -> impl Iterator<Item = &mut crate::observed::MemberList> {
        self.observed.responses_mut().filter_map(|(_, response)| match response {
            Response::Running(RunningStatus { list, .. }) => list.as_mut(),
            _ => None,
        })
    }

    fn moved_to(&mut self, index: u64) {
        self.lists().for_each(|list| list.seen = Some(LogIndex(index)));
    }

    fn guards(&mut self) -> impl Iterator<Item = &mut Guard> {
        self.observed.states_mut().filter_map(|state| state.guard.as_mut())
    }

    /// One pass, and what it wrote down.
    fn reconcile(&mut self) -> RecordedMembership {
        self.observed.now += jiff::SignedDuration::from_secs(1);
        let effective = EffectiveSpec::of(&self.observed);
        let membership = Membership::of(&self.observed).expect("a majority serves");
        record(&effective, &membership, &self.step, self.refused, &mut self.status);
        self.status.membership.clone().expect("it is recorded")
    }

    fn no_majority(&mut self) -> RecordedMembership {
        let effective = EffectiveSpec::of(&self.observed);
        take_back(&effective, &mut self.status);
        self.status.membership.clone().expect("it was recorded")
    }
}

#[test]
fn the_list_counts_as_managed_from_the_pass_after_all_members_were_found_to_refuse() {
    let mut story = Story::new();
    let first = story.reconcile();
    assert!(!first.managed && !first.changing && !first.unsynced);
    assert_eq!((first.index, first.voters.len()), (7, 3));
    let since = story.status.managed_since.clone();
    assert!(since.is_some());
    assert!(story.reconcile().managed);
    // A steady cluster writes nothing.
    let before = story.status.clone();
    story.reconcile();
    assert_eq!(story.status, before);
    assert_eq!(story.status.managed_since, since);
}

/// As the look before an upkeep, of which nothing is told.
#[test]
fn a_look_counts_for_the_next_also_where_no_pass_ends_between_them() {
    let mut story = Story::new();
    let effective = EffectiveSpec::of(&story.observed);
    let mut status = None;
    record_guard(&effective, &story.observed, &mut status);
    story.status = status.expect("all members refuse");
    assert!(story.reconcile().managed, "the list is of a later look");
    story.guards().next().expect("there is one").managed = false;
    let mut status = Some(story.status.clone());
    record_guard(&effective, &story.observed, &mut status);
    story.status = status.expect("it was told before");
    story.guards().for_each(|guard| guard.managed = true);
    assert!(!story.reconcile().managed, "one of them could let others in");
}

#[test]
fn one_member_that_was_started_otherwise_is_enough() {
    let mut story = Story::recorded();
    story.guards().next().expect("there is one").managed = false;
    assert!(!story.reconcile().managed);
    assert_eq!(story.status.managed_since, None);
    // Back in effect it counts anew, after a list that is later.
    story.guards().for_each(|guard| guard.managed = true);
    assert!(!story.reconcile().managed);
    assert!(story.reconcile().managed);
}

#[test]
fn whoever_does_not_tell_is_not_taken_to_refuse_but_goes_on_to() {
    let mut story = Story::new();
    let silent = story.observed.member_name(0);
    let guard = story.observed.state_mut(&silent).guard.take();
    assert!(!story.reconcile().managed && story.status.managed_since.is_none());
    story.observed.state_mut(&silent).guard = guard;
    story.reconcile();
    assert!(story.reconcile().managed);
    // It is the process that told, or one that the operator has made since.
    story.observed.clear_states();
    assert!(story.reconcile().managed);
}

#[test]
fn a_spec_that_opens_the_membership_takes_it_back_before_any_process_is_made() {
    let argument = |text: &str| vec![text.to_owned()];
    let variable =
        |name: &str| k8s_openapi::api::core::v1::EnvVar { name: name.into(), ..Default::default() };
    let edits: [&dyn Fn(&mut KvorumClusterSpec); 6] = [
        &|spec| spec.membership = MembershipMode::Open,
        &|spec| spec.pod.extra_args = argument("--kvorum-managed-membership=false"),
        &|spec| spec.pod.extra_args = argument("-kvorum-managed-membership"),
        &|spec| spec.pod.extra_args = argument("--config-file=/etc/own.yaml"),
        &|spec| spec.pod.env = vec![variable("KVORUM_MANAGED_MEMBERSHIP")],
        &|spec| spec.pod.env = vec![variable("ETCD_CONFIG_FILE")],
    ];
    for edit in edits {
        let mut story = Story::recorded();
        edit(&mut story.observed.spec);
        assert!(!story.no_majority().managed && story.status.managed_since.is_none());
        let mut story = Story::recorded();
        edit(&mut story.observed.spec);
        // All members still refuse.
        assert!(!story.reconcile().managed && story.status.managed_since.is_none());
        story.observed.spec = KvorumClusterSpec::default();
        assert!(!story.reconcile().managed);
        assert!(story.reconcile().managed);
    }
    let mut story = Story::recorded();
    story.observed.spec.pod.extra_args = argument("--log-level=debug");
    assert!(story.no_majority().managed && story.reconcile().managed);
}

#[test]
fn beside_members_that_the_operator_did_not_make_nothing_is_managed() {
    let mut story = Story::recorded();
    let stranger = Listed {
        id: MemberId(0xf0),
        name: "stranger".into(),
        peer_urls: vec!["http://10.0.0.9:2380".into()],
        learner: false,
    };
    story.lists().for_each(|list| list.members.push(stranger.clone()));
    assert!(!story.reconcile().managed);
}

#[test]
fn a_change_that_was_begun_is_open_until_the_membership_has_moved_or_it_was_refused() {
    let begun = || {
        let mut story = Story::recorded();
        let member = MemberName::new("db", 3);
        story.step = Step::AddLearner { member, peer_url: "http://db-3:2380".into() };
        assert!(story.reconcile().changing);
        story.step = Step::Nothing;
        story
    };
    // The spec was edited back, or another thing came first: the call may still take effect.
    let mut story = begun();
    assert!(story.reconcile().changing && story.reconcile().changing);
    story.moved_to(8);
    assert!(!story.reconcile().changing);
    let mut story = begun();
    story.refused = true;
    assert!(!story.reconcile().changing);
    story.refused = false;
    assert!(!story.reconcile().changing);
    // The next one counts for itself.
    let mut story = begun();
    story.step = Step::Promote { member: MemberName::new("db", 3), id: MemberId(9) };
    story.moved_to(8);
    assert!(story.reconcile().changing);
    // What was open when the majority went stays so.
    let mut story = begun();
    assert!(story.no_majority().changing);
}

#[test]
fn servers_that_do_not_tell_when_the_list_changed_leave_nothing_recorded() {
    let mut story = Story::recorded();
    story.lists().for_each(|list| list.seen = None);
    let effective = EffectiveSpec::of(&story.observed);
    let membership = Membership::of(&story.observed).expect("a majority serves");
    record(&effective, &membership, &Step::Nothing, false, &mut story.status);
    assert_eq!(story.status.membership, None);
}

#[test]
fn members_that_do_not_sync_are_noted_until_all_tell_that_they_do() {
    let mut story = Story::recorded();
    story.guards().next().expect("there is one").synced = false;
    assert!(story.reconcile().unsynced);
    let members = story.observed.members.clone();
    story.observed.clear_states();
    assert!(story.reconcile().unsynced, "nobody told that it ended");
    story.observed.members = members;
    story.guards().for_each(|guard| guard.synced = true);
    assert!(!story.reconcile().unsynced);
    story.observed.spec.pod.extra_args = vec!["--unsafe-no-fsync".into()];
    assert!(story.reconcile().unsynced, "the next process will not");
}
