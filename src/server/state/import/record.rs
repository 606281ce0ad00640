//! The stored state of an import: its phase, its seal and its builds.

use bytes::Bytes;
use kvorum_core::reason::ReasonCode;
use kvorum_core::transfer::switch::SwitchMode as Mode;
use kvorum_core::types::Revision;
use kvorum_proto::kvorumpb::SealKind;
use serde::{Deserialize, Serialize};

use super::refusal::Refusal;
use super::switch::Switch;
use super::upload::Upload;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    #[default]
    Loading,
    Following,
    Promoted,
}

/// The replicated state of an import. It stays after promotion.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Import {
    pub phase: Phase,
    /// The log index of its Begin.
    pub session: u64,
    pub source: String,
    /// The last imported revision.
    pub revision: Revision,
    pub loaded_records: u64,
    pub allow_reads: bool,
    /// The leases that promotion had to create.
    pub missing_leases: u64,
    pub(crate) upload: Option<Upload>,
    /// The ID of the last upload that was applied.
    pub(crate) applied_upload: u64,
    /// Absent until the first Switch step, which needs feature level 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch: Option<Switch>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seal: Option<Seal>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<Build>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopted: Option<Adopted>,
}

impl Import {
    pub fn mode(&self) -> Mode {
        self.switch.as_ref().map_or(Mode::Idle, |switch| switch.mode)
    }

    /// Returns whether an emergency return has made the source the primary.
    pub fn is_abandoned(&self) -> bool {
        self.switch.as_ref().is_some_and(|switch| switch.abandoned)
    }

    /// Returns the cluster ID that ends the `source` of a migration.
    pub fn source_cluster_id(&self) -> Option<u64> {
        u64::from_str_radix(self.source.rsplit(' ').next()?, 16).ok()
    }

    /// Returns the number of mode changes.
    pub fn epoch(&self) -> u64 {
        self.switch.as_ref().map_or(0, |switch| switch.epoch)
    }

    /// Returns the import if it has this session.
    pub fn for_session(import: Option<Import>, session: u64) -> Result<Import, Refusal> {
        let current = import.as_ref().map(|import| import.session);
        import.filter(|import| import.session == session).ok_or_else(|| {
            let cause =
                current.map_or("no import has begun".to_owned(), |id| format!("the current session is {id}"));
            Refusal::new(ReasonCode::StandbyFenced, format!("import session {session} is not valid: {cause}"))
        })
    }

    pub fn require_phase(&self, phase: Phase) -> Result<(), Refusal> {
        let wrong_phase = |message: &str| Err(Refusal::wrong_phase(message));
        match self.phase {
            current if current == phase => Ok(()),
            Phase::Loading => wrong_phase("the snapshot is still loading; call Follow first"),
            Phase::Following => wrong_phase("the snapshot is already loaded; call Begin to load another"),
            Phase::Promoted => Err(Refusal::promoted()),
        }
    }
}

/// What a member lets clients do with keys and leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAccess {
    /// The cluster is empty and the member expects an import.
    Waiting,
    Loading,
    Following {
        allow_reads: bool,
    },
    /// Members pass requests to the source.
    Forwarding,
    Full,
    /// An emergency return has made the source the primary.
    Abandoned,
}

pub(crate) type KeyHash = [u8; 32];

/// See [`SealKind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Seal {
    Key(KeyHash),
    Certificate(KeyHash),
    Waived,
}

impl Seal {
    pub fn admits(self, key: Option<KeyHash>, has_certificate: bool) -> bool {
        match self {
            Seal::Key(expected) => key == Some(expected),
            Seal::Certificate(expected) => has_certificate || key == Some(expected),
            Seal::Waived => true,
        }
    }

    pub fn kind(self) -> SealKind {
        match self {
            Seal::Key(_) => SealKind::Key,
            Seal::Certificate(_) => SealKind::Certificate,
            Seal::Waived => SealKind::Waived,
        }
    }
}

/// A build that may still be adopted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Build {
    /// The log index of its Prepare.
    pub id: u64,
    /// The number of renewals.
    pub beat: u64,
    pub compacted: Revision,
}

/// The build that a session's first records come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adopted {
    pub build: u64,
    /// The log index of its Adopt.
    pub index: u64,
}

/// Identifies the finished files of a build.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BuildId {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub digest: Bytes,
}
