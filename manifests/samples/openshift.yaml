# Lets OpenShift assign the user and group IDs, as its restricted-v2 policy requires.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: openshift
spec:
  autoCompaction:
    retention: 8h
  pod:
    securityContext: {}
