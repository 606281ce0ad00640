//! The cluster under test and the basic scenarios. `catalog.rs` lists all scenarios in order.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use crate::bench::Bench;
use crate::cluster::{Access, Cluster};
use crate::witness::Witness;
use crate::writers::Writers;

pub(crate) type Scene = fn(&Stage) -> Result<()>;

/// One step: a member added and in step, or removed, or restarted.
pub(crate) const STEP: Duration = Duration::from_secs(60);

/// The cluster under test, its clients and its witness.
pub(crate) struct Stage {
    pub(crate) bench: &'static Bench,
    document: String,
    name: String,
    witness: Witness,
    writers: Writers,
}

impl Stage {
    /// Forms the cluster of the sample, then lets clients write to it.
    pub(crate) fn set(bench: &'static Bench) -> Result<Stage> {
        let document = std::fs::read_to_string(bench.path("manifests/samples/three-members.yaml"))?;
        let parsed: Value = serde_yaml::from_str(&document)?;
        let name = parsed["metadata"]["name"].as_str().context("the sample has no name")?.to_owned();
        bench.say("--- form");
        let witness = Witness::start(bench, &name);
        bench.apply(&document)?;
        wait_ready(bench, &name, 3, STEP * 2)?;
        // The story loses more members in an hour than one would let be replaced unseen.
        let often = r#"{"spec": {"replacement": {"maxPerHour": 16}}}"#;
        bench.kubectl(&["patch", "kvorumcluster", &name, "--type", "merge", "--patch", often])?;
        let writers = Writers::start(bench, Access::to_service(bench, &name)?);
        witness.serving(true);
        Ok(Stage { bench, document, name, witness, writers })
    }

    /// Plays a scene, then asks the clients and the witness.
    pub(crate) async fn play(&self, scene: Scene) -> Result<()> {
        tokio::task::block_in_place(|| scene(self))?;
        self.check().await
    }

    async fn check(&self) -> Result<()> {
        self.bench.say(self.witness.check()?);
        if !self.bench.api.list("kvorumclusters", "")?.is_empty() {
            self.bench.say(self.writers.check().await?);
        }
        Ok(())
    }

    /// Clients must not notice what is done: every one of their writes is taken meanwhile.
    pub(crate) fn unnoticed(&self, done: impl FnOnce() -> Result<()>) -> Result<()> {
        let (began, before) = (Instant::now(), self.writers.acknowledged());
        done()?;
        let taken = self.writers.acknowledged() - before;
        let refused = self.writers.refused_since(began);
        let (count, why) = (refused.len(), refused.join("\n"));
        ensure!(refused.is_empty(), "{count} writes were refused, {taken} taken:\n{why}");
        let least = began.elapsed().as_secs() * 5;
        ensure!(taken as u64 >= least, "{taken} writes were taken, less than {least}");
        self.bench.say(format!("{taken} writes meanwhile, none refused"));
        Ok(())
    }

    /// Waits for more acknowledged writes, then checks that no write was lost and that quorum held.
    pub(crate) fn check_progress(&self) -> Result<()> {
        let before = self.writers.acknowledged();
        self.bench
            .wait("the cluster accepts writes", STEP, || Ok(self.writers.acknowledged() > before + 20))?;
        tokio::runtime::Handle::current().block_on(self.check())
    }

    /// Without the clients, which take their part of this machine.
    pub(crate) fn quietly<T>(&self, done: impl FnOnce() -> Result<T>) -> Result<T> {
        self.writers.rest();
        let outcome = done();
        self.writers.resume(self.service()?);
        outcome
    }

