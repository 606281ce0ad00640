//! The settings of a member that only a restart can change.
//!
//! They are stored as JSON in a Pod annotation or a file. Fields with their default value are omitted, so an operator
//! that knows more fields restarts no member.

mod tls;

use std::collections::BTreeMap;

use kvorum_api::{KvorumClusterSpec, MembershipMode, PodSettings, StorageMedium, Timing};
use serde::{Deserialize, Serialize};

pub use self::tls::{TlsMode, TlsSettings};

const IMAGE: &str = "spec.image";
const TLS: &str = "spec.tls";

const HEARTBEAT: &str = "spec.timing.heartbeatIntervalMs";
const ELECTION: &str = "spec.timing.electionTimeoutMs";

const QUOTA: &str = "spec.storage.quota";
const MEDIUM: &str = "spec.storage.medium";
const STORAGE_SIZE: &str = "spec.storage.size";
const MEMBERSHIP: &str = "spec.membership";

const AUDIT_LOG: &str = "spec.auditLog";

/// Derived from several spec fields, so that changing one of them restarts nothing while another is set.
const CREDENTIALS: &str = "serviceCredentials";

/// The source of a migration, which the members know only if they forward to it.
const FORWARD: &str = "spec.bootstrap.migrate.forward";

const TOKEN: &str = "token";
const SIZE: &str = "size";

/// Kvorum 0.1 recorded these fields, which are now applied without a restart.
const APPLIED_IN_PLACE: &[&str] = &["spec.pod.labels", "spec.pod.annotations"];

/// The fields that also apply to the discovery service.
const OF_DISCOVERY: &[&str] = &[
    IMAGE,
    "spec.pod.resources",
    "spec.pod.nodeSelector",
    "spec.pod.tolerations",
    "spec.pod.securityContext",
    "spec.pod.containerSecurityContext",
    "spec.pod.serviceAccountName",
    "spec.pod.imagePullSecrets",
];

/// The fields of a spec that need a restart and are not at their default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Settings(#[serde(deserialize_with = "rolling_fields")] BTreeMap<String, String>);

fn rolling_fields<'de, D: serde::Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    let mut fields = BTreeMap::<String, String>::deserialize(from)?;
    fields.retain(|field, _| !APPLIED_IN_PLACE.contains(&field.as_str()));
    Ok(fields)
}

/// Returns whether the spec uses a feature that needs service credentials.
fn spec_needs_credentials(spec: &KvorumClusterSpec) -> bool {
    spec.auth.is_some() || spec.tls.is_some() || spec.bootstrap.imports_data()
}

impl Settings {
    /// Returns the settings that `spec` requests.
    pub fn of(spec: &KvorumClusterSpec) -> Self {
        let default = KvorumClusterSpec::default();
        let mut settings = Self::default();
        let timing = &spec.timing;
        settings.put(IMAGE, &spec.image, &default.image);
        settings.put("spec.featureLevel", &spec.feature_level, &default.feature_level);
        settings.put(HEARTBEAT, &timing.heartbeat_interval_ms, &default.timing.heartbeat_interval_ms);
        settings.put(ELECTION, &timing.election_timeout_ms, &default.timing.election_timeout_ms);
        settings.put(CREDENTIALS, &spec_needs_credentials(spec), &false);
        settings.put("spec.snapshotCount", &spec.snapshot_count, &default.snapshot_count);
        settings.put(MEMBERSHIP, &spec.membership, &default.membership);
        settings.put(AUDIT_LOG, &spec.audit_log, &false);
        settings.put("spec.autoCompaction", &spec.auto_compaction, &default.auto_compaction);

        settings.put(
            "spec.corruptionCheck.intervalSeconds",
            &spec.corruption_check.interval_seconds,
            &default.corruption_check.interval_seconds,
        );
        settings.put(TLS, &TlsSettings::of(spec.tls.as_ref()), &TlsSettings::default());
        settings.put(QUOTA, &spec.storage.quota, &default.storage.quota);
        if spec.storage.medium.is_some() {
            settings.put(MEDIUM, &spec.storage.medium, &None);
            settings.put(STORAGE_SIZE, &spec.storage.size, &default.storage.size);
        }
        let forward = spec.bootstrap.migrate.as_ref().filter(|migrate| migrate.forward);
        let source = forward.map(|migrate| (&migrate.endpoints, &migrate.tls, &migrate.credentials_secret));
        settings.put(FORWARD, &source, &None);
        settings.put_pod(&spec.pod, &default.pod);
        settings
    }

