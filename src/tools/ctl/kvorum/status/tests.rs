//! Summaries of surveys that are hard to cause on real members. `tests/ctl/status.rs` covers the rest.

use kvorum_client::{Link, Measured, MemberState, RepairState, ServerState};
use kvorum_core::space::{Forecast, Limit, Usage};
use kvorum_core::verdict::{Cause, Verdict};
use kvorum_proto::etcdserverpb as pb;

use super::summary::{Phase, State, Summary};
use super::survey::{Probe, Survey};
use super::view;
use crate::base::diagnosis::REFUSED;

const NOW: &str = "2026-03-01T12:00:00Z";

/// Three healthy members, of which the first leads.
fn survey() -> Survey {
    let url = |id: u64| format!("http://m{id}:2379");
    let member = |id| pb::Member {
        id,
        name: format!("m{id}"),
        client_ur_ls: vec![url(id)],
        peer_ur_ls: vec![format!("http://m{id}:2380")],
        ..Default::default()
    };
    let probe = |id| Probe {
        url: url(id),
        is_given: id == 1,
        state: Some(MemberState {
            version: "1.2.3".into(),
            state: ServerState::Voter,
            verdict: Some(Verdict::default()),
            ..Default::default()
        }),
        status: Some(pb::StatusResponse {
            header: Some(pb::ResponseHeader { cluster_id: 0xc, member_id: id, ..Default::default() }),
            leader: 1,
            raft_applied_index: 5000 - id,
            db_size_in_use: 512 << 20,
            db_size_quota: 2 << 30,
            ..Default::default()
        }),
        read: Some(Ok(())),
        auth_enabled: Some(false),
        ..Probe::default()
    };
    let (probes, list) = ([1, 2, 3].map(probe).into(), Some([1, 2, 3].map(member).into()));
    Survey { probes, list, cluster_id: Some("c".into()), login_error: None }
}

fn summarize(change: impl FnOnce(&mut Survey)) -> Summary {
    let mut survey = survey();
    change(&mut survey);
    Summary::new(&survey, NOW.parse().unwrap())
}

fn status(survey: &mut Survey, member: usize) -> &mut pb::StatusResponse {
    survey.probes[member].status.as_mut().unwrap()
}

fn screen(summary: &Summary) -> String {
    console::strip_ansi_codes(&view::render(summary, NOW.parse().unwrap(), 100)).into_owned()
}

