# Settings and helpers shared by dist.sh and push.sh.
# shellcheck shell=bash disable=SC2034  # The callers use the variables.
set -euo pipefail
umask 022

fail() {
  echo "${0##*/}: $*" >&2
  exit 1
}

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml" | head -n 1)
PATH=${KVORUM_TOOLS_BIN:-$HOME/.cache/kvorum-tools/bin}:$PATH
gzip_level=${KVORUM_GZIP_LEVEL:-6}
[[ $gzip_level == [1-9] ]] || fail "KVORUM_GZIP_LEVEL is '$gzip_level': use 1 to 9"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# package_charts DIRECTORY [PREFIX]: writes both chart packages and install.yaml, with PREFIX before the image names.
package_charts() {
  local output=$1 prefix=${2:-} chart
  cp -R "$root/charts" "$work/charts"
  sed -i -E "s#^(  repository: )(kvorum|kvorum-operator)\$#\1$prefix\2#" "$work/charts/kvorum-operator/values.yaml"
  for chart in "$work"/charts/*/; do
    cp "$root/LICENSE" "$chart"
    helm package "$chart" --version "$version" --app-version "$version" --destination "$output" >/dev/null
  done
  "$root/manifests/render.sh" --print "$output/kvorum-operator-$version.tgz" >"$output/install.yaml"
}
