#!/usr/bin/env bash
# Builds the test of controller-runtime's envtest into $1/envtest.
set -euo pipefail
cd "$(dirname "$0")"

go vet -trimpath .
go test -c -vet=off -trimpath -ldflags='-s -w' -o "$1/envtest" .
