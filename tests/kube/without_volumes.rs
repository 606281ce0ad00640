//! Members without PVCs.

use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use kvorum_testkit::programs::program;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::backups::{Resource, SCHEDULE, wait_for_no_helpers};
use crate::bench::{Bench, NAMESPACE};
use crate::cluster::Cluster;
use crate::object_store::ObjectStore;
use crate::restores::block_on;
use crate::scenes::{STEP, service_address, text};

const NAME: &str = "events";
const ACCEPT: &str = "recovery: {policy: AcceptLoss, detectionWindowSeconds: 5}";

pub(crate) fn events_without_backups(bench: &'static Bench) -> Result<()> {
    let db = create(bench, "Memory")?;
    let mut api = EventsServer::start(bench)?;
    survive_routine(&db, &mut api)?;
    delete_pods(&db, 3)?;
    wait_for_loss(&db, 2, "Empty")?;
    api.names.clear();
    api.check()?;
    db.delete()
}

pub(crate) fn events_with_archive(bench: &'static Bench) -> Result<()> {
    let store = block_on(ObjectStore::start())?;
    bench.apply(&store.secret(NAMESPACE).to_string())?;
    let db = create(bench, "EmptyDir")?;
    let archive = json!({ "flushIntervalSeconds": 1 });
    let spec = json!({ "clusterName": NAME, "schedule": "@annually", "store": store.spec(NAME), "archive": archive });
    let schedule = Resource::create(bench, SCHEDULE, NAME, spec)?;
    schedule.wait("Archiving", "Archiving")?;
    let mut api = EventsServer::start(bench)?;
    survive_routine(&db, &mut api)?;
    for count in [2, 3] {
        let revision = api.revision;
        schedule.wait_until("the Events are archived", |schedule| {
            schedule["status"]["recoverableWindow"]["lastRevision"].as_i64() >= Some(revision)
        })?;
        let start = Instant::now();
        delete_pods(&db, 3)?;
        wait_for_loss(&db, count, "Backup")?;
        bench.say(format!("the archive serves again after {:.0?}", start.elapsed()));
        api.check()?;
    }
    schedule.delete()?;
    wait_for_no_helpers(&db)?;
    drop(store);
    bench.kubectl(&["delete", "secret", "s3-credentials"])?;
    db.delete()
}

/// One member in memory: it fills up, moves off a drained node, and then moves to a PVC.
pub(crate) fn one_member(bench: &'static Bench) -> Result<()> {
    let refusal =
        bench.apply_cluster(NAME, "{storage: {medium: Memory}}").err().context("no policy is needed")?;
    ensure!(format!("{refusal:#}").contains("needs spec.recovery.policy AcceptLoss"), "{refusal:#}");
    let pod = "pod: {resources: {limits: {memory: 256Mi}}}";
    let db = Cluster::create(
        bench,
        NAME,
        &format!("{{replicas: 1, storage: {{medium: Memory}}, {pod}, {ACCEPT}}}"),
    )?;
    db.wait_ready(1)?;
    let value = || String::from_iter(std::iter::repeat_with(random_letter).take(120_000));
    let error = (0..3000).find_map(|key| db.etcdctl(&["put", &format!("filler/{key}"), &value()]).err());
    let error = format!("{:#}", error.context("the cluster never fills")?);
    ensure!(error.contains("database space exceeded"), "{}", error.lines().last().unwrap_or_default());
    let member = bench.api.of_cluster("pods", NAME)?.remove(0);
    ensure!(member["status"]["containerStatuses"][0]["restartCount"] == 0, "the member was killed");
    let deleted: Value = serde_json::from_str(&db.etcdctl(&["del", "filler/1", "filler0", "-w=json"])?)?;
    db.etcdctl(&["compact", &deleted["header"]["revision"].to_string(), "--physical"])?;
    db.wait_ready(1)?;

    let node = text(&member["spec"]["nodeName"]);
    drain(&db, &node, 1)?;
    db.patch("{storage: {medium: null, size: 256Mi}}")?;
    db.wait_ready(1)?;
    ensure!(db.uids("persistentvolumeclaims")?.len() == 1, "the member has no PVC");
    ensure!(db.etcdctl(&["get", "filler/0", "--keys-only"])?.contains("filler/0"), "the data is gone");

    let pods = db.uids("pods")?;
    db.patch("{storage: {medium: EmptyDir}}")?;
    db.wait_warning("spec.bootstrap.migrate")?;
    ensure!(db.uids("pods")? == pods && db.get()?["status"]["lastLoss"].is_null(), "the member has changed");
    db.delete()
}

