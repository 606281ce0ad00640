#!/usr/bin/env bash
# Builds etcd's benchmark tool into the directory $1.
# The flags and module versions match ../etcd, so that the two share Go's build cache.
set -euo pipefail
cd "$(dirname "$0")"

go build -trimpath -ldflags='-s -w' -o "$1/etcd-benchmark" go.etcd.io/etcd/v3/tools/benchmark
