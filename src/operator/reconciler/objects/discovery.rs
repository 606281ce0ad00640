//! The discovery service that the operator runs for a cluster until it is bootstrapped. Its Pod needs no PVC, because
//! members register again if their registrations are lost.

use k8s_openapi::api::core::v1::{
    Container, EmptyDirVolumeSource, HTTPGetAction, Pod, PodSpec, Probe, Service, ServicePort, ServiceSpec,
    Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::{DISCOVERY_PORT, discovery_name};

use super::pod::{Image, SETTINGS, port, some_list, some_map};
use super::{DISCOVERY, container_security_context, labels, map, owned, pod_security_context};

/// The Pod's label, whose value is the cluster's name. The Pod is not a member, so it has no other `kvorum.dev` label.
pub(super) const DISCOVERY_LABEL: &str = "kvorum.dev/discovery";

const MOUNT: &str = "/var/lib/kvorum-discovery";

/// Builds the Service through which members reach the discovery Pod.
pub fn discovery_service(effective: &EffectiveSpec) -> Service {
    let spec = ServiceSpec {
        type_: Some("ClusterIP".to_owned()),
        selector: Some(map(&[(DISCOVERY_LABEL, &effective.name)])),
        ports: Some(vec![ServicePort {
            name: Some("discovery".to_owned()),
            port: i32::from(DISCOVERY_PORT),
            protocol: Some("TCP".to_owned()),
            target_port: Some(IntOrString::String("discovery".to_owned())),
            ..ServicePort::default()
        }]),
        ..ServiceSpec::default()
    };
    let metadata = owned(discovery_name(&effective.name), effective, labels(&effective.name));
    Service { metadata, spec: Some(spec), status: None }
}

/// Builds a Pod that serves `token` for `size` members. The token is an argument, so it also exists after a restart.
pub fn discovery_pod(effective: &EffectiveSpec, token: &str, size: usize, image: &Image) -> Pod {
    let settings = &effective.spec.pod;
    let mut pod_labels = settings.labels.clone();
    pod_labels.extend(map(&[
        (DISCOVERY_LABEL, &effective.name),
        ("app.kubernetes.io/name", "kvorum-discovery"),
        ("app.kubernetes.io/instance", &effective.name),
        ("app.kubernetes.io/part-of", "kvorum"),
    ]));
    let mut metadata = owned(discovery_name(&effective.name), effective, pod_labels);
    let mut annotations = settings.annotations.clone();
    annotations.insert(SETTINGS.to_owned(), effective.settings.of_discovery(token, size).to_text());
    metadata.annotations = Some(annotations);
    let spec = PodSpec {
        containers: vec![container(effective, token, size, image)],
        volumes: Some(vec![Volume {
            name: "registry".to_owned(),
            empty_dir: Some(EmptyDirVolumeSource::default()),
            ..Volume::default()
        }]),
        restart_policy: Some("Always".to_owned()),
        security_context: Some(pod_security_context(settings)),
        service_account_name: settings.service_account_name.clone(),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        tolerations: some_list(&settings.tolerations),
        node_selector: some_map(&settings.node_selector),
        image_pull_secrets: some_list(&settings.image_pull_secrets),
        termination_grace_period_seconds: Some(5),
        ..PodSpec::default()
    };
    Pod { metadata, spec: Some(spec), status: None }
}

fn container(effective: &EffectiveSpec, token: &str, size: usize, image: &Image) -> Container {
    Container {
        name: DISCOVERY.to_owned(),
        image: Some(effective.spec.image.clone().unwrap_or_else(|| image.name.clone())),
        image_pull_policy: Some(image.pull_policy.clone()),
        command: Some(vec!["/usr/local/bin/kvorumctl".to_owned()]),
        args: Some(vec![
            "discovery".to_owned(),
            "serve".to_owned(),
            format!("--listen=0.0.0.0:{DISCOVERY_PORT}"),
            format!("--data-dir={MOUNT}"),
            format!("--token={token}={size}"),
        ]),
        ports: Some(vec![port("discovery", DISCOVERY_PORT)]),
        resources: effective.spec.pod.resources.clone(),
        volume_mounts: Some(vec![VolumeMount {
            name: "registry".to_owned(),
            mount_path: MOUNT.to_owned(),
            ..VolumeMount::default()
        }]),
        readiness_probe: Some(Probe {
            http_get: Some(HTTPGetAction {
                path: Some("/health".to_owned()),
                port: IntOrString::String("discovery".to_owned()),
                ..HTTPGetAction::default()
            }),
            period_seconds: Some(1),
            ..Probe::default()
        }),
        security_context: Some(container_security_context(&effective.spec.pod)),
        ..Container::default()
    }
}
