# The values that the chart honors or refuses. ignored-values.yaml has the harmless rest. An entry is one of:
#   a map      a section with further entries
#   a string   the accepted types
#   a list     the only accepted values, followed by the advice for any other. With advice alone, the value must be empty.
# null counts as unset.

enabled: bool
# Shared by all charts of a release. This one reads imageRegistry, imagePullSecrets, storageClass and defaultStorageClass.
global: map
nameOverride: string
fullnameOverride: string
namespaceOverride: string
clusterDomain: string
commonLabels: map
commonAnnotations: map
image:
  registry: string
  repository: string
  tag: string
  digest: string
  pullPolicy: [Always, IfNotPresent, Never, "use Always, IfNotPresent or Never"]
  pullSecrets: list
  isKvorum: bool
replicaCount: [1, 2, 3, 4, 5, 6, 7, 8, 9, "use a number from 1 to 9; to stop all members, set kvorum.hibernate"]
auth:
  rbac:
    create: bool
    enabled: bool
    allowNoneAuthentication: bool
    rootPassword: string
    existingSecret: string
    existingSecretPasswordKey: string
  token:
    privateKey:
      existingSecret: ["set auth.token.type to simple, or mount the key and set ETCD_AUTH_TOKEN in extraEnvVars"]
  client:
    secureTransport: bool
    useAutoTLS: bool
    enableAuthentication: bool
    existingSecret: ['name your certificates in kvorum.tls.secrets, and set this to ""']
  peer:
    secureTransport: bool
    useAutoTLS: bool
    enableAuthentication: bool
    existingSecret: ['name your certificates in kvorum.tls.secrets, and set this to ""']
client:
  secureTransport: [false, "set auth.client.secureTransport instead"]
peer:
  secureTransport: [false, "set auth.peer.secureTransport instead"]
autoCompactionMode: ["", periodic, revision, "use periodic or revision"]
autoCompactionRetention: string or integer
logLevel: ["", debug, info, warn, error, "use debug, info, warn or error"]
extraEnvVars: list
extraEnvVarsCM: ['list the variables in extraEnvVars, and set this to ""']
extraEnvVarsSecret: ['list the variables in extraEnvVars with valueFrom, and set this to ""']
configuration: ['use extraEnvVars, and set this to ""']
existingConfigmap: ['use extraEnvVars, and set this to ""']
command: ["the operator sets the command; set it to []"]
args: ["use kvorum.pod.extraArgs, and set this to []"]
extraDeploy: ["move these objects into the parent chart, and set this to []"]
diagnosticMode:
  enabled: [false, "members always run the server; set it to false, and use kubectl debug"]
  command: list
  args: list
containerPorts:
  client: [2379, "members always use the client port 2379; set service.ports.client instead"]
  peer: [2380, "members always use the peer port 2380"]
service:
  enabled: [true, "the Service is always created; set it to true"]
  type: [ClusterIP, NodePort, LoadBalancer, "use ClusterIP, NodePort or LoadBalancer"]
  port: integer
  peerPort: [2380, "members always use the peer port 2380"]
  ports:
    client: integer
    peer: [2380, "members always use the peer port 2380"]
  nodePorts:
    client: string or integer
    clientPort: string or integer
    peer: ['the peer port is not exposed; set it to ""']
    peerPort: ['the peer port is not exposed; set it to ""']
    metrics: ['the metrics port is not exposed; set it to ""']
  clientPortNameOverride: string
  externalIPs: list
  extraPorts: list
  loadBalancerIP: string
  sessionAffinity: ["", None, ClientIP, "use None or ClientIP"]
  sessionAffinityConfig: map
  headless:
    enabled: bool
    annotations: ["the operator creates this Service; annotate it with kubectl, and add this path to parentValues"]
  clusterIP: string
  externalTrafficPolicy: ["", Cluster, Local, "use Cluster or Local"]
  ipFamilyPolicy: ["", SingleStack, PreferDualStack, RequireDualStack, "use SingleStack, PreferDualStack or RequireDualStack"]
  loadBalancerClass: string
  loadBalancerSourceRanges: list
  annotations: map
persistence:
  enabled: [true, "members always use PVCs; set it to true"]
  size: string
  storageClass: string
  accessMode: [ReadWriteOnce, "use ReadWriteOnce"]
  accessModes: [[ReadWriteOnce], "use [ReadWriteOnce]"]
  labels: map
  annotations: map
  selector: ["PVCs select volumes only by class; set persistence.storageClass, and add this path to parentValues"]
extraVolumeClaimTemplates: ["a member has one PVC; set it to []"]
persistentVolumeClaimRetentionPolicy:
  enabled: bool
  whenDeleted: [Retain, Delete, "use Retain or Delete"]
  whenScaled: [Retain, Delete, "use Retain or Delete"]
volumePermissions:
  enabled: bool
  image:
    registry: string
    repository: string
    tag: string
    digest: string
    pullPolicy: ["", Always, IfNotPresent, Never, "use Always, IfNotPresent or Never"]
    pullSecrets: list
  resources: map
podAntiAffinityPreset: ["", soft, hard, "use soft or hard"]
nodeAffinityPreset:
  type: ['use affinity.nodeAffinity, and set this to ""']
  key: string
  values: list
affinity: map
nodeSelector: map
tolerations: list
topologySpreadConstraints: list
priorityClassName: string
resources: map
podLabels: map
podAnnotations: map
podSecurityContext: map
containerSecurityContext: map
initContainers: list
sidecars: list
extraVolumes: list
extraVolumeMounts: list
hostAliases: ["members have no host aliases; set it to []"]
lifecycleHooks: ["the operator sets the hooks; use a sidecar, and add this path to parentValues"]
runtimeClassName: ['members use the default runtime; set it to ""']
shareProcessNamespace: [false, "members do not share their process namespace; set it to false"]
serviceAccount:
  name: ['create the ServiceAccount, name it in kvorum.pod.serviceAccountName, and set this to ""']
  annotations: ["create the ServiceAccount, name it in kvorum.pod.serviceAccountName, and add this path to parentValues"]
metrics:
  enabled: bool
networkPolicy:
  enabled: bool
  allowExternal: bool
  allowExternalEgress: [true, "Kvorum's policy restricts only ingress; add your own for egress, and set this to true"]
  extraIngress: ["list the sources in kvorum.networkPolicy.clients, and set this to []"]
  extraEgress: ["add your own policy for egress, and set this to []"]
  ingressNSMatchLabels: map
  ingressNSPodMatchLabels: map
startFromSnapshot:
  enabled: [false, "use kvorum.bootstrap.restore, and set this to false"]
  existingClaim: string
  snapshotFilename: string
disasterRecovery:
  enabled: [false, "create a KvorumBackupSchedule, and set this to false"]
  cronjob: map
  pvc: map

kvorum: map
parentValues: list
operator:
  enabled: bool
  image:
    registry: string
    repository: string
    tag: string
    digest: string
    pullPolicy: [Always, IfNotPresent, Never, "use Always, IfNotPresent or Never"]
  clusterRole: bool
  resources: map
  nodeSelector: map
  tolerations: list
crds:
  upgrade: bool
migration:
  enabled: bool
  cutOver: bool
  endpoints: list
  podLabels: map
  credentialsSecret: string
  tls: map
  ignoreSource: bool
