#!/usr/bin/env bash
# Builds go-lookup into the directory $1.
set -euo pipefail
cd "$(dirname "$0")"

go build -trimpath -buildvcs=false -ldflags='-s -w' -o "$1/go-lookup" .
