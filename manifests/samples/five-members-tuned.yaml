# Five members tuned for a round-trip time of about 30 ms, with other common settings.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: five-members-tuned
spec:
  replicas: 5
  timing:
    # At least the longest round-trip time between members.
    heartbeatIntervalMs: 150
    # At least ten round trips and five heartbeat intervals.
    electionTimeoutMs: 1500
  # Less frequent snapshots reduce disk writes but lengthen startup.
  snapshotCount: 50000
  autoCompaction:
    mode: Periodic
    retention: 8h
  storage:
    size: 8Gi
    retention:
      # Delete the PVCs of members removed by scaling in.
      onScaleIn: Delete
      # Keep the PVCs when the cluster is deleted. A new cluster with the same name adopts them.
      # With Delete, an automatic uninstall or prune also deletes the data.
      onDelete: Retain
  pod:
    resources:
      requests:
        cpu: 200m
        memory: 256Mi
      limits:
        memory: 1Gi
    topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          kvorum.dev/cluster: five-members-tuned
