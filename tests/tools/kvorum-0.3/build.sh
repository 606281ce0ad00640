#!/usr/bin/env bash
# Builds Kvorum 0.3 into the directory $1.
exec "$(dirname "$0")/../release.sh" 0.3 630559b "$1"
