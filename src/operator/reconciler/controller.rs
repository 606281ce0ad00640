//! Runs the operator on Kubernetes, and decides which clusters to reconcile and when.
//!
//! A reconcile starts when a cluster or one of its objects changes, or when the last reconcile's requeue delay ends.
//! [`super::reconcile`] defines what a reconcile does.

mod backups;
mod changes;
mod cluster_metrics;
mod election;
mod health;
mod install;
mod metrics;
mod options;
mod ownership;
mod requests;
mod requeue;
mod unreadable;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt};
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::runtime::controller::Action;
use kube::runtime::events::{Recorder, Reporter};
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::utils::Backoff;
use kube::runtime::{Controller, Predicate, PredicateConfig, WatchStreamExt, predicates};
use kube::{Resource, ResourceExt};
use parking_lot::Mutex;
use rand::Rng;
use rustix::process::{Rlimit, getrlimit, setrlimit};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use self::changes::changes;
use self::election::Election;
use self::health::Readiness;
pub use self::install::apply_crds;
use self::metrics::Metrics;
pub use self::metrics::describe_metrics;
pub use self::options::Options;
use self::ownership::{Decision, Identity, Ownership};
use self::requeue::{MIN_INTERVAL, backoff, backoff_after_refusal, next_reconcile};
use super::leader_lease::LeaderLease;
use super::members::is_refusal;
use super::objects::helper::HELPER_LABEL;
use super::objects::{CLUSTER_LABEL, FIELD_MANAGER, Image};
use super::platform::kubernetes::{ApiServer, Kubernetes, Refused, ServerClock, news, watch};
use super::platform::{PlatformError, chain};
use super::reconcile::{Reconciler, Reconciliation};
use crate::platform::kubernetes::Guarded;
use kvorum_api::KvorumCluster;
use kvorum_core::clock::SystemClock;

/// Without a limit, an overloaded operator would find every member slow and start all reconciles at once.
const WAITING_PER_TURN: usize = 8;

/// Why the operator stopped.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot load the Kubernetes client configuration")]
    Config(#[source] kube::Error),
    #[error("cannot serve metrics and health on {address}")]
    Listen { address: std::net::SocketAddr, source: std::io::Error },
    #[error("cannot use Lease {name} in namespace {namespace}")]
    Lease { name: String, namespace: String, source: Box<kube::Error> },
    #[error("lost leader election Lease {name}; another replica may take over")]
    LeaseLost { name: String },
    #[error("cannot set up metrics")]
    Metrics(#[source] prometheus::Error),
}

/// A cluster that may have failed to deserialize.
type GuardedCluster = Guarded<KvorumCluster>;

/// The state that all reconciles share.
struct Context {
    server: ApiServer,
    image: Image,
    recorder: Recorder,
    metrics: Metrics,
    leader_lease: LeaderLease,
    ownership: Ownership,
    reconcilers: Mutex<HashMap<ObjectRef<GuardedCluster>, Arc<Reconciler<Kubernetes>>>>,
    failures: Mutex<HashMap<ObjectRef<GuardedCluster>, u32>>,
    /// One permit for each concurrent reconcile. The controller's own limit would start the newest request first, so the
    /// oldest would starve while other clusters have work.
    turns: Semaphore,
    /// Limits the reconciles that have released their turn while they wait for a member.
    waiting: Semaphore,
    operator_namespace: String,
}

/// Runs until `stop` is cancelled. It then finishes the running reconciles, and releases the Lease.
///
/// # Errors
/// See [`Error`]. After any error, the process should exit and be restarted.
pub async fn run(options: Options, stop: CancellationToken) -> Result<(), Error> {
    raise_file_limit();
    let metrics = Metrics::new().map_err(Error::Metrics)?;
    metrics.concurrency(options.concurrency);
    let config =
        kube::Config::infer().await.map_err(|error| Error::Config(kube::Error::InferConfig(error)))?;
    let clock = ServerClock::default();
    let client = requests::counted(config, metrics.clone(), clock.clone()).map_err(Error::Config)?;
    let server = ApiServer::new(client, clock);
    let readiness = Readiness::default();
    let address = options.listen_address;
    let serving = health::serve(address, readiness.clone(), metrics.clone());
    let working = run_as_leader(server, &options, readiness, metrics, stop);
    tokio::select! {
        served = serving => served.map_err(|source| Error::Listen { address, source }),
        worked = working => worked,
    }
}

/// The operator keeps a connection to every member, and container runtimes may set a soft limit of 1,024 files.
fn raise_file_limit() {
    let files = rustix::process::Resource::Nofile;
    let maximum = getrlimit(files).maximum;
    if let Err(error) = setrlimit(files, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, "failed to raise the file descriptor limit");
    }
}

