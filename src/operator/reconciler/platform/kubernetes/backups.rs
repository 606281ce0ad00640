//! Finds a cluster's schedules, and its newest backup or archived revision in the status of its backup resources.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::api::{Api, ApiResource, DynamicObject, ListParams};
use kvorum_api::{
    BackupPhase, HistoryPoint, ImportPhase, KvorumBackup, KvorumBackupSchedule, KvorumCluster, RecoveryPolicy,
};
use kvorum_planner::observed::{BackupSource, Backups, Observed, RestorePoint, Schedule};
use parking_lot::Mutex;

use super::Guarded;
use super::Kubernetes;
use super::error::failed;
use crate::platform::{PlatformError, chain};

/// A cluster without quorum is reconciled twice a second.
const READ_INTERVAL: SignedDuration = SignedDuration::from_secs(3);

/// With `AcceptLoss`, the status shows what would stop a restore before there is a loss.
const IDLE_READ_INTERVAL: SignedDuration = SignedDuration::from_secs(30);

#[derive(Clone)]
pub(super) struct Read {
    time: Timestamp,
    /// `None` if they were not read.
    pub(super) backups: Option<Backups>,
    pub(super) schedules: Result<Vec<Schedule>, String>,
    pub(super) missing_key: Option<String>,
}

pub(super) type LastRead = Arc<Mutex<Option<Read>>>;

impl Kubernetes {
    /// Reads the backups only while the cluster has no quorum or may still need to import its data. An error is part of
    /// the result, because it must not block the cluster's repair.
    pub(super) async fn read_backups(&self, cluster: &KvorumCluster, observed: &Observed) -> Option<Read> {
        let now = self.server.clock.now();
        let status = &observed.last_status;
        let lost_at = status.recovery.as_ref().and_then(|recovery| Some(recovery.since.as_ref()?.0));
        let is_following = status
            .migration
            .as_ref()
            .is_some_and(|migration| migration.import.phase == ImportPhase::Following);
        let is_idle = lost_at.is_none() && (!observed.may_lack_data() || is_following);
        let accepts_loss = cluster.spec.recovery.policy == RecoveryPolicy::AcceptLoss;
        if is_idle && !accepts_loss {
            return None;
        }
        let needs_backups = !is_idle && !observed.awaits_grants();
        let is_recent = |last: &Read| match now.duration_since(last.time).abs() {
            _ if last.backups.is_some() != needs_backups => false,
            age if is_idle => age < IDLE_READ_INTERVAL,
            // Before the grants, a cached result could miss a schedule that a manifest lists after its cluster.
            age => needs_backups && age < READ_INTERVAL && Some(last.time) >= lost_at,
        };
        let cached = self.backups.lock().clone().filter(is_recent);
        Some(match cached {
            Some(read) => read,
            None => {
                let restored = observed.memory().restored_point();
                let mut read = self.read_resources(cluster, restored.as_ref(), needs_backups).await;
                if accepts_loss {
                    read.missing_key = self.missing_key(read.schedules.iter().flatten()).await;
                }
                self.backups.lock().insert(read).clone()
            }
        })
    }

    async fn read_resources(
        &self,
        cluster: &KvorumCluster,
        restored: Option<&HistoryPoint>,
        needs_backups: bool,
    ) -> Read {
        let time = self.server.clock.now();
        let listed = async {
            let backups = if needs_backups { self.list_backups().await? } else { Vec::new() };
            Ok::<_, PlatformError>((backups, self.list_schedules().await?))
        };
        let (backups, schedules) = match listed.await {
            Ok((listed, schedules)) => {
                let other = find_other(cluster, &listed);
                let backups = Vec::from_iter(listed.into_iter().filter_map(|backup| backup.0.ok()));
                let newest = newest(cluster, restored, &backups, &schedules).map(Backups::Newest);
                (newest.or(other).unwrap_or_default(), Ok(own_schedules(cluster, &backups, &schedules)))
            }
            Err(error) => (Backups::Unreadable(chain(&error)), Err(chain(&error))),
        };
        Read { time, backups: needs_backups.then_some(backups), schedules, missing_key: None }
    }

