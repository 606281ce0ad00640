#!/usr/bin/env bash
# Builds Kvorum 0.5 with the release profile into the directory $1, for benchmarks.
exec "$(dirname "$0")/../release.sh" 0.5-optimized ebed94c "$1"
