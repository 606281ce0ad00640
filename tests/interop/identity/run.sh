#!/usr/bin/env bash
# Archives, saves, prunes and restores with the workload identity of each platform, and checks the error without one.
#
#   run.sh PROGRAMS TOOLS   the directories of kvorum and kvorumctl, and of MinIO and Azurite
#
# Everything runs in a network namespace with only a loopback interface, and with an empty environment.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
services=http://127.0.0.1:9000
tls_services=https://127.0.0.1:9443
minio=https://127.0.0.1:9100
azurite=https://127.0.0.1:9200/devstoreaccount1

main() {
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  "$here/../../tools/isolate.sh" env -i -C "$work" HOME="$work" PATH="$(realpath "$1"):$(realpath "$2"):$PATH" \
    timeout 900 "$here/run.sh" --isolated
}

run_cases() {
  start_services
  create_buckets
  start_member 1
  export ETCDCTL_ENDPOINTS=127.0.0.1:2379 ETCDCTL_STORE_WORKLOAD_IDENTITY=true ETCDCTL_STORE_CACERT=ca.crt
  export AWS_METADATA_ENDPOINT=$services GCE_METADATA_HOST=${services#*//} GCE_METADATA_IP=${services#*//}

  export ETCDCTL_STORE_ENDPOINT=$minio
  ETCDCTL_STORE=s3://locked/none expect_denial
  AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=arn:aws:iam::1:role/backup AWS_ENDPOINT_URL_STS=$tls_services \
    check_aws irsa
  AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token AWS_CONTAINER_CREDENTIALS_FULL_URI=$services/v1/credentials \
    check_aws pod-identity
  AZURE_FEDERATED_TOKEN_FILE=token AZURE_CLIENT_ID=backup AZURE_TENANT_ID=t AZURE_AUTHORITY_HOST=$tls_services \
    AZURE_STORAGE_ACCOUNT_NAME=${azurite##*/} ETCDCTL_STORE=az://backups/db ETCDCTL_STORE_ENDPOINT=$azurite check azure
  ETCDCTL_STORE=gs://google/db ETCDCTL_STORE_ENDPOINT=$tls_services check gke
}

start_services() {
  local certificate=(openssl req -x509 -days 2 -newkey rsa:2048 -noenc)
  "${certificate[@]}" -subj /CN=ca -keyout ca.key -out ca.crt -addext keyUsage=keyCertSign 2>openssl.out
  "${certificate[@]}" -subj /CN=server -keyout server.key -out server.crt -CA ca.crt -CAkey ca.key \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE 2>openssl.out
  python3 "$here/platform_services.py" >issued 2>services.log &
  wait_for test -s token
  install -D server.crt certs/public.crt
  install -D server.key certs/private.key
  MINIO_ROOT_USER=admin MINIO_ROOT_PASSWORD=test-secret MINIO_UPDATE=off MINIO_BROWSER=off \
    MINIO_KMS_SECRET_KEY=backups:$(openssl rand -base64 32) MINIO_IDENTITY_OPENID_CLIENT_ID=sts \
    MINIO_IDENTITY_OPENID_CONFIG_URL=$services/.well-known/openid-configuration \
    minio server --address "${minio#*//}" --certs-dir certs objects &>minio.log &
  azurite-blob --disableTelemetry --inMemoryPersistence --blobHost 127.0.0.1 --blobPort 9200 --oauth basic \
    --cert server.crt --key server.key &>azurite.log &
}

create_buckets() {
  local lock='<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>'
  lock+='<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>'
  wait_for s3 locked -X PUT -H x-amz-bucket-object-lock-enabled:true
  s3 'locked?object-lock=' -X PUT -d "$lock"
  s3 google -X PUT
  s3 'google?policy=' -X PUT -d '{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*",
    "Action": "s3:*", "Resource": ["arn:aws:s3:::google", "arn:aws:s3:::google/*"]}]}'
  wait_for create_container
}

create_container() {
  local token
  token=$(request "$services/t/oauth2/v2.0/token" -d "client_assertion=$(<token)" | cut -d '"' -f 4)
  request "$azurite/backups?restype=container" -X PUT -H "Authorization: Bearer $token"
}

# start_member NUMBER [FLAG...]
start_member() {
  kvorum --data-dir "$(mktemp -d -p .)" --{listen,advertise}-client-urls="http://127.0.0.$1:2379" \
    --listen-peer-urls "http://127.0.0.$1:2380" "${@:2}" &>"member-$1.out" &
  wait_for request "http://127.0.0.$1:2379/health"
}

check_aws() {
  local headers key keys
  ETCDCTL_STORE=s3://locked/$1 ETCDCTL_SSE=aws:kms ETCDCTL_SSE_KMS_KEY_ID=backups check "$1"
  keys=$(s3 "locked?prefix=$1" | grep -oP '(?<=<Key>)[^<]*')
  for key in $keys; do
    headers=$(s3 "locked/$key" --head)
    [[ $headers == *aws:kms* && $headers == *COMPLIANCE* ]] || fail "$key is not encrypted and locked: $headers"
  done
}

# check NAME: uses the store and the identity that the environment names.
check() {
  local issued archiver saved
  kvorumctl backup save --schedule old >/dev/null
  saved=$(kvorumctl backup save --schedule old --keep-last 1 -w json)
  [[ $saved == *'"deletedBackups":1'* ]] || fail "retention failed: $saved"

  issued=$(wc -l <issued)
  kvorumctl backup archive --schedule s --flush-interval 200ms &>archiver.log &
  archiver=$!
  wait_for grep -q 'saved base' archiver.log
  wait_for has_issued $((issued + 3))
  wait_for kvorumctl backup verify --schedule s --to-revision \
    "$(ctl put platform "$1" -w json | grep -oP '"revision":\K\d+')"
  kill "$archiver"
  wait "$archiver"

  start_member 2 --kvorum-standby
  ETCDCTL_ENDPOINTS=127.0.0.2:2379 kvorumctl backup restore --schedule s &>restore.log || fail "the restore failed"
  [[ $(ETCDCTL_ENDPOINTS=127.0.0.2:2379 ctl get platform --print-value-only) == "$1" ]] ||
    fail "the restore lacks the write after the renewal"
  kill $!
  wait $! || true

  touch unbound
  expect_denial
  rm unbound
  echo "passed  $1"
}

# Commands without a store would warn of these variables.
ctl() { env -u ETCDCTL_SSE -u ETCDCTL_SSE_KMS_KEY_ID kvorumctl "$@"; }

has_issued() { (($(wc -l <issued) >= $1)); }

expect_denial() {
  local output
  output=$(kvorumctl backup list --result-file result.json 2>&1) && fail "an unbound identity can list the store"
  [[ $output == *ServiceAccount* && $(<result.json) == *StoreAccessDenied* ]] || fail "misleading error: $output"
}

request() { curl --silent --show-error --fail --max-time 30 --cacert ca.crt "$@"; }

s3() {
  request "$minio/$1" --aws-sigv4 aws:amz:us-east-1:s3 -u admin:test-secret \
    -H x-amz-content-sha256:UNSIGNED-PAYLOAD "${@:2}"
}

wait_for() {
  local deadline=$((SECONDS + 90))
  until "$@" &>attempt.log; do
    ((SECONDS < deadline)) || fail "'$*' did not succeed"
    sleep 0.5
  done
}

fail() {
  tail -n 10 ./*.log >&2
  echo "run.sh: $*" >&2
  exit 1
}

if [[ ${1:-} == --isolated ]]; then run_cases; else main "${1:?usage: run.sh PROGRAMS TOOLS}" "${2:?}"; fi
