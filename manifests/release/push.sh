#!/usr/bin/env bash
# Publishes the images and the charts, and writes an install.yaml that uses those images.
#   push.sh REGISTRY PROGRAMS[:PROGRAMS...] OUTPUT    one directory of programs for each architecture
#   push.sh --check REGISTRY                          only validates the settings
#
# KVORUM_PLAIN_HTTP=1   the registry has no TLS
# KVORUM_GZIP_LEVEL     1 (fastest) to 9 (default: 6)
source "$(dirname "$0")/lib.sh"
source "$root/manifests/release/registry.sh"

main() {
  if [[ $# == 2 && $1 == --check ]]; then
    use_registry "$2"
    return
  fi
  [[ $# == 3 ]] || fail "usage: push.sh REGISTRY PROGRAMS[:PROGRAMS...] OUTPUT"
  local output=$3 files=$work/files directories programs image chart
  IFS=: read -ra directories <<<"$2"
  use_registry "$1"
  mkdir -p -- "$output" "$files"
  for programs in "${directories[@]}"; do
    gzip_level=1 package_images "$programs" "$files"
  done
  package_charts "$files" "$registry/"
  (cd "$files" && sha256sum -- image-* >SHA256SUMS)

  # The images go first, so that a published chart never names a missing image.
  for image in "${release_images[@]}"; do
    combine "$files" "${image%:*}" >/dev/null
    push_image "$image"
  done
  for chart in "$root"/charts/*; do
    push_chart "$files" "${chart##*/}"
  done
  mv -- "$files/install.yaml" "$output"
  cat <<END
Install the operator with one of these commands:
  kubectl apply --server-side -f $output/install.yaml
  helm install kvorum-operator oci://$registry/charts/kvorum-operator --version $version \\
    --namespace kvorum-system --create-namespace ${helm_flags[*]}
END
}

main "$@"
