# A new cluster from the backups of production.yaml. It needs only the bucket and its credentials.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: restored
spec:
  tls: {}
  auth: {}
  bootstrap:
    restore:
      store:
        url: s3://my-bucket/production
        region: us-east-1
        credentialsSecret: s3-credentials
      # Defaults to the latest recoverable point. For an earlier one:
      #   toTime: "2026-03-01T12:00:00Z"
