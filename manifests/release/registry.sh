# Uploads release files to a registry. Source it after lib.sh.
# shellcheck shell=bash disable=SC2154  # lib.sh sets the variables.

skopeo_flags=(--retry-times 3)
helm_flags=()
verify_tls=true

# use_registry REGISTRY
use_registry() {
  check_registry "$1"
  registry=${1%/}
  case ${KVORUM_PLAIN_HTTP:-0} in
    0) ;;
    1) verify_tls=false helm_flags+=(--plain-http) ;;
    *) fail "PLAIN_HTTP is '$KVORUM_PLAIN_HTTP': use 0 or 1" ;;
  esac
}

# combine FILES NAME: writes an OCI layout whose tag "all" is an index of the image's architectures, and prints the
# digest of that index.
combine() {
  local files=$1 name=$2 layout=$work/oci-$2 file architecture digest size
  while read -r file; do
    architecture=${file##*-linux-}
    gzip --decompress <"$files/$file" >"$work/image.tar" || return
    skopeo copy --quiet --dest-compress-format gzip --dest-compress-level "$gzip_level" \
      "docker-archive:$work/image.tar" "oci:$layout:${architecture%.tar.gz}" || return
  done < <(grep --only-matching --extended-regexp "$(image_file "$name" '[a-z0-9]+')\$" "$files/SHA256SUMS")
  local reference=org.opencontainers.image.ref.name type=application/vnd.oci.image.index.v1+json
  jq --arg reference "$reference" --arg type "$type" '{schemaVersion: 2, mediaType: $type, manifests: [.manifests[]
    | {mediaType, digest, size, platform: {os: "linux", architecture: .annotations[$reference]}}]}' \
    "$layout/index.json" >"$work/index" || return
  digest=$(sha256sum <"$work/index" | cut -d ' ' -f 1)
  size=$(wc -c <"$work/index")
  mv "$work/index" "$layout/blobs/sha256/$digest"
  cat >"$layout/index.json" <<END
{"schemaVersion": 2, "manifests": [
  {"mediaType": "$type", "digest": "sha256:$digest", "size": $size, "annotations": {"$reference": "all"}}]}
END
  echo "sha256:$digest"
}

# push_image NAME:TAG: uploads the layout that `combine` wrote.
push_image() {
  local name=${1%:*}
  skopeo copy --quiet --all "${skopeo_flags[@]}" "--dest-tls-verify=$verify_tls" \
    "oci:$work/oci-$name:all" "docker://$registry/$1" ||
    fail "cannot push $registry/$name: check the address and 'skopeo login', or set PLAIN_HTTP=1 if it has no TLS"
  echo "Pushed: $registry/$1"
}

# push_chart FILES NAME. The operator's chart and image have the same name and tag, so the charts need their own path.
push_chart() {
  helm push "${helm_flags[@]}" "$1/$2-$version.tgz" "oci://$registry/charts" ||
    fail "cannot push $registry/charts/$2: check 'helm registry login' and run this again"
}
