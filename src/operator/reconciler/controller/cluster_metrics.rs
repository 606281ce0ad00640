//! The gauges of each cluster, built from its last reconcile when they are scraped.
//!
//! They bypass the registry, which would keep about 2 KiB per series: 35 MiB for 1,000 clusters.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;

use kvorum_api::{CertificateStatus, ConditionStatus, ConditionType, MemberHealth, MemberRole};
use kvorum_telemetry::metrics::Description;
use parking_lot::Mutex;

use crate::reconcile::Reconciliation;
use kvorum_planner::assess::assess;

/// The samples by namespace and cluster name. Clones share them.
#[derive(Clone, Default)]
pub(super) struct ClusterMetrics(Arc<Mutex<BTreeMap<(String, String), Sample>>>);

/// The result of a cluster's last reconcile. It is empty if the cluster's state is unknown.
#[derive(Default)]
struct Sample {
    conditions: Vec<(ConditionType, ConditionStatus)>,
    members: Vec<(MemberRole, MemberHealth)>,
    /// The name, applied index and last index of each member.
    logs: Vec<(String, u64, u64)>,
    certificates: Vec<CertificateStatus>,
    /// The lifetime that is requested for them. `None` for the user's own Secrets.
    validity_days: Option<i32>,
    /// The number of accepted losses, and the time of the last in seconds.
    losses: Option<(i64, i64)>,
}

/// The values of a gauge's own labels, and the value of the series.
type Series = (Vec<String>, i128);

struct Gauge {
    name: &'static str,
    help: &'static str,
    /// The labels besides `namespace` and `name`.
    labels: &'static [&'static str],
    series: fn(&Sample) -> Vec<Series>,
}

const GAUGES: &[Gauge] = &[
    Gauge { name: "kvorum_cluster_ready", help: "Whether the cluster is Ready", labels: &[], series: ready },
    Gauge {
        name: "kvorum_cluster_condition",
        help: "Cluster conditions; 1 for the current status of each",
        labels: &["condition", "status"],
        series: conditions,
    },
    Gauge {
        name: "kvorum_cluster_members",
        help: "Number of cluster members",
        labels: &["role", "health"],
        series: members,
    },
    Gauge {
        name: "kvorum_member_applied_index",
        help: "Last Raft log index that the member has applied",
        labels: &["member"],
        series: applied,
    },
    Gauge {
        name: "kvorum_member_lag_entries",
        help: "Log entries by which the member lags behind the most advanced member",
        labels: &["member"],
        series: lag,
    },
    Gauge {
        name: "kvorum_cluster_certificate_expiration_timestamp_seconds",
        help: "When a certificate (type leaf) or its CA (type ca) expires",
        labels: &["certificate", "type"],
        series: expiries,
    },
    Gauge {
        name: "kvorum_cluster_certificate_validity_seconds",
        help: "Lifetime of certificates, from spec.tls.certificateValidityDays or its default. Absent with your own Secrets",
        labels: &[],
        series: validity,
    },
    Gauge {
        name: "kvorum_cluster_accepted_losses",
        help: "Number of losses that spec.recovery.policy AcceptLoss has ended. Absent before the first",
        labels: &[],
        series: |sample| Vec::from_iter(sample.losses.map(|(count, _)| (Vec::new(), count.into()))),
    },
    Gauge {
        name: "kvorum_cluster_last_loss_timestamp_seconds",
        help: "When the cluster served again after its last accepted loss",
        labels: &[],
        series: |sample| Vec::from_iter(sample.losses.map(|(_, time)| (Vec::new(), time.into()))),
    },
];

impl ClusterMetrics {
    pub(super) fn describe() -> impl Iterator<Item = Description> {
        GAUGES.iter().map(|gauge| Description {
            name: gauge.name.to_owned(),
            kind: "gauge".to_owned(),
            labels: ["namespace", "name"].iter().chain(gauge.labels).map(ToString::to_string).collect(),
            help: gauge.help.to_owned(),
        })
    }

    pub(super) fn observe(&self, reconcile: &Reconciliation) {
        let cluster = &reconcile.observed.cluster;
        let status = &reconcile.report.status;
        let logs = reconcile
            .observed
            .running()
            .map(|(name, member)| (name.to_string(), member.applied.0, member.last.0));
        let issued = assess(&reconcile.observed).protections().tls().filter(|tls| tls.secrets.is_none());
        let sample = Sample {
            validity_days: issued.map(|tls| tls.certificate_validity_days),
            conditions: status
                .conditions
                .iter()
                .map(|condition| (condition.kind, condition.status))
                .collect(),
            members: status.members.iter().map(|member| (member.role, member.health)).collect(),
            logs: logs.collect(),
            losses: status.last_loss.as_ref().map(|loss| (loss.count, loss.time.0.as_second())),
            certificates: status.tls.as_ref().map(|tls| tls.certificates.clone()).unwrap_or_default(),
        };
        self.set(&cluster.namespace, &cluster.name, sample);
    }

    /// Reports the cluster as not ready, and drops its other series.
    pub(super) fn mark_unknown(&self, namespace: &str, name: &str) {
        self.set(namespace, name, Sample::default());
    }

    pub(super) fn remove(&self, namespace: &str, name: &str) {
        self.0.lock().remove(&(namespace.to_owned(), name.to_owned()));
    }

    fn set(&self, namespace: &str, name: &str, sample: Sample) {
        self.0.lock().insert((namespace.to_owned(), name.to_owned()), sample);
    }

