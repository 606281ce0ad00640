# The names and defaults follow Bitnami's etcd chart. A value that this chart cannot honor fails with its name, unless it is
# inactive or harmless. The release notes list those. files/ has the rules for each value. No value is rendered as a template.

# A new name, here or in fullnameOverride, is a new and empty cluster, so helm upgrade refuses it. Argo CD does not.
nameOverride: ""
# Name of the client Service and of the password Secret. Defaults to RELEASE-etcd under the alias etcd.
fullnameOverride: ""
clusterDomain: cluster.local
commonLabels: {}
commonAnnotations: {}

# Kvorum's server image. The tag defaults to the chart's appVersion. A digest overrides the tag.
# If a parent chart names Bitnami's or Milvus's etcd image, the server image next to operator.image is used instead.
image:
  registry: ""
  repository: kvorum
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []
  # Confirms that a repository without "kvorum" in its last part holds Kvorum, not etcd. Otherwise it is refused.
  isKvorum: false

# Voting members, from 1 to 9.
replicaCount: 1

auth:
  rbac:
    # Enable authentication. To turn it off in an existing cluster, also list auth in kvorum.disable.
    create: true
    # If this and existingSecret are empty, the operator generates a password, and upgrades keep it.
    rootPassword: ""
    existingSecret: ""
    # Defaults to etcd-root-password.
    existingSecretPasswordKey: ""
  client:
    # Enable TLS for clients, and mutual TLS for peers. Needs useAutoTLS, or a source of certificates under kvorum.tls. Without it,
    # clients use http. The peers of a new cluster with authentication still use mutual TLS.
    secureTransport: false
    # Use the operator's own CAs.
    useAutoTLS: false
    # Require client certificates.
    enableAuthentication: false

# periodic or revision.
autoCompactionMode: ""
# Without a retention, history is not compacted.
autoCompactionRetention: ""
# debug, info, warn or error. Defaults to info.
logLevel: ""
# etcd's variables, such as ETCD_QUOTA_BACKEND_BYTES. The quota may be at most half of persistence.size.
extraEnvVars: []

# The client Service. The peer port is not exposed.
service:
  type: ClusterIP
  # The client port, which ports.client also names. Set the one that your parent chart reads.
  port: 2379
  ports:
    client: 2379
  nodePorts:
    client: ""
  clusterIP: ""
  externalTrafficPolicy: ""
  ipFamilyPolicy: ""
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  annotations: {}
  headless:
    # Provide the names NAME-0.NAME-headless and so on, one for each replica. Each resolves to a current voter.
    enabled: true

# Fixed. Parent charts read them.
containerPorts:
  client: 2379
  peer: 2380

persistence:
  # Must be true, because members always use PVCs.
  enabled: true
  size: 8Gi
  storageClass: ""
  labels: {}
  annotations: {}

# Changes the owner of each volume before its member starts, for storage that ignores fsGroup, such as hostPath.
# The init container runs as root, so the namespace must allow the baseline Pod Security Standard.
volumePermissions:
  enabled: false
  # Any image with chown. Defaults to docker.io/library/busybox:1.37.
  image:
    registry: ""
    repository: ""
    tag: ""
  # Default to those of the members, so that a ResourceQuota admits the Pod.
  resources: {}

# soft prefers different nodes, and hard requires them. It adds to affinity.
podAntiAffinityPreset: soft
# This and the following values, down to extraVolumeMounts, apply to the members.
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
# There is no default memory limit.
resources: {}
podLabels: {}
podAnnotations: {}
# With enabled: false, the platform assigns the user and group, as on OpenShift.
podSecurityContext: {}
containerSecurityContext: {}
initContainers: []
sidecars: []
extraVolumes: []
extraVolumeMounts: []

metrics:
  # Add the prometheus.io annotations to the members.
  enabled: false

# The rest has no counterpart in Bitnami's chart.

# Further fields of the KvorumCluster's spec, such as storage.autoGrow. See docs/reference/api-reference.md.
# Only kvorum.disable turns off a protection that the cluster has, such as {disable: [auth]}. It also takes tls and networkPolicy.
kvorum: {}

# Paths of values to accept without a check, such as those that the parent chart keeps here for its own templates.
# They add to auth.tls, externalUrl, localpvScConfig, name, persistence.reclaimPolicy, prefix and timeout.
parentValues: []

operator:
  # Run an operator for this cluster alone. If false, an installed operator manages it.
  enabled: true
  image:
    registry: ""
    repository: kvorum-operator
    tag: ""
    digest: ""
    pullPolicy: IfNotPresent
  # Grant cluster-wide read access to Nodes, PersistentVolumes, StorageClasses, Leases and the namespace kube-system.
  clusterRole: true
  resources:
    requests:
      cpu: 20m
      memory: 48Mi
    limits:
      memory: 256Mi
  # This and tolerations default to those of the members.
  nodeSelector: {}
  tolerations: []

crds:
  # Upgrade the installed CRDs if they are older than this chart, and add an admission policy against downgrades.
  # Needs permission to read and change both kinds.
  upgrade: true

# Moves the data of a release that used Bitnami's chart. See docs/move/bitnami.md.
migration:
  # Copy and follow the old etcd. Leave it on afterwards. An uninstall then keeps the Service and the password.
  enabled: false
  # Send clients to Kvorum. Set it after the promotion.
  cutOver: false
  # Client URLs of the old etcd. Default to the Pods of its StatefulSet.
  endpoints: []
  # Labels of the old etcd's Pods. Default to Bitnami's name and instance labels.
  podLabels: {}
  # Secret with username and password. Defaults to root and its password.
  credentialsSecret: ""
  # caSecret, certSecret and serverName, for https endpoints.
  tls: {}
  # Create the cluster without the data, although the old StatefulSet or its PVCs exist.
  ignoreSource: false
