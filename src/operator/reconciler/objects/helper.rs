//! Helper Pods, which run `kvorumctl` for a backup, archive, drill, restore or migration.
//!
//! They are bare Pods, not Jobs. The operator sees admission errors at once, and reads the result from the
//! container's termination message.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, Container, EmptyDirVolumeSource, Pod, PodAffinity, PodAffinityTerm, PodSpec,
    ResourceRequirements, Volume,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::ResourceExt;
use kvorum_api::{HelperPodSettings, KvorumClusterSpec};
pub(crate) use kvorum_planner::backup::pod::SPEC_HASH;
use kvorum_planner::helper::{CONTAINER, PROGRAM, short_hash};
pub(crate) use kvorum_planner::names::HELPER_LABEL;
use kvorum_planner::validate::bytes;

use super::access::Access;
use super::metadata::{DO_NOT_DISRUPT, SAFE_TO_EVICT};
use super::pod::{Image, port, some_list, some_map};
use super::{FIELD_MANAGER, container_security_context, map, match_labels, pod_security_context};

/// The label with a hash of the name of the mounted PVC. The name itself may be too long for a label.
pub(super) const VOLUME_LABEL: &str = "kvorum.dev/store-volume";

/// Velero would restore a helper without its owner, and nothing would ever stop it.
const VELERO_EXCLUDE_LABEL: &str = "velero.io/exclude-from-backup";

pub(crate) const STATUS_PORT: u16 = 8088;

/// What backs `/tmp`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scratch {
    EmptyDir,
    /// The container's writable layer.
    Container,
}

pub(crate) struct Helper<'a> {
    pub(crate) name: String,
    pub(crate) namespace: &'a str,
    pub(crate) cluster: &'a str,
    pub(crate) cluster_spec: &'a KvorumClusterSpec,
    /// The value of `app.kubernetes.io/component`.
    pub(crate) component: &'a str,
    pub(crate) owner: OwnerReference,
    pub(crate) settings: &'a HelperPodSettings,
    /// Used if neither the settings nor the cluster's spec name an image.
    pub(crate) image: &'a Image,
    /// The subcommand and its flags, as literal text.
    pub(crate) args: Vec<String>,
    pub(crate) access: Access,
    pub(crate) restart_policy: &'a str,
    pub(crate) scratch: Scratch,
    pub(crate) serves_status: bool,
}

