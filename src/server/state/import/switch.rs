//! The stored state of a switch. `standby::switch` has its transitions, and explains why they are safe.

use std::time::Duration;

use kvorum_core::transfer::switch::SwitchMode as Mode;
use kvorum_core::types::Revision;
use kvorum_proto::kvorumpb as pb;
use serde::{Deserialize, Serialize};

use crate::auth::AuthStore;

/// Checkpoints spell the modes in lowercase.
mod stored_mode {
    use kvorum_core::transfer::switch::SwitchMode as Mode;
    use serde::{Deserialize, Deserializer, Serializer, de};

    fn name(mode: Mode) -> String {
        format!("{mode:?}").to_lowercase()
    }

    pub(super) fn serialize<S: Serializer>(mode: &Mode, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&name(*mode))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Mode, D::Error> {
        let text = String::deserialize(from)?;
        let mode = Mode::ALL.into_iter().find(|mode| name(*mode) == text);
        mode.ok_or_else(|| de::Error::custom(format!("unknown mode {text:?}")))
    }
}

/// The version of the source's users and roles that was imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceAuth {
    pub enabled: bool,
    pub revision: u64,
    /// The revision of this cluster's auth store after the import.
    pub(crate) local_revision: u64,
}

impl SourceAuth {
    /// Returns whether `store` has changed since the import.
    pub fn is_changed(self, store: &AuthStore) -> bool {
        (store.is_enabled(), store.revision()) != (self.enabled, self.local_revision)
    }
}

/// See [`pb::Report`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) time: i64,
    pub(crate) source_revision: i64,
    pub(crate) synced_at: i64,
    pub(crate) seconds_without_direct_writes: Option<u64>,
    pub(crate) last_direct_revision: i64,
}

/// See [`pb::ClaimStatus`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) follower: u64,
    pub(crate) beat: u64,
    pub(crate) time: i64,
    pub(crate) has_changed_hands: bool,
}

impl Claim {
    fn describe(self) -> pb::ClaimStatus {
        let Claim { follower, beat, time, has_changed_hands } = self;
        pb::ClaimStatus { follower, beat, time, has_changed_hands }
    }
}

/// The replicated state of a switch. [`pb::SwitchStatus`] describes most fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switch {
    #[serde(with = "stored_mode")]
    pub mode: Mode,
    pub epoch: u64,
    /// Counts the steps that change who may write to the source: Promote, Failover, Mirror, StepBack and Abandon.
    pub(crate) handovers: u64,
    pub(crate) fence: u64,
    pub released: Vec<u64>,
    pub(crate) timeout_millis: u64,
    pub(crate) source_locked: bool,
    pub(crate) failed_over: bool,
    pub message: String,
    pub source_auth: Option<SourceAuth>,
    pub(crate) report: Option<Report>,
    // The remaining fields are set only from feature level 3 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) claim: Option<Claim>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) deferred_compaction: Option<Revision>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) abandoned: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) overruled_record: Option<u64>,
}

impl Switch {
    /// Returns how long a mode that blocks writes may last.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_millis)
    }

    pub fn describe(&self, auth: &AuthStore) -> pb::SwitchStatus {
        pb::SwitchStatus {
            mode: self.mode as i32,
            epoch: self.epoch,
            fence: self.fence,
            released: self.released.clone(),
            source_locked: self.source_locked,
            failed_over: self.failed_over,
            message: self.message.clone(),
            source_auth: self
                .source_auth
                .map(|source| pb::AuthVersion { enabled: source.enabled, revision: source.revision }),
            auth_changed: self.source_auth.is_some_and(|source| source.is_changed(auth)),
            report: self.report.map(|report| pb::Report {
                time: report.time,
                source_revision: report.source_revision,
                synced_at: report.synced_at,
                seconds_without_direct_writes: report.seconds_without_direct_writes,
                last_direct_revision: report.last_direct_revision,
            }),
            claim: self.claim.map(Claim::describe),
            deferred_compaction: self.deferred_compaction.map_or(0, |revision| revision.0),
            abandoned: self.abandoned,
            returned: self.handovers > 0 && matches!(self.mode, Mode::Idle | Mode::Forwarding),
            overruled_record: self.overruled_record.unwrap_or(0),
        }
    }
}
