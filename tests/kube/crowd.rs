//! Fifty clusters of one member: how long they take beside as many bare Pods, and what they cost the
//! operator, the API server and each other.

use std::collections::HashSet;
use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::bench::{Bench, NAMESPACE, process_of};
use crate::failures::on_one_node;
use crate::figures::{Mode, median_and_worst, publish, timed};
use crate::operators;
use crate::scenes::Stage;

const MANY: usize = 50;

/// How many objects are taken from under clusters, one after the other, to see how soon they are back.
const TAKEN: usize = 10;

/// The clusters, the Pods and the claims of the crowd have this label.
const CROWD: &str = "crowd";

/// Longest for all to go.
const ALL_WITHIN: &str = "--timeout=300s";

const HEAD: &str = "
### Fifty clusters

Fifty single-member clusters are applied at once and compared with fifty bare Pods that have one PVC each. The clusters run
before and after the Pods, to cancel out drift in the machine's speed. *Resources only* applies each cluster's Pod, PVC and two
Services with kubectl, without the operator.

| Setup | Clusters, s | Resources only, s | Bare Pods, s | Clusters / bare Pods |
|---|--:|--:|--:|--:|
";

const RECREATE_HEAD: &str = "
Time to recreate a deleted Service, in ten of these clusters:

| Case | Median, s | Worst, s |
|---|--:|--:|
";

/// How long a crowd took to be ready, in seconds.
struct Ready {
    clusters: f64,
    /// What the operator makes for them, made by somebody else.
    objects: Option<f64>,
    pods: f64,
}

pub(crate) fn crowd(stage: &Stage) -> Result<()> {
    let bench = stage.bench;
    let mut table = HEAD.to_owned();
    let mut add = |row: String| {
        bench.say(row.trim_end());
        table.push_str(&row);
    };
    let [by_process, as_pod] = on_one_node(stage, || {
        Ok([operators::by_process(bench, || beside_pods(stage))?, beside_pods(stage)?])
    })?;
    add(by_process.row("One node, operator on the host"));
    add(as_pod.row("One node, operator in a Pod"));
    let on_three = stage.quietly(|| {
        let pods = pods_ready(bench, &bare_pods(MANY))?;
        Ok(Ready { clusters: start_clusters(bench)?, objects: None, pods })
    })?;
    add(on_three.row("Three nodes, operator in a Pod (one run each)"));
    let writes = writes_in_a_minute(bench)?;
    writes.iter().for_each(|write| bench.say(format!("written in a steady state: {write}")));
    let memory = operators::memory_mib(bench)?;
    add(RECREATE_HEAD.to_owned());
    add(recreate_row("All members healthy", recreate_services(bench)?));
    let sick = process_of("crowd-0-0")?;
    let sick = sick.file_name().context("no process")?.to_string_lossy().into_owned();
    bench.run(Command::new("kill").args(["-STOP", &sick]))?;
    // The operator has asked it by then, and waits.
    std::thread::sleep(Duration::from_secs(10));
    add(recreate_row("A member of another cluster hangs", recreate_services(bench)?));
    bench.run(Command::new("kill").args(["-CONT", &sick]))?;
    end_clusters(stage)?;
    let _ = writeln!(
        table,
        "\nWith {} clusters the operator used {memory:.0} MiB. Its API writes in one idle minute, \
         not counting its Lease: {}.",
        MANY + 1,
        writes.len()
    );
    publish(bench, &table, Mode::Append)
}

impl Ready {
    fn row(&self, case: &str) -> String {
        let Ready { clusters, objects, pods } = self;
        let objects = objects.map(|objects| format!("{objects:.1}")).unwrap_or_default();
        format!("| {case} | {clusters:.1} | {objects} | {pods:.1} | {:.2} |\n", clusters / pods)
    }
}

fn recreate_row(case: &str, took: Vec<Duration>) -> String {
    let [median, worst] = median_and_worst(took);
    format!("| {case} | {median:.2} | {worst:.2} |\n")
}

