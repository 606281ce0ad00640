//! Why a member stays up without running Raft.

use kvorum_client::ServerState;
use kvorum_core::reason::ReasonCode;

/// A condition that no restart ends. The member reports it, because a crash loop would hide it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// `--kvorum-hold` is set.
    Held,
    /// The flags or the release do not fit the data directory or the cluster.
    Rejected(ReasonCode, String),
    Corrupt(String),
    /// The member runs from another data directory.
    Copied(String),
    /// The leader lacks writes that this member has committed. The data stays usable for a recovery.
    Diverged(String),
}

impl Refusal {
    pub fn reason(&self) -> &str {
        match self {
            Self::Held => "inspect-only mode; restart without --kvorum-hold to serve requests",
            Self::Rejected(_, reason)
            | Self::Corrupt(reason)
            | Self::Copied(reason)
            | Self::Diverged(reason) => reason,
        }
    }

    pub(crate) fn state(&self) -> ServerState {
        match self {
            Self::Held => ServerState::Hold,
            Self::Rejected(..) => ServerState::Refused,
            Self::Corrupt(_) | Self::Copied(_) | Self::Diverged(_) => ServerState::Safe,
        }
    }

    pub(crate) fn code(&self) -> Option<ReasonCode> {
        match self {
            Self::Held => None,
            Self::Rejected(code, _) => Some(*code),
            Self::Corrupt(_) => Some(ReasonCode::DataCorrupt),
            Self::Copied(_) => Some(ReasonCode::DataCopied),
            Self::Diverged(_) => Some(ReasonCode::DataDiverged),
        }
    }

    /// Returns the message for the log, which has the way out unless the reason does.
    pub(crate) fn message(&self) -> &'static str {
        match self {
            Self::Held => "member is in inspect-only mode",
            Self::Rejected(..) => "member cannot start",
            Self::Corrupt(_) => {
                "data directory is unusable. If the cluster has quorum, remove this member and add it again \
                 with an empty data directory. Otherwise run kvorumctl recover to see what can be salvaged"
            }
            Self::Copied(_) => "data directory is a copy and cannot rejoin its cluster",
            Self::Diverged(_) => {
                "data directory holds writes that its cluster has lost. Stop the member, and save them with \
                 kvorumctl snapshot save --data-dir before you replace it"
            }
        }
    }
}
