//! Checks whether clients can connect through the client Service.

use std::net::IpAddr;
use std::time::Duration;

use jiff::SignedDuration;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kvorum_api::{ConditionStatus, ConditionType};
use kvorum_planner::names::CLIENT_PORT;
use kvorum_planner::pod_status;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Found;
use crate::objects::client_name;

/// Time for kube-proxy to route to a newly ready Pod. After that the route is assumed to exist, because the
/// operator itself may have no access to Service addresses.
const PROPAGATION: SignedDuration = SignedDuration::from_secs(10);

const CONNECT_TIMEOUT: Duration = Duration::from_millis(250);

/// Returns whether the Service selects a ready Pod. If its first Pod has only just become ready, a connection
/// to the Service must also succeed.
pub(super) async fn is_client_service_ready(found: &Found) -> bool {
    let service = found.services.get(&client_name(&found.cluster.name_any()));
    let Some(spec) = service.and_then(|service| service.spec.as_ref()) else { return false };
    let Some(selector) = &spec.selector else { return false };
    let is_selected = |pod: &&Pod| selector.iter().all(|(key, value)| pod.labels().get(key) == Some(value));
    let ready = found.pods.values().filter(is_selected).filter_map(pod_status::ready);
    let Some(since) = ready.map(|ready| ready.last_transition_time.as_ref()).min() else { return false };
    let is_recent = since.is_some_and(|since| found.now.duration_since(since.0).abs() < PROPAGATION);
    match spec.cluster_ip.as_ref().and_then(|ip| ip.parse::<IpAddr>().ok()) {
        Some(ip) if is_recent && !was_ready(found) => {
            matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect((ip, CLIENT_PORT))).await, Ok(Ok(_)))
        }
        _ => true,
    }
}

fn was_ready(found: &Found) -> bool {
    let mut conditions = found.cluster.status.iter().flat_map(|status| &status.conditions);
    conditions
        .any(|condition| condition.kind == ConditionType::Ready && condition.status == ConditionStatus::True)
}
