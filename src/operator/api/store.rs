//! Settings shared by backups, restores and migrations: the backup store and the Pod that transfers the data.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Affinity, EnvVar, ResourceRequirements, Toleration};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A DNS subdomain, which is the form of most object names.
pub(crate) const NAME_PATTERN: &str = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";

/// Location of a cluster's backups. Exactly one of `url` and `persistentVolumeClaim` is set.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.url) != has(self.persistentVolumeClaim)")
    .message("set exactly one of store.url and store.persistentVolumeClaim"),
    validation = Rule::new("has(self.url) || !(has(self.endpoint) || has(self.credentialsSecret) || has(self.caSecret) || self.workloadIdentity)")
    .message("store.endpoint, credentialsSecret, caSecret and workloadIdentity require store.url; remove them"),
    validation = Rule::new("!has(self.url) || has(self.credentialsSecret) || self.workloadIdentity")
    .message("store.url needs credentials: set store.credentialsSecret or store.workloadIdentity"),
    validation = Rule::new("!(has(self.region) || self.virtualHostedStyle || (has(self.encryption) && (self.encryption.type != 'Age' || has(self.encryption.serverSide)))) || (has(self.url) && self.url.startsWith('s3://'))")
    .message("store.region, virtualHostedStyle and server-side encryption require an s3:// URL; remove them and configure the bucket or volume instead"))]
pub struct BackupStore {
    /// Bucket and prefix: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`. Give each
    /// cluster its own prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("self.matches('^(s3|gs|az)://[A-Za-z0-9][-A-Za-z0-9._]*(/[^?#]*)?$')")
        .message("store.url must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX, without credentials or a query"))]
    pub url: Option<String>,

    /// Existing PVC in the same namespace to use instead of an object store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persistent_volume_claim: Option<VolumeStore>,

    /// URL of a compatible or private service, such as `https://s3.example.com:9000`. Defaults to the cloud
    /// provider's endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("self.matches('^https?://[^/?#@ ]+(/[^?# ]*)?$')")
        .message("store.endpoint must be http[s]://HOST[:PORT][/PATH], without credentials or a query"))]
    pub endpoint: Option<String>,

    /// Region of the S3 bucket. Defaults to the variable `AWS_REGION`, or else `us-east-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[-A-Za-z0-9_]+$"))]
    pub region: Option<String>,

    /// Secret whose keys become environment variables: `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`,
    /// `GOOGLE_SERVICE_ACCOUNT_KEY`, or `AZURE_STORAGE_ACCOUNT_NAME` and `AZURE_STORAGE_ACCOUNT_KEY`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME_PATTERN))]
    pub credentials_secret: Option<String>,

    /// Gets credentials from the cloud identity of `pod.serviceAccountName` or of the node. Defaults to false.
    #[serde(default)]
    pub workload_identity: bool,

    /// Addresses the S3 bucket by host name instead of by path. The bucket is added to the host name of `endpoint`,
    /// unless that name already begins with the bucket and a dot. Defaults to false.
    #[serde(default)]
    pub virtual_hosted_style: bool,

    /// Secret whose `ca.crt` verifies the endpoint. Defaults to the public root certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME_PATTERN))]
    pub ca_secret: Option<String>,

    /// Encryption of new objects, by Kvorum or by S3. Defaults to the bucket's setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<StoreEncryption>,

    /// Seconds that a request to an object store may stall. Raise it for a slow link. Defaults to 30.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3600))]
    pub timeout_seconds: Option<i32>,
}

/// A backup store on a PVC.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct VolumeStore {
    /// Name of the PVC. The operator never creates or deletes it.
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME_PATTERN))]
    pub claim_name: String,

    /// Relative path in the volume, such as `prod/db`. Defaults to the volume's root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("self.matches('^[-A-Za-z0-9_][-A-Za-z0-9_.]*(/[-A-Za-z0-9_][-A-Za-z0-9_.]*)*$')")
        .message(Message::Expression("'store.persistentVolumeClaim.path is ' + self + ': must be a relative path such as prod/db, with no part that starts with a dot'".into())))]
    pub path: Option<String>,
}

impl BackupStore {
    /// Returns the settings of client-side encryption, if it is on.
    #[doc(hidden)]
    pub fn age(&self) -> Option<&StoreEncryption> {
        self.encryption.as_ref().filter(|encryption| encryption.kind == EncryptionType::Age)
    }

    /// Returns the name of the Secret with the private key.
    #[doc(hidden)]
    pub fn identity_secret(&self) -> Option<&str> {
        self.age()?.identity_secret.as_deref()
    }
}

