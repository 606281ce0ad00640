use kvorum_core::types::{LogIndex, MemberId};

use super::*;
use crate::effective::EffectiveSpec;
use crate::observed::{Response, RunningStatus};

/// Three healthy members that accept membership changes only from the operator, over several reconciles.
struct Fixture {
    observed: Observed,
    status: RecoveryStatus,
    step: Step,
    refused: bool,
}

impl Fixture {
    fn new() -> Fixture {
        let mut observed = crate::report::tests::look(&[]);
        for member in 1..=3_u32 {
            let guard = Guard { member: MemberId(member.into()), managed: true, synced: true };
            observed.state_mut(&observed.member_name(member - 1)).guard = Some(guard);
        }
        let mut fixture =
            Fixture { observed, status: RecoveryStatus::default(), step: Step::Nothing, refused: false };
        fixture.set_index(7);
        fixture
    }

    /// Returns a cluster whose membership is recorded as managed.
    fn recorded() -> Fixture {
        let mut fixture = Fixture::new();
        fixture.reconcile();
        fixture.reconcile();
        fixture
    }

    fn lists(&mut self) -> impl Iterator<Item = &mut crate::observed::MemberList> {
        self.observed.responses_mut().filter_map(|(_, response)| match response {
            Response::Running(RunningStatus { list, .. }) => list.as_mut(),
            _ => None,
        })
    }

    fn set_index(&mut self, index: u64) {
        self.lists().for_each(|list| list.seen = Some(LogIndex(index)));
    }

    fn guards(&mut self) -> impl Iterator<Item = &mut Guard> {
        self.observed.states_mut().filter_map(|state| state.guard.as_mut())
    }

    /// Runs one reconcile, and returns the membership that it recorded.
    fn reconcile(&mut self) -> RecordedMembership {
        self.observed.now += jiff::SignedDuration::from_secs(1);
        let effective = EffectiveSpec::of(&self.observed);
        let membership = Membership::of(&self.observed).expect("the cluster has a quorum");
        record(&effective, &membership, &self.step, self.refused, &mut self.status);
        self.status.membership.clone().expect("it is recorded")
    }

    fn reconcile_without_quorum(&mut self) -> RecordedMembership {
        let effective = EffectiveSpec::of(&self.observed);
        withdraw_proof(&effective, &mut self.status);
        self.status.membership.clone().expect("it was recorded")
    }
}

#[test]
fn membership_is_managed_one_reconcile_after_all_voters_report_it() {
    let mut fixture = Fixture::new();
    let first = fixture.reconcile();
    assert!(!first.managed && !first.changing && !first.unsynced);
    assert_eq!((first.index, first.voters.len()), (7, 3));
    let since = fixture.status.managed_since.clone();
    assert!(since.is_some());
    assert!(fixture.reconcile().managed);
    // A steady cluster writes nothing.
    let before = fixture.status.clone();
    fixture.reconcile();
    assert_eq!(fixture.status, before);
    assert_eq!(fixture.status.managed_since, since);
}

/// The observation before a sync of owned resources is such a case.
#[test]
fn an_observation_counts_even_if_its_status_is_not_published() {
    let mut fixture = Fixture::new();
    let effective = EffectiveSpec::of(&fixture.observed);
    let mut status = None;
    record_guard(&effective, &fixture.observed, &mut status);
    fixture.status = status.expect("all members report a managed membership");
    assert!(fixture.reconcile().managed, "the list comes from a later observation");
    fixture.guards().next().expect("there is one").managed = false;
    let mut status = Some(fixture.status.clone());
    record_guard(&effective, &fixture.observed, &mut status);
    fixture.status = status.expect("the status was set before");
    fixture.guards().for_each(|guard| guard.managed = true);
    assert!(!fixture.reconcile().managed, "one member accepted changes from other clients");
}

#[test]
fn one_member_with_open_membership_withdraws_the_proof() {
    let mut fixture = Fixture::recorded();
    fixture.guards().next().expect("there is one").managed = false;
    assert!(!fixture.reconcile().managed);
    assert_eq!(fixture.status.managed_since, None);
    // Once all members report it again, the proof needs a later member list.
    fixture.guards().for_each(|guard| guard.managed = true);
    assert!(!fixture.reconcile().managed);
    assert!(fixture.reconcile().managed);
}

