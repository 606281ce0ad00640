# What BanyanDB's chart 0.5.3 passes to its etcd dependency, once that is enabled.
etcd:
  enabled: true
  replicaCount: 1
  image: {repository: bitnamilegacy/etcd}
  auth: {rbac: {create: true, allowNoneAuthentication: false, rootPassword: banyandb}, client: {secureTransport: false, existingSecret: '',
        enableAuthentication: false, certFilename: tls.crt, certKeyFilename: tls.key, caFilename: ''}, token: {enabled: true,
        type: simple}}
  livenessProbe: {initialDelaySeconds: 10}
  readinessProbe: {initialDelaySeconds: 10}
  autoCompactionMode: periodic
  autoCompactionRetention: '1'
  defrag: {enabled: true, cronjob: {schedule: 0 0 * * *}}
