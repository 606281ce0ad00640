# Runs a member on a hostPath volume, which belongs to root and ignores fsGroup.
# shellcheck shell=bash disable=SC2154  # run.sh sets the variables.

test_permissions() {
  local values=--set=replicas=0,etcd.auth.rbac.create=false,etcd.persistence.storageClass=manual
  values+=,etcd.containerSecurityContext.runAsUser=1001,etcd.podSecurityContext.fsGroup=1001
  kubectl label namespace "$namespace" --overwrite pod-security.kubernetes.io/enforce=baseline
  kubectl apply --filename - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: manual, labels: {test: subchart}}
spec:
  storageClassName: manual
  accessModes: [ReadWriteOnce]
  capacity: {storage: 8Gi}
  hostPath: {path: /tmp/${work##*/}, type: DirectoryOrCreate}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node-1]}]}]}}
END
  release app "$values"
  await "the member cannot write without volumePermissions" is_denied
  release app "$values" --set etcd.volumePermissions.enabled=true \
    --set-string etcd.volumePermissions.image.repository=localhost/busybox,etcd.volumePermissions.image.tag=1
  await_ready app-etcd-kv
  await "the member takes a write" ctl app-etcd put key kept
  k delete pod app-etcd-kv-0
  await "the member starts again on the volume that it owns" ctl app-etcd put other key
  expect "the key" kept "$(ctl app-etcd get key --print-value-only)"
}

is_denied() { [[ $(k logs app-etcd-kv-0) == *"Permission denied"* ]]; }
