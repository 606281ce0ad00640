# What Bitnami's Milvus chart 16.0.2 passes to its etcd dependency, once that is enabled.
etcd:
  enabled: true
  replicaCount: 3
  containerPorts: {client: 2379}
  auth: {rbac: {create: false}, client: {secureTransport: false}}
