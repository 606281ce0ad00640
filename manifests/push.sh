#!/usr/bin/env bash
# Publishes both images and both charts, and writes an install.yaml that uses those images.
#   push.sh REGISTRY PROGRAMS OUTPUT    PROGRAMS and OUTPUT are directories
#   push.sh --check REGISTRY            only validates the settings
#
# KVORUM_PLAIN_HTTP=1   the registry has no TLS
# KVORUM_GZIP_LEVEL     1 (fastest) to 9 (default: 6)
source "$(dirname "$0")/release.sh"

skopeo_flags=(--retry-times 3 --dest-compress-format gzip --dest-compress-level "$gzip_level")
helm_flags=()

main() {
  if [[ $# == 2 && $1 == --check ]]; then
    configure "$2"
    return
  fi
  [[ $# == 3 ]] || fail "usage: push.sh REGISTRY PROGRAMS OUTPUT"
  local programs=$2 output=$3 name
  configure "$1"
  mkdir -p -- "$output"
  KVORUM_BINARIES=$programs "$root/manifests/images/build.sh" "$work" >/dev/null
  package_charts "$work" "$registry/"

  # The images go first, so that a published chart never names a missing image.
  for name in kvorum kvorum-operator; do
    skopeo copy --quiet "${skopeo_flags[@]}" "docker-archive:$work/$name.tar" "docker://$registry/$name:$version" ||
      fail "cannot push $registry/$name: check the address and 'skopeo login', or set PLAIN_HTTP=1 if it has no TLS"
    echo "Pushed: $registry/$name:$version"
  done
  # The operator's chart and image have the same name and tag, so the charts need their own path.
  for name in kvorum-operator kvorum-cluster; do
    helm push "${helm_flags[@]}" "$work/$name-$version.tgz" "oci://$registry/charts" ||
      fail "cannot push $registry/charts/$name: check 'helm registry login' and run this again"
  done
  mv -- "$work/install.yaml" "$output"
  cat <<END
Install the operator with one of these commands:
  kubectl apply --server-side -f $output/install.yaml
  helm install kvorum-operator oci://$registry/charts/kvorum-operator --version $version \\
    --namespace kvorum-system --create-namespace ${helm_flags[*]}
END
}

configure() {
  registry=${1%/}
  local label='[a-z0-9]+(-+[a-z0-9]+)*' component='[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*'
  # Without a dot or a port, skopeo would take the host for an account on its default registry.
  [[ $registry =~ ^$label(\.$label)*(:[0-9]+)?(/$component)*$ && ${registry%%/*} =~ [.:]|^localhost$ ]] ||
    fail "REGISTRY is '$1': use lowercase HOST[:PORT][/PATH], such as REGISTRY=registry.example.com/team"
  case ${KVORUM_PLAIN_HTTP:-0} in
    0) ;;
    1) skopeo_flags+=(--dest-tls-verify=false) helm_flags+=(--plain-http) ;;
    *) fail "PLAIN_HTTP is '$KVORUM_PLAIN_HTTP': use 0 or 1" ;;
  esac
}

main "$@"
