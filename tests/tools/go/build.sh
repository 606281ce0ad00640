#!/usr/bin/env bash
# Puts the Go project's toolchain into $1/go, for machines whose Go is missing or too old.
# The toolchain is a Go module, so any older `go` command can download it and verify its checksum.
set -euo pipefail
source "$(dirname "$0")/../packages.sh"

version=1.26.8
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

if command -v go >/dev/null; then
  GOROOT=$(go env GOROOT)
elif apt_unpack "$work" 'golang-1\.[0-9]+-go'; then
  GOROOT=$(echo "$work"/usr/lib/go-1.*)
elif conda_unpack "$work/conda" go; then
  GOROOT=$work/conda/go
else
  echo "cannot get Go from apt or micromamba: install Go 1.16 or newer and run this again" >&2
  exit 1
fi
export GOROOT PATH=$PATH:$GOROOT/bin

module=golang.org/toolchain@v0.0.1-go$version.linux-$(go env GOHOSTARCH)
GOPATH=$work/path GOMODCACHE=$work/modules go mod download -modcacherw "$module"
mv -T "$work/modules/$module" "$1/go"
# Module archives do not record file modes.
chmod +x "$1"/go/bin/* "$1"/go/pkg/tool/*/*
