#!/usr/bin/env bash
# Runs each program in docs/examples against a server and checks its output. Then uses the server as envtest's etcd.
#
#   run.sh SERVER   path of kvorum, or of etcd to check the examples themselves
#
# The examples use the default port, so they run in a network namespace. Needs root or unprivileged user namespaces.
set -euo pipefail

root=$(cd "$(dirname "$0")/../../.." && pwd)
examples=$root/docs/examples
declare -A expected=(
  [config]=$'log level: info\nlog level: debug'
  [discovery]=$'instances: web-1:8080 web-2:8080\ninstances: web-1:8080'
  [lock]='counter: 5'
  [election]=$'leader: node-a\nleader: node-b'
)

main() {
  if [[ $# != 1 || ! -x $1 ]]; then
    echo "usage: run.sh SERVER, the path of kvorum or etcd" >&2
    exit 2
  fi
  local go
  tools=$("$root/tests/tools/install.sh" examples | tail -n 1)
  go=$("$root/tests/tools/install.sh" go | tail -n 1)
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  GOROOT=${go%/bin} CGO_ENABLED=0 GOTOOLCHAIN=local \
    "$go/go" -C "$examples/go" build -trimpath -buildvcs=false -ldflags='-s -w' -o "$work/" ./...
  javac -proc:none -cp "$tools/jetcd-jars/*" -d "$work" "$examples"/java/*.java
  export tools work
  "$root/tests/tools/isolate.sh" "$0" --isolated "$(realpath "$1")"
  run_envtest "$(realpath "$1")"
}

# The empty environment keeps a variable such as USE_EXISTING_CLUSTER from selecting another control plane.
run_envtest() {
  "$root/tests/tools/install.sh" envtest >/dev/null
  if ! "$root/tests/tools/isolate.sh" --default-route env --ignore-environment --chdir "$root" HOME="$work" TMPDIR="$work" \
    TEST_ASSET_ETCD="$1" KUBEBUILDER_ASSETS="$tools" KUBEBUILDER_ATTACH_CONTROL_PLANE_OUTPUT=true \
    KUBEBUILDER_CONTROLPLANE_{START,STOP}_TIMEOUT=2m "$tools/envtest" -test.timeout 10m &>"$work/envtest.log"; then
    echo "FAILED  go/envtest"
    cat "$work/envtest.log"
    return 1
  fi
  echo "passed  go/envtest"
}

run_examples() {
  local name failures=0
  "$1" --data-dir "$work/data" &>"$work/server.log" &
  if curl --silent --fail --retry 30 --retry-delay 1 --retry-all-errors http://localhost:2379/readyz >/dev/null; then
    for name in "${!expected[@]}"; do
      check go "$name" "$work/$name"
      check python "$name" env PYTHONPATH="$tools/python-packages" python3 "$examples/python/$name.py"
      check java "$name" java -cp "$tools/jetcd-jars/*:$work" "${name^}Example"
      check curl "$name" "$examples/curl/$name.sh"
    done
    ((failures > 0)) || return 0
  fi
  echo "The examples failed. The server's log ends with:"
  tail -n 20 "$work/server.log"
  return 1
}

# check LANGUAGE NAME COMMAND...
check() {
  local output
  if output=$(timeout 90 "${@:3}" 2>"$work/stderr") && [[ $output == "${expected[$2]}" ]]; then
    echo "passed  $1/$2"
  else
    printf 'FAILED  %s\nexpected exit status 0 and:\n%s\noutput:\n%s\n' "$1/$2" "${expected[$2]}" "$output"
    cat "$work/stderr"
    failures=$((failures + 1))
  fi
}

if [[ ${1:-} == --isolated ]]; then run_examples "$2"; else main "$@"; fi
