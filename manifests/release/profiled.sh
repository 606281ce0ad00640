#!/usr/bin/env bash
# Builds target/HOST/lto/kvorum with profile-guided optimization (PGO).
#   profiled.sh [KVORUM_BENCH KVORUMCTL]    the programs for the training; by default, it builds them if it trains
#
# If the server's sources have no profile yet, an instrumented server runs `kvorum-bench train` and records one.
#
#   target/pgo/KEY.profdata   the profile. KEY is a hash of the sources
#   target/pgo/instrumented   Cargo's directory for the server that records it
#   target/pgo/optimized      Cargo's directory for the server that uses it
set -euo pipefail
shopt -s inherit_errexit
source "$(dirname "$0")/programs.sh"

main() {
  [[ $# == 0 || $# == 2 ]] || fail "usage: profiled.sh [KVORUM_BENCH KVORUMCTL]"
  [[ -z ${RUSTFLAGS+set}${CARGO_ENCODED_RUSTFLAGS+set} ]] ||
    fail "RUSTFLAGS or CARGO_ENCODED_RUSTFLAGS would replace the flags of this build: unset both"
  local program trainers=()
  for program in "$@"; do
    [[ -f $program && -x $program ]] || fail "$program is not a program: name kvorum-bench and kvorumctl, or neither"
    trainers+=("$(realpath "$program")")
  done
  cd "$root"
  host=$(rustc -vV | sed -n 's/^host: //p')
  target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
  pgo=$target/pgo
  mkdir -p "$pgo"
  exec 8>"$pgo/lock"
  flock 8
  profile=$pgo/$(hash_sources).profdata
  [[ -e $profile ]] || train "${trainers[@]}" 8>&-

  mkdir -p "$pgo/optimized" "$target/$host/lto"
  build_server optimized "-Cprofile-use=$profile" "-Clink-arg=-Wl,-Map=$pgo/optimized/link.map" 2>&1 |
    tee "$pgo/optimized/build.log"
  check_profile_was_used
  # The old file may be a hard link into Cargo's cache.
  cp -p --remove-destination "$pgo/optimized/$host/lto/kvorum" "$target/$host/lto"
}

# Covers the compiler, the server without its tests, and the training load.
hash_sources() {
  {
    rustc -vV
    find Cargo.toml Cargo.lock .cargo build.rs src/{lib.rs,bin/kvorum.rs,server,shared} src/tools/bench/train* \
      \( -name tests -o -name tests.rs \) -prune -o \
      \( -name '*.rs' -o -name '*.proto' -o -name '*.toml' -o -name Cargo.lock \) -type f -print0 |
      LC_ALL=C sort -z | xargs -0 sha256sum
  } | sha256sum | cut -c 1-16
}

cargo_build() { manifests/release/glibc.sh "$host" cargo build --locked --target "$host" "$@"; }

# build_server DIRECTORY RUSTC_FLAG...: the two servers may differ only in these flags, because a profile finds its
# functions by their symbols. Cargo adds the flags to those of .cargo/config.toml.
build_server() {
  cargo_build --target-dir "$pgo/$1" --profile lto --no-default-features --features server --bin kvorum \
    --config "target.$host.rustflags=[$(printf "'%s'," "${@:2}")]"
}

# train [KVORUM_BENCH KVORUMCTL]
train() {
  local bench=${1:-$target/$host/release/kvorum-bench} ctl=${2:-$target/$host/release/kvorumctl} raw=$pgo/raw tools
  tools=$(tests/tools/install.sh llvm-profdata | tail -n 1)
  (($#)) || cargo_build --target-dir "$target" --profile release --workspace --bins
  # GNU ld has passed the C library when it reaches the wrapper, so it needs --undefined.
  build_server instrumented -Cprofile-generate "-Clink-arg=$root/manifests/release/write-profile.c" \
    -Clink-arg=-Wl,--wrap=raise,--undefined=raise
  rm -rf "$raw"
  mkdir "$raw"
  LLVM_PROFILE_FILE=$raw/%p-%m.profraw "$bench" train --kvorum "$pgo/instrumented/$host/lto/kvorum" --kvorumctl "$ctl"
  compgen -G "$raw/*.profraw" >/dev/null ||
    fail "the training wrote no profile to $raw: its members must inherit LLVM_PROFILE_FILE, and stop on SIGTERM"
  "$tools/llvm-profdata" merge --output "$raw/merged" "$raw"/*.profraw
  # Each crate is compiled again for a new profile, and Cargo would keep the old files.
  rm -rf "$pgo"/*.profdata "$pgo/optimized"
  mv "$raw/merged" "$profile"
  rm -r "$raw"
}

# rustc only warns about a function that has changed, and accepts a profile that has none of the server's symbols.
check_profile_was_used() {
  local advice="delete $profile, and run this again"
  # Cargo repeats the warnings of crates that it does not compile again.
  ! grep -q 'hash mismatch' "$pgo/optimized/build.log" ||
    fail "the profile is from other sources, as the warnings above show: $advice"
  # Only a profile puts a function into such a section. The daemon's symbols have a hash of the versions and features of
  # all its dependencies, so the profile also fits those crates, whose warnings Cargo hides.
  grep -q '\.text\.hot\.[^ ]*kvorum_daemon' "$pgo/optimized/link.map" ||
    fail "the profile has no hot function of this server, so it is empty or from another build: $advice"
}

main "$@"