#[test]
fn a_silent_member_prevents_the_proof_but_does_not_withdraw_it() {
    let mut fixture = Fixture::new();
    let silent = fixture.observed.member_name(0);
    let guard = fixture.observed.state_mut(&silent).guard.take();
    assert!(!fixture.reconcile().managed && fixture.status.managed_since.is_none());
    fixture.observed.state_mut(&silent).guard = guard;
    fixture.reconcile();
    assert!(fixture.reconcile().managed);
    // A silent member runs in the Pod that reported, or in one that the operator has created since.
    fixture.observed.clear_states();
    assert!(fixture.reconcile().managed);
}

#[test]
fn a_spec_that_opens_the_membership_withdraws_the_proof_before_any_pod_starts() {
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
        let mut fixture = Fixture::recorded();
        edit(&mut fixture.observed.spec);
        assert!(!fixture.reconcile_without_quorum().managed && fixture.status.managed_since.is_none());
        let mut fixture = Fixture::recorded();
        edit(&mut fixture.observed.spec);
        // All members still report a managed membership.
        assert!(!fixture.reconcile().managed && fixture.status.managed_since.is_none());
        fixture.observed.spec = KvorumClusterSpec::default();
        assert!(!fixture.reconcile().managed);
        assert!(fixture.reconcile().managed);
    }
    let mut fixture = Fixture::recorded();
    fixture.observed.spec.pod.extra_args = argument("--log-level=debug");
    assert!(fixture.reconcile_without_quorum().managed && fixture.reconcile().managed);
}

#[test]
fn an_unmanaged_member_withdraws_the_proof() {
    let mut fixture = Fixture::recorded();
    let unmanaged = Listed {
        id: MemberId(0xf0),
        name: "stranger".into(),
        peer_urls: vec!["http://10.0.0.9:2380".into()],
        learner: false,
    };
    fixture.lists().for_each(|list| list.members.push(unmanaged.clone()));
    assert!(!fixture.reconcile().managed);
}

#[test]
fn a_change_stays_open_until_the_index_moves_or_the_servers_refuse_it() {
    let with_open_change = || {
        let mut fixture = Fixture::recorded();
        let member = MemberName::new("db", 3);
        fixture.step = Step::AddLearner { member, peer_url: "http://db-3:2380".into() };
        assert!(fixture.reconcile().changing);
        fixture.step = Step::Nothing;
        fixture
    };
    // The spec was reverted, or another step came first. The request may still take effect.
    let mut fixture = with_open_change();
    assert!(fixture.reconcile().changing && fixture.reconcile().changing);
    fixture.set_index(8);
    assert!(!fixture.reconcile().changing);
    let mut fixture = with_open_change();
    fixture.refused = true;
    assert!(!fixture.reconcile().changing);
    fixture.refused = false;
    assert!(!fixture.reconcile().changing);
    // The next change is open although the index has moved.
    let mut fixture = with_open_change();
    fixture.step = Step::Promote { member: MemberName::new("db", 3), id: MemberId(9) };
    fixture.set_index(8);
    assert!(fixture.reconcile().changing);
    // A change that was open when the quorum was lost stays open.
    let mut fixture = with_open_change();
    assert!(fixture.reconcile_without_quorum().changing);
}

#[test]
fn a_member_list_without_an_index_clears_the_record() {
    let mut fixture = Fixture::recorded();
    fixture.lists().for_each(|list| list.seen = None);
    let effective = EffectiveSpec::of(&fixture.observed);
    let membership = Membership::of(&fixture.observed).expect("the cluster has a quorum");
    record(&effective, &membership, &Step::Nothing, false, &mut fixture.status);
    assert_eq!(fixture.status.membership, None);
}

#[test]
fn unsynced_stays_set_until_all_voters_report_that_they_sync() {
    let mut fixture = Fixture::recorded();
    fixture.guards().next().expect("there is one").synced = false;
    assert!(fixture.reconcile().unsynced);
    let members = fixture.observed.members.clone();
    fixture.observed.clear_states();
    assert!(fixture.reconcile().unsynced, "no member has reported that it syncs again");
    fixture.observed.members = members;
    fixture.guards().for_each(|guard| guard.synced = true);
    assert!(!fixture.reconcile().unsynced);
    fixture.observed.spec.pod.extra_args = vec!["--unsafe-no-fsync".into()];
    assert!(fixture.reconcile().unsynced, "the next Pod will skip fsync");
}