impl Helper<'_> {
    pub(crate) fn pod(mut self) -> Pod {
        if self.scratch == Scratch::EmptyDir {
            let empty_dir = Some(EmptyDirVolumeSource::default());
            let scratch = Volume { name: "tmp".to_owned(), empty_dir, ..Volume::default() };
            self.access = self.access.and(Access::volume(scratch, "/tmp", false));
        }
        let metadata = ObjectMeta {
            namespace: Some(self.namespace.to_owned()),
            labels: Some(self.labels()),
            annotations: Some(self.settings.annotations.clone()),
            ..ObjectMeta::default()
        };
        let mut pod = Pod { metadata, spec: Some(self.spec()), status: None };
        let spec_hash = short_hash(&serde_json::json!(pod).to_string());
        pod.annotations_mut().insert(SPEC_HASH.to_owned(), spec_hash);
        // An evicted helper starts over, or spends its token. These are not hashed, so an upgrade restarts no helper.
        if pod.annotations().get(SAFE_TO_EVICT).is_none_or(|value| value != "true") {
            for (key, value) in [(DO_NOT_DISRUPT, "true"), (SAFE_TO_EVICT, "false")] {
                pod.annotations_mut().entry(key.to_owned()).or_insert_with(|| value.to_owned());
            }
        }
        pod.metadata.name = Some(self.name);
        pod.metadata.owner_references = Some(vec![self.owner]);
        pod
    }

    /// The members' Services and PodDisruptionBudget must never select a helper.
    fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.settings.labels.clone();
        labels.retain(|key, _| !key.starts_with("kvorum.dev/"));
        labels.extend(map(&[
            (HELPER_LABEL, self.cluster),
            ("app.kubernetes.io/name", "kvorumctl"),
            ("app.kubernetes.io/instance", self.cluster),
            ("app.kubernetes.io/component", self.component),
            ("app.kubernetes.io/part-of", "kvorum"),
            ("app.kubernetes.io/managed-by", FIELD_MANAGER),
            (VELERO_EXCLUDE_LABEL, "true"),
        ]));
        labels.extend(self.volume_hash().map(|hash| (VOLUME_LABEL.to_owned(), hash)));
        labels
    }

    fn spec(&self) -> PodSpec {
        let own = self.settings;
        let members = &self.cluster_spec.pod;
        PodSpec {
            containers: vec![self.container()],
            volumes: some_list(&self.access.volumes),
            restart_policy: Some(self.restart_policy.to_owned()),
            security_context: Some(pod_security_context(members)),
            service_account_name: own
                .service_account_name
                .clone()
                .or_else(|| members.service_account_name.clone()),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            node_selector: some_map(&own.node_selector).or_else(|| some_map(&members.node_selector)),
            tolerations: some_list(&own.tolerations).or_else(|| some_list(&members.tolerations)),
            affinity: own.affinity.clone().or_else(|| self.volume_affinity()),
            priority_class_name: own.priority_class_name.clone(),
            image_pull_secrets: some_list(&members.image_pull_secrets),
            ..PodSpec::default()
        }
    }

    fn container(&self) -> Container {
        // Kubernetes would expand `$(NAME)`, which could copy a credential into an argument.
        let mut args: Vec<_> =
            self.args.iter().chain(&self.access.args).map(|arg| arg.replace('$', "$$")).collect();
        args.push("--result-file=/dev/termination-log".to_owned());
        if self.serves_status {
            args.push(format!("--status-listen=0.0.0.0:{STATUS_PORT}"));
        }
        let image =
            self.settings.image.as_ref().or(self.cluster_spec.image.as_ref()).unwrap_or(&self.image.name);
        let mut security_context = container_security_context(&self.cluster_spec.pod);
        if self.scratch == Scratch::Container {
            security_context.read_only_root_filesystem = Some(false);
        }
        Container {
            name: CONTAINER.to_owned(),
            image: Some(image.clone()),
            image_pull_policy: Some(self.image.pull_policy.clone()),
            command: Some(vec![PROGRAM.to_owned()]),
            args: Some(args),
            env: some_list(&[self.settings.env.as_slice(), self.access.env.as_slice()].concat()),
            env_from: some_list(&self.access.env_from),
            ports: self.serves_status.then(|| vec![port("status", STATUS_PORT)]),
            resources: Some(
                self.settings.resources.clone().unwrap_or_else(|| default_resources(self.cluster_spec)),
            ),
            volume_mounts: some_list(&self.access.mounts),
            security_context: Some(security_context),
            termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
            ..Container::default()
        }
    }

    fn volume_hash(&self) -> Option<String> {
        let claim = self.access.volumes.iter().find_map(|volume| volume.persistent_volume_claim.as_ref())?;
        Some(short_hash(&claim.claim_name))
    }

    /// Keeps helpers that share a PVC on one node, as ReadWriteOnce requires. The first Pod can go anywhere,
    /// because it matches its own term.
    fn volume_affinity(&self) -> Option<Affinity> {
        let term = PodAffinityTerm {
            label_selector: Some(match_labels(&[(VOLUME_LABEL, &self.volume_hash()?)])),
            topology_key: "kubernetes.io/hostname".to_owned(),
            ..PodAffinityTerm::default()
        };
        let affinity = PodAffinity {
            required_during_scheduling_ignored_during_execution: Some(vec![term]),
            ..PodAffinity::default()
        };
        Some(Affinity { pod_affinity: Some(affinity), ..Affinity::default() })
    }
}

/// Takes the members' limits, because a ResourceQuota on a limit rejects every Pod without one.
fn default_resources(cluster: &KvorumClusterSpec) -> ResourceRequirements {
    let members = cluster.pod.resources.clone().unwrap_or_default();
    let mut limits = members.limits.unwrap_or_default();
    let mut requests = members.requests.unwrap_or_default();
    limits.retain(|name, _| ["cpu", "memory", "ephemeral-storage"].contains(&name.as_str()));
    requests.retain(|name, _| name == "ephemeral-storage");
    for (name, amount) in [("cpu", "50m"), ("memory", "128Mi")] {
        let lower_limit = limits.get(name).filter(|limit| parse_millis(&limit.0) < parse_millis(amount));
        requests.insert(name.to_owned(), lower_limit.cloned().unwrap_or(Quantity(amount.to_owned())));
    }
    ResourceRequirements {
        requests: Some(requests),
        limits: Some(limits).filter(|limits| !limits.is_empty()),
        claims: None,
    }
}

/// Parses a quantity into thousandths of its unit.
pub(crate) fn parse_millis(quantity: &str) -> Option<u128> {
    Some((bytes(quantity)? * 1000.0).round() as u128)
}
