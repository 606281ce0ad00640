//! The Pod of a member. By default it meets the restricted Pod Security Standard.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Container, ContainerPort, EnvVar, EnvVarSource, HTTPGetAction, Lifecycle, LifecycleHandler,
    ObjectFieldSelector, Pod, PodSpec, Probe, SleepAction,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kvorum_planner::arguments::{Place, arguments, environment};
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::{CLIENT_PORT, METRICS_PORT, PEER_PORT};
use kvorum_planner::step::StartOptions;

use super::data::{MOUNT, mount_data};
use super::metadata::{Eviction, update_pod};
use super::quota::{Values, quota_bytes};
use super::{
    LEARNER, LEAVING, MEMBER, MEMBER_LABEL, ROLE_LABEL, VOTER, addressing, container_security_context,
    customize, headless_name, labels, owned, pod_security_context,
};

/// The user and group that members run as by default. The image has no other.
pub const USER: i64 = 65532;

/// The annotation that records the settings that a Pod was created with.
pub const SETTINGS: &str = "kvorum.dev/settings";

/// The annotation of a Pod that runs in inspect-only mode, to report the position of its log.
pub const HOLDS: &str = "kvorum.dev/holds";

/// The annotation that records when a Pod got the role [`LEAVING`].
pub const LEFT_SERVICE_AT: &str = "kvorum.dev/led-away-since";

const NAMESPACE_VARIABLE: &str = "MEMBER_NAMESPACE";

pub(super) const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

/// The time for a stopping member to transfer leadership and close its log.
const GRACE_SECONDS: i64 = 30;

/// A terminating member keeps serving for this long. With its defaults, kube-proxy routes new connections to the Pod for
/// up to a second, and a connection to a Pod that is gone hangs for seconds.
const PRE_STOP_SECONDS: i64 = 1;

/// The default for `spec.image`, and the image pull policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    pub name: String,
    /// `Always`, `IfNotPresent` or `Never`.
    pub pull_policy: String,
}

/// Builds a member's Pod for a volume of `volume_bytes`, with a space quota that is safe at every feature level.
pub fn pod(
    effective: &EffectiveSpec,
    start_options: &StartOptions,
    image: &Image,
    volume_bytes: Option<f64>,
) -> Pod {
    let quota = volume_bytes.and_then(|bytes| quota_bytes(bytes, Values::InMemory));
    pod_with_quota(effective, start_options, image, quota)
}

/// Builds a member's Pod. `None` selects the server's default quota.
pub(crate) fn pod_with_quota(
    effective: &EffectiveSpec,
    start_options: &StartOptions,
    image: &Image,
    quota: Option<u64>,
) -> Pod {
    let settings = &effective.spec.pod;
    let mut metadata =
        owned(start_options.member.to_string(), effective, pod_labels(effective, start_options));
    let mut annotations = BTreeMap::new();
    annotations.insert(SETTINGS.to_owned(), start_options.settings.to_text());
    if start_options.hold {
        annotations.insert(HOLDS.to_owned(), "true".to_owned());
    }
    annotations.insert(DEFAULT_CONTAINER.to_owned(), MEMBER.to_owned());
    metadata.annotations = Some(annotations);
    update_pod(&mut metadata, &effective.spec, Eviction::default());
    let mut pod =
        Pod { metadata, spec: Some(pod_spec(effective, start_options, image, quota)), status: None };
    mount_data(&mut pod, &effective.spec, start_options);
    super::credentials::mount_hashes(&mut pod, start_options);
    let host = addressing(&effective.name, &effective.namespace).host(&start_options.member);
    super::tls::mount_certificates(&mut pod, start_options, host);
    super::import::mount_source(&mut pod, &effective.spec.bootstrap);
    super::hints::mount_hints(&mut pod, &effective.spec);
    customize::add_extras(&mut pod, settings);
    pod
}

/// Returns when the Pod was removed from the client Service, or `None` if its role is not [`LEAVING`].
pub fn left_service_at(pod: &Pod) -> Option<jiff::Timestamp> {
    if pod.metadata.labels.as_ref()?.get(ROLE_LABEL)? != LEAVING {
        return None;
    }
    pod.metadata.annotations.as_ref()?.get(LEFT_SERVICE_AT)?.parse().ok()
}

fn pod_labels(effective: &EffectiveSpec, start_options: &StartOptions) -> BTreeMap<String, String> {
    let mut all = labels(&effective.name);
    // A returning voter gets its role at once. Any other member gets it once the member list shows it as a voter.
    let is_voter = start_options.annotations.voters.contains(&start_options.member.ordinal());
    all.insert(ROLE_LABEL.to_owned(), if is_voter { VOTER } else { LEARNER }.to_owned());
    all.insert(MEMBER_LABEL.to_owned(), start_options.member.to_string());
    all
}

