//! The members, alarms, tenants and import of a cluster, as a checkpoint stores them.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_core::feature::FeatureLevel;
use kvorum_core::membership::{Alarms, Members};
use kvorum_core::types::MemberId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::history::History;
use crate::import::{Import, Phase};
use crate::mvcc::transfer::Origin;
use crate::tenant::Tenants;

/// The replicated state beside the key space.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cluster {
    #[serde(serialize_with = "write_members", deserialize_with = "read_members")]
    pub(crate) members: Arc<Members>,
    pub(crate) alarms: Alarms,
    /// Of the NOSPACE alarms that end by themselves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) alarm_causes: Vec<(MemberId, AlarmCause)>,
    pub(crate) version: Option<String>,
    #[serde(default, skip_serializing_if = "Tenants::is_empty", with = "Tenants")]
    pub(crate) tenants: Arc<Tenants>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) import: Option<Import>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) history: Option<History>,
    /// By member.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) incarnations: BTreeMap<u64, Record>,
    /// A checkpoint stores this in its version number.
    #[serde(skip)]
    pub(crate) feature_level: FeatureLevel,
}

impl Cluster {
    pub(crate) fn origin(&self) -> Origin {
        let import = self.import.as_ref();
        Origin {
            history: self.history.map_or(0, |history| history.id.get()),
            import_session: import.map_or(0, |import| import.session),
            build: import.and_then(|import| import.adopted).map_or(0, |adopted| adopted.build),
        }
    }

    /// Returns the phase of an import that is not promoted yet.
    pub(crate) fn standby_phase(&self) -> Option<Phase> {
        self.import.as_ref().map(|import| import.phase).filter(|phase| *phase != Phase::Promoted)
    }
}

fn write_members<S: Serializer>(members: &Arc<Members>, to: S) -> Result<S::Ok, S::Error> {
    members.as_ref().serialize(to)
}

fn read_members<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<Members>, D::Error> {
    Members::deserialize(from).map(Arc::new)
}

/// The resource that a member lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlarmCause {
    /// The member's own data has filled its volume.
    Disk = 1,
    Memory = 2,
    /// Another program has filled the member's volume, and too few other voters have space.
    FilledVolumes = 3,
    Quota = 4,
}

impl AlarmCause {
    /// The level from which alarms have causes.
    pub const FEATURE_LEVEL: FeatureLevel = FeatureLevel(3);

    /// The level from which the quota is recorded as a cause.
    pub(crate) const QUOTA_LEVEL: FeatureLevel = FeatureLevel(4);

    pub(crate) fn from_number(number: u32) -> Option<Self> {
        [Self::Disk, Self::Memory, Self::FilledVolumes, Self::Quota]
            .into_iter()
            .find(|cause| *cause as u32 == number)
    }
}

/// The fields of an `Incarnation` after its member.
type Record = [u64; 5];