/// The key of an `identitySecret` that holds the private keys.
#[doc(hidden)]
pub const IDENTITY_KEY: &str = "identity";

/// Encryption of the objects in a store.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.kmsKeyId) || self.type == 'KMS' || (has(self.serverSide) && self.serverSide == 'KMS')")
    .message("store.encryption.kmsKeyId requires type KMS; change the type or remove the key"),
    validation = Rule::new("self.type == 'Age' || !(has(self.recipients) || has(self.identitySecret) || has(self.serverSide))")
    .message("store.encryption.recipients, identitySecret and serverSide require type Age; change the type or remove them"))]
pub struct StoreEncryption {
    /// `Age` encrypts to `recipients` before the upload, in any store. `AES256` uses keys
    /// managed by S3 (SSE-S3). `KMS` uses a KMS key (SSE-KMS).
    #[serde(rename = "type")]
    pub kind: EncryptionType,

    /// Public keys to encrypt to, as `age-keygen -y` prints them. The private key of any one decrypts the data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 20), inner(length(max = 2048)))]
    #[x_kube(validation = Rule::new("self.all(key, key.matches('^age1([02-9ac-hj-np-z]{58}|pq1[02-9ac-hj-np-z]+)$'))")
        .message("store.encryption.recipients: each must be a public key that starts with age1, as age-keygen -y prints it"))]
    pub recipients: Vec<String>,

    /// Secret whose key `identity` holds private keys, as `age-keygen` writes them. Only the Pods of drills, restores
    /// and the plugin's `history`, `diff` and `undo` mount it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME_PATTERN))]
    pub identity_secret: Option<String>,

    /// S3 server-side encryption to request in addition to `Age`: `AES256` or `KMS`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>", length(max = 6), regex(pattern = "^(AES256|KMS)$"))]
    pub server_side: Option<EncryptionType>,

    /// ID or ARN of the KMS key. Defaults to the account's key for S3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub kms_key_id: Option<String>,
}

/// Who manages the encryption key.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "UPPERCASE")]
pub enum EncryptionType {
    Aes256,
    Kms,
    // An operator, plugin or CRD of Kvorum 0.3 would ignore a new field and write plaintext. Each rejects a new value.
    #[serde(rename = "Age")]
    Age,
}

/// Settings for a Pod that transfers data. It uses the cluster's security context and image pull Secrets.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct HelperPodSettings {
    /// Container image with `kvorumctl`. Defaults to the image of the cluster's members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// CPU and memory requests and limits. Defaults to requests of `50m` and `128Mi`, and the members' limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,

    /// Labels that a node must have to run the Pod. Defaults to the cluster's node selector.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub node_selector: BTreeMap<String, String>,

    /// Node taints that the Pod tolerates. Defaults to the cluster's tolerations.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<Toleration>,

    /// Scheduling affinity of the Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,

    /// PriorityClass of the Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,

    /// Extra Pod labels. The operator's labels take precedence, and labels under `kvorum.dev/` are ignored.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub labels: BTreeMap<String, String>,

    /// Extra Pod annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,

    /// ServiceAccount of the Pod, for workload identity. Defaults to that of the cluster's members. Its
    /// Kubernetes API token is never mounted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// Extra environment variables, such as `HTTPS_PROXY`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub env: Vec<EnvVar>,
}

impl HelperPodSettings {
    /// Takes each unset field from `defaults`. Labels, annotations and variables are merged by name, because any of them
    /// may carry a workload identity.
    #[doc(hidden)]
    pub fn or(self, mut defaults: Self) -> Self {
        defaults.env.retain(|default| self.env.iter().all(|own| own.name != default.name));
        Self {
            image: self.image.or(defaults.image),
            resources: self.resources.or(defaults.resources),
            node_selector: if self.node_selector.is_empty() {
                defaults.node_selector
            } else {
                self.node_selector
            },
            tolerations: if self.tolerations.is_empty() { defaults.tolerations } else { self.tolerations },
            affinity: self.affinity.or(defaults.affinity),
            priority_class_name: self.priority_class_name.or(defaults.priority_class_name),
            labels: defaults.labels.into_iter().chain(self.labels).collect(),
            annotations: defaults.annotations.into_iter().chain(self.annotations).collect(),
            service_account_name: self.service_account_name.or(defaults.service_account_name),
            env: defaults.env.into_iter().chain(self.env).collect(),
        }
    }

    /// Returns whether no field is set.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