    /// While the cluster hibernates.
    pub(crate) fn asleep<T>(&self, done: impl FnOnce() -> Result<T>) -> Result<T> {
        self.quietly(|| {
            self.witness.serving(false);
            self.patch(r#"{"spec": {"hibernate": true}}"#)?;
            self.bench.wait("it hibernates", STEP, || {
                Ok(self.cluster()?["status"]["phase"] == "Hibernated" && self.objects("pods")?.is_empty())
            })?;
            let outcome = done()?;
            self.patch(r#"{"spec": {"hibernate": false}}"#)?;
            self.wait_ready(3)?;
            self.witness.serving(true);
            Ok(outcome)
        })
    }

    pub(crate) async fn end(self) -> Result<()> {
        self.writers.stop().await;
        self.bench.say("all scenarios passed");
        Ok(())
    }

    pub(crate) fn cluster(&self) -> Result<Value> {
        self.bench.api.get("kvorumclusters", &self.name)
    }

    pub(crate) fn wait_ready(&self, members: usize) -> Result<()> {
        wait_ready(self.bench, &self.name, members, STEP * 3)
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn scale(&self, replicas: usize) -> Result<()> {
        let wanted = format!("--replicas={replicas}");
        self.bench.kubectl(&["scale", "kvorumcluster", &self.name, &wanted])?;
        Ok(())
    }

    pub(crate) fn patch(&self, spec: &str) -> Result<()> {
        self.bench.kubectl(&["patch", "kvorumcluster", &self.name, "--type", "merge", "--patch", spec])?;
        Ok(())
    }

    /// The objects of one kind that belong to the cluster, by name.
    pub(crate) fn objects(&self, kind: &str) -> Result<BTreeMap<String, Value>> {
        let items = self.bench.api.of_cluster(kind, &self.name)?;
        Ok(items.into_iter().map(|item| (text(&item["metadata"]["name"]), item)).collect())
    }

    /// Each member's Pod, and how often its container was started.
    pub(crate) fn lives(&self) -> Result<BTreeMap<String, String>> {
        let pods = self.objects("pods")?.into_iter();
        let life = |pod: &Value| {
            format!("{} {}", pod["metadata"]["uid"], pod["status"]["containerStatuses"][0]["restartCount"])
        };
        Ok(pods.map(|(name, pod)| (name, life(&pod))).collect())
    }

    pub(crate) fn service(&self) -> Result<Access> {
        Access::to_service(self.bench, &self.name)
    }

    /// Where that member serves clients, without a name.
    pub(crate) fn address(&self, member: &str) -> Result<Access> {
        let pods = self.objects("pods")?;
        let ip = pods.get(member).map(|pod| text(&pod["status"]["podIP"])).context("no Pod of that name")?;
        Access::to_pod(self.bench, &self.name, &ip)
    }

    /// Hands leadership from that member to another one.
    pub(crate) fn hand_over(&self, from: &str, to: &str) -> Result<()> {
        let leads = self.address(from)?;
        let listed = self.cluster()?["status"]["members"].as_array().cloned().unwrap_or_default();
        let id = listed.iter().find(|listed| listed["name"] == to).map(|listed| text(&listed["id"]));
        let id = id.context("no member of that name")?;
        self.bench.run(leads.etcdctl(self.bench).args(["move-leader", &id])).map(drop)
    }

    pub(crate) fn leader(&self) -> Result<String> {
        let leader = text(&self.cluster()?["status"]["leader"]);
        ensure!(!leader.is_empty(), "the status names no leader");
        Ok(leader)
    }
}

pub(crate) fn wait_ready(bench: &Bench, name: &str, members: usize, within: Duration) -> Result<()> {
    bench.wait(&format!("{members} members are ready"), within, || is_ready(bench, name, members))
}

/// Whether so many members serve as the document of now says; the error tells what they do instead.
pub(crate) fn is_ready(bench: &Bench, name: &str, members: usize) -> Result<bool> {
    let cluster = bench.api.get("kvorumclusters", name)?;
    let status = &cluster["status"];
    let ready = condition(&cluster, "Ready");
    let current = status["observedGeneration"] == cluster["metadata"]["generation"];
    let all = status["readyMembers"] == format!("{members}/{members}");
    if !(current && all && ready["status"] == "True") {
        bail!("ready members {}, {}", status["readyMembers"], status["operation"]);
    }
    Ok(true)
}

/// Returns the client Service's URL for clients without TLS.
pub(crate) fn endpoint(bench: &Bench, name: &str) -> Result<String> {
    Ok(format!("http://{}", service_address(bench, name)?))
}

/// The address of the client Service, once the nodes lead connections from it to members: kube-proxy learns of
/// a Service and its endpoints some time after they are there, and nobody but it knows when.
pub(crate) fn service_address(bench: &Bench, name: &str) -> Result<SocketAddr> {
    let service = bench.api.get("services", &format!("{name}-client"))?;
    let address = service["spec"]["clusterIP"].as_str().context("the client Service has no address")?;
    let at = SocketAddr::new(address.parse()?, 2379);
    bench.wait(&format!("the Service of {name} leads to members"), STEP, || {
        TcpStream::connect_timeout(&at, Duration::from_millis(500))?;
        Ok(true)
    })?;
    Ok(at)
}

pub(crate) fn condition(cluster: &Value, kind: &str) -> Value {
    let conditions = cluster["status"]["conditions"].as_array();
    conditions.into_iter().flatten().find(|held| held["type"] == kind).cloned().unwrap_or_default()
}

pub(crate) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

pub(crate) fn put_get(stage: &Stage) -> Result<()> {
    let service = stage.service()?;
    let ctl = |arguments: &[&str]| stage.bench.run(service.etcdctl(stage.bench).args(arguments));
    ctl(&["put", "greeting", "hello"])?;
    let answer = ctl(&["get", "greeting", "--print-value-only"])?;
    ensure!(answer.trim() == "hello", "get after put answers {answer:?}");
    // The same from inside a member's image, by the member's own name.
    let pod = stage.leader()?;
    let own = format!("https://{pod}.{}-members.{}.svc:2379", stage.name, crate::bench::NAMESPACE);
    let get = ["exec", &pod, "--", "etcdctl", "--endpoints", &own, "get", "greeting", "--print-value-only"];
    // Members use address hints, so the cluster can be ready while DNS still caches that the name does not exist.
    stage.bench.wait("a client reaches a member by its name", STEP, || {
        Ok(stage.bench.kubectl(&get)?.trim() == "hello")
    })
}

/// Under load of clients, a cluster with nothing to do makes no object change.
pub(crate) fn steady(stage: &Stage) -> Result<()> {
    let versions = || -> Result<Vec<String>> {
        let cluster = stage.cluster()?;
        let status = cluster["status"].as_object().into_iter().flatten();
        let mut all: Vec<_> = status.map(|(field, told)| format!("status.{field} {told}")).collect();
        all.push(format!("the cluster {}", cluster["metadata"]["resourceVersion"]));
        for kind in ["pods", "persistentvolumeclaims", "services", "poddisruptionbudgets", "events"] {
            let items = stage.bench.api.list(kind, "")?;
            all.extend(items.iter().map(|item| {
                format!("{kind} {} {}", item["metadata"]["name"], item["metadata"]["resourceVersion"])
            }));
        }
        Ok(all)
    };
    // Kubernetes notices later than the operator that members are ready, and writes that down itself.
    stage.bench.wait("the disruption budget counts all members", STEP, || {
        let budget = stage.bench.api.get("poddisruptionbudgets", &stage.name)?;
        Ok(budget["status"]["currentHealthy"] == 3)
    })?;
    std::thread::sleep(Duration::from_secs(3));
    let before = versions()?;
    std::thread::sleep(Duration::from_secs(20));
    let after = versions()?;
    let moved: Vec<_> = after.iter().filter(|now| !before.contains(now)).collect();
    ensure!(moved.is_empty(), "written although nothing was to do: {moved:?}");
    stage.bench.say("20 s without a write");
    crate::operators::wait_until_idle(stage.bench)
}

/// Of each new member people can read when and why it came.
pub(crate) fn scale_out(stage: &Stage) -> Result<()> {
    let before = stage.objects("pods")?;
    stage.scale(5)?;
    stage.wait_ready(5)?;
    let events = stage.bench.api.list("events", "")?;
    let told = |member: &str| {
        events.iter().any(|event| event["reason"] == "Start" && text(&event["message"]).contains(member))
    };
    let after = stage.objects("pods")?;
    let untold: Vec<_> =
        after.keys().filter(|member| !before.contains_key(*member) && !told(member)).collect();
    ensure!(untold.is_empty(), "no event tells that {untold:?} were started");
    Ok(())
}

pub(crate) fn scale_in(stage: &Stage) -> Result<()> {
    stage.scale(3)?;
    stage.wait_ready(3)?;
    stage.bench.wait("the Pods of the others are gone", STEP, || Ok(stage.objects("pods")?.len() == 3))
}

/// A new election timeout reaches every member, the leader last.
pub(crate) fn roll(stage: &Stage) -> Result<()> {
    let before = stage.objects("pods")?;
    let leader = stage.leader()?;
    stage.patch(r#"{"spec": {"timing": {"electionTimeoutMs": 1500}}}"#)?;
    stage.wait_ready(3)?;
    let after = stage.objects("pods")?;
    for (name, pod) in &after {
        let old = before.get(name).with_context(|| format!("Pod {name} was not there before"))?;
        ensure!(old["metadata"]["uid"] != pod["metadata"]["uid"], "Pod {name} was not made anew");
        let arguments = pod["spec"]["containers"][0].to_string();
        ensure!(
            arguments.contains("--election-timeout=1500"),
            "Pod {name} runs without the new timeout: {arguments}"
        );
    }
    let youngest =
        after.values().map(|pod| text(&pod["metadata"]["creationTimestamp"])).max().unwrap_or_default();
    let of_leader = text(&after[&leader]["metadata"]["creationTimestamp"]);
    ensure!(
        of_leader == youngest,
        "the leader {leader} was restarted at {of_leader}, not last, at {youngest}"
    );
    Ok(())
}

/// A deleted Pod comes back as the same member on the same disk.
pub(crate) fn delete_pod(stage: &Stage) -> Result<()> {
    let leader = stage.leader()?;
    let pods = stage.objects("pods")?;
    let (name, old) = pods.iter().find(|(name, _)| **name != leader).context("no follower")?;
    let member = |cluster: Value| {
        let members = cluster["status"]["members"].as_array().cloned().unwrap_or_default();
        members.into_iter().find(|member| member["name"] == **name).unwrap_or_default()
    };
    let id = member(stage.cluster()?)["id"].clone();
    stage.bench.kubectl(&["delete", "pod", name])?;
    stage.bench.wait(&format!("Pod {name} is back"), STEP, || {
        let pods = stage.objects("pods")?;
        Ok(pods.get(name).is_some_and(|now| now["metadata"]["uid"] != old["metadata"]["uid"]))
    })?;
    stage.wait_ready(3)?;
    ensure!(member(stage.cluster()?)["id"] == id, "member {name} came back as another member");
    Ok(())
}

/// The member of a drained node waits for its disk; the others serve.
pub(crate) fn drain(stage: &Stage) -> Result<()> {
    for node in ["node-1", "node-2", "node-3"] {
        let here: Vec<_> =
            stage.objects("pods")?.into_iter().filter(|(_, pod)| pod["spec"]["nodeName"] == node).collect();
        let drained = stage.bench.kubectl(&[
            "drain",
            node,
            "--ignore-daemonsets",
            "--delete-emptydir-data",
            "--timeout",
            "45s",
        ]);
        match here.len() {
            0 | 1 => drop(drained?),
            many => ensure!(drained.is_err(), "node {node} gave up {many} of three voters at once"),
        }
        stage.bench.say(format!("{node} is drained, it had {} members", here.len()));
        if let [(name, _)] = &here[..] {
            stage.bench.wait(&format!("{name} waits for {node}"), STEP, || {
                let pods = stage.objects("pods")?;
                Ok(pods.get(name).is_some_and(|pod| pod["status"]["phase"] == "Pending"))
            })?;
            nobody_else_goes(stage, name)?;
        }
        std::thread::sleep(Duration::from_secs(3));
        stage.bench.kubectl(&["uncordon", node])?;
        stage.wait_ready(3)?;
    }
    Ok(())
}

/// While one member waits, the disruption budget keeps the others from being evicted.
fn nobody_else_goes(stage: &Stage, waiting: &str) -> Result<()> {
    let pods = stage.objects("pods")?;
    let other = pods.keys().find(|name| *name != waiting).context("only one member is there")?;
    let refusal = stage.bench.api.evict(other).err().map(|error| format!("{error:#}"));
    let refusal = refusal.with_context(|| format!("{other} was evicted while {waiting} waited"))?;
    ensure!(
        refusal.contains("disruption budget"),
        "{other} was not evicted, but for another reason: {refusal}"
    );
    Ok(())
}

/// What a user may get wrong, and the words that the API server must answer with.
pub(crate) fn wrong_specs(stage: &Stage) -> Result<()> {
    let before = stage.objects("pods")?;
    let cases = [
        ("replicas: 0", vec!["replicas", "greater than or equal to 1", "set spec.hibernate to true"]),
        (
            "timing: {heartbeatIntervalMs: 100, electionTimeoutMs: 499}",
            vec!["electionTimeoutMs is 499", "500 or more"],
        ),
        ("timing: {electionTimeoutMs: 60000}", vec!["electionTimeoutMs", "50000"]),
        ("replicaz: 3", vec!["unknown field", "replicaz"]),
        ("storage: {size: 100Mi}", vec!["100Mi", "cannot shrink"]),
        ("bootstrap: {static: {}, srv: {own: {}}}", vec!["sets static srv", "exactly one of"]),
        (
            r#"bootstrap: {discovery: {etcd: {endpoints: ["http://a:1", "https://b:2"], token: t}}}"#,
            vec!["endpoints mixes http://a:1 and https://b:2"],
        ),
        ("bootstrap: {srv: {own: {}}}", vec!["spec.bootstrap is srv.own", "revert it to static"]),
    ];
    let document = |spec: &str| {
        let name = &stage.name;
        format!(
            "apiVersion: kvorum.dev/v1alpha1\nkind: KvorumCluster\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"
        )
    };
    let warning = stage.bench.apply_dry(&document("replicas: 4"))?;
    ensure!(warning.contains("use an odd number"), "four members are no reason to warn: {warning:?}");
    for (spec, words) in cases {
        let refusal = stage.bench.refusal(&document(spec))?;
        for word in words {
            ensure!(refusal.contains(word), "the refusal of {spec:?} does not say {word:?}: {refusal}");
        }
    }
    stage.wait_ready(3)?;
    let after = stage.objects("pods")?;
    for (name, pod) in before {
        let now = after.get(&name).with_context(|| format!("a refused spec removed Pod {name}"))?;
        ensure!(now["metadata"]["uid"] == pod["metadata"]["uid"], "a refused spec touched Pod {name}");
    }
    Ok(())
}

/// A Service of a name that a cluster would need is somebody's: it stays as it is, and the resource says so.
pub(crate) fn taken_name(stage: &Stage) -> Result<()> {
    let bench = stage.bench;
    bench.kubectl(&["create", "service", "clusterip", "taken-client", "--tcp=80"])?;
    let selector = || anyhow::Ok(bench.api.get("services", "taken-client")?["spec"]["selector"].clone());
    let before = selector()?;
    bench.apply(
        "{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, metadata: {name: taken}, spec: {replicas: 1}}",
    )?;
    bench.wait("the taken name is told", STEP, || {
        let status = bench.api.get("kvorumclusters", "taken")?["status"].to_string();
        Ok(status.contains("Service taken-client already exists and does not belong to this cluster"))
    })?;
    bench.kubectl(&["delete", "kvorumcluster", "taken"])?;
    ensure!(selector()? == before, "the selector was {before}, and is {}", selector()?);
    bench.kubectl(&["delete", "service", "taken-client"])?;
    Ok(())
}

/// Nobody runs and every disk stays; woken, it is the same cluster with the same data.
pub(crate) fn hibernate(stage: &Stage) -> Result<()> {
    let (id, claims) =
        (stage.cluster()?["status"]["clusterId"].clone(), stage.objects("persistentvolumeclaims")?);
    stage.asleep(|| {
        let kept = stage.objects("persistentvolumeclaims")?;
        ensure!(
            kept.keys().eq(claims.keys()),
            "of the claims {:?} are left {:?}",
            claims.keys(),
            kept.keys()
        );
        Ok(())
    })?;
    ensure!(stage.cluster()?["status"]["clusterId"] == id, "another cluster woke up");
    std::thread::sleep(Duration::from_secs(2));
    Ok(())
}

/// With a larger size in the document the members' claims ask for more, and nobody is restarted for it. Comes late: no
/// volume here is as large, so no new claim would get one.
pub(crate) fn volumes_grow(stage: &Stage) -> Result<()> {
    const SIZE: &str = "12Gi";
    grow_fractional_size(stage.bench)?;
    held_by_a_quota(stage)?;
    let before = stage.lives()?;
    stage.patch(&format!(r#"{{"spec": {{"storage": {{"size": "{SIZE}"}}}}}}"#))?;
    stage.bench.wait("the members' claims ask for more", STEP, || {
        let claims = stage.objects("persistentvolumeclaims")?;
        Ok(before.keys().all(|member| claims[member]["spec"]["resources"]["requests"]["storage"] == SIZE))
    })?;
    // What a driver does when it has made the volume larger; folders have none.
    let larger = format!(r#"{{"status": {{"capacity": {{"storage": "{SIZE}"}}}}}}"#);
    for member in before.keys() {
        let claim = ["patch", "persistentvolumeclaim", member, "--subresource", "status", "--patch", &larger];
        stage.bench.kubectl(&claim)?;
    }
    stage.wait_ready(3)?;
    let after = stage.lives()?;
    ensure!(before == after, "members were {before:?}, and afterwards {after:?}");
    Ok(())
}

/// Kubernetes stores `1.2Gi` as `1288490188800m`, because it is no whole number of bytes.
fn grow_fractional_size(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, "fractional", "{replicas: 1, storage: {size: 1.2Gi}}")?;
    db.wait_ready(1)?;
    db.patch("{storage: {size: 12Gi}}")?;
    bench.wait("the PVC of 1.2Gi requests 12Gi", STEP, || {
        let claim = bench.api.get("persistentvolumeclaims", "fractional-0")?;
        Ok(claim["spec"]["resources"]["requests"]["storage"] == "12Gi")
    })?;
    db.delete()
}

/// Disks that may not grow are told as such, and members are brought back all the same.
fn held_by_a_quota(stage: &Stage) -> Result<()> {
    let quota = "{apiVersion: v1, kind: ResourceQuota, metadata: {name: disks}, spec: {hard: {requests.storage: 1Gi}}}";
    stage.bench.apply(quota)?;
    stage.bench.wait("the quota holds", STEP, || {
        let quotas = stage.bench.api.list("resourcequotas", "")?;
        Ok(quotas.iter().any(|quota| quota["status"]["hard"].is_object()))
    })?;
    stage.patch(r#"{"spec": {"storage": {"size": "11Gi"}}}"#)?;
    stage.bench.wait("the quota is told", STEP, || {
        Ok(stage.cluster()?["status"]["pendingChanges"].to_string().contains("quota"))
    })?;
    delete_pod(stage)?;
    stage.bench.kubectl(&["delete", "resourcequota", "disks"])?;
    Ok(())
}

/// The API server refuses to delete it, and says what would allow it.
pub(crate) fn deletion_protected(stage: &Stage) -> Result<()> {
    stage.patch(r#"{"spec": {"deletionProtection": true}}"#)?;
    let refused = stage.bench.kubectl(&["delete", "kvorumcluster", &stage.name, "--wait=false"]);
    let refusal = refused.err().map(|error| format!("{error:#}")).context("it was deleted")?;
    ensure!(refusal.contains("spec.deletionProtection"), "the refusal does not name the field: {refusal}");
    stage.patch(r#"{"spec": {"deletionProtection": false}}"#)?;
    stage.wait_ready(3)
}

/// Deleted with its disks retained and created again: the same cluster with the same data.
pub(crate) fn delete_and_return(stage: &Stage) -> Result<()> {
    let id = stage.cluster()?["status"]["clusterId"].clone();
    let claims = stage.objects("persistentvolumeclaims")?;
    delete(stage)?;
    let kept = stage.objects("persistentvolumeclaims")?;
    ensure!(kept.keys().eq(claims.keys()), "of the claims {:?} are left {:?}", claims.keys(), kept.keys());
    stage.bench.apply(&stage.document)?;
    stage.wait_ready(3)?;
    ensure!(stage.cluster()?["status"]["clusterId"] == id, "another cluster came back");
    stage.witness.serving(true);
    stage.writers.resume(stage.service()?);
    std::thread::sleep(Duration::from_secs(2));
    Ok(())
}

/// With retention Delete the disks go with the cluster.
pub(crate) fn delete_for_good(stage: &Stage) -> Result<()> {
    stage.patch(r#"{"spec": {"storage": {"retention": {"onDelete": "Delete"}}}}"#)?;
    stage.wait_ready(3)?;
    let members = stage.objects("pods")?;
    delete(stage)?;
    // Disks that were retained at a scale-in are no longer the cluster's.
    stage.bench.wait("the members' claims are gone", STEP, || {
        let claims = stage.objects("persistentvolumeclaims")?;
        Ok(!members.keys().any(|member| claims.contains_key(member)))
    })
}

fn delete(stage: &Stage) -> Result<()> {
    stage.writers.rest();
    stage.witness.serving(false);
    stage.bench.kubectl(&["delete", "kvorumcluster", &stage.name, "--timeout", "60s"])?;
    stage.bench.wait("the Pods are gone", STEP, || Ok(stage.objects("pods")?.is_empty()))
}