/// Waits for the Lease, and then runs the controllers until `stop` is cancelled or the Lease is lost.
async fn run_as_leader(
    server: ApiServer,
    options: &Options,
    readiness: Readiness,
    metrics: Metrics,
    stop: CancellationToken,
) -> Result<(), Error> {
    if !options.leader_elect {
        run_controllers(server, options, readiness, metrics, LeaderLease::Unbounded, stop).await;
        return Ok(());
    }
    let name = &options.lease_name;
    let election = Election::enter(&server, options, Arc::new(SystemClock), metrics.clone()).await;
    let mut election = election.map_err(|source| Error::Lease {
        name: name.clone(),
        namespace: options.lease_namespace.clone(),
        source: Box::new(source),
    })?;
    readiness.set(true);
    tracing::info!(lease = name, identity = options.identity, "waiting to acquire leader lease");
    tokio::select! {
        () = election.won() => {}
        () = stop.cancelled() => {
            election.resign().await;
            return Ok(());
        }
    }
    tracing::info!(lease = name, "acquired leader lease");
    readiness.set(false);
    let leader_lease = election.leader_lease();
    let lost = tokio::select! {
        () = run_controllers(server, options, readiness, metrics, leader_lease, stop) => false,
        () = election.lost() => true,
    };
    if lost {
        return Err(Error::LeaseLost { name: name.clone() });
    }
    election.resign().await;
    Ok(())
}

/// Runs one controller for each watched namespace, or one for all namespaces.
async fn run_controllers(
    server: ApiServer,
    options: &Options,
    readiness: Readiness,
    metrics: Metrics,
    leader_lease: LeaderLease,
    stop: CancellationToken,
) {
    let reporter =
        Reporter { controller: FIELD_MANAGER.to_owned(), instance: Some(options.identity.clone()) };
    let recorder = Recorder::new(server.client(), reporter);
    let identity = Identity::of(options);
    let context = Arc::new(Context {
        ownership: Ownership::new(
            identity,
            server.clone(),
            recorder.clone(),
            leader_lease.clone(),
            Arc::new(SystemClock),
        ),
        recorder,
        server,
        image: options.image(),
        metrics,
        leader_lease,
        reconcilers: Mutex::default(),
        failures: Mutex::default(),
        operator_namespace: options.lease_namespace.clone(),
        turns: Semaphore::new(options.concurrency.into()),
        waiting: Semaphore::new(usize::from(options.concurrency) * WAITING_PER_TURN),
    });
    let namespaces = options.namespaces();
    let scopes: Vec<_> =
        if namespaces.is_empty() { vec![None] } else { namespaces.into_iter().map(Some).collect() };
    let (stores, reconciles): (Vec<_>, Vec<_>) =
        scopes.iter().map(|scope| reconciles(context.clone(), *scope, stop.clone())).unzip();
    let backups = futures::future::join_all(scopes.iter().zip(&stores).map(|(namespace, clusters)| {
        backups::run(context.clone(), clusters.clone(), *namespace, stop.clone())
    }));
    let report_ready = async {
        for store in &stores {
            // This fails only if the watch has ended, which also ends the reconciles.
            let _ = store.wait_until_ready().await;
        }
        readiness.set(true);
        std::future::pending::<()>().await
    };
    let all = futures::stream::select_all(reconciles.into_iter().map(StreamExt::boxed));
    tokio::select! {
        _ = futures::future::join(all.for_each(|()| async {}), backups) => {}
        () = report_ready => {}
    }
}

