# TLS from the operator's own CAs, and a root user with a generated password. Also runs with `kvorum-operator local`.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: tls-and-auth
spec:
  autoCompaction:
    retention: 8h
  tls: {}
  auth: {}
