//! Creates the clusters and takes the measurements.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::{Namespace, Pod, ServiceAccount};
use kube::api::{DeleteParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, ResourceExt};
use kvorum::api::{ConditionStatus, ConditionType, KvorumCluster};
use kvorum_testkit::audit::AuditLog;
use kvorum_testkit::report::median_and_worst;
use rustix::process::Signal;
use serde_json::{Value, from_value, json};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::nodes::Nodes;
use crate::operator::{Operator, signal};
use crate::table::{Restart, Steady};

pub(crate) const NAMESPACE: &str = "fleet";

/// Longer than the health check interval, so that every cluster is checked once before a measurement.
const SETTLE: Duration = Duration::from_secs(15);

/// The steady measurement lasts for two scrape intervals.
const SCRAPE_INTERVAL: Duration = Duration::from_secs(30);

const REPAIRS: usize = 15;

/// Together with the repair itself, this spreads the repairs over more than one health check interval.
const REPAIR_PAUSE: Duration = Duration::from_millis(500);

const STEP_TIMEOUT: Duration = Duration::from_secs(120);
const RECONCILES: &str = r#"controller_runtime_reconcile_total{controller="kvorumcluster""#;

pub(crate) struct Fleet {
    pub(crate) operator: Operator,
    state: PathBuf,
    client: Client,
    nodes: Arc<Nodes>,
    spec: Value,
    size: usize,
    /// The names of the clusters that are Ready and have no running operation.
    ready: watch::Receiver<HashSet<String>>,
}

impl Fleet {
    pub(crate) async fn start(state: &Path, spec: Value) -> Result<Self> {
        let kubeconfig = Kubeconfig::read_from(state.join("kubeconfig"))?;
        let config = kube::Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
        let (client, params) = (Client::try_from(config)?, PostParams::default());
        let named = |name: &str| json!({ "metadata": { "name": name } });
        Api::<Namespace>::all(client.clone()).create(&params, &from_value(named(NAMESPACE))?).await?;
        let accounts = Api::<ServiceAccount>::namespaced(client.clone(), NAMESPACE);
        accounts.create(&params, &from_value(named("default"))?).await?;
        Ok(Self {
            nodes: Nodes::start(client.clone(), state.join("pods")).await?,
            operator: Operator::start(state)?,
            ready: track_ready(Api::namespaced(client.clone(), NAMESPACE)),
            state: state.to_owned(),
            client,
            spec,
            size: 0,
        })
    }

    /// Creates all missing clusters at once, and returns the time until they are Ready.
    pub(crate) async fn grow_to(&mut self, size: usize) -> Result<Duration> {
        let (start, clusters) =
            (Instant::now(), Api::<KvorumCluster>::namespaced(self.client.clone(), NAMESPACE));
        for number in self.size..size {
            let cluster = json!({ "metadata": { "name": cluster_name(number) }, "spec": self.spec });
            clusters.create(&PostParams::default(), &from_value(cluster)?).await?;
        }
        self.size = size;
        self.wait_until_all_ready().await?;
        Ok(start.elapsed())
    }

    pub(crate) async fn measure_steady(&mut self) -> Result<Steady> {
        sleep(SETTLE).await;
        let reconciles = self.operator.metric(RECONCILES).await?;
        let (start, cpu_time, mut log) = (Instant::now(), self.operator.cpu_time()?, self.audit_log()?);
        sleep(SCRAPE_INTERVAL).await;
        let ready = self.operator.metric("kvorum_cluster_ready{").await?;
        ensure!(ready as usize == self.size, "{ready} of {} clusters are ready", self.size);
        sleep(SCRAPE_INTERVAL).await;
        let reconciles = self.operator.metric(RECONCILES).await? - reconciles;
        let (seconds, requests) = (start.elapsed().as_secs_f64(), log.new_requests()?);
        ensure!(!requests.is_empty(), "the audit log lacks even the Lease renewals");
        Ok(Steady {
            memory_mib: self.operator.memory_mib("VmRSS")?,
            cores: (self.operator.cpu_time()? - cpu_time).as_secs_f64() / seconds,
            reconciles_per_second: reconciles / seconds,
            watches: requests.iter().filter(|request| request.verb == "watch").count(),
            unexpected: requests
                .iter()
                .filter(|request| !request.is_routine())
                .map(ToString::to_string)
                .collect(),
        })
    }

