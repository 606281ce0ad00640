# Default values. Empty values are omitted from the KvorumCluster, so its own defaults apply.
# See `kubectl explain kvorumcluster.spec` for each field, and values-production.yaml for an example.

# Cluster name. Defaults to the release name. A change replaces the cluster, and the new one does not start empty beside the old PVCs.
nameOverride: ""
labels: {}
annotations: {}

# null creates 3 members, and upgrades keep the current size, so you can use `kubectl scale`.
replicas: null

# {} enables tls, auth or networkPolicy with its defaults; on the command line, use --set-json 'auth={}'. Without tls, a new cluster
# uses mutual TLS.
# An upgrade that omits a section that the cluster has is rejected.
tls: null
auth: null
networkPolicy: null

# Which of tls, auth and networkPolicy to turn off, such as [tls]. On the command line, use --set 'disable={tls}'.
disable: []

# Space quotas by role. Needs auth and autoCompaction.
# For example: {defaults: {quota: 400Mi}, roles: [{name: orders, quota: 2Gi}]}
tenants: null

# The spec of a KvorumBackupSchedule for this cluster, without clusterName. Needs schedule and store.
# To encrypt the backups, set store.encryption to {type: Age, recipients: [age1...]}. To stop that, also set disable: [encryption] here.
backupSchedule: null

# Type, labels and annotations of the client Service. See spec.service.
service: null
# Labels and annotations of the headless Service.
headlessService: null

# Server image. Defaults to the operator's server image.
image: ""

# Highest feature level to enable. null raises it automatically once all members support it.
# Set the current level before an upgrade to keep rollback possible.
featureLevel: null

timing:
  # Fixed uses the values below. Auto starts with them and adapts to the measured latency.
  mode: Fixed
  heartbeatIntervalMs: 100
  electionTimeoutMs: 1000

snapshotCount: 10000

# Record writes and administrative calls on the members' standard output.
auditLog: false

autoCompaction:
  # Periodic or Revision
  mode: Periodic
  # "0" keeps all history that fits
  retention: "0"
  # History is compacted early, down to this, before it fills the quota, the disk or the memory. "" means 5m, and "0" never.
  minRetention: ""

# For example: {preferredZones: [eu-west-1a]}
leader: null

corruptionCheck:
  # Interval between data hash comparisons. 0 disables them.
  intervalSeconds: 14400

storage:
  # EmptyDir or Memory runs the members without PVCs, and needs recovery.policy: AcceptLoss. Off if empty.
  medium: ""
  size: 5Gi
  # Defaults to the default StorageClass. Changing it replaces the members one at a time.
  className: ""
  # Space quota, at most half of size. Defaults to a value derived from size.
  quota: ""
  # Grow the PVCs and the quota before they fill, such as {maxSize: 20Gi}. Off if null.
  autoGrow: null
  # Allows a smaller size, which replaces the members one at a time.
  allowShrink: false
  # This and annotations apply to the PVCs.
  labels: {}
  annotations: {}
  retention:
    # Retain or Delete. With onDelete: Delete, an automatic uninstall, such as Flux's remediation, also deletes the data.
    onDelete: Retain
    onScaleIn: Retain

# A member moves if the loss of one node or zone would cost the quorum, unless you also set rebalance: false.
replacement:
  enabled: true
  unhealthyAfterSeconds: 300
  maxPerHour: 3
  # When a member's node is drained: Wait for the node, or Migrate to a new member on another node.
  onDrain: Wait

# Disaster recovery after quorum loss, and restores in place. See spec.recovery.
recovery: {}

# Managed: only the operator may change the membership. Open: any client may.
membership: Managed

# How the initial members discover each other. See spec.bootstrap. Defaults to static. Immutable.
# Also restores a backup (restore) or migrates from etcd (migrate). A restore without a source uses backupSchedule.
# bootstrap: {discovery: {service: {}}}
bootstrap: {}

# resources, nodeSelector, tolerations, affinity, env, sidecars and so on, as in spec.pod
# On OpenShift: pod: {securityContext: {}}
pod: {}

# Secrets with endpoints and credentials for clients, as in spec.connectionSecrets.
connectionSecrets: []

# Stop the operator from making changes. With null, you can set this and hibernate with kubectl.
paused: null

# Stop all members and keep their PVCs. A hibernated cluster is not Ready, so upgrade without --wait.
hibernate: null

# Make the API server reject deletion of the cluster, its PVCs and its schedules. Once it is true, only false lifts it.
deletionProtection: null