/// Starts the controller of one namespace, or of all. Returns its cache and the stream that drives its reconciles.
fn reconciles(
    context: Arc<Context>,
    namespace: Option<&str>,
    stop: CancellationToken,
) -> (Store<GuardedCluster>, impl Stream<Item = ()> + use<>) {
    let server = &context.server.clone();
    let shutdown_context = context.clone();
    // Ignore changes of the status. Reconciles write it, so each one would trigger the next.
    let changed = predicates::generation.combine(predicates::annotations).combine(predicates::finalizers);
    // Fixing an unreadable status does not change the generation.
    let changed = changed.combine(|cluster: &GuardedCluster| Some(u64::from(cluster.0.is_ok())));
    let (store, writer) = reflector::store();
    let clusters = server.watch_clusters(namespace).reflect(writer).applied_objects();
    let helpers = watch(server.api::<Pod>(namespace), Some(HELPER_LABEL.to_owned())).touched_objects();
    let controller =
        Controller::for_stream(clusters.predicate_filter(changed, PredicateConfig::default()), store)
            // A Pod that another program has created has no owner.
            .watches_stream(changes(server, namespace, news::of_pod), cluster_of)
            .owns_stream(changes(server, namespace, Service::resource_version))
            .owns_stream(changes(server, namespace, news::of_budget))
            .watches_stream(changes(server, namespace, news::of_claim), cluster_of)
            .owns_stream(changes(server, namespace, NetworkPolicy::resource_version))
            .watches_stream(changes(server, namespace, EndpointSlice::resource_version), cluster_of)
            .owns_stream(helpers)
            .reconcile_on(
                server
                    .secret_changes(namespace)
                    .map(|(namespace, name)| ObjectRef::new(&name).within(&namespace)),
            )
            .trigger_backoff(NoBackoff)
            .graceful_shutdown_on(async move {
                stop.cancelled().await;
                // Reconciles that still wait for a turn do not run.
                shutdown_context.turns.close();
            });
    let store = controller.store();
    let ended = controller.run(reconcile, after_failure, context.clone()).map(move |ended| {
        use kube::runtime::controller::Error::{ObjectNotFound, ReconcilerFailed};
        match ended {
            // `after_failure` has already handled a failed reconcile.
            Ok(_) | Err(ReconcilerFailed(..)) => {}
            Err(ObjectNotFound(gone)) => {
                context.forget(
                    &ObjectRef::new(&gone.name).within(gone.namespace.as_deref().unwrap_or_default()),
                );
            }
            Err(error) => tracing::warn!(%error, "watch failed"),
        }
    });
    (store, ended)
}

/// The cluster does not own its PVCs and EndpointSlices, so their label identifies it.
fn cluster_of(object: impl ResourceExt) -> Option<ObjectRef<GuardedCluster>> {
    let cluster = object.labels().get(CLUSTER_LABEL)?;
    Some(ObjectRef::new(cluster).within(&object.namespace()?))
}

/// Waits for a worker. The large futures are boxed only after that, because a whole fleet can be waiting.
async fn reconcile(cluster: Arc<GuardedCluster>, context: Arc<Context>) -> Result<Action, PlatformError> {
    let decision = context.ownership.identity.decide_cluster(cluster.annotations());
    if let Err(invalid) = &cluster.0
        && matches!(decision, Decision::Manage | Decision::Claim)
    {
        return Ok(Box::pin(unreadable::report(&context, &cluster, &invalid.error)).await);
    }
    let queued_at = Instant::now();
    let Ok(turn) = context.turns.acquire().await else { return Ok(Action::await_change()) };
    if decision != Decision::Manage {
        context.forget(&ObjectRef::from_obj(&*cluster));
        let delay = Box::pin(context.ownership.apply(&*cluster, decision)).await;
        return Ok(delay.map_or_else(Action::await_change, Action::requeue));
    }
    Box::pin(reconcile_in_turn(&cluster, &context, turn, queued_at.elapsed())).await
}

