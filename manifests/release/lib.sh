# Settings and helpers shared by dist.sh, push.sh and publish.sh.
# shellcheck shell=bash disable=SC2034  # The callers use the variables.
set -euo pipefail
umask 022
# shellcheck source=manifests/release/programs.sh
source "$(dirname "${BASH_SOURCE[0]}")/programs.sh"

PATH=${KVORUM_TOOLS_BIN:-$HOME/.cache/kvorum-tools/bin}:$PATH
gzip_level=${KVORUM_GZIP_LEVEL:-6}
[[ $gzip_level == [1-9] ]] || fail "KVORUM_GZIP_LEVEL is '$gzip_level': use 1 to 9"
source_url=${KVORUM_SOURCE_URL:-}
# The time of every packaged file: 2000-01-01.
export SOURCE_DATE_EPOCH=946684800

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# check_url NAME VALUE EXAMPLE
check_url() {
  [[ $2 =~ ^https?://[A-Za-z0-9._~:/%@+-]+$ ]] || fail "$1 is '$2': use a URL such as $3"
}

[[ -z $source_url ]] || check_url SOURCE_URL "$source_url" "https://example.com/kvorum/blob/v$version"

check_registry() {
  local name=${1%/} label='[a-z0-9]+(-+[a-z0-9]+)*' component='[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*'
  # Without a dot or a port, skopeo would take the host for an account on its default registry.
  [[ $name =~ ^$label(\.$label)*(:[0-9]+)?(/$component)*$ && ${name%%/*} =~ [.:]|^localhost$ ]] ||
    fail "REGISTRY is '$1': use lowercase HOST[:PORT][/PATH], such as REGISTRY=registry.example.com/team"
}

# verify_files DIRECTORY: fails unless it has the files that its SHA256SUMS lists.
verify_files() {
  [[ -f $1/SHA256SUMS ]] || fail "$1 has no release files: run 'make dist'"
  (cd -- "$1" && sha256sum --check --strict --quiet SHA256SUMS >&2) ||
    fail "the files in $1 differ from their SHA256SUMS: run 'make dist'"
}

# image_file NAME ARCHITECTURE
image_file() { echo "image-$1-$version-linux-$2.tar.gz"; }

# package_images PROGRAMS DIRECTORY [PREFIX]: writes the compressed image archives, also named with PREFIX.
package_images() {
  local architecture image name
  architecture=$(architecture_of "$(machine_of "$1/kvorum")")
  KVORUM_TAG=$version KVORUM_IMAGE_PREFIX=${3:-} KVORUM_BINARIES=$1 "$root/manifests/images/build.sh" "$work/images" >/dev/null
  for image in "${release_images[@]}"; do
    name=${image%:*}
    gzip --no-name "-$gzip_level" <"$work/images/$name.tar" >"$2/$(image_file "$name" "$architecture")"
  done
}

# pack FILE TAR_ARGUMENT...: writes a compressed archive. The same files always give the same bytes.
pack() {
  tar --create --sort name --mtime "@$SOURCE_DATE_EPOCH" --owner 0 --group 0 --numeric-owner "${@:2}" |
    gzip --no-name "-$gzip_level" >"$1"
}

# package_charts DIRECTORY [PREFIX]: writes all chart packages and install.yaml, with PREFIX before the image names.
package_charts() {
  local output=$1 prefix=${2:-} chart name
  cp -RL "$root/charts" "$work/charts"
  find "$work/charts" -name values.yaml \
    -exec sed -i -E "s#^( +repository: )(kvorum|kvorum-operator)\$#\1$prefix\2#" {} +
  [[ -z $source_url ]] ||
    sed -i "s#^\( *runbookBaseUrl: \)\"\"#\1${source_url%/}/docs#" "$work/charts/kvorum-operator/values.yaml"
  mkdir "$work/helm"
  for chart in "$work"/charts/*; do
    name=${chart##*/}
    cp "$root/LICENSE" "$chart"
    helm package "$chart" --version "$version" --app-version "$version" --destination "$work/helm" >/dev/null
    # Helm's own package contains the time.
    tar -xzf "$work/helm/$name-$version.tgz" --touch --directory "$work/helm"
    (cd "$work/helm" && find "$name" -type f | LC_ALL=C sort) |
      pack "$output/$name-$version.tgz" --mode 644 --directory "$work/helm" --files-from -
  done
  "$root/manifests/release/render.sh" --print "$output/kvorum-operator-$version.tgz" >"$output/install.yaml"
}
