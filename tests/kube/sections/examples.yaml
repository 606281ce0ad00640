# Valid specs that together fill every optional section of the CRDs. The first of each kind is also used as Helm values.
KvorumCluster:
- replicas: 1
  auth:
    rootPasswordSecretRef: {name: root}
    users: [{name: app}]
  autoCompaction: {mode: Revision, retention: "1000", minRetention: "10"}
  bootstrap:
    static: {}
    transferPod: &helper
      affinity: &affinity
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone}]
      annotations: &map {a: b}
      labels: *map
      nodeSelector: *map
      resources: &resources {limits: {memory: 1Gi}}
  corruptionCheck: {intervalSeconds: 60}
  headlessService: {labels: *map}
  leader: {preferredZones: [a]}
  networkPolicy: {clients: [{podSelector: {}}]}
  pod:
    affinity: *affinity
    annotations: *map
    containerSecurityContext: {runAsUser: 1000}
    labels: *map
    nodeSelector: *map
    resources: *resources
    securityContext: {fsGroup: 1000}
  recovery:
    policy: Manual
    restore: {schedule: {name: nightly}}
  replacement: {enabled: false, maxPerHour: 1, onDrain: Migrate, unhealthyAfterSeconds: 60}
  service: {type: NodePort, labels: *map}
  storage:
    size: 8Gi
    annotations: *map
    autoGrow: {maxSize: 32Gi}
    labels: *map
    retention: {onDelete: Delete, onScaleIn: Delete, quarantineHours: 1, quarantineMax: 1}
  timing: {mode: Auto, heartbeatIntervalMs: 200, electionTimeoutMs: 2000}
  # A field that the manifest omits would survive the pruning, so this sets all that have a default.
  tls:
    allowPlaintextClients: true
    caGeneration: 1
    caValidityDays: 900
    certificateValidityDays: 90
    requireClientCertificate: false
    rotationGraceSeconds: 60
    certManager:
      issuerRef: {name: clients}
      peerIssuerRef: {name: peers}
      privateKey: {algorithm: RSA}
- bootstrap:
    discovery: {etcd: {endpoints: ["http://discovery.invalid:2379"], token: token}}
    migrate:
      endpoints: ["https://etcd.invalid:2379"]
      step: {action: Promote}
      tls: {caSecret: ca}
  headlessService: {annotations: *map}
  recovery: {restore: {backup: {name: first}}}
  service: {annotations: *map}
  tls:
    secrets: {clientSecretName: client, peerSecretName: peer, serverSecretName: server}
- bootstrap:
    discovery: {service: {}}
    restore: {backup: {name: first}}
  recovery:
    restore:
      store: &bucket {url: "s3://bucket/db", credentialsSecret: s3, encryption: {type: AES256}}
- bootstrap:
    srv: {own: {}}
    restore: {schedule: {name: nightly}}
  recovery:
    restore:
      store: &volume {persistentVolumeClaim: {claimName: backups}}
- bootstrap: {restore: {store: *bucket}}
- bootstrap: {restore: {store: *volume}}
- auth: {}
  autoCompaction: {retention: 5m}
  tenants:
    defaults: {quota: 400Mi}
    roles: [{name: orders, quota: 1Gi}]

KvorumBackup:
- clusterName: sections
  scheduleName: nightly
  pod: *helper
  retention: {keepLast: 3}
  store: *bucket
- clusterName: sections
  store: *volume

KvorumBackupSchedule:
- clusterName: sections
  schedule: "@yearly"
  suspend: true
  archive: {flushIntervalSeconds: 7}
  drill: {checkArchive: false, schedule: "@weekly", timeoutSeconds: 600, resources: *resources}
  pod: *helper
  retention: {keepLast: 3}
  store: *bucket
- clusterName: sections
  schedule: "@yearly"
  suspend: true
  store: *volume
