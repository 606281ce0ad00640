#!/usr/bin/env bash
# Usage: [FUZZ_SECONDS=300] tests/fuzz/run.sh [TARGET...]
#
# Fuzzes the given targets, or all of them, one at a time. Needs a C++ compiler for libFuzzer.
# The corpus is kept in corpus/TARGET, and a failing input is saved in artifacts/TARGET.
set -euo pipefail
build=$(realpath -m "${CARGO_TARGET_DIR:-$(dirname "$0")/../../target}/fuzz")
cd "$(dirname "$0")"

version=0.13.2
tools=${KVORUM_TOOLS:-$HOME/.cache/kvorum-tools}/cargo-fuzz-$version
seconds=${FUZZ_SECONDS:-300}

fail() {
  echo "run.sh: $*" >&2
  exit 1
}

mapfile -t targets < <(basename -s .rs targets/*.rs)
for target; do
  [[ -f targets/$target.rs ]] || fail "unknown target '$target'; choose from: ${targets[*]}"
done
(($# == 0)) || targets=("$@")
[[ $seconds =~ ^[1-9][0-9]*$ ]] || fail "FUZZ_SECONDS is '$seconds'; use a positive number of seconds"
command -v "${CXX:-c++}" >/dev/null || fail "no C++ compiler found; install g++ or set CXX"

[[ -x $tools/bin/cargo-fuzz ]] || cargo install cargo-fuzz --version $version --locked --debug --root "$tools"

# Sanitizers need nightly Rust, and the parsers contain no unsafe code.
host=$(rustc --print host-tuple)
"$tools/bin/cargo-fuzz" build --fuzz-dir . --dev --sanitizer none --target "$host" --target-dir "$build"

failed=()
for target in "${targets[@]}"; do
  program=$build/$host/debug/$target
  log=$build/$target.log
  mkdir -p "corpus/$target" "artifacts/$target"
  if KVORUM_FUZZ_SEEDS=corpus/$target "$program" "corpus/$target" -max_total_time="$seconds" -timeout=30 \
    -artifact_prefix="$PWD/artifacts/$target/" >"$log" 2>&1; then
    echo "$target: $(grep -a '^Done' "$log")"
  else
    tail -n 30 "$log"
    echo "$target: FAILED; reproduce with: $program $PWD/artifacts/$target/FILE"
    failed+=("$target")
  fi
done
((${#failed[@]} == 0)) || fail "failed targets: ${failed[*]}"
