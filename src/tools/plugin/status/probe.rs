//! Checks the members and the operator directly, because a status stays unchanged when its operator stops.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt};
use kvorum_api::KvorumCluster;
use kvorum_client::Observation;
use kvorum_core::verdict::Cause;
use kvorum_planner::pod_status;
use serde::Serialize;

use crate::session::Session;

/// Allows for a clock that differs from the operator's.
const LEASE_MARGIN: SignedDuration = SignedDuration::from_secs(15);

/// What the plugin itself has found out about a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum Probe {
    /// It responds, and may serve.
    Serving,
    NoLeader,
    /// It has a leader, but may not serve, for example because its disk hangs.
    Impaired,
    /// It does not respond, and Kubernetes says that its Pod is missing or not ready.
    Down,
    /// It does not respond to the plugin, but may serve its clients.
    #[default]
    Unreachable,
}

impl Probe {
    /// `pod` is an error if it could not be read, and `None` if it does not exist.
    pub fn of(metrics: Option<&str>, pod: &kube::Result<Option<Pod>>) -> Self {
        let verdict = Observation { metrics, ..Observation::default() }.classify();
        match (metrics, pod) {
            (Some(_), _) if verdict.may_serve() => Self::Serving,
            (Some(_), _) if verdict.has(Cause::NoLeader) => Self::NoLeader,
            (Some(_), _) => Self::Impaired,
            (None, Ok(None)) => Self::Down,
            (None, Ok(Some(pod))) if pod_status::condition(pod, "Ready", true).is_none() => Self::Down,
            (None, _) => Self::Unreachable,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(tag = "state")]
pub(crate) enum Operator {
    Running,
    /// Its leader election Lease, named as `NAMESPACE/NAME`, has expired or is gone.
    Stopped {
        lease: String,
    },
    /// It uses no Lease, or the user may not read it.
    #[default]
    Unknown,
}

impl Operator {
    pub(super) async fn probe(session: &Session, cluster: &KvorumCluster) -> Self {
        let Some(lease) = cluster.annotations().get("kvorum.dev/managed-by") else { return Self::Unknown };
        let is_valid = |name| crate::session::check_name(name).is_ok();
        let Some((namespace, name)) =
            lease.split_once('/').filter(|(namespace, name)| is_valid(namespace) && is_valid(name))
        else {
            return Self::Unknown;
        };
        match Api::<Lease>::namespaced(session.client.clone(), namespace).get_opt(name).await {
            Ok(Some(found)) if expiry(&found) > Some(Timestamp::now()) => Self::Running,
            Ok(_) => Self::Stopped { lease: lease.clone() },
            Err(_) => Self::Unknown,
        }
    }
}

fn expiry(lease: &Lease) -> Option<Timestamp> {
    let spec = lease.spec.as_ref()?;
    let duration = SignedDuration::from_secs(spec.lease_duration_seconds?.into());
    spec.renew_time.as_ref()?.0.checked_add(duration + LEASE_MARGIN).ok()
}
