# Three members that need no StorageClass. If all Pods are lost, the cluster restores its latest backup by itself, or
# starts empty if it has none. Use it for tests, or for data that you can lose, such as Kubernetes Events.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: db
spec:
  replicas: 3
  storage:
    medium: EmptyDir
    size: 2Gi
  recovery:
    policy: AcceptLoss
  autoCompaction:
    retention: 8h
