#!/usr/bin/env bash
# Builds etcd's robustness suite with the rounds of rounds_test.go into $1/etcd-robustness.
set -euo pipefail
cd "$(dirname "$0")"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp -rL . "$work"
cd "$work"

module=go.etcd.io/etcd/tests/v3
go mod download "$module"
# This file has runScenario, which the module does not export.
cp "$(go list -m -f '{{.Dir}}' "$module")/robustness/main_test.go" .
go vet -trimpath .
go test -c -vet=off -trimpath -ldflags='-s -w' -o "$1/etcd-robustness/test" .
