#!/usr/bin/env bash
# Builds Kvorum 0.7 with the release profile into the directory $1, for benchmarks.
exec "$(dirname "$0")/../release.sh" 0.7-optimized 59eaad6 "$1"
