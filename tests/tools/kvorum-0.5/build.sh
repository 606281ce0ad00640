#!/usr/bin/env bash
# Builds Kvorum 0.5 into the directory $1.
exec "$(dirname "$0")/../release.sh" 0.5 ebed94c "$1"
