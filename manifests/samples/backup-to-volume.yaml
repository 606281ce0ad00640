# A cluster and one backup to a PVC.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: backup-to-volume
spec:
  replicas: 3
  autoCompaction:
    retention: 8h
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 10Gi
---
apiVersion: kvorum.dev/v1alpha1
kind: KvorumBackup
metadata:
  name: first
spec:
  clusterName: backup-to-volume
  store:
    persistentVolumeClaim:
      claimName: backups
