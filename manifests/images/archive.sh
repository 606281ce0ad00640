# Writes an image of one layer as a docker archive. Sourced by build.sh, never run.
# The same folder gives the same bytes: order, owners and times are fixed.
# shellcheck shell=bash

# Also names the image with KVORUM_IMAGE_PREFIX, if that is set.
# archive NAME:TAG FOLDER FILE.tar ARCHITECTURE <CONFIG: the "config" object of the image, as JSON
archive() {
  local names=\"$1\" folder=$2 file=$3 parts layer
  [[ -z ${KVORUM_IMAGE_PREFIX:-} ]] || names="\"$KVORUM_IMAGE_PREFIX$1\", $names"
  parts=$(mktemp -d)
  write_layer "$folder" "$parts/layer.tar"
  layer=$(sha256sum "$parts/layer.tar" | cut -d ' ' -f 1)
  cat >"$parts/config.json" <<END
{"architecture": "$4", "os": "linux", "created": "1970-01-01T00:00:00Z",
 "config": $(cat),
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$layer"]},
 "history": [{"created": "1970-01-01T00:00:00Z", "created_by": "manifests/images/build.sh"}]}
END
  echo "[{\"Config\": \"config.json\", \"RepoTags\": [$names], \"Layers\": [\"layer.tar\"]}]" >"$parts/manifest.json"
  rm -f "$file"
  tar --create --file "$file" --mtime @0 --owner 0 --group 0 --numeric-owner \
    --directory "$parts" manifest.json config.json layer.tar
  rm -rf "$parts"
}

# Everything belongs to root, except the directories of the non-root user.
write_layer() {
  local folder=$1 layer=$2
  local fixed=(--file "$layer" --mtime @0 --numeric-owner --no-recursion --directory "$folder")
  local owned=(\( -path ./home/nonroot -o -path ./var/lib/kvorum \))
  (cd "$folder" && find . -mindepth 1 ! "${owned[@]}" | LC_ALL=C sort) |
    tar --create --owner 0 --group 0 "${fixed[@]}" --files-from -
  # shellcheck disable=SC2154  # programs.sh sets it
  (cd "$folder" && find . "${owned[@]}" | LC_ALL=C sort) |
    tar --append --owner "$image_user" --group "$image_user" "${fixed[@]}" --files-from -
}
