#!/usr/bin/env bash
# Builds Kvorum 0.6 into the directory $1.
exec "$(dirname "$0")/../release.sh" 0.6 bb6e346 "$1"
