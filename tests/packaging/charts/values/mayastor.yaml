# What Mayastor's chart of October 2024 passes to its etcd dependency by default.
etcd:
  enabled: true
  externalUrl: ""
  localpvScConfig: {enabled: true, name: mayastor-etcd-localpv, reclaimPolicy: Delete}
  replicaCount: 3
  clusterDomain: cluster.local
  podLabels: {app: etcd, openebs.io/logging: "true"}
  client: {secureTransport: false}
  peer: {secureTransport: false}
  auth: {rbac: {create: false, enabled: false, allowNoneAuthentication: true}}
  persistence: {enabled: true, storageClass: mayastor-etcd-localpv, size: 2Gi, reclaimPolicy: Delete}
  removeMemberOnContainerTermination: false
  autoCompactionMode: revision
  autoCompactionRetention: 100
  extraEnvVars: [{name: ETCD_QUOTA_BACKEND_BYTES, value: "8589934592"}]
  volumePermissions: {enabled: true, image: {registry: docker.io, repository: openebs/alpine-bash, tag: 4.1.0, pullSecrets: []}}
  debug: false
  podAntiAffinityPreset: hard
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  service: {type: ClusterIP, port: 2379, nodePorts: {clientPort: 31379, peerPort: ""}}
