//! Interrupts the workload at each file operation, recovers and finishes it.

use std::io;

use kvorum_storage::fs_forgetful::{Counts, Forgetful};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::for_each_point;
use super::member::{Member, files};
use super::workload::{LAST_INDEX, STEPS, Step};
use crate::engine::is_disk_full;

/// One run of the workload, across restarts.
struct Run {
    fs: Forgetful,
    random: StdRng,
    next_step: usize,
    acknowledged: u64,
}

impl Run {
    fn new(seed: usize) -> Self {
        let random = StdRng::seed_from_u64(seed as u64);
        Self { fs: Forgetful::default(), random, next_step: 0, acknowledged: 0 }
    }

    /// Starts the member, checks what it has recovered, and continues until the first error.
    fn resume(&mut self) -> io::Result<()> {
        let mut member = Member::open(&self.fs, &self.fs)?;
        assert!(member.applied() >= self.acknowledged, "lost acknowledged entry {}", self.acknowledged);
        member.assert_matches_reference();
        while let Some(step) = STEPS.get(self.next_step) {
            let result = member.run(*step);
            self.acknowledged = member.applied();
            result?;
            self.next_step += 1;
        }
        member.assert_matches_reference();
        Ok(())
    }

    fn stop_after(&mut self, operations: usize) {
        self.fs.lose_power_after(operations);
        if let Err(error) = self.resume() {
            assert!(error.to_string().contains("power is lost"), "{error}");
        }
    }

    /// Restarts the process with the page cache intact, and stops it during or soon after its recovery.
    fn restart_briefly(&mut self) {
        self.fs.clear_faults();
        let operations = self.random.random_range(0..40);
        self.stop_after(operations);
    }

    fn reboot(&mut self) {
        self.fs.persist_some_names(&mut self.random);
        self.fs = self.fs.crash(&mut self.random);
    }

    /// Finishes the workload, and checks that the result is durable and that no file has leaked.
    fn reboot_and_finish(mut self) {
        self.reboot();
        self.resume().unwrap();
        self.reboot();
        let mut member = Member::open(&self.fs, &self.fs).unwrap();
        assert_eq!(member.applied(), LAST_INDEX);
        member.run_all(&[Step::Defragment]);
        member.assert_matches_reference();
        let usage = member.applier.state().store().segment_usage();
        assert!(usage.values().all(|usage| usage.live_bytes == usage.plain_bytes));
        let sizes = files(&self.fs, ".segment").into_iter().map(|(_, bytes)| bytes);
        assert!(sizes.eq(usage.values().map(|usage| usage.file_bytes)));
        assert_eq!(files(&self.fs, ".pin"), []);
    }
}

fn count_operations() -> Counts {
    let mut run = Run::new(0);
    run.resume().unwrap();
    let counts = run.fs.counts();
    assert!((500..=5000).contains(&counts.operations), "{counts:?}");
    counts
}

#[test]
fn a_power_loss_loses_no_acknowledged_write() {
    for_each_point(count_operations().operations, |point| {
        let mut run = Run::new(point);
        run.stop_after(point);
        run.reboot_and_finish();
    });
}

#[test]
fn a_kill_followed_by_a_power_loss_loses_no_acknowledged_write() {
    for_each_point(count_operations().operations, |point| {
        let mut run = Run::new(point);
        run.stop_after(point);
        run.restart_briefly();
        run.reboot_and_finish();
    });
}

#[test]
fn a_failed_fsync_followed_by_a_power_loss_loses_no_acknowledged_write() {
    for_each_point(count_operations().syncs, |point| {
        let mut run = Run::new(point);
        run.fs.fail_a_sync_after(point);
        // The WAL survives a failure to prepare a spare file.
        if let Err(error) = run.resume() {
            assert!(error.to_string().contains("disk failed"), "{error}");
        }
        run.restart_briefly();
        run.reboot_and_finish();
    });
}

#[test]
fn a_step_that_finds_the_disk_full_can_be_retried() {
    let run = |point: usize| {
        let (wal, fs) = (Forgetful::default(), Forgetful::default());
        let mut random = StdRng::seed_from_u64(point as u64);
        let mut check = |member: &Member| {
            member.assert_matches_reference();
            let full = fs.crash(&mut random);
            full.run_out_of_space_after(0);
            let restarted = Member::open(&wal.crash(&mut random), &full).unwrap();
            assert_eq!(restarted.applied(), member.applied());
            restarted.assert_matches_reference();
        };
        let mut member = Member::open(&wal, &fs).unwrap();
        fs.run_out_of_space_after(point);
        for step in STEPS {
            if let Err(error) = member.run(*step) {
                assert!(is_disk_full(&error), "{step:?}: {error}");
                check(&member);
                fs.clear_faults();
                member.run(*step).unwrap();
            }
        }
        check(&member);
        fs.counts().writes
    };
    for_each_point(run(usize::MAX), |point| {
        run(point);
    });
}
