# A store for Kamaji's control planes, its backups, and a first tenant. See docs/clients/recipes.md#kamaji.
# Install Kamaji, set your bucket, and create the namespace etcd with the Secret s3-credentials first.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: db
  namespace: etcd
spec:
  replicas: 3
  deletionProtection: true
  # Start empty on the first day, and from the latest backup if the cluster is ever created again.
  bootstrap:
    restore:
      schedule:
        name: db
      ifAvailable: true
  tls: {}
  auth:
    users:
    - name: admin
      roles: [root]
      authentication: Certificate
  # Kamaji creates a user and a role for each tenant, and signs the tenant's certificate with this CA.
  connectionSecrets:
  - name: datastore
    user: admin
    keys:
      endpoints: endpoints
      signingCertificate: ca.crt
      signingKey: ca.key
      certificate: tls.crt
      privateKey: tls.key
  # Without a quota, one tenant can fill the store and stop the writes of all.
  tenants:
    defaults:
      quota: 400Mi
  # Kamaji turns off compaction in the tenants' API servers.
  autoCompaction:
    mode: Periodic
    retention: 5m
  storage:
    size: 10Gi
    quota: 4Gi
  pod:
    resources:
      requests:
        cpu: 500m
        memory: 2Gi
      limits:
        memory: 2Gi
---
apiVersion: kvorum.dev/v1alpha1
kind: KvorumBackupSchedule
metadata:
  name: db
  namespace: etcd
spec:
  clusterName: db
  schedule: "0 2 * * *"
  timeZone: UTC
  store:
    url: s3://my-bucket/kamaji
    region: us-east-1
    credentialsSecret: s3-credentials
  retention:
    maxAge: 30d
  # The archive keeps what the compaction removes, so that you can still undo a deletion after five minutes.
  archive: {}
---
apiVersion: kamaji.clastix.io/v1alpha1
kind: DataStore
metadata:
  name: kvorum
spec:
  driver: etcd
  endpoints: ["db-client.etcd.svc:2379"]
  tlsConfig:
    certificateAuthority:
      certificate:
        secretReference: {namespace: etcd, name: datastore, keyPath: ca.crt}
      privateKey:
        secretReference: {namespace: etcd, name: datastore, keyPath: ca.key}
    clientCertificate:
      certificate:
        secretReference: {namespace: etcd, name: datastore, keyPath: tls.crt}
      privateKey:
        secretReference: {namespace: etcd, name: datastore, keyPath: tls.key}
---
apiVersion: kamaji.clastix.io/v1alpha1
kind: TenantControlPlane
metadata:
  name: orders
  namespace: default
spec:
  dataStore: kvorum
  # The tenant's prefix and name in Kvorum. Without them, both are this resource's UID, which changes if it is created again.
  dataStoreSchema: orders
  dataStoreUsername: orders
  controlPlane:
    service:
      serviceType: ClusterIP
  kubernetes:
    version: v1.34.3
    kubelet:
      cgroupfs: systemd