    /// Writes all series in Prometheus' text format.
    pub(super) fn encode(&self, out: &mut impl Write) -> io::Result<()> {
        let samples = self.0.lock();
        for Gauge { name: metric, help, labels, series } in GAUGES {
            let mut header = Some(format!("# HELP {metric} {help}\n# TYPE {metric} gauge\n"));
            for ((namespace, name), sample) in samples.iter() {
                for (values, value) in series(sample) {
                    let mut labels = Vec::from_iter(labels.iter().copied().zip(values));
                    labels.extend([("name", name.clone()), ("namespace", namespace.clone())]);
                    let header = header.take().unwrap_or_default();
                    writeln!(out, "{header}{metric}{{{}}} {value}", encode_labels(labels))?;
                }
            }
        }
        Ok(())
    }
}

fn encode_labels(mut labels: Vec<(&str, String)>) -> String {
    labels.sort();
    let escape = |value: &str| value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
    labels.iter().map(|(name, value)| format!("{name}=\"{}\"", escape(value))).collect::<Vec<_>>().join(",")
}

fn ready(sample: &Sample) -> Vec<Series> {
    vec![(Vec::new(), sample.conditions.contains(&(ConditionType::Ready, ConditionStatus::True)).into())]
}

fn conditions(sample: &Sample) -> Vec<Series> {
    let conditions = sample.conditions.iter();
    conditions.map(|(kind, status)| (vec![format!("{kind:?}"), format!("{status:?}")], 1)).collect()
}

fn members(sample: &Sample) -> Vec<Series> {
    let mut counts = BTreeMap::new();
    for (role, health) in &sample.members {
        *counts.entry(vec![format!("{role:?}"), format!("{health:?}")]).or_default() += 1;
    }
    counts.into_iter().collect()
}

fn applied(sample: &Sample) -> Vec<Series> {
    per_member(sample, |applied| applied)
}

fn lag(sample: &Sample) -> Vec<Series> {
    let newest = sample.logs.iter().map(|(.., last)| *last).max().unwrap_or_default();
    per_member(sample, |applied| newest.saturating_sub(applied))
}

fn per_member(sample: &Sample, value: impl Fn(u64) -> u64) -> Vec<Series> {
    let logs = sample.logs.iter();
    logs.map(|(member, applied, _)| (vec![member.clone()], value(*applied).into())).collect()
}

fn expiries(sample: &Sample) -> Vec<Series> {
    let both = |certificate: &CertificateStatus| {
        [("leaf", &certificate.not_after), ("ca", &certificate.ca_not_after)]
            .map(|(kind, time)| (vec![certificate.name.clone(), kind.to_owned()], time.0.as_second().into()))
    };
    sample.certificates.iter().flat_map(both).collect()
}

fn validity(sample: &Sample) -> Vec<Series> {
    Vec::from_iter(sample.validity_days.map(|days| (Vec::new(), i128::from(days) * 86_400)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cluster_has_the_series_of_its_last_reconcile() {
        let metrics = ClusterMetrics::default();
        let certificate =
            r#"{"name":"a\"b","notAfter":"1970-01-01T00:01:00Z","caNotAfter":"1970-01-01T00:02:00Z"}"#;
        for name in ["db", "gone", "hidden"] {
            let sample = Sample {
                conditions: vec![(ConditionType::Ready, ConditionStatus::True)],
                members: vec![(MemberRole::Voter, MemberHealth::Healthy); 2],
                logs: vec![("db-0".to_owned(), 7, 9), ("db-1".to_owned(), 8, 8)],
                certificates: vec![serde_json::from_str(certificate).unwrap()],
                validity_days: Some(2),
                losses: Some((3, 90)),
            };
            metrics.set("prod", name, sample);
        }
        metrics.remove("prod", "gone");
        metrics.mark_unknown("prod", "hidden");
        let mut text = Vec::new();
        metrics.encode(&mut text).unwrap();
        let text = String::from_utf8(text).unwrap();
        let (comments, series): (Vec<_>, Vec<_>) = text.lines().partition(|line| line.starts_with('#'));
        assert_eq!(comments.len(), 2 * GAUGES.len());
        let expected = r#"kvorum_cluster_ready{name="db",namespace="prod"} 1
kvorum_cluster_ready{name="hidden",namespace="prod"} 0
kvorum_cluster_condition{condition="Ready",name="db",namespace="prod",status="True"} 1
kvorum_cluster_members{health="Healthy",name="db",namespace="prod",role="Voter"} 2
kvorum_member_applied_index{member="db-0",name="db",namespace="prod"} 7
kvorum_member_applied_index{member="db-1",name="db",namespace="prod"} 8
kvorum_member_lag_entries{member="db-0",name="db",namespace="prod"} 2
kvorum_member_lag_entries{member="db-1",name="db",namespace="prod"} 1
kvorum_cluster_certificate_expiration_timestamp_seconds{certificate="a\"b",name="db",namespace="prod",type="leaf"} 60
kvorum_cluster_certificate_expiration_timestamp_seconds{certificate="a\"b",name="db",namespace="prod",type="ca"} 120
kvorum_cluster_certificate_validity_seconds{name="db",namespace="prod"} 172800
kvorum_cluster_accepted_losses{name="db",namespace="prod"} 3
kvorum_cluster_last_loss_timestamp_seconds{name="db",namespace="prod"} 90"#;
        assert_eq!(series.join("\n"), expected);
    }
}
