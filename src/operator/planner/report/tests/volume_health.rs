//! Members with a damaged, full or copied volume, and voters that have no data yet.

use jiff::SignedDuration;
use kvorum_core::verdict::Cause;

use super::*;
use crate::observed::membership::Membership;
use crate::observed::{DataFault, Links, Measured, MemberState, Repair};
use crate::plan::owned_resources;
use crate::reason::WaitingOn;
use crate::step::{Plan, Step};

const DAMAGE: &str = "segment 7 fails its checksum";

fn name(ordinal: u32) -> MemberName {
    MemberName::new("db", ordinal)
}

/// Three members, led by db-0, which is connected to the members with these IDs.
fn cluster(silent: &[u32], linked: &[u64]) -> Observed {
    let mut observed = look(silent);
    let settings = EffectiveSpec::of(&observed).settings;
    observed.pods_mut().for_each(|(_, pod)| pod.settings = settings.clone());
    let up: std::collections::BTreeSet<_> = linked.iter().copied().map(MemberId).collect();
    observed.links = Some(Links { settled: up.clone(), up });
    observed
}

fn damage(observed: &mut Observed, ordinal: u32, stalled_seconds: u64) {
    let damage = Some(DAMAGE.to_owned());
    let stalled_for = Duration::from_secs(stalled_seconds);
    run(observed, ordinal).repair = Repair { damage, stalled_for, ..Default::default() };
}

/// Lets the member report that it runs on an intact volume, and returns that state.
fn run(observed: &mut Observed, ordinal: u32) -> &mut MemberState {
    let state = observed.state_mut(&name(ordinal));
    *state = MemberState { is_running: true, ..Default::default() };
    state
}

fn plan_of(observed: &Observed) -> Plan {
    plan(&EffectiveSpec::of(observed), observed, &[])
}

/// Publishes the status, and returns its events about single members.
fn publish(observed: &mut Observed) -> Vec<String> {
    let report = report_of(observed);
    let events = report.warnings(&observed.last_status).into_iter().map(|event| event.reason);
    let events =
        events.filter(|reason| reason.starts_with("Member") && reason != "MemberUnhealthy").collect();
    observed.last_status = report.status;
    events
}

fn plan_after_an_hour(observed: &mut Observed) -> Plan {
    publish(observed);
    observed.now += SignedDuration::from_hours(1);
    let measured = Measured { measured_for: Duration::from_secs(600), ..new_link(1, 2) };
    observed.measured = vec![measured];
    plan_of(observed)
}

fn new_link(from: u64, to: u64) -> Measured {
    Measured {
        from: MemberId(from),
        to: MemberId(to),
        round_trip: Duration::from_millis(1),
        measured_for: Duration::from_secs(2),
        clock_ahead_micros: 0,
        clock_error: Duration::ZERO,
    }
}

fn message(observed: &Observed, kind: ConditionType) -> String {
    report_of(observed).status.conditions.into_iter().find(|found| found.kind == kind).unwrap().message
}

#[test]
fn each_repair_causes_one_event() {
    let mut observed = cluster(&[], &[2, 3]);
    damage(&mut observed, 2, 1);
    assert_condition(
        &report_of(&observed),
        ConditionType::Degraded,
        ConditionStatus::True,
        ConditionReason::MemberCorrupt,
    );
    publish(&mut observed);
    assert_eq!(observed.last_status.members[2].damage.as_deref(), Some(DAMAGE));
    // The member misses a response, repairs again, and restarts.
    for (repairs, expected) in
        [(Some(1), 1), (Some(1), 0), (None, 0), (Some(1), 0), (Some(2), 1), (Some(0), 0), (Some(1), 1)]
    {
        observed.clear_states();
        if let Some(count) = repairs {
            run(&mut observed, 2).repair =
                Repair { count, last_repaired: DAMAGE.to_owned(), ..Default::default() };
        }
        assert_eq!(publish(&mut observed), vec!["MemberRepaired"; expected], "{repairs:?}");
    }
    assert_condition(
        &report_of(&observed),
        ConditionType::Ready,
        ConditionStatus::True,
        ConditionReason::AsSpecified,
    );
}

#[test]
fn a_member_that_has_stepped_aside_is_reported_and_not_replaced() {
    assert_eq!(plan_after_an_hour(&mut cluster(&[2], &[2])).step.to_string(), "start db-3");

    let mut observed = cluster(&[2], &[2]);
    run(&mut observed, 2).verdict = Cause::VolumeFull.into();
    assert_eq!(publish(&mut observed), ["MemberSteppedAside"]);
    let plan = plan_after_an_hour(&mut observed);
    assert_eq!((plan.step, plan.waiting_on), (Step::Nothing, Some(WaitingOn::FreeSpace { member: name(2) })));
    assert!(message(&observed, ConditionType::Degraded).contains("db-2 has stepped aside"));

    let mut returned = Observed { last_status: observed.last_status, ..cluster(&[], &[2, 3]) };
    run(&mut returned, 2);
    assert_eq!(publish(&mut returned), ["MemberReturned"]);
    assert!(publish(&mut returned).is_empty());
}

#[test]
fn a_member_whose_disk_hangs_is_named_and_replaced_even_if_it_responds_to_pings() {
    for linked in [&[2][..], &[2, 3]] {
        let mut observed = cluster(&[2], linked);
        let state = run(&mut observed, 2);
        state.verdict = Cause::WalStalled.into();
        state.blocked = Some("it has stalled".into());
        assert_eq!(plan_of(&observed).step, Step::Nothing);
        assert_eq!(plan_after_an_hour(&mut observed).step.to_string(), "start db-3");
        assert!(message(&observed, ConditionType::Degraded).contains("db-2 cannot serve: it has stalled"));
    }
}

