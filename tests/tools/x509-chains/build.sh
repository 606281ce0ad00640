#!/usr/bin/env bash
# Builds x509-chains into the directory $1.
set -euo pipefail
cd "$(dirname "$0")"

go build -trimpath -buildvcs=false -ldflags='-s -w' -o "$1/x509-chains" .
