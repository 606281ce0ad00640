#!/usr/bin/env bash
# Puts Debian's prometheus and promtool into the directory $1. The package is only unpacked,
# so this needs no root and starts no service.
set -euo pipefail

source "$(dirname "$0")/../packages.sh"
unpacked=$(mktemp -d)
trap 'rm -rf "$unpacked"' EXIT

apt_unpack "$unpacked" prometheus
# Newer releases of Debian package promtool separately.
[[ -x $unpacked/usr/bin/promtool ]] || apt_unpack "$unpacked" promtool
cp "$unpacked"/usr/bin/{prometheus,promtool} "$1"
"$1/prometheus" --version