fn random_letter() -> char {
    rand::random_range('a'..='z')
}

fn create(bench: &'static Bench, medium: &str) -> Result<Cluster> {
    let db =
        Cluster::create(bench, NAME, &format!("{{storage: {{medium: {medium}, size: 512Mi}}, {ACCEPT}}}"))?;
    db.wait_ready(3)?;
    ensure!(db.uids("persistentvolumeclaims")?.is_empty(), "a member has a PVC");
    Ok(db)
}

/// An update, the drain of each node, and the loss of one and of two Pods.
fn survive_routine(db: &Cluster, api: &mut EventsServer) -> Result<()> {
    api.check()?;
    let (old, start) = (db.uids("pods")?, Instant::now());
    db.patch("{snapshotCount: 5000}")?;
    db.wait_ready(3)?;
    db.bench.say(format!("the update took {:.0?}", start.elapsed()));
    ensure!(db.uids("pods")?.keys().all(|name| !old.contains_key(name)), "a member was not replaced");
    api.check()?;
    for node in ["node-1", "node-2", "node-3"] {
        drain(db, node, 3)?;
        api.check()?;
    }
    delete_pods(db, 1)?;
    api.check()?;
    ensure!(db.get()?["status"]["lastLoss"].is_null(), "a loss is reported");
    delete_pods(db, 2)?;
    wait_for_loss(db, 1, "Survivor")?;
    api.check()
}

fn drain(db: &Cluster, node: &str, members: usize) -> Result<()> {
    let evicted = Vec::from_iter(
        db.bench.api.of_cluster("pods", NAME)?.into_iter().filter(|pod| pod["spec"]["nodeName"] == node),
    );
    db.bench.kubectl(&["drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=3m"])?;
    wait_replaced(db, &Vec::from_iter(evicted.iter().map(|pod| text(&pod["metadata"]["name"]))), members)?;
    db.bench.kubectl(&["uncordon", node]).map(drop)
}

fn delete_pods(db: &Cluster, count: usize) -> Result<()> {
    let names = Vec::from_iter(db.uids("pods")?.into_keys().take(count));
    let command = ["delete", "pods", "--wait=false"].into_iter().chain(names.iter().map(String::as_str));
    db.bench.kubectl(&Vec::from_iter(command))?;
    wait_replaced(db, &names, 3)
}

fn wait_replaced(db: &Cluster, names: &[String], members: usize) -> Result<()> {
    db.bench.wait(&format!("{names:?} have left the cluster"), STEP * 2, || {
        let listed = db.get()?["status"]["members"].take();
        Ok(listed
            .as_array()
            .is_some_and(|all| all.iter().all(|member| !names.contains(&text(&member["name"])))))
    })?;
    db.wait_ready(members)
}

pub(crate) fn wait_for_loss(db: &Cluster, count: i64, source: &str) -> Result<()> {
    let mut loss = Value::Null;
    db.bench.wait(&format!("loss {count} is reported"), STEP * 3, || {
        loss = db.get()?["status"]["lastLoss"].take();
        Ok(loss["count"].as_i64() >= Some(count))
    })?;
    ensure!(loss["count"] == count && loss["source"] == source, "{loss}");
    db.wait_warning(&format!("LossAccepted: {}", text(&loss["message"])))
}

