#!/usr/bin/env bash
# Runs a Cargo build so that programs for x86-64 get Debian 13's glibc, which copies fast on AMD Zen 3 and 4.
#   glibc.sh TARGET COMMAND...    TARGET is the Rust target that the command builds for
#
# If this machine cannot get that glibc, the programs get its own. The release check refuses them if that one is slow.
set -euo pipefail
source "$(dirname "$0")/programs.sh"

[[ $# -ge 2 ]] || fail "usage: glibc.sh TARGET COMMAND..."
if [[ $1 == x86_64-unknown-linux-gnu ]]; then
  if tools=$("$root/tests/tools/install.sh" glibc | tail -n 1); then
    # build.rs reads this.
    KVORUM_GLIBC=$(realpath "$tools/glibc")
    export KVORUM_GLIBC
  else
    echo "warning: linking with this machine's glibc. Before 2.40, it can copy slowly on AMD Zen 3 and 4" >&2
  fi
fi
exec "${@:2}"
