//! The members' Raft logs, reduced to the term of each entry and the last membership. In most worlds no client writes,
//! and all logs stay equal.

use std::sync::Arc;

use kvorum_core::recovery::{Config, LogId};
use kvorum_core::types::{LogIndex, MemberId, Term};

use super::{LAST, World};
use crate::names::MemberName;
use crate::observed::Listed;

/// The number of entries in one write. A member's commit index lags its log by one entry, and this keeps that lag
/// smaller than any difference between the lengths of two logs.
const ENTRIES_PER_WRITE: u64 = 10;

#[derive(Clone, Debug, PartialEq)]
pub(in crate::plan::tests) struct Log {
    /// The first entry of each term.
    terms: Vec<LogId>,
    /// The index of the last entry.
    pub(in crate::plan::tests) last: u64,
    /// The last membership in the log. It is `None` if no client writes, and every log then has the current one.
    config: Option<Arc<Config>>,
}

impl Log {
    /// Returns the log that every member has if no client writes.
    pub(super) fn plain() -> Log {
        Log { terms: vec![LogId { term: Term(1), index: LogIndex(1) }], last: LAST, config: None }
    }

    pub(super) fn end(&self) -> LogId {
        self.at(self.last)
    }

    pub(super) fn at(&self, index: u64) -> LogId {
        let first = self.terms.iter().rev().find(|first| first.index.0 <= index);
        LogId { term: first.map_or(Term(0), |first| first.term), index: LogIndex(index) }
    }

    pub(super) fn terms(&self) -> &[LogId] {
        &self.terms
    }

    pub(super) fn config(&self) -> Option<&Config> {
        self.config.as_deref()
    }

    /// Returns the last index up to which both logs are equal.
    pub(super) fn common(&self, other: &Log) -> u64 {
        let same = self.terms.iter().zip(&other.terms).take_while(|(one, other)| one == other).count();
        let before_divergence =
            [self, other].into_iter().filter_map(|log| Some(log.terms.get(same)?.index.0 - 1));
        before_divergence.chain([self.last, other.last]).min().unwrap_or_default()
    }

    pub(in crate::plan::tests) fn holds_all_of(&self, other: &Log) -> bool {
        self.common(other) == other.last
    }

    /// Returns the log without the entries after `last`.
    pub(super) fn up_to(&self, last: u64) -> Log {
        let terms = self.terms.iter().filter(|first| first.index.0 <= last).copied().collect();
        Log { terms, last: last.min(self.last), config: self.config.clone() }
    }

    fn append(&mut self, term: Term) {
        if self.end().term != term {
            self.terms.push(LogId { term, index: LogIndex(self.last + 1) });
        }
        self.last += ENTRIES_PER_WRITE;
    }
}

impl World {
    /// Lets clients write from now on. Each new leader then starts a new term.
    pub(in crate::plan::tests) fn start_writes(&mut self) {
        self.log.config = Some(Arc::new(self.config()));
        let log = self.log.clone();
        self.volumes.values_mut().for_each(|volume| volume.log = log.clone());
    }

    pub(super) fn has_writes(&self) -> bool {
        self.log.config.is_some()
    }

    /// Returns the current membership.
    pub(super) fn config(&self) -> Config {
        let ids = |learner: bool| {
            let members = self.list.iter().filter(move |listed| listed.learner == learner);
            members.map(|listed| listed.id.to_string()).collect()
        };
        Config { term: 1, index: self.changes, voters: ids(false), learners: ids(true) }
    }

    /// Makes the member the leader. If clients write, it appends an entry of its new term.
    pub(super) fn lead(&mut self, leader: MemberId) {
        self.leader = Some(leader);
        if self.has_writes() {
            self.term.0 += 1;
            self.write(None);
        }
    }

    /// Commits a write on every serving member except `lagging`. Returns false if those members are no quorum, or if
    /// `lagging` is the leader or does not serve.
    pub(in crate::plan::tests) fn write(&mut self, lagging: Option<&MemberName>) -> bool {
        let Some(leader) = self.writing_leader() else { return false };
        let lagging =
            self.list.iter().find(|listed| lagging.is_some() && self.name_of(listed).as_ref() == lagging);
        let votes = lagging.is_some_and(|lagging| !lagging.learner && self.serves(lagging));
        let has_quorum = self.serving_voters() - usize::from(votes) > self.voters() / 2;
        if !has_quorum
            || lagging.is_some_and(|lagging| Some(lagging.id) == self.leader || !self.serves(lagging))
        {
            return false;
        }
        let lagging = lagging.and_then(|lagging| self.name_of(lagging));
        let mut log = self.volumes[&leader].log.clone();
        log.append(self.term);
        log.config = Some(Arc::new(self.config()));
        self.acknowledge(log, lagging.as_ref());
        true
    }

    /// Replicates the log to every serving member except `lagging`, and acknowledges it to the clients.
    fn acknowledge(&mut self, log: Log, lagging: Option<&MemberName>) {
        let serves = |listed: &&Listed| self.serves(listed);
        let names: Vec<_> =
            self.list.iter().filter(serves).filter_map(|listed| self.name_of(listed)).collect();
        for name in names.iter().filter(|name| Some(*name) != lagging) {
            if let Some(volume) = self.volumes.get_mut(name) {
                volume.log = log.clone();
            }
        }
        self.log = log;
    }

    /// Appends the entry that makes the member the only voter, before the member starts.
    pub(super) fn append_forced_membership(&mut self, member: &MemberName) {
        let term = self.term;
        let config = self.config();
        if let Some(volume) = self.volumes.get_mut(member).filter(|volume| volume.log.config.is_some()) {
            volume.log.append(term);
            volume.log.config = Some(Arc::new(config));
            self.log = volume.log.clone();
        }
    }

    /// Appends a write that the leader has not replicated yet. Returns false if there already is one, or no leader.
    pub(in crate::plan::tests) fn write_unreplicated(&mut self) -> bool {
        let Some(leader) = self.writing_leader() else { return false };
        let term = self.term;
        let sent = self.log.last;
        let volume = self.volumes.get_mut(&leader).filter(|volume| volume.log.last == sent);
        volume.map(|volume| volume.log.append(term)).is_some()
    }

    /// Returns the leader, if clients write and there is a quorum.
    fn writing_leader(&self) -> Option<MemberName> {
        if !self.has_writes() || !self.quorate() {
            return None;
        }
        let leads = |listed: &&Listed| Some(listed.id) == self.leader && self.serves(listed);
        let leader = self.list.iter().find(leads)?;
        self.name_of(leader)
    }

    /// Brings a serving member's log up to date. If it is the leader, commits its unreplicated entries instead. Returns
    /// false if the log was already up to date.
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