/// A second kube-apiserver on this machine. It keeps only its Events in the cluster under test.
struct EventsServer {
    bench: &'static Bench,
    folder: TempDir,
    port: u16,
    processes: Vec<Child>,
    /// The Events that must exist.
    names: Vec<String>,
    /// The highest resourceVersion so far.
    revision: i64,
}

impl EventsServer {
    fn start(bench: &'static Bench) -> Result<Self> {
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [port, client, peer] = listeners.map(|listener| listener.local_addr().unwrap().port());
        let mut this = Self {
            bench,
            folder: TempDir::new()?,
            port,
            processes: Vec::new(),
            names: Vec::new(),
            revision: 0,
        };
        std::fs::write(this.folder.path().join("tokens.csv"), "test-token,admin,1,system:masters\n")?;
        let key = rcgen::KeyPair::generate()?;
        std::fs::write(this.folder.path().join("accounts.key"), key.serialize_pem())?;
        std::fs::write(this.folder.path().join("accounts.pub"), key.public_key_pem())?;
        let (store, events) = (format!("http://127.0.0.1:{client}"), service_address(bench, NAME)?);
        let flags = format!(
            "--listen-client-urls={store} --advertise-client-urls={store} --listen-peer-urls=http://127.0.0.1:{peer} \
             --unsafe-no-fsync"
        );
        this.spawn(Command::new(program("kvorum")), &flags)?;
        let flags = format!(
            "--etcd-servers={store} --etcd-servers-overrides=/events#http://{events} --bind-address=127.0.0.1 \
             --advertise-address=127.0.0.1 --secure-port={port} --cert-dir=. --endpoint-reconciler-type=none \
             --service-cluster-ip-range=10.0.0.0/24 --token-auth-file=tokens.csv --service-account-issuer=https://test \
             --service-account-key-file=accounts.pub --service-account-signing-key-file=accounts.key"
        );
        this.spawn(bench.tool("kube-apiserver"), &flags)?;
        bench.wait("the second API server is ready", STEP, || {
            this.kubectl("get --raw /readyz").map(|_| true)
        })?;
        Ok(this)
    }

    fn spawn(&mut self, mut command: Command, flags: &str) -> Result<()> {
        command.args(flags.split_whitespace()).current_dir(&self.folder);
        self.processes.push(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
        Ok(())
    }

    fn kubectl(&self, arguments: &str) -> Result<String> {
        let line = format!(
            "--kubeconfig=/dev/null --server=https://127.0.0.1:{} --insecure-skip-tls-verify --token=test-token \
             --cache-dir=cache --request-timeout=10s --namespace=default {arguments}",
            self.port
        );
        self.bench.run(self.bench.tool("kubectl").current_dir(&self.folder).args(line.split_whitespace()))
    }

    /// Adds an Event, and checks its resourceVersion and the earlier Events.
    fn check(&mut self) -> Result<()> {
        let name = format!("after-{}", self.revision);
        let involved = json!({ "kind": "Pod", "name": "web", "namespace": "default" });
        let event = json!({ "apiVersion": "v1", "kind": "Event", "metadata": { "name": name }, "involvedObject": involved });
        std::fs::write(self.folder.path().join("event.json"), event.to_string())?;
        // After an empty start, the API server uses its lost lease for up to a minute.
        let mut revision = 0;
        self.bench.wait("an Event is stored", STEP, || {
            revision = self
                .kubectl("apply --validate=false -f event.json -o jsonpath={.metadata.resourceVersion}")?
                .trim()
                .parse()?;
            Ok(true)
        })?;
        ensure!(revision > self.revision, "revision {revision} follows {}", self.revision);
        self.revision = revision;
        self.names.push(name);
        self.names.sort();
        let listed = self.kubectl(
            "get events --field-selector=involvedObject.name=web -o jsonpath={.items[*].metadata.name}",
        )?;
        ensure!(listed.split_whitespace().eq(&self.names), "the Events are {listed}, not {:?}", self.names);
        Ok(())
    }
}

impl Drop for EventsServer {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}
