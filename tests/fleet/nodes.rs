//! Simulated nodes. They do the work of the scheduler, a volume provisioner, the kubelet and kube-proxy.
//!
//! Each Pod runs as a real `kvorum` process with its own IP address. The process also listens on its client Service's
//! address. Secrets are written once, and the readiness probe stops after its first success.

use std::collections::HashMap;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod, Secret, Service};
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, ResourceExt};
use kvorum::client::Timeouts;
use serde_json::{Value, from_value, json};
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::fleet::NAMESPACE;

const NODE_COUNT: u32 = 20;
const FIRST_POD_IP: Ipv4Addr = Ipv4Addr::new(198, 18, 16, 1);
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Nodes {
    client: Client,
    directory: PathBuf,
    started_pods: AtomicU32,
    /// When the latest Pod of each name appeared.
    created: watch::Sender<HashMap<String, Instant>>,
    pids: Mutex<HashMap<String, u32>>,
}

impl Nodes {
    pub(crate) async fn start(client: Client, directory: PathBuf) -> Result<Arc<Self>> {
        for number in 0..NODE_COUNT {
            let name = format!("node-{number}");
            let node = json!({ "metadata": { "name": name, "labels": { "kubernetes.io/hostname": name } } });
            Api::<Node>::all(client.clone()).create(&PostParams::default(), &from_value(node)?).await?;
        }
        let nodes = Arc::new(Self {
            client,
            directory,
            started_pods: AtomicU32::new(0),
            created: watch::Sender::default(),
            pids: Mutex::default(),
        });
        spawn_or_exit(Arc::clone(&nodes).dispatch());
        Ok(nodes)
    }

    /// Waits for a Pod of this name that appears after `time`, and returns the delay.
    pub(crate) async fn created_after(&self, pod: &str, time: Instant) -> Result<Duration> {
        let mut created = self.created.subscribe();
        let created = created.wait_for(|created| created.get(pod) > Some(&time)).await?;
        Ok(created[pod] - time)
    }

    pub(crate) fn pid(&self, pod: &str) -> Result<u32> {
        self.pids.lock().unwrap().get(pod).copied().with_context(|| format!("{pod} has no process"))
    }

    /// Sends each Pod to the task for its name, so that two processes never share a volume.
    async fn dispatch(self: Arc<Self>) -> Result<()> {
        let mut workers: HashMap<String, watch::Sender<Option<Pod>>> = HashMap::new();
        let mut events = watcher(self.api::<Pod>(), watcher::Config::default()).boxed();
        while let Some(event) = events.try_next().await? {
            let (name, pod) = match event {
                Event::Apply(pod) | Event::InitApply(pod) => (pod.name_any(), Some(pod)),
                Event::Delete(pod) => (pod.name_any(), None),
                Event::Init | Event::InitDone => continue,
            };
            let node = format!("node-{}", workers.len() as u32 % NODE_COUNT);
            let worker = workers.entry(name.clone()).or_insert_with(|| {
                let (sender, receiver) = watch::channel(None);
                spawn_or_exit(Arc::clone(&self).run_pods(node, receiver));
                sender
            });
            let is_new = pod.is_some() && worker.borrow().is_none();
            worker.send_replace(pod);
            if is_new {
                self.created.send_modify(|created| _ = created.insert(name, Instant::now()));
            }
        }
        Ok(())
    }

    async fn run_pods(
        self: Arc<Self>,
        node: String,
        mut current: watch::Receiver<Option<Pod>>,
    ) -> Result<()> {
        let is_live =
            |pod: &Option<Pod>| pod.as_ref().is_some_and(|pod| pod.metadata.deletion_timestamp.is_none());
        loop {
            let pod = current.wait_for(is_live).await?.clone().context("the Pod is live")?;
            let (name, uid) = (pod.name_any(), pod.uid());
            let mut process = self.start_pod(&pod, &node).await.with_context(|| format!("start {name}"))?;
            let is_same = |other: &Option<Pod>| other.as_ref().is_some_and(|other| other.uid() == uid);
            let last = current.wait_for(|other| !is_same(other) || !is_live(other)).await?.clone();
            process.kill().await?;
            // The API server removes a Pod without a grace period by itself.
            if is_same(&last) && last.is_some_and(|pod| pod.metadata.deletion_grace_period_seconds > Some(0))
            {
                self.api::<Pod>().delete(&name, &DeleteParams::default().grace_period(0)).await?;
            }
        }
    }

