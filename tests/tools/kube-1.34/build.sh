#!/usr/bin/env bash
# Puts conda-forge's Kubernetes 1.34 and CoreDNS into the directory $1.
exec "$(dirname "$0")/../conda-kube.sh" 1.34.3 1.8.4 "$1"
