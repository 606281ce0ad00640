#!/usr/bin/env bash
# Builds Kvorum 0.2 into the directory $1.
exec "$(dirname "$0")/../release.sh" 0.2 337d04c "$1"
