//! Drives the real WAL, engine and applier in the order that the Raft layer does.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use kvorum_storage::Checkpoints;
use kvorum_storage::checkpoint::Position;
use kvorum_storage::fs::Fs;
use kvorum_storage::fs_forgetful::Forgetful;
use kvorum_storage::wal::{Entry, Options, Record, Wal};

use super::transfer::fetch_leader;
use super::workload::{COMPRESSION_INDEX, Digest, LEADER_INDEX, Step, apply, expected};
use crate::apply::{Applier, Checkpoint, Envelope};
use crate::engine::{Engine, Reclaim};

const SEGMENT_BYTES: u64 = 1500;
const BATCH_ENTRIES: u64 = 3;

pub(super) fn checkpoints(fs: &Forgetful) -> io::Result<Checkpoints> {
    Checkpoints::open_on(Arc::new(fs.clone()), Path::new("snap"), 2)
}

/// Returns the engine's files with this suffix, and their sizes.
pub(super) fn files(fs: &Forgetful, suffix: &str) -> Vec<(PathBuf, u64)> {
    let names = fs.list(Path::new("snap")).unwrap().into_iter().filter(|name| name.ends_with(suffix));
    let paths = names.map(|name| Path::new("snap").join(name));
    paths.map(|path| (path.clone(), fs.open(&path).unwrap().size_bytes().unwrap())).collect()
}

/// The WAL counts entries from 0, and the applier from 1.
pub(super) fn position(applied: u64) -> Position {
    Position { term: 1, index: applied - 1 }
}

pub(super) struct Member {
    wal: Wal,
    pub(super) engine: Engine,
    pub(super) applier: Applier,
    frozen: Option<Checkpoint>,
}

impl Member {
    /// Loads the newest checkpoint and replays the WAL.
    pub(super) fn open(wal_fs: &Forgetful, fs: &Forgetful) -> io::Result<Self> {
        let options = Options { segment_bytes: 4096, tail_bytes: 0, ..Options::default() };
        let (wal, recovered) = Wal::open_on(Arc::new(wal_fs.clone()), Path::new("wal"), options)?;
        let mut applier = Applier::new();
        let engine = Engine::open(checkpoints(fs)?, &mut applier, Some(SEGMENT_BYTES))?;
        let mut member = Self { wal, engine, applier, frozen: None };
        let saved = member.applied();
        assert!(recovered.purged.is_none_or(|(through, _)| through < saved), "the WAL was purged too far");
        member.engine.segments().remove_unused()?;
        if recovered.last.map_or(0, |last| last + 1) < saved {
            member.purge()?;
        }
        member.replay()?;
        Ok(member)
    }

    pub(super) fn applied(&self) -> u64 {
        self.applier.state().applied().0.0
    }

    pub(super) fn assert_matches_reference(&self) {
        if let index @ 1.. = self.applied() {
            assert_eq!(Digest::of(&self.applier.state()), expected(index).digest, "at index {index}");
        }
    }

    pub(super) fn run_all(&mut self, steps: &[Step]) {
        steps.iter().for_each(|step| self.run(*step).unwrap());
    }

    pub(super) fn run(&mut self, step: Step) -> io::Result<()> {
        match step {
            Step::Write(through) => self.write(through)?,
            Step::Install(index) if index <= self.applied() => {}
            Step::Install(index) => {
                let received = match index {
                    LEADER_INDEX => fetch_leader(&self.engine)?,
                    _ => self.engine.receive(&mut &expected(index).snapshot[..])?,
                };
                self.engine.install(position(index), received, &mut self.applier)?;
                self.purge()?;
            }
            Step::Flush => self.engine.flush(u64::MAX)?,
            Step::Freeze => self.frozen = Some(self.applier.checkpoint()),
            Step::Save => {
                let state = self.frozen.take().unwrap_or_else(|| self.applier.checkpoint());
                self.save(state)?;
                self.purge()?;
            }
            Step::Trim => self.applier.state().store().finish_compaction(),
            Step::Reclaim => self.reclaim(Reclaim::Sparse)?,
            Step::Defragment => self.reclaim(self.engine.start_defragment()?)?,
        }
        Ok(())
    }

    fn write(&mut self, through: u64) -> io::Result<()> {
        while self.applied() < through {
            let batch = self.applied()..through.min(self.applied() + BATCH_ENTRIES);
            if batch.end >= COMPRESSION_INDEX {
                self.wal.start_compressing(|payload| vec![payload.clone()]);
            }
            let entry = |index| Entry { index, term: 1, payload: expected(index + 1).payload.clone() };
            self.wal.write(batch.map(entry).map(Record::Entry).collect())?;
            self.replay()?;
        }
        Ok(())
    }

    fn replay(&mut self) -> io::Result<()> {
        for entry in self.wal.read(self.applied()..u64::MAX, usize::MAX)? {
            assert_eq!(entry.index, self.applied());
            let outcome = apply(&mut self.applier, Envelope::decode(entry.payload).unwrap().command);
            assert_eq!(outcome.as_ref(), Ok(&expected(entry.index + 1).outcome));
        }
        Ok(())
    }

    fn save(&self, state: Checkpoint) -> io::Result<()> {
        self.engine.save(position(state.position().0.0), b"", state).map(drop)
    }

    fn purge(&self) -> io::Result<()> {
        let through = self.engine.latest().unwrap().file.position.index;
        self.wal.write(vec![Record::Purged { through, position: Bytes::new() }])
    }

    pub(super) fn reclaim(&self, scope: Reclaim) -> io::Result<()> {
        self.engine.release_pins()?;
        while self.engine.reclaim(scope)? {
            self.save(self.applier.checkpoint())?;
        }
        Ok(())
    }
}
