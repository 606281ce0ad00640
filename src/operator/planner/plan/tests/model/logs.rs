//! What stands in the members' logs, as far as it matters: in which term which entry came, and who
//! belonged to the cluster by it. In most worlds nobody writes, and all logs are the same for ever.

use std::sync::Arc;

use kvorum_core::recovery::{Config, LogId};
use kvorum_core::types::{LogIndex, MemberId, Term};

use super::{LAST, World};
use crate::names::MemberName;
use crate::observed::Listed;

/// So many entries are written at a time. A member knows one entry less to be committed than it holds;
/// that difference is never what tells two logs apart.
const AT_ONCE: u64 = 10;

/// A log.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::plan::tests) struct Log {
    /// The first entry of each term.
    terms: Vec<LogId>,
    /// The index of the last entry.
    pub(in crate::plan::tests) last: u64,
    /// The last membership; `None` where nobody writes: then every log has that of today.
    config: Option<Arc<Config>>,
}

impl Log {
    /// As long as anybody's, in a world where nobody writes.
    pub(super) fn plain() -> Log {
        Log { terms: vec![LogId { term: Term(1), index: LogIndex(1) }], last: LAST, config: None }
    }

    pub(super) fn end(&self) -> LogId {
        self.at(self.last)
    }

    pub(super) fn at(&self, index: u64) -> LogId {
        let began = self.terms.iter().rev().find(|began| began.index.0 <= index);
        LogId { term: began.map_or(Term(0), |began| began.term), index: LogIndex(index) }
    }

    pub(super) fn terms(&self) -> &[LogId] {
        &self.terms
    }

    pub(super) fn config(&self) -> Option<&Config> {
        self.config.as_deref()
    }

    /// Up to which entry both are the same.
    pub(super) fn common(&self, other: &Log) -> u64 {
        let same = self.terms.iter().zip(&other.terms).take_while(|(one, other)| one == other).count();
        let parts = [self, other].into_iter().filter_map(|log| Some(log.terms.get(same)?.index.0 - 1));
        parts.chain([self.last, other.last]).min().unwrap_or_default()
    }

    pub(in crate::plan::tests) fn holds_all_of(&self, other: &Log) -> bool {
        self.common(other) == other.last
    }

    /// What is left of it when nothing behind this entry can be read.
    pub(super) fn up_to(&self, last: u64) -> Log {
        let terms = self.terms.iter().filter(|began| began.index.0 <= last).copied().collect();
        Log { terms, last: last.min(self.last), config: self.config.clone() }
    }

    fn append(&mut self, term: Term) {
        if self.end().term != term {
            self.terms.push(LogId { term, index: LogIndex(self.last + 1) });
        }
        self.last += AT_ONCE;
    }
}

impl World {
    /// From now on clients write, and every leader has a term of its own.
    pub(in crate::plan::tests) fn begin_to_write(&mut self) {
        self.log.config = Some(Arc::new(self.config()));
        let log = self.log.clone();
        self.volumes.values_mut().for_each(|volume| volume.log = log.clone());
    }

    pub(super) fn is_written(&self) -> bool {
        self.log.config.is_some()
    }

    /// The membership of today.
    pub(super) fn config(&self) -> Config {
        let known = |learner: bool| {
            let members = self.list.iter().filter(move |listed| listed.learner == learner);
            members.map(|listed| listed.id.to_string()).collect()
        };
        Config { term: 1, index: self.changes, voters: known(false), learners: known(true) }
    }

    /// It leads from now on, and begins with an entry of its own term.
    pub(super) fn lead(&mut self, leader: MemberId) {
        self.leader = Some(leader);
        if self.is_written() {
            self.term.0 += 1;
            self.write(None);
        }
    }

    /// An entry is acknowledged: all that serve have it, but for one. `false` when they are no majority.
    pub(in crate::plan::tests) fn write(&mut self, lacks: Option<&MemberName>) -> bool {
        let Some(leader) = self.leading() else { return false };
        let lacks = self.list.iter().find(|listed| lacks.is_some() && self.name_of(listed).as_ref() == lacks);
        let votes = lacks.is_some_and(|lacks| !lacks.learner && self.serves(lacks));
        let enough = self.serving_voters() - usize::from(votes) > self.voters() / 2;
        if !enough || lacks.is_some_and(|lacks| Some(lacks.id) == self.leader || !self.serves(lacks)) {
            return false;
        }
        let lacks = lacks.and_then(|lacks| self.name_of(lacks));
        let mut log = self.volumes[&leader].log.clone();
        log.append(self.term);
        log.config = Some(Arc::new(self.config()));
        self.acknowledge(log, lacks.as_ref());
        true
    }

    /// All that serve have it, but for one, and clients hear of it.
    fn acknowledge(&mut self, log: Log, lacks: Option<&MemberName>) {
        let has = |listed: &&Listed| self.serves(listed);
        let names: Vec<_> = self.list.iter().filter(has).filter_map(|listed| self.name_of(listed)).collect();
        for name in names.iter().filter(|name| Some(*name) != lacks) {
            if let Some(volume) = self.volumes.get_mut(name) {
                volume.log = log.clone();
            }
        }
        self.log = log;
    }

    /// Its log ends with the entry that makes it the only member, before it runs.
    pub(super) fn begin_log(&mut self, member: &MemberName) {
        let (term, config) = (self.term, self.config());
        if let Some(volume) = self.volumes.get_mut(member).filter(|volume| volume.log.config.is_some()) {
            volume.log.append(term);
            volume.log.config = Some(Arc::new(config));
            self.log = volume.log.clone();
        }
    }

    /// The leader has an entry that it has yet to send to anybody. `false` when it has one already.
    pub(in crate::plan::tests) fn write_alone(&mut self) -> bool {
        let Some(leader) = self.leading() else { return false };
        let (term, sent) = (self.term, self.log.last);
        let volume = self.volumes.get_mut(&leader).filter(|volume| volume.log.last == sent);
        volume.map(|volume| volume.log.append(term)).is_some()
    }

    /// The leader of a majority, where clients write.
    fn leading(&self) -> Option<MemberName> {
        let leads = |listed: &&Listed| Some(listed.id) == self.leader && self.serves(listed);
        let leader = self.list.iter().find(leads).filter(|_| self.is_written() && self.quorate())?;
        self.name_of(leader)
    }

    /// A member that serves has what the leader has; what only the leader had is acknowledged then.
    /// `false` when nothing was missing.
    pub(super) fn catch_up(&mut self, member: &MemberName, id: MemberId) -> bool {
        let Some(volume) = self.volumes.get_mut(member) else { return false };
        if volume.log == self.log {
            return false;
        }
        if Some(id) == self.leader && volume.log.holds_all_of(&self.log) {
            let log = volume.log.clone();
            self.acknowledge(log, None);
        } else {
            volume.log = self.log.clone();
        }
        true
    }
}
