#!/usr/bin/env bash
# Builds etcd's test suites into $1/etcd-tests. Each suite expects to find its certificates in ../fixtures.
set -euo pipefail
cd "$(dirname "$0")"

module=go.etcd.io/etcd/tests/v3
for suite in common e2e; do
  go test -c -vet=off -tags e2e -trimpath -ldflags='-s -w' -o "$1/etcd-tests/$suite/test" "$module/$suite"
done
cp -r --no-preserve=mode "$(go list -m -f '{{.Dir}}' "$module")/fixtures" "$1/etcd-tests"