#[test]
fn a_healthy_cluster_needs_no_action() {
    let expected = "\
Cluster c: Running, 3/3 members ready, Kvorum 1.2.3

Endpoint   http://m1:2379
Storage    [#####...............] 512.00 MiB of 2.00 GiB quota (25%)
Alarms     none
TLS        off
Auth       off

MEMBER  ID  ROLE      STATE    LAG  SIZE        ENDPOINT
m1      1   leader    in sync  0    512.00 MiB  http://m1:2379
m2      2   follower  in sync  1    512.00 MiB  http://m2:2379
m3      3   follower  in sync  2    512.00 MiB  http://m3:2379

No action needed.";
    assert_eq!(screen(&summarize(|_| {})), expected);
}

#[test]
fn a_narrow_terminal_loses_the_ids_and_then_the_endpoints() {
    for (width, expected) in [(62, [true, true]), (61, [false, true]), (57, [false, false])] {
        let text = view::render(&summarize(|_| {}), NOW.parse().unwrap(), width);
        assert_eq!(["ID", "ENDPOINT"].map(|column| text.contains(column)), expected, "{text}");
    }
}

#[test]
fn a_lagging_member_degrades_the_cluster() {
    let summary = summarize(|survey| status(survey, 2).raft_applied_index = 10);
    assert_eq!((summary.phase, summary.members[2].state), (Phase::Degraded, State::CatchingUp));
}

#[test]
fn a_member_that_only_this_client_cannot_reach_is_not_down() {
    let summary = summarize(|survey| {
        survey.probes[2] = Probe { url: survey.probes[2].url.clone(), ..survey.probes[0].clone() };
        survey.probes[2].is_given = false;
        survey.probes[0].state.as_mut().unwrap().links =
            vec![Link { member: "3".into(), up: true, ..Link::default() }];
    });
    assert_eq!(
        (summary.phase, summary.members[2].state, summary.action),
        (Phase::Running, State::SeenByPeers, None)
    );
    assert_eq!(summary.warnings, ["m3: http://m3:2379 leads to another member"]);
}

#[test]
fn a_process_without_an_id_is_not_called_another_member() {
    let summary = summarize(|survey| {
        (survey.probes[2].status, survey.probes[2].read) = (None, None);
        let state = survey.probes[2].state.as_mut().unwrap();
        state.state = ServerState::Safe;
        state.verdict = Some(Cause::DataCorrupt.into());
    });
    assert!(summary.warnings[0].starts_with("m3: http://m3:2379 is not serving"), "{summary:?}");
    assert_eq!(summary.members[2].state, State::Unhealthy);
}

#[test]
fn a_member_that_waits_to_convert_is_not_to_be_replaced() {
    let summary = summarize(|survey| {
        (survey.probes[2].status, survey.probes[2].read) = (None, None);
        let state = survey.probes[2].state.as_mut().unwrap();
        state.state = ServerState::Starting;
        state.verdict = Some(Cause::Starting.into());
    });
    assert!(summary.action.unwrap().starts_with("Keep m3 running."));
}

fn refusing(url: &str) -> Probe {
    Probe { url: url.into(), is_given: true, problem: Some(REFUSED.into()), ..Probe::default() }
}

#[test]
fn an_endpoint_without_a_scheme_gets_one_warning() {
    let summary = summarize(|survey| survey.probes[2] = refusing("m3:2379"));
    assert_eq!(summary.warnings, [format!("m3: m3:2379 {REFUSED}")]);
}

#[test]
fn a_recovered_cluster_neither_starts_nor_blames_an_unknown_endpoint() {
    for is_recovered in [false, true] {
        let summary = summarize(|survey| {
            for probe in survey.probes.iter_mut().filter(|_| is_recovered) {
                probe.state.as_mut().unwrap().position.epoch = "1-7f3c".parse().unwrap();
            }
            survey.probes.push(refusing("m4:2379"));
        });
        let expected = match is_recovered {
            true => "refuses connections, and no member advertises it; correct or remove the endpoint",
            false => REFUSED,
        };
        assert_eq!(summary.warnings, [format!("m4:2379 {expected}")]);
    }
}

#[test]
fn lag_is_counted_from_the_leader_if_that_responds() {
    let lags = |change: fn(&mut Survey)| {
        let summary = summarize(|survey| {
            status(survey, 1).raft_applied_index = 5010;
            change(survey);
        });
        Vec::from_iter(summary.members.iter().map(|member| member.lag))
    };
    assert_eq!(lags(|_| {}), [Some(0), Some(0), Some(2)]);
    assert_eq!(lags(|survey| survey.probes[0] = refusing("http://m1:2379")), [None, Some(0), Some(13)]);
}

#[test]
fn a_space_alarm_needs_only_a_disarm_once_every_limit_has_space() {
    let action = |change: fn(&mut Survey)| {
        let summary = summarize(|survey| {
            status(survey, 0).errors = vec!["memberID:3 alarm:NOSPACE ".into()];
            change(survey);
        });
        summary.action.unwrap()
    };
    assert!(
        action(|_| {})
            .starts_with("There is free space. To allow writes again, run `kvorumctl alarm disarm`")
    );
    let still_full: [fn(&mut Survey); 3] = [
        |survey| status(survey, 2).db_size_in_use = 1900 << 20,
        |survey| survey.probes[2] = refusing("http://m3:2379"),
        |survey| {
            survey.probes[2].state.as_mut().unwrap().limits = vec![Usage {
                limit: Limit::Disk,
                limit_bytes: 100,
                used_bytes: 90,
                history_bytes: 0,
                forecast: Forecast::Unknown,
            }];
        },
    ];
    for change in still_full {
        assert!(action(change).starts_with("Free space, then run `kvorumctl alarm disarm`"));
    }
}

#[test]
fn a_full_volume_is_no_reason_to_delete_keys() {
    for stepped_aside in [false, true] {
        let summary = summarize(|survey| {
            let state = survey.probes[2].state.as_mut().unwrap();
            state.stepped_aside = stepped_aside;
            state.verdict = Some(Verdict::default().with(Cause::VolumeFull, stepped_aside));
            state.limits = vec![Usage {
                limit: Limit::Disk,
                limit_bytes: 100,
                used_bytes: 99,
                history_bytes: 0,
                forecast: Forecast::Unknown,
            }];
        });
        assert!(matches!(&summary.warnings[..], [warning] if !warning.contains("delete")), "{summary:?}");
    }
}

#[test]
fn a_voter_that_is_aside_for_memory_needs_only_a_restart() {
    let warnings = |is_aside| {
        let summary = summarize(|survey| {
            survey.probes[0].metrics = "kvorum_memory_limit_bytes 1073741824\n".into();
            survey.probes[2].metrics =
                "kvorum_memory_limit_bytes 67108864\nkvorum_tenant_used_ratio 0.9\n".into();
            status(survey, 2).db_size_in_use = 2 << 30;
            let state = survey.probes[2].state.as_mut().unwrap();
            state.verdict = Some(Verdict::default().with(Cause::MemoryFull, is_aside));
            state.limits = vec![Usage {
                limit: Limit::Memory,
                limit_bytes: 100,
                used_bytes: 200,
                history_bytes: 0,
                forecast: Forecast::Unknown,
            }];
        });
        summary.warnings
    };
    let restart = "The memory limit of m3 is 64.0 MiB, but m1 has 1.0 GiB. Restart m3 with the same.";
    assert_eq!(warnings(true), [format!("m3: {}", Cause::MemoryFull), restart.to_owned()]);
    let serving = warnings(false).join(" ");
    for expected in ["Writes stop at the quota", "200% of its index memory", "A tenant uses 90%", restart] {
        assert!(serving.contains(expected), "{serving}");
    }
}

#[test]
fn a_voter_that_is_aside_reports_no_outage_while_it_sees_the_leader() {
    for (up, phase) in [(true, Phase::Degraded), (false, Phase::Unavailable)] {
        let summary = summarize(|survey| {
            survey.probes.drain(..2);
            survey.probes[0].read = None;
            let state = survey.probes[0].state.as_mut().unwrap();
            state.verdict = Some(Verdict::default().with(Cause::MemoryFull, true));
            state.links = ["1", "2"].map(|id| Link { member: id.into(), up, ..Link::default() }).into();
        });
        assert_eq!(summary.phase, phase);
    }
}

#[test]
fn a_learner_that_is_in_sync_is_offered_for_promotion() {
    let summary = summarize(|survey| survey.list.as_mut().unwrap()[2].is_learner = true);
    assert_eq!(summary.phase, Phase::Running);
    assert!(summary.action.unwrap().ends_with("run `kvorumctl member promote 3`."));
}

#[test]
fn a_learner_that_is_down_needs_an_action() {
    let summary = summarize(|survey| {
        survey.list.as_mut().unwrap()[2].is_learner = true;
        survey.probes.pop();
    });
    assert_eq!(summary.action.unwrap(), "Start the learner m3, or run `kvorumctl member remove 3`.");
}

#[test]
fn another_cluster_does_not_count() {
    let summary = summarize(|survey| {
        status(survey, 1).header.as_mut().unwrap().cluster_id = 0xd;
        survey.probes[1].is_given = true;
    });
    assert_eq!((summary.phase, summary.members[1].state), (Phase::Degraded, State::Unreachable));
    assert!(summary.warnings.contains(&"http://m2:2379 belongs to another cluster".to_owned()));
}

#[test]
fn a_full_store_and_an_expiring_certificate_warn() {
    let summary = summarize(|survey| {
        status(survey, 0).db_size_in_use = 1900 << 20;
        survey.probes[1].metrics =
            "kvorum_tls_certificate_expiry_timestamp_seconds{file=\"a b\"} 1772625600\n".into();
    });
    assert!(
        summary.warnings[0].contains("quota") && summary.warnings[1].contains("expires in 3d"),
        "{summary:?}"
    );
    assert_eq!(summary.phase.failure(), None);
}

#[test]
fn a_corrupt_alarm_names_its_member_and_fails() {
    let summary = summarize(|survey| status(survey, 0).errors = vec!["memberID:2 alarm:CORRUPT ".into()]);
    assert!(screen(&summary).contains("Alarms     CORRUPT on m2") && summary.phase.failure().is_some());
}

#[test]
fn text_from_the_cluster_is_inert() {
    let summary = summarize(|survey| survey.list.as_mut().unwrap()[0].name = "a\x1b[2J\u{9b}2J".into());
    for text in [view::json(&summary), screen(&summary)] {
        assert!(text.contains("[2J") && !text.replace('\n', "").contains(char::is_control), "{text:?}");
    }
}

#[test]
fn an_alarm_shows_without_credentials() {
    let summary = summarize(|survey| {
        for probe in &mut survey.probes {
            (probe.status, probe.is_denied, probe.health_alarm) = (None, true, Some("NOSPACE".into()));
        }
    });
    assert_eq!(summary.phase, Phase::ReadOnly);
}

#[test]
fn a_member_that_the_leader_does_not_reach_needs_action() {
    let summary = summarize(|survey| status(survey, 2).leader = 0);
    assert!(summary.action.unwrap().starts_with("The leader does not reach m3."));
}

#[test]
fn a_damaged_member_and_past_repairs_are_shown() {
    let with_repair = |damage: &str| {
        let verdict = Verdict::default().with(Cause::Repairing, !damage.is_empty());
        let (damage, last_repaired) = (damage.to_owned(), "segment 6".to_owned());
        let repair = RepairState { damage, stalled_seconds: 4, repairs: 1, last_repaired };
        summarize(|survey| {
            let state = survey.probes[1].state.as_mut().unwrap();
            state.repair = Some(repair);
            state.verdict = Some(verdict);
        })
    };
    let (damaged, repaired) = (with_repair("segment 7"), with_repair(""));
    assert_eq!((damaged.phase, damaged.members[1].state), (Phase::Degraded, State::Repairing));
    assert_eq!(damaged.warnings[0], "m2: is repairing, without progress for 4 s: segment 7");
    assert!(damaged.action.unwrap().starts_with("Wait for the repair of m2."));
    assert_eq!((repaired.phase, repaired.action), (Phase::Running, None));
    assert_eq!(repaired.warnings, ["m2: check its disk. Repairs since its start: 1, the last of: segment 6"]);
}

#[test]
fn a_member_that_has_stepped_aside_needs_free_space() {
    let summary =
        summarize(|survey| survey.probes[2].state.as_mut().unwrap().verdict = Some(Cause::VolumeFull.into()));
    assert!(screen(&summary).contains("Degraded, 2/3 members ready"));
    assert_eq!(summary.members[2].state, State::SteppedAside);
    assert!(summary.action.unwrap().starts_with("Free space on the volume of m3"));
}

#[test]
fn a_member_that_cannot_start_on_its_full_volume_needs_free_space() {
    let summary = summarize(|survey| {
        let state = survey.probes[2].state.as_mut().unwrap();
        state.state = ServerState::Starting;
        state.reason = "its volume is full".to_owned();
        state.verdict = Some(Verdict::from(Cause::Starting).with(Cause::VolumeFull, true));
    });
    assert_eq!(summary.members[2].state, State::SteppedAside);
    assert_eq!(summary.members[2].message.as_deref(), Some("its volume is full"));
    assert!(summary.action.unwrap().starts_with("Free space on the volume of m3"));
}

#[test]
fn a_refused_old_member_is_no_network_problem() {
    let refusal = format!("{}: m3 runs Kvorum 0.4", kvorum_core::feature::PeerTooOld::ADVICE);
    let summary = summarize(|survey| {
        survey.probes[0].state.as_mut().unwrap().reason = refusal.clone();
        survey.probes[2].state.as_mut().unwrap().verdict = Some(Cause::NoLeader.into());
    });
    assert_eq!(summary.action.unwrap(), format!("Members are {refusal}."));
}

#[test]
fn the_action_never_discards_an_only_copy_or_overlooks_a_second_cluster() {
    let action = |change: fn(&mut MemberState)| {
        let summary = summarize(|survey| change(survey.probes[2].state.as_mut().unwrap()));
        assert_eq!(summary.phase, Phase::Degraded);
        summary.action.unwrap()
    };
    let diverged = action(|state| {
        (state.state, state.reason_code) =
            (ServerState::Safe, Some(kvorum_core::reason::ReasonCode::DataDiverged));
        state.verdict = Some(Cause::DataDiverged.into());
    });
    assert!(diverged.starts_with("Keep the data directory of m3"), "{diverged}");
    let blocked = action(|state| {
        state.blocked = Some("why".into());
        state.verdict = Some(Cause::NotAdmitted.into());
    });
    assert_eq!(blocked, "Follow the warning above for m3.");
    assert!(
        action(|state| state.position.epoch = "1-7f3c".parse().unwrap()).contains("A recovery has excluded")
    );
}

#[test]
fn a_member_that_has_moved_needs_an_update() {
    let summary =
        summarize(|survey| survey.probes[2].state.as_mut().unwrap().away_at = Some("http://new:2380".into()));
    assert!(summary.action.unwrap().contains("member update 3 --peer-urls=http://new:2380"));
}

/// m3 was added as a voter, and has not published its name.
fn add_voter(survey: &mut Survey) {
    let added = &mut survey.list.as_mut().unwrap()[2];
    (added.name, added.client_ur_ls) = Default::default();
    survey.probes.pop();
}

#[test]
fn a_connected_voter_without_data_is_not_ready() {
    let summary = summarize(|survey| {
        add_voter(survey);
        survey.probes[0].state.as_mut().unwrap().links =
            vec![Link { member: "3".into(), up: true, ..Link::default() }];
    });
    let text = screen(&summary);
    assert!(text.contains("2/3 members ready") && text.contains("no vote yet"), "{text}");
    assert!(summary.action.unwrap().ends_with("survives: 0."));
}

#[test]
fn a_voter_without_data_is_not_offered_as_a_way_to_a_quorum() {
    let summary = summarize(|survey| {
        add_voter(survey);
        survey.probes.remove(0);
        (status(survey, 0).leader, survey.probes[0].read) = (0, None);
    });
    let action = summary.action.unwrap();
    assert!(
        action.starts_with("3 has no vote yet, and cannot help to elect a leader. Start 1 of: m1."),
        "{action}"
    );
}

#[test]
fn a_member_whose_id_starts_like_a_fence_is_still_corrupt() {
    const ID: u64 = 0x4b56 << 48;
    for (third, advice) in [(3, "Do not disarm the fence"), (ID, "Replace the member")] {
        let summary = summarize(|survey| {
            survey.list.as_mut().unwrap()[2].id = third;
            status(survey, 0).errors.push(format!("memberID:{ID} alarm:CORRUPT "));
        });
        assert!(summary.action.unwrap().contains(advice));
    }
}

#[test]
fn only_two_voters_are_advised_to_add_one() {
    for voters in 1..=3 {
        let summary = summarize(|survey| {
            survey.probes.truncate(voters);
            survey.list.as_mut().unwrap().truncate(voters);
        });
        assert_eq!(
            summary.action.map(|action| action.contains("Add a third")),
            (voters == 2).then_some(true)
        );
    }
}

#[test]
fn a_resized_member_needs_a_restart() {
    let warnings = |next: u64| {
        let metrics = format!("kvorum_memory_limit_bytes 1048576\nkvorum_memory_next_limit_bytes {next}\n");
        summarize(|survey| survey.probes[2].metrics = metrics).warnings.join(" ")
    };
    assert!(warnings(2 << 20).contains("from 1.0 MiB to 2.0 MiB. Restart it"));
    assert_eq!([0, 1_040_000].map(warnings), ["", ""]);
}

#[test]
fn a_volume_without_inodes_needs_neither_space_nor_a_disarm() {
    let changes: [fn(&mut Survey); 3] = [
        |_| {},
        |survey| status(survey, 0).errors = vec!["memberID:3 alarm:NOSPACE ".into()],
        |survey| survey.probes[2].state.as_mut().unwrap().verdict = Some(Cause::VolumeFull.into()),
    ];
    for change in changes {
        let summary = summarize(|survey| {
            survey.probes[2].state.as_mut().unwrap().hidden_disk_limit = Some("no free inodes".into());
            change(survey);
        });
        assert!(summary.warnings.contains(&"m3: no free inodes".to_owned()), "{summary:?}");
        assert!(summary.action.unwrap().starts_with("Follow the warning above for m3."));
    }
}

#[test]
fn a_clock_drift_is_reported_unless_the_network_explains_it() {
    let measure = |ahead_millis: i64, error_millis: u64, up: bool| {
        let measured = Measured {
            clock_ahead_micros: ahead_millis * 1000,
            clock_error_micros: error_millis * 1000,
            ..Measured::default()
        };
        let link = Link { member: "3".into(), up, settled: up, measured: Some(measured) };
        summarize(|survey| survey.probes[0].state.as_mut().unwrap().links = vec![link])
    };
    for (summary, expected) in [
        (measure(3_599_990, 20, true), "The clock of m3 is 1h ahead of m1."),
        (measure(-2000, 20, true), "The clock of m1 is 2s ahead of m3."),
    ] {
        assert!(matches!(&summary.warnings[..], [warning] if warning.starts_with(expected)), "{summary:?}");
        assert_eq!(summary.phase, Phase::Running);
        assert!(summary.action.unwrap().starts_with("Synchronize the members' clocks"));
    }
    for summary in [measure(1000, 0, true), measure(3000, 2500, true), measure(3_600_000, 20, false)] {
        assert!(summary.warnings.is_empty() && summary.action.is_none(), "{summary:?}");
    }
}
