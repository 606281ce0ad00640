# Follows a running etcd read-only until you promote it. See docs/move/migrate.md.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: migrated
spec:
  autoCompaction:
    retention: 8h
  # Clients need the certificate in the Secret migrated-client-tls. To admit those that have none yet, use:
  #   tls: {allowPlaintextClients: true}
  tls: {}
  bootstrap:
    migrate:
      endpoints: ["https://etcd.example.com:2379"]
      tls:
        caSecret: etcd-client
        certSecret: etcd-client
