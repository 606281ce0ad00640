#!/usr/bin/env bash
# Builds CoreDNS into the directory $1.
set -euo pipefail
cd "$(dirname "$0")"

go build -trimpath -ldflags='-s -w' -o "$1/coredns" github.com/coredns/coredns
