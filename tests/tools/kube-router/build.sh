#!/usr/bin/env bash
# Builds kube-router into the directory $1.
set -euo pipefail
cd "$(dirname "$0")"
# Optimizations would only make the build slower.
go build -trimpath -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o "$1/" tool