async fn reconcile_in_turn(
    cluster: &GuardedCluster,
    context: &Context,
    turn: SemaphorePermit<'_>,
    queued: Duration,
) -> Result<Action, PlatformError> {
    let started = Instant::now();
    context.metrics.reconcile_began();
    let reconciler = context.reconciler(cluster);
    let waits_for_member = reconciler.waits_for_member();
    let mut running = Box::pin(reconciler.reconcile());
    let outcome = tokio::select! {
        outcome = &mut running => outcome,
        () = waits_for_member => {
            // After a node failure, timeouts in many clusters would otherwise delay the repair of all.
            let _permit = context.waiting.try_acquire().unwrap_or(turn);
            running.await
        }
    };
    let failed = outcome.as_ref().map_or(true, |reconcile| reconcile.failure.is_some());
    let has_operation =
        |reconcile: &Reconciliation| reconcile.plan.as_ref().is_some_and(|plan| plan.operation.is_some());
    let result = match &outcome {
        _ if failed => "error",
        Ok(reconcile) if has_operation(reconcile) => "requeue_after",
        _ => "success",
    };
    context.metrics.reconcile_ended(result, started.elapsed());
    if reconciler.cannot_observe() {
        context.metrics.unseen(&cluster.namespace().unwrap_or_default(), &cluster.name_any());
    }
    let reconcile = outcome?;
    context.metrics.cluster(&reconcile);
    if let Some(failure) = reconcile.failure {
        return Err(failure);
    }
    context.failures.lock().remove(&ObjectRef::from_obj(cluster));
    Ok(Action::requeue(next_reconcile(&reconcile, queued, context.server.clock.now())))
}

impl Context {
    /// Returns the cluster's reconciler, which keeps the connections to its members.
    fn reconciler(&self, cluster: &GuardedCluster) -> Arc<Reconciler<Kubernetes>> {
        let mut reconcilers = self.reconcilers.lock();
        let reconciler = reconcilers.entry(ObjectRef::from_obj(cluster)).or_insert_with(|| {
            let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
            let recorder = self.recorder.clone();
            let platform =
                Kubernetes::new(self.server.clone(), &namespace, &name, self.image.clone(), recorder);
            let platform = platform.with_operator_namespace(&self.operator_namespace);
            let platform = platform.with_claim(self.ownership.identity.claim());
            Arc::new(Reconciler::new(platform, self.leader_lease.clone()))
        });
        reconciler.clone()
    }

    fn forget(&self, cluster: &ObjectRef<GuardedCluster>) {
        self.reconcilers.lock().remove(cluster);
        self.failures.lock().remove(cluster);
        self.metrics.forget(cluster.namespace.as_deref().unwrap_or_default(), &cluster.name);
    }
}

/// Requeues a failed reconcile with exponential backoff. Jitter spreads out clusters that failed together.
fn after_failure(cluster: Arc<GuardedCluster>, error: &PlatformError, context: Arc<Context>) -> Action {
    let key = ObjectRef::from_obj(&*cluster);
    if is_gone(error) {
        context.forget(&key);
        return Action::await_change();
    }
    if is_conflict(error) {
        tracing::debug!(
            namespace = cluster.namespace(),
            name = cluster.name_any(),
            "write conflict; retrying reconcile"
        );
        return Action::requeue(MIN_INTERVAL);
    }
    let failures = {
        let mut counts = context.failures.lock();
        let failures = counts.entry(key).or_default();
        *failures += 1;
        *failures
    };
    let jitter = rand::rng().random_range(0.5..1.0);
    let wait =
        if is_refusal(error) { backoff_after_refusal(failures, jitter) } else { backoff(failures, jitter) };
    tracing::warn!(
        namespace = cluster.namespace(),
        name = cluster.name_any(),
        error = chain(error),
        failures,
        wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX),
        "reconcile failed"
    );
    Action::requeue(wait)
}

/// Returns whether the KvorumCluster was deleted after the reconcile was queued. A NotFound error can also be about a
/// namespace, or about an object that a webhook needs.
fn is_gone(error: &PlatformError) -> bool {
    error.source.downcast_ref().is_some_and(|Refused(status)| {
        let missing = status.details.as_ref().map(|details| &*details.kind);
        status.is_not_found() && missing == Some(&*KvorumCluster::plural(&()))
    })
}

/// Returns whether the resource has changed since the reconcile read it.
fn is_conflict(error: &PlatformError) -> bool {
    error.source.downcast_ref().is_some_and(|Refused(status)| status.is_conflict())
}

/// Each watch backs off by itself. The controller's backoff would pause all of them when one fails.
struct NoBackoff;

impl Iterator for NoBackoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        Some(Duration::ZERO)
    }
}

impl Backoff for NoBackoff {
    fn reset(&mut self) {}
}
