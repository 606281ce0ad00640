//! Checks the chart's PodMonitors, alerts and dashboard with Prometheus.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize as _;
use serde_json::Value;

use crate::bench::{Bench, NAMESPACE, SYSTEM};
use crate::cluster::Cluster;
use crate::plugin::Plugin;
use crate::prometheus::{Prometheus, items};
use crate::scenes::{STEP, text};

const NAME: &str = "monitored";

/// Runs the promtool tests and checks the chart's monitoring values.
pub(crate) fn rules(bench: &'static Bench) -> Result<()> {
    let mut script = Command::new(bench.path("tests/packaging/monitoring/check.sh"));
    bench.run(script.env("PATH", bench.path_with_tools())).map(drop)
}

/// Every panel and rule finds its metrics in a real cluster, and quorum loss fires an alert.
pub(crate) fn scrape(bench: &'static Bench) -> Result<()> {
    let db = Cluster::create(bench, NAME, "{tls: {}, snapshotCount: 2}")?;
    let resources = render(bench)?;
    db.wait_ready(3)?;
    let backups = bench.path("tests/packaging/monitoring/backups.yaml").display().to_string();
    bench.kubectl(&["apply", "--filename", &backups])?;

    let prometheus = Prometheus::start(bench, &resources)?;
    let (mut alert_queries, mut queries): (BTreeSet<_>, _) =
        dashboard_queries(&resources)?.into_iter().partition(|query| query.contains("ALERTS"));
    queries.extend(rule_selectors(&prometheus)?);
    // etcd's own dashboard and alerts need a job per cluster with "etcd" in its name.
    queries.insert(format!(r#"sum(etcd_server_has_leader{{job="{NAMESPACE}/etcd-{NAME}"}}) == 3"#));
    let plugin = Plugin::install(bench)?;
    plugin.run(&format!("ctl {NAME} -- tenant set orders --prefix /orders/ --quota 1Mi"))?;
    let tenants = plugin.run(&format!("tenants {NAME}"))?;
    ensure!(tenants.contains("/orders/"), "{tenants}");
    bench.wait(&format!("{} queries return data", queries.len()), STEP * 2, || {
        plugin.run(&format!("ctl {NAME} -- put key value"))?;
        plugin.run(&format!("ctl {NAME} -- get key"))?;
        expect_data(&prometheus, &mut queries)
    })?;
    let firing = prometheus.query(&format!(r#"ALERTS{{alertstate="firing", kvorum_cluster="{NAME}"}}"#))?;
    ensure!(firing.is_empty(), "a healthy cluster fires {firing:?}");
    bench.kubectl(&["delete", "--filename", &backups, "--wait=false"])?;

    lose_quorum(&db, &prometheus)?;
    bench.wait("the dashboard shows the alert", STEP, || expect_data(&prometheus, &mut alert_queries))?;
    db.patch("{paused: false}")?;
    bench.wait("KvorumNoLeader resolves", STEP * 2, || {
        Ok(prometheus.query(r#"ALERTS{alertname="KvorumNoLeader"}"#)?.is_empty())
    })?;
    db.delete()
}

fn lose_quorum(db: &Cluster, prometheus: &Prometheus) -> Result<()> {
    db.patch("{paused: true}")?;
    db.bench.wait("the cluster is paused", STEP, || Ok(db.get()?["status"]["phase"] == "Paused"))?;
    db.bench.kubectl(&["delete", "pod", "--grace-period=1", &format!("{NAME}-1"), &format!("{NAME}-2")])?;
    db.bench.wait("KvorumNoLeader fires for the remaining member", STEP * 3, || {
        let rules = loaded_rules(prometheus)?;
        let rule =
            rules.iter().find(|rule| rule["name"] == "KvorumNoLeader").context("the rule is missing")?;
        Ok(items(&rule["alerts"])
            .any(|alert| alert["state"] == "firing" && alert["labels"]["pod"] == format!("{NAME}-0")))
    })
}

fn render(bench: &Bench) -> Result<Vec<Value>> {
    let mut helm = bench.tool("helm");
    helm.args(["template", "kvorum-operator", "--namespace", SYSTEM]);
    helm.arg(bench.chart("kvorum-operator"));
    let yaml = bench.run(helm.arg("--values").arg(bench.path("tests/packaging/monitoring/values.yaml")))?;
    serde_yaml::Deserializer::from_str(&yaml).map(|document| Ok(Value::deserialize(document)?)).collect()
}

/// Removes the queries that return data, and fails if any remain.
fn expect_data(prometheus: &Prometheus, queries: &mut BTreeSet<String>) -> Result<bool> {
    for query in queries.clone() {
        if !prometheus.query(&query).with_context(|| query.clone())?.is_empty() {
            queries.remove(&query);
        }
    }
    ensure!(queries.is_empty(), "no data for {queries:?}");
    Ok(true)
}

/// Returns the queries of the panels and variables, with the variables filled in.
fn dashboard_queries(resources: &[Value]) -> Result<Vec<String>> {
    let json = resources.iter().find_map(|resource| resource["data"]["kvorum.json"].as_str());
    let dashboard: Value = serde_json::from_str(json.context("the chart has no dashboard")?)?;
    let targets = items(&dashboard["panels"]).flat_map(|panel| items(&panel["targets"]));
    let mut queries: Vec<_> = targets.map(|target| text(&target["expr"])).collect();
    ensure!(!queries.is_empty(), "the dashboard has no queries");
    for variable in items(&dashboard["templating"]["list"]).filter(|variable| variable["type"] == "query") {
        let query = text(&variable["query"]);
        let arguments = query.trim_start_matches("label_values(").trim_end_matches(')');
        let (selector, label) = arguments.rsplit_once("}, ").context("expected label_values")?;
        queries.push(format!(r#"{selector}, {label}="${}"}}"#, text(&variable["name"])));
    }
    let values =
        [("$namespace", NAMESPACE), ("$cluster", NAME), ("$__rate_interval", "1m"), ("$__range", "1h")];
    let fill = |query: String| values.iter().fold(query, |query, (name, value)| query.replace(name, value));
    Ok(queries.into_iter().map(fill).collect())
}

/// Fails if a rule cannot be evaluated.
fn loaded_rules(prometheus: &Prometheus) -> Result<Vec<Value>> {
    let data = prometheus.get("rules")?;
    let rules: Vec<_> = items(&data["groups"]).flat_map(|group| items(&group["rules"])).cloned().collect();
    for rule in &rules {
        ensure!(rule["health"] != "err", "{}: {}", rule["name"], rule["lastError"]);
    }
    Ok(rules)
}

/// Returns the series selectors of all rules. If a label matches only after a failure or a switch, it must merely exist.
fn rule_selectors(prometheus: &Prometheus) -> Result<Vec<String>> {
    let mut selectors = Vec::new();
    for rule in loaded_rules(prometheus)? {
        for (head, matchers) in text(&rule["query"]).split('}').filter_map(|part| part.split_once('{')) {
            let metric = head.rsplit([' ', '(']).next().unwrap_or_default();
            let outcomes = ["state", "status", "reason", "result", r#"condition="WayBackAvailable""#];
            let relax = |matcher: &str| match matcher.split_once(['=', '!']) {
                Some((label, _)) if outcomes.iter().any(|outcome| matcher.starts_with(outcome)) => {
                    format!(r#"{label}!="""#)
                }
                _ => matcher.to_owned(),
            };
            let matchers: Vec<_> = matchers.split(',').map(relax).collect();
            selectors.push(format!("{metric}{{{}}}", matchers.join(",")));
        }
    }
    ensure!(!selectors.is_empty(), "Prometheus loaded no rules");
    Ok(selectors)
}