    /// Deletes Pods one at a time. Returns the median and worst time until the operator has created the next Pod.
    pub(crate) async fn measure_repairs(&mut self) -> Result<[f64; 2]> {
        let (pods, mut delays) = (Api::<Pod>::namespaced(self.client.clone(), NAMESPACE), Vec::new());
        for round in 0..REPAIRS {
            let cluster = cluster_name(round % self.size);
            let (pod, start) = (format!("{cluster}-0"), Instant::now());
            let repair = async {
                pods.delete(&pod, &DeleteParams::default().grace_period(0)).await?;
                delays.push(self.nodes.created_after(&pod, start).await?);
                // The operator publishes each step first, and a new Pod takes longer than this to become ready.
                sleep(Duration::from_millis(100)).await;
                self.ready.wait_for(|ready| ready.contains(&cluster)).await?;
                anyhow::Ok(())
            };
            timeout(STEP_TIMEOUT, repair).await.with_context(|| format!("{pod} was not repaired"))??;
            sleep(REPAIR_PAUSE).await;
        }
        Ok(median_and_worst(delays))
    }

    /// Like [`Self::measure_repairs`], while one in twenty of the other members is frozen, as after a node failure.
    pub(crate) async fn measure_repairs_beside_hung_members(&mut self) -> Result<Option<[f64; 2]>> {
        if self.size < 20 {
            return Ok(None);
        }
        let hung =
            (self.size - self.size / 20..self.size).map(|number| format!("{}-0", cluster_name(number)));
        let pids: Vec<_> = hung.map(|pod| self.nodes.pid(&pod)).collect::<Result<_>>()?;
        pids.iter().try_for_each(|pid| signal(*pid, Signal::STOP))?;
        sleep(SETTLE).await;
        let delays = self.measure_repairs().await?;
        pids.iter().try_for_each(|pid| signal(*pid, Signal::CONT))?;
        self.wait_until_all_ready().await?;
        Ok(Some(delays))
    }

    /// Restarts the operator, and measures until it reports every cluster as ready.
    pub(crate) async fn measure_restart(&mut self) -> Result<Restart> {
        sleep(SETTLE).await;
        self.operator.stop().await?;
        let (start, mut log) = (Instant::now(), self.audit_log()?);
        self.operator = Operator::start(&self.state)?;
        while self.operator.metric("kvorum_cluster_ready{").await.unwrap_or_default() as usize != self.size {
            ensure!(start.elapsed() < STEP_TIMEOUT * 5, "the restarted operator did not report all clusters");
            // Scraping more often would slow the operator down.
            sleep((start.elapsed() / 8).max(Duration::from_millis(50))).await;
        }
        let (seconds, requests) = (start.elapsed().as_secs_f64(), log.new_requests()?);
        Ok(Restart {
            seconds,
            peak_mib: self.operator.memory_mib("VmHWM")?,
            writes: requests.iter().filter(|request| request.is_write() && !request.is_routine()).count(),
        })
    }

    /// Fails if the number of ready clusters stops changing.
    async fn wait_until_all_ready(&mut self) -> Result<()> {
        loop {
            let count = self.ready.borrow_and_update().len();
            if count == self.size {
                return Ok(());
            }
            let changed = timeout(STEP_TIMEOUT * 5, self.ready.changed()).await;
            changed.with_context(|| format!("only {count} of {} clusters are Ready", self.size))??;
        }
    }

    fn audit_log(&self) -> Result<AuditLog> {
        AuditLog::open(&self.state)?.follow()
    }
}

fn cluster_name(number: usize) -> String {
    format!("db{number}")
}

fn track_ready(clusters: Api<KvorumCluster>) -> watch::Receiver<HashSet<String>> {
    let (sender, receiver) = watch::channel(HashSet::new());
    let mut changes = watcher(clusters, watcher::Config::default()).applied_objects().boxed();
    tokio::spawn(async move {
        while let Ok(Some(cluster)) = changes.try_next().await {
            let (name, status) = (cluster.name_any(), cluster.status.unwrap_or_default());
            let ready = status.conditions.iter().find(|condition| condition.kind == ConditionType::Ready);
            let is_ready = status.operation.is_none()
                && ready.is_some_and(|ready| ready.status == ConditionStatus::True);
            sender.send_if_modified(|names| if is_ready { names.insert(name) } else { names.remove(&name) });
        }
    });
    receiver
}
