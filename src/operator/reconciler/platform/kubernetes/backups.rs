//! Finds a cluster's schedules, and its newest backup or archived revision in the status of its backup resources.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use kube::api::{Api, ApiResource, DynamicObject, ListParams};
use kvorum_api::{BackupPhase, ImportPhase, KvorumBackup, KvorumBackupSchedule, KvorumCluster};
use kvorum_planner::observed::{BackupSource, Backups, Observed, RestorePoint, Schedule};
use parking_lot::Mutex;

use super::Guarded;
use super::Kubernetes;
use super::error::failed;
use crate::platform::{PlatformError, chain};

/// A cluster without quorum is reconciled twice a second.
const READ_INTERVAL: SignedDuration = SignedDuration::from_secs(3);

type Read = (Backups, Result<Vec<Schedule>, String>);

pub(super) type LastRead = Arc<Mutex<Option<(Timestamp, Read)>>>;

impl Kubernetes {
    /// Makes requests only while the cluster has no quorum or may still need to import its data. An error is part of the
    /// result, because it must not block the cluster's repair.
    pub(super) async fn read_backups(&self, cluster: &KvorumCluster, observed: &Observed) -> Read {
        let now = self.server.clock.now();
        let status = &observed.last_status;
        let has_quorum = status.recovery.as_ref().is_none_or(|recovery| recovery.since.is_none());
        let is_following = status
            .migration
            .as_ref()
            .is_some_and(|migration| migration.import.phase == ImportPhase::Following);
        if has_quorum && (!observed.may_lack_data() || is_following) {
            return (Backups::None, Ok(Vec::new()));
        }
        // A manifest may list the schedule after its cluster, so a cached result could miss it.
        if observed.awaits_grants() {
            let schedules = self.list_schedules().await.map_err(|error| chain(&error));
            return (Backups::None, schedules.map(|schedules| own_schedules(cluster, &[], &schedules)));
        }
        if let Some((_, last)) =
            self.backups.lock().clone().filter(|(at, _)| now.duration_since(*at).abs() < READ_INTERVAL)
        {
            return last;
        }
        let read = match self.list_backups().await {
            Ok((backups, schedules)) => (
                newest(cluster, &backups, &schedules).map_or(Backups::None, Backups::Newest),
                Ok(own_schedules(cluster, &backups, &schedules)),
            ),
            Err(error) => (Backups::Unreadable(chain(&error)), Err(chain(&error))),
        };
        *self.backups.lock() = Some((now, read.clone()));
        read
    }

    async fn list_backups(&self) -> Result<(Vec<KvorumBackup>, Vec<KvorumBackupSchedule>), PlatformError> {
        let api = self.server.api::<Guarded<KvorumBackup>>(Some(&self.namespace));
        let backups = items("list KvorumBackups", api.list(&ListParams::default()).await)?;
        Ok((backups.into_iter().filter_map(|backup| backup.0.ok()).collect(), self.list_schedules().await?))
    }

    /// Returns this cluster's schedules.
    async fn list_schedules(&self) -> Result<Vec<KvorumBackupSchedule>, PlatformError> {
        let kind = ApiResource::erase::<KvorumBackupSchedule>(&());
        let api = Api::<DynamicObject>::namespaced_with(self.server.client(), &self.namespace, &kind);
        parse_schedules(
            &self.name,
            items("list KvorumBackupSchedules", api.list(&ListParams::default()).await)?,
        )
    }
}

/// Without the CRD, there are no such resources.
fn items<K: Clone>(
    doing: &str,
    list: kube::Result<kube::core::ObjectList<K>>,
) -> Result<Vec<K>, PlatformError> {
    match list {
        Ok(list) => Ok(list.items),
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(Vec::new()),
        Err(error) => Err(failed(doing, error)),
    }
}

/// Fails if one of the cluster's schedules does not parse, for example under a newer CRD. Its store may have backups.
fn parse_schedules(
    cluster: &str,
    listed: Vec<DynamicObject>,
) -> Result<Vec<KvorumBackupSchedule>, PlatformError> {
    let own = listed
        .into_iter()
        .filter(|object| object.data["spec"]["clusterName"].as_str().is_none_or(|name| name == cluster));
    own.map(|object| {
        let doing = format!("read KvorumBackupSchedule {}", object.name_any());
        object.try_parse().map_err(|error| PlatformError::new(doing, error))
    })
    .collect()
}

fn own_schedules(
    cluster: &KvorumCluster,
    backups: &[KvorumBackup],
    schedules: &[KvorumBackupSchedule],
) -> Vec<Schedule> {
    let own = schedules.iter().filter(|schedule| schedule.spec.cluster_name == cluster.name_any());
    let describe = |schedule: &KvorumBackupSchedule| {
        let name = schedule.name_any();
        let has_archive = schedule.spec.archive.is_some();
        let is_reported = match has_archive {
            true => schedule.status.as_ref().is_some_and(|status| status.recoverable_window.is_some()),
            false => backups.iter().any(|backup| {
                backup.spec.schedule_name.as_ref() == Some(&name)
                    && backup
                        .status
                        .as_ref()
                        .is_some_and(|status| status.phase == Some(BackupPhase::Succeeded))
            }),
        };
        Schedule {
            name,
            store: schedule.spec.store.clone(),
            has_archive,
            acknowledged: schedule.spec.acknowledged_histories.clone(),
            is_unreported: !is_reported,
        }
    };
    own.map(describe).collect()
}

