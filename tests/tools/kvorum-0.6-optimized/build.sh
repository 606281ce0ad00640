#!/usr/bin/env bash
# Builds Kvorum 0.6 with the release profile into the directory $1, for benchmarks.
exec "$(dirname "$0")/../release.sh" 0.6-optimized bb6e346 "$1"
