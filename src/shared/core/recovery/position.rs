//! A member's identity and the extent of its log. It reports them in every state, and recoveries are planned from them.

use serde::{Deserialize, Serialize};

use super::epoch::Epoch;
use super::token::LogId;
use crate::types::{LogIndex, Term};

/// [`Position::checksum`] of intact data.
pub const CHECKSUM_OK: &str = "ok";
/// [`Position::checksum`] before the data has been read.
pub const CHECKSUM_UNCHECKED: &str = "unchecked";

/// `position` in `/kvorum/state`. IDs are in hex, and empty if unknown. The first log entry has index 1, and 0 means
/// none. Fields that another release does not send are empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Position {
    pub cluster_id: String,
    /// Changes with each recovery or restore.
    pub epoch: Epoch,
    pub member_id: String,
    /// The data directory ID. A wiped directory gets a new one.
    pub disk: String,
    /// `discovering`, `founding`, `joining`, `restored` or `member`. Empty for an empty directory.
    pub stage: String,
    /// The current leader, or empty.
    pub leader: String,
    /// The highest term that the member has seen.
    pub term: u64,
    /// The last entry of the log, or that of the checkpoint if the log is empty.
    pub last_term: u64,
    pub last_index: u64,
    /// The last entry that it knows to be committed.
    pub committed_term: u64,
    pub committed: u64,
    /// The last applied entry. For a stopped member, the last one that its next start applies.
    pub applied_term: u64,
    pub applied: u64,
    /// The last entry that the newest checkpoint holds.
    pub checkpoint: u64,
    /// The first entry of each term in the log, oldest first, for comparing logs.
    pub terms: Vec<LogId>,
    /// The last membership in the log, committed or not. Raft counts quorums by it.
    pub config: Config,
    /// The last membership that is applied.
    pub applied_config: Config,
    /// `ok`, `unchecked` or a description of the damage. The other fields then describe the readable part.
    pub checksum: String,
    /// The data is damaged, but a recovery can use the newest intact checkpoint, or the first entry, and the log after
    /// it.
    pub salvageable: bool,
    /// The store's revision after the last entry of the log. Only a member that does not run reports it, and only if its
    /// data is intact.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// The directory is marked as a copy. Its data is usable for a recovery, but it never votes in this epoch.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub copied: bool,
}

/// A membership as Raft counts it: a voter that still waits for its vote is among the learners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Config {
    /// The position of its log entry, or zeros.
    pub term: u64,
    pub index: u64,
    /// In hex, in order of ID.
    pub voters: Vec<String>,
    pub learners: Vec<String>,
}

impl Config {
    /// Returns whether the member with this hex ID is a voter or learner.
    pub fn lists(&self, member: &str) -> bool {
        self.voters.iter().chain(&self.learners).any(|listed| listed == member)
    }
}

impl Default for Position {
    fn default() -> Self {
        Position {
            cluster_id: String::new(),
            epoch: Epoch::default(),
            member_id: String::new(),
            disk: String::new(),
            stage: String::new(),
            leader: String::new(),
            term: 0,
            last_term: 0,
            last_index: 0,
            committed_term: 0,
            committed: 0,
            applied_term: 0,
            applied: 0,
            checkpoint: 0,
            terms: Vec::new(),
            config: Config::default(),
            applied_config: Config::default(),
            checksum: CHECKSUM_UNCHECKED.to_owned(),
            salvageable: false,
            revision: None,
            copied: false,
        }
    }
}

impl Position {
    pub fn last(&self) -> LogId {
        LogId { term: Term(self.last_term), index: LogIndex(self.last_index) }
    }

    pub fn committed(&self) -> LogId {
        LogId { term: Term(self.committed_term), index: LogIndex(self.committed) }
    }

    pub fn applied(&self) -> LogId {
        LogId { term: Term(self.applied_term), index: LogIndex(self.applied) }
    }

    /// Returns whether the data was read and found intact.
    pub fn is_intact(&self) -> bool {
        self.checksum == CHECKSUM_OK
    }

    /// Returns whether a recovery can use this directory, or a part of it.
    pub fn can_be_source(&self) -> bool {
        self.is_intact() || self.salvageable
    }

    /// Returns whether this log contains the entry. Entries in a checkpoint are committed, so they match by index.
    pub fn holds(&self, entry: LogId) -> bool {
        if entry.index > self.last().index {
            return false;
        }
        if entry.index.0 <= self.checkpoint {
            return true;
        }
        let began = self.terms.iter().rev().find(|began| began.index <= entry.index);
        began.is_none_or(|began| began.term == entry.term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId { term: Term(term), index: LogIndex(index) }
    }

    fn log(terms: &[LogId], last: LogId) -> Position {
        let (last_term, last_index) = (last.term.0, last.index.0);
        Position { terms: terms.to_vec(), last_term, last_index, ..Position::default() }
    }

    #[test]
    fn a_log_holds_an_entry_of_the_same_term_only() {
        // Entry 5 of term 3 against an entry 5 of term 2: the greater log need not hold the other's.
        let position = log(&[id(1, 1), id(3, 4)], id(3, 6));
        for (entry, holds) in [
            (id(1, 3), true),
            (id(3, 4), true),
            (id(2, 4), false),
            (id(1, 4), false),
            (id(3, 6), true),
            (id(3, 7), false),
            (id(0, 0), true),
        ] {
            assert_eq!(position.holds(entry), holds, "{entry}");
        }
        let behind_a_checkpoint = Position { checkpoint: 3, ..log(&[id(3, 4)], id(3, 6)) };
        assert!(behind_a_checkpoint.holds(id(1, 2)) && !behind_a_checkpoint.holds(id(2, 5)));
    }

    #[test]
    fn a_member_of_another_version_is_still_read() {
        let read: Position = serde_json::from_str(r#"{"memberId":"1f","lastIndex":7,"later":1}"#).unwrap();
        assert_eq!(read, Position { member_id: "1f".into(), last_index: 7, ..Position::default() });
        let json = serde_json::to_value(Position { terms: vec![id(2, 1)], ..read }).unwrap();
        assert_eq!(json["epoch"], "0");
        assert_eq!(json["terms"], serde_json::json!([{"term": 2, "index": 1}]));
        assert_eq!(json["config"]["voters"], serde_json::json!([]));
        assert_eq!(json["checksum"], "unchecked");
    }
}
