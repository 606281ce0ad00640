# A single member for development and tests. It has no fault tolerance.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: one-member
spec:
  replicas: 1
  autoCompaction:
    retention: 8h
