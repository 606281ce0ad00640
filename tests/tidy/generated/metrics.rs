//! Generates the tables of docs/reference/metrics.md from the metrics that the programs register.

use kvorum_telemetry::metrics::{Description, Metrics};

use super::{code_list, compare_tables, escape, sentence, table};

#[test]
fn the_metrics_match_their_registrations() {
    let (own, etcd) = Metrics::describe().into_iter().partition(|metric| metric.name.starts_with("kvorum_"));
    let operator = kvorum_reconciler::controller::describe_metrics().expect("the metrics are valid");
    compare_tables(
        "docs/reference/metrics.md",
        &[("server", metrics(own)), ("etcd", metrics(etcd)), ("operator", metrics(operator))],
    );
}

fn metrics(mut metrics: Vec<Description>) -> String {
    metrics.sort_by(|a, b| a.name.cmp(&b.name));
    let rows = metrics.into_iter().map(|Description { name, kind, labels, help }| {
        [format!("`{name}`"), kind, code_list(labels), sentence(&escape(&help))]
    });
    table(["Metric", "Type", "Labels", "Shows"], rows)
}