/// Ignores the data of an earlier cluster with this name, whose revisions are not comparable.
fn newest(
    cluster: &KvorumCluster,
    backups: &[KvorumBackup],
    schedules: &[KvorumBackupSchedule],
) -> Option<RestorePoint> {
    let id = cluster.status.as_ref()?.cluster_id.as_ref()?;
    let own =
        backups.iter().filter(|backup| backup.spec.cluster_name == cluster.name_any()).filter_map(|backup| {
            let status = backup.status.as_ref()?;
            let is_usable = status.phase == Some(BackupPhase::Succeeded) && status.suspect.is_none();
            (is_usable && status.cluster_id.as_ref() == Some(id)).then_some((backup.name_any(), status))
        });
    let own: Vec<_> = own.collect();
    let archives = schedules.iter().filter(|schedule| schedule.spec.cluster_name == cluster.name_any());
    let may_be_newer = archives.clone().filter_map(|schedule| schedule.status.as_ref()).any(|status| {
        status.recoverable_window.is_some()
            && status.archiver.as_ref().is_none_or(|archiver| archiver.unreachable_since.is_some())
    });
    let archives = archives.filter_map(|schedule| {
        let window = schedule.status.as_ref()?.recoverable_window.as_ref()?;
        let is_own = Some(&window.last_time) >= cluster.metadata.creation_timestamp.as_ref()
            || own.iter().any(|(_, status)| status.history.is_some() && status.history == window.history);
        let source = BackupSource::Archive { schedule: schedule.name_any() };
        is_own.then_some(RestorePoint {
            source,
            revision: window.last_revision,
            time: window.last_time.0,
            may_be_newer,
        })
    });
    let snapshots = own.iter().filter_map(|(name, status)| {
        let source = BackupSource::Backup { name: name.clone() };
        Some(RestorePoint {
            source,
            revision: status.revision?,
            time: status.snapshot_time.as_ref()?.0,
            may_be_newer,
        })
    });
    // An archive wins a tie, because it may have later revisions than its status shows.
    snapshots.chain(archives).max_by_key(|point| point.revision)
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    fn resource<K: DeserializeOwned>(name: &str, spec: &Value, status: &Value) -> K {
        let metadata = json!({ "name": name, "creationTimestamp": "2026-03-02T00:00:00Z" });
        serde_json::from_value(json!({ "metadata": metadata, "spec": spec, "status": status })).unwrap()
    }

    #[test]
    fn only_sound_data_of_this_cluster_counts() {
        let spec = json!({ "clusterName": "db", "schedule": "@daily", "store": { "url": "s3://b" } });
        let backup = |name, id, revision: i64, suspect: Option<&str>| {
            let time = "2026-03-03T00:00:00Z";
            let status = json!({ "phase": "Succeeded", "clusterId": id, "revision": revision, "snapshotTime": time, "suspect": suspect });
            resource(name, &spec, &status)
        };
        let archive = |name, revision: i64, time: &str| {
            let window =
                json!({ "firstRevision": 1, "firstTime": time, "lastRevision": revision, "lastTime": time });
            resource(name, &spec, &json!({ "recoverableWindow": window }))
        };
        let cluster = resource("db", &json!({}), &json!({ "clusterId": "c1" }));
        let backups = [
            backup("own", "c1", 10, None),
            backup("other", "c2", 90, None),
            backup("bad", "c1", 80, Some("x")),
        ];
        let earlier = archive("old", 70, "2026-03-01T00:00:00Z");
        let current = archive("new", 20, "2026-03-04T00:00:00Z");
        let revision =
            |schedules: &[KvorumBackupSchedule]| newest(&cluster, &backups, schedules).unwrap().revision;
        assert_eq!(revision(std::slice::from_ref(&earlier)), 10);
        assert_eq!(revision(&[earlier, current]), 20);
    }

    #[test]
    fn a_schedule_that_does_not_parse_is_unreadable_only_for_its_cluster() {
        let spec = serde_json::json!({ "clusterName": "db", "schedule": "@daily", "store": "a later form" });
        let object = serde_json::json!({ "metadata": { "name": "nightly" }, "spec": spec });
        let listed = || vec![serde_json::from_value(object.clone()).unwrap()];
        let error = chain(&parse_schedules("db", listed()).unwrap_err());
        assert!(error.starts_with("read KvorumBackupSchedule nightly"), "{error}");
        assert!(parse_schedules("other", listed()).unwrap().is_empty());
    }
}
