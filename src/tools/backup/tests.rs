//! Retention and restore planning, on catalogs of simulated histories.

use std::time::Duration;

use jiff::Timestamp;
use kvorum_core::transfer::{BackupInfo, FailureReason as Reason};
use proptest::prelude::*;

use crate::catalog::{Backup, Catalog, Chain, Unreadable};
use crate::layout::{ChainHeader, Manifest, SegmentName, Timeline, generate_snapshot_file};
use crate::restore::plan::{Plan, choose};
use crate::{Retention, Target, retention};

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

/// Starts at revision 1. Step `n` is at hour `n`, counted from 1, and a backup is named after its hour.
fn simulate(steps: &[Step]) -> Catalog {
    let (mut catalog, mut revision) = (Catalog::default(), 1);
    for (now, &step) in [Step::Restart { schedule: OWN, epoch: 0, lost: 0 }].iter().chain(steps).enumerate() {
        let (name, time) = (now.to_string(), hour(now));
        if let Step::Restart { schedule, epoch, lost } = step {
            let timeline = Timeline { epoch: epoch.to_string(), ..Default::default() };
            let header = ChainHeader { schedule: schedule.to_owned(), timeline, start_time: time };
            catalog.chains.push(Chain { id: name, header, segments: Vec::new() });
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
                catalog.backups.push(Backup { manifest, intact: !matches!(step, Step::SaveDamaged) });
            }
        }
    }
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
    let (deletions, mut after) = (retention::plan(catalog, retention, hour(now)), catalog.clone());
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

fn restore(catalog: &Catalog, name: Option<&str>, target: Target) -> Result<(String, i64), Reason> {
    choose(catalog, name, target).map(reach).map_err(|error| error.reason)
}

proptest! {
    #[test]
    fn retention_keeps_what_it_promises(steps in histories(), last in 1..4_usize, hours in 0..20_usize, idle in 0..6_usize) {
        let (before, now) = (simulate(&steps), steps.len() + idle);
        let after = prune(&before, &keep(last, hours), now);

        let others = before.backups.iter().filter(|backup| !backup.belongs_to(OWN));
        let newest = before.backups.iter().rev().filter(|backup| backup.belongs_to(OWN) && backup.intact).take(last);
        prop_assert!(others.chain(newest).all(|backup| after.backups.contains(backup)));
        prop_assert!(before.chains.iter().all(|chain| chain.header.schedule == OWN || after.chains.contains(chain)));

        for time in (0..=now).map(hour) {
            let Ok((base, revision)) = restore(&before, None, Target::Time(time)) else { continue };
            let has_base = after.backups.iter().any(|backup| backup.info().name == base);
            if has_base || time >= hour(now.saturating_sub(hours)) {
                prop_assert_eq!(restore(&after, None, Target::Time(time)), Ok((base, revision)));
            }
        }
        let again = prune(&after, &keep(last, hours), now);
        prop_assert_eq!((again.backups, again.chains), (after.backups, after.chains));
    }

    #[test]
    fn every_revision_in_a_window_is_reached_without_a_gap(steps in histories()) {
        let catalog = simulate(&steps);
        for (_, window) in catalog.windows() {
            for revision in window.start_revision..=window.end_revision {
                let plan = choose(&catalog, None, Target::Revision(revision)).unwrap();
                prop_assert!(plan.base.info.revision <= revision && revision <= reach(plan).1);
            }
        }
    }
}

#[test]
fn retention_deletes_what_the_window_no_longer_needs() {
    let catalog = simulate(&[SAVE, Step::Write(1), SAVE, Step::Write(1), SAVE, Step::Write(1), SAVE]);
    let left = |retention, now| {
        let after = prune(&catalog, &retention, now);
        let names: String = after.backups.iter().map(|backup| backup.info().name.as_str()).collect();
        (names, after.chains.first().map(|chain| chain.segments.len()))
    };
    assert_eq!(left(keep(1, 3), 7), ("357".into(), Some(2)));
    assert_eq!(left(keep(1, 0), 7), ("57".into(), Some(1)), "the archive has not reached backup 7");
    assert_eq!(left(keep(1, 3), 100), ("7".into(), None));
}

#[test]
fn retention_deletes_only_its_own_abandoned_snapshots() {
    let file = |schedule, at| (format!("backups/a/{}", generate_snapshot_file(schedule)), hour(at));
    let foreign = ("backups/a/etcd.db.zst".to_owned(), hour(0));
    let unreferenced =
        vec![file(Some(OWN), 0), file(Some(OWN), 29), file(Some("other"), 0), file(None, 0), foreign];
    let catalog = Catalog { unreferenced, ..simulate(&[SAVE]) };
    assert_eq!(retention::plan(&catalog, &keep(1, 0), hour(30)).abandoned, [&catalog.unreferenced[0].0]);
}

#[test]
fn a_reused_revision_means_the_newest_history() {
    // Epoch 0 again is a cluster that was recreated with the same ID.
    for epoch in [0, 1] {
        let restart = Step::Restart { schedule: OWN, epoch, lost: 8 };
        let catalog = simulate(&[SAVE, Step::Write(10), restart, SAVE, Step::Write(2)]);
        assert_eq!(restore(&catalog, None, Target::Latest), Ok(("4".into(), 5)));
        assert_eq!(restore(&catalog, None, Target::Revision(4)), Ok(("4".into(), 5)));
        assert_eq!(restore(&catalog, Some("1"), Target::Revision(4)), Ok(("1".into(), 11)));
        assert_eq!(restore(&catalog, None, Target::Revision(9)), Ok(("1".into(), 11)));
        assert_eq!(restore(&catalog, Some("4"), Target::Revision(9)), Err(Reason::TargetOutsideWindow));
        assert_eq!(restore(&catalog, None, Target::Time(hour(3))), Err(Reason::TargetOutsideWindow));
        assert_eq!(catalog.highest_revision(), 11);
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
        error: Reason::UnsupportedVersion.error(""),
    });
    assert_eq!(restore(&bridged, None, Target::Latest), Err(Reason::UnsupportedVersion));
    assert_eq!(restore(&simulate(&[]), None, Target::Latest), Err(Reason::BackupNotFound));
}