    async fn start_pod(&self, pod: &Pod, node: &str) -> Result<Child> {
        let (name, pods) = (pod.name_any(), self.api::<Pod>());
        self.provision(&name, node).await?;
        let binding = json!({ "apiVersion": "v1", "kind": "Binding", "metadata": { "name": name },
                              "target": { "kind": "Node", "name": node } });
        pods.create_subresource::<_, Value>("binding", &name, &PostParams::default(), &binding).await?;
        let ip = Ipv4Addr::from(FIRST_POD_IP.to_bits() + self.started_pods.fetch_add(1, Ordering::Relaxed));
        let process = self.start_process(pod, ip).await?;
        self.pids.lock().unwrap().insert(name.clone(), process.id().context("the process has exited")?);
        pods.patch_status(&name, &PatchParams::default(), &running_status(ip, false)).await?;
        let probe = kvorum::client::Client::connect([format!("http://{ip}:2381")], Timeouts::default())?;
        while !probe.http_get("/readyz?wait=4s").await.is_ok_and(|response| response.is_success()) {
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
        pods.patch_status(&name, &PatchParams::default(), &running_status(ip, true)).await?;
        Ok(process)
    }

    /// Binds the PVC to a new local volume, unless it has one.
    async fn provision(&self, name: &str, node: &str) -> Result<()> {
        let claims = self.api::<PersistentVolumeClaim>();
        let spec = claims.get(name).await?.spec.unwrap_or_default();
        if spec.volume_name.is_some() {
            return Ok(());
        }
        let capacity = spec.resources.and_then(|resources| resources.requests);
        let on_node = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [node] });
        let volume = json!({ "metadata": { "name": name }, "spec": {
            "capacity": capacity,
            "accessModes": spec.access_modes,
            "local": { "path": self.directory.join(name) },
            "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [on_node] }] } },
        } });
        Api::<PersistentVolume>::all(self.client.clone())
            .create(&PostParams::default(), &from_value(volume)?)
            .await?;
        let bound =
            json!({ "spec": { "volumeName": name }, "status": { "phase": "Bound", "capacity": capacity } });
        claims.patch(name, &PatchParams::default(), &Patch::Merge(&bound)).await?;
        claims.patch_status(name, &PatchParams::default(), &Patch::Merge(&bound)).await?;
        Ok(())
    }

    /// Runs the container's arguments, with its mount paths and listen addresses replaced.
    async fn start_process(&self, pod: &Pod, ip: Ipv4Addr) -> Result<Child> {
        let (spec, root) = (pod.spec.as_ref().context("no spec")?, self.directory.join(pod.name_any()));
        let container = &spec.containers[0];
        let mut replacements = vec![
            ("0.0.0.0".to_owned(), ip.to_string()),
            ("$(MEMBER_NAMESPACE)".to_owned(), NAMESPACE.to_owned()),
        ];
        for mount in container.volume_mounts.iter().flatten() {
            let (path, mut volumes) = (root.join(&mount.name), spec.volumes.iter().flatten());
            fs::create_dir_all(&path)?;
            let source =
                volumes.find(|volume| volume.name == mount.name).and_then(|volume| volume.secret.as_ref());
            if let Some(secret) = source.and_then(|source| source.secret_name.as_ref()) {
                self.write_secret(secret, &path).await?;
            }
            replacements.push((mount.mount_path.clone(), path.display().to_string()));
        }
        let translate =
            |text: &str| replacements.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to));
        let service =
            self.api::<Service>().get(&format!("{}-client", pod.labels()["kvorum.dev/cluster"])).await?;
        let service_ip =
            service.spec.and_then(|spec| spec.cluster_ip).context("the Service has no address")?;
        let mut command = Command::new(crate::program("kvorum"));
        for argument in container.args.iter().flatten() {
            command.arg(match argument.strip_prefix("--listen-client-urls=") {
                Some(url) => format!("{},{}", translate(argument), url.replace("0.0.0.0", &service_ip)),
                None => translate(argument),
            });
        }
        for variable in container.env.iter().flatten() {
            command.env(&variable.name, translate(variable.value.as_deref().unwrap_or_default()));
        }
        command.env("KVORUM_PEER_HINTS_OWNER", pod.uid().context("no UID")?);
        let log = File::options().create(true).append(true).open(root.join("log"))?;
        Ok(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?)
    }

    async fn write_secret(&self, name: &str, directory: &Path) -> Result<()> {
        for (key, value) in self.api::<Secret>().get(name).await?.data.into_iter().flatten() {
            fs::write(directory.join(key), value.0)?;
        }
        Ok(())
    }

    fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.client.clone(), NAMESPACE)
    }
}

fn running_status(ip: Ipv4Addr, is_ready: bool) -> Patch<Value> {
    let now = jiff::Timestamp::now().round(jiff::Unit::Second).unwrap().to_string();
    let condition = |kind: &str, holds: bool| json!({ "type": kind, "status": if holds { "True" } else { "False" }, "lastTransitionTime": now });
    Patch::Strategic(json!({ "status": {
        "phase": "Running", "podIP": ip, "podIPs": [{ "ip": ip }], "startTime": now,
        "conditions": [
            condition("PodReadyToStartContainers", true), condition("Initialized", true),
            condition("ContainersReady", is_ready), condition("Ready", is_ready),
        ],
        "containerStatuses": [{
            "name": "member", "image": "kvorum", "imageID": "kvorum", "containerID": format!("process://{ip}"),
            "ready": is_ready, "started": true, "restartCount": 0, "state": { "running": { "startedAt": now } },
        }],
    } }))
}

/// A failed simulation would make every later figure wrong, so it ends the run.
fn spawn_or_exit(task: impl Future<Output = Result<()>> + Send + 'static) {
    tokio::spawn(async move {
        if let Err(error) = task.await {
            crate::say(&format!("a simulated node failed: {error:#}"));
            std::process::exit(1);
        }
    });
}
