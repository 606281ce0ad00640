//! Derives the spec of a second cluster from that of its original.
//!
//! Every field is copied, rewritten or dropped. No struct here is built with `..`, so a new field does not compile until
//! it is classified. A field is dropped if the clone could use it to take a name, an address, traffic or files from the
//! original.

use k8s_openapi::api::core::v1::{Affinity, Container};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kvorum_api::{
    AuthSpec, AutoCompaction, Bootstrap, CorruptionCheck, DefaultTls, KvorumCluster, KvorumClusterSpec,
    LeaderSettings, NetworkPolicySettings, PodSettings, Protection, Recovery, Replacement, Storage, Timing,
    TlsSpec,
};
use kvorum_planner::names::CLUSTER_LABEL;

/// Builds a struct from the listed fields of another, and the given values.
macro_rules! copy {
    ($from:expr => $kind:ident [$($copied:ident),*] $(, $field:ident: $value:expr)* $(,)?) => {
        $kind { $($copied: $from.$copied,)* $($field: $value,)* }
    };
}

/// Returns a spec from which a new cluster serves the clients of `cluster`. One with `defaultTls: Peers` serves `http`,
/// but a new one with the same spec would not.
pub(crate) fn stated_spec(cluster: KvorumCluster) -> KvorumClusterSpec {
    let mut spec = cluster.spec;
    let serves_http = cluster.status.is_some_and(|status| status.default_tls == Some(DefaultTls::Peers));
    if serves_http && spec.tls.is_none() && !spec.disable.contains(&Protection::Tls) {
        spec.tls = kvorum_planner::assess::default_section(DefaultTls::Peers);
    }
    spec
}

/// Returns the clone's spec, and the fields of the original that it lacks.
pub(crate) fn clone_spec(
    spec: KvorumClusterSpec,
    original: &str,
    name: &str,
) -> (KvorumClusterSpec, Vec<&'static str>) {
    let mut cloner = Cloner { original, name, dropped: Vec::new() };
    (cloner.spec(spec), cloner.dropped)
}

struct Cloner<'a> {
    original: &'a str,
    name: &'a str,
    dropped: Vec<&'static str>,
}

impl Cloner<'_> {
    fn omit<T: Default + PartialEq>(&mut self, field: &'static str, value: &T) -> T {
        self.dropped.extend((*value != T::default()).then_some(field));
        T::default()
    }

    fn spec(&mut self, spec: KvorumClusterSpec) -> KvorumClusterSpec {
        copy!(spec => KvorumClusterSpec [replicas, image, snapshot_count, membership, audit_log, tenants, disable],
            timing: copy!(spec.timing => Timing [mode, heartbeat_interval_ms, election_timeout_ms]),
            leader: spec.leader.map(|leader| copy!(leader => LeaderSettings [preferred_zones])),
            auto_compaction: copy!(spec.auto_compaction => AutoCompaction [mode, retention, min_retention]),
            corruption_check: copy!(spec.corruption_check => CorruptionCheck [interval_seconds]),
            replacement: copy!(spec.replacement => Replacement
                [enabled, unhealthy_after_seconds, max_per_hour, on_drain, rebalance]),
            // The operator only reads the Secrets that these name.
            auth: spec.auth.map(|auth| copy!(auth => AuthSpec [root_password_secret_ref, users, roles])),
            network_policy: spec.network_policy.map(|policy| copy!(policy => NetworkPolicySettings [clients, metrics])),
            storage: copy!(spec.storage => Storage [medium, size, class_name, quota, auto_grow, retention, annotations],
                labels: self.omit("storage.labels", &spec.storage.labels),
                allow_shrink: false,
            ),
            recovery: copy!(spec.recovery => Recovery [policy, detection_window_seconds, max_automatic_per_hour],
                treat_as_lost: Vec::new(),
                source: None,
                restore: None,
            ),
            tls: spec.tls.map(|tls| self.tls(tls)),
            pod: self.pod(spec.pod),
            connection_secrets: self.omit("connectionSecrets", &spec.connection_secrets),
            service: self.omit("service", &spec.service),
            headless_service: self.omit("headlessService", &spec.headless_service),
            // A failed restore must be easy to delete.
            deletion_protection: self.omit("deletionProtection", &spec.deletion_protection),
            bootstrap: Bootstrap::default(),
            feature_level: None,
            paused: false,
            hibernate: false,
        )
    }

    /// The user's certificates have the original's names, so the clone gets the operator's CAs instead.
    fn tls(&mut self, tls: TlsSpec) -> TlsSpec {
        copy!(tls => TlsSpec [cert_manager, require_client_certificate, allow_plaintext_clients,
                certificate_validity_days, ca_validity_days, ca_generation, rotation_grace_seconds],
            secrets: self.omit("tls.secrets", &tls.secrets),
            dns_names: self.omit("tls.dnsNames", &tls.dns_names),
            ip_addresses: self.omit("tls.ipAddresses", &tls.ip_addresses),
            peer_dns_names: self.omit("tls.peerDnsNames", &tls.peer_dns_names),
        )
    }

    fn pod(&mut self, mut pod: PodSettings) -> PodSettings {
        let spread = pod.topology_spread_constraints.iter_mut().map(|rule| &mut rule.label_selector);
        for selector in pod.affinity.iter_mut().flat_map(selectors).chain(spread).flatten() {
            self.retarget(selector, &pod.labels);
        }
        self.detach_shared_volumes(&mut pod);
        copy!(pod => PodSettings [resources, node_selector, tolerations, affinity, topology_spread_constraints,
                priority_class_name, annotations, service_account_name, image_pull_secrets, env, extra_args,
                security_context, container_security_context, init_containers, sidecars, volumes, volume_mounts],
            // The user's own Services may select them.
            labels: self.omit("pod.labels", &pod.labels),
        )
    }

    /// Makes a selector of the original's members select the clone's.
    fn retarget(&self, selector: &mut LabelSelector, labels: &std::collections::BTreeMap<String, String>) {
        let names_original = |key: &String, value: &String| {
            labels.get(key) == Some(value)
                || (value == self.original
                    && [CLUSTER_LABEL, "app.kubernetes.io/instance"].contains(&key.as_str()))
        };
        let by_label = selector.match_labels.iter().flatten().any(|(key, value)| names_original(key, value));
        let by_expression =
            selector.match_expressions.iter().flatten().any(|rule| match rule.operator.as_str() {
                "In" => rule.values.iter().flatten().any(|value| names_original(&rule.key, value)),
                "Exists" => labels.contains_key(&rule.key),
                _ => false,
            });
        if by_label || by_expression {
            let match_labels = Some([(CLUSTER_LABEL.to_owned(), self.name.to_owned())].into());
            *selector = LabelSelector { match_labels, match_expressions: None };
        }
    }

    /// Replaces each volume through which the clone could write the original's files with an empty directory.
    fn detach_shared_volumes(&mut self, pod: &mut PodSettings) {
        let containers = pod.init_containers.iter().chain(&pod.sidecars);
        let mounts = containers.flat_map(|container: &Container| container.volume_mounts.iter().flatten());
        let written: Vec<_> = mounts
            .chain(&pod.volume_mounts)
            .filter(|mount| mount.read_only != Some(true))
            .map(|mount| &mount.name)
            .collect();
        for volume in pod.volumes.iter_mut().filter(|volume| written.contains(&&volume.name)) {
            if volume.persistent_volume_claim.take().is_some()
                || volume.host_path.take().is_some()
                || volume.nfs.take().is_some()
            {
                volume.empty_dir = Some(Default::default());
                self.dropped.push("the shared volumes in pod.volumes");
            }
        }
        self.dropped.dedup();
    }
}

