# Default values. Empty values are omitted from the KvorumCluster, so its own defaults apply.
# See `kubectl explain kvorumcluster.spec` for each field.

# Cluster name. Defaults to the release name.
nameOverride: ""
labels: {}
annotations: {}

replicas: 3

# Server image. Defaults to the operator's server image.
image: ""

# Highest feature level to enable. null raises it automatically once all members support it.
# Set 0 before an upgrade to keep rollback to Kvorum 0.1 possible.
featureLevel: null

timing:
  # Fixed uses the values below. Auto starts with them and adapts to the measured latency.
  mode: Fixed
  heartbeatIntervalMs: 100
  electionTimeoutMs: 1000

snapshotCount: 10000

autoCompaction:
  # Periodic or Revision
  mode: Periodic
  # "0" keeps all history
  retention: "0"

corruptionCheck:
  # Interval between data hash comparisons. 0 disables them.
  intervalSeconds: 14400

storage:
  size: 5Gi
  # Defaults to the default StorageClass. Changing it replaces the members one at a time.
  className: ""
  retention:
    # Retain or Delete
    onDelete: Retain
    onScaleIn: Retain

replacement:
  enabled: true
  unhealthyAfterSeconds: 300
  maxPerHour: 3
  # When a member's node is drained: Wait for the node, or Migrate to a new member on another node.
  onDrain: Wait

# Disaster recovery after quorum loss. See spec.recovery.
recovery: {}

# Managed: only the operator may change the membership. Open: any client may.
membership: Managed

# How the initial members discover each other. See spec.bootstrap. Defaults to static. Immutable.
# bootstrap: {discovery: {service: {}}}
bootstrap: {}

# resources, nodeSelector, tolerations, affinity, env, extraArgs and so on, as in spec.pod
pod: {}

paused: false

# Stop all members and keep their PVCs.
hibernate: false

# Make the API server reject deletion of the cluster.
deletionProtection: false
