//! Runs Prometheus on the host, configured from the chart's PodMonitors and PrometheusRule.
//!
//! Prometheus Operator is not installed, so this module translates the resources. Prometheus itself applies the
//! relabelings, to the labels that its Kubernetes discovery would give each container port.

use std::fs::{self, File};
use std::net::TcpListener;
use std::process::Child;

use anyhow::{Result, ensure};
use kvorum::client::{Client, Timeouts};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Handle;

use crate::bench::Bench;
use crate::scenes::{STEP, text};

pub(crate) struct Prometheus {
    process: Child,
    client: Client,
    directory: TempDir,
}

impl Prometheus {
    /// Scrapes the Pods that exist now.
    pub(crate) fn start(bench: &Bench, resources: &[Value]) -> Result<Self> {
        let specs =
            |kind: &'static str| resources.iter().filter(move |it| it["kind"] == kind).map(|it| &it["spec"]);
        let jobs = specs("PodMonitor").map(|spec| scrape_config(bench, spec)).collect::<Result<Vec<_>>>()?;
        let groups: Vec<_> = specs("PrometheusRule").flat_map(|spec| items(&spec["groups"])).collect();
        let config = json!({
            "global": { "evaluation_interval": "3s" }, "rule_files": ["rules.yml"], "scrape_configs": jobs,
        });
        let directory = tempfile::tempdir()?;
        fs::write(directory.path().join("prometheus.yml"), config.to_string())?;
        fs::write(directory.path().join("rules.yml"), json!({ "groups": groups }).to_string())?;

        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let client = Client::connect([format!("http://{address}")], Timeouts::default())?;
        let process = bench
            .tool("prometheus")
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
            .arg(format!("--web.listen-address={address}"))
            .current_dir(&directory)
            .stderr(File::create(directory.path().join("log"))?)
            .spawn()?;
        let prometheus = Self { process, client, directory };
        bench.wait("Prometheus is ready", STEP, || {
            let log = fs::read_to_string(prometheus.directory.path().join("log"))?;
            prometheus.query("up").map(|_| true).map_err(|error| error.context(log))
        })?;
        Ok(prometheus)
    }

    /// Returns the data of a response of the HTTP API.
    pub(crate) fn get(&self, path: &str) -> Result<Value> {
        let response = Handle::current().block_on(self.client.http_get(&format!("/api/v1/{path}")))?;
        ensure!(response.code == 200, "{}", response.text());
        Ok(serde_json::from_slice::<Value>(&response.body)?["data"].take())
    }

    /// Returns the labels of each result that has a finite value.
    pub(crate) fn query(&self, expression: &str) -> Result<Vec<Value>> {
        let encoded: Vec<_> = expression.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let data = self.get(&format!("query?query={}", encoded.concat()))?;
        let is_finite = |series: &&Value| text(&series["value"][1]).parse().is_ok_and(f64::is_finite);
        Ok(items(&data["result"]).filter(is_finite).map(|series| series["metric"].clone()).collect())
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

pub(crate) fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn scrape_config(bench: &Bench, monitor: &Value) -> Result<Value> {
    let labels = fields(&monitor["selector"]["matchLabels"]);
    let selector = labels.map(|(key, value)| format!("{key}={}", text(value))).collect::<Vec<_>>().join(",");
    let pods: Value =
        serde_json::from_str(&bench.kubectl(&["get", "pods", "-A", "-ojson", "-l", &selector])?)?;
    let (namespaces, endpoint) = (&monitor["namespaceSelector"], &monitor["podMetricsEndpoints"][0]);
    let is_selected = |pod: &&Value| {
        namespaces["any"] == true
            || items(&namespaces["matchNames"]).any(|name| *name == pod["metadata"]["namespace"])
    };
    let pods = items(&pods["items"]).filter(is_selected).filter(|pod| pod["status"]["podIP"].is_string());
    Ok(json!({
        "job_name": selector,
        "scrape_interval": endpoint["interval"],
        "honor_labels": endpoint["honorLabels"] == true,
        "static_configs": pods.flat_map(|pod| targets(pod, &endpoint["port"])).collect::<Vec<_>>(),
        "relabel_configs": relabel_configs(&endpoint["relabelings"]),
        "metric_relabel_configs": relabel_configs(&endpoint["metricRelabelings"]),
    }))
}

fn targets(pod: &Value, port_name: &Value) -> Vec<Value> {
    let metadata = &pod["metadata"];
    let mut labels = json!({
        "namespace": metadata["namespace"], "__meta_kubernetes_namespace": metadata["namespace"],
        "pod": metadata["name"], "__meta_kubernetes_pod_name": metadata["name"],
    });
    for (key, value) in fields(&metadata["labels"]) {
        labels[format!("__meta_kubernetes_pod_label_{}", key.replace(['.', '/', '-'], "_"))] = value.clone();
    }
    let mut targets = Vec::new();
    for container in items(&pod["spec"]["containers"]) {
        labels["__meta_kubernetes_pod_container_name"] = container["name"].clone();
        for port in items(&container["ports"]).filter(|port| port["name"] == *port_name) {
            let address = format!("{}:{}", text(&pod["status"]["podIP"]), port["containerPort"]);
            targets.push(json!({ "targets": [address], "labels": labels }));
        }
    }
    targets
}

/// Renames `sourceLabels` and `targetLabel`.
fn relabel_configs(relabelings: &Value) -> Vec<Value> {
    let rename = |(key, value): (&String, &Value)| (key.replace("Label", "_label"), value.clone());
    items(relabelings).map(|rule| fields(rule).map(rename).collect()).collect()
}