fn beside_pods(stage: &Stage) -> Result<Ready> {
    let bench = stage.bench;
    let before = start_clusters(bench)?;
    let their_objects = objects_by_hand(bench)?;
    end_clusters(stage)?;
    let pods = pods_ready(bench, &bare_pods(MANY))?;
    let objects = pods_ready(bench, &their_objects)?;
    let after = start_clusters(bench)?;
    end_clusters(stage)?;
    Ok(Ready { clusters: (before + after) / 2.0, objects: Some(objects), pods })
}

fn pods_ready(bench: &Bench, document: &str) -> Result<f64> {
    let took = start_pods(bench, MANY, document)?;
    renewed(bench)?;
    Ok(took.as_secs_f64())
}

fn start_clusters(bench: &Bench) -> Result<f64> {
    Ok(all_ready(bench, "kvorumclusters", MANY, &clusters())?.as_secs_f64())
}

fn end_clusters(stage: &Stage) -> Result<()> {
    stage.bench.kubectl(&["delete", "kvorumclusters", "--selector", CROWD, ALL_WITHIN])?;
    let claims = format!("kvorum.dev/cluster,kvorum.dev/cluster!={}", stage.name());
    stage.bench.kubectl(&["delete", "persistentvolumeclaims", "--selector", &claims, ALL_WITHIN])?;
    renewed(stage.bench)
}

pub(crate) fn start_bare_pods(bench: &Bench, count: usize) -> Result<Duration> {
    start_pods(bench, count, &bare_pods(count))
}

/// How long so many Pods take to be ready; they are gone afterwards.
fn start_pods(bench: &Bench, count: usize, document: &str) -> Result<Duration> {
    let took = all_ready(bench, "pods", count, document)?;
    let all = "pods,persistentvolumeclaims,services";
    bench.kubectl(&["delete", all, "--selector", CROWD, "--wait=false", "--now"])?;
    bench.kubectl(&["wait", "pods", "--for=delete", "--selector", CROWD, ALL_WITHIN])?;
    Ok(took)
}

fn recreate_services(bench: &Bench) -> Result<Vec<Duration>> {
    (1..=TAKEN).map(|number| recreate_service(bench, number)).collect()
}

/// Applied all at once, and told of by one watch. `kubectl wait` looks at one after the other and takes a tenth of a
/// second for each, also where all are ready.
fn all_ready(bench: &Bench, kind: &str, count: usize, document: &str) -> Result<Duration> {
    let each = r#"jsonpath={.metadata.name} {.status.conditions[?(@.type=="Ready")].status}{"\n"}"#;
    let begun = Instant::now();
    let mut watch = bench
        .tool("kubectl")
        .args(["--namespace", NAMESPACE, "get", kind, "--selector", CROWD, "--output", each])
        .args(["--watch", "--request-timeout=300s"])
        .stdout(Stdio::piped())
        .spawn()?;
    let told = BufReader::new(watch.stdout.take().context("no pipe from kubectl")?).lines();
    let applied = bench.apply(document);
    let mut ready = HashSet::new();
    let are_ready = applied.is_ok()
        && told.map_while(Result::ok).any(|line| {
            ready.extend(line.strip_suffix(" True").map(str::to_owned));
            ready.len() == count
        });
    let took = begun.elapsed();
    watch.kill()?;
    watch.wait()?;
    applied?;
    ensure!(are_ready, "{} of {count} {kind} are ready after {took:?}", ready.len());
    Ok(took)
}

/// No volume holds any more what somebody has left there: nobody is to pay for the ones before.
fn renewed(bench: &Bench) -> Result<()> {
    bench.wait("all volumes are new", Duration::from_secs(120), || {
        let volumes = bench.api.list("persistentvolumes", "")?;
        let mut phases = volumes.iter().map(|volume| &volume["status"]["phase"]);
        Ok(phases.all(|phase| phase == "Available" || phase == "Bound"))
    })
}

fn clusters() -> String {
    (0..MANY).fold(String::new(), |mut all, number| {
        let _ = writeln!(
            all,
            "---\n{{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, metadata: {{name: crowd-{number}, \
             labels: {{{CROWD}: \"1\"}}}}, spec: {{replicas: 1}}}}"
        );
        all
    })
}

