//! Retention and restore planning, on catalogs of simulated histories.

use std::time::Duration;

use jiff::Timestamp;
use kvorum_core::transfer::{BackupInfo, FailureReason as Reason};
use proptest::prelude::*;

use crate::catalog::{Backup, Catalog, Chain, Unreadable, infer};
use crate::format::layout::{
    AuthVersion, ChainHeader, Manifest, SegmentName, Timeline, generate_snapshot_file,
};
use crate::history::Histories;
use crate::restore::Selection;
use crate::restore::plan::{Choice, Plan, Target};
use crate::retention::plan::plan;
use crate::retention::single::assess;
use crate::retention::{Retention, Scope};

const OWN: &str = "own";

/// What happens in one hour.
#[derive(Clone, Copy, Debug)]
enum Step {
    Write(i64),
    /// A second archiver also stores these revisions, together with the previous one.
    WriteTwice(i64),
    LoseSegment,
    Save(Option<&'static str>),
    SaveDamaged,
    /// etcd gives only bounds for a snapshot's revision.
    SaveInexact,
    /// Starts a chain in this epoch, after losing some revisions.
    Restart {
        schedule: &'static str,
        epoch: u8,
        lost: i64,
    },
}

const SAVE: Step = Step::Save(Some(OWN));

fn hour(hour: usize) -> Timestamp {
    Timestamp::from_second(3600 * hour as i64).unwrap()
}

/// Returns a store as Kvorum 0.2 writes it, which starts at revision 1. Step `n` is at hour `n`, counted from 1, and a backup is named after its hour.
fn simulate(steps: &[Step]) -> Catalog {
    let (mut catalog, mut revision) = (Catalog::default(), 1);
    for (now, &step) in [Step::Restart { schedule: OWN, epoch: 0, lost: 0 }].iter().chain(steps).enumerate() {
        let (name, time) = (now.to_string(), hour(now));
        if let Step::Restart { schedule, epoch, lost } = step {
            let timeline = Timeline { epoch: epoch.to_string(), ..Default::default() };
            let header = ChainHeader {
                schedule: schedule.to_owned(),
                timeline,
                start_time: time,
                ..Default::default()
            };
            catalog.chains.push(Chain::new(name, header));
            revision = (revision - lost).max(1);
            continue;
        }
        let chain = catalog.chains.last_mut().unwrap();
        match step {
            Step::Write(count) | Step::WriteTwice(count) => {
                let segment = SegmentName { after: revision, last: revision + count, time };
                chain.segments.push(segment);
                if matches!(step, Step::WriteTwice(_)) {
                    chain.segments.push(SegmentName { after: revision - 1, ..segment });
                }
                chain.segments.sort();
                revision += count;
            }
            Step::LoseSegment => revision += 2,
            _ => {
                let schedule =
                    if let Step::Save(schedule) = step { schedule } else { Some(OWN) }.map(str::to_owned);
                let epoch = chain.header.timeline.epoch.clone();
                let info = BackupInfo { name, schedule, epoch, revision, time, ..Default::default() };
                let min_revision = revision - i64::from(matches!(step, Step::SaveInexact));
                let manifest = Manifest { info, min_revision, ..Default::default() };
                catalog.backups.push(Backup {
                    manifest,
                    intact: !matches!(step, Step::SaveDamaged),
                    modified: time,
                });
            }
        }
    }
    infer::assign_histories(&mut catalog);
    catalog
}

fn histories() -> impl Strategy<Value = Vec<Step>> {
    let schedules = prop::sample::select(vec![OWN, OWN, "other"]);
    let rare = vec![
        Step::LoseSegment,
        Step::SaveDamaged,
        Step::SaveInexact,
        Step::Save(None),
        Step::Save(Some("other")),
    ];
    let step = prop_oneof![
        8 => (0..3_i64).prop_map(Step::Write),
        2 => (0..3_i64).prop_map(Step::WriteTwice),
        4 => Just(SAVE),
        3 => prop::sample::select(rare),
        1 => (schedules, 0..2_u8, -5..5_i64).prop_map(|(schedule, epoch, lost)| Step::Restart { schedule, epoch, lost }),
    ];
    prop::collection::vec(step, 0..40)
}

fn keep(last: usize, hours: usize) -> Retention {
    Retention {
        schedule: OWN.to_owned(),
        keep_last: last.try_into().unwrap(),
        keep_within: Duration::from_hours(hours as u64),
    }
}

fn prune(catalog: &Catalog, retention: &Retention, now: usize) -> Catalog {
    let history = catalog.backups.last().map_or("", |backup| &backup.info().history);
    let (deletions, mut after) =
        (plan(catalog, retention, Scope { history, saved: None }, hour(now)), catalog.clone());
    after.backups.retain(|backup| !deletions.backups.contains(&&backup.manifest));
    after.chains.retain(|chain| !deletions.chains.contains(&chain.id.as_str()));
    for Chain { id, segments, .. } in &mut after.chains {
        segments.retain(|segment| !deletions.segments.contains(&(id.as_str(), *segment)));
    }
    after
}

/// Returns the base and the last revision that the plan reads. Panics at a gap.
fn reach(plan: Plan) -> (String, i64) {
    let last = plan.segments.iter().fold(plan.base.min_revision, |revision, segment| {
        assert!(segment.after <= revision && revision < segment.last, "{plan:?}");
        segment.last
    });
    (plan.base.info.name, last)
}

fn select(catalog: &Catalog, selection: &Selection) -> Result<(String, i64), Reason> {
    Choice::new(catalog, selection)
        .and_then(|choice| choice.plan(None))
        .map(reach)
        .map_err(|error| error.reason)
}

fn restore(catalog: &Catalog, name: Option<&str>, target: Target) -> Result<(String, i64), Reason> {
    select(catalog, &Selection { backup: name.map(str::to_owned), target, ..Default::default() })
}

fn of_history(id: &str, target: Target) -> Selection {
    Selection { history: Some(id.to_owned()), target, ..Default::default() }
}

fn names(catalog: &Catalog) -> Vec<&str> {
    catalog.backups.iter().map(|backup| backup.info().name.as_str()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn a_deletion_without_a_reported_loss_keeps_every_window_and_the_newest_point(steps in histories()) {
        let before = simulate(&steps);
        let recoverable = |catalog: &Catalog, id: &str| {
            let histories = Histories::of(catalog);
            let history = histories.get(id).cloned().unwrap_or_default();
            let windows = Vec::from_iter(history.spans().into_iter().filter_map(|span| Some(history.window(span)?.0)));
            let saved = history.backups.iter().filter(|backup| backup.is_good()).map(|backup| backup.info().revision);
            (saved.chain(windows.iter().map(|window| window.end_revision)).max(), windows)
        };
        for backup in &before.backups {
            let (id, mut after) = (&backup.info().history, before.clone());
            after.backups.retain(|other| other != backup);
            let losses = assess(&before, backup).losses;
            prop_assert_eq!(losses.is_empty(), recoverable(&before, id) == recoverable(&after, id), "{:?}", losses);
        }
    }

    #[test]
    fn retention_keeps_what_it_promises(steps in histories(), last in 1..4_usize, hours in 0..20_usize, idle in 0..6_usize) {
        let (before, now) = (simulate(&steps), steps.len() + idle);
        let after = prune(&before, &keep(last, hours), now);
        let histories = Histories::of(&before);
        let current = before.backups.last().map_or("", |backup| &backup.info().history);
        prop_assert!(before.chains.iter().all(|chain| chain.header.schedule == OWN || after.chains.contains(chain)));

        for history in histories.iter() {
            let is_related = history.id == current || histories.succession().replaces(current, history.id);
            let others = history.backups.iter().filter(|backup| !is_related || !backup.belongs_to(OWN));
            let newest = history.backups.iter().rev().filter(|backup| backup.belongs_to(OWN) && backup.intact).take(last);
            prop_assert!(others.chain(newest).all(|backup| after.backups.contains(backup)));
            prop_assert!(is_related || history.chains.iter().all(|chain| after.chains.contains(chain)));

            let latest = of_history(history.id, Target::Latest);
            if let Ok((_, revision)) = select(&before, &latest) {
                prop_assert_eq!(select(&after, &latest).map(|(_, revision)| revision), Ok(revision));
            }
            let segments = history.chains.iter().flat_map(|chain| &chain.segments);
            for segment in segments.filter(|segment| hours > 0 && segment.time >= hour(now.saturating_sub(hours))) {
                let selection = of_history(history.id, Target::Revision(segment.last));
                prop_assert!(select(&before, &selection).is_err() || select(&after, &selection).is_ok());
            }
        }
    }

    #[test]
    fn every_revision_in_a_window_is_reached_without_a_gap(steps in histories()) {
        let catalog = simulate(&steps);
        for history in Histories::of(&catalog).iter() {
            for (window, _) in history.spans().into_iter().filter_map(|span| history.window(span)) {
                for revision in window.start_revision..=window.end_revision {
                    let selection = of_history(history.id, Target::Revision(revision));
                    let plan = Choice::new(&catalog, &selection).unwrap().plan(None).unwrap();
                    prop_assert!(plan.base.info.revision <= revision && revision <= reach(plan).1);
                }
            }
        }
    }
}

#[test]
fn a_wrong_clock_expires_nothing() {
    let steps = [[SAVE, Step::Write(1)]; 10].concat();
    let catalog = Catalog { chains: Vec::new(), ..simulate(&steps) };
    let right = prune(&catalog, &keep(1, 10), 21);
    assert_eq!(names(&right), ["11", "13", "15", "17", "19"]);
    let keeps_the_rest = |wrong: Catalog| names(&right).iter().all(|name| names(&wrong).contains(name));
    assert!(keeps_the_rest(prune(&catalog, &keep(1, 10), 9000)), "the pruning node is a year ahead");
    for (index, time) in [(7, hour(0)), (9, hour(0)), (7, hour(9000)), (9, hour(9000))] {
        let mut wrong = catalog.clone();
        (wrong.backups[index].manifest.info.time, wrong.backups[index].modified) = (time, time);
        assert!(keeps_the_rest(prune(&wrong, &keep(1, 10), 21)), "backup {index} has time {time}");
    }
}

#[test]
fn a_continued_history_is_pruned_only_after_a_month() {
    let restart = Step::Restart { schedule: OWN, epoch: 1, lost: 0 };
    let mut steps = vec![SAVE, Step::Write(1), SAVE, restart];
    let old_backups = |steps: &[Step], retention| {
        let after = prune(&Catalog { chains: Vec::new(), ..simulate(steps) }, &retention, steps.len());
        names(&after).into_iter().filter(|name| name.len() == 1 && *name < "4").collect::<String>()
    };
    steps.extend([SAVE; 500]);
    assert_eq!(old_backups(&steps, keep(1, 0)), "13");
    steps.extend([SAVE; 500]);
    // It ends as a whole only if its successor has enough backups, and it is old enough itself.
    assert_eq!(old_backups(&steps, keep(1, 0)), "");
    assert_eq!(old_backups(&steps, keep(1001, 0)), "13");
    assert_eq!(old_backups(&steps, keep(1, 2000)), "13");
}

#[test]
fn times_that_a_clock_passed_twice_are_a_gap() {
    let restart = Step::Restart { schedule: OWN, epoch: 0, lost: 0 };
    let mut catalog = simulate(&[SAVE, Step::Write(1), Step::Write(1), restart, SAVE, Step::Write(1)]);
    let header = &mut catalog.chains[1].header;
    (header.start_time, header.clock_set_back_from) = (hour(2), Some(hour(3)));
    let gaps = Histories::of(&catalog).iter().next().unwrap().repeated_times();
    assert_eq!(
        gaps.iter().map(|gap| (gap.start_time, gap.end_time)).collect::<Vec<_>>(),
        [(hour(2), hour(3))]
    );
}

#[test]
fn retention_deletes_what_the_window_no_longer_needs() {
    let catalog = simulate(&[SAVE, Step::Write(1), SAVE, Step::Write(1), SAVE, Step::Write(1), SAVE]);
    let left = |retention, now| {
        let after = prune(&catalog, &retention, now);
        let names: String = after.backups.iter().map(|backup| backup.info().name.as_str()).collect();
        (names, after.chains.first().map(|chain| chain.segments.len()))
    };
    assert_eq!(left(keep(1, 3), 7), ("357".into(), Some(3)), "segment 2 shows when backup 3 began");
    assert_eq!(left(keep(1, 0), 7), ("57".into(), Some(2)), "the archive has not reached backup 7");
    assert_eq!(left(keep(1, 1), 100), ("7".into(), None));
}

#[test]
fn a_backup_whose_clock_was_behind_does_not_widen_the_window() {
    let mut catalog = simulate(&[Step::Write(1), Step::Write(1), SAVE, Step::Write(1)]);
    let manifest = &mut catalog.backups[0].manifest;
    manifest.samples = Some(Default::default());
    manifest.info.time = Timestamp::from_second(-3600).unwrap();
    let window = catalog.chains[0].spans()[0].window_from(&catalog.backups[0]).unwrap();
    assert_eq!((window.start_revision, window.start_time), (3, hour(2)));
}

#[test]
fn bases_for_new_access_rules_displace_no_scheduled_backup() {
    let mut catalog = simulate(&[SAVE, SAVE, Step::Write(1), SAVE, SAVE, SAVE, SAVE, Step::Write(1)]);
    let version = |revision| AuthVersion::new(revision, true);
    for (backup, revision) in catalog.backups.iter_mut().zip([1, 2, 3, 4, 5, 5]) {
        backup.manifest.auth = Some(version(revision));
        backup.manifest.for_auth_change = ["4", "5", "6"].contains(&backup.info().name.as_str());
    }
    catalog.chains[0].auth = (1..=5).map(version).collect();
    assert_eq!(names(&prune(&catalog, &keep(2, 0), 8)), ["2", "6", "7"]);
    let scope = Scope { history: &catalog.backups[0].info().history, saved: None };
    assert_eq!(plan(&catalog, &keep(2, 0), scope, hour(8)).auth, [("0", version(1))]);
}

#[test]
fn retention_deletes_only_its_own_abandoned_snapshots() {
    let file = |schedule, at| {
        (format!("backups/a/{}", generate_snapshot_file(schedule, &Timeline::default(), true)), hour(at))
    };
    let foreign = ("backups/a/etcd.db.zst".to_owned(), hour(0));
    let unreferenced =
        vec![file(Some(OWN), 0), file(Some(OWN), 29), file(Some("other"), 0), file(None, 0), foreign];
    let catalog = Catalog { unreferenced, ..simulate(&[SAVE]) };
    let scope = Scope { history: "", saved: None };
    assert_eq!(plan(&catalog, &keep(1, 0), scope, hour(30)).abandoned, [&catalog.unreferenced[0].0]);
}

#[test]
fn a_recovery_continues_a_history_and_a_recreated_cluster_does_not() {
    for (epoch, latest) in [(0, Err(Reason::AmbiguousHistory)), (1, Ok(("4".into(), 5)))] {
        let restart = Step::Restart { schedule: OWN, epoch, lost: 8 };
        let catalog = simulate(&[SAVE, Step::Write(10), restart, SAVE, Step::Write(2)]);
        assert_eq!(restore(&catalog, None, Target::Latest), latest);
        assert_eq!(restore(&catalog, None, Target::Revision(4)), Err(Reason::AmbiguousHistory));
        assert_eq!(restore(&catalog, Some("1"), Target::Revision(4)), Ok(("1".into(), 11)));
        assert_eq!(restore(&catalog, None, Target::Revision(9)), Ok(("1".into(), 11)));
        assert_eq!(restore(&catalog, Some("4"), Target::Revision(9)), Err(Reason::TargetOutsideWindow));
        assert_eq!(catalog.points().map(|(revision, _)| revision).max(), Some(11));
    }
}

#[test]
fn the_latest_point_never_silently_skips_newer_data() {
    let gap = simulate(&[SAVE, Step::Write(1), Step::LoseSegment, Step::Write(1)]);
    assert_eq!(restore(&gap, None, Target::Latest), Err(Reason::BackupCorrupt));
    assert_eq!(restore(&gap, None, Target::Revision(2)), Ok(("1".into(), 2)));
    assert_eq!(restore(&gap, None, Target::Revision(5)), Err(Reason::TargetOutsideWindow));

    let mut bridged = simulate(&[SAVE, Step::Write(1), Step::SaveDamaged, Step::Write(1)]);
    assert_eq!(restore(&bridged, None, Target::Latest), Ok(("1".into(), 3)));
    bridged.unreadable.push(Unreadable {
        name: "5".into(),
        time: hour(5),
        snapshot: None,
        error: Reason::UnsupportedVersion.error(""),
    });
    assert_eq!(restore(&bridged, None, Target::Latest), Err(Reason::UnsupportedVersion));
    assert_eq!(restore(&simulate(&[]), None, Target::Latest), Err(Reason::BackupNotFound));
}

#[test]
fn retention_keeps_the_end_of_a_branch_that_shares_a_history() {
    let mut catalog = Catalog { chains: Vec::new(), ..simulate(&[[Step::Write(1), SAVE]; 4].concat()) };
    let tables: [&[_]; 4] = [&[(1, 1)], &[(1, 2)], &[(1, 1), (2, 2)], &[(1, 1), (2, 3)]];
    for (backup, rows) in catalog.backups.iter_mut().zip(tables) {
        backup.manifest.leaderships = Some(crate::format::ancestry::tests::table(rows));
    }
    assert_eq!(names(&prune(&catalog, &keep(1, 0), 9)), ["4", "8"]);
}
