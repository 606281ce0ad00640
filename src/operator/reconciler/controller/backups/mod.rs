//! The controllers of `KvorumBackup` and `KvorumBackupSchedule`.
//!
//! A reconcile first plans from the watch caches, which needs no request to the API server. If that plan would
//! write anything but the recoverable window, it reads the objects from the API server and plans again. A lagging
//! cache therefore cannot start a second Pod or an overlapping backup.

mod access;
mod backup;
mod digest_key;
mod metrics;
mod objects;
mod schedule;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::channel::mpsc::{self, UnboundedSender};
use futures::{Stream, StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::runtime::controller::{Action, Config, Error};
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::{Controller, WatchStreamExt, watcher};
use kube::{Resource, ResourceExt};
use kvorum_api::{KvorumBackup, KvorumBackupSchedule};
use kvorum_planner::reported::EventReason;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

pub(super) use self::metrics::BackupMetrics;
use self::objects::Namespaced;
use super::{Context, GuardedCluster};
use crate::objects::helper::HELPER_LABEL;
use crate::platform::kubernetes::Guarded;
use crate::platform::kubernetes::SecretCache;
use crate::platform::{Event, PlatformError, chain, kubernetes};

const CRD_POLL_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const UNREADABLE_INTERVAL: Duration = Duration::from_secs(300);

/// Concurrent reconciles per controller. They are separate from the cluster controller's.
const CONCURRENCY: u16 = 4;

type Cache<K> = Store<Guarded<K>>;
type ScheduleRef = ObjectRef<Guarded<KvorumBackupSchedule>>;

struct BackupContext {
    operator: Arc<Context>,
    clusters: Store<GuardedCluster>,
    backups: Cache<KvorumBackup>,
    pods: Cache<Pod>,
    /// Keeps a Secret cache open for each schedule with an archiver, by namespace and name.
    secrets: Mutex<HashMap<(String, String), Arc<SecretCache>>>,
}

/// Runs both controllers for one namespace, or for all, until `stop`.
pub(super) async fn run(
    operator: Arc<Context>,
    clusters: Store<GuardedCluster>,
    namespace: Option<&str>,
    stop: CancellationToken,
) {
    if stop.run_until_cancelled(wait_for_crds(&operator, namespace)).await.is_none() {
        return;
    }
    let (wake, explain_waking) = mpsc::unbounded();
    let (schedules, schedule_events) =
        watch::<KvorumBackupSchedule>(&operator, namespace, None, wake.clone());
    let (backups, backup_events) = watch::<KvorumBackup>(&operator, namespace, None, wake.clone());
    let (pods, pod_events) = watch::<Pod>(&operator, namespace, Some(HELPER_LABEL.to_owned()), wake);
    let rotated = secret_readers(&operator, namespace, schedules.clone());
    let context = Arc::new(BackupContext {
        operator,
        clusters,
        backups: backups.clone(),
        pods,
        secrets: Mutex::default(),
    });
    let backups = Controller::for_stream(backup_events, backups).owns_stream(pod_events);
    let schedules =
        Controller::for_stream(schedule_events, schedules).reconcile_on(explain_waking).reconcile_on(rotated);
    tokio::join!(drive(backups, &context, &stop), drive(schedules, &context, &stop));
}

/// An installation that was upgraded without the new CRDs or RBAC rules must keep managing its clusters.
async fn wait_for_crds(operator: &Context, namespace: Option<&str>) {
    let backups = operator.server.api::<Guarded<KvorumBackup>>(namespace);
    let schedules = operator.server.api::<Guarded<KvorumBackupSchedule>>(namespace);
    let one = ListParams::default().limit(1);
    let mut is_logged = false;
    while let Err(error) = tokio::try_join!(backups.list(&one), schedules.list(&one)) {
        if !std::mem::replace(&mut is_logged, true) {
            tracing::warn!(namespace, %error, "backups are disabled until their CRDs and RBAC rules are installed");
        }
        tokio::time::sleep(CRD_POLL_INTERVAL).await;
    }
}

/// Returns a cache and the stream that fills it. A change also wakes the schedule that owns the object.
fn watch<K: Namespaced>(
    operator: &Context,
    namespace: Option<&str>,
    labels: Option<String>,
    wake: UnboundedSender<ScheduleRef>,
) -> (Cache<K>, impl Stream<Item = watcher::Result<Guarded<K>>> + Send + use<K>) {
    let (cache, writer) = reflector::store();
    let events = kubernetes::watch(operator.server.api::<Guarded<K>>(namespace), labels)
        .reflect(writer)
        .touched_objects()
        .inspect_ok(move |object| {
            for owner in object.owner_references() {
                if let Some(schedule) = ScheduleRef::from_owner_ref(object.namespace().as_deref(), owner, ())
                {
                    // The receiver is gone only during shutdown.
                    let _ = wake.unbounded_send(schedule);
                }
            }
        });
    (cache, events)
}

/// Yields the schedules of a cluster whenever a Secret changes that the cluster or its archivers use.
fn secret_readers(
    operator: &Context,
    namespace: Option<&str>,
    schedules: Cache<KvorumBackupSchedule>,
) -> impl Stream<Item = ScheduleRef> + Send + use<> {
    operator.server.secret_changes(namespace).flat_map(move |(namespace, cluster)| {
        let readers = schedules.state_filter(|schedule| {
            schedule.meta().namespace.as_ref() == Some(&namespace)
                && schedule.0.as_ref().is_ok_and(|schedule| schedule.spec.cluster_name == cluster)
        });
        futures::stream::iter(readers).map(|schedule| ScheduleRef::from_obj(&schedule))
    })
}

trait Reconcile: access::OfCluster {
    /// Returns the delay until the next reconcile.
    fn reconcile(
        &self,
        context: &BackupContext,
    ) -> impl Future<Output = Result<Duration, PlatformError>> + Send;
}

async fn drive<K: Reconcile>(
    controller: Controller<Guarded<K>>,
    context: &Arc<BackupContext>,
    stop: &CancellationToken,
) {
    let mut results = controller
        .with_config(Config::default().concurrency(CONCURRENCY))
        .graceful_shutdown_on(stop.clone().cancelled_owned())
        .run(reconcile, |_, _, _| Action::requeue(RETRY_INTERVAL), context.clone())
        .boxed();
    while let Some(result) = results.next().await {
        match result {
            Ok(_) => {}
            Err(Error::ObjectNotFound(gone)) => {
                let (kind, namespace) = (K::kind(&()), gone.namespace.unwrap_or_default());
                context.metrics().forget(&kind, &namespace, &gone.name);
                if kind == KvorumBackupSchedule::kind(&()) {
                    context.secrets.lock().remove(&(namespace, gone.name));
                }
            }
            Err(Error::ReconcilerFailed(error, object)) => {
                tracing::warn!(%object, error = chain(&error), "reconcile failed")
            }
            Err(error) => tracing::warn!(kind = %K::kind(&()), error = chain(&error), "watch failed"),
        }
    }
}

async fn reconcile<K: Reconcile>(
    object: Arc<Guarded<K>>,
    context: Arc<BackupContext>,
) -> Result<Action, PlatformError> {
    if let Ok(object) = &object.0
        && let Some(delay) = Box::pin(context.wait_for_access(object)).await?
    {
        return Ok(Action::requeue(delay));
    }
    let start = Instant::now();
    let result = match &object.0 {
        Ok(object) => Box::pin(object.reconcile(&context)).await,
        Err(invalid) => {
            let note = format!(
                "Cannot parse this resource: {}. Fix the value or upgrade the operator.",
                invalid.error
            );
            context
                .record(
                    object.object_ref(&()),
                    &[Event { warning: true, reason: EventReason::Unreadable.into(), note }],
                )
                .await;
            Ok(UNREADABLE_INTERVAL)
        }
    };
    let label = if result.is_ok() { "success" } else { "error" };
    context.operator.metrics.reconciled(&K::kind(&()).to_lowercase(), label, start.elapsed());
    result.map(Action::requeue)
}

impl BackupContext {
    fn metrics(&self) -> &BackupMetrics {
        &self.operator.metrics.backups
    }
}
