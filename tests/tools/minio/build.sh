#!/usr/bin/env bash
# Installs conda-forge's MinIO as $1/minio.
set -euo pipefail
cd "$(dirname "$0")"
source ../packages.sh

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if ! conda_unpack "$work/minio" minio-server=2025.01.20.14.49.07; then
  echo "cannot get minio-server from conda-forge: check that micromamba is installed" >&2
  exit 1
fi
cp "$work/minio/bin/minio" "$1"
