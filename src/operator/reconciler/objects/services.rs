//! The Services through which peers and clients reach the members.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use kvorum_api::ServiceAlias;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::{CLIENT_PORT, PEER_PORT};
use serde::Serialize;
use serde_json::json;

use super::pod::some_list;
use super::{
    CLUSTER_LABEL, METRICS_PORT, ROLE_LABEL, SETTINGS, VOTER, client_name, headless_name, labels, map, owned,
};

/// Builds the Service that gives each member the DNS name `MEMBER.SERVICE.NAMESPACE.svc`. It includes unready members,
/// because they need their peers to become ready. Its port names create the SRV records `_etcd-server._tcp` and
/// `_etcd-client._tcp`, with the suffix `-ssl` once TLS is enforced.
pub fn headless_service(effective: &EffectiveSpec) -> Service {
    let tls = effective.settings.tls();
    let peer_ssl = if tls.mode == kvorum_planner::tls::TlsMode::Strict { "-ssl" } else { "" };
    let client_ssl = if tls.advertises_https() { "-ssl" } else { "" };
    let spec = ServiceSpec {
        cluster_ip: Some("None".to_owned()),
        publish_not_ready_addresses: Some(true),
        ip_family_policy: effective
            .spec
            .headless_service
            .as_ref()
            .and_then(|settings| settings.ip_family_policy)
            .map(|policy| format!("{policy:?}")),
        selector: Some(map(&[(CLUSTER_LABEL, &effective.name)])),
        ports: Some(vec![
            port(&format!("etcd-client{client_ssl}"), "client", CLIENT_PORT),
            port(&format!("etcd-server{peer_ssl}"), "peer", PEER_PORT),
            port("metrics", "metrics", METRICS_PORT),
        ]),
        ..ServiceSpec::default()
    };
    let mut service = service(headless_name(&effective.name), effective, spec);
    if let Some(settings) = &effective.spec.headless_service {
        customize(&mut service, settings, &settings.labels, &settings.annotations);
    }
    service
}

/// Builds the client Service, which routes to ready voters that are not being removed.
pub fn client_service(effective: &EffectiveSpec) -> Service {
    let settings = effective.spec.service.clone().unwrap_or_default();
    let spec = ServiceSpec {
        type_: Some(format!("{:?}", settings.kind)),
        selector: Some(voters(effective)),
        ports: Some(vec![ServicePort {
            node_port: settings.node_port,
            ..port("client", "client", CLIENT_PORT)
        }]),
        external_traffic_policy: settings.external_traffic_policy.map(|policy| format!("{policy:?}")),
        ip_family_policy: client_families(effective),
        load_balancer_class: settings.load_balancer_class.clone(),
        load_balancer_source_ranges: some_list(&settings.load_balancer_source_ranges),
        ..ServiceSpec::default()
    };
    let mut service = service(client_name(&effective.name), effective, spec);
    if effective.spec.service.is_some() {
        customize(&mut service, &settings, &settings.labels, &settings.annotations);
    }
    service
}

/// The label of a Service from `spec.service.aliases`. Its value is the cluster's name.
pub(crate) const ALIAS_LABEL: &str = "kvorum.dev/alias-of";

/// Builds the aliases, which route to the same members as the client Service. An alias with a `memberPrefix` has no
/// selector, because the operator writes its EndpointSlices.
pub(crate) fn alias_services(effective: &EffectiveSpec) -> Vec<Service> {
    let aliases = effective.spec.service.iter().flat_map(|settings| &settings.aliases);
    let build = |alias: &ServiceAlias| {
        let mut client = port("client", "client", CLIENT_PORT);
        client.port = alias.port.unwrap_or(client.port);
        let is_headless = alias.member_prefix.is_some();
        if is_headless {
            client.target_port = Some(IntOrString::Int(client.port));
        }
        let spec = ServiceSpec {
            type_: Some("ClusterIP".to_owned()),
            cluster_ip: is_headless.then(|| "None".to_owned()),
            selector: (!is_headless).then(|| voters(effective)),
            ports: Some(vec![client]),
            ip_family_policy: client_families(effective),
            ..ServiceSpec::default()
        };
        let mut service = service(alias.name.clone(), effective, spec);
        service.labels_mut().insert(ALIAS_LABEL.to_owned(), effective.name.clone());
        service
    };
    aliases.map(build).collect()
}

fn client_families(effective: &EffectiveSpec) -> Option<String> {
    Some(format!("{:?}", effective.spec.service.as_ref()?.ip_family_policy?))
}

fn voters(effective: &EffectiveSpec) -> BTreeMap<String, String> {
    map(&[(CLUSTER_LABEL, &effective.name), (ROLE_LABEL, VOTER)])
}

fn service(name: String, effective: &EffectiveSpec, spec: ServiceSpec) -> Service {
    Service { metadata: owned(name, effective, labels(&effective.name)), spec: Some(spec), status: None }
}

/// Adds the user's metadata. The settings are recorded so that removing one counts as drift. Server-side apply
/// then deletes what the operator no longer sets.
fn customize(
    service: &mut Service,
    settings: &impl Serialize,
    labels: &BTreeMap<String, String>,
    annotations: &BTreeMap<String, String>,
) {
    let own_labels = std::mem::replace(service.labels_mut(), labels.clone());
    service.labels_mut().extend(own_labels);
    service.annotations_mut().clone_from(annotations);
    service.annotations_mut().insert(SETTINGS.to_owned(), json!(settings).to_string());
}

fn port(name: &str, target: &str, number: u16) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: i32::from(number),
        protocol: Some("TCP".to_owned()),
        // A service mesh that detects gRPC repeats a request after `unavailable`, although a write may have taken effect.
        app_protocol: (target == "client").then(|| "tcp".to_owned()),
        target_port: Some(IntOrString::String(target.to_owned())),
        ..ServicePort::default()
    }
}
