# What Bitnami's APISIX chart 6.0.2 passes to its etcd dependency, once that is enabled.
etcd:
  enabled: true
  replicaCount: 3
  containerPorts: {client: 2379}
  auth: {rbac: {create: false, rootPassword: ''}, client: {secureTransport: false}}
  resourcesPreset: micro
  resources: {}
