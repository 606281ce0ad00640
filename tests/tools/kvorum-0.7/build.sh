#!/usr/bin/env bash
# Builds Kvorum 0.7 into the directory $1.
exec "$(dirname "$0")/../release.sh" 0.7 59eaad6 "$1"
