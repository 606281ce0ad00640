#!/usr/bin/env bash
# Puts discovery.etcd.io, the program behind the former public discovery
# service, into the folder $1. Debian packages it; apt checks its signature.
# Needs apt, but no root.
set -euo pipefail
source "$(dirname "$0")/../packages.sh"

unpacked=$(mktemp -d)
trap 'rm -rf "$unpacked"' EXIT
cd "$unpacked"
apt_unpack "$unpacked" etcd-discovery

# The program reads its settings from a fixed path, which only root could
# write. A path of the same length that leads to the working directory instead.
fixed=/etc/etcd-discovery/etcd-discovery.conf
here=././././././././././etcd-discovery.conf
[[ ${#fixed} == "${#here}" ]]
sed "s|$fixed|$here|g" usr/bin/discovery.etcd.io >"$1/discovery.etcd.io"
chmod 755 "$1/discovery.etcd.io"
grep -q "$here" "$1/discovery.etcd.io"
