# What APISIX's chart passes to its etcd dependency by default.
etcd:
  enabled: true
  replicaCount: 3
  image: {registry: docker.io, repository: bitnamilegacy/etcd, tag: latest}
  prefix: /apisix
  timeout: 30
  auth:
    rbac: {create: false, rootPassword: ""}
    tls: {enabled: false, existingSecret: "", certFilename: "", certKeyFilename: "", verify: true, sni: ""}
  containerSecurityContext: {enabled: false}
  service: {port: 2379}
  autoCompactionMode: periodic
  autoCompactionRetention: 1h
