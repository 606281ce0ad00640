//! The approval for one data directory to force a new cluster, once.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::epoch::{Epoch, PlanIdError};
use crate::types::{LogIndex, MemberId, Term};

/// The position of a log entry, ordered by term and then index (Raft, section 5.4.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogId {
    pub term: Term,
    pub index: LogIndex,
}

/// A recovery token. Any other directory refuses it, and so does this one if its log has changed. A second use has no
/// effect.
///
/// Written `EPOCH/MEMBER/DISK/TERM.INDEX/BUMP`, as in `1-7f3c09/8e9e05c52164694d/4d1f/7.1042/0`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Token {
    /// The epoch that the recovery begins.
    pub epoch: Epoch,
    pub member: MemberId,
    /// The data directory ID (`position.disk` in `/kvorum/state`).
    pub disk: u64,
    /// The last entry of the directory's log.
    pub last: LogId,
    /// The revisions to skip and mark as compacted, so that watchers list again. 0 for a lossless plan, and at most
    /// [`BUMP_MAX`].
    pub bump: u64,
}

/// Keeps repeated recoveries from exhausting the revisions.
pub const BUMP_MAX: u64 = 1 << 50;

/// An invalid token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error(
        "recovery token {text:?}: {part} is missing or invalid; expected EPOCH/MEMBER/DISK/TERM.INDEX/BUMP"
    )]
    Part { text: String, part: &'static str },
    #[error("recovery token: {0}")]
    Epoch(#[from] PlanIdError),
    #[error("recovery token {0:?}: the epoch must be greater than 0")]
    NoRecovery(String),
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.index)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{:x}/{}/{}", self.epoch, self.member, self.disk, self.last, self.bump)
    }
}

impl FromStr for LogId {
    type Err = ();

    fn from_str(text: &str) -> Result<LogId, ()> {
        let (term, index) = text.split_once('.').ok_or(())?;
        let number = |text: &str| text.parse::<u64>().map_err(|_| ());
        Ok(LogId { term: Term(number(term)?), index: LogIndex(number(index)?) })
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Token, TokenError> {
        let wrong = |part| TokenError::Part { text: text.to_owned(), part };
        let parts: Vec<&str> = text.split('/').collect();
        let [epoch, member, disk, last, bump] = parts.as_slice() else {
            return Err(wrong("one of the five parts"));
        };
        let epoch: Epoch = epoch.parse()?;
        if epoch.plan().is_none() {
            return Err(TokenError::NoRecovery(text.to_owned()));
        }
        Ok(Token {
            epoch,
            member: member.parse().map_err(|_| wrong("MEMBER"))?,
            disk: u64::from_str_radix(disk, 16).map_err(|_| wrong("DISK"))?,
            last: last.parse().map_err(|()| wrong("TERM.INDEX"))?,
            bump: bump.parse().ok().filter(|bump| *bump <= BUMP_MAX).ok_or_else(|| wrong("BUMP"))?,
        })
    }
}

impl From<Token> for String {
    fn from(token: Token) -> String {
        token.to_string()
    }
}

impl TryFrom<String> for Token {
    type Error = TokenError;
    fn try_from(text: String) -> Result<Token, TokenError> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "1-7f3c09/8e9e05c52164694d/4d1f/7.1042/0";

    #[test]
    fn a_token_is_read_as_it_is_written() {
        let token: Token = TEXT.parse().unwrap();
        assert_eq!(token.disk, 0x4d1f);
        assert_eq!(token.last, LogId { term: Term(7), index: LogIndex(1042) });
        assert_eq!(token.to_string(), TEXT);
    }

    #[test]
    fn what_is_no_token_is_refused_by_the_part_that_is_wrong() {
        for (text, part) in [
            ("", "five parts"),
            ("1-a/1/1/1.1", "five parts"),
            ("0/1/1/1.1/0", "epoch must be greater than 0"),
            ("1/1/1/1.1/0", "epoch"),
            ("1-a/x/1/1.1/0", "MEMBER"),
            ("1-a/1/x/1.1/0", "DISK"),
            ("1-a/1/1/11/0", "TERM.INDEX"),
            ("1-a/1/1/1.1/-1", "BUMP"),
            ("1-a/1/1/1.1/9000000000000000000", "BUMP"),
        ] {
            let error = text.parse::<Token>().unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn the_term_counts_before_the_index() {
        let id = |text: &str| text.parse::<LogId>().unwrap();
        assert!(id("3.10") > id("2.900"));
        assert!(id("3.11") > id("3.10"));
    }
}
