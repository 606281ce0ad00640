#!/usr/bin/env bash
# Installs Microsoft's Azure Storage emulator as $1/azurite-blob.
set -euo pipefail
cd "$(dirname "$0")"

mkdir "$1/azurite"
cp package.json package-lock.json "$1/azurite"
npm ci --prefix "$1/azurite" --ignore-scripts --no-audit --no-fund --no-update-notifier
ln -s azurite/node_modules/.bin/azurite-blob "$1/azurite-blob"