/// What the operator has made for one of these clusters, so many times and under names of its own: with labels that it
/// does not listen to, and members that ask nobody for leave.
fn objects_by_hand(bench: &Bench) -> Result<String> {
    let kinds = "services,persistentvolumeclaims,pods";
    let made =
        bench.kubectl(&["get", kinds, "--selector", "kvorum.dev/cluster=crowd-0", "--output", "json"])?;
    let mut made: Value = serde_json::from_str(&made)?;
    let made = made["items"].as_array_mut().context("no list")?;
    for object in &mut *made {
        let mut labels = object["metadata"]["labels"].take();
        labels[CROWD] = json!("1");
        object["metadata"] = json!({ "name": object["metadata"]["name"], "labels": labels });
        let fields = object["spec"].as_object_mut().context("no spec")?;
        // What Kubernetes has filled in.
        fields.retain(|field, value| {
            !["clusterIPs", "nodeName", "volumeName"].contains(&field.as_str())
                && (field != "clusterIP" || value == "None")
        });
        if let Some(Value::Array(arguments)) = object.pointer_mut("/spec/containers/0/args") {
            arguments.retain(|argument| argument != "--kvorum-await-founding-grant=true");
        }
        object["status"].take();
    }
    let made = made.iter().map(|object| format!("---\n{object}\n")).collect::<String>();
    let made = made.replace("kvorum.dev/", "by-hand/");
    Ok((0..MANY).map(|number| made.replace("crowd-0", &format!("alone-{number}"))).collect())
}

/// So many, each with a claim, as a member has, and with nothing to do.
fn bare_pods(count: usize) -> String {
    (0..count).fold(String::new(), |mut all, number| {
        let _ = write!(
            all,
            "---
{{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: bare-{number}, labels: {{{CROWD}: \"1\"}}}},
  spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: bare-{number}, labels: {{{CROWD}: \"1\"}}}}
spec:
  securityContext: {{runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {{type: RuntimeDefault}}}}
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: bare-{number}}}}}]
  containers:
  - name: bare
    image: localhost/busybox:1
    imagePullPolicy: Never
    volumeMounts: [{{name: data, mountPath: /data}}]
    securityContext: {{allowPrivilegeEscalation: false, capabilities: {{drop: [ALL]}}}}
"
        );
        all
    })
}

/// The Service for clients of a cluster is taken away, and made anew.
fn recreate_service(bench: &Bench, number: usize) -> Result<Duration> {
    let service = format!("crowd-{number}-client");
    let uid = || Ok::<_, anyhow::Error>(bench.api.get("services", &service)?["metadata"]["uid"].clone());
    let before = uid()?;
    bench.kubectl(&["delete", "service", &service, "--wait=false"])?;
    timed("the Service is made anew", || Ok(uid()? != before))
}

fn writes_in_a_minute(bench: &Bench) -> Result<Vec<String>> {
    std::thread::sleep(Duration::from_secs(20));
    let before = writes(bench)?.len();
    std::thread::sleep(Duration::from_secs(60));
    Ok(writes(bench)?.split_off(before))
}

/// All that the operator wrote so far, its Lease aside, as the API server recorded it.
fn writes(bench: &Bench) -> Result<Vec<String>> {
    let path = bench.kubeconfig().with_file_name("log").join("audit.log");
    let text = std::fs::read_to_string(&path).with_context(|| format!("{}", path.display()))?;
    let told = text.lines().map(|line| {
        let told: Value = serde_json::from_str(line)?;
        let of = &told["objectRef"];
        let word = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Ok::<_, anyhow::Error>([
            word(&told["verb"]),
            word(&of["resource"]),
            word(&of["name"]),
            word(&of["subresource"]),
        ])
    });
    let told = told.collect::<Result<Vec<_>>>()?;
    Ok(told.into_iter().filter(|[_, kind, ..]| kind != "leases").map(|words| words.join(" ")).collect())
}
