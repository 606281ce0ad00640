replicas: 1
etcd:
  enabled: true
  prefix: /app
