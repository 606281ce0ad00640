#!/usr/bin/env bash
# Builds Kvorum 0.1 into the directory $1.
exec "$(dirname "$0")/../release.sh" 0.1 6b891b0 "$1"