    /// Reads only the metadata of a Secret, so the operator never has the private key.
    async fn missing_key(&self, schedules: impl Iterator<Item = &Schedule>) -> Option<String> {
        for Schedule { name, store, .. } in schedules {
            let Some(secret) = store.identity_secret() else {
                if store.age().is_some() {
                    return Some(format!(
                        "KvorumBackupSchedule {name} has no store.encryption.identitySecret; set it"
                    ));
                }
                continue;
            };
            let secrets = self.server.api::<Secret>(Some(&self.namespace));
            if let Ok(None) = secrets.get_metadata_opt(secret).await {
                return Some(format!(
                    "Secret {secret} of KvorumBackupSchedule {name} does not exist; create it"
                ));
            }
        }
        None
    }

    async fn list_backups(&self) -> Result<Vec<Guarded<KvorumBackup>>, PlatformError> {
        let api = self.server.api::<Guarded<KvorumBackup>>(Some(&self.namespace));
        items("list KvorumBackups", api.list(&ListParams::default()).await)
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
        let status = schedule.status.as_ref();
        let has_window = status.is_some_and(|status| status.recoverable_window.is_some());
        let has_backup = backups.iter().any(|backup| {
            backup.spec.schedule_name.as_ref() == Some(&name) && phase(backup) == Some(BackupPhase::Succeeded)
        });
        Schedule {
            name,
            store: schedule.spec.store.clone(),
            has_archive,
            acknowledged: schedule.spec.acknowledged_histories.clone(),
            is_unreported: !if has_archive { has_window } else { has_backup },
            has_reported: has_window
                || has_backup
                || status.is_some_and(|status| status.last_successful_time.is_some()),
        }
    };
    own.map(describe).collect()
}

fn phase(backup: &KvorumBackup) -> Option<BackupPhase> {
    backup.status.as_ref()?.phase
}

/// Returns a backup that may have data of a cluster with this name. A schedule's running one shows in its store.
fn find_other(cluster: &KvorumCluster, backups: &[Guarded<KvorumBackup>]) -> Option<Backups> {
    let may_have_data = |backup: &KvorumBackup| match phase(backup) {
        _ if backup.spec.cluster_name != cluster.name_any() => false,
        Some(BackupPhase::Running) => backup.spec.schedule_name.is_none(),
        phase => phase == Some(BackupPhase::Succeeded),
    };
    let found = backups.iter().find(|backup| backup.0.as_ref().map_or(true, may_have_data))?;
    Some(Backups::Other { name: found.name_any() })
}

/// Ignores the data of an earlier cluster with this name, whose revisions are not comparable, unless this cluster was
/// `restored` to it.
fn newest(
    cluster: &KvorumCluster,
    restored: Option<&HistoryPoint>,
    backups: &[KvorumBackup],
    schedules: &[KvorumBackupSchedule],
) -> Option<RestorePoint> {
    let id = cluster.status.as_ref()?.cluster_id.as_ref()?;
    let own =
        backups.iter().filter(|backup| backup.spec.cluster_name == cluster.name_any()).filter_map(|backup| {
            let status = backup.status.as_ref()?;
            let is_usable = status.phase == Some(BackupPhase::Succeeded) && status.suspect.is_none();
            let is_source = restored.is_some_and(|point| {
                status.history.as_ref() == Some(&point.history) && status.revision == Some(point.revision)
            });
            (is_usable && (is_source || status.cluster_id.as_ref() == Some(id)))
                .then_some((backup.name_any(), status))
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
        let revision = |schedules: &[KvorumBackupSchedule]| {
            newest(&cluster, None, &backups, schedules).unwrap().revision
        };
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
