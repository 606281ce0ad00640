//! Checks that the memory, descriptors, threads and files of each program level off.

use std::collections::BTreeMap;
use std::path::Path;

use kvorum_testkit::local::ordinal;
use kvorum_testkit::process::status_field;

use crate::faults::Programs;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resource {
    MemoryKib,
    Descriptors,
    Threads,
    Files,
}

impl Resource {
    /// The growth from one third of the samples to the next that counts as noise.
    fn tolerance(self) -> u64 {
        if self == Resource::MemoryKib { 3 << 10 } else { 3 }
    }
}

#[derive(Default)]
pub(crate) struct Samples {
    series: BTreeMap<(String, Resource), Vec<u64>>,
    pids: BTreeMap<String, i64>,
}

impl Samples {
    /// Fails if a program has restarted, because that would hide a leak.
    pub(crate) fn take(&mut self, Programs { local, archiver }: &Programs) -> Result<(), String> {
        let mut pids = local.processes();
        for name in pids.keys() {
            self.add(name, Resource::Files, count_files(&local.member(ordinal(name))));
        }
        self.add("operator", Resource::Files, count_files(&local.dir.join("secrets")));
        pids.insert("operator".into(), local.operator.as_ref().unwrap().pid().into());
        pids.insert("archiver".into(), archiver.pid().into());
        for (name, pid) in &pids {
            for (resource, field) in [(Resource::MemoryKib, "RssAnon"), (Resource::Threads, "Threads")] {
                self.add(name, resource, status_field(*pid, field).ok_or(format!("{name} has exited"))?);
            }
            self.add(name, Resource::Descriptors, count_files(format!("/proc/{pid}/fd").as_ref()));
        }
        let before = std::mem::replace(&mut self.pids, pids);
        if before.is_empty() || before == self.pids {
            Ok(())
        } else {
            Err(format!("{before:?} became {:?}", self.pids))
        }
    }

    fn add(&mut self, name: &str, resource: Resource, value: u64) {
        self.series.entry((name.to_owned(), resource)).or_default().push(value);
    }

    /// Returns the median of each third of each series.
    pub(crate) fn medians(&self) -> impl Iterator<Item = (&str, Resource, [u64; 3])> {
        self.series.iter().filter(|(_, values)| values.len() >= 3).map(|((name, resource), values)| {
            let medians = [0, 1, 2].map(|third| {
                let mut part = values[third * values.len() / 3..(third + 1) * values.len() / 3].to_vec();
                part.sort_unstable();
                part[part.len() / 2]
            });
            (name.as_str(), *resource, medians)
        })
    }

    /// A cache that fills up grows once. A leak keeps growing.
    pub(crate) fn leaks(&self) -> impl Iterator<Item = (&str, Resource, [u64; 3])> {
        self.medians().filter(|(_, resource, medians)| {
            medians.windows(2).all(|pair| pair[1] > pair[0] + resource.tolerance())
        })
    }
}

fn count_files(directory: &Path) -> u64 {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    entries
        .map(
            |entry| {
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) { count_files(&entry.path()) } else { 1 }
            },
        )
        .sum()
}
