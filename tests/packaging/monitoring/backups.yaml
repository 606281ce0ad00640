# Gives the backup panels and rules their data.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumBackupSchedule
metadata: {name: monitored}
spec:
  clusterName: monitored
  schedule: "@yearly"
  archive: {}
  drill: {}
  store:
    persistentVolumeClaim: {claimName: monitored-backups}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: monitored-backups}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
