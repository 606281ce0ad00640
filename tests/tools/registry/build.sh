#!/usr/bin/env bash
# Puts Debian's docker-registry into the directory $1. Installing the package would also start its service.
set -euo pipefail
source "$(dirname "$0")/../packages.sh"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
apt_unpack "$work" docker-registry
cp "$work/usr/bin/docker-registry" "$1"
"$1/docker-registry" --version
