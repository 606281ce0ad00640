#!/usr/bin/env bash
# Runs gofmt and go vet on all Go code.
set -euo pipefail
cd "$(dirname "$0")/../tools"

bin=$(./install.sh go | tail -n 1)
export GOROOT=${bin%/bin} CGO_ENABLED=0 GOTOOLCHAIN=local

unformatted=$(cd ../.. && tests/tidy/files.sh go | xargs -d '\n' "$bin/gofmt" -l)
if [[ -n $unformatted ]]; then
  printf 'run gofmt -w on these files:\n%s\n' "$unformatted" >&2
  exit 1
fi

(cd ../.. && tests/tidy/files.sh go) | xargs -d '\n' dirname | sort -u | while read -r package; do
  case ${package#tests/tools/} in
    # Vetting these wrappers would compile the programs that they wrap.
    kube | cert-manager | argocd | velero) ;;
    # This would compile Kubernetes' clients, so its build.sh vets it.
    envtest) ;;
    # See below.
    etcd-integration | etcd-integration/external | etcd-robustness | go-clients | kubernetes-tests/server/embed) ;;
    # -trimpath shares the build cache with build.sh.
    *) "$bin/go" -C "../../$package" vet -trimpath . ;;
  esac
done
# Vetting all of the suites' adapters would compile the suites, so their build.sh does that. These packages need
# only etcd's client, and borrow the module that has just been vetted.
for package in etcd-integration/external go-clients kubernetes-tests/server/embed; do
  "$bin/go" -C clientv3-writer vet -trimpath "$PWD/$package"/*.go
done