    /// Returns `spec.image`.
    pub fn image(&self) -> Option<String> {
        self.get(IMAGE)
    }

    /// Returns where a member without a PVC keeps its data.
    pub fn medium(&self) -> Option<StorageMedium> {
        self.get(MEDIUM)
    }

    /// Returns whether the member can forward requests to the source of a migration.
    pub(crate) fn knows_source(&self) -> bool {
        self.0.contains_key(FORWARD)
    }

    /// Returns whether the member is given the hashes of the service credentials.
    pub fn has_credentials(&self) -> bool {
        self.0.contains_key(CREDENTIALS)
    }

    pub fn with_credentials(mut self, has_credentials: bool) -> Self {
        self.0.remove(CREDENTIALS);
        self.put(CREDENTIALS, &has_credentials, &false);
        self
    }

    pub(crate) fn has_audit_log(&self) -> bool {
        self.0.contains_key(AUDIT_LOG)
    }

    /// Returns the TLS settings.
    pub fn tls(&self) -> TlsSettings {
        self.0.get(TLS).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    pub(crate) fn with_tls(mut self, tls: TlsSettings) -> Self {
        self.0.remove(TLS);
        self.put(TLS, &tls, &TlsSettings::default());
        self
    }

    /// Returns the heartbeat interval and the election timeout.
    pub fn timing(&self) -> Timing {
        let default = Timing::default();
        let read = |field: &str| self.0.get(field)?.parse().ok();
        Timing {
            heartbeat_interval_ms: read(HEARTBEAT).unwrap_or(default.heartbeat_interval_ms),
            election_timeout_ms: read(ELECTION).unwrap_or(default.election_timeout_ms),
            ..default
        }
    }

    pub(crate) fn with_timing_of(mut self, other: &Settings) -> Self {
        for field in [HEARTBEAT, ELECTION] {
            self.0.remove(field);
            self.0.extend(other.0.get(field).map(|value| (field.to_owned(), value.clone())));
        }
        self
    }

    pub(crate) fn quota(&self) -> Option<String> {
        self.get(QUOTA)
    }

    /// Returns a spec with only the fields that can set the quota or the memory limit.
    pub(crate) fn limits(&self) -> KvorumClusterSpec {
        let mut spec = KvorumClusterSpec::default();
        spec.storage.quota = self.quota();
        spec.storage.medium = self.medium();
        spec.storage.size = self.get(STORAGE_SIZE).unwrap_or(spec.storage.size);
        spec.pod.resources = self.get("spec.pod.resources");
        spec.pod.env = self.get("spec.pod.env").unwrap_or_default();
        spec.pod.extra_args = self.get("spec.pod.extraArgs").unwrap_or_default();
        spec
    }

    fn get<T: serde::de::DeserializeOwned>(&self, field: &str) -> Option<T> {
        serde_json::from_str(self.0.get(field)?).ok()
    }

    /// Returns `spec` with the values of these settings. TLS and credentials are left alone, because
    /// Pods take them from the settings.
    pub(crate) fn apply_to(&self, spec: &KvorumClusterSpec) -> Option<KvorumClusterSpec> {
        let mut document = serde_json::json!({ "spec": spec });
        let current = Self::of(spec);
        for (field, value) in self.differences(&current) {
            if [TLS, CREDENTIALS, FORWARD].contains(&field) {
                continue;
            }
            let (parents, name) = field.rsplit_once('.')?;
            let parent = parents
                .split('.')
                .try_fold(&mut document, |value, key| {
                    Some(value.as_object_mut()?.entry(key).or_insert(serde_json::json!({})))
                })?
                .as_object_mut()?;
            match serde_json::from_str(value).ok()? {
                serde_json::Value::Null => parent.remove(name),
                value => parent.insert(name.to_owned(), value),
            };
        }
        document["metadata"] = serde_json::json!({});
        Some(kvorum_api::KvorumCluster::from_json(document).ok()?.spec)
    }

    /// Returns who may change the membership.
    pub fn membership(&self) -> MembershipMode {
        self.0.get(MEMBERSHIP).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Returns the settings of the discovery service that registers `token` for `size` such members.
    pub fn of_discovery(&self, token: &str, size: usize) -> Self {
        let common = self.0.iter().filter(|(field, _)| OF_DISCOVERY.contains(&field.as_str()));
        let own = [(TOKEN, token.to_owned()), (SIZE, size.to_string())];
        let own = own.map(|(field, value)| (field.to_owned(), value));
        Self(common.map(|(field, value)| (field.clone(), value.clone())).chain(own).collect())
    }

    /// Returns the token and cluster size of a discovery service, or `None` for a member.
    pub fn token(&self) -> Option<(&str, usize)> {
        Some((self.0.get(TOKEN)?, self.0.get(SIZE)?.parse().ok()?))
    }

    /// Reads what [`Settings::to_text`] wrote.
    ///
    /// # Errors
    /// Fails if `text` is not a JSON object of strings.
    pub fn parse(text: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(text)
    }

    /// Returns one line of JSON, which is the same for equal settings.
    pub fn to_text(&self) -> String {
        serde_json::to_string(&self.0).unwrap_or_default()
    }

    /// Returns the fields in which the desired settings, `self`, differ from `actual`. Each has its desired value, or
    /// `null` for the default.
    pub fn differences<'a>(&'a self, actual: &'a Settings) -> BTreeMap<&'a str, &'a str> {
        let fields = self.0.keys().chain(actual.0.keys()).map(String::as_str);
        fields
            .filter(|field| self.0.get(*field) != actual.0.get(*field))
            .map(|field| (field, self.0.get(field).map_or("null", String::as_str)))
            .collect()
    }

    fn put_pod(&mut self, pod: &PodSettings, default: &PodSettings) {
        self.put("spec.pod.resources", &pod.resources, &default.resources);
        self.put("spec.pod.nodeSelector", &pod.node_selector, &default.node_selector);
        self.put("spec.pod.tolerations", &pod.tolerations, &default.tolerations);
        self.put("spec.pod.affinity", &pod.affinity, &default.affinity);
        self.put(
            "spec.pod.topologySpreadConstraints",
            &pod.topology_spread_constraints,
            &default.topology_spread_constraints,
        );
        self.put("spec.pod.priorityClassName", &pod.priority_class_name, &default.priority_class_name);
        self.put("spec.pod.securityContext", &pod.security_context, &default.security_context);
        self.put(
            "spec.pod.containerSecurityContext",
            &pod.container_security_context,
            &default.container_security_context,
        );
        self.put("spec.pod.initContainers", &pod.init_containers, &default.init_containers);
        self.put("spec.pod.sidecars", &pod.sidecars, &default.sidecars);
        self.put("spec.pod.volumes", &pod.volumes, &default.volumes);
        self.put("spec.pod.volumeMounts", &pod.volume_mounts, &default.volume_mounts);
        self.put("spec.pod.serviceAccountName", &pod.service_account_name, &default.service_account_name);
        self.put("spec.pod.imagePullSecrets", &pod.image_pull_secrets, &default.image_pull_secrets);
        self.put("spec.pod.env", &pod.env, &default.env);
        self.put("spec.pod.extraArgs", &pod.extra_args, &default.extra_args);
    }

    fn put<T: Serialize + PartialEq>(&mut self, field: &str, value: &T, default: &T) {
        if value != default {
            // The maps of a `Value` are ordered, so equal settings give equal text.
            let text = serde_json::to_value(value).map(|value| value.to_string()).unwrap_or_default();
            self.0.insert(field.to_owned(), text);
        }
    }
}
