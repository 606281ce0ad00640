#!/usr/bin/env bash
# Builds Kvorum 0.4 into the directory $1.
exec "$(dirname "$0")/../release.sh" 0.4 be2e07f "$1"
