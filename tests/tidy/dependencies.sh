#!/usr/bin/env bash
# Checks the dependency graph without compiling anything. Part of `make lint`.
set -euo pipefail
cd "$(dirname "$0")/../.."

fail() {
  echo "dependencies.sh: $*" >&2
  exit 1
}

# Lists the crates in a build with only the given feature of the root package.
crates() {
  cargo tree --locked -p kvorum --no-default-features --features "$1" --edges normal,build --prefix none | sort -u
}

server=$(crates server)
operator=$(crates operator)

if grep -E '^(kube|k8s-openapi)[ -]' <<<"$server"; then
  fail "the server must not depend on the crates above; 'cargo tree --invert CRATE' shows the path"
fi
if grep -E '^openraft[ -]' <<<"$operator"; then
  fail "the operator must not depend on openraft; 'cargo tree --invert openraft' shows the path"
fi

# An edit on one side must recompile neither the libraries nor the unit tests of the other.
for sides in server:operator operator:server; do
  packages=()
  for crate in "src/${sides%:*}"/*; do packages+=(-p "kvorum-${crate##*/}"); done
  tree=$(cargo tree --locked "${packages[@]}" --edges normal,build,dev --prefix none)
  if grep -F "($(pwd -P)/src/${sides#*:}/" <<<"$tree"; then
    fail "src/${sides%:*} must not depend on the crates above"
  fi
done

# If kvorum-bench enabled a feature of another crate, `make test-slow` would compile that crate and its dependents again.
features() {
  cargo tree --locked "$@" --edges normal,build,dev --prefix none --format '{p} {f}' |
    sed '/^kvorum-bench /d; /^$/d; s/ (\*)$//' | sort -u
}
default=$(features)
workspace=$(features --workspace)
diff <(echo "$default") <(echo "$workspace") ||
  fail "--workspace builds other crates or features than the default members: check default-members and kvorum-bench's dependencies"