#[test]
fn a_damaged_member_is_replaced_only_if_its_repair_has_stalled() {
    let mut observed = cluster(&[2], &[2]);
    damage(&mut observed, 2, 299);
    let plan = plan_after_an_hour(&mut observed);
    assert_eq!((plan.step, plan.waiting_on), (Step::Nothing, Some(WaitingOn::Repair { member: name(2) })));

    damage(&mut observed, 2, 300);
    assert_eq!(plan_of(&observed).step, Step::Remove { member: name(2), id: MemberId(3) });
    let obstacles: [fn(&mut Observed); 4] = [
        |observed| observed.spec.replacement.enabled = false,
        |observed| observed.measured.push(new_link(3, 1)),
        |observed| (0..2).for_each(|ordinal| damage(observed, ordinal, 300)),
        |observed| {
            observed.compared = Some(Compared { agreement: Agreement::NoMajority, detail: String::new() })
        },
    ];
    for (index, obstacle) in obstacles.iter().enumerate() {
        let mut observed = observed.clone();
        obstacle(&mut observed);
        assert_eq!(plan_of(&observed).step, Step::Nothing, "obstacle {index}");
    }
}

#[test]
fn a_stalled_member_that_serves_leaves_the_service_first() {
    let mut observed = cluster(&[], &[2, 3]);
    let before = owned_resources(&EffectiveSpec::of(&observed), &observed);
    damage(&mut observed, 2, 300);
    assert_eq!(plan_of(&observed).waiting_on, Some(WaitingOn::EndpointRemoval { members: vec![name(2)] }));
    assert_ne!(owned_resources(&EffectiveSpec::of(&observed), &observed), before);
    observed.pod_mut(&name(2)).unwrap().ready = false;
    assert_eq!(plan_of(&observed).step, Step::Remove { member: name(2), id: MemberId(3) });
}

#[test]
fn a_damaged_member_does_not_become_leader_and_keeps_its_intact_peers() {
    let mut observed = cluster(&[], &[2, 3]);
    let successor = |observed: &Observed| Some(Membership::of(observed)?.transfer_target(&[])?.name.clone());
    assert_eq!(successor(&observed), Some(name(1)));
    damage(&mut observed, 1, 0);
    assert_eq!(successor(&observed), Some(name(2)));
    run(&mut observed, 2).verdict = Cause::VolumeFull.into();
    assert_eq!(successor(&observed), None);

    observed.clear_states();
    observed.spec.snapshot_count += 1;
    assert_eq!(plan_of(&observed).step, Step::Stop { member: name(1), basis: crate::step::Basis::Spare });
    damage(&mut observed, 2, 0);
    assert_eq!(plan_of(&observed).waiting_on, Some(WaitingOn::Repair { member: name(2) }));
}

#[test]
fn a_copied_volume_is_replaced_only_on_request() {
    let mut observed = cluster(&[2], &[2]);
    let copied = Response::Unusable {
        fault: DataFault::Copied,
        detail: "its original runs".to_owned(),
        position: None,
    };
    observed.set_response(name(2), copied.clone());
    assert_eq!(plan_after_an_hour(&mut observed).step, Step::Nothing);
    assert!(message(&observed, ConditionType::Degraded).contains("the volume of db-2 is a copy"));
    assert!(report_of(&observed).status.manual_action.unwrap().ends_with("kvorum.dev/replace=db-2"));
    observed.replace_annotation = Some("db-2".to_owned());
    observed.pod_mut(&name(2)).unwrap().ready = false;
    assert_eq!(plan_of(&observed).step, Step::Remove { member: name(2), id: MemberId(3) });

    // Copies of all volumes are not lost data.
    let mut observed = cluster(&[0, 1, 2], &[]);
    (0..3).for_each(|ordinal| observed.set_response(name(ordinal), copied.clone()));
    assert_eq!(plan_after_an_hour(&mut observed).step, Step::Nothing);
    assert_condition(
        &report_of(&observed),
        ConditionType::DataLost,
        ConditionStatus::False,
        ConditionReason::Settled,
    );
    assert!(message(&observed, ConditionType::Degraded).contains("the volume of db-0 is a copy"));
}

#[test]
fn a_volume_with_writes_that_the_cluster_has_lost_is_kept() {
    let mut observed = cluster(&[2], &[2]);
    observed.set_response(
        name(2),
        Response::Unusable { fault: DataFault::Diverged, detail: "why".to_owned(), position: None },
    );
    assert_eq!(plan_after_an_hour(&mut observed).step, Step::Nothing);
    assert!(message(&observed, ConditionType::Degraded).contains("keeps the volume of db-2: why"));
    assert!(report_of(&observed).status.manual_action.unwrap().contains("save the writes"));
}

#[test]
fn a_voter_without_data_is_shown_and_does_not_count() {
    let mut observed = cluster(&[2], &[2, 3, 9]);
    for (_, response) in observed.responses_mut() {
        let Response::Running(RunningStatus { list: Some(list), .. }) = response else { continue };
        list.members[2].name.clear();
        let peer_urls = vec!["http://new:2380".to_owned()];
        list.members.push(Listed { id: MemberId(9), name: String::new(), peer_urls, learner: false });
    }
    assert_eq!(message(&observed, ConditionType::Available), "2 of 4 voters are healthy");
    assert!(message(&observed, ConditionType::MembershipDrift).contains("9 (http://new:2380, no vote yet)"));
    // `votePending` stays while there is no leader.
    let leaderless = Observed { last_status: report_of(&observed).status, ..cluster(&[0, 2], &[]) };
    let pending: Vec<_> =
        report_of(&leaderless).status.members.iter().map(|member| member.vote_pending).collect();
    assert_eq!(pending, [false, false, true]);
}
