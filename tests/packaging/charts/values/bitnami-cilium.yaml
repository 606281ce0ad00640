# What Bitnami's Cilium chart 3.1.10 passes to its etcd dependency, once that is enabled.
etcd:
  enabled: true
  replicaCount: 1
  auth: {rbac: {create: false}}
  resourcesPreset: micro
  resources: {}
  service: {ports: {client: 2379}}
