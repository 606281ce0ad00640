# TLS, authentication, a NetworkPolicy and backups. Set your bucket and create the Secret s3-credentials first.
# See docs/kubernetes/production.md.
deletionProtection: true
# The operator runs the CAs and renews the certificates.
tls: {}
auth:
  users:
  - name: app
    roles: [app]
  roles:
  - name: app
    permissions:
    - access: ReadWrite
      prefix: /app/
networkPolicy:
  clients:
  - podSelector:
      matchLabels:
        kvorum-client: production
  metrics:
  - namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: monitoring
bootstrap:
  # Restore from backupSchedule if the volumes are lost. Start empty if its store has no backup.
  restore:
    ifAvailable: true
replacement:
  # Move a member if one node or zone could cost the quorum.
  rebalance: true
autoCompaction:
  mode: Periodic
  retention: 8h
  # Keep less history if it would fill the quota, the disk or the memory.
  minRetention: 5m
storage:
  size: 10Gi
  quota: 3Gi
  # Grow the volumes and the quota before they fill.
  autoGrow:
    maxSize: 40Gi
pod:
  resources:
    requests:
      cpu: 500m
      memory: 1Gi
    limits:
      memory: 1Gi
backupSchedule:
  schedule: "0 2 * * *"
  timeZone: UTC
  store:
    url: s3://my-bucket/production
    region: us-east-1
    credentialsSecret: s3-credentials
  retention:
    maxAge: 30d
  # Archive changes between backups, for point-in-time recovery.
  archive: {}
  # For the backup, archiver and restore Pods. A ResourceQuota on a limit rejects Pods without it.
  pod:
    resources:
      requests:
        cpu: 50m
        memory: 128Mi
      limits:
        cpu: "2"
        memory: 1Gi
