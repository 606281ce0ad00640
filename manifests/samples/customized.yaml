# Labels, a node port, another user ID, an init container and a sidecar. See docs/kubernetes/settings.md.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: customized
spec:
  autoCompaction:
    retention: 8h
  service:
    # This exposes the cluster on every node. Clients need the certificate in the Secret customized-client-tls.
    # List the names or addresses that they dial in tls.dnsNames or tls.ipAddresses.
    type: NodePort
    labels: {team: storage}
  headlessService:
    labels: {team: storage}
  storage:
    quota: 1Gi
    labels: {team: storage}
    annotations: {example.com/cost-center: "42"}
  pod:
    labels: {team: storage}
    securityContext: {runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001}
    volumes:
    - name: scratch
      emptyDir: {sizeLimit: 64Mi}
    volumeMounts:
    - {name: scratch, mountPath: /scratch}
    initContainers:
    - name: prepare
      image: busybox:1.37
      command: [mkdir, -p, /scratch/reports]
      volumeMounts:
      - {name: scratch, mountPath: /scratch}
    sidecars:
    - name: disk-usage
      image: busybox:1.37
      command: [sh, -c, "trap exit TERM; while :; do du -s /data >/scratch/reports/usage; sleep 60 & wait; done"]
      volumeMounts:
      - {name: data, mountPath: /data, readOnly: true}
      - {name: scratch, mountPath: /scratch}
