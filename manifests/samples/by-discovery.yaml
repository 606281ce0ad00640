# Three members that bootstrap through a discovery service.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: by-discovery
spec:
  replicas: 3
  autoCompaction:
    retention: 8h
  bootstrap:
    discovery:
      # The operator runs the service until bootstrap completes. Alternatives:
      #   url: http://10.0.0.9:8087/TOKEN           an etcd v2 discovery service
      #   etcd:                                     v3 discovery through an etcd or Kvorum cluster
      #     endpoints: [10.0.0.9:2379]
      #     token: TOKEN
      service: {}
