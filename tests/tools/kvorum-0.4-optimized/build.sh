#!/usr/bin/env bash
# Builds Kvorum 0.4 with the release profile into the directory $1, for benchmarks.
exec "$(dirname "$0")/../release.sh" 0.4-optimized be2e07f "$1"
