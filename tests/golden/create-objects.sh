#!/usr/bin/env bash
# Records what a release's operator stores in Kubernetes: create-objects.sh RELEASE COMMIT
# It needs the empty test Kubernetes of `make kube-up`, and leaves its objects there.
#
#   objects.json   the hibernated cluster `db`, its backup, its schedule and its copy `staging`, with their Secrets and PVCs
#   volumes/NAME   the files of each PVC. The clusters and the backup hold the key `release`
source "$(dirname "$0")/lib.sh"

commit=${2:?name the commit of the release}
state=${KVORUM_KUBE_DIR:-/var/lib/kvorum-kube}
export KUBECONFIG=$state/kubeconfig
kube() { kubectl --namespace kvorum-demo "$@"; }

mkdir source
git -C "$golden/../.." archive "$commit" | tar -x -C source
for program in kvorum kvorumctl kvorum-operator; do ln -s "$(command -v "$program-$release")" "source/$program"; done
KVORUM_BINARIES=$work/source source/manifests/images/build.sh "$work/images"
"$golden/../kube/images.sh" images/kvorum{,-operator}.tar
helm install kvorum-operator source/charts/kvorum-operator --namespace kvorum-system --create-namespace --wait \
  --set image.pullPolicy=Never,serverImage.pullPolicy=Never
kubectl create namespace kvorum-demo

# The recorded CAs must not expire.
kube apply -f - <<END
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata: {name: db}
spec:
  replicas: 3
  snapshotCount: 5000
  timing: {heartbeatIntervalMs: 200, electionTimeoutMs: 2000}
  autoCompaction: {mode: Periodic, retention: 1h}
  storage: {size: 1Gi}
  pod: {labels: {team: a}}
  tls: {caValidityDays: 36500}
  networkPolicy: {}
  auth:
    roles: [{name: app, permissions: [{prefix: app/, access: ReadWrite}]}]
    users: [{name: app, roles: [app]}]
  connectionSecrets: [{name: app-connection, user: app}]
  tenants: {roles: [{name: app, quota: 1Mi}]}
END
kube wait kvc/db --for=condition=Ready --timeout=3m

secret() { kube get secret "$1" -o json | jq -r ".data[\"$2\"] | @base64d"; }
address=$(kube get service db-client -o jsonpath='{.spec.clusterIP}'):2379
{ secret db-client-tls tls.crt; secret db-client-tls tls.key; } >client.pem
etcdctl --endpoints "https://$address" --cert client.pem --key client.pem --insecure-skip-tls-verify \
  --user "root:$(secret db-root password)" --dial-timeout 20s put release "$release"

kube apply -f - <<END
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: backups},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: kvorum.dev/v1alpha1, kind: KvorumBackupSchedule, metadata: {name: yearly},
 spec: {clusterName: db, schedule: "@yearly", archive: {}, retention: {keepLast: 3},
        store: {persistentVolumeClaim: {claimName: backups}}}}
END
kube wait kvorumbackupschedule/yearly --for=condition=Archiving --timeout=3m
kube apply -f - <<END
---
{apiVersion: kvorum.dev/v1alpha1, kind: KvorumBackup, metadata: {name: manual},
 spec: {clusterName: db, store: {persistentVolumeClaim: {claimName: backups}}}}
END
kube wait kvorumbackup/manual --for=jsonpath='{.status.phase}'=Succeeded --timeout=1m

# Its PVC records the default TLS and the restore point.
kube apply -f - <<END
---
{apiVersion: kvorum.dev/v1alpha1, kind: KvorumCluster, metadata: {name: staging},
 spec: {replicas: 1, auth: {}, bootstrap: {restore: {backup: {name: manual}, role: Copy}}}}
END
kube wait kvc/staging --for=condition=Ready --timeout=3m

for cluster in db staging; do kube patch kvc $cluster --type=merge -p '{"spec": {"hibernate": true}}'; done
kube wait kvc --all --for=jsonpath='{.status.phase}'=Hibernated --timeout=3m
kube wait pods --all --for=delete --timeout=3m
# Owners come first.
kube get "kvorumclusters,kvorumbackupschedules,kvorumbackups,persistentvolumeclaims,secrets" -o json | jq .items >objects.json
mkdir volumes
kube get pvc --no-headers -o custom-columns=:.metadata.name,:.spec.volumeName | while read -r claim volume; do
  cp -a "$state/${volume/-volume-//volumes/}" "volumes/$claim"
done
pack "objects-$release" objects.json volumes
