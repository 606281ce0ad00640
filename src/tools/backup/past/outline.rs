//! Describes the histories of a store, so that a client without access to it can find those of its cluster.

use jiff::Timestamp;
use kvorum_client::Client;
use kvorum_core::transfer::Window;
use serde::{Deserialize, Serialize};

use super::Reader;
use crate::Result;
use crate::feed::Position;
use crate::history::identify::Origin;
use crate::history::{Histories, History};
use crate::layout::Timeline;
use crate::member::Member;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Inventory {
    pub histories: Vec<Outline>,
    /// The error of a document that cannot be read, if there is one.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Outline {
    pub id: String,
    timeline: Timeline,
    /// The highest revision in the store, and the last time at which the history stored anything.
    pub last_revision: i64,
    pub last_time: Timestamp,
    /// Each history from which it took its data, with the last revision that both have in common.
    pub ancestors: Vec<(String, i64)>,
    /// The earlier histories with the same identity that it was found not to be.
    pub distinct_from: Vec<String>,
    /// The revision and time of each usable backup, oldest first.
    pub backups: Vec<(i64, Timestamp)>,
    pub windows: Vec<Window>,
}

/// What a running cluster says about itself.
pub struct ClusterIdentity {
    timeline: Timeline,
    revision: i64,
    /// The history and the revision that it was restored from.
    pub restored_from: Option<(String, i64)>,
}

impl ClusterIdentity {
    /// `position` must have been read after the inventory, so that the store cannot be ahead of it.
    pub async fn read(client: &Client, position: Position) -> Result<Self> {
        let Member { timeline, origin, .. } = Member::probe_at(client.clone(), position).await?;
        let restored_from = match origin {
            Origin::Restored(ancestor) => Some((ancestor.history, ancestor.revision)),
            _ => None,
        };
        Ok(Self { timeline, revision: position.revision, restored_from })
    }

    /// Returns whether the identity and the revision allow the history to be the cluster's own.
    pub fn may_own(&self, history: &Outline) -> bool {
        history.timeline.may_equal(&self.timeline) && history.last_revision <= self.revision
    }
}

impl Reader {
    pub fn inventory(&self) -> Inventory {
        let outline = |whole: &History<'_>| {
            let (history, extent) = (self.history(whole.id).ok()?, whole.extent());
            let ancestors = whole.ancestors().into_iter();
            let backups = history.backups.iter().filter(|backup| backup.is_good());
            let windows = history.spans().into_iter().filter_map(|span| history.window(span));
            Some(Outline {
                id: whole.id.to_owned(),
                timeline: whole.timeline(),
                last_revision: extent.end_revision,
                last_time: extent.end_time,
                ancestors: ancestors.map(|ancestor| (ancestor.history.clone(), ancestor.revision)).collect(),
                distinct_from: whole.distinct_from().into_iter().map(str::to_owned).collect(),
                backups: backups.map(|backup| (backup.info().revision, backup.info().time)).collect(),
                windows: windows.map(|(window, _)| window).collect(),
            })
        };
        Inventory {
            histories: Histories::of(&self.catalog).iter().filter_map(outline).collect(),
            problem: self.catalog.errors().next().map(ToString::to_string),
        }
    }
}
