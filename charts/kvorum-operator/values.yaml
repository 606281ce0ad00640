# Default values. values.schema.json rejects unknown keys.

# Operator image. The tag defaults to the chart's appVersion. A digest overrides the tag.
image:
  repository: kvorum-operator
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Server image for new clusters that do not set spec.image. Existing clusters keep their image.
serverImage:
  repository: kvorum
  tag: ""
  digest: ""
  # Pull policy of all member Pods: Always, IfNotPresent or Never.
  pullPolicy: IfNotPresent

# Operator replicas. Leader election keeps one active and the others on standby.
replicas: 1

# Namespaces to watch; empty means all. If set, RBAC permissions are granted only in these namespaces.
# Before you delete one, delete its clusters and remove it from this list. Otherwise Kubernetes may
# revoke the operator's permissions first, which leaves the namespace stuck in Terminating.
watchNamespaces: []

crds:
  # Whether this release installs and upgrades the CRDs.
  enabled: true
  # Keep the CRDs, and therefore all clusters, when the release is uninstalled. The admission policies that protect them stay too,
  # also after you turn off their values below.
  keep: true

serviceAccount:
  create: true
  # Defaults to a name derived from the release name.
  name: ""
  annotations: {}

rbac:
  create: true
  # Aggregate KvorumCluster permissions into the built-in view, edit and admin roles.
  aggregate: true
  # Grant cluster-wide read access to Nodes, PersistentVolumes, StorageClasses, Leases and the Namespace kube-system.
  nodes: true

# Install the admission policies that enforce spec.deletionProtection. Without them, the field has no effect.
deletionProtection:
  enabled: true

# Install the admission policies that reject an update which omits tls, auth, networkPolicy or a schedule's encryption, which
# sets a retention of 1m to 24m, or which selects another point for a finished restore. Another rejects the restored Pod of a
# retired member. Turn them off only if you may not create cluster-wide objects.
updateProtection:
  enabled: true

# Install an admission policy that warns if spec.replicas is even.
sizeWarning:
  enabled: true

log:
  # debug, info, warn or error
  level: info
  # json or console
  format: json

metrics:
  service:
    enabled: true
    annotations: {}

# Covers the operator and every cluster that it watches. See docs/operate/monitoring.md.
monitoring:
  # PodMonitors for the members and the operator. Needs Prometheus Operator.
  podMonitor:
    enabled: false
    # Labels that your Prometheus selects PodMonitors by.
    labels: {}
    # This and scrapeTimeout default to the settings of Prometheus.
    interval: ""
    scrapeTimeout: ""
    # A cluster's job is NAMESPACE/PREFIX-NAME. etcd's dashboard and alerts select jobs that contain "etcd".
    jobPrefix: etcd
    # This and metricRelabelings are appended to the built-in rules of both PodMonitors.
    relabelings: []
    metricRelabelings: []
  # A PrometheusRule. Its rules need the labels that the PodMonitors add.
  alerts:
    enabled: false
    # Labels that your Prometheus selects PrometheusRules by.
    labels: {}
    # Labels to add to every alert.
    alertLabels: {}
    # URL of Kvorum's docs directory. If empty, runbook_url is a path in the repository.
    runbookBaseUrl: ""
    # By alert name: enabled, threshold, for, labels and annotations.
    overrides: {}
  # A ConfigMap for Grafana's dashboard sidecar, with the label grafana_dashboard: "1".
  dashboard:
    enabled: false
    # Defaults to the operator's namespace.
    namespace: ""
    labels: {}
    annotations: {}

resources:
  requests:
    cpu: 20m
    memory: 48Mi
  limits:
    memory: 512Mi

# This and securityContext are merged into defaults that meet the restricted Pod Security Standard.
# null runs the operator as user and group 65532. On OpenShift, set {} to let it assign the IDs.
podSecurityContext: null
securityContext: {}

nameOverride: ""
fullnameOverride: ""
namespaceOverride: ""
# Set the labels helm.sh/chart and app.kubernetes.io/managed-by. Turn this off if Helm only renders the objects.
helmLabels: true
commonLabels: {}
podLabels: {}
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
# The operator leaves a node that is not ready or unreachable after 5 s, unless you list those taints here.
tolerations: []
affinity: {}
topologySpreadConstraints: []
extraArgs: []
extraEnv: []
