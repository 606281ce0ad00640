# Helpers for the installation tests, which run in a temporary directory outside the checkout.
# shellcheck shell=bash disable=SC2034  # The tests use the variables.
source "$(dirname "${BASH_SOURCE[0]}")/../../../manifests/release/lib.sh"

export KVORUM_GZIP_LEVEL=1

# isolate ARGUMENT...: reruns the calling script with only a loopback interface. Its processes end with it.
isolate() {
  [[ -z ${KVORUM_ISOLATED:-} ]] || return 0
  KVORUM_ISOLATED=1 TMPDIR=$work "$root/tests/tools/isolate.sh" "$0" "$@"
  exit
}

# absolute DIRECTORY[:DIRECTORY...]
absolute() {
  tr : '\n' <<<"$1" | xargs --delimiter '\n' realpath | paste --serial --delimiters :
}

host_architecture=$(architecture_of "$(uname -m)")

# prints TEXT COMMAND...
prints() {
  local output
  output=$("${@:2}") || fail "'${*:2}' failed"
  [[ $output == *"$1"* ]] || fail "'${*:2}' did not print '$1': $output"
}

# refuses TEXT COMMAND...
refuses() {
  local output
  ! output=$("${@:2}" 2>&1) || fail "'${*:2}' succeeded"
  [[ $output == *"$1"* ]] || fail "'${*:2}' did not report '$1': $output"
}

# wait_for LOG COMMAND...: retries the command, and prints the end of LOG if it never succeeds.
wait_for() {
  local deadline=$((SECONDS + 120)) output
  until output=$("${@:2}" 2>&1); do
    ((SECONDS < deadline)) || fail "'${*:2}' still fails: $output"$'\n'"$(tail -n 30 "$1")"
    sleep 1
  done
}

# create_checkout PATH...: makes ./checkout a Git repository with the release check and these paths of the real one.
# Its Makefile comes from standard input, and stands in for the table of parts.
create_checkout() {
  mkdir checkout
  cat >checkout/Makefile
  env -C "$root" cp --parents -R Cargo.toml manifests/release src/shared/core/types.rs \
    tests/long/{check.sh,results.sh,.gitattributes} "$@" "$PWD/checkout"
  touch checkout/tests/long/results.txt
  commit_checkout
}

commit_checkout() {
  git_ init --quiet
  git_ add --all
  git_ commit --quiet --message release
}

git_() { git -C checkout -c user.name=test -c user.email=test@example.com -c commit.gpgSign=false "$@"; }

# read_image ARCHIVE FILTER: prints the file of a Docker archive that a jq filter selects from its manifest.
read_image() { tar -xOf "$1" "$(tar -xOf "$1" manifest.json | jq --raw-output ".[0] | $2")"; }

# Starts a registry at $host. Call it after `isolate`, in $work.
start_registry() {
  host=127.0.0.1:5000
  # Keeps the user's logins and caches out of the test.
  export HOME=$work DOCKER_CONFIG=$work REGISTRY_AUTH_FILE=$work/auth.json HELM_REGISTRY_CONFIG=$work/auth.json
  echo '{"auths": {}}' >auth.json
  cat >registry.yaml <<END
version: 0.1
storage: {filesystem: {rootdirectory: "$work/storage"}}
http: {addr: "$host"}
END
  # The server takes every REGISTRY_* variable for a setting.
  env --ignore-environment "PATH=$PATH" OTEL_TRACES_EXPORTER=none docker-registry serve registry.yaml >registry.log 2>&1 &
  wait_for registry.log grep "listening on" registry.log
}

# pull_image NAME:TAG ARCHITECTURE DIRECTORY: unpacks an image of $registry.
pull_image() {
  local layer
  # shellcheck disable=SC2154  # The caller sets it.
  skopeo --override-arch "$2" copy --quiet --src-tls-verify=false "docker://$registry/$1" "dir:$3"
  layer=$(jq -r '.layers[0].digest' "$3/manifest.json")
  tar -xzf "$3/${layer#sha256:}" --no-same-owner --directory "$3"
}