fn selectors(affinity: &mut Affinity) -> impl Iterator<Item = &mut Option<LabelSelector>> {
    let near = affinity.pod_affinity.iter_mut().map(|rules| {
        (
            &mut rules.required_during_scheduling_ignored_during_execution,
            &mut rules.preferred_during_scheduling_ignored_during_execution,
        )
    });
    let apart = affinity.pod_anti_affinity.iter_mut().map(|rules| {
        (
            &mut rules.required_during_scheduling_ignored_during_execution,
            &mut rules.preferred_during_scheduling_ignored_during_execution,
        )
    });
    let terms = near.chain(apart).flat_map(|(required, preferred)| {
        required
            .iter_mut()
            .flatten()
            .chain(preferred.iter_mut().flatten().map(|term| &mut term.pod_affinity_term))
    });
    terms.map(|term| &mut term.label_selector)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_in_a_clone_names_its_original() {
        let original = "
            connectionSecrets: [{name: orders-etcd}]
            service: {aliases: [{name: orders}]}
            headlessService: {annotations: {hostname: orders.example.com}}
            tls: {dnsNames: [orders.example.com]}
            recovery: {source: orders-1}
            pod:
              labels: {app: orders-store}
              volumes: [{name: audit, persistentVolumeClaim: {claimName: orders-audit}}]
              volumeMounts: [{name: audit, mountPath: /audit}]
              affinity:
                podAntiAffinity:
                  requiredDuringSchedulingIgnoredDuringExecution:
                  - {topologyKey: a, labelSelector: {matchLabels: {app: orders-store}}}
                  - {topologyKey: b, labelSelector: {matchLabels: {kvorum.dev/cluster: orders}}}
                  - {topologyKey: c, labelSelector: {matchLabels: {app: batch}}}";
        let (clone, dropped) = clone_spec(serde_yaml::from_str(original).unwrap(), "orders", "trial");
        let text = serde_json::to_string(&clone).unwrap();
        assert_eq!(["orders", "trial", "batch"].map(|name| text.matches(name).count()), [0, 2, 1], "{text}");
        assert!(clone.tls.is_some());
        assert_eq!(dropped.len(), 6, "{dropped:?}");
    }

    #[test]
    fn a_clone_serves_http_if_its_original_does_by_default() {
        for (default_tls, allows_http) in [(DefaultTls::Mutual, None), (DefaultTls::Peers, Some(true))] {
            let mut original = KvorumCluster::new("db", serde_yaml::from_str("{auth: {}}").unwrap());
            original.status.get_or_insert_default().default_tls = Some(default_tls);
            assert_eq!(stated_spec(original).tls.map(|tls| tls.allow_plaintext_clients), allows_http);
        }
    }
}