fn pod_spec(
    effective: &EffectiveSpec,
    start_options: &StartOptions,
    image: &Image,
    quota: Option<u64>,
) -> PodSpec {
    let settings = &effective.spec.pod;
    PodSpec {
        // Together with the headless Service this is the member's name in DNS.
        hostname: Some(start_options.member.to_string()),
        subdomain: Some(headless_name(&effective.name)),
        containers: vec![container(effective, start_options, image, quota)],
        restart_policy: Some("Always".to_owned()),
        termination_grace_period_seconds: Some(GRACE_SECONDS),
        security_context: Some(pod_security_context(settings)),
        service_account_name: settings.service_account_name.clone(),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        node_selector: some_map(&settings.node_selector),
        tolerations: some_list(&settings.tolerations),
        affinity: customize::avoiding(
            customize::affinity(&effective.name, settings, &start_options.avoid),
            &start_options.avoid,
        ),
        topology_spread_constraints: Some(customize::spread(&effective.name, settings)),
        priority_class_name: settings.priority_class_name.clone(),
        image_pull_secrets: some_list(&settings.image_pull_secrets),
        ..PodSpec::default()
    }
}

fn container(
    effective: &EffectiveSpec,
    start_options: &StartOptions,
    image: &Image,
    quota: Option<u64>,
) -> Container {
    let settings = &effective.spec.pod;
    let args = arguments(
        &addressing(&effective.name, &effective.namespace),
        &place(quota),
        &effective.spec,
        start_options,
    );
    let namespace = field_variable(NAMESPACE_VARIABLE, "metadata.namespace");
    Container {
        name: MEMBER.to_owned(),
        image: Some(effective.spec.image.clone().unwrap_or_else(|| image.name.clone())),
        image_pull_policy: Some(image.pull_policy.clone()),
        // The path of the server in every etcd-compatible image.
        command: Some(vec!["/usr/local/bin/etcd".to_owned()]),
        args: Some(args.into_iter().map(|arg| follow_namespace(arg, &effective.namespace)).collect()),
        env: Some(std::iter::once(namespace).chain(environment(&effective.spec)).collect()),
        ports: Some(vec![
            port("client", CLIENT_PORT),
            port("peer", PEER_PORT),
            port("metrics", METRICS_PORT),
        ]),
        resources: settings.resources.clone(),
        lifecycle: (!start_options.hold).then(pre_stop_sleep),
        // The startup probe allows half an hour to replay a long log. `/livez` checks only this member, because a lost
        // quorum must not kill the survivors.
        startup_probe: Some(probe("/livez", 1, 1800)),
        liveness_probe: Some(probe("/livez", 10, 6)),
        // A member gets no clients until this probe succeeds, so the request waits and returns as soon as the member is
        // ready. Probing more often would cost more than running an idle member.
        readiness_probe: Some(probe("/readyz?wait=4s", 5, 2)),
        security_context: Some(container_security_context(settings)),
        // The last line of the log says why the server exited, and the operator reports it.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        ..Container::default()
    }
}

/// Makes a Pod that is copied to another namespace advertise an address there, so that the original's members refuse it.
fn follow_namespace(argument: String, namespace: &str) -> String {
    match argument.starts_with("--initial-advertise-peer-urls=") {
        true => argument.replace(&format!(".{namespace}.svc:"), &format!(".$({NAMESPACE_VARIABLE}).svc:")),
        false => argument,
    }
}

/// Returns a variable that the kubelet sets to a field of the Pod.
pub(super) fn field_variable(name: &str, path: &str) -> EnvVar {
    let source = EnvVarSource { field_ref: Some(field(path)), ..EnvVarSource::default() };
    EnvVar { name: name.to_owned(), value: None, value_from: Some(source) }
}

pub(super) fn field(path: &str) -> ObjectFieldSelector {
    ObjectFieldSelector { field_path: path.to_owned(), api_version: None }
}

fn pre_stop_sleep() -> Lifecycle {
    let sleep = LifecycleHandler {
        sleep: Some(SleepAction { seconds: PRE_STOP_SECONDS }),
        ..LifecycleHandler::default()
    };
    Lifecycle { pre_stop: Some(sleep), ..Lifecycle::default() }
}

fn place(quota_bytes: Option<u64>) -> Place {
    Place {
        quota_bytes,
        data: format!("{MOUNT}/data"),
        secrets: super::tls::SECRETS_DIRECTORY.to_owned(),
        listen_on: Some("0.0.0.0".to_owned()),
        metrics_url: Some(format!("http://0.0.0.0:{METRICS_PORT}")),
    }
}

fn probe(path: &str, period_seconds: i32, failure_threshold: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("metrics".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_seconds),
        timeout_seconds: Some(5),
        failure_threshold: Some(failure_threshold),
        ..Probe::default()
    }
}

pub(super) fn port(name: &str, number: u16) -> ContainerPort {
    ContainerPort {
        name: Some(name.to_owned()),
        container_port: i32::from(number),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    }
}

pub(super) fn some_map(map: &BTreeMap<String, String>) -> Option<BTreeMap<String, String>> {
    (!map.is_empty()).then(|| map.clone())
}

pub(super) fn some_list<T: Clone>(list: &[T]) -> Option<Vec<T>> {
    (!list.is_empty()).then(|| list.to_vec())
}
